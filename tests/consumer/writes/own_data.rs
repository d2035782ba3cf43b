//! Handlers that read item collections, and that write the user's structs and actions.

use aws_sdk_dynamodb::types::{Put, TransactWriteItem};
use oncebox::consumer::HandlerError;
use oncebox::dynamodb::{DynamoStore, Table, to_item};
use oncebox::effect::{Effects, Reads, Upsert};
use oncebox::event::Message;
use oncebox_testing::{MemoryStore, database, item, number, text};
use oncebox_tests::{Dynoxide, TableSpec, create_table, dynamo_client, sdk_put};
use serde::{Deserialize, Serialize};

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, builder, given, paid, pay, payment};
use crate::system::key;

#[derive(Debug, Deserialize)]
struct Line {
    cents: u64,
}

#[tokio::test(start_paused = true)]
#[cfg_attr(not(feature = "dynoxide"), ignore = "`make test-all` compiles dynoxide")]
async fn a_list_reads_every_page_of_a_collection() {
    let emulator = Dynoxide::start().unwrap();
    let client = dynamo_client(&emulator.endpoint(), "000000000001");
    create_table(&client, TableSpec { name: "app", partition_key: "PK", sort_key: Some("SK"), index: None })
        .await
        .unwrap();
    let put = |pk: &str, sk: &str, cents| {
        let put = Put::builder().table_name("app").set_item(Some(item([
            ("PK", text(pk)),
            ("SK", text(sk)),
            ("cents", cents),
        ])));
        TransactWriteItem::builder().put(put.build().unwrap()).build()
    };
    let mut puts: Vec<_> = (0..210).map(|line| put("o-1", &format!("LINE#{line:03}"), number(line))).collect();
    puts.extend([put("o-1", "HEAD", text("a secret")), put("o-2", "LINE#000", number(7))]);
    for database in [database(MemoryStore::new().table("app", ["PK", "SK"])), database(DynamoStore::new(client))] {
        for (token, puts) in puts.chunks(100).enumerate() {
            database.store().transact(puts.to_vec(), &token.to_string()).await.unwrap();
        }
        let (reads, order) = (Reads::new(database), || Table::new("app", ["PK", "SK"]).list("o-1"));
        assert_eq!(reads.all::<serde_json::Value>(order()).await.unwrap().len(), 211);
        assert!(!reads.all::<Line>(order()).await.unwrap_err().to_string().contains("secret"));
        let lines: Vec<Line> = reads.all(order().begins_with("LINE#")).await.unwrap();
        assert!(lines.iter().map(|line| line.cents).eq(0..210));
    }
}

#[derive(Serialize)]
struct Account {
    id: &'static str,
    paid: u32,
    version: u64,
}

#[test]
fn existing_actions_and_structs_are_committed_once() {
    async fn handle(_: Message<Payment>) -> Result<Effects, HandlerError> {
        let existing = vec![TransactWriteItem::builder().update(pay("a")?).build()];
        Ok(Effects::from_iter(existing).write(sdk_put("accounts", &Account { id: "new", paid: 7, version: 1 })))
    }
    let scenario = given().consumer(|kit| builder(kit).on(handle).build()).when(payment("a", Pay));
    scenario.republished().then_duplicate().then_item("accounts", ["a"], paid(1)).then_item(
        "accounts",
        ["new"],
        paid(7),
    );
}

#[test]
fn an_upserted_struct_can_repeat_key_and_version() {
    async fn handle(_: Message<Payment>) -> Result<Upsert, HandlerError> {
        Ok(Upsert::if_newer("accounts", key(), 3).set_all(&Account { id: "a", paid: 7, version: 3 })?)
    }
    let scenario = given().consumer(|kit| builder(kit).on(handle).build()).when(payment("a", Pay));
    scenario.then_applied().then_item("accounts", ["a"], paid(7));
}

#[test]
fn a_value_that_is_no_item_is_named_by_its_type() {
    let error = to_item(&vec!["a secret"]).unwrap_err().to_string();
    assert!(error.contains("Vec") && !error.contains("secret"), "{error}");
}
