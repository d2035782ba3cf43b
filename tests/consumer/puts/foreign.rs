//! Puts of items that another version or another program has written.

use std::collections::{BTreeMap, BTreeSet};

use aws_sdk_dynamodb::types::AttributeValue::{Null, Ss};
use bigdecimal::BigDecimal;
use jiff::Timestamp;
use oncebox::dynamodb::{Item, Write};
use oncebox::prelude::*;
use oncebox_testing::{number, text};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

use super::{
    Counter, ERASES, INHERITS, UNGUARDED, With, consumer, count_with, counted, given, items, nested, run, step, stored,
    with,
};

#[track_caller]
fn keeps<T: Serialize + DeserializeOwned + 'static>(field: Value) {
    assert_eq!(run(&nested(field.clone()), count_with::<T>), counted(&nested(field)));
}

#[test]
fn an_untouched_value_keeps_its_spelling_and_what_its_type_cannot_read() {
    #[derive(Serialize)]
    struct Lenient(Option<u32>);
    impl<'de> Deserialize<'de> for Lenient {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            Ok(Self(serde_json::from_value(Value::deserialize(from)?).ok()))
        }
    }
    #[derive(Serialize, Deserialize)]
    struct Options {
        #[serde(default)]
        font: u8,
        #[serde(default)]
        tags: BTreeSet<String>,
        note: Option<String>,
    }
    keeps::<Timestamp>(json!("2027-01-10T09:30:00.000Z"));
    keeps::<Timestamp>(json!("2027-01-10T23:30:00-08:00"));
    keeps::<Lenient>(json!("about 40"));
    keeps::<Options>(json!({"mails": true}));
    keeps::<Options>(json!({"tags": {"SS": ["a"]}}));
}

#[test]
fn a_field_that_the_type_skips_or_masks_stays_even_if_the_code_changes_it() {
    #[derive(Serialize, Deserialize)]
    struct User {
        id: String,
        n: u8,
        #[serde(skip_serializing)]
        hash: String,
        #[serde(serialize_with = "super::stars")]
        pin: String,
        #[serde(skip_deserializing)]
        credits: u32,
        #[serde(skip)]
        cache: String,
    }
    let before = stored(json!({"id": "a", "n": 0, "hash": "h", "pin": "1", "credits": 70, "cache": "c"}));
    let write = |user: User| items().put(User { n: 1, hash: user.hash + "2", cache: user.cache + "2", ..user });
    assert_eq!(run(&before, write), counted(&before));
}

#[test]
fn a_value_that_equals_the_default_is_stored_and_a_postcode_gets_its_zero() {
    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Player {
        id: String,
        score: u32,
    }
    let reset = |player: Player| items().put(Player { score: 0, ..player });
    assert_eq!(run(&stored(json!({"id": "a"})), reset), Ok(stored(json!({"id": "a", "score": 0}))));

    fn padded(mut row: With<BTreeMap<String, Value>>) -> With<BTreeMap<String, Value>> {
        row.field.insert("postcode".into(), "04109".into());
        row
    }
    let writes: [fn(_) -> Write; 2] =
        [|row| items().put(padded(row)), |row| items().item("a").set("field", padded(row).field)];
    for write in writes {
        assert_eq!(run(&nested(json!({"postcode": 4109})), write), Ok(nested(json!({"postcode": "04109"}))));
    }
}

#[test]
fn an_item_outside_a_sparse_index_can_be_saved() {
    let given = given(&stored(json!({"id": "a", "n": 0}))).index("items", "by_field", ["field"]);
    let scenario =
        consumer(given.put("items", json!({"id": "b", "field": "ann"})), items(), count_with::<Option<String>>);
    scenario
        .when(step())
        .then_applied()
        .then_item("items", ["a"], |item| assert_eq!(*item, stored(json!({"id": "a", "n": 1}))));
}

#[test]
fn every_type_that_was_read_is_merged_also_in_a_wrapper() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "field")]
    enum Order {
        Open(Counter),
    }
    #[derive(Clone, Serialize, Deserialize)]
    #[serde(try_from = "Value", into = "Value")]
    struct Converted(u64);
    impl TryFrom<Value> for Converted {
        type Error = &'static str;
        fn try_from(value: Value) -> Result<Self, Self::Error> {
            value["n"].as_u64().map(Self).ok_or("no n")
        }
    }
    impl From<Converted> for Value {
        fn from(Converted(n): Converted) -> Self {
            json!({"id": "a", "n": n})
        }
    }
    #[derive(Serialize, Deserialize)]
    struct Wrapper(Counter);
    let before = stored(json!({"id": "a", "n": 0, "field": "Open", "tags": {"SS": ["x"]}}));
    let after = counted(&before);
    assert_eq!(run(&before, |Order::Open(old)| items().put(Box::new(Order::Open(Counter { n: 1, ..old })))), after);
    assert_eq!(run(&before, |old: Box<Converted>| items().put(Converted(old.0 + 1))), after);
    assert_eq!(run(&before, |old: Counter| items().put(&mut Wrapper(Counter { n: 1, ..old }))), after);
    let of_map = |mut old: BTreeMap<String, Value>| {
        old.insert("n".into(), 1.into());
        items().put(old)
    };
    assert_eq!(run(&before, of_map), after);
}

