//! Messages with several events: each event is counted, every delivery advances, and the message has one fate at a time.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use lambda_runtime::{Context, LambdaEvent, Service};
use oncebox::consumer::{Consumer, HandlerError, RecordResult, Verdict};
use oncebox::decode;
use oncebox::dynamodb::{Database, Store};
use oncebox::effect::Effects;
use oncebox::event::{Envelope, Message};
use oncebox::operations::{Quarantine, Summary};
use oncebox::quarantine::Reason;
use oncebox::time::Deadline;
use oncebox_testing::hook::{Hook, Hooked};
use oncebox_testing::{MemoryQueue, MemoryStore, Operation, SqsBatch, database};
use oncebox_tests::Capture;
use serde_json::json;
use serde_json::value::to_raw_value;
use tokio::time::{Instant, sleep};

/// The timeout of the starter's functions.
const TIMEOUT: Duration = Duration::from_secs(5);

/// DynamoDB with the latencies of `tests/sim/README.md`, which counts its requests.
#[derive(Debug)]
struct Slow(MemoryStore, Arc<AtomicUsize>);

impl Hook for Slow {
    fn inner(&self) -> &dyn Store {
        &self.0
    }

    fn around<'a, T: 'a>(
        &'a self,
        kind: Operation,
        send: impl FnOnce() -> BoxFuture<'a, T> + Send + 'a,
    ) -> BoxFuture<'a, T> {
        let millis = match kind {
            Operation::Get => 4,
            Operation::Put | Operation::Update => 6,
            Operation::Transact => 15,
            Operation::Scan | Operation::Query | Operation::DeleteBatch => panic!("no template allows {kind:?}"),
        };
        self.1.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move {
            sleep(Duration::from_millis(millis)).await;
            send().await
        })
    }
}

/// What the handler does with an event. Events without an entry succeed.
#[derive(Clone, Copy)]
enum Fails {
    Temporarily,
    Permanently,
    ByHanging,
}

