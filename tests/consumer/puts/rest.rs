//! A `Rest` carries the stored fields that its struct lacks, and shows them to nobody.

use std::collections::BTreeMap;

use axum::routing::post;
use axum::{Json, Router};
use oncebox::dynamodb::{Item, from_item, to_item};
use oncebox::prelude::*;
use oncebox_testing::HttpRequest;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{ERASES, With, given, items, nested, run, stored};

#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
struct Part {
    name: String,
    #[serde(flatten)]
    rest: Rest,
}

#[derive(Debug, Default, Clone, Serialize, Deserialize)]
struct Order {
    lines: Vec<Part>,
    saved: Vec<Part>,
    billing: Part,
    shipping: Part,
}

/// A part with fields of every kind that serde's buffer would change.
fn part(name: &str, of: u8) -> Value {
    json!({
        "name": name,
        "tags": {"SS": [format!("secret {of}")]},
        "sizes": {"NS": [format!("{of}.0000000000000000000000000000000000001")]},
        "photo": {"B": [of, 255]},
        "weight": {"N": format!("{of}2345678901234567890123456789012345678")},
        "deep": [{"photo": {"B": [of]}, "none": null}],
    })
}

fn order(changes: Value) -> Item {
    let mut order =
        json!({"lines": [part("a", 1), part("b", 2)], "saved": [], "billing": part("c", 3), "shipping": part("d", 4)});
    order.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    nested(order)
}

macro_rules! assert_changes {
    (|$order:ident| $change:expr, $after:tt) => {
        let put = |mut row: With<Order>| {
            let $order = &mut row.field;
            $change;
            items().put(row)
        };
        assert_eq!(run(&order(json!({})), put), Ok(order(json!($after))));
    };
}

#[test]
fn the_fields_follow_an_edit_a_swap_a_move_and_a_copy() {
    assert_changes!(|order| order.lines[0].name = "x".into(), {"lines": [part("x", 1), part("b", 2)]});
    assert_changes!(
        |order| std::mem::swap(&mut order.billing, &mut order.shipping),
        {"billing": part("d", 4), "shipping": part("c", 3)}
    );
    assert_changes!(
        |order| order.saved.push(Part { name: "x".into(), ..order.lines.remove(0) }),
        {"lines": [part("b", 2)], "saved": [part("x", 1)]}
    );
    assert_changes!(
        |order| order.lines.push(order.lines[0].clone()),
        {"lines": [part("a", 1), part("b", 2), part("a", 1)]}
    );
}

#[test]
fn a_new_value_has_none_of_the_fields() {
    assert_changes!(|order| order.billing = Part { name: "x".into(), rest: Rest::default() }, {"billing": {"name": "x"}});
    assert_changes!(|order| order.lines[0] = Part::default(), {"lines": [{"name": ""}, part("b", 2)]});

    let set_new = |_: With<Part>| items().item("a").set("field", Part::default());
    assert_eq!(run(&nested(part("a", 1)), set_new), Ok(nested(json!({"name": ""}))));
    let set_edited = |row: With<Part>| items().item("a").set("field", Part { name: "x".into(), ..row.field });
    assert_eq!(run(&nested(part("a", 1)), set_edited), Ok(nested(part("x", 1))));
}

/// Changes a value as a PATCH does.
fn patched<T: Serialize + DeserializeOwned>(value: &T, patch: impl FnOnce(&mut Value)) -> T {
    let mut document = json!(value);
    patch(&mut document);
    serde_json::from_value(document).unwrap()
}

#[test]
fn a_patch_of_the_name_keeps_the_address() {
    #[derive(Serialize, Deserialize)]
    struct Address {
        city: String,
        #[serde(flatten)]
        rest: Rest,
    }
    #[derive(Serialize, Deserialize)]
    struct Customer {
        id: String,
        name: String,
        address: Address,
    }
    let rename = |customer: Customer| items().put(patched(&customer, |document| document["name"] = json!("Bo")));
    let customer = |name| stored(json!({"id": "a", "name": name, "address": {"city": "Leeds", "verified_by": "post"}}));
    assert_eq!(run(&customer("Ann"), rename), Ok(customer("Bo")));
}

macro_rules! assert_blocked {
    (|$order:ident| $change:expr) => {
        let put = |mut row: With<Order>| {
            let $order = &mut row.field;
            $change;
            items().put(row)
        };
        assert_eq!(run(&order(json!({})), put), Err(ERASES));
    };
}