#[test]
fn a_put_of_the_item_of_the_sdk_keeps_an_attribute_that_is_added_after_the_read() {
    let handle = async |_: Message<Value>, reads: Reads| {
        let mut item: Item = reads.get(&items().unchecked(), "a").await?.unwrap();
        item.remove("field");
        item.insert("n".into(), number(1));
        Ok::<_, HandlerError>(Effects::new().apply(items().put(item)))
    };
    given(&with(text("x")))
        .function(|env| env.consumer("counters", ()).on_type("Step", handle))
        .before_commit(|memory| memory.put_value("items", json!({"id": "a", "n": 0, "field": "x", "late": 1})))
        .when(step())
        .then_item("items", ["a"], |item| assert_eq!(*item, stored(json!({"id": "a", "n": 1, "late": 1}))));
}

#[test]
fn a_value_that_cannot_keep_its_kind_is_written_as_its_type_writes_it() {
    let set = with(Ss(vec!["x".into()]));
    let clear = |row: With<Vec<String>>| items().put(With { field: Vec::<String>::new(), ..row });
    let repeat = |row: With<Vec<String>>| items().put(With { field: [&row.field[..], &row.field].concat(), ..row });
    assert_eq!((run(&set, clear), run(&set, repeat)), (Ok(nested(json!([]))), Ok(nested(json!(["x", "x"])))));

    // A string can read only a long number.
    let shorten = |row: With<(String, Vec<u8>)>| items().put(With { field: ("12".to_owned(), row.field.1), ..row });
    let before = nested(json!([{"N": "123456789012345678901234567890"}, {"B": [1]}]));
    assert_eq!(run(&before, shorten), Ok(nested(json!(["12", {"B": [1]}]))));
}

#[test]
fn set_and_replace_write_the_kind_that_their_author_has_chosen() {
    let before = with(number(12));
    assert_eq!(run(&before, |_: With<u8>| items().item("a").set("field", text("12"))), Ok(with(text("12"))));
    assert_eq!(run(&before, |_: With<u8>| items().item("a").set("field", "14")), Ok(with(text("14"))));
    assert_eq!(run(&before, |row: With<BigDecimal>| items().replace(row)), Ok(with(text("12"))));
    let rooms = |_: With<Value>| items().item("a").set("field", json!({"room": "14"}));
    assert_eq!(run(&nested(json!({"room": 12})), rooms), Ok(nested(json!({"room": "14"}))));

    let double = |row: With<BigDecimal>| items().item("a").set("field", row.field.double());
    assert_eq!(run(&before, double), Err("put-changes-type"));
    let double = |row: With<[BigDecimal; 1]>| items().item("a").set("field", row.field.map(|price| price.double()));
    assert_eq!(run(&nested(json!([12])), double), Err("put-changes-type"));
}

#[derive(Clone, Serialize, Deserialize)]
struct Line {
    sku: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    at: Option<Timestamp>,
}

fn change_lines<T: Serialize + DeserializeOwned>(mut row: With<Vec<T>>, change: fn(&mut Vec<T>)) -> Write {
    change(&mut row.field);
    items().put(row)
}

#[test]
fn the_unchanged_members_of_a_list_keep_their_fields_wherever_they_move() {
    let [a1, b, a2] = [("a", 1), ("b", 2), ("a", 3)].map(|(sku, gift)| json!({"sku": sku, "gift": gift}));
    let before = nested(json!([a1, b, a2]));
    let after = |lines: Value| Ok(nested(lines));
    assert_eq!(run(&before, |row| change_lines::<Line>(row, |lines| drop(lines.remove(0)))), after(json!([b, a2])));
    assert_eq!(run(&before, |row| change_lines::<Line>(row, |lines| drop(lines.pop()))), after(json!([a1, b])));
    assert_eq!(run(&before, |row| change_lines::<Line>(row, |lines| lines.swap(0, 1))), after(json!([b, a1, a2])));
    let prepend = |row| change_lines(row, |lines| lines.insert(0, Line { sku: "c".into(), at: None }));
    assert_eq!(run(&before, prepend), after(json!([{"sku": "c"}, a1, b, a2])));
}

