//! The inbox in a table that has the user's data and the user's attribute names.

use std::sync::Arc;
use std::time::Duration;

use oncebox::config::Reader;
use oncebox::consumer::{Config, Consumer, HandlerError, Verdict};
use oncebox::effect::Effects;
use oncebox::event::Message;
use oncebox::http::{HttpCall, OnUnknown, Provider, Request};
use oncebox::inbox::{IdempotentRequest, InboxTable};
use oncebox::outbox::{CommitError, Outbox, Transaction};
use oncebox::time::Deadline;
use oncebox_testing::{MemoryStore, ScriptedTransport, SqsBatch, database, item, text};
use oncebox_tests::sdk_put;

use crate::fixture::Does::Pay;
use crate::fixture::{Function, Payment, builder, event_json, given, handle, paid, payment};

fn app() -> InboxTable {
    InboxTable::new("app").keys("PK", "SK").ttl("ttl")
}

#[test]
fn rows_have_the_names_of_the_table_and_a_partition_each() {
    let scenario = given().table("app", ["PK", "SK"]).consumer(|kit| builder(kit).inbox_in(app()).on(handle).build());
    let scenario = scenario.when_batch([payment("a", Pay), payment("a", Pay)]).then_applied();
    let scenario = scenario.republished().then_duplicate().redelivered().then_duplicate();
    let rows = scenario.then_item("accounts", ["a"], paid(2)).kit().memory().items("app");
    assert_ne!(rows[0]["PK"], rows[1]["PK"]);
    assert_eq!(rows[0]["SK"], text("INBOX"));
    assert!(rows[0].contains_key("ttl") && !rows[0].contains_key("expires_at") && !rows[0].contains_key("pk"));
}

#[test]
fn settings_can_name_a_key_that_is_a_reserved_word() {
    let config = Config::read(&mut Reader::new(|name| match name {
        "INBOX_TABLE" => Some("app".to_owned()),
        "INBOX_PARTITION_KEY" => Some("key".to_owned()),
        _ => None,
    }));
    let scenario = given()
        .table("app", ["key"])
        .consumer(|kit| Consumer::new("payments", kit.database()).config(&config).on(handle).build());
    scenario.when(payment("a", Pay)).then_applied().republished().then_duplicate();
}

