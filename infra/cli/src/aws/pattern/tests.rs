use serde_json::{Value, json};

use super::{Dialect, Message};

const YES: Option<bool> = Some(true);
const NO: Option<bool> = Some(false);
const UNKNOWN: Option<bool> = None;

/// Returns the answers of SNS and of EventBridge.
fn answers(pattern: &Value, message: &Value) -> [Option<bool>; 2] {
    [Dialect::Sns, Dialect::EventBridge].map(|dialect| Message::new(dialect, message.clone(), &[]).matches(pattern))
}

fn answers_for(condition: &Value, value: &Value) -> [Option<bool>; 2] {
    answers(&json!({"x": [condition]}), &json!({"x": value}))
}

#[test]
fn each_operator_accepts_some_values_and_refuses_others() {
    let cases = json!([
        ["pen", ["pen", ["ink", "pen"], [["pen"]]], ["Pen", "pens", null, [], {"y": "pen"}]],
        ["", [""], ["a", null]],
        ["5", ["5"], [5]],
        [5, [5], ["5", 6, 5.5]],
        [1, [1], [true]],
        [9_007_199_254_740_993_u64, [9_007_199_254_740_993_u64], [9_007_199_254_740_992_u64]],
        [true, [true], [false, "true", 1]],
        [null, [null], ["null", "", []]],
        [{"prefix": "a-"}, ["a-", "a-1"], ["A-1", "ba-", 5, null]],
        [{"prefix": ""}, ["", "a"], [5]],
        [{"suffix": ".png"}, ["a.png"], ["a.PNG", "a.png2", 5]],
        [{"prefix": {"equals-ignore-case": "Ab"}}, ["aBc"], ["cab", 5]],
        [{"suffix": {"equals-ignore-case": "Ab"}}, ["caB"], ["abc", 5]],
        [{"equals-ignore-case": "Köln"}, ["KöLN"], ["Kölner", "KÜLN", 5]],
        [{"wildcard": "a*b*a"}, ["aba", "a-b-b-a"], ["a", "aa", "abab", 5]],
        [{"wildcard": "*.png"}, [".png", "a\nb.png"], ["apng", "a.png\n"]],
        [{"wildcard": "a\\*\\\\"}, ["a*\\"], ["ab\\"]],
        [{"cidr": "10.0.0.0/24"}, ["10.0.0.0", "10.0.0.255"], ["10.0.1.0", "::a00:1", "ten", 167_772_161]],
        [{"cidr": "2001:db8::/32"}, ["2001:DB8:1::1"], ["2001:db9::", "10.0.0.1"]],
        [{"cidr": "::/0"}, ["::1"], ["10.0.0.1"]],
        [{"numeric": ["=", 301.5]}, [3.015e2], [301, "301.5"]],
        [{"numeric": [">", 0, "<=", 5]}, [0.00001, 5, 5.0, [9, 1]], [0, 5.1, [9, -1], "3", true, null]],
        [{"numeric": [">=", -1, "<", 1]}, [-1, 0], [1, -2]],
        [{"anything-but": "a"}, ["b", "", 5, ["a", "b"]], ["a", ["a"], []]],
        [{"anything-but": 0}, [1, "0"], [0]],
        [{"anything-but": ["a", "b"]}, ["c"], ["a", ["a", "b"]]],
        [{"anything-but": [100, 500]}, [100.1, [100, 50]], [100]],
        [{"anything-but": {"prefix": "a"}}, ["ba", 5], ["ab"]],
        [{"anything-but": {"prefix": ["a", "b"]}}, ["c"], ["ab", "ba"]],
        [{"anything-but": {"suffix": "a"}}, ["ab"], ["ba"]],
        [{"anything-but": {"equals-ignore-case": ["a", "b"]}}, ["c"], ["B"]],
        [{"anything-but": {"wildcard": "*/lib/*"}}, ["/bin/a"], ["/lib/", "/usr/lib/a"]],
        [{"exists": true}, ["a", 0, false, ["a"]], [[], {"y": 1}]],
        [{"exists": false}, [[], {"y": 1}], ["a", ["a"]]],
    ]);
    for case in cases.as_array().unwrap() {
        for (values, expected) in [(&case[1], YES), (&case[2], NO)] {
            for value in values.as_array().unwrap() {
                assert_eq!(answers_for(&case[0], value), [expected; 2], "{} for {value}", case[0]);
            }
        }
        let without = Some(case[0] == json!({"exists": false}));
        assert_eq!(answers(&json!({"x": [case[0]]}), &json!({"y": 1})), [without; 2], "{} without the field", case[0]);
    }
}

/// LocalStack 4.14 answers each of these the other way, for at least one of the services.
#[test]
fn where_an_emulator_differs_the_documentation_of_aws_decides() {
    for (condition, value, expected) in [
        (json!({"numeric": ["<", 300]}), json!("100"), NO),
        (json!({"numeric": ["<", 5]}), json!(false), NO),
        (json!(false), json!(0), NO),
        (json!(true), json!(1), NO),
        (json!({"anything-but": 0}), json!(5.5), YES),
        (json!({"wildcard": "a-*.png"}), json!("a-.png"), YES),
        (json!({"anything-but": {"wildcard": "pen*"}}), json!("pen"), NO),
    ] {
        assert_eq!(answers_for(&condition, &value), [expected; 2], "{condition} for {value}");
    }
}

