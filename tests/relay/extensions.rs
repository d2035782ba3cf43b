//! Extensions travel from producer to handler, and chosen ones are message attributes.

use std::sync::Arc;
use std::time::Duration;

use oncebox::consumer::{Consumer, HandlerError};
use oncebox::effect::Effects;
use oncebox::event::{Emit, Envelope, Event, Message};
use oncebox::operations::{Quarantine, Selection};
use oncebox::outbox::{Outbox, Transaction};
use oncebox_testing::{Given, Scenario, SqsMessage};
use oncebox_tests::Paid;

use crate::fixture::{Fixture, QUEUE, ROUTES, entries};

fn paid() -> Emit {
    Emit::new(&Paid { account: "a".into() }).route("Standard")
}

fn of_tenant() -> Transaction {
    Transaction::new().emit(paid().attribute("tenant", "Müller \"&\" Co").extension("user", "u-1"))
}

fn outbox(fixture: &Fixture) -> Outbox {
    Outbox::new(fixture.database.clone(), "outbox", "/test")
}

/// Returns a consumer that emits one event for each that it handles.
fn follower(emit: fn(&Message<Paid>) -> Emit) -> Scenario<Consumer> {
    let follow = move |event: Message<Paid>| async move { Ok::<_, HandlerError>(Effects::new().emit(emit(&event))) };
    Given::new().consumer(|kit| {
        Consumer::new("follower", kit.database()).inbox("inbox").outbox(kit.outbox()).on(follow).build()
    })
}

fn foreign_event(extensions: &str) -> String {
    let (event_type, data) = (Paid::TYPE, r#"{"account":"a"}"#);
    format!(r#"{{"specversion":"1.0","id":"1","source":"/shop","type":"{event_type}",{extensions},"data":{data}}}"#)
}

#[tokio::test(start_paused = true)]
async fn relay_replay_sweeper_redrive_and_producer_send_the_same_attributes() {
    let fixture = Fixture::keeping_rows();
    let outbox = outbox(&fixture);
    let commit = async || outbox.commit(of_tenant()).await.unwrap().event_ids.remove(0);
    commit().await;
    fixture.throttle(&commit().await, 4);
    fixture.reject(&commit().await, 1);
    fixture.deliver().await;
    fixture.replay().rows(&Selection::default(), None, Duration::from_secs(9)).await.unwrap();
    fixture.sweep().await;
    let quarantine = Quarantine::new(fixture.database.clone(), "quarantine");
    let entry = entries(&quarantine).await.remove(0);
    fixture.replay().redrive(&quarantine, &entry, &QUEUE.parse().unwrap(), fixture.deadline(9)).await.unwrap();
    let direct = outbox.publish_directly(Arc::new(fixture.publisher.clone()), ROUTES.parse().unwrap());
    direct.commit(of_tenant()).await.unwrap();

    assert_eq!(fixture.publisher.accepted().len(), 5);
    for (_, message) in fixture.publisher.accepted() {
        assert_eq!(message.message_attributes().skip(2).collect::<Vec<_>>(), [("tenant", "Müller \"&\" Co")]);
        let event = Envelope::parse(&message.body).unwrap();
        assert_eq!(event.extensions.get("user"), Some("u-1"));
        assert!(!format!("{message:?} {event:?}").contains("Müller"));
    }
}

#[tokio::test(start_paused = true)]
async fn the_commit_refuses_extensions_that_cloudevents_or_aws_do_not_allow() {
    let fixture = Fixture::new();
    let commit = async |event| outbox(&fixture).commit(Transaction::new().emit(event)).await;
    let with_attributes = |count| (0..count).fold(paid(), |event, n| event.attribute(format!("a{n}"), "SECRET"));
    let half_a_message = "SECRET".repeat(25_000);
    for (event, problem) in [
        (with_attributes(9), "more than 8 message attributes"),
        (paid().attribute("tenant", ""), "empty message attribute \"tenant\""),
        (paid().attribute("tenant", "SECRET\u{1}"), "U+0001"),
        (paid().attribute("tenant", &half_a_message), "bytes including its attributes"),
        (paid().attribute("AWS.tenant", "SECRET"), "invalid name \"AWS.tenant\""),
        (paid().attribute("a".repeat(257), "SECRET"), "invalid name"),
        (paid().extension("", "SECRET"), "invalid name"),
        (paid().extension("id", "SECRET"), "invalid name \"id\""),
    ] {
        let error = commit(event).await.unwrap_err().to_string();
        assert!(error.contains(problem) && !error.contains("SECRET"), "{error}");
    }
    assert!(fixture.rows().is_empty());
    commit(with_attributes(8).attribute("a0", "SECRET").extension("note", &half_a_message)).await.unwrap();
}

#[test]
fn a_handler_reads_extensions_and_a_copy_with_others_is_a_duplicate() {
    let message = |tenant| SqsMessage::new(&Paid { account: "a".into() }).id("1").extension("tenant", tenant);
    follower(|event| Emit::new(&Paid { account: event.extension("tenant").unwrap().to_owned() }))
        .when(message("acme").in_notification())
        .then_emitted(|event: &Paid, _| assert_eq!(event.account, "acme"))
        .when(message("other"))
        .then_duplicate();
}

#[test]
fn emitted_events_inherit_the_extensions_that_are_not_about_a_single_event() {
    let extensions = r#""tenant":7,"plan":"free","test":true,"dataref":"s3://b/k","Not-Valid":"x","list":[1],"none":null,
        "messageattributes":"tenant, plan, missing""#;
    let message = || SqsMessage::body(foreign_event(extensions));
    follower(|_| paid().extension("plan", "paid")).when(message()).then_emitted(|_: &Paid, event| {
        let expected = [("messageattributes", "plan,tenant"), ("plan", "paid"), ("tenant", "7"), ("test", "true")];
        assert_eq!(event.extensions.iter().collect::<Vec<_>>(), expected);
    });
    follower(|_| paid().without_inherited_extensions())
        .when(message())
        .then_emitted(|_: &Paid, event| assert_eq!(event.extensions.iter().count(), 0));
}

#[tokio::test(start_paused = true)]
async fn another_programs_row_is_published_with_its_attributes_or_quarantined() {
    let fixture = Fixture::new();
    let bodies = [
        ("list-1", r#""tenant":"red","messageattributes":["tenant"]"#),
        ("unreadable-1", r#""tenant":"red","messageattributes":"tenant","score":NaN"#),
        ("plain-1", r#""score":NaN"#),
    ];
    for (id, extensions) in bodies {
        let mut row = fixture.row("Standard", id);
        row.insert("body".to_owned(), oncebox_testing::text(foreign_event(extensions)));
        fixture.memory.put_item("outbox", row);
    }
    assert_eq!(fixture.deliver().await, None);
    let quarantine = Quarantine::new(fixture.database.clone(), "quarantine");
    let [entry] = &entries(&quarantine).await[..] else { panic!("one row is quarantined") };
    assert!(entry.message.message_id == "unreadable-1" && entry.message.detail.contains("edit the body"));
    let queue = QUEUE.parse().unwrap();
    assert!(fixture.replay().redrive(&quarantine, entry, &queue, fixture.deadline(5)).await.is_err());

    let sent = fixture.publisher.accepted();
    let mut counts = Vec::from_iter(sent.iter().map(|(_, message)| message.message_attributes().skip(2).count()));
    counts.sort_unstable();
    assert_eq!((counts, fixture.rows().len()), (vec![0, 1], 0));
}