#[test]
fn after_json_an_unchanged_struct_keeps_the_fields_and_a_new_one_has_none() {
    assert_changes!(|order| *order = patched(order, |_| {}), {});
    assert_changes!(
        |order| *order = patched(order, |json| json["lines"].as_array_mut().unwrap().reverse()),
        {"lines": [part("b", 2), part("a", 1)]}
    );
    assert_changes!(
        |order| *order = patched(order, |json| json["lines"].as_array_mut().unwrap().push(json!({"name": "a"}))),
        {"lines": [part("a", 1), part("b", 2), {"name": "a"}]}
    );
    assert_changes!(
        |order| *order = patched(order, |json| drop(json["lines"].as_array_mut().unwrap().remove(0))),
        {"lines": [part("b", 2)]}
    );
    assert_changes!(
        |order| order.lines.push(patched(&order.lines[0], |_| {})),
        {"lines": [part("a", 1), part("b", 2), {"name": "a"}]}
    );
    assert_changes!(|order| order.saved.push(patched(&order.billing, |_| {})), {"saved": [{"name": "c"}]});
    assert_changes!(|order| order.shipping = patched(&order.billing, |_| {}), {"shipping": {"name": "c"}});
}

#[test]
fn an_edit_or_a_move_that_has_lost_the_fields_in_json_is_blocked() {
    assert_blocked!(|order| *order = patched(order, |json| json["billing"]["name"] = json!("x")));
    assert_blocked!(|order| order.billing = patched(&order.billing, |json| json["name"] = json!("x")));
    assert_blocked!(|order| *order = patched(order, |json| json["lines"][0]["name"] = json!("x")));
    assert_blocked!(|order| order.lines[0] = patched(&order.lines[0], |_| {}));
    assert_blocked!(
        |order| *order = patched(order, |json| json["saved"] = json!([json["lines"].as_array_mut().unwrap().pop()]))
    );

    let set = |row: With<Part>| items().item("a").set("field", patched(&row.field, |json| json["name"] = json!("x")));
    assert_eq!(run(&nested(part("a", 1)), set), Err(ERASES));
    assert_eq!(run(&nested(json!({"name": "a"})), set), Ok(nested(json!({"name": "x"}))));
}

#[test]
fn both_remedies_of_such_an_edit_work() {
    fn renamed(part: &Part) -> Part {
        patched(part, |json| json["name"] = json!("x"))
    }
    assert_changes!(|order| order.billing = Part { rest: order.billing.rest.clone(), ..renamed(&order.billing) }, {"billing": part("x", 3)});
    assert_changes!(|order| order.billing = Part { rest: Rest::default(), ..renamed(&order.billing) }, {"billing": {"name": "x"}});
    assert_changes!(
        |order| order.lines[0] = Part { rest: order.lines[0].rest.clone(), ..renamed(&order.lines[0]) },
        {"lines": [part("x", 1), part("b", 2)]}
    );
}