#[test]
fn the_services_differ_in_empty_values_and_in_numbers() {
    for (condition, value, expected) in [
        (json!({"exists": true}), json!(null), [UNKNOWN, YES]),
        (json!({"exists": true}), json!(""), [UNKNOWN, YES]),
        (json!({"exists": false}), json!(null), [UNKNOWN, NO]),
        (json!({"exists": false}), json!(""), [UNKNOWN, NO]),
        (json!({"anything-but": "a"}), json!(null), [UNKNOWN, YES]),
        (json!(300), json!(300.0), [YES, UNKNOWN]),
        (json!({"anything-but": 300}), json!(300.0), [NO, UNKNOWN]),
        (json!({"numeric": [">", 0]}), json!(2e9), [UNKNOWN, YES]),
        (json!({"numeric": [">", 0]}), json!(6e9), [UNKNOWN, UNKNOWN]),
        (json!({"numeric": [">", 0]}), json!(0.000_001), [UNKNOWN, YES]),
    ] {
        assert_eq!(answers_for(&condition, &value), expected, "{condition} for {value}");
    }
}

#[test]
fn the_case_of_a_letter_outside_ascii_decides_nothing() {
    for (operand, value) in [("Köln", "KÖLN"), ("Straße", "STRASSE"), ("οδοσ", "ΟΔΟΣ"), ("izmir", "İZMİR")]
    {
        let equals = json!({"equals-ignore-case": operand});
        for condition in [json!({"prefix": equals}), json!({"suffix": equals}), json!({"anything-but": equals}), equals]
        {
            assert_eq!(answers_for(&condition, &json!(value)), [UNKNOWN; 2], "{condition} for {value}");
        }
    }
}

#[test]
fn fields_are_found_through_objects_arrays_dots_and_alternatives() {
    let message = json!({
        "type": "Placed",
        "data": {"shop.city": "Bonn", "items": [{"sku": "pen", "count": 1}, {"sku": "ink", "count": 9, "gift": true}]},
    });
    for (pattern, expected) in [
        (json!({}), YES),
        (json!({"type": ["Paid", "Placed"], "data": {"items": {"sku": ["ink"]}}}), YES),
        (json!({"type": ["Paid"], "data": {"items": {"sku": ["ink"]}}}), NO),
        (json!({"sku": ["ink"]}), NO),
        (json!({"data.items.sku": ["pen"]}), YES),
        (json!({"data": {"shop": {"city": ["Bonn"]}}}), YES),
        (json!({"data": {"buyer": {"name": [{"exists": false}]}}}), YES),
        (json!({"$or": [{"type": ["Paid"]}, {"data": {"shop.city": ["Bonn"]}}]}), YES),
        (json!({"$or": [{"type": ["Paid"]}, {"data": {"$or": [{"a": [1]}, {"b": [1]}]}}]}), NO),
        (json!({"type": ["Paid"], "$or": [{"a": [{"exists": false}]}, {"b": [1]}]}), NO),
        (json!({"data": {"items": {"sku": ["ink"], "count": [9]}}}), YES),
        (json!({"data": {"items": {"sku": ["ink"], "count": [5]}}}), NO),
        // AWS does not document these, or lets the order of the keys decide.
        (json!({"data": {"items": {"sku": ["pen"], "count": [9]}}}), UNKNOWN),
        (json!({"data.items.sku": ["pen"], "data.items.count": [9]}), UNKNOWN),
        (json!({"data": {"items": {"gift": [{"exists": false}]}}}), UNKNOWN),
        (json!({"type": ["Paid"], "$or": [{"type": ["Placed"]}, {"b": [1]}]}), UNKNOWN),
    ] {
        assert_eq!(answers(&pattern, &message), [expected; 2], "{pattern}");
    }
}

#[test]
fn what_is_not_understood_decides_nothing() {
    let conditions = json!([
        {"regex": "a"}, {}, ["a"], {"prefix": 1}, {"prefix": "a", "suffix": "a"}, {"exists": "yes"}, {"numeric": []},
        {"numeric": [">"]}, {"numeric": ["!=", 1]}, {"cidr": "10.0.0.0/33"}, {"cidr": "ten"}, {"wildcard": "\\a"},
        {"anything-but": []}, {"anything-but": null}, {"anything-but": {"regex": "a"}},
    ]);
    let message = json!({"x": "a"});
    for condition in conditions.as_array().unwrap() {
        for (pattern, expected) in [
            (json!({"x": [condition]}), UNKNOWN),
            (json!({"absent": [condition]}), UNKNOWN),
            (json!({"x": [condition, "a"]}), YES),
            (json!({"x": ["b"], "y": [condition]}), NO),
        ] {
            assert_eq!(answers(&pattern, &message), [expected; 2], "{pattern}");
        }
    }
    for pattern in [json!("{"), json!({"x": "a"}), json!({"x": []}), json!({"x": {}}), json!({"$or": [{"x": ["a"]}]})] {
        assert_eq!(answers(&pattern, &message), [UNKNOWN; 2], "{pattern}");
    }
}
