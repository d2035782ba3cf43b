//! A restore redoes writes, and nothing else.

mod again;
mod by_hand;
mod checks;
mod corrected;
mod counter;
mod edges;
mod neighbours;
mod order;
mod other_aggregates;
mod overtaken;
mod resent;
mod runbook;
mod same_result;
mod shop;
mod skips;
mod slow_races;
mod swaps;
mod unknown_order;
mod without_rows;

use std::time::Duration;

use oncebox::config::Reader;
use oncebox::consumer::Config;
use oncebox::inbox::{InboxLayout, InboxTable};
use oncebox::operations::restore::{Decision, Spans, Wait};
use oncebox_testing::{Operation, SqsBatch, text};
use oncebox_tests::{Behaviour, Work};
use serde_json::json;
use shop::{DAY, Shop, TIMEOUT, event, wait};

fn waiting<const N: usize>(events: [(&str, Option<Wait>); N]) -> Vec<(String, Option<Wait>)> {
    events.map(|(id, wait)| (id.to_owned(), wait)).into()
}

fn accept() -> Decision {
    Decision { accepts: true, ..Decision::default() }
}

fn done() -> Decision {
    Decision { is_done: true, ..Decision::default() }
}

fn lost() -> Decision {
    Decision { is_lost: true, ..Decision::default() }
}

fn response(status: u16) -> Decision {
    Decision { response: Some((status, "stated".to_owned())), ..Decision::default() }
}

#[tokio::test(start_paused = true)]
async fn lost_writes_return_without_a_second_event_timer_or_call() {
    let mut shop = Shop::new();
    shop.send("Book", "kept").await;
    let backup = shop.backup().await;
    shop.send("Book", "lost").await;
    shop.send("Charge", "charge").await;
    let (items, sent) = (shop.memory.items("data"), shop.sent());
    shop.restore(&backup).await;

    assert_eq!(shop.forecast().await, waiting([("lost", None), ("charge", None)]));
    assert_eq!((shop.n("booked"), shop.provider.ledger().requests.len()), (1, 1), "a dry run changes nothing");
    assert_eq!(shop.redo().await, []);
    assert_eq!((shop.memory.items("data"), shop.sent()), (items, sent));

    assert_eq!(shop.forecast().await, []);
    for body in &shop.kept {
        assert_eq!(shop.deliver(body, 1).await, "duplicate");
    }
    assert_eq!((shop.send("Book", "new").await, shop.send("Book", "new").await), ("applied", "duplicate"));
    assert_eq!((shop.n("booked"), shop.sent()), (3, [3, 3, 1]));
}

