//! How long SQS waits before it delivers a failed message again.

use std::collections::BTreeMap;
use std::error::Error;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use oncebox::consumer::{Consumer, Queue};
use oncebox_testing::{MemoryQueue, Scenario, SqsBatch, SqsMessage};
use serde_json::json;

use crate::fixture::Does::{FailPermanently, FailTemporarily, Pay, PaySlowly};
use crate::fixture::{Function, builder, elapsed, event_json, given, handle, payment, payments};

/// A consumer of payments, and its delays by receipt handle.
fn payments_with_delays(is_fifo: bool) -> (Scenario<Consumer>, MemoryQueue) {
    // The delays are random, but the same in every run.
    fastrand::seed(1);
    let queue = MemoryQueue::default();
    let given = if is_fifo { given().fifo() } else { given() };
    let scenario = given.consumer(|kit| builder(kit).queue(Arc::new(queue.clone())).on(handle).build());
    (scenario, queue)
}

/// Returns the last delay of each message, in the order of the batch.
fn seconds(queue: &MemoryQueue) -> Vec<u32> {
    let number = |handle: String| handle.rsplit('-').next().unwrap().parse::<u32>().unwrap();
    let delays = queue.delays().into_iter().map(|(handle, seconds)| (number(handle), seconds));
    delays.collect::<BTreeMap<_, _>>().into_values().collect()
}

fn failing(receive_count: u32) -> SqsMessage {
    payment("a", FailTemporarily).receive_count(receive_count)
}

#[test]
fn only_failed_messages_are_delayed() {
    let (scenario, queue) = payments_with_delays(false);
    let copy = || payment("a", Pay).id("1");
    scenario
        .when_batch([copy(), copy(), payment("a", FailPermanently), failing(1), SqsMessage::body("")])
        .then_verdicts(["applied", "duplicate", "permanent", "transient", "malformed"]);
    assert_eq!(queue.delays().len(), 1);
    assert_eq!(queue.delays()[0].0, "receipt-of-m-4");
}

#[test]
fn a_delay_grows_with_the_deliveries_but_not_with_the_timeout() {
    for (receive_count, seconds) in [(1, 10..=10), (6, 48..=64), (2_000_000_000, 675..=900)] {
        let (scenario, queue) = payments_with_delays(false);
        scenario.timeout(Duration::from_millis(29_100)).when_batch((0..100).map(|_| failing(receive_count)));
        let delays = self::seconds(&queue);
        assert!(delays.iter().all(|delay| seconds.contains(delay)), "{delays:?}");
    }
}

/// A message that stops the process again and again must not be delivered at once each time.
#[test]
fn the_delay_of_a_redelivered_message_is_set_before_it_runs() {
    let (scenario, queue) = payments_with_delays(false);
    scenario.when_batch([payment("a", Pay), payment("b", Pay).receive_count(9)]).then_verdicts(["applied", "applied"]);
    // While the other message runs, and then while it runs itself.
    let changes = queue.delays();
    assert!(changes.len() == 2 && changes.iter().all(|(handle, _)| handle == "receipt-of-m-2"), "{changes:?}");
    assert!(changes[0].1 <= 10 && (384..=512).contains(&changes[1].1), "{changes:?}");
}

#[test]
fn processed_messages_are_deleted_before_a_redelivered_one_runs() {
    let (scenario, queue) = payments_with_delays(false);
    scenario.when_batch([
        payment("a", Pay),
        failing(1),
        payment("b", FailPermanently).receive_count(3),
        payment("b", Pay).receive_count(3),
    ]);
    // The last one and the failed one are left to Lambda.
    assert_eq!(queue.deleted(), ["receipt-of-m-1", "receipt-of-m-3"]);
}

#[test]
fn the_message_with_the_longest_delays_runs_last() {
    let (scenario, queue) = payments_with_delays(false);
    let stopped = |count, seconds| payment("a", Pay).receive_count(count).retried_for(Duration::from_secs(seconds));
    scenario.when_batch([stopped(4, 60), stopped(8, 45), stopped(3, 60)]);
    assert_eq!(queue.deleted(), ["receipt-of-m-2", "receipt-of-m-1"]);
}

#[test]
fn redelivered_messages_run_together_after_new_ones_except_on_a_few_deliveries() {
    for (receive_count, millis) in [(2, 200), (3, 1_100), (4, 1_100), (5, 200), (15, 200), (16, 1_100)] {
        let redelivered = (0..10).map(|_| payment("a", PaySlowly).receive_count(receive_count));
        let scenario = payments()
            .when(payment("c", Pay))
            .when_batch(redelivered.chain([payment("b", PaySlowly)]))
            .then_retried([]);
        assert_eq!(elapsed(&scenario).as_millis(), millis, "delivery {receive_count}");
    }
}