#[test]
fn a_struct_that_was_parsed_before_the_stored_one_became_json_replaces_it() {
    assert_changes!(
        |order| {
            let body: Part = serde_json::from_str(r#"{"name": "x"}"#).unwrap();
            drop(json!([&order.billing, &body]));
            order.billing = body;
        },
        {"billing": {"name": "x"}}
    );
}

#[test]
fn after_json_a_member_never_gets_the_fields_of_an_equal_one_that_is_gone() {
    let remove_first =
        |row: With<Vec<Part>>| items().put(patched(&row, |json| drop(json["field"].as_array_mut().unwrap().remove(0))));
    assert_eq!(run(&nested(json!([part("a", 1), part("a", 2), part("b", 3)])), remove_first), Err(ERASES));
}

#[test]
fn a_default_drops_the_fields_of_an_unchanged_struct_also_after_json() {
    assert_changes!(|order| order.billing.rest = Rest::default(), {"billing": {"name": "c"}});
    assert_changes!(
        |order| {
            *order = patched(order, |_| {});
            (order.billing.rest, order.lines[1].rest) = Default::default();
        },
        {"billing": {"name": "c"}, "lines": [part("a", 1), {"name": "b"}]}
    );
}

#[test]
fn an_unchanged_struct_keeps_its_stored_form_inside_a_changed_one() {
    #[derive(Serialize, Deserialize)]
    struct Parcel {
        at: jiff::Timestamp,
        parts: BTreeMap<String, Part>,
        #[serde(flatten)]
        rest: Rest,
    }
    let parcel = json!({"at": "2027-01-10T09:30:00.000Z", "parts": {"x": part("a", 1), "y": part("b", 2)}, "newer": 1});
    let unchanged = |row: With<Parcel>| items().put(patched(&row, |_| {}));
    assert_eq!(run(&nested(parcel.clone()), unchanged), Ok(nested(parcel.clone())));

    let rename = |row: With<Parcel>| {
        let mut row = patched(&row, |json| json["field"]["parts"]["y"]["name"] = json!("z"));
        (row.field.rest, row.field.parts.get_mut("y").unwrap().rest) = Default::default();
        items().put(row)
    };
    let renamed = json!({"at": parcel["at"], "parts": {"x": part("a", 1), "y": {"name": "z"}}});
    assert_eq!(run(&nested(parcel), rename), Ok(nested(renamed)));
}

#[test]
fn a_set_of_json_that_would_erase_the_fields_is_stopped() {
    let set_json = |row: With<Part>| items().item("a").set("field", json!(row.field));
    assert!(run(&nested(part("a", 1)), set_json).unwrap_err().contains("put-erases-attribute"));
    assert_eq!(run(&nested(json!({"name": "a"})), set_json), Ok(nested(json!({"name": "a"}))));
}

#[test]
fn of_two_members_that_read_as_equal_the_removed_one_goes() {
    let remove_first = |mut row: With<Vec<Part>>| {
        row.field.remove(0);
        items().put(row)
    };
    assert_eq!(run(&nested(json!([part("a", 1), part("a", 2)])), remove_first), Ok(nested(json!([part("a", 2)]))));
}

#[test]
fn the_fields_pass_through_the_buffer_of_an_enum_and_beside_a_respelled_time() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Step {
        Due { at: jiff::Timestamp, part: Part },
    }
    let step = |name| nested(json!([{"kind": "Due", "at": "2027-01-10T09:30:00.000Z", "part": part(name, 1)}]));
    let rename = |mut row: With<Vec<Step>>| {
        row.field.iter_mut().for_each(|Step::Due { part, .. }| part.name = "x".into());
        items().put(row)
    };
    assert_eq!(run(&step("a"), rename), Ok(step("x")));
}

#[test]
fn only_an_item_has_the_fields() {
    let item = stored(part("a", 1));
    let read: Part = from_item(&item).unwrap();
    assert_eq!(to_item(&read), Ok(item));
    assert_eq!(json!(read), json!({"name": "a"}));
    assert_eq!(format!("{read:?}"), r#"Part { name: "a", rest: Rest }"#);
    assert_eq!(read, Part { name: "a".into(), rest: Rest::default() });
    assert_eq!(serde_dynamo::to_item::<_, Item>(&read).unwrap(), stored(json!({"name": "a"})));
}

#[test]
fn neither_a_response_nor_an_event_shows_the_fields_and_no_request_sets_them() {
    #[derive(Serialize, Deserialize)]
    struct Changed {
        id: String,
        order: Order,
    }
    oncebox::event!(Changed = "Changed", aggregate "Order", id id);
    async fn ship_to(commit: Commit, Json(address): Json<Part>) -> axum::response::Response {
        let ship = async |reads: Reads| {
            let mut row: With<Order> = reads.get_item(&items(), "a").await?.unwrap();
            let transaction = Transaction::new().emit(Changed { id: "a".into(), order: row.field.clone() });
            row.field.shipping = address;
            let event = Changed { id: "a".into(), order: row.field.clone() };
            Ok((transaction.emit(event).apply(items().put(&row)), Json(row.field)))
        };
        commit.run(ship).await
    }

    let body = json!({"name": "x", "tags": ["mine"], "$oncebox::Rest": [0, 0, 0, 0, 0, 0, 0, 0]});
    let api = given(&order(json!({})))
        .strict()
        .producer_function(|env| env.router("api", Router::new().route("/", post(ship_to))))
        .when_requested(HttpRequest::post("/", body).key("k"))
        .then_status(200);
    assert_eq!(api.body()["lines"], json!([{"name": "a"}, {"name": "b"}]));
    let memory = api.kit().memory();
    assert_eq!(memory.item("items", ["a"]), Some(order(json!({"shipping": {"name": "x"}}))));
    let sent = format!("{:?}", [memory.items("outbox"), memory.items("inbox")]);
    assert!(sent.contains("Changed") && !sent.contains("secret") && !sent.contains("Rest"), "{sent}");
}