#[test]
fn a_copy_makes_no_second_call() {
    let transport = ScriptedTransport::default();
    let provider = Provider::new("pending-calls", "https://pay.test", Arc::new(transport.clone())).unwrap();
    let call = async |_: Message<Payment>| {
        let call = HttpCall::not_idempotent(Request::post("/payments"), OnUnknown::Quarantine);
        Ok::<_, HandlerError>(call.then(async |_, _| Ok(Effects::new())))
    };
    let scenario =
        given().table("app", ["PK", "SK"]).consumer(|kit| builder(kit).inbox_in(app()).http(provider).on(call).build());
    scenario.when(payment("a", Pay)).then_applied().republished().then_duplicate();
    assert_eq!(transport.requests().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_request_is_committed_once() {
    let outbox =
        Outbox::new(database(MemoryStore::new().table("app", ["PK", "SK"])), "outbox", "/test").inbox_in(app());
    let commit = || {
        let request = IdempotentRequest::new("api", "client", &"k-1".parse().unwrap(), "body");
        outbox.commit(Transaction::new().idempotent(request).emit(Payment { account: "a".into(), handler: Pay }))
    };
    commit().await.unwrap();
    assert!(matches!(commit().await, Err(CommitError::AlreadyCommitted { .. })));
}

#[test]
fn an_item_without_its_sort_key_is_not_taken_for_a_row_of_format_1() {
    async fn forgets_key(_: Message<Payment>) -> Result<Effects, HandlerError> {
        Ok(Effects::new().write(sdk_put("app", &serde_json::json!({"pk": "ACCOUNT#1"}))))
    }
    let inbox = InboxTable::new("app").keys("pk", "sk");
    let scenario =
        given().table("app", ["pk", "sk"]).consumer(|kit| builder(kit).inbox_in(inbox).on(forgets_key).build());
    assert!(scenario.when(payment("a", Pay)).kit().memory().items("app").is_empty());
}

#[test]
fn settings_keep_the_attribute_names_of_the_same_table() {
    let config = Config::read(&mut Reader::new(|name| match name {
        "INBOX_TABLE" => Some("app".to_owned()),
        "QUARANTINE_TABLE" => Some("quarantine".to_owned()),
        _ => None,
    }));
    let scenario = given()
        .table("app", ["PK", "SK"])
        .consumer(|kit| builder(kit).inbox_in(app()).config(&config).on(handle).build());
    assert!(scenario.when(payment("a", Pay)).then_applied().kit().memory().items("app")[0].contains_key("ttl"));
}

#[test]
fn rows_from_before_the_sort_key_was_named_still_count() {
    let before = given().table("app", ["pk", "sk"]).consumer(|kit| builder(kit).inbox("app").on(handle).build());
    let row = before.when(payment("a", Pay).id("1")).then_applied().kit().memory().items("app").remove(0);
    let inbox = InboxTable::new("app").keys("pk", "sk").replacing_format_1("app");
    given()
        .table("app", ["pk", "sk"])
        .item("app", row)
        .consumer(|kit| builder(kit).inbox_in(inbox).on(handle).build())
        .when_batch(["1", "2"].map(|id| payment("a", Pay).id(id)))
        .then_verdicts(["duplicate", "applied"])
        .redelivered()
        .then_duplicate();
}

/// The inbox before and after a deployment names the sort key of its table.
fn layouts() -> [[InboxTable; 2]; 2] {
    let (unnamed, named) = (InboxTable::new("app"), InboxTable::new("app").keys("pk", "sk"));
    [[unnamed.clone(), named.clone()], [named, unnamed]]
}

#[tokio::test(start_paused = true)]
async fn naming_the_sort_key_or_rolling_that_back_applies_no_copy() {
    for [before, after] in layouts() {
        let function = Function::new();
        let database = database(function.memory.clone().table("app", ["pk", "sk"]));
        let deadline = Deadline::after(database.now(), Duration::from_secs(5));
        let consumer = |inbox| Consumer::new("payments", database.clone()).inbox_in(inbox).on(handle).build().unwrap();
        let (before, after) = (consumer(before), consumer(after));
        let [first, second] = ["0190a3e4-7b1c-4def-8a00-000000000001", "2"].map(|id| event_json(id, "a", Pay));
        for (consumer, body, expected) in [
            (&before, &first, Verdict::Applied),
            (&after, &first, Verdict::Duplicate),
            (&after, &second, Verdict::Applied),
            (&before, &second, Verdict::Duplicate),
        ] {
            let batch = SqsBatch::standard("q").record("m", body).to_json();
            assert_eq!(consumer.clone().dry_run([&**body], deadline).await.remove(0), expected);
            assert_eq!(consumer.process(&batch, deadline).await.unwrap()[0].verdict, expected);
        }
        assert_eq!(function.paid("a"), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn naming_the_sort_key_or_rolling_that_back_repeats_no_request() {
    for [before, after] in layouts() {
        let database = database(MemoryStore::new().table("app", ["pk", "sk"]));
        let commit = async |inbox| {
            let request = IdempotentRequest::new("api", "client", &"k-1".parse().unwrap(), "body");
            let transaction =
                Transaction::new().idempotent(request).emit(Payment { account: "a".into(), handler: Pay });
            Outbox::new(database.clone(), "outbox", "/test").inbox_in(inbox).commit(transaction).await
        };
        commit(before).await.unwrap();
        assert!(matches!(commit(after).await, Err(CommitError::AlreadyCommitted { .. })));
    }
}

#[test]
fn an_item_with_the_key_of_the_other_layout_is_not_an_inbox_row() {
    let id = "0190a3e4-7b1c-4def-8a00-000000000001";
    given()
        .table("app", ["pk", "sk"])
        .item("app", item([("pk", text(id)), ("sk", text("payments"))]))
        .consumer(|kit| builder(kit).inbox_in(InboxTable::new("app").keys("pk", "sk")).on(handle).build())
        .when(payment("a", Pay).id(id))
        .then_applied();
}
