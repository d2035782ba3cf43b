//! Events and requests that were applied before the upgrade.

use aws_sdk_dynamodb::types::{Delete, Put};
use oncebox::consumer::{HandlerError, Verdict};
use oncebox::dynamodb::{CancelCode, Database, Item, Table};
use oncebox::effect::{Effects, Insert, Upsert};
use oncebox::event::Message;
use oncebox::inbox::{IdempotentRequest, InboxTable};
use oncebox::outbox::{CommitError, Outbox, Transaction};
use oncebox::time::RandomIds;
use oncebox_testing::{Fault, Operation, PausedClock, SqsBatch, item, number, text};
use oncebox_tests::{Paid, sdk_action, write_only};

use crate::system::{System, message, with_other_data};

/// Their ids are a UUID, a number, a UUID in another spelling, a text, and a text that is too long for a key.
pub(crate) const APPLIED: [&str; 5] = ["applied", "counter", "braces", "spaces", "long"];
const STORED_KEY: &str = "8e03978e-40d5-43dd-a7f1-3c2b6f0d9e11";

/// The old table alone, and two tables that replace it.
fn inboxes() -> [InboxTable; 3] {
    let own = InboxTable::new("app").keys("PK", "SK").ttl("ttl");
    [
        InboxTable::new("inbox"),
        InboxTable::new("new-inbox").replacing_format_1("inbox"),
        own.replacing_format_1("inbox"),
    ]
}

fn key(event: &Paid) -> Item {
    item([("account", text(&event.account))])
}

#[tokio::test(start_paused = true)]
async fn an_applied_event_is_a_duplicate_and_another_event_with_its_id_is_not() {
    for inbox in inboxes() {
        let system = System::in_memory().await;
        let billing = || system.billing().inbox_in(inbox.clone());
        for account in APPLIED {
            assert_eq!(system.dry_run(billing(), message(account)).await, Verdict::Duplicate, "{account}");
            assert_eq!(system.deliver(billing(), message(account)).await, Verdict::Duplicate, "{account}");
            assert_eq!(system.deliver(billing(), &with_other_data(account)).await.name(), "permanent", "{account}");
        }
    }
}

