//! The message groups in the requests of the real SDK clients.

use std::collections::BTreeMap;
use std::time::Duration;

use oncebox::consumer::{Consumer, Verdict};
use oncebox::decode;
use oncebox::operations::{Quarantine, Selection};
use oncebox::outbox::Format;
use oncebox::prelude::*;
use oncebox_testing::text;
use oncebox_tests::Paid;
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::fixture::entries;
use crate::sdk_system::{QUEUES, System, TOPICS, paid, routes};

const AGGREGATE: &str = "Account#a";

impl System {
    #[track_caller]
    fn assert_fair_group(&mut self, group: &str) {
        let kinds = [("fair", Some(group)), ("ordered.fifo", Some(AGGREGATE)), ("plain", None)];
        let of = |service| kinds.map(|(name, group)| (format!("{service}{name}"), group.map(str::to_owned)));
        let sent = BTreeMap::from_iter(self.sent().into_iter().map(|sent| (sent.address, sent.group)));
        assert_eq!(sent, BTreeMap::from_iter([of(QUEUES), of(TOPICS)].concat()));
    }
}

fn of_tenant(tenant: &str) -> Emit {
    paid().extension("fairgroup", tenant)
}

#[tokio::test(start_paused = true)]
async fn stream_replay_and_sweep_send_the_tenant_only_to_fair_destinations() {
    let mut system = System::new();
    system.emit(of_tenant("acme")).await;
    system.fixture.deliver().await;
    system.assert_fair_group("acme");

    system.replay().rows(&Selection::default(), None, Duration::from_secs(9)).await.unwrap();
    system.assert_fair_group("acme");

    system.emit(of_tenant("swept")).await;
    tokio::time::sleep(Duration::from_secs(3600)).await;
    system.sweeper().sweep(system.fixture.deadline(20)).await.unwrap();
    system.assert_fair_group("swept");
}

#[tokio::test(start_paused = true)]
async fn a_producer_that_publishes_directly_sends_the_tenant() {
    let mut system = System::new();
    let fair = [QUEUES, TOPICS].map(|service| json!({"to": format!("{service}fair"), "fair": true}));
    let routes = json!({"*": fair}).to_string().parse().unwrap();
    system.outbox = system.outbox.publish_directly(system.publisher.clone(), routes);
    system.emit(of_tenant("acme")).await;
    assert_eq!(Vec::from_iter(system.sent().into_iter().map(|sent| sent.group.unwrap())), ["acme", "acme"]);
}

#[tokio::test(start_paused = true)]
async fn the_event_and_the_timer_of_a_handler_inherit_the_tenant() {
    let mut system = System::new();
    system.emit(of_tenant("acme")).await;
    system.fixture.deliver().await;
    let first = system.sent().remove(0);

    let follow = async |_: Message<Paid>| {
        Ok::<_, HandlerError>(Effects::new().emit(paid()).schedule("reminder", Duration::from_secs(600), paid()))
    };
    let consumer = Consumer::new("follower", system.fixture.database.clone()).inbox("inbox");
    let consumer = consumer.outbox(system.outbox.clone()).on(follow).build().unwrap();
    assert_eq!(system.deliver(&consumer, "plain", &first.body, None).await, Verdict::Applied);
    system.fixture.deliver().await;
    system.assert_fair_group("acme");

    tokio::time::sleep(Duration::from_secs(601)).await;
    system.sweeper().fire_timers("timers").format(Format::V10).sweep(system.fixture.deadline(120)).await.unwrap();
    system.fixture.deliver().await;
    system.assert_fair_group("acme");
}

#[tokio::test(start_paused = true)]
async fn the_group_is_the_aggregate_without_a_value_and_a_hash_for_an_invalid_one() {
    let mut system = System::new();
    let hashed = |tenant: &str| (of_tenant(tenant), hex::encode(Sha256::digest(tenant)));
    for (event, group) in [
        (paid(), AGGREGATE.to_owned()),
        (of_tenant(""), AGGREGATE.to_owned()),
        (paid().attribute("tenant", "fairgroup"), AGGREGATE.to_owned()),
        (of_tenant(&"&".repeat(128)), "&".repeat(128)),
        hashed(&"x".repeat(129)),
        hashed("Acme Ltd"),
        hashed("Müller"),
    ] {
        system.emit(event).await;
        system.fixture.deliver().await;
        system.assert_fair_group(&group);
    }
}

#[tokio::test(start_paused = true)]
async fn another_language_sets_the_group_beside_the_data() {
    for (body, group) in
        [(r#"{"fairgroup": 7}"#, "7"), (r#"{"fairgroup": null, "data": {"fairgroup": "x"}}"#, AGGREGATE)]
    {
        let mut system = System::new();
        let mut row = system.fixture.row("Account", "a-1");
        row.extend([("pk".to_owned(), text(AGGREGATE)), ("body".to_owned(), text(body))]);
        system.fixture.memory.put_item("outbox", row);
        system.fixture.deliver().await;
        system.assert_fair_group(group);
    }
}

#[tokio::test(start_paused = true)]
async fn an_edited_and_redriven_message_is_applied_with_the_group_of_its_arrival() {
    for (name, group) in [("plain", Some("acme")), ("plain", None), ("fair", Some("acme")), ("fair", None)] {
        let mut system = System::new();
        let read = move |event: Message<Paid>| async move {
            assert_eq!(event.extension("tenant"), group);
            Ok::<_, HandlerError>(Effects::new())
        };
        let decoder = decode::json("/shop").id("/key").event_type("/kind");
        let consumer =
            Consumer::new("billing", system.fixture.database.clone()).inbox("inbox").quarantine("quarantine");
        let consumer =
            consumer.decode(decoder.extension("tenant", decode::sqs("MessageGroupId"))).on(read).build().unwrap();
        system.deliver(&consumer, name, r#"{"key": "1", "kind": "Paid", "acount": "a"}"#, group).await;

        let (quarantine, deadline) =
            (Quarantine::new(system.fixture.database.clone(), "quarantine"), system.fixture.deadline(9));
        let entry = entries(&quarantine).await.remove(0);
        let mut edited = entry.message.clone();
        edited.body = edited.body.replace("acount", "account");
        quarantine.replace(&entry, &edited, deadline).await.unwrap();
        let queue = routes().all().find(|one| one.address() == format!("{QUEUES}{name}")).unwrap().clone();
        system.replay().redrive(&quarantine, &entries(&quarantine).await[0], &queue, deadline).await.unwrap();

        let sent = system.sent().remove(0);
        assert_eq!(sent.group.as_deref(), group);
        for verdict in [Verdict::Applied, Verdict::Duplicate] {
            assert_eq!(system.deliver(&consumer, name, &sent.body, sent.group.as_deref()).await, verdict);
        }
    }
}
