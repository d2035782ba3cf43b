//! Quarantined messages and outbox rows from before the upgrade.

use std::sync::Arc;

use oncebox::consumer::Verdict;
use oncebox::operations::{AppliedEvent, Replay, StoredEvent};
use oncebox::outbox::Routes;
use oncebox::relay::Sweeper;
use oncebox_testing::MemoryPublisher;

use crate::system::{System, event_key, message};

const TOPIC: &str = "arn:aws:sns:eu-central-1:000000000000:events";
const QUEUE: &str = "https://sqs.eu-central-1.amazonaws.com/000000000000/billing";

fn routes() -> Routes {
    format!(r#"{{"*": ["{TOPIC}"]}}"#).parse().unwrap()
}

#[tokio::test(start_paused = true)]
async fn every_quarantined_message_is_listed_and_opens() {
    let system = System::in_memory().await;
    assert_eq!(system.quarantine().summaries(None, None).await.unwrap().entries.len(), 5);
    let mut found = Vec::new();
    for summary in system.quarantine().summaries(Some("billing"), None).await.unwrap().entries {
        assert_eq!(
            (&*summary.received_from, summary.receive_count),
            ("arn:aws:sqs:eu-central-1:000000000000:billing", 2)
        );
        found.push((summary.event_key, system.quarantine().load(&summary.key).await.unwrap().unwrap().message.body));
    }
    found.sort();
    assert_eq!(found, [(None, "not JSON".to_owned()), (Some(event_key("rejected")), message("rejected").to_owned())]);
}

#[tokio::test(start_paused = true)]
async fn a_quarantined_message_is_redriven_and_applied() {
    for (owner, account, destination) in [("billing", "rejected", QUEUE), ("outbox-sweeper", "refused", TOPIC)] {
        let (system, publisher) = (System::in_memory().await, MemoryPublisher::default());
        let entry = system.quarantined(owner, account).await.unwrap();
        let replay = Replay::new(system.database.clone(), Arc::new(publisher.clone()), "outbox", routes());
        replay.redrive(&system.quarantine(), &entry, &QUEUE.parse().unwrap(), system.deadline()).await.unwrap();
        let [(to, sent)] = publisher.accepted().try_into().unwrap();
        assert_eq!((to.address(), &*sent.body), (destination, message(account)));
        assert_eq!(system.deliver(system.billing(), &sent.body).await, Verdict::Applied);
        assert_eq!(system.quarantined(owner, account).await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn the_sweeper_publishes_only_the_unpublished_row() {
    let (system, publisher) = (System::in_memory().await, MemoryPublisher::default());
    let sweeper = Sweeper::new(system.database.clone(), Arc::new(publisher.clone()), "outbox", routes());
    sweeper.keep_published(7).sweep(system.deadline()).await.unwrap();
    let [(_, sent)] = publisher.accepted().try_into().unwrap();
    assert_eq!(&*sent.body, message("unpublished"));
    let rows = system.rows("outbox").await;
    assert_eq!(rows.iter().filter_map(|row| StoredEvent::read(row)?.published_at).count(), 7);
}

#[tokio::test(start_paused = true)]
async fn an_operator_sees_which_events_were_applied() {
    let system = System::in_memory().await;
    for (account, is_applied) in [("applied", true), ("counter", true), ("rejected", false)] {
        let applied = AppliedEvent::find(&system.database, "inbox", "billing", &event_key(account)).await.unwrap();
        assert_eq!(applied.is_some(), is_applied, "{account}");
    }
}
