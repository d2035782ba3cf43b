//! Events whose writes the operator makes, which the command cannot check.

use oncebox::operations::restore::Doubt;
use oncebox_testing::{Fault, Operation};
use serde_json::json;

use super::counter::{redo, send, shop};
use super::done;
use super::shop::{Shop, dated, event};
use super::slow_races::redo_with_failures;
use super::unknown_order::shop_without_rows;

/// Gives `--done` to an event. Returns whether that command and the next one name it.
async fn finish(shop: &Shop, id: usize) -> [bool; 2] {
    let (mut restore, name) = (shop.find().await, id.to_string());
    assert!(restore.redo(shop, |event| (event.answer.id == name).then(done)).await.unwrap().is_empty());
    let is_named = restore.doubts().iter().any(|(event, doubt)| event.answer.id == name && *doubt == Doubt::ByHand);
    [is_named, redo(shop).await.contains(&(id, Doubt::ByHand))]
}

#[tokio::test(start_paused = true)]
async fn a_write_by_hand_is_named_only_if_another_event_writes_its_item() {
    for (later, is_shared) in [("set 2", true), ("add 2", true), ("ship", false)] {
        let (mut shop, backup) = shop().await;
        send(&mut shop, &["set 1", later]).await;
        shop.restore(&backup).await;
        assert_ne!(redo_with_failures(&shop, "0", 30).await, 0);
        shop.set("stock", 1);
        assert_eq!(finish(&shop, 0).await, [is_shared; 2], "{later}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_upsert_by_hand_is_named_if_an_older_one_is_redone() {
    for (has_rows, is_fifo) in [(false, false), (false, true), (true, false), (true, true)] {
        let (mut shop, backup) = if has_rows { shop().await } else { shop_without_rows().await };
        shop.is_fifo = is_fifo;
        for id in ["1", "2"] {
            shop.send_body(dated(&event("Project", id, json!({"item": "stock"})), shop.database.now())).await;
        }
        shop.restore(&backup).await;
        assert_eq!(finish(&shop, 2).await, [true; 2], "{has_rows} {is_fifo}");
    }
}

/// Without the row, the next copy of the event would repeat the operator's write.
#[tokio::test(start_paused = true)]
async fn a_write_by_hand_is_not_confirmed_if_its_inbox_row_was_not_written() {
    let mut shop = Shop::new();
    let backup = shop.backup().await;
    shop.send("Book", "1").await;
    shop.restore(&backup).await;
    shop.store.always(Operation::Transact, Fault::Throttled);
    let waiting = shop.find().await.run(&shop, |_| Some(done())).await;
    assert!(!waiting.is_ok_and(|waiting| waiting.is_empty()));
}