#[test]
fn a_changed_member_with_a_field_that_its_type_lacks_is_stopped_and_both_remedies_work() {
    #[derive(Serialize, Deserialize)]
    struct WithGift {
        sku: String,
        gift: Option<u8>,
    }
    #[derive(Serialize, Deserialize)]
    struct WithRest {
        sku: String,
        #[serde(flatten)]
        rest: Rest,
    }
    let lines = |sku: &str| nested(json!([{"sku": sku, "gift": 1}, {"sku": "b", "at": "2027-01-10T09:30:00.000Z"}]));
    let rename = |row| change_lines::<Line>(row, |lines| lines[0].sku = "c".into());
    assert_eq!(run(&lines("a"), rename), Err(ERASES));
    assert_eq!(
        run(&lines("a"), |row| change_lines::<WithGift>(row, |lines| lines[0].sku = "c".into())),
        Ok(lines("c"))
    );
    assert_eq!(
        run(&lines("a"), |row| change_lines::<WithRest>(row, |lines| lines[0].sku = "c".into())),
        Ok(lines("c"))
    );

    // The other member has no such field, and keeps the spelling of its time.
    let changed = run(&lines("a"), |row| change_lines::<Line>(row, |lines| lines[1].sku = "c".into()));
    assert_eq!(changed, Ok(nested(json!([{"sku": "a", "gift": 1}, {"sku": "c", "at": "2027-01-10T09:30:00.000Z"}]))));

    let allowed = given(&stored(
        json!({"id": "a", "n": 0, "other": 1, "field": [{"sku": "a", "gift": 1}, {"sku": "b", "gift": 2}]}),
    ));
    consumer(allowed.setting("ALLOW_MISTAKES", ERASES), items(), rename).when(step()).then_has(
        "items",
        "a",
        json!({"other": 1, "field": [{"sku": "c"}, {"sku": "b", "gift": 2}]}),
    );
}

#[test]
fn a_variant_that_would_take_a_field_of_the_stored_one_is_stopped_and_both_remedies_work() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Payment<C> {
        Card(C),
        Bank {
            #[serde(skip_serializing_if = "Option::is_none")]
            reference: Option<String>,
        },
    }
    #[derive(Serialize, Deserialize)]
    struct Narrow {}
    #[derive(Serialize, Deserialize)]
    struct Wide {
        reference: String,
    }
    fn to_bank<C: Serialize + DeserializeOwned>(row: With<Payment<C>>) -> Write {
        items().put(With { field: Payment::<C>::Bank { reference: None }, ..row })
    }
    let (before, after) = (nested(json!({"kind": "Card", "reference": "r"})), Ok(nested(json!({"kind": "Bank"}))));
    assert_eq!(run(&before, to_bank::<Narrow>), Err(ERASES));
    assert_eq!(run(&before, to_bank::<Wide>), after);
    assert_eq!(
        run(&before, |_: Counter| items().item("a").set("field", Payment::<()>::Bank { reference: None })),
        after
    );
    assert_eq!(run(&nested(json!({"kind": "Card", "brand": "b"})), to_bank::<Narrow>), Err(INHERITS));
}

#[test]
fn a_wider_struct_after_a_narrow_read_is_stopped() {
    #[derive(Deserialize)]
    struct Version {
        n: i64,
    }
    #[derive(Serialize, Deserialize)]
    struct Product {
        id: String,
        n: i64,
        #[serde(skip_serializing_if = "Option::is_none")]
        field: Option<String>,
    }
    fn product(n: i64, field: Option<&str>) -> Product {
        Product { id: "a".into(), n: n + 1, field: field.map(str::to_owned) }
    }
    let (with_stock, without) = (stored(json!({"id": "a", "n": 0, "field": "tea", "stock": 7})), with(text("tea")));
    let put = |old: Version| items().put(product(old.n, Some("tea")));
    assert_eq!((run(&with_stock, put), run(&without, put)), (Err(UNGUARDED), Err(UNGUARDED)));

    assert_eq!(run(&with_stock, |old: Product| items().put(product(old.n, Some("tea")))), counted(&with_stock));
    assert_eq!(run(&with_stock, |old: Version| items().replace(product(old.n, Some("tea")))), counted(&without));
}