#[test]
fn a_new_process_runs_a_message_alone_and_last_from_its_third_delivery() {
    for receive_count in 3..=17 {
        let (scenario, queue) = payments_with_delays(false);
        let batch = [receive_count, receive_count, 2, 2, 1].map(|count| payment("a", Pay).receive_count(count));
        scenario.when_batch(batch).then_retried([]);
        assert_eq!(queue.deleted(), [5, 3, 4, 1].map(|number| format!("receipt-of-m-{number}")), "{receive_count}");
    }
}

#[test]
fn a_message_without_time_waits_only_if_others_failed() {
    let slow = |does| (0..20).map(move |_| payment("a", does).receive_count(4));
    let batch = |first| std::iter::once(first).chain(slow(PaySlowly));
    let (scenario, queue) = payments_with_delays(false);
    scenario.timeout(Duration::from_secs(1)).when_batch(batch(payment("a", Pay)));
    assert!(seconds(&queue).ends_with(&[1, 1, 1]));
    let (scenario, queue) = payments_with_delays(false);
    scenario.timeout(Duration::from_secs(1)).when_batch(batch(payment("a", FailTemporarily)));
    assert!(seconds(&queue).iter().rev().take(10).all(|delay| *delay > 10));
}

#[test]
fn a_message_that_never_gets_time_is_delivered_less_often_unless_its_like_advance() {
    for (receive_count_of_others, expected) in [(3, 675..=900), (15, 1..=1)] {
        let (scenario, queue) = payments_with_delays(false);
        let others = (0..20).map(|_| payment("a", PaySlowly).receive_count(receive_count_of_others));
        let last = payment("a", PaySlowly).receive_count(15).retried_for(Duration::from_secs(3600));
        scenario.timeout(Duration::from_secs(1)).when_batch(others.chain([last]));
        assert!(expected.contains(seconds(&queue).last().unwrap()), "{:?}", seconds(&queue));
    }
}

#[test]
fn a_queue_that_does_not_respond_is_not_asked_again() {
    let scenario = given().consumer(|kit| builder(kit).queue(Arc::new(Broken::Hangs)).on(handle).build());
    let scenario = scenario
        .timeout(Duration::from_secs(5))
        .when_batch((0..10).map(|_| payment("a", Pay).receive_count(3)))
        .then_verdicts(["applied"; 10]);
    // A call can still start after this time.
    assert!(elapsed(&scenario) < Duration::from_millis(700));
}

#[test]
fn a_delay_is_shorter_than_the_12_hours_of_sqs() {
    let (scenario, queue) = payments_with_delays(false);
    scenario.timeout(Duration::from_secs(20 * 3600)).when(failing(1));
    assert!(seconds(&queue)[0] < 12 * 3600);
}

#[test]
fn a_message_that_was_not_started_is_delivered_again_at_once() {
    payments()
        .timeout(Duration::from_millis(150))
        .when(payment("a", Pay).receive_count(4))
        .then_verdicts(["not_started"])
        .then_retry_delay(1..=1);
}

#[test]
fn a_fifo_group_waits_as_long_as_its_first_failed_message() {
    // Messages without a group are one group.
    for group in ["A", ""] {
        let (scenario, queue) = payments_with_delays(true);
        scenario.when_batch([
            failing(9).group(group),
            failing(9).group("B"),
            payment("a", Pay).group(group),
            failing(12).group(group),
        ]);
        let delays = seconds(&queue);
        assert_eq!((delays[2], delays[3]), (delays[0], delays[0]), "{delays:?}");
        assert_ne!(delays[0], delays[1], "{delays:?}");
    }
}

#[derive(Debug, Clone)]
enum Broken {
    Fails(Arc<Mutex<Vec<usize>>>),
    Panics,
    Hangs,
    Crawls(MemoryQueue),
}

impl Queue for Broken {
    fn delay<'a>(
        &'a self,
        queue_arn: &'a str,
        entries: &'a [(String, u32)],
    ) -> BoxFuture<'a, Result<(), Box<dyn Error + Send + Sync>>> {
        Box::pin(async move {
            match self {
                Self::Fails(sizes) => sizes.lock().unwrap().push(entries.len()),
                Self::Panics => panic!("on purpose"),
                Self::Hangs => pending().await,
                Self::Crawls(queue) => {
                    tokio::time::sleep(Duration::from_millis(700)).await;
                    return queue.delay(queue_arn, entries).await;
                }
            }
            Err("scripted by the test".into())
        })
    }

    fn delete<'a>(
        &'a self,
        _queue_arn: &'a str,
        _receipt_handles: &'a [String],
    ) -> BoxFuture<'a, Result<(), Box<dyn Error + Send + Sync>>> {
        Box::pin(async { Err("scripted by the test".into()) })
    }
}

