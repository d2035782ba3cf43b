//! Back, a reload and an older tab of `oncebox ui` repeat nothing, and change no other message.

use crate::support::account::{Account, Event, Served, topic};
use crate::support::site::{Site, UNTOUCHED, hidden_fields};

const QUARANTINE: &str = "shop-quarantine";

/// Returns a shop in which billing has rejected these events, and its page.
async fn shop(events: &[&str]) -> (Served, Site) {
    let mut account = Account::default();
    account.add_outbox("shop");
    account.add_consumer("shop", "billing");
    account.subscribe("shop-billing", &topic("shop"));
    for id in events {
        account.quarantine("shop-billing", &Event::new(id, "o-1"), "shop-billing");
    }
    let aws = account.serve().await;
    let site = Site::open(&aws, &["ui", "--allow-writes"]).await;
    (aws, site)
}

fn in_quarantine(aws: &Served) -> Vec<String> {
    let rows = aws.account().tables[QUARANTINE].clone();
    rows.iter().filter_map(|row| row.get("event_key")).map(|key| key.as_s().unwrap().clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tick_belongs_to_its_message_and_not_to_its_row() {
    let (aws, site) = shop(&["e-1", "e-2", "e-3", "e-4"]).await;
    let (page, _) = site.read_until("/quarantine", "</html>").await;
    assert!(page.contains("Remove 4 messages (api#e-1, api#e-2, api#e-3, …) for ever"), "{page}");
    let form = site.select("/quarantine", &["api#e-1"]).await;
    site.post("/selection", &format!("{form}&verb=discard&{UNTOUCHED}"), &site.origin).await;

    // After Back, a browser gets a new list, and restores the tick.
    let (page, _) = site.read_until("/quarantine", "</html>").await;
    let restored = format!("{}&{}", hidden_fields(&page, "selection"), form.split_once('&').unwrap().1);
    let (_, answer) = site.post("/selection", &format!("{restored}&verb=discard&{UNTOUCHED}"), &site.origin).await;
    assert!(answer.contains("Nothing was done"), "{answer}");
    assert_eq!(in_quarantine(&aws), ["api#e-2", "api#e-3", "api#e-4"]);
}