#[test]
fn the_steps_that_drop_a_field_or_store_a_null_work() {
    #[derive(Serialize, Deserialize)]
    struct Address {
        city: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        zip: Option<String>,
    }
    let drop_zip = |row: With<Address>| items().put(With { field: Address { zip: None, ..row.field }, ..row });
    assert_eq!(run(&nested(json!({"city": "A", "zip": "1"})), drop_zip), Ok(nested(json!({"city": "A"}))));
    let null = |_: With<Option<u8>>| items().item("a").set("field", None::<u8>);
    assert_eq!(run(&stored(json!({"id": "a", "n": 0})), null), Ok(with(Null(true))));
}

#[derive(Serialize, Deserialize)]
struct Cart {
    lines: Vec<Stamped>,
    saved: Vec<Stamped>,
    by_name: BTreeMap<String, Stamped>,
}

#[derive(Serialize, Deserialize)]
struct Stamped {
    at: Timestamp,
}

macro_rules! change_cart {
    ($before:expr, |$cart:ident| $change:expr) => {
        run(&nested($before), |mut row: With<Cart>| {
            let $cart = &mut row.field;
            $change;
            items().put(row)
        })
    };
}

#[test]
fn a_member_that_moves_to_another_list_keeps_its_stored_form() {
    let line = json!({"at": "2027-01-10T09:30:00.000Z", "wrap": true});
    let before = json!({"lines": [line], "saved": [], "by_name": {}});
    let saved = change_cart!(before.clone(), |cart| cart.saved.append(&mut cart.lines));
    assert_eq!(saved, Ok(nested(json!({"lines": [], "saved": [line], "by_name": {}}))));
    let named = change_cart!(before, |cart| cart.by_name.extend(cart.lines.pop().map(|line| ("a".into(), line))));
    assert_eq!(named, Ok(nested(json!({"lines": [], "saved": [], "by_name": {"a": line}}))));
}

#[test]
fn an_entry_that_gets_another_key_keeps_its_spelling_and_is_stopped_if_it_has_an_unknown_field() {
    let cart = |key: &str, line: &Value| json!({"lines": [], "saved": [], "by_name": {key: line}});
    fn rename(cart: &mut Cart) {
        cart.by_name = [("b".into(), cart.by_name.remove("a").unwrap())].into();
    }
    let line = json!({"at": "2027-01-10T09:30:00.000Z"});
    assert_eq!(change_cart!(cart("a", &line), |cart| rename(cart)), Ok(nested(cart("b", &line))));

    let wider = json!({"at": "2027-01-10T09:30:00.000Z", "wrap": true});
    assert_eq!(change_cart!(cart("a", &wider), |cart| rename(cart)), Err(ERASES));
    let removed = change_cart!(cart("a", &wider), |cart| cart.by_name.clear());
    assert_eq!(removed, Ok(nested(json!({"lines": [], "saved": [], "by_name": {}}))));
}

#[derive(Serialize, Deserialize)]
struct Lists<T> {
    from: Vec<T>,
    to: Vec<T>,
}

fn change_lists<T: Serialize + DeserializeOwned>(
    mut row: With<Lists<T>>,
    change: fn(&mut Vec<T>, &mut Vec<T>),
) -> Write {
    change(&mut row.field.from, &mut row.field.to);
    items().put(row)
}

#[test]
fn a_member_that_moves_gets_its_new_order_and_is_stopped_if_it_is_edited_too() {
    #[derive(Serialize, Deserialize)]
    struct Trip {
        stops: Vec<u8>,
    }
    let before = nested(json!({"from": [{"stops": [1, 2], "owner": "ann"}], "to": []}));
    let reverses = |row| {
        change_lists::<Trip>(row, |from, to| {
            to.append(from);
            to[0].stops.reverse();
        })
    };
    let after = json!({"from": [], "to": [{"stops": [2, 1], "owner": "ann"}]});
    assert_eq!(run(&before, reverses), Ok(nested(after)));

    let edits = |row| {
        change_lists::<Trip>(row, |from, to| {
            to.append(from);
            to[0].stops.push(3);
        })
    };
    assert_eq!(run(&before, edits), Err(ERASES));

    let edits_the_original = |row| {
        change_lists::<Trip>(row, |from, to| {
            to.push(Trip { stops: from[0].stops.clone() });
            from[0].stops.push(3);
        })
    };
    assert_eq!(run(&before, edits_the_original), Err(ERASES));
}

#[test]
fn a_time_that_moves_to_another_list_keeps_its_offset() {
    let at = "2027-01-10T23:30:00-08:00";
    let moves = |row| change_lists::<Timestamp>(row, |from, to| to.append(from));
    assert_eq!(run(&nested(json!({"from": [at], "to": []})), moves), Ok(nested(json!({"from": [], "to": [at]}))));
}

