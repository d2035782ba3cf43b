//! Nothing tells an edit of a nested struct from an assignment. So if it has unknown fields and no `Rest`, both are blocked.

use std::collections::{BTreeMap, HashSet};

use oncebox::dynamodb::Write;
use oncebox::prelude::*;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{ERASES, INHERITS, With, consumer, count_with, given, items, nested, run, run_allowing, step};

#[derive(Serialize, Deserialize)]
struct Bid {
    bidder: String,
    cents: u32,
}

fn assign(row: With<Bid>) -> Write {
    items().put(With { field: Bid { bidder: "second".into(), cents: 20 }, ..row })
}

fn edit(mut row: With<Bid>) -> Write {
    row.field.cents = 20;
    items().put(row)
}

/// A newer version has stored the card, and was rolled back.
#[test]
fn a_new_leader_does_not_get_the_card_of_the_old_one() {
    let before = nested(json!({"bidder": "first", "cents": 10, "card": "of the first"}));
    assert_eq!([run(&before, assign), run(&before, edit)], [Err(INHERITS), Err(INHERITS)]);
    assert_eq!(run_allowing(ERASES, &before, assign), Err(INHERITS));
    assert_eq!(
        run_allowing(INHERITS, &before, edit),
        Ok(nested(json!({"bidder": "first", "cents": 20, "card": "of the first"})))
    );

    let in_map = |mut row: With<BTreeMap<String, Option<Bid>>>| {
        row.field.values_mut().flatten().for_each(|bid| bid.cents = 20);
        items().put(row)
    };
    assert_eq!(run(&nested(json!({"lot": {"bidder": "first", "cents": 10, "card": "c"}})), in_map), Err(INHERITS));
}

#[test]
fn with_rest_an_edit_keeps_the_card_and_a_new_leader_has_none() {
    #[derive(Serialize, Deserialize)]
    struct Bid {
        bidder: String,
        #[serde(flatten)]
        rest: Rest,
    }
    let before = nested(json!({"bidder": "first", "card": "c"}));
    let assign =
        |row: With<Bid>| items().put(With { field: Bid { bidder: "second".into(), rest: Rest::default() }, ..row });
    let edit = |row: With<Bid>| items().put(With { field: Bid { bidder: "First".into(), ..row.field }, ..row });
    assert_eq!(run(&before, assign), Ok(nested(json!({"bidder": "second"}))));
    assert_eq!(run(&before, edit), Ok(nested(json!({"bidder": "First", "card": "c"}))));
}

#[test]
fn allowing_it_switches_off_nothing_else() {
    let edit_member = |mut row: With<Vec<Bid>>| {
        row.field[0].cents = 20;
        items().put(row)
    };
    let before = nested(json!([{"bidder": "first", "cents": 10, "card": "c"}]));
    assert_eq!(run_allowing(INHERITS, &before, edit_member), Err(ERASES));
}

#[test]
fn a_struct_without_unknown_fields_and_a_map_of_plain_values_are_never_blocked() {
    let after = Ok(nested(json!({"bidder": "second", "cents": 20})));
    assert_eq!(run(&nested(json!({"bidder": "first", "cents": 10})), assign), after);
    assert!(run(&nested(json!({"bidder": "first", "cents": 10, "card": null})), assign).is_ok());

    let swap =
        |row: With<BTreeMap<String, u8>>| items().put(With { field: BTreeMap::from([("b".to_owned(), 2)]), ..row });
    assert_eq!(run(&nested(json!({"a": 1})), swap), Ok(nested(json!({"b": 2}))));
}

#[test]
fn a_stored_default_that_the_struct_leaves_out_is_no_unknown_field() {
    #[derive(Default, PartialEq, Serialize, Deserialize)]
    enum Priority {
        #[default]
        Normal,
        High,
    }
    #[derive(Serialize, Deserialize)]
    struct Task {
        done: bool,
        #[serde(default, skip_serializing_if = "is_normal")]
        priority: Priority,
    }
    fn is_normal(priority: &Priority) -> bool {
        *priority == Priority::Normal
    }
    let finish = |row: With<Task>| items().put(With { field: Task { done: true, ..row.field }, ..row });
    let hurry = |row: With<Task>| items().put(With { field: Task { priority: Priority::High, ..row.field }, ..row });
    let task = |done, priority| nested(json!({"done": done, "priority": priority}));
    assert_eq!(run(&task(false, "Normal"), finish), Ok(task(true, "Normal")));
    assert_eq!(run(&task(false, "Normal"), hurry), Ok(task(false, "High")));
}

#[test]
fn a_value_that_has_not_changed_is_never_blocked_even_if_its_type_writes_it_differently_each_time() {
    #[derive(Serialize, Deserialize)]
    struct Tagged {
        tags: HashSet<u8>,
    }
    #[derive(Serialize, Deserialize)]
    struct Stamped {
        #[serde(default = "stamp")]
        stamp: u64,
    }
    fn stamp() -> u64 {
        fastrand::u64(..)
    }
    let before = nested(json!({"tags": Vec::from_iter(0..20), "card": "c"}));
    consumer(given(&before), items(), count_with::<Tagged>).when(step()).then_has("items", "a", json!({"n": 1}));
    consumer(given(&before), items(), count_with::<Stamped>).when(step()).then_has("items", "a", json!({"n": 1}));
}
