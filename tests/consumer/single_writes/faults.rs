//! Single writes when requests are throttled and responses are lost.

use std::sync::atomic::Ordering;
use std::time::Duration;

use aws_sdk_dynamodb::config::retry::RetryConfig;
use aws_sdk_dynamodb::types::{Put, Update};
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::{DynamoStore, Store, WriteError};
use oncebox::effect::{Insert, Upsert};
use oncebox::event::Message;
use oncebox::quarantine::Reason;
use oncebox_testing::{Fault, Given, Operation, Scenario, SqsMessage, item, number, text};

use super::existing_items::{Changed, Effect, event_json, if_newer, next, once};
use crate::failing_dynamodb::failing_dynamodb;

const EFFECTS: [(Effect, Operation); 3] =
    [(once, Operation::Put), (if_newer, Operation::Update), (next, Operation::Update)];

fn things(effect: Effect) -> Scenario<Consumer> {
    let given = Given::new().table("things", ["id"]);
    given.consumer(|kit| {
        effect(Consumer::new("things", kit.database()).acknowledge_unhandled().quarantine("quarantine")).build()
    })
}

fn event(sequence: u64) -> SqsMessage {
    SqsMessage::body(event_json("t", &sequence.to_string(), "Changed", sequence))
}

#[test]
fn a_write_without_a_response_is_applied_once() {
    for (effect, operation) in EFFECTS {
        for faults in [vec![Fault::ResponseLost], vec![Fault::ResponseLost, Fault::Throttled, Fault::RequestLost]] {
            let scenario = things(effect);
            let attempts = faults.len() + 1;
            for fault in faults {
                scenario.kit().store().on(operation, fault);
            }
            let scenario = scenario.when(event(1)).then_applied();
            assert_eq!(scenario.kit().store().calls().len(), attempts);
            assert_eq!(scenario.kit().memory().stream("things").len(), 1);
            // A throttled request has written nothing, so the item is from an earlier delivery.
            scenario
                .with_fault_on(operation, Fault::Throttled)
                .republished()
                .then_duplicate()
                .redelivered()
                .then_duplicate();
        }
    }
}

#[test]
fn a_write_without_a_response_until_the_deadline_is_a_duplicate_later() {
    for (effect, operation) in EFFECTS {
        let scenario = things(effect);
        scenario.kit().store().on(operation, Fault::ResponseLost).always(operation, Fault::RequestLost);
        let scenario = scenario.when(event(1)).then_transient("unknown whether");
        scenario.kit().store().always(operation, Fault::Pass);
        scenario.retried().then_duplicate();
    }
}

#[test]
fn a_throttled_write_is_retried() {
    for (effect, operation) in EFFECTS {
        let scenario = things(effect);
        scenario.kit().store().always(operation, Fault::Throttled);
        scenario.when(event(1)).then_transient("did not accept the write").then_nothing_written();
    }
    // An event without a handler also advances the item.
    let scenario = things(next);
    scenario.kit().store().always(Operation::Update, Fault::Throttled);
    let event = SqsMessage::body(event_json("t", "1", "Ignored", 1));
    scenario.when(event).then_transient("did not accept the write").then_nothing_written();
}

#[test]
fn copies_in_one_batch_are_written_once() {
    for (effect, _) in EFFECTS {
        let copies = [event(1), event(1), event(1).receive_count(9)];
        things(effect).when_batch(copies).then_verdicts(["applied", "duplicate", "duplicate"]);
    }
}

#[test]
fn a_write_that_a_newer_event_has_overtaken_is_not_repeated() {
    let scenario = things(next);
    let memory = scenario.kit().memory().clone();
    let newer =
        item([("id", text("t")), ("version", number(2)), ("event_id", text("/test#2")), ("amount", number(30))]);
    scenario.kit().store().on(Operation::Update, Fault::ResponseLost).before(Operation::Update, || async move {
        memory.put_item("things", newer);
    });
    scenario.when(event(1)).then_stale().then_item("things", ["t"], |thing| assert_eq!(thing["amount"], number(30)));
}

#[test]
fn a_missing_event_holds_back_only_its_fifo_group() {
    let event = |thing: &str, sequence| {
        SqsMessage::body(event_json(thing, &format!("{thing}{sequence}"), "Changed", sequence)).group(thing)
    };
    let given = Given::new().fifo().table("things", ["id"]);
    given
        .consumer(|kit| next(Consumer::new("things", kit.database()).acknowledge_unhandled()).build())
        .when_batch([event("a", 2), event("b", 1), event("a", 3), event("b", 2)])
        .then_verdicts(["transient", "applied", "held_back", "applied"]);
}

#[test]
fn a_panic_in_on_unhandled_fails_only_its_record() {
    let event = |thing, event_type| SqsMessage::body(event_json(thing, thing, event_type, 1));
    let batch = [event("a", "Panicking"), event("b", "Changed"), event("c", "Ignored")];
    things(next).when_batch(batch).then_verdicts(["transient", "applied", "unhandled"]);
}

#[test]
fn an_invalid_write_is_quarantined_without_a_request() {
    async fn without_its_key(_: Message<Changed>) -> Result<Insert, HandlerError> {
        Ok(Insert::once("things", ["thing_id"], item([("id", text("t"))])))
    }
    async fn with_a_reserved_name(_: Message<Changed>) -> Result<Upsert, HandlerError> {
        Ok(Upsert::if_newer("things", item([("id", text("t"))]), 1).set("version", number(7)))
    }
    let effects: [(Effect, &str); 2] = [
        (|builder| builder.on(without_its_key), "\"thing_id\""),
        (|builder| builder.on(with_a_reserved_name), "\"version\""),
    ];
    for (effect, problem) in effects {
        let scenario = things(effect).when(event(1)).then_quarantined(Reason::Permanent, problem);
        assert!(scenario.kit().store().calls().iter().all(|call| call.operation == Operation::Transact));
    }
}

/// The SDK must not retry: it could not tell its own write from that of another delivery.
#[tokio::test]
async fn a_single_write_is_one_request() {
    let (client, requests) = failing_dynamodb(500, "InternalServerError", "try again");
    let retries = RetryConfig::standard().with_max_attempts(3).with_initial_backoff(Duration::from_millis(1));
    let config = client.config().to_builder().retry_config(retries).build();
    let store = DynamoStore::new(aws_sdk_dynamodb::Client::from_conf(config));

    let put = Put::builder().table_name("things").item("id", text("1")).build().unwrap();
    assert!(matches!(store.put(put).await, Err(WriteError::OutcomeUnknown { .. })));
    let update = Update::builder().table_name("things").key("id", text("1")).update_expression("REMOVE a").build();
    assert!(matches!(store.update(update.unwrap()).await, Err(WriteError::OutcomeUnknown { .. })));
    assert_eq!(requests.load(Ordering::SeqCst), 2);

    assert!(store.get("things", item([("id", text("1"))])).await.is_err());
    assert_eq!(requests.load(Ordering::SeqCst), 5, "the SDK retries a read");
}
