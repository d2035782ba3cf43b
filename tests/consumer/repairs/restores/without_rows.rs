//! Events whose inbox row is missing, or only points to another one.

use std::time::Duration;

use oncebox::consumer::{Consumer, HandlerError};
use oncebox::decode;
use oncebox::effect::{Change, OnConditionFailed};
use oncebox::event::Message;
use oncebox::operations::restore::{Answers, Consumers, Request, Spans, Wait};
use oncebox_testing::{item, number, text};
use serde_json::json;

use super::shop::{Shop, TIMEOUT, change, dated, event, project, wait};
use super::{accept, done, waiting};

async fn debit(amount: Message<i64>) -> Result<Change, HandlerError> {
    let change = Change::once("data", item([("id", text("account"))])).add("n", number(-*amount));
    Ok(change.only_if("n >= :amount", [(":amount", number(*amount))], OnConditionFailed::Permanent("too low".into())))
}

struct WithoutInbox<'a>(&'a Shop);

impl Consumers for WithoutInbox<'_> {
    type Error = String;

    async fn ask(&self, name: &str, request: &Request) -> Answers {
        let (shop, (from, until)) = (self.0, self.0.spans[0]);
        let builder = Consumer::new(name, shop.database.clone()).without_inbox().quarantine("quarantine");
        builder
            .restore_span(from, until)
            .on_type("Debit", debit)
            .on_type("Project", project)
            .build()
            .unwrap()
            .answer_restore(request, shop.deadline())
            .await
    }
}

/// Returns a copy of one upload, with this id of EventBridge.
fn upload(id: &str) -> String {
    let detail = json!({"bucket": {"name": "uploads"}, "object": {"key": "a.csv", "sequencer": "0A"}});
    json!({"version": "0", "id": id, "source": "aws.s3", "detail-type": "Object Created", "time": "2027-01-15T07:59:00Z",
        "resources": [], "detail": detail})
    .to_string()
}

fn shop_of_uploads(has_rows: bool) -> Shop {
    let mut shop = Shop::new();
    shop.configure = match has_rows {
        true => |builder| builder.decode(decode::event_bridge()).on_type("Object Created", change),
        false => {
            |builder| builder.decode(decode::event_bridge()).on_type("Object Created", change).remember_in_items_only()
        }
    };
    shop.set("stock", 0);
    shop
}

async fn without_message(shop: &Shop) -> Vec<String> {
    let spans: Spans = format!("{}/{}", shop.spans[0].0, shop.spans[0].1).parse().unwrap();
    let missing = shop.find().await.without_message(&shop.database, &shop.inbox, "shop", (&spans, TIMEOUT)).await;
    Vec::from_iter(missing.unwrap())
}

#[tokio::test(start_paused = true)]
async fn any_copy_from_event_bridge_redoes_its_event() {
    for has_rows in [true, false] {
        for sent_again in ["b-1", "b-2", "b-3"] {
            let mut shop = shop_of_uploads(has_rows);
            let backup = shop.backup().await;
            for (id, verdict) in [("b-1", "applied"), ("b-2", "duplicate"), ("b-2", "duplicate")] {
                assert_eq!(shop.deliver(&upload(id), 1).await, verdict);
            }
            shop.restore(&backup).await;
            shop.kept = vec![upload(sent_again)];
            assert_eq!(shop.forecast().await.len(), 1, "{has_rows} {sent_again}");
            assert_eq!(shop.redo().await, []);
            for id in ["b-1", "b-2", "b-3"] {
                assert_eq!(shop.deliver(&upload(id), 1).await, "duplicate");
            }
            assert_eq!((shop.n("stock"), without_message(&shop).await), (1, vec![]), "{has_rows} {sent_again}");
        }
    }
}

/// A redelivery looks into the inbox first.
#[tokio::test(start_paused = true)]
async fn a_redelivered_copy_from_event_bridge_redoes_its_lost_event() {
    let mut shop = shop_of_uploads(true);
    let backup = shop.backup().await;
    assert_eq!([shop.send_body(upload("b-1")).await, shop.send_body(upload("b-2")).await], ["applied", "duplicate"]);
    shop.restore(&backup).await;

    shop.deliver(&upload("b-2"), 2).await;
    assert_eq!((shop.redo().await, shop.n("stock")), (vec![], 1));
}

