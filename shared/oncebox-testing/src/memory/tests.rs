//! What the contract suite (`tests/contract`) cannot test on every store.

use std::time::Duration;

use aws_sdk_dynamodb::types::AttributeValue;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::expression::Placeholders;
use super::*;
use crate::{item, number, text};

fn row(value: u32) -> Item {
    item([("id", text("a")), ("value", number(value))])
}

#[tokio::test(start_paused = true)]
async fn a_token_is_remembered_for_ten_minutes() {
    let store = MemoryStore::new().table("rows", ["id"]);
    let add = || {
        let update = Update::builder().table_name("rows").key("id", text("a")).update_expression("ADD #v :one");
        let update = update.expression_attribute_names("#v", "value").expression_attribute_values(":one", number(1));
        store.transact(vec![TransactWriteItem::builder().update(update.build().unwrap()).build()], "token")
    };
    add().await.unwrap();
    tokio::time::advance(Duration::from_secs(599)).await;
    add().await.unwrap();
    assert_eq!(store.item("rows", ["a"]), Some(row(1)));
    tokio::time::advance(Duration::from_secs(1)).await;
    add().await.unwrap();
    assert_eq!(store.item("rows", ["a"]), Some(row(2)));
}

#[tokio::test(start_paused = true)]
async fn the_stream_has_one_record_for_each_change() {
    let store = MemoryStore::new().table("rows", ["id"]);
    for value in [1, 1, 2] {
        store.put_item("rows", row(value));
    }
    let keys = ["a", "missing"].map(|id| item([("id", text(id))]));
    assert!(store.delete_batch("rows", keys.to_vec()).await.unwrap().is_empty());

    let stream = store.stream("rows");
    let names: Vec<_> = stream.iter().map(|record| record.change.event_name()).collect();
    assert_eq!(names, ["INSERT", "MODIFY", "REMOVE"]);
    assert_eq!((&stream[1].old_image, &stream[1].new_image), (&Some(row(1)), &Some(row(2))));
    assert!(stream.is_sorted_by(|one, next| one.sequence < next.sequence));
    assert!(stream.iter().all(|record| record.keys == keys[0] && record.written_at == 1_800_000_000_000));
}

#[test]
#[should_panic(expected = "no table \"row\"")]
fn a_misspelled_table_is_not_an_empty_one() {
    let _ = MemoryStore::new().items("row");
}

fn holds(condition: &str) -> Result<bool, Rejection> {
    let values = item([(":one", number(1)), (":list", AttributeValue::L(vec![text("a")]))]);
    condition::holds(condition, &Placeholders::new(None, Some(values)).unwrap(), &AttributeValue::M(row(1)))
}

fn update(expression: &str) -> Result<Item, Rejection> {
    let values = item([(":one", number(1)), (":list", AttributeValue::L(vec![text("a")]))]);
    update::Update::parse(expression, &Placeholders::new(None, Some(values)).unwrap())?.apply(row(1))
}

#[test]
fn unsupported_expressions_are_named() {
    let nested = |levels: usize| format!("{}attribute_exists(id)", "NOT ".repeat(levels));
    assert_eq!(holds(&nested(40)), Ok(true));
    assert!(holds(&nested(41)).unwrap_err().to_string().contains("nested deeper than 40 levels"));
    assert!(holds("id = concat(id, :one)").unwrap_err().to_string().contains("the function concat as an operand"));
    assert!(update("SET n = (:one)").unwrap_err().to_string().contains("parentheses in a SET"));
}

#[test]
fn unused_placeholders_are_rejected() {
    let placeholders = Placeholders::new(None, Some(item([(":one", number(1)), (":two", number(2))]))).unwrap();
    assert!(placeholders.check_used(&["n = :one", "SET n = :two"]).is_ok());
    assert!(placeholders.check_used(&["n = :one"]).unwrap_err().to_string().contains(":two"));
}

proptest! {
    #[test]
    fn no_text_panics(expression in "\\PC{0,200}") {
        let _ = (holds(&expression), update(&expression));
    }

    #[test]
    fn no_combination_of_tokens_panics(tokens in prop::collection::vec(prop::sample::select(vec![
        "(", ")", "[", "]", "0", "1", ".", ",", "=", "<", ">", "<>", "+", "-", "AND", "OR", "NOT", "BETWEEN", "IN", "SET", "REMOVE",
        "ADD", "DELETE", "size", "contains", "begins_with", "attribute_exists", "if_not_exists", "list_append", "id", ":one", ":list",
    ]), 0..30)) {
        let expression = tokens.join(" ");
        let _ = (holds(&expression), update(&expression));
    }
}

#[test]
fn number_keys_are_equal_and_sorted_by_their_values() {
    let store = MemoryStore::new().table("scores", ["player", "round"]);
    for round in ["10", "9", "-1", "1e1"] {
        store.put_item("scores", item([("player", number(7)), ("round", number(round)), ("was", text(round))]));
    }
    let written: Vec<Value> = store.values::<Value>("scores").iter().map(|score| score["was"].clone()).collect();
    assert_eq!(written, ["-1", "9", "1e1"]);
    assert_eq!(store.value("scores", (7, 9)), Some(json!({ "player": 7, "round": 9, "was": "9" })));
    assert_eq!(store.item("scores", ["7", "10.0"]).unwrap()["was"], text("1e1"));
    assert_eq!(store.value::<Value>("scores", (7, 8)), None);
}

#[tokio::test]
async fn binary_keys_are_written_and_read_as_bytes() {
    let store = MemoryStore::new().table("files", ["hash"]);
    store.put_value("files", json!({ "hash": [255, 0], "size": 3 }));
    let key = item([("hash", aws_sdk_dynamodb::types::AttributeValue::B(vec![255, 0].into()))]);
    assert_eq!(store.get("files", key).await.unwrap().unwrap()["size"], number(3));
    assert_eq!(store.value("files", [255_u8, 0]), Some(json!({ "hash": [255, 0], "size": 3 })));
}

#[tokio::test]
async fn a_key_must_have_the_type_of_the_first_item() {
    let store = MemoryStore::new().table("scores", ["round"]);
    store.put_value("scores", json!({ "round": 1 }));
    assert_eq!(store.get("scores", item([("round", text("1"))])).await.unwrap_err().code, "ValidationException");
}
