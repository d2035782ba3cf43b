//! An inbox in a table whose indexes must not get its rows.

use std::sync::Arc;
use std::time::Duration;

use oncebox::config::Reader;
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::Database;
use oncebox::effect::Effects;
use oncebox::event::{Envelope, Message};
use oncebox::http::{HttpCall, OnUnknown, Provider, Request};
use oncebox::inbox::InboxLayout::{Both, Plain, Prefixed, Spread};
use oncebox::inbox::{IdempotentRequest, InboxKey, InboxLayout, InboxTable, TransactionFailure};
use oncebox::operations::AppliedEvent;
use oncebox::outbox::{CommitError, Outbox, Transaction};
use oncebox::time::Deadline;
use oncebox_testing::{MemoryStore, ScriptedTransport, SqsBatch, database, item, number, text};

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, event_json, handle};

/// The changes of the layout that one deployment or rollback can make.
const STEPS: [[InboxLayout; 2]; 9] = [
    [Plain, Prefixed],
    [Plain, Spread],
    [Prefixed, Prefixed],
    [Prefixed, Both],
    [Both, Prefixed],
    [Both, Both],
    [Both, Spread],
    [Spread, Both],
    [Spread, Spread],
];

fn app(layout: InboxLayout) -> InboxTable {
    InboxTable::new("app").keys("PK", "SK").ttl("ttl").layout(layout)
}

fn tables() -> (MemoryStore, Database) {
    let memory = MemoryStore::new().table("app", ["PK", "SK"]).table("accounts", ["id"]);
    memory.put_item("accounts", item([("id", text("a")), ("paid", number(0))]));
    (memory.clone(), database(memory))
}

fn payments(database: &Database, layout: InboxLayout) -> Consumer {
    Consumer::new("payments", database.clone()).inbox_in(app(layout)).on(handle).build().unwrap()
}

async fn deliver(consumer: &Consumer, database: &Database, id: &str, account: &str, count: u32) -> &'static str {
    let batch = SqsBatch::standard("q").record("m-1", &event_json(id, account, Pay)).receive_count(count);
    let deadline = Deadline::after(database.now(), Duration::from_secs(60));
    consumer.process(&batch.to_json(), deadline).await.unwrap()[0].verdict.name()
}

#[tokio::test(start_paused = true)]
async fn rows_have_no_attribute_of_the_user_and_no_common_sort_key() {
    for (layout, sort_keys) in [(Prefixed, 1), (Spread, 2)] {
        let (memory, database) = tables();
        for id in ["e-1", "e-2"] {
            assert_eq!(deliver(&payments(&database, layout), &database, id, "a", 1).await, "applied");
        }
        let rows = memory.items("app");
        let mut names: Vec<&String> = rows[0].keys().collect();
        names.sort();
        assert_eq!(
            names,
            [
                "PK",
                "SK",
                "oncebox_content_hash",
                "oncebox_event_type",
                "oncebox_processed_at",
                "oncebox_receipt",
                "ttl"
            ]
        );
        assert_eq!((rows.len(), 1 + usize::from(rows[0]["SK"] != rows[1]["SK"])), (2, sort_keys));
        let found = AppliedEvent::find_in(&database, &app(layout), "payments", "/test#e-1").await.unwrap();
        assert_eq!(found.unwrap().event_type, "Payment");
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_and_a_reused_id_are_found_after_a_change_of_the_layout() {
    for [before, after] in STEPS.into_iter().chain([[Prefixed, Plain], [Both, Plain]]) {
        let (_, database) = tables();
        assert_eq!(deliver(&payments(&database, before), &database, "e-1", "a", 1).await, "applied");
        let consumer = payments(&database, after);
        for count in [1, 2] {
            assert_eq!(deliver(&consumer, &database, "e-1", "a", count).await, "duplicate", "{before:?} {after:?}");
        }
        assert_eq!(deliver(&consumer, &database, "e-1", "b", 1).await, "permanent", "{before:?} {after:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_makes_no_call_after_a_change_of_the_layout() {
    let call = async |_: Message<Payment>| {
        let call = HttpCall::not_idempotent(Request::post("/payments"), OnUnknown::Quarantine);
        Ok::<_, HandlerError>(call.then(async |_, _| Ok(Effects::new())))
    };
    for layouts in STEPS {
        let ((_, database), transport) = (tables(), ScriptedTransport::default());
        for (layout, expected) in layouts.into_iter().zip(["applied", "duplicate"]) {
            let provider = Provider::new("pending-calls", "https://pay.test", Arc::new(transport.clone())).unwrap();
            let builder = Consumer::new("payments", database.clone()).inbox_in(app(layout)).quarantine("quarantine");
            let consumer = builder.http(provider).on(call).build().unwrap();
            assert_eq!(deliver(&consumer, &database, "e-1", "a", 1).await, expected, "{layouts:?}");
        }
        assert_eq!(transport.requests().len(), 1, "{layouts:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_request_gets_its_response_after_a_change_of_the_layout() {
    for layouts in STEPS.into_iter().chain([[Prefixed, Plain]]) {
        let (_, database) = tables();
        let commit = async |layout, response: &str| {
            let request = IdempotentRequest::new("api", "client", &"k".parse().unwrap(), "{}").response(response);
            let outbox = Outbox::new(database.clone(), "outbox", "/shop").inbox_in(app(layout));
            outbox.commit(Transaction::new().idempotent(request)).await
        };
        commit(layouts[0], "first").await.unwrap();
        let repeated = commit(layouts[1], "second").await;
        assert!(
            matches!(&repeated, Err(CommitError::AlreadyCommitted { response }) if response == "first"),
            "{layouts:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_of_the_user_writes_the_same_row() {
    let (_, database) = tables();
    let key = |account| {
        let event = Envelope::parse(&event_json("e-1", account, Pay)).unwrap();
        InboxKey::in_table(app(Spread), "payments", &event, database.now(), Duration::from_secs(60))
    };
    database.store().transact(vec![key("a").put().unwrap()], "1").await.unwrap();
    assert!(database.get("app", key("a").item_key()).await.unwrap().is_some());
    let error = database.store().transact(vec![key("b").put().unwrap()], "2").await.unwrap_err();
    assert_eq!(key("b").explain(&error, 0), TransactionFailure::IdReused);
    assert_eq!(deliver(&payments(&database, Spread), &database, "e-1", "a", 1).await, "duplicate");
}

#[test]
fn a_setting_names_the_layout() {
    let read = |layout: &'static str| {
        let mut reader = Reader::new(move |name| match name {
            "INBOX_TABLE" => Some("app".to_owned()),
            "INBOX_LAYOUT" => Some(layout.to_owned()),
            _ => None,
        });
        let table = InboxTable::read(&mut reader);
        reader.finish(table)
    };
    assert_eq!(read("prefixed").unwrap(), InboxTable::new("app").layout(Prefixed));
    assert!(read("sparse").unwrap_err().to_string().contains("INBOX_LAYOUT"));
}
