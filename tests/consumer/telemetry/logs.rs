//! Every log line names its event, and a trace continues from the producer to emitted events.

use std::collections::HashSet;

use oncebox::consumer::{Consumer, HandlerError};
use oncebox::effect::Effects;
use oncebox::event::{Cause, Message};
use oncebox_testing::{Scenario, SqsMessage};
use oncebox_tests::Capture;
use serde_json::{Value, json};

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, builder, given, payment, payment_consumer};

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const SPAN: &str = "00f067aa0ba902b7";

/// Its handler writes a log line and emits an event.
fn consumer() -> Scenario<Consumer> {
    async fn handle(event: Message<Payment>) -> Result<Effects, HandlerError> {
        tracing::info!("paying");
        Ok(Effects::new().emit(Payment::clone(&event)))
    }
    given().consumer(|kit| builder(kit).on(handle).build())
}

fn message(id: &str, traceparent: Option<String>) -> SqsMessage {
    let cause = Cause { traceparent, correlation_id: Some("cart-7".to_owned()), causation_id: None };
    payment("a", Pay).id(id).cause(cause)
}

/// Returns the fields of the span in which a line was logged.
fn span(line: &Value) -> Vec<&str> {
    let names = ["consumer", "event_id", "event_type", "aggregate_id", "trace_id"];
    names.map(|name| line["spans"][0][name].as_str().unwrap()).to_vec()
}

#[test]
fn a_line_of_a_handler_names_its_event_at_every_level() {
    for levels in ["", "info", "consumer=info,off"] {
        let (logs, _guard) = Capture::start(levels);
        consumer().when(message("e-1", Some(format!("00-{TRACE}-{SPAN}-01")))).then_applied();
        let [line] = &logs.with_message("paying")[..] else { panic!("{}", logs.text()) };
        assert_eq!(span(line), ["payments", "e-1", "Payment", "a", TRACE]);
        assert_eq!((&line["level"], &line["target"]), (&"INFO".into(), &"consumer::telemetry::logs".into()));
    }
}

#[test]
fn a_line_has_the_fields_of_every_span_around_it() {
    let (logs, _guard) = Capture::start("info");
    let outer =
        tracing::info_span!("outer", text = "a\"\n", r#type = ?"b", one = 1, "a\"b" = 2, later = tracing::field::Empty);
    outer.record("later", None::<f64>);
    outer.record("later", 0.5);
    let inner = tracing::info_span!(parent: &outer, "inner", yes = tracing::field::Empty);
    inner.record("yes", true);
    inner.in_scope(|| tracing::info!("done"));
    let outer = json!({ "name": "outer", "text": "a\"\n", "type": "\"b\"", "one": 1, "a\"b": 2, "later": 0.5 });
    assert_eq!(logs.with_message("done")[0]["spans"], json!([outer, { "name": "inner", "yes": true }]));
}

#[test]
fn an_emitted_event_continues_the_trace() {
    for flags in ["00", "01"] {
        let (logs, _guard) = Capture::start("info");
        let event = message("e-1", Some(format!("00-{TRACE}-{SPAN}-{flags}")));
        consumer().when(event).then_emitted(|_: &Payment, emitted| {
            let own_span = logs.with_message("paying")[0]["spans"][0]["span_id"].as_str().unwrap().to_owned();
            assert_ne!(own_span, SPAN);
            let expected = Cause {
                traceparent: Some(format!("00-{TRACE}-{own_span}-{flags}")),
                correlation_id: Some("cart-7".to_owned()),
                causation_id: Some("e-1".to_owned()),
            };
            assert_eq!(emitted.cause, expected);
        });
    }
}

#[test]
fn an_event_without_a_valid_trace_starts_one() {
    let (logs, _guard) = Capture::start("debug");
    consumer()
        .when_batch([message("1", None), message("2", Some("00-garbage".to_owned())), SqsMessage::body("not JSON")])
        .then_verdicts(["applied", "applied", "malformed"]);
    let lines = [logs.with_message("record done"), logs.with_message("record failed")].concat();
    let traces: HashSet<&str> = lines.iter().filter_map(|line| line["spans"][0]["trace_id"].as_str()).collect();
    assert_eq!(traces.len(), 3);
}

/// docs/cli.md has the price of these lines.
#[test]
fn a_processed_event_has_one_line_at_level_debug() {
    for (levels, lines) in [("info", 0), ("info,oncebox=debug", 1)] {
        let (logs, _guard) = Capture::start(levels);
        let event = message("01a22c53-8200-71a2-80b3-5eed00000000", Some(format!("00-{TRACE}-{SPAN}-01")));
        given().consumer(payment_consumer).when(event).then_applied();
        let done = logs.with_message("record done");
        assert_eq!(done.len(), lines, "{levels}: {}", logs.text());
        for line in done {
            assert_eq!((&line["verdict"], span(&line)[1]), (&"applied".into(), "01a22c53-8200-71a2-80b3-5eed00000000"));
            let bytes = line.to_string().len();
            assert!((350..500).contains(&bytes), "{bytes}: {line}");
        }
    }
}

#[test]
fn a_failure_is_logged_with_its_reason() {
    let (logs, _guard) = Capture::start("warn");
    consumer().when(SqsMessage::body("not JSON")).then_verdicts(["malformed"]);
    let [line] = &logs.with_message("record failed")[..] else { panic!("{}", logs.text()) };
    assert_eq!((&line["verdict"], &line["quarantined"]), (&"malformed".into(), &true.into()));
    assert!(line["error"].as_str().unwrap().contains("not a CloudEvents JSON object"));
}