#[test]
fn a_new_member_inherits_no_value_that_its_type_hides() {
    #[derive(Default, Serialize, Deserialize)]
    enum Role {
        #[default]
        Guest,
        #[serde(other)]
        Unknown,
    }
    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct User {
        name: String,
        mail: String,
        role: Role,
        #[serde(skip_deserializing)]
        credits: u32,
        #[serde(serialize_with = "super::stars")]
        token: String,
    }
    let user = |name: &str, mail: &str, more: &Value| {
        let mut user = json!({"name": name, "mail": mail, "role": "Guest", "credits": 0, "token": "***"});
        user.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        nested(json!([user]))
    };
    let renames = |row| change_lines::<User>(row, |users| users[0].name = "bob".into());
    let changes_two =
        |row| change_lines::<User>(row, |users| (users[0].name, users[0].mail) = ("bob".into(), "b".into()));
    for hidden in [json!({"credits": 70}), json!({"token": "of ann"})] {
        assert_eq!(run(&user("ann", "a", &hidden), changes_two), Err(ERASES));
        assert_eq!(run(&user("ann", "a", &hidden), renames), Err(ERASES));
    }
    let newer = json!({"role": "Auditor"});
    assert_eq!(run(&user("ann", "a", &newer), changes_two), Ok(user("bob", "b", &newer)));
}

#[derive(Serialize, Deserialize)]
struct Task {
    title: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    done_by: Option<String>,
}

#[test]
fn a_member_that_leaves_its_list_loses_no_field_on_its_way_to_a_place_of_its_type() {
    #[derive(Serialize, Deserialize)]
    struct Entry {
        text: String,
    }
    #[derive(Serialize, Deserialize)]
    struct Board {
        open: Vec<Task>,
        done: Vec<Task>,
        current: Option<Task>,
        log: Vec<Entry>,
    }
    macro_rules! change {
        ($current:tt, |$board:ident, $task:ident| $change:expr) => {{
            let board = json!({"open": [{"title": "paint", "room": "hall"}], "done": [], "current": $current, "log": []});
            run(&nested(board), |mut row: With<Board>| {
                let ($task, $board) = (row.field.open.remove(0), &mut row.field);
                $change;
                items().put(row)
            })
        }};
    }
    fn by_kim(task: Task) -> Task {
        Task { done_by: Some("kim".into()), ..task }
    }
    assert_eq!(change!(null, |board, task| board.done.push(by_kim(task))), Err(ERASES));
    assert_eq!(change!(null, |board, task| board.current = Some(by_kim(task))), Err(ERASES));
    assert_eq!(change!({"title": "sweep"}, |board, task| board.current = Some(task)), Err(ERASES));

    let logged = json!({"open": [], "done": [], "current": null, "log": [{"text": "paint"}]});
    assert_eq!(change!(null, |board, task| board.log.push(Entry { text: task.title })), Ok(nested(logged)));
}

#[test]
fn the_removal_of_one_of_two_neighbours_that_read_as_equal_is_stopped_if_they_differ() {
    let tasks = |rooms: &[&str]| nested(rooms.iter().map(|room| json!({"title": "paint", "room": room})).collect());
    let remove_first = |row| change_lines::<Task>(row, |tasks| drop(tasks.remove(0)));
    assert_eq!(run(&tasks(&["hall", "attic"]), remove_first), Err(ERASES));
    assert_eq!(run(&tasks(&["hall", "attic", "attic"]), remove_first), Err(ERASES));
    assert_eq!(run(&tasks(&["hall", "hall"]), remove_first), Ok(tasks(&["hall"])));
}

#[test]
fn a_boolean_that_is_stored_as_a_number_is_read_compared_and_kept_so() {
    let [off, on] = [0, 1].map(|flag| with(number(flag)));
    let flip = |row: With<bool>| items().put(With { field: !row.field, ..row });
    assert_eq!((run(&on, flip), run(&off, flip)), (Ok(off.clone()), Ok(on.clone())));
    assert_eq!(run(&on, count_with::<bool>), counted(&on));

    let unless_set = |_: Counter| items().item("a").add("n", 1).if_ne("field", true);
    assert_eq!((run(&on, unless_set), run(&off, unless_set)), (Ok(on.clone()), counted(&off)));
    let if_set = |_: Counter| items().item("a").add("n", 1).if_eq("field", true);
    assert_eq!((run(&on, if_set), run(&off, if_set)), (counted(&on), Ok(off)));
}
