//! Topics get message attributes in a form that SNS neither drops nor refuses, and queues get them unchanged.

use std::sync::Arc;
use std::time::Duration;

use oncebox::consumer::{Consumer, Verdict};
use oncebox::operations::Selection;
use oncebox::outbox::Format;
use oncebox::prelude::*;
use oncebox::relay::Relay;
use oncebox_testing::text;
use oncebox_tests::Paid;
use serde_json::json;

use crate::fixture::{Fixture, QUEUE, ROUTES, STANDARD};
use crate::sdk_system::{QUEUES, Sent, System, TOPICS, paid};

const TENANT: &str = "Bar \"Müller\" \\ \t🙂";
const ESCAPED: &str = r#"Bar \"Müller\" \\ \t\ud83d\ude42"#;

#[track_caller]
fn assert_attribute(sent: &[Sent], name: &str, exact: &str, escaped: &str) {
    for (service, expected) in [(QUEUES, exact), (TOPICS, escaped)] {
        let sent = sent.iter().filter(|sent| sent.address.starts_with(service));
        let mut values = Vec::from_iter(sent.map(|sent| &sent.attributes[name]));
        values.dedup();
        assert_eq!(values, [expected], "{service}");
    }
}

#[track_caller]
fn assert_tenant(system: &mut System) {
    let sent = system.sent();
    assert_attribute(&sent, "tenant", TENANT, ESCAPED);
    assert!(sent.iter().all(|sent| sent.body.contains(&json!(TENANT).to_string())));
}

#[tokio::test(start_paused = true)]
async fn stream_replay_sweep_and_direct_publishing_escape_only_for_topics() {
    let mut system = System::new();
    system.emit(paid().attribute("tenant", TENANT)).await;
    system.fixture.deliver().await;
    assert_tenant(&mut system);

    system.replay().rows(&Selection::default(), None, Duration::from_secs(9)).await.unwrap();
    assert_tenant(&mut system);

    system.emit(paid().attribute("tenant", TENANT)).await;
    tokio::time::sleep(Duration::from_secs(3600)).await;
    system.sweeper().sweep(system.fixture.deadline(20)).await.unwrap();
    assert_tenant(&mut system);

    let routes = json!({"*": [format!("{QUEUES}plain"), format!("{TOPICS}plain")]}).to_string().parse().unwrap();
    system.outbox = system.outbox.publish_directly(system.publisher.clone(), routes);
    system.emit(paid().attribute("tenant", TENANT)).await;
    assert_tenant(&mut system);
}

#[tokio::test(start_paused = true)]
async fn a_handler_reads_the_exact_value_and_its_event_and_timer_are_escaped_once() {
    let mut system = System::new();
    system.emit(paid().attribute("tenant", TENANT)).await;
    system.fixture.deliver().await;
    let first = system.sent().into_iter().find(|sent| sent.address.starts_with(TOPICS)).unwrap();

    let follow = async |event: Message<Paid>| {
        assert_eq!(event.extension("tenant"), Some(TENANT));
        Ok::<_, HandlerError>(Effects::new().emit(paid()).schedule("reminder", Duration::from_secs(600), paid()))
    };
    let consumer = Consumer::new("follower", system.fixture.database.clone()).inbox("inbox");
    let consumer = consumer.outbox(system.outbox.clone()).on(follow).build().unwrap();
    assert_eq!(system.deliver(&consumer, "plain", &first.body, None).await, Verdict::Applied);
    system.fixture.deliver().await;
    assert_tenant(&mut system);

    tokio::time::sleep(Duration::from_secs(601)).await;
    system.sweeper().fire_timers("timers").format(Format::V10).sweep(system.fixture.deadline(120)).await.unwrap();
    system.fixture.deliver().await;
    assert_tenant(&mut system);
}

#[tokio::test(start_paused = true)]
async fn the_types_in_a_row_of_another_language_change_only_if_sns_would_not_take_them() {
    let unchanged = ["Müller & 雪/'", "\u{7f}", r"C:\new", r"\u00fc", ESCAPED].map(|value| (value, value));
    let escaped = [
        ("\"", r#"\""#),
        ("a\\", r"a\\"),
        (r"C:\users", r"C:\\users"),
        (r#"a","b"#, r#"a\",\"b"#),
        ("\r\n\u{1}", r"\r\n\u0001"),
        ("\u{10000}", r"\ud800\udc00"),
        (r"\n🙂", r"\\n\ud83d\ude42"),
    ];
    let mut system = System::new();
    for (exact, escaped) in unchanged.into_iter().chain(escaped) {
        let mut row = system.fixture.row("Account", "a-1");
        row.extend([("pk".to_owned(), text(format!("{exact}#a"))), ("event_type".to_owned(), text(exact))]);
        system.fixture.memory.put_item("outbox", row);
        system.fixture.deliver().await;
        let sent = system.sent();
        assert_attribute(&sent, "event_type", exact, escaped);
        assert_attribute(&sent, "aggregate_type", exact, escaped);
    }
}

#[tokio::test(start_paused = true)]
async fn a_control_character_that_sqs_rejects_fails_no_commit_for_a_topic() {
    for (route, is_accepted) in [("Both", true), ("TopicAndQueue", false)] {
        let outbox =
            Outbox::new(Fixture::new().database, "outbox", "/test").routes(ROUTES.parse().unwrap()).format(Format::V10);
        let result = outbox.commit(Transaction::new().emit(paid().attribute("tenant", "a\u{b}").route(route))).await;
        assert_eq!(result.is_ok(), is_accepted, "{result:?}");
    }
}

/// With this event, a message has 2 KB for a queue, and 1.6 KB more for a topic.
fn with_many_emoji() -> Transaction {
    Transaction::new().emit(paid().attribute("tenant", "🙂".repeat(200)))
}

#[tokio::test(start_paused = true)]
async fn escapes_count_for_the_size_of_an_event_only_at_a_topic() {
    for (queue_bytes, topic_bytes, fits) in [(2_500, 4_000, true), (2_500, 3_000, false), (1_500, 4_000, false)] {
        let routes =
            json!({"*": [{"to": QUEUE, "max_bytes": queue_bytes}, {"to": STANDARD, "max_bytes": topic_bytes}]});
        let outbox =
            Outbox::new(Fixture::new().database, "outbox", "/test").routes(routes.to_string().parse().unwrap());
        let result = outbox.commit(with_many_emoji()).await;
        assert_eq!(result.is_ok(), fits, "{result:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn escapes_count_for_the_size_of_a_batch_only_at_a_topic() {
    for (address, batches) in [(QUEUE, &[2][..]), (STANDARD, &[1, 1])] {
        let mut fixture = Fixture::new();
        let routes = json!({"*": [{"to": address, "max_bytes": 5_000}]}).to_string().parse().unwrap();
        fixture.relay = Relay::new(fixture.database.clone(), Arc::new(fixture.publisher.clone()), "outbox", routes);
        for _ in 0..2 {
            Outbox::new(fixture.database.clone(), "outbox", "/test").commit(with_many_emoji()).await.unwrap();
        }
        fixture.deliver().await;
        assert_eq!(fixture.publisher.batch_sizes(), batches);
    }
}
