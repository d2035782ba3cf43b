//! A projection that skips the types without a handler.

use std::time::Duration;

use oncebox::consumer::HandlerError;
use oncebox::effect::{Upsert, UpsertNext};
use oncebox::event::Message;
use oncebox_testing::{item, number, text};
use serde_json::{Value, json};

use super::counter::redo;
use super::lost;
use super::shop::{Shop, dated, event};

fn next(sequence: u64) -> UpsertNext {
    Upsert::next("data", item([("id", text("view"))]), sequence)
}

async fn project(event: Message<Value>) -> Result<UpsertNext, HandlerError> {
    Ok(next(event.sequence().unwrap()).add("n", number(1)))
}

fn projection() -> Shop {
    let mut shop = Shop::new();
    shop.configure =
        |builder| builder.on_type("Next", project).ignore(["Skipped"]).on_unhandled(|event| event.sequence.map(next));
    shop
}

/// Returns the aggregate's next event, which has waited in its queue for a while.
fn body(shop: &Shop, kind: &str) -> String {
    let body = event("Next", &(shop.kept.len() + 1).to_string(), json!({}));
    let body = body.replace(r#""type":"Next""#, &format!(r#""type":"{kind}""#));
    dated(&body, shop.database.now() - Duration::from_secs(20))
}

#[tokio::test(start_paused = true)]
async fn skipped_events_neither_wait_nor_are_named_wherever_the_consumer_was_paused() {
    let kinds = ["Next", "Skipped", "Skipped", "Next", "Skipped", "Next"];
    for (applied, is_fifo) in (0..=kinds.len()).flat_map(|applied| [(applied, false), (applied, true)]) {
        let mut shop = Shop { is_fifo, ..projection() };
        let backup = shop.backup().await;
        for kind in &kinds[..applied] {
            shop.send_body(body(&shop, kind)).await;
        }
        for kind in &kinds[applied..] {
            shop.kept.push(body(&shop, kind));
        }
        let before = shop.n("view");
        shop.restore(&backup).await;
        for _ in 0..2 {
            assert_eq!((redo(&shop).await, shop.n("view")), (vec![], before));
            assert_eq!(shop.forecast().await, []);
        }
        for body in &shop.kept[applied..] {
            shop.deliver(body, 1).await;
        }
        assert_eq!(shop.n("view"), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_skipped_event_waits_behind_the_lost_one_that_it_needs() {
    let mut shop = projection();
    let backup = shop.backup_now();
    for kind in ["Next", "Skipped"] {
        shop.send_body(body(&shop, kind)).await;
    }
    shop.restore(&backup).await;
    assert_eq!(shop.find().await.forecast()[0].answer.error, None);
    let left = shop.find().await.run(&shop, |_| None).await.unwrap();
    assert_eq!(Vec::from_iter(left.iter().map(|event| event.behind.as_deref())), [Some("1"), None]);
    assert_eq!(shop.decide("1", lost()).await, []);
    assert_eq!(shop.send_body(body(&shop, "Next")).await, "applied");
}