#[test]
fn the_response_does_not_depend_on_the_delay() {
    for broken in [Broken::Fails(Arc::default()), Broken::Panics, Broken::Hangs] {
        let scenario = given().consumer(|kit| builder(kit).queue(Arc::new(broken.clone())).on(handle).build());
        let scenario = scenario.when_batch([payment("a", Pay), payment("a", FailTemporarily)]).then_retried([1]);
        assert!(elapsed(&scenario) < Duration::from_secs(10), "{broken:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_has_at_most_10_messages_with_a_receipt_handle() {
    let sizes = Arc::new(Mutex::new(Vec::new()));
    let queue = Arc::new(Broken::Fails(Arc::clone(&sizes)));
    let function = Function::with(|builder| builder.queue(queue));
    let body = |id: usize| event_json(&id.to_string(), "a", FailTemporarily);
    let batch = (0..23).fold(SqsBatch::standard("q"), |batch, id| batch.record(&id.to_string(), &body(id)));
    let handles = [json!(null), json!(""), json!(7)].into_iter().zip(23..);
    let batch = handles.fold(batch, |batch, (handle, id)| {
        batch.raw(json!({"messageId": id.to_string(), "receiptHandle": handle, "body": body(id)}))
    });
    assert_eq!(function.invoke(&batch.to_json()).await.unwrap().len(), 26);
    let mut sizes = sizes.lock().unwrap().clone();
    sizes.sort_unstable();
    assert_eq!(sizes, [3, 10, 10]);
}

#[test]
fn a_new_message_returns_soon_if_one_that_runs_before_it_stops_the_process() {
    let (scenario, queue) = payments_with_delays(false);
    let after_slow_batch = scenario.timeout(Duration::from_millis(500)).when(payment("c", PaySlowly));
    after_slow_batch.when_batch([payment("a", Pay), payment("b", Pay).receive_count(8)]);
    assert!(matches!(seconds(&queue)[..], [..=10, (192..)]), "{:?}", queue.delays());
}

#[test]
fn a_queue_that_is_too_slow_during_the_batch_still_gets_the_final_delay() {
    let queue = MemoryQueue::default();
    let scenario =
        given().consumer(|kit| builder(kit).queue(Arc::new(Broken::Crawls(queue.clone()))).on(handle).build());
    scenario.timeout(Duration::from_secs(5)).when(failing(12));
    assert!(matches!(queue.delays()[..], [(_, 675..=900)]), "{:?}", queue.delays());
}

#[test]
fn a_batch_of_one_second_is_slow_only_for_a_consumer_that_makes_calls() {
    for (makes_calls, first) in [(false, "receipt-of-m-11"), (true, "receipt-of-m-12")] {
        let queue = MemoryQueue::default();
        given()
            .consumer(|kit| {
                let builder = builder(kit).queue(Arc::new(queue.clone())).on(handle);
                if makes_calls { builder.pending_calls("pending-calls").build() } else { builder.build() }
            })
            .timeout(Duration::from_secs(30))
            .when_batch((0..10).map(|_| payment("a", PaySlowly).receive_count(3)))
            .wait(Duration::from_secs(60))
            .when_batch([payment("a", Pay), payment("b", Pay).receive_count(8)]);
        assert_eq!(queue.deleted().last().unwrap(), first);
    }
}

#[test]
fn a_fifo_group_that_fails_once_waits_for_seconds_also_with_a_long_timeout() {
    for seconds in [30, 300, 900] {
        let scenario = given().fifo().consumer(crate::fixture::payment_consumer).timeout(Duration::from_secs(seconds));
        scenario.when_batch([failing(1), payment("a", Pay)]).then_retry_delay(10..=10);
    }
}

#[test]
fn a_process_spends_little_of_its_time_on_running_messages_alone() {
    for receive_count in [3, 4, 8, 16] {
        let batch = || ["a", "b", "c"].map(|account| payment(account, PaySlowly).receive_count(receive_count));
        let (mut scenario, queue) = payments_with_delays(false);
        for _ in 0..20 {
            scenario = scenario.when_batch(batch()).then_retried([]);
        }
        // One batch takes 300 ms, and the others 100 ms.
        assert_eq!(crate::fixture::elapsed(&scenario).as_millis() / 100, 3 + 19, "{receive_count}");
        // If one of them had stopped the process, they would have returned at different times.
        let mut last: Vec<_> = seconds(&queue).into_iter().rev().take(12).collect();
        last.dedup();
        assert!(last.len() > 4, "{last:?}");
    }
}
