//! The records of a FIFO group are processed in order, and a failed record holds back the rest of its group.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use oncebox::consumer::Consumer;
use oncebox::event::Message;
use oncebox::quarantine::Reason;
use oncebox_testing::{Scenario, SqsBatch, SqsMessage};
use serde_json::json;

use crate::fixture::Does::{FailPermanently, FailTemporarily, Pay, PaySlowly};
use crate::fixture::{
    Function, Payment, RETRY_WINDOW, builder, event_json, given, handle, paid, payment, payment_consumer, payments,
};

/// The group of a message is its account.
fn fifo_payments() -> Scenario<Consumer> {
    given().fifo().consumer(payment_consumer)
}

#[test]
fn a_failed_record_holds_back_the_rest_of_its_group() {
    fifo_payments()
        .when_batch([payment("a", Pay), payment("a", FailTemporarily), payment("b", Pay), payment("a", Pay)])
        .then_verdicts(["applied", "transient", "applied", "held_back"])
        .then_retried([1, 3])
        .then_item("accounts", ["a"], paid(1));
}

#[test]
fn a_standard_queue_has_no_groups_that_hold_back() {
    let message = |does| payment("a", does).group("a");
    let batch = [message(FailTemporarily), message(Pay), message(Pay)];
    payments().when_batch(batch).then_verdicts(["transient", "applied", "applied"]);
}

#[test]
fn a_group_continues_after_a_quarantined_record() {
    let last = |does| payment("a", does).retried_for(RETRY_WINDOW);
    let scenario = fifo_payments()
        .when_batch([last(FailPermanently), SqsMessage::body("not JSON").group("Account#a"), last(Pay)])
        .then_verdicts(["permanent", "malformed", "applied"])
        .then_retried([]);
    let quarantined = scenario.quarantined();
    assert_eq!(quarantined.len(), 2);
    assert!(quarantined.iter().all(|message| message.message_group.as_deref() == Some("Account#a")));
}

#[test]
fn events_that_arrive_in_the_wrong_order_are_processed_in_the_order_of_their_sequence() {
    let event = |sequence: u64, does| payment("a", does).sequence(sequence);
    // Several producers can number the events of one aggregate together.
    for source in ["/orders", "/payments"] {
        fifo_payments()
            .when_batch([event(2, FailTemporarily), event(1, Pay).source(source), event(3, Pay)])
            .then_verdicts(["transient", "applied", "held_back"]);
    }
    // Without a sequence, or for several aggregates, the order of the queue applies.
    for other in [payment("a", Pay), payment("b", Pay).sequence(1)] {
        fifo_payments()
            .when_batch([event(2, FailTemporarily).group("g"), other.group("g")])
            .then_verdicts(["transient", "held_back"]);
    }
}

/// Returns the sequences of a batch in the order in which they run. An event has a sequence, which is 0 for none, and the
/// milliseconds after the first one at which it occurred.
fn order_of(events: &[(u64, u64)]) -> Vec<u64> {
    let order = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&order);
    let note = move |event: Message<Payment>| {
        seen.lock().unwrap().push(event.sequence().unwrap_or_default());
        handle(event)
    };
    let message = |&(sequence, millis): &(u64, u64)| {
        let message = payment("a", Pay).age(Duration::from_millis(100_000 - millis));
        if sequence > 0 { message.sequence(sequence) } else { message }
    };
    given().fifo().consumer(|kit| builder(kit).on(note).build()).when_batch(events.iter().map(message)).then_applied();
    order.lock().unwrap().clone()
}

#[test]
fn an_event_without_a_sequence_keeps_its_place_while_the_others_are_sorted() {
    assert_eq!(order_of(&[(2, 0), (0, 0), (1, 0)]), [1, 0, 2]);
}

#[test]
fn an_entity_that_is_created_again_keeps_the_order_of_the_queue() {
    assert_eq!(order_of(&[(5, 0), (1, 60_000)]), [5, 1]);
    assert_eq!(order_of(&[(2, 0), (1, 60_000)]), [2, 1]);
    assert_eq!(order_of(&[(5, 0), (1, 20)]), [5, 1]);
    assert_eq!(order_of(&[(2, 0), (1, 20)]), [2, 1]);
    assert_eq!(order_of(&[(3, 0), (1, 900), (2, 2000)]), [3, 1, 2]);
    assert_eq!(order_of(&[(1, 0), (2, 10), (1, 20), (2, 30)]), [1, 2, 1, 2]);
    assert_eq!(order_of(&[(5, 0), (4, 0), (2, 60_000), (1, 60_000)]), [4, 5, 1, 2]);
}

#[test]
fn a_lower_sequence_comes_first_unless_it_has_occurred_later() {
    assert_eq!(order_of(&[(3, 2000), (2, 900), (1, 900)]), [1, 2, 3]);
    assert_eq!(order_of(&[(5, 60_000), (1, 0)]), [1, 5]);
}