#[tokio::test(start_paused = true)]
async fn the_rows_that_copies_have_left_without_receipts_do_not_stay_lost() {
    let mut shop = shop_of_uploads(true);
    let backup = shop.backup().await;
    for id in ["b-1", "b-2"] {
        shop.send_body(upload(id)).await;
    }
    shop.change_rows(|row| drop(row.remove("oncebox_receipt")));
    // Up to format 4, a later copy has left such a row under its own key.
    for mut row in shop.memory.items("inbox") {
        row.insert("pk".to_owned(), oncebox_testing::text(row["pk"].as_s().unwrap().replace("#b-1", "#b-2")));
        shop.memory.put_item("inbox", row);
    }
    shop.restore(&backup).await;
    shop.kept.pop();
    assert_eq!(shop.decide("b-1", accept()).await, []);
    assert_eq!(without_message(&shop).await, ["aws.s3#b-2"]);
    assert_eq!(shop.deliver(&upload("b-2"), 1).await, "duplicate");
    assert_eq!((shop.n("stock"), without_message(&shop).await), (1, vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_change_without_a_row_leaves_timers_as_they_are() {
    for sets_timer in [true, false] {
        let mut shop = Shop { configure: |builder| builder.remember_in_items_only(), ..Shop::new() };
        shop.set("stock", 0);
        let change = |shop: &Shop, id| dated(&event("Change", id, json!({"timer": sets_timer})), shop.database.now());
        shop.send_body(change(&shop, "kept")).await;
        let backup = shop.backup().await;
        shop.send_body(change(&shop, "lost")).await;
        shop.send("Book", "booked").await;
        shop.restore(&backup).await;
        let sent = shop.sent();
        assert_eq!(shop.forecast().await, waiting([("lost", Some(Wait::NoReceipt)), ("booked", None)]));
        assert_eq!(shop.redo().await, waiting([("lost", Some(Wait::NoReceipt))]));
        assert_eq!(shop.decide("lost", accept()).await, []);
        assert_eq!((shop.n("stock"), shop.sent()), (2, sent));

        // An event from after the span was never applied.
        wait(Duration::from_secs(1)).await;
        shop.kept.push(change(&shop, "new"));
        assert_eq!(shop.redo().await, []);
        assert_eq!((shop.n("stock"), shop.sent()[1]), (3, sent[1] + 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_from_the_last_instant_of_the_span_does_not_set_its_timer_again() {
    let mut shop = Shop { configure: |builder| builder.remember_in_items_only(), ..Shop::new() };
    shop.set("stock", 0);
    let backup = shop.backup().await;
    let end = shop.database.now();
    shop.send_body(dated(&event("Change", "last", json!({"timer": true})), end)).await;
    shop.restore(&backup).await;
    shop.spans[0].1 = end;
    assert_eq!((shop.decide("last", accept()).await, shop.n("stock"), shop.sent()), (vec![], 1, [0, 1, 0]));
}

#[tokio::test(start_paused = true)]
async fn an_event_that_would_have_left_a_row_is_not_lost_without_one() {
    let mut shop = Shop { configure: |builder| builder.remember_in_items_only(), ..Shop::new() };
    let backup = shop.backup().await;
    shop.kept = ["Book", "Charge"].map(|kind| event(kind, kind, json!({}))).into();
    shop.restore(&backup).await;
    assert_eq!((shop.forecast().await, shop.redo().await, shop.sent()), (vec![], vec![], [0; 3]));
}

#[tokio::test(start_paused = true)]
async fn an_event_without_a_row_stays_done() {
    for has_inbox in [true, false] {
        let mut shop =
            Shop { configure: |builder| builder.on_type("Debit", debit).remember_in_items_only(), ..Shop::new() };
        shop.set("account", 0);
        let backup = shop.backup().await;
        shop.set("account", 100);
        shop.send_body(dated(&event("Debit", "debit", json!(30)), shop.database.now())).await;
        shop.restore(&backup).await;
        assert_eq!(shop.redo().await, waiting([("debit", None)]));
        shop.set("account", 70);
        if has_inbox {
            assert_eq!(shop.decide("debit", done()).await, []);
        } else {
            assert!(shop.find().await.run(&WithoutInbox(&shop), |_| Some(done())).await.unwrap().is_empty());
        }
        assert_eq!((shop.redo().await, shop.deliver(&shop.kept[0], 1).await), (vec![], "duplicate"));
        assert_eq!((shop.n("account"), shop.memory.items("inbox").len()), (70, has_inbox.into()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_finished_upsert_does_not_replace_the_operators_write_without_an_inbox() {
    let mut shop = Shop { configure: |builder| builder.remember_in_items_only(), ..Shop::new() };
    let backup = shop.backup().await;
    shop.send_body(dated(&event("Project", "view", json!({})), shop.database.now())).await;
    shop.restore(&backup).await;
    shop.set("view", 70);
    assert!(shop.find().await.run(&WithoutInbox(&shop), |_| Some(done())).await.unwrap().is_empty());
    assert_eq!(shop.n("view"), 70);
}
