//! A deployment has written wrong values, and the corrected handler redoes its events.

use oncebox::operations::restore::{Doubt, Lost, Wait};
use oncebox::prelude::*;
use oncebox_tests::Paid;
use serde_json::Value;

use super::counter::reorder;
use super::shop::Shop;
use super::{accept, waiting};

/// Adds to the balance. The event "emits" also publishes the amount.
fn bill(event: &Message<Value>, amount: i64) -> Effects {
    let effects = Effects::new().apply(Table::new("data", ["id"]).item("balance").add("n", amount).or_create());
    if event.id() == "emits" { effects.emit(Paid { account: amount.to_string() }) } else { effects }
}

async fn with_bug(event: Message<Value>) -> Result<Effects, HandlerError> {
    Ok(if event.id() == "skipped" { Effects::new() } else { bill(&event, 100) })
}

async fn corrected(event: Message<Value>) -> Result<Effects, HandlerError> {
    Ok(bill(&event, 1))
}

#[tokio::test(start_paused = true)]
async fn a_corrected_handler_repairs_wrong_writes_but_no_omitted_write_and_no_emitted_event() {
    let mut shop = Shop { configure: |builder| builder.on_type("Bill", with_bug), ..Shop::new() };
    let backup = shop.backup().await;
    for id in ["writes", "skipped", "emits"] {
        assert_eq!(shop.send("Bill", id).await, "applied");
    }
    let emitted = shop.memory.items("outbox");
    shop.restore(&backup).await;
    shop.configure = |builder| builder.on_type("Bill", corrected);
    assert_eq!(shop.redo().await, waiting([("emits", Some(Wait::Differs))]));

    let mut restore = shop.find().await;
    assert!(restore.redo(&shop, |_: &Lost| Some(accept())).await.unwrap().is_empty());
    let listed = Vec::from_iter(restore.doubts().into_iter().map(|(event, doubt)| (event.answer.id.as_str(), doubt)));
    assert_eq!(listed, [("writes", Doubt::OtherWrites), ("emits", Doubt::OtherWrites)]);
    assert_eq!((shop.n("balance"), shop.memory.items("outbox")), (2, emitted));
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_now_writes_without_its_call_waits() {
    let mut shop = Shop { configure: |builder| builder.on_type("Bill", reorder), ..Shop::new() };
    shop.set("stock", 0);
    let backup = shop.backup().await;
    assert_eq!(shop.send("Bill", "calls").await, "applied");
    shop.restore(&backup).await;
    shop.configure = |builder| builder.on_type("Bill", corrected);
    assert_eq!((shop.redo().await, shop.n("balance")), (waiting([("calls", Some(Wait::Differs))]), 0));
}
