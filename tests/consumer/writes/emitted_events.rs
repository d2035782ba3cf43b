//! Events that a handler emits: their limits are checked before the commit.

use std::borrow::Cow;

use oncebox::consumer::{Consumer, HandlerError};
use oncebox::effect::Effects;
use oncebox::event::{Event, Message};
use oncebox::quarantine::Reason;
use oncebox_testing::{Given, Scenario, SqsMessage};
use serde::{Deserialize, Serialize};

/// Its handler emits the same event `copies` times.
#[derive(Clone, Serialize, Deserialize)]
struct Note {
    copies: usize,
    text: String,
}

impl Event for Note {
    const TYPE: &'static str = "Note";
    const AGGREGATE_TYPE: &'static str = "Notebook";

    fn aggregate_id(&self) -> Cow<'_, str> {
        "1".into()
    }
}

async fn copy(event: Message<Note>) -> Result<Effects, HandlerError> {
    Ok((0..event.copies).fold(Effects::new(), |effects, _| effects.emit(Note::clone(&event))))
}

fn note(text: impl Into<String>) -> Note {
    Note { copies: 1, text: text.into() }
}

/// A consumer that emits notes to these routes. Without routes, an event can have the size of an SNS message.
fn notes(routes: Option<&str>) -> Scenario<Consumer> {
    Given::new().consumer(|kit| {
        let outbox = routes.into_iter().fold(kit.outbox(), |outbox, routes| outbox.routes(routes.parse().unwrap()));
        Consumer::new("notes", kit.database()).inbox("inbox").quarantine("quarantine").outbox(outbox).on(copy).build()
    })
}

#[track_caller]
fn rejected(routes: Option<&str>, note: &Note, problems: &[&str]) {
    let scenario = notes(routes).when(note).then_quarantined(Reason::Permanent, "").then_nothing_emitted();
    let detail = scenario.quarantined().remove(0).detail;
    assert!(problems.iter().all(|problem| detail.contains(problem)), "{detail}");
    // The only transaction adds the quarantine entry.
    assert!(scenario.kit().store().calls().iter().all(|call| call.actions.len() <= 1));
}

#[test]
fn a_transaction_has_limits() {
    rejected(
        None,
        &Note { copies: 120, ..note("") },
        &["121 actions", "100", "large-jobs.md", r#"120 for table "outbox", 1 for table "inbox""#],
    );
    let large = Note { copies: 60, ..note("x".repeat(100 * 1024)) };
    rejected(None, &large, &["bytes", "4194304", "keep a reference"]);
}

#[test]
fn an_event_must_fit_into_a_message_of_each_destination() {
    let large = note("x".repeat(300 * 1024));
    for routes in [None, Some(r#"{"Notebook": ["https://q", "arn:aws:sns:r:1:t"]}"#)] {
        rejected(routes, &large, &["only 262144", "MaximumMessageSize", "max_bytes"]);
    }
    for routes in [r#"{"Notebook": [{"to": "arn:aws:sns:r:1:t", "max_bytes": 1048576}]}"#, r#"{"*": ["https://q"]}"#] {
        notes(Some(routes)).when(&large).then_applied();
    }
}

#[test]
fn no_higher_limit_is_advised_for_an_event_that_exceeds_an_outbox_row() {
    for (routes, kib) in [None, Some(r#"{"*": ["https://q"]}"#)].into_iter().flat_map(|to| [(to, 400), (to, 2048)]) {
        let event = note("x".repeat(kib * 1024));
        Given::new()
            .producer(|kit| routes.iter().fold(kit.outbox(), |outbox, routes| outbox.routes(routes.parse().unwrap())))
            .when_called(async |outbox| outbox.commit(oncebox::outbox::Transaction::new().emit(event)).await)
            .then_returned(|result| {
                let error = result.as_ref().unwrap_err().to_string();
                assert!(error.contains("409600") && error.contains("large-jobs.md#emit-a-reference"), "{error}");
                assert!(!error.contains("MaximumMessageSize") && !error.contains("max_bytes"), "{error}");
            });
    }
}

#[test]
fn the_attributes_of_a_message_count_towards_its_size() {
    let mut body = 0;
    notes(None).when(&note("")).then_emitted(|_: &Note, envelope| body = envelope.to_json().unwrap().len());
    let attributes = "event_typeStringNoteaggregate_typeStringNotebook".len();
    let largest = 262_144 - body - attributes;
    notes(None).when(&note("x".repeat(largest))).then_applied();
    rejected(None, &note("x".repeat(largest + 1)), &["262145 bytes"]);
}

#[test]
fn an_event_can_have_any_text() {
    let text = "total\u{FFFE} \\\u{FFFF}";
    let scenario = notes(None).when(&note(text)).then_applied();
    let rows = scenario.kit().memory().items("outbox");
    let body = rows[0]["body"].as_s().unwrap();
    assert!(body.is_ascii() && body.contains(r"total\ufffe \\\uffff"), "{body}");
    for text in ["tab\t newline\n quote\" back\\slash \u{0}\u{1F}", "ü 漢 🦀 \u{FFFD} \u{E000} \u{10FFFF}", "\\ufffe"]
    {
        notes(None).when(&note(text)).then_applied();
    }
}

/// Two consumers whose events cause each other would never stop.
#[test]
fn an_endless_loop_of_events_is_stopped() {
    let event = |hops: &str| {
        let data = r#"{"copies":1,"text":""}"#;
        let event = format!(r#"{{"specversion":"1.0","id":"1","source":"/test","type":"Note"{hops},"data":{data}}}"#);
        notes(None).when(SqsMessage::body(event))
    };
    let emitted = |scenario: Scenario<Consumer>, hops: &str| {
        scenario.then_applied().then_emitted(|_: &Note, envelope| {
            let json = envelope.to_json().unwrap();
            assert!(json.contains(&format!(r#""hops":"{hops}""#)), "{json}");
        });
    };
    emitted(event(""), "1");
    emitted(event(r#","hops":"99""#), "100");
    emitted(event(r#","hops":"unreadable""#), "1");
    for hops in [r#","hops":"100""#, r#","hops":100"#, r#","hops":99999999999999"#] {
        event(hops).then_quarantined(Reason::Permanent, "endless loop").then_nothing_emitted();
    }
}

#[test]
fn an_event_must_have_a_route() {
    notes(Some(r#"{"Order": ["https://q"]}"#))
        .when(&note("x"))
        .then_transient("has no route: the routes have neither \"Notebook\"");
    notes(Some(r#"{"Notebook/Note": ["https://q"]}"#)).when(&note("x")).then_applied();
}
