//! The operator confirms that the tables have a commit at an edge. It can be ahead of lost events, unless it is in an exact backup.

use std::time::Duration;

use oncebox::operations::restore::{Doubt, Lost, Wait};

use super::counter::{redo, send, shop};
use super::shop::{Shop, wait};
use super::{done, lost, waiting};

/// Confirms one event and calls the others lost. Returns the events that this command and the next one name.
async fn confirm(shop: &Shop, id: &str) -> Vec<(usize, Doubt)> {
    let mut restore = shop.find().await;
    let decide = |event: &Lost| Some(if event.answer.id == id { done() } else { lost() });
    assert!(restore.redo(shop, decide).await.unwrap().is_empty());
    let named = redo(shop).await;
    assert_eq!(restore.doubts().len(), named.len());
    named
}

#[tokio::test(start_paused = true)]
async fn a_lost_event_does_not_undo_a_later_one_that_an_inexact_backup_has() {
    let mut shop = Shop { uncertainty: Duration::from_mins(1), ..Shop::new() };
    for id in ["1", "2"] {
        shop.send("Set", id).await;
    }
    shop.restore(&shop.backup_now()).await;
    shop.decide("2", done()).await;
    assert_eq!((shop.decide("1", lost()).await, shop.n("last")), (waiting([("1", Some(Wait::Differs))]), 2));
}

#[tokio::test(start_paused = true)]
async fn a_redo_is_named_if_a_deployment_without_the_span_has_written_its_item_first() {
    let (mut shop, backup) = shop().await;
    send(&mut shop, &["set 1"]).await;
    shop.restore(&backup).await;
    let spans = std::mem::take(&mut shop.spans);
    wait(Duration::from_mins(1)).await;
    send(&mut shop, &["set 2"]).await;
    shop.spans = spans;
    assert_eq!(confirm(&shop, "1").await, [(0, Doubt::OtherOrder)]);
}

#[tokio::test(start_paused = true)]
async fn an_event_in_an_exact_backup_puts_no_redo_in_doubt() {
    for has_receipts in [true, false] {
        let (mut shop, _) = shop().await;
        send(&mut shop, &["set 1"]).await;
        let backup = shop.backup_now();
        send(&mut shop, &["set 2"]).await;
        shop.shift_receipt("0", 3);
        if !has_receipts {
            shop.change_rows(|row| drop(row.remove("oncebox_receipt")));
        }
        shop.restore(&backup).await;
        assert_eq!((confirm(&shop, "0").await, shop.n("stock")), (vec![], 2), "{has_receipts}");
    }
}