#[derive(Default)]
struct Handler {
    failures: Vec<(&'static str, Fails)>,
    /// The ids of the events for which it has returned effects.
    succeeded: Vec<String>,
}

/// The consumer of a webhook, whose body is a list of ids. Ids that begin with `?` have a type without a handler.
struct Webhook {
    is_fifo: bool,
    memory: MemoryStore,
    database: Database,
    consumer: Consumer,
    queue: Arc<MemoryQueue>,
    handler: Arc<Mutex<Handler>>,
    requests: Arc<AtomicUsize>,
}

impl Webhook {
    fn new(is_fifo: bool, failures: &[(&'static str, Fails)]) -> Self {
        Self::with_quarantine("quarantine", is_fifo, failures)
    }

    fn with_quarantine(table: &str, is_fifo: bool, failures: &[(&'static str, Fails)]) -> Self {
        let (memory, requests, queue) = (MemoryStore::new(), Arc::default(), Arc::new(MemoryQueue::default()));
        let handler = Arc::new(Mutex::new(Handler { failures: failures.to_vec(), ..Handler::default() }));
        let shared = Arc::clone(&handler);
        let handle = move |id: Message<String>| {
            let mut handler = shared.lock().unwrap();
            let failure = handler.failures.iter().find(|(failing, _)| *failing == *id).map(|(_, how)| *how);
            handler.succeeded.extend(failure.is_none().then(|| id.to_string()));
            async move {
                match failure {
                    None => Ok(Effects::new()),
                    Some(Fails::Temporarily) => Err(HandlerError::transient("later")),
                    Some(Fails::Permanently) => Err(HandlerError::permanent("never")),
                    Some(Fails::ByHanging) => std::future::pending().await,
                }
            }
        };
        let decoder = decode::with(|message| {
            let event = |id: &str| Envelope::new("/mail", id, if id.starts_with('?') { "Other" } else { "Opened" }, id);
            Ok(message.body().split(' ').map(event).collect::<Result<Vec<_>, _>>()?)
        });
        let consumer = Consumer::new("mail", database(Hooked(Slow(memory.clone(), Arc::clone(&requests)))));
        let consumer = consumer.inbox("inbox").quarantine(table).queue(queue.clone()).decode(decoder);
        let consumer = consumer.on_type("Opened", handle).acknowledge_unhandled().build().unwrap();
        Self { is_fifo, database: database(memory.clone()), memory, consumer, queue, handler, requests }
    }

    async fn deliver(&self, body: &str, receive_count: u32) -> RecordResult {
        let batch = if self.is_fifo { SqsBatch::fifo("q") } else { SqsBatch::standard("q") };
        let batch = batch.record("m-1", body).group("g").receive_count(receive_count).to_json();
        self.consumer.process(&batch, Deadline::after(self.database.now(), TIMEOUT)).await.unwrap().remove(0)
    }

    /// Delivers a message as SQS does, until it leaves the queue or was delivered `limit` times.
    async fn deliveries(&self, body: &str, limit: u32) -> Vec<RecordResult> {
        let mut results = Vec::new();
        for receive_count in 1..=limit {
            results.push(self.deliver(body, receive_count).await);
            if !results.last().unwrap().is_retried() {
                break;
            }
            sleep(Duration::from_secs(self.queue.delays().last().unwrap().1.into())).await;
        }
        results
    }

    async fn quarantined(&self) -> Vec<Summary> {
        Quarantine::new(self.database.clone(), "quarantine").summaries(None, None).await.unwrap().entries
    }

    fn applied(&self) -> usize {
        self.memory.items("inbox").len()
    }
}

fn ids(count: usize) -> String {
    Vec::from_iter((0..count).map(|id| id.to_string())).join(" ")
}

fn verdicts(result: &RecordResult) -> Vec<&'static str> {
    result.events().map(|(_, verdict)| verdict.name()).collect()
}

/// Applies a message with this many events in order, and returns the requests that it needs.
async fn requests_for(events: usize, is_fifo: bool) -> usize {
    let (webhook, start) = (Webhook::new(is_fifo, &[]), Instant::now());
    let results = webhook.deliveries(&ids(events), 1000).await;
    assert_eq!(results.last().unwrap().verdict, Verdict::Applied);
    assert!(webhook.handler.lock().unwrap().succeeded.join(" ") == ids(events), "each ran once, in order");
    assert_eq!(results.iter().flat_map(verdicts).filter(|verdict| *verdict == "applied").count(), events);
    assert_eq!(webhook.applied(), events);
    let (requests, seconds) = (webhook.requests.load(Ordering::Relaxed), start.elapsed().as_secs());
    println!("{events} events, FIFO {is_fifo}: {} deliveries, {requests} requests, {seconds} s", results.len());
    assert!(seconds <= 7 * results.len() as u64, "a message that advances does not back off");
    requests
}

#[tokio::test(start_paused = true)]
async fn slow_a_long_message_finishes_on_both_kinds_of_queue() {
    for is_fifo in [false, true] {
        assert!(requests_for(2_000, is_fifo).await < 4_000);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_ten_times_the_events_take_about_ten_times_the_requests() {
    let times = oncebox_tests::case(4, 10);
    assert!(10 * requests_for(times * 2_000, false).await <= 11 * times * requests_for(2_000, false).await);
}

#[tokio::test(start_paused = true)]
async fn every_message_of_a_batch_advances_beside_a_long_one() {
    for is_fifo in [false, true] {
        let webhook = Webhook::new(is_fifo, &[]);
        let mut batch = if is_fifo { SqsBatch::fifo("q") } else { SqsBatch::standard("q") };
        for (name, events, receive_count) in [("a", 1_000, 1), ("b", 1_000, 2), ("c", 1_000, 3), ("d", 1, 4)] {
            let body = format!("{name}{}", ids(events).replace(' ', &format!(" {name}")));
            batch = batch.record(name, &body).group(name).receive_count(receive_count);
        }
        let deadline = Deadline::after(webhook.database.now(), TIMEOUT);
        let results = webhook.consumer.process(&batch.to_json(), deadline).await.unwrap();
        assert!(results.iter().all(|result| verdicts(result).contains(&"applied")), "FIFO {is_fifo}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_with_too_many_events_is_refused_at_once() {
    let webhook = Webhook::new(false, &[]);
    let result = webhook.deliver(&ids(50_001), 1).await;
    assert!(result.quarantined && result.verdict.error().unwrap().contains("at most 50000"), "{result:?}");
    assert_eq!((webhook.applied(), webhook.requests.load(Ordering::Relaxed)), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn an_event_that_hangs_does_not_keep_the_others_from_a_standard_queue() {
    let webhook = Webhook::new(false, &[("0", Fails::ByHanging), ("500", Fails::ByHanging)]);
    assert!(webhook.deliveries(&ids(1_000), 8).await.last().unwrap().is_retried());
    assert_eq!(webhook.applied(), 998);
}

#[tokio::test(start_paused = true)]
async fn slow_a_long_message_is_quarantined_after_its_last_event() {
    for is_fifo in [false, true] {
        let webhook = Webhook::new(is_fifo, &[("3", Fails::Permanently), ("400", Fails::Permanently)]);
        assert!(webhook.deliveries(&ids(1_000), 2).await.iter().all(RecordResult::is_retried));
        assert!(webhook.quarantined().await.is_empty());
        assert!(webhook.deliver(&ids(1_000), 3).await.is_retried());
        assert!(webhook.deliver(&ids(1_000), 4).await.quarantined);
        let [entry] = &webhook.quarantined().await[..] else { panic!("one entry") };
        assert_eq!((entry.event_key.as_deref(), webhook.applied()), (Some("/mail#3"), 998));
        assert!(entry.has_several_events() && entry.detail.contains("event 4, the first of 2 not done"), "{entry:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_a_long_message_is_quarantined_before_its_deliveries_end() {
    let webhook = Webhook::new(false, &[]);
    assert!(webhook.deliver(&ids(1_000), 1000).await.quarantined);
    assert_eq!(webhook.quarantined().await[0].reason, Some(Reason::Exhausted));
}

#[tokio::test(start_paused = true)]
async fn a_message_is_in_the_queue_or_in_quarantine() {
    for is_fifo in [false, true] {
        let webhook = Webhook::new(is_fifo, &[("a", Fails::Permanently), ("b", Fails::Temporarily)]);
        assert!(webhook.deliver("a b", 1).await.is_retried());
        assert!(webhook.quarantined().await.is_empty());

        webhook.handler.lock().unwrap().failures.pop();
        assert!(webhook.deliver("a b", 2).await.quarantined);
        assert_eq!((webhook.quarantined().await.len(), webhook.applied()), (1, 1));

        // The response to Lambda was lost, and the handler would now accept the event.
        webhook.handler.lock().unwrap().failures.pop();
        assert_eq!(webhook.deliver("a b", 3).await.verdict, Verdict::AlreadyQuarantined);
        assert_eq!(webhook.applied(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_stays_in_the_queue_if_its_quarantine_fails() {
    for is_fifo in [false, true] {
        let webhook = Webhook::with_quarantine("missing", is_fifo, &[("a", Fails::Permanently)]);
        let result = webhook.deliver("a b", 1).await;
        assert_eq!((result.is_retried(), result.quarantined, webhook.applied()), (true, false, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn each_event_is_counted_and_predicted() {
    let (logs, _guard) = Capture::start("off");
    let (webhook, body) = (Webhook::new(false, &[("c", Fails::Permanently)]), "a ?1 b a ?2 c");
    let request = to_raw_value(&json!({"dry_run": [body]})).unwrap();
    let response = webhook.consumer.clone().into_service().call(LambdaEvent::new(request, Context::default()));
    let events = json!({"applied": 2, "duplicate": 1, "permanent": 1, "unhandled": 2});
    let answer = json!({"verdict": "permanent", "error": "never", "events": events});
    assert_eq!(json!(response.await.unwrap()), json!({"dry_run": [answer]}));

    let result = webhook.deliver(body, 1).await;
    assert_eq!(verdicts(&result), ["applied", "unhandled", "applied", "duplicate", "unhandled", "permanent"]);
    let line = logs.with_message("batch done").remove(0);
    let names = ["BatchSize", "Applied", "Duplicate", "Unhandled", "Permanent", "Quarantined"];
    assert_eq!(names.map(|name| line[name].as_u64().unwrap()), [1, 2, 1, 2, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn the_dry_run_of_a_long_message_needs_one_invocation() {
    let webhook = Webhook::new(false, &[]);
    let deadline = Deadline::after(webhook.database.now(), TIMEOUT);
    assert_eq!(webhook.consumer.dry_run([&*ids(2_000)], deadline).await, [Verdict::Applied]);
}