#[tokio::test(start_paused = true)]
async fn copies_from_the_queue_are_redone_once_in_every_layout() {
    let own = |layout| InboxTable::new("own").keys("PK", "SK").layout(layout);
    let mirrored = InboxTable::new("inbox").replacing_format_1("first");
    let named = InboxTable::new("first").keys("pk", "sk");
    for (before, after) in [
        (InboxTable::new("inbox"), InboxTable::new("inbox")),
        (own(InboxLayout::Plain), own(InboxLayout::Prefixed)),
        (own(InboxLayout::Prefixed), own(InboxLayout::Both)),
        (own(InboxLayout::Both), own(InboxLayout::Spread)),
        (own(InboxLayout::Spread), own(InboxLayout::Spread)),
        (InboxTable::new("first"), InboxTable::new("first")),
        (InboxTable::new("first"), named),
        (InboxTable::new("first"), mirrored.clone()),
        (mirrored.clone(), mirrored),
    ] {
        let mut shop = Shop { inbox: before, ..Shop::new() };
        let backup = shop.backup().await;
        shop.send("Book", "lost").await;
        shop.inbox = after;
        for _ in 0..2 {
            shop.restore(&backup).await;
            let (one, other) = tokio::join!(shop.deliver(&shop.kept[0], 1), shop.deliver(&shop.kept[0], 2));
            assert_eq!([one.min(other), one.max(other)], ["applied", "duplicate"], "{:?}", shop.inbox);
            assert_eq!(shop.deliver(&shop.kept[0], 1).await, "duplicate");
            assert_eq!((shop.n("booked"), shop.sent()), (1, [1, 1, 0]), "{:?}", shop.inbox);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_loses_the_race_for_the_redo_is_a_duplicate() {
    let mut shop = Shop::new();
    let backup = shop.backup().await;
    shop.send("Book", "lost").await;
    shop.restore(&backup).await;
    let (other, deadline) = (shop.consumer(), shop.deadline());
    let batch = SqsBatch::standard("shop").record("m-2", &shop.kept[0]).to_json();
    shop.store.before(Operation::Transact, async move || drop(other.process(&batch, deadline).await.unwrap()));
    assert_eq!((shop.deliver(&shop.kept[0], 1).await, shop.n("booked")), ("duplicate", 1));
}

#[tokio::test(start_paused = true)]
async fn a_change_is_redone_by_its_row_although_the_consumer_may_write_no_more_rows() {
    for has_rows in [true, false] {
        let mut shop = Shop::new();
        shop.set("stock", 0);
        let backup = shop.backup().await;
        shop.send("Change", "emits").await;
        shop.send_body(event("Change", "schedules", json!({"timer": true}))).await;
        shop.restore(&backup).await;
        if !has_rows {
            shop.configure = |builder| builder.remember_in_items_only();
        }
        assert_eq!((shop.redo().await, shop.forecast().await), (vec![], vec![]), "{has_rows}");
        assert_eq!((shop.n("stock"), shop.sent()), (2, [1, 1, 0]), "{has_rows}");
    }
}

#[tokio::test(start_paused = true)]
async fn effects_on_a_single_item_are_redone_with_and_without_inbox_rows() {
    for has_rows in [true, false] {
        let mut shop = Shop::new();
        if !has_rows {
            shop.configure = |builder| builder.remember_in_items_only();
        }
        shop.set("stock", 0);
        shop.send("Project", "kept").await;
        let backup = shop.backup().await;
        shop.send("Project", "upsert").await;
        shop.send_body(event("Project", "insert", json!({"insert": true}))).await;
        if has_rows {
            shop.send("Change", "change").await;
        }
        let sent = shop.sent();
        shop.restore(&backup).await;
        assert_eq!(shop.forecast().await.len(), 2 + usize::from(has_rows));
        assert_eq!((shop.redo().await, shop.forecast().await), (vec![], vec![]));
        assert_eq!([shop.n("upsert"), shop.n("insert"), shop.n("stock")], [1, 1, has_rows.into()]);
        assert_eq!(shop.sent(), sent);
    }
}

#[tokio::test(start_paused = true)]
async fn events_return_in_their_first_order() {
    for is_fifo in [false, true] {
        let mut shop = Shop { is_fifo, ..Shop::new() };
        let backup = shop.backup().await;
        let order = if is_fifo { ["1", "2", "3"] } else { ["2", "3", "1"] };
        for id in order {
            shop.send("Append", id).await;
        }
        if is_fifo {
            shop.shift_receipt("1", 3);
        }
        shop.restore(&backup).await;
        assert_eq!(shop.redo().await, []);
        assert_eq!(shop.n("digits").to_string(), order.concat());
    }
}

#[tokio::test(start_paused = true)]
async fn a_saga_needs_nobody_if_clocks_or_a_copy_change_its_order() {
    let mut shop = Shop::new();
    let backup = shop.backup().await;
    shop.send("Join", "first").await;
    shop.send("Join", "second").await;
    shop.shift_receipt("first", 3);
    shop.restore(&backup).await;
    assert_eq!(shop.deliver(&shop.kept[1], 1).await, "transient");
    assert_eq!(shop.forecast().await, waiting([("second", Some(Wait::Differs)), ("first", None)]));
    assert_eq!(shop.redo().await, []);
    assert_eq!((shop.n("joined"), shop.sent()), (2, [1, 0, 0]));
}

#[tokio::test(start_paused = true)]
async fn a_sale_that_failed_stays_failed_and_one_that_would_now_fail_waits() {
    let mut shop = Shop::new();
    shop.set("stock", 0);
    let backup = shop.backup().await;
    assert_eq!(shop.send("Sell", "refused").await, "stale");
    // No event stands for this write, so the restore loses it.
    shop.set("stock", 2);
    for id in ["sold", "sold too"] {
        assert_eq!(shop.send("Sell", id).await, "applied");
    }
    shop.restore(&backup).await;
    assert_eq!(shop.redo().await, waiting([("sold", Some(Wait::Differs)), ("sold too", Some(Wait::Differs))]));
    assert_eq!(shop.deliver(&shop.kept[1], 8).await, "permanent");

    assert_eq!(shop.decide("sold", done()).await, waiting([("sold too", Some(Wait::Differs))]));
    shop.set("stock", 5);
    assert_eq!(shop.redo().await, []);
    assert_eq!(shop.deliver(&shop.kept[0], 1).await, "duplicate");
    assert_eq!((shop.n("stock"), shop.sent()), (4, [2, 0, 0]));
}

#[tokio::test(start_paused = true)]
async fn an_operator_can_accept_another_result_which_still_emits_nothing() {
    let mut shop = Shop::new();
    let backup = shop.backup().await;
    shop.send("Join", "first").await;
    shop.restore(&backup).await;
    shop.set("joined", 1);
    assert_eq!(shop.redo().await, waiting([("first", Some(Wait::Differs))]));
    assert_eq!(shop.decide("first", accept()).await, []);
    assert_eq!((shop.n("joined"), shop.sent()), (2, [0, 0, 0]));
}

#[tokio::test(start_paused = true)]
async fn a_call_is_repeated_with_the_key_that_succeeded() {
    let mut shop = Shop::new();
    let backup = shop.backup().await;
    shop.provider.behave([Behaviour::Refuse { status: 429, retry_after: None }]);
    assert_eq!((shop.send("Charge", "1").await, shop.send("Charge", "1").await), ("transient", "applied"));
    shop.restore(&backup).await;
    assert_eq!(shop.redo().await, []);
    let requests = shop.provider.ledger().requests;
    assert!(requests[0].key != requests[1].key && requests[1].key == requests[2].key, "{requests:?}");
    assert_eq!((requests[2].work, shop.n("charged")), (Work::Repeated, 1));
}

#[tokio::test(start_paused = true)]
async fn an_overtaken_call_takes_its_response_and_the_acceptance_together() {
    let mut shop = Shop::new();
    let backup = shop.backup().await;
    shop.send_body(event("Set", "1", json!({"call": true}))).await;
    wait(DAY * 2).await;
    shop.send("Set", "2").await;
    shop.restore(&backup).await;
    assert_eq!(shop.deliver(&shop.kept[1], 1).await, "applied");
    assert_eq!((shop.decide("1", response(200)).await.len(), shop.n("last")), (1, 2));
    assert_eq!((shop.decide("1", Decision { accepts: true, ..response(200) }).await, shop.n("last")), (vec![], 1));
}

#[tokio::test(start_paused = true)]
async fn a_call_without_a_valid_key_waits_for_its_response() {
    for has_key in [true, false] {
        let mut shop = Shop::new();
        let backup = shop.backup().await;
        shop.send_body(event("Charge", "1", json!({"key": has_key}))).await;
        wait(DAY * u32::from(has_key)).await;
        // The second restore must not find a key that the first one has made up.
        for _ in 0..2 {
            shop.restore(&backup).await;
            assert_eq!(shop.forecast().await, waiting([("1", Some(Wait::Response))]));
            assert_eq!(shop.deliver(&shop.kept[0], 1).await, "permanent");
            assert_eq!(shop.decide("1", response(500)).await.len(), 1);
            assert_eq!(shop.decide("1", response(200)).await, []);
            assert_eq!(shop.memory.item("data", ["charged"]).unwrap()["response"], text("stated"));
        }
        assert_eq!((shop.provider.ledger().requests.len(), shop.n("charged")), (1, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_is_never_sent_to_another_operation() {
    let mut shop = Shop::new();
    let backup = shop.backup().await;
    shop.send("Charge", "1").await;
    shop.restore(&backup).await;
    shop.set("voids", 1);
    assert_eq!(shop.redo().await, waiting([("1", Some(Wait::Differs))]));
    assert_eq!(shop.decide("1", accept()).await, waiting([("1", Some(Wait::Response))]));
    assert_eq!(shop.provider.ledger().requests.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_row_without_a_receipt_waits_only_if_its_handler_emits_or_calls() {
    let mut shop = Shop::new();
    shop.send("Book", "kept").await;
    let backup = shop.backup().await;
    for (kind, id) in [("Append", "1"), ("Book", "book"), ("Charge", "charge")] {
        shop.send(kind, id).await;
    }
    shop.change_rows(|row| drop(row.remove("oncebox_receipt")));
    let sent = shop.sent();
    shop.restore(&backup).await;
    assert_eq!(shop.redo().await, waiting([("book", Some(Wait::NoReceipt)), ("charge", Some(Wait::Response))]));
    shop.decide("book", accept()).await;
    assert_eq!(shop.decide("charge", response(200)).await, []);
    assert_eq!([shop.n("digits"), shop.n("booked"), shop.n("charged")], [1, 2, 1]);
    assert_eq!((shop.sent(), shop.provider.ledger().requests.len()), (sent, 1));
}

#[tokio::test(start_paused = true)]
async fn an_event_at_the_edge_waits_and_holds_back_its_aggregate() {
    let mut shop = Shop::new();
    shop.send("Append", "1").await;
    let backup = shop.backup_now();
    shop.send("Append", "2").await;
    wait(Duration::from_mins(1)).await;
    shop.send("Append", "3").await;
    shop.send("Book", "other").await;
    shop.restore(&backup).await;
    assert_eq!(shop.redo().await, waiting([("1", Some(Wait::Edge)), ("2", Some(Wait::Edge)), ("3", None)]));
    assert_eq!((shop.n("digits"), shop.n("booked")), (1, 1));
    assert_eq!(shop.deliver(&shop.kept[0], 1).await, "permanent");
    shop.decide("1", done()).await;
    assert_eq!(shop.decide("2", lost()).await, []);
    assert_eq!(shop.n("digits"), 123);
}

#[tokio::test(start_paused = true)]
async fn an_item_that_has_an_event_at_the_edge_does_not_get_it_again() {
    let mut shop = Shop::new();
    shop.set("stock", 0);
    shop.send("Change", "1").await;
    shop.restore(&shop.backup_now()).await;
    assert_eq!((shop.decide("1", lost()).await, shop.forecast().await), (vec![], vec![]));
    assert_eq!(shop.n("stock"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_later_commit_of_a_deployment_without_the_span_waits() {
    let mut shop = Shop::new();
    shop.restore(&shop.backup().await).await;
    let spans = std::mem::take(&mut shop.spans);
    wait(Duration::from_mins(1)).await;
    shop.send("Book", "rolled back").await;
    shop.spans = spans;
    assert_eq!(shop.redo().await, waiting([("rolled back", Some(Wait::Edge))]));
}

#[tokio::test(start_paused = true)]
async fn a_second_restore_can_go_to_any_time() {
    for second in 0..5 {
        let mut shop = Shop::new();
        let mut backups = Vec::new();
        for id in ["1", "2", "3"] {
            backups.push(shop.backup().await);
            shop.send("Book", id).await;
        }
        shop.restore(&backups[1]).await;
        assert_eq!(shop.deliver(&shop.kept[1], 1).await, "applied");
        backups.push(shop.backup().await);
        assert_eq!(shop.redo().await, []);
        backups.push(shop.backup().await);
        shop.send("Book", "4").await;
        shop.restore(&backups[second]).await;
        assert_eq!(shop.redo().await, [], "backup {second}");
        assert_eq!((shop.n("booked"), shop.sent()), (4, [4, 4, 0]), "backup {second}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_restore_keeps_the_order_although_the_first_was_interrupted() {
    let mut shop = Shop::new();
    let backup = shop.backup().await;
    for id in ["1", "2", "3"] {
        shop.send("Append", id).await;
    }
    for _ in 0..5 {
        shop.restore(&backup).await;
        assert_eq!(shop.deliver(&shop.kept[0], 1).await, "applied");
    }
    shop.restore(&backup).await;
    assert_eq!((shop.redo().await, shop.n("digits")), (vec![], 123));
}

#[tokio::test(start_paused = true)]
async fn new_events_are_left_alone_and_lost_ones_without_a_message_are_named() {
    let mut shop = Shop::new();
    let backup = shop.backup().await;
    shop.send("Book", "not kept").await;
    shop.kept = vec![event("Book", "discarded", json!({}))];
    shop.send("Book", "kept").await;
    shop.restore(&backup).await;
    let spans: Spans = format!("{}/{}", shop.spans[0].0, shop.spans[0].1).parse().unwrap();
    let missing = shop.find().await.without_message(&shop.database, &shop.inbox, "shop", (&spans, TIMEOUT)).await;
    assert_eq!(Vec::from_iter(missing.unwrap()), ["/test#not kept"]);
    assert_eq!((shop.redo().await, shop.n("booked")), (vec![], 1));
}

#[tokio::test(start_paused = true)]
async fn a_row_stays_within_one_write_unit_after_many_restores() {
    let mut shop = Shop::new();
    let backup = shop.backup().await;
    shop.send("Charge", "01940c1e-7a50-4000-8000-000000000042").await;
    for _ in 0..10 {
        shop.restore(&backup).await;
        assert_eq!(shop.redo().await, []);
    }
    let row = shop.memory.items("inbox").remove(0);
    let bytes: usize = row.iter().map(|(name, value)| name.len() + value.as_s().map_or(21, String::len)).sum();
    assert!(bytes < 800, "{bytes} bytes");
}

#[test]
fn the_span_is_read_as_people_write_it() {
    let read = |span: &str| {
        let span = span.to_owned();
        let mut reader = Reader::new(move |name| match name {
            "RESTORE_SPAN" => Some(span.clone()),
            "QUARANTINE_TABLE" | "MAX_RECEIVE_COUNT" => Some("1000".to_owned()),
            _ => None,
        });
        let config = Config::without_inbox(&mut reader);
        reader.finish(config).map_err(|error| error.to_string())
    };
    let clean = read("2027-01-15T03:00:00Z/2027-01-15T09:30:00Z").unwrap();
    for span in ["2027-01-15 03:00 UTC to 2027-01-15 09:30:00", "\"2027-01-15T04:00:00+01:00 / 2027-01-15T09:30Z,\""] {
        assert_eq!(read(span).as_ref(), Ok(&clean), "{span}");
    }
    assert_ne!(read("").unwrap(), clean);
    for (span, remedy) in [
        ("2027-01-15T03:00:00Z", "write the time of the backup and"),
        ("2027-01-15/2027-01-16", "write the time of the backup and"),
        ("2027-01-15T09:30Z/2027-01-15T03:00Z", "must end after it begins"),
        ("2027-01-15T03:00Z/2027-01-15T09:30Z, 2027-01-15T05:00Z/2027-01-16T00:00Z", "two spans overlap"),
    ] {
        let error = read(span).unwrap_err();
        assert!(error.contains("RESTORE_SPAN") && error.contains(remedy), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_span_of_the_settings_lets_a_consumer_redo_a_lost_event() {
    let mut shop = Shop::new();
    let backup = shop.backup().await;
    shop.send("Book", "1").await;
    shop.restore(&backup).await;

    // Without this span, the shop's builder sets none.
    let (from, until) = shop.spans.remove(0);
    let mut reader = Reader::new(move |name| match name {
        "RESTORE_SPAN" => Some(format!("{from}/{until}")),
        "INBOX_TABLE" => Some("inbox".to_owned()),
        "QUARANTINE_TABLE" => Some("quarantine".to_owned()),
        _ => None,
    });
    let consumer = shop.builder("shop").config(&Config::read(&mut reader)).build().unwrap();
    consumer
        .process(&SqsBatch::standard("shop").record("m-1", &shop.kept[0]).to_json(), shop.deadline())
        .await
        .unwrap();
    assert_eq!(shop.n("booked"), 1);
}