/// Both releases then compete for the same row, during a deployment and after a rollback.
#[tokio::test(start_paused = true)]
async fn a_new_row_has_the_key_that_the_old_release_gives_it() {
    for inbox in inboxes() {
        let system = System::in_memory().await;
        let keys = async || {
            let rows = system.rows("inbox").await;
            assert!(rows.iter().all(|row| row.contains_key("expires_at")));
            Vec::from_iter(rows.iter().map(|row| item([("pk", row["pk"].clone()), ("sk", row["sk"].clone())])))
        };
        let old_keys = keys().await;
        system.database.store().delete_batch("inbox", old_keys.clone()).await.unwrap();
        for account in APPLIED {
            assert_eq!(
                system.deliver(system.billing().inbox_in(inbox.clone()), message(account)).await,
                Verdict::Applied
            );
        }
        post(&system, &inbox, STORED_KEY, "one book").await.unwrap();
        assert_eq!(keys().await, old_keys);
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_inbox_remembers_its_events_without_the_old_one() {
    let system = System::in_memory().await;
    let [_, both, _] = inboxes();
    assert_eq!(system.deliver(system.billing().inbox_in(both), message("lost")).await, Verdict::Applied);
    assert_eq!(system.deliver(system.billing().inbox("new-inbox"), message("lost")).await, Verdict::Duplicate);
}

async fn post(system: &System, inbox: &InboxTable, key: &str, body: &str) -> Result<(), CommitError> {
    let request = IdempotentRequest::new("order-api", "iam:a", &key.parse().unwrap(), body).response("order 2");
    let database = Database::new(write_only(system.store.clone())).with_time(PausedClock::start(), RandomIds);
    let outbox = Outbox::new(database, "outbox", "/shop").inbox_in(inbox.clone());
    outbox.commit(Transaction::new().idempotent(request).emit(Paid { account: "a".to_owned() })).await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_repeated_request_gets_its_stored_response_without_the_permission_to_read() {
    for inbox in inboxes() {
        let system = System::in_memory().await;
        post(&system, &inbox, "new", "one book").await.unwrap();
        for (key, stored) in [(STORED_KEY, "order 1"), ("new", "order 2")] {
            let same = post(&system, &inbox, key, "one book").await;
            assert!(matches!(&same, Err(CommitError::AlreadyCommitted { response }) if response == stored), "{same:?}");
            let other = post(&system, &inbox, key, "two books").await;
            assert!(matches!(other, Err(CommitError::IdempotencyKeyReused)), "{other:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_while_the_format_is_detected_changes_nothing() {
    for passed in 0..3 {
        for fault in [Fault::RequestLost, Fault::ResponseLost, Fault::Throttled] {
            let system = System::in_memory().await;
            let rows = system.rows("inbox").await.len();
            for _ in 0..passed {
                system.store.on(Operation::Transact, Fault::Pass);
            }
            system.store.on(Operation::Transact, fault);
            assert_eq!(system.deliver(system.billing(), message("lost")).await, Verdict::Applied);
            assert_eq!(system.deliver(system.billing(), message("lost")).await, Verdict::Duplicate);
            assert_eq!(system.rows("inbox").await.len(), rows + 1);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_table_needs_two_requests_to_be_recognised_and_a_read_for_each_commit() {
    for (inbox, requests) in [("inbox", 6), ("new-inbox", 2)] {
        let system = System::in_memory().await;
        let consumer = system.billing().inbox(inbox).build().unwrap();
        for account in ["lost", "unknown"] {
            let batch = SqsBatch::standard("queue").record("m-1", message(account)).to_json();
            assert_eq!(consumer.process(&batch, system.deadline()).await.unwrap()[0].verdict, Verdict::Applied);
        }
        assert_eq!(system.store.calls().len(), requests, "{inbox}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_table_that_refuses_a_write_is_not_taken_for_an_old_one() {
    let system = System::in_memory().await;
    system.store.on(Operation::Transact, Fault::cancelled([CancelCode::ValidationError]));
    assert_eq!(system.deliver(system.billing().inbox("new-inbox"), message("lost")).await.name(), "transient");
    assert_eq!(system.rows("new-inbox").await, []);
}

#[tokio::test(start_paused = true)]
async fn the_users_items_in_an_old_inbox_keep_their_keys() {
    let system = System::in_memory().await;
    let own = |sk| Some(item([("pk", text("account#a")), ("sk", text(sk))]));
    let handler = move |_: Message<Paid>| async move {
        let effects =
            Effects::new().write(sdk_action(Put::builder().table_name("inbox").set_item(own("paid")).build()?));
        Ok::<_, HandlerError>(
            effects.write(sdk_action(Delete::builder().table_name("inbox").set_key(own("open")).build()?)),
        )
    };
    assert_eq!(
        system.deliver(system.consumer("own").inbox("inbox").on(handler), message("lost")).await,
        Verdict::Applied
    );
    assert!(system.rows("inbox").await.contains(&own("paid").unwrap()));
}

#[tokio::test(start_paused = true)]
async fn an_inserted_item_recognises_its_event() {
    let system = System::in_memory().await;
    let insert =
        |event: Message<Paid>| async move { Ok::<_, HandlerError>(Insert::once("ledger", ["account"], key(&event))) };
    let ledger = || system.consumer("ledger").on(insert);
    for account in ["applied", "counter", "braces"] {
        assert_eq!(system.deliver(ledger(), &with_other_data(account)).await.name(), "permanent");
        assert_eq!(system.deliver(ledger(), message(account)).await, Verdict::Duplicate);
        assert_eq!(system.deliver(ledger().inbox("inbox"), message(account)).await, Verdict::Duplicate);
    }
}

#[tokio::test(start_paused = true)]
async fn an_upserted_item_recognises_its_event_and_accepts_the_next_version() {
    let system = System::in_memory().await;
    let status = |version| {
        system.consumer("status").on(move |event: Message<Paid>| async move {
            Ok::<_, HandlerError>(Upsert::if_newer("status", key(&event), version).set("times", number(version)))
        })
    };
    for account in ["applied", "counter", "braces"] {
        let next = message("lost").replace("lost", account);
        assert_eq!(system.deliver(status(1), message(account)).await, Verdict::Duplicate);
        assert_eq!(system.deliver(status(1), &next).await.name(), "permanent");
        assert_eq!(system.deliver(status(2), &next).await, Verdict::Applied);
        assert_eq!(system.deliver(status(1), message(account)).await, Verdict::Stale);
    }
}

#[tokio::test(start_paused = true)]
async fn additions_to_one_item_keep_their_rows_of_format_1() {
    async fn count(_: Message<Paid>) -> Result<Effects, HandlerError> {
        Ok(Effects::new().apply(Table::new("ledger", ["account"]).item("all").add("events", 1).or_create()))
    }
    for inbox in inboxes() {
        let system = System::in_memory().await;
        let before = system.rows("inbox").await.len();
        let consumer = system.consumer("billing").inbox_in(inbox).on(count).build().unwrap();
        let batch = (0..6).fold(SqsBatch::standard("q").record("old", message("applied")), |batch, id| {
            let mut body = serde_json::from_str::<serde_json::Value>(message("applied")).unwrap();
            body["id"] = format!("new-{id}").into();
            batch.record(&id.to_string(), &body.to_string())
        });
        for applied in [6, 0] {
            let results = consumer.process(&batch.to_json(), system.deadline()).await.unwrap();
            let count = |verdict: Verdict| results.iter().filter(|result| result.verdict == verdict).count();
            assert_eq!((count(Verdict::Applied), count(Verdict::Duplicate)), (applied, 7 - applied));
        }
        assert_eq!(system.rows("inbox").await.len(), before + 6);
        assert!(system.rows("ledger").await.iter().any(|account| account.get("events") == Some(&number(6))));
    }
}