#[test]
fn clocks_that_differ_do_not_prevent_sorting_decoded_messages() {
    let decoder = oncebox::decode::json("/payments").id("/id").event_type("/kind").subject("/account");
    let decoder = decoder.sequence("/version").time("/at");
    let scenario = given().fifo().consumer(|kit| builder(kit).decode(decoder).on(handle).build());
    let now = scenario.kit().database().now();
    let message = |(version, age, handler)| {
        let at = (now - Duration::from_millis(age)).to_string();
        let body =
            json!({"id": version, "kind": "Payment", "account": "a", "handler": handler, "version": version, "at": at});
        SqsMessage::body(body.to_string()).group("a")
    };
    scenario.when_batch([(3, 2000, Pay), (2, 900, FailTemporarily), (1, 0, Pay)].map(message)).then_verdicts([
        "held_back",
        "transient",
        "applied",
    ]);
}

#[test]
fn a_record_that_was_held_back_is_not_quarantined() {
    let scenario = fifo_payments()
        .when_batch([payment("a", FailTemporarily), payment("a", FailTemporarily).retried_for(RETRY_WINDOW)])
        .then_verdicts(["transient", "held_back"]);
    assert!(scenario.quarantined().is_empty());
}

/// Its earlier deliveries were those of the record before it.
#[test]
fn a_record_is_retried_after_it_was_held_back_for_48_hours() {
    let last = |does| payment("a", does).retried_for(RETRY_WINDOW);
    let scenario = fifo_payments()
        .when_batch([last(FailTemporarily), last(FailTemporarily), last(Pay)])
        .then_verdicts(["transient", "transient", "held_back"])
        .then_retried([1, 2]);
    let reasons: Vec<_> = scenario.quarantined().iter().map(|message| message.reason).collect();
    assert_eq!(reasons, [Reason::Exhausted]);
}

#[test]
fn copies_of_an_event_in_two_groups_are_applied_once() {
    let copy = |group| payment("a", PaySlowly).id("1").group(group);
    let batch = [copy("1"), copy("2"), copy("1")];
    fifo_payments().when_batch(batch).then_retried([]).then_item("accounts", ["a"], paid(1));
}

#[tokio::test(start_paused = true)]
async fn records_without_a_group_or_a_queue_keep_their_order() {
    for changed in ["MessageGroupId", "eventSourceARN"] {
        for value in [json!(null), json!(""), json!(7), json!({})] {
            let record = |id: &str, does| {
                let arn = json!("arn:aws:sqs:eu-central-1:000000000000:q.fifo");
                let (group, arn) = if changed == "MessageGroupId" { (&value, &arn) } else { (&json!("A"), &value) };
                let body = event_json(id, "a", does);
                json!({"messageId": id, "body": body, "attributes": {"MessageGroupId": group}, "eventSourceARN": arn})
            };
            let mut batch = SqsBatch::fifo("q").raw(record("1", FailTemporarily)).raw(record("2", Pay));
            if changed == "eventSourceARN" {
                // The other records of the batch name the queue.
                batch = batch.record("3", &event_json("3", "b", Pay)).group("B");
            }
            assert_eq!(Function::new().invoke(&batch.to_json()).await.unwrap(), ["1", "2"], "{changed}: {value}");
        }
    }
}

#[test]
fn counters_are_compared_only_within_one_named_entity() {
    let event = |source: &str, subject: &str, sequence: u64, does| {
        let attributes = format!(r#""{source}","subject":"{subject}","sequence":"{sequence}""#);
        SqsMessage::body(event_json(&sequence.to_string(), "a", does).replace(r#""/test""#, &attributes)).group("g")
    };
    for (source, subject, second) in [("/b", "s", "held_back"), ("/a", "", "held_back"), ("/a", "s", "applied")] {
        fifo_payments()
            .when_batch([event("/a", subject, 9, FailTemporarily), event(source, subject, 2, Pay)])
            .then_verdicts(["transient", second]);
    }
}

/// It failed for 40 hours, and then the consumer was paused and repaired.
#[test]
fn a_record_that_outlasts_the_retry_window_in_a_pause_still_runs() {
    fifo_payments().when(payment("a", Pay).receive_count(192).retried_for(2 * RETRY_WINDOW)).then_applied();
}

#[test]
fn a_record_that_may_stop_the_process_makes_way_before_its_group_becomes_dead_letters() {
    let window = Duration::from_secs(8 * 3600);
    for (receive_count, first) in [(49, "transient"), (52, "applied"), (53, "transient")] {
        let record = || payment("a", Pay).receive_count(receive_count).retried_for(window);
        given()
            .fifo()
            .consumer(|kit| {
                builder(kit).retry_window(window).max_receive_count(53.try_into().unwrap()).on(handle).build()
            })
            .when_batch([record(), record()])
            .then_verdicts([first, "applied"])
            .then_retried([]);
    }
}
