//! Lost events that no outbox keeps, and that their sender repeats.

use oncebox::inbox::{InboxLayout, InboxTable};
use oncebox::operations::restore::{Spans, UnmatchedRows};
use serde_json::json;

use super::shop::{Shop, TIMEOUT, event};

/// Returns the key, the type and the aggregate of each event that was redone without a kept message.
async fn listed(shop: &Shop) -> Vec<[String; 3]> {
    let spans = Vec::from_iter(shop.spans.iter().map(|(from, until)| format!("{from}/{until}")));
    let spans: Spans = spans.join(",").parse().unwrap();
    let restore = shop.find().await;
    let mut rows = UnmatchedRows::new(&restore, &shop.inbox, "shop", (&spans, TIMEOUT));
    let page = shop.database.store().scan(shop.inbox.name(), None, None).await.unwrap();
    page.items.iter().for_each(|row| rows.note(row));
    let (_, resent) = rows.finish();
    resent.into_iter().map(|event| [event.key, event.event_type, event.aggregate.unwrap_or_default()]).collect()
}

#[tokio::test(start_paused = true)]
async fn a_webhook_that_is_sent_again_after_the_redo_of_later_events_is_listed() {
    let own = |layout| InboxTable::new("own").keys("PK", "SK").layout(layout);
    for inbox in [InboxTable::new("inbox"), own(InboxLayout::Prefixed)] {
        let mut shop = Shop { inbox, ..Shop::new() };
        let backup = shop.backup().await;
        shop.send("Set", "1").await;
        let webhook = shop.kept.remove(0);
        shop.send("Set", "2").await;
        shop.restore(&backup).await;
        assert_eq!((shop.redo().await, listed(&shop).await), (vec![], vec![]));

        assert_eq!((shop.deliver(&webhook, 1).await, shop.n("last")), ("applied", 1));
        assert_eq!(listed(&shop).await, [["/test#1", "Set", "Order#Set"]]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_upsert_that_has_become_stale_before_it_is_sent_again_is_listed() {
    let mut shop = Shop::new();
    let backup = shop.backup().await;
    shop.send_body(event("Project", "1", json!({"item": "view", "attribute": "n"}))).await;
    let webhook = shop.kept.remove(0);
    shop.send_body(event("Project", "2", json!({"item": "view", "attribute": "other"}))).await;
    shop.restore(&backup).await;

    assert_eq!((shop.redo().await, shop.deliver(&webhook, 1).await), (vec![], "stale"));
    assert!(!shop.memory.item("data", ["view"]).unwrap().contains_key("n"), "its attribute stays lost");
    assert_eq!(listed(&shop).await, [["/test#1", "Project", "Order#Project"]]);
}

#[tokio::test(start_paused = true)]
async fn a_new_webhook_and_the_redo_of_an_earlier_restore_are_not_listed() {
    let mut shop = Shop::new();
    let first = shop.backup().await;
    shop.send("Set", "1").await;
    shop.restore(&first).await;
    shop.send("Set", "1").await;
    shop.send("Set", "2").await;
    shop.kept.clear();
    assert_eq!(listed(&shop).await, [["/test#1", "Set", ""]]);

    let second = shop.backup().await;
    shop.restore(&second).await;
    assert!(listed(&shop).await.is_empty());
}
