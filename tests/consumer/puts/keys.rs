//! A time in a key keeps its spelling, or the write is stopped.

use jiff::Timestamp;
use oncebox::dynamodb::Write;
use oncebox::prelude::*;
use oncebox_testing::Given;
use oncebox_tests::sdk_put;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::step;

const OF_JAVASCRIPT: &str = "2027-01-10T09:30:00.120Z";
const OF_RUST: &str = "2027-01-10T09:30:00.12Z";

#[derive(Serialize, Deserialize)]
struct Order<T> {
    id: String,
    at: T,
    status: String,
}

fn orders() -> Table {
    Table::new("orders", ["id", "at"]).unchecked()
}

fn order(at: &str, status: &str) -> Value {
    json!({"id": "u", "at": at, "status": status, "cents": 900})
}

/// Lists the orders, and decides by the first. Returns the rows, or the stop.
fn run<T: DeserializeOwned + 'static>(
    times: &[&str],
    list: fn() -> oncebox::dynamodb::List,
    decide: fn(Order<T>) -> Effects,
) -> Result<Vec<Value>, &'static str> {
    let given = Given::new().table("orders", ["id", "at"]).index("orders", "by_status", ["status"]);
    let given = times.iter().fold(given, |given, at| given.put("orders", order(at, "open")));
    let handle = move |_: Message<Value>, reads: Reads| async move {
        Ok::<_, HandlerError>(decide(reads.all(list()).await?.remove(0)))
    };
    let scenario = given.function(|env| env.consumer("orders", ()).on_type("Step", handle)).when(step());
    let rows = scenario.kit().memory().items("orders");
    let rows: Vec<Value> = rows.into_iter().map(|row| serde_dynamo::from_item(row).unwrap()).collect();
    let [mistake, ..] = scenario.kit().mistakes()[..] else { return Ok(rows) };
    assert_eq!(rows, Vec::from_iter(times.iter().map(|at| order(at, "open"))));
    Err(mistake)
}

fn by_key() -> oncebox::dynamodb::List {
    orders().list("u")
}

fn one(write: Write) -> Effects {
    Effects::new().apply(write)
}

fn pay<T: Serialize + DeserializeOwned>(order: Order<T>) -> Effects {
    one(orders().put(Order { status: "paid".to_owned(), ..order }))
}

fn set_paid<T: Serialize>(order: Order<T>) -> Effects {
    one(orders().item((&order.id, &order.at)).set("status", "paid"))
}

#[test]
fn a_write_that_respells_the_time_of_its_key_is_stopped() {
    let writes: [fn(Order<Timestamp>) -> Effects; 4] = [
        pay,
        set_paid,
        |order| one(orders().item((&order.id, order.at)).delete()),
        |order| Effects::new().write(sdk_put("orders", &order)),
    ];
    for (write, at) in
        writes.into_iter().flat_map(|write| [OF_JAVASCRIPT, "2027-01-10T10:30:00+01:00"].map(|at| (write, at)))
    {
        assert_eq!(run(&[at], by_key, write), Err("key-respelled"));
    }
    let by_index = || orders().list("open").index("by_status", ["status"]);
    assert_eq!(run(&[OF_JAVASCRIPT], by_index, set_paid::<Timestamp>), Err("key-respelled"));

    let with_prefix = |order: Order<String>| {
        let at: Timestamp = order.at.strip_prefix("ORDER#").unwrap().parse().unwrap();
        set_paid(Order { at: format!("ORDER#{at}"), ..order })
    };
    assert_eq!(run(&[&format!("ORDER#{OF_JAVASCRIPT}")], by_key, with_prefix), Err("key-respelled"));
}

#[test]
fn a_key_as_a_string_or_in_the_spelling_of_rust_names_its_row() {
    assert_eq!(run(&[OF_JAVASCRIPT], by_key, pay::<String>), Ok(vec![order(OF_JAVASCRIPT, "paid")]));
    assert_eq!(run(&[OF_RUST], by_key, pay::<Timestamp>), Ok(vec![order(OF_RUST, "paid")]));
}

#[test]
fn code_that_moves_the_row_or_has_read_both_rows_or_writes_another_time_is_not_stopped() {
    let moves = |old: Order<String>| {
        one(orders().item(("u", &old.at)).delete()).apply(orders().insert(order(OF_RUST, "moved")))
    };
    assert_eq!(run(&[OF_JAVASCRIPT], by_key, moves), Ok(vec![order(OF_RUST, "moved")]));

    let both = run(&[OF_JAVASCRIPT, OF_RUST], by_key, set_paid::<Timestamp>);
    assert_eq!(both, Ok(vec![order(OF_JAVASCRIPT, "open"), order(OF_RUST, "paid")]));

    let of_client = |_: Order<String>| one(orders().insert(order(OF_RUST, "open")));
    assert_eq!(run(&[OF_JAVASCRIPT], by_key, of_client).unwrap().len(), 2);

    let later = |_: Order<Timestamp>| one(orders().insert(order("2027-01-10T09:30:00.121Z", "open")));
    assert_eq!(run(&[OF_JAVASCRIPT], by_key, later).unwrap().len(), 2);
}
