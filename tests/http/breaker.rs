//! The circuit breaker, the rate limit, and a deadline that is earlier than the function's.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{self, BoxFuture};
use lambda_runtime::{Context, LambdaEvent};
use oncebox::call::{CallError, ClientCall};
use oncebox::config::Reader;
use oncebox::consumer::{Builder, Config, Consumer, HandlerError, Verdict};
use oncebox::dynamodb::Database;
use oncebox::event::Message;
use oncebox::http::{HttpCall, Method, OnUnknown, Provider, Request, Response, Transport, TransportError};
use oncebox::time::Deadline;
use oncebox_testing::{Fault, MemoryStore, Operation, ScriptedStore, SqsBatch, database};
use oncebox_tests::{Capture, Paid};
use serde_json::json;
use serde_json::value::RawValue;
use tokio::time::{Instant, sleep};
use tower::{ServiceBuilder, ServiceExt};

const MINUTE: Duration = Duration::from_secs(60);
const KEY_LIFETIME: Duration = Duration::from_secs(2 * 3600);

#[derive(Debug, Clone, Copy, Default)]
enum Health {
    #[default]
    Up,
    Refuses,
    Responds(u16),
    Hangs,
}

/// Two providers, of which only `mail.test` fails. Requests for accounts with `bad` or `stuck` in their name always do.
#[derive(Debug, Default)]
struct Providers {
    health: Mutex<Health>,
    requests: Mutex<Vec<Instant>>,
}

impl Transport for Providers {
    fn send(&self, request: reqwest::Request, _: usize) -> BoxFuture<'_, Result<Response, TransportError>> {
        self.requests.lock().unwrap().push(Instant::now());
        let health = match request.url().as_str() {
            url if url.contains("bad") => Health::Responds(500),
            url if url.contains("stuck") => Health::Hangs,
            url if url.contains("mail.test") => *self.health.lock().unwrap(),
            _ => Health::Up,
        };
        Box::pin(async move {
            sleep(Duration::from_millis(100)).await;
            match health {
                Health::Up => Ok(Response::new(200, "")),
                Health::Refuses => Err(TransportError::NotSent("refused".into())),
                Health::Responds(status) => Ok(Response::new(status, "")),
                Health::Hangs => future::pending().await,
            }
        })
    }
}

/// The account names the call: `key…` has an idempotency key, and `sms…` goes to the other provider.
async fn call(event: Message<Paid>) -> Result<HttpCall, HandlerError> {
    let request = Request::with_encoded_path(Method::POST, format!("/{}", event.account));
    Ok(match &event.account {
        account if account.starts_with("key") => HttpCall::idempotent(request, KEY_LIFETIME),
        account if account.starts_with("sms") => {
            HttpCall::not_idempotent(request, OnUnknown::Quarantine).provider("sms")
        }
        _ => HttpCall::not_idempotent(request, OnUnknown::Quarantine),
    })
}

struct Process {
    providers: Arc<Providers>,
    memory: MemoryStore,
    store: ScriptedStore,
    database: Database,
    consumer: Consumer,
}

impl Process {
    fn new() -> Self {
        Self::with(|builder| builder)
    }

    fn with(settings: impl FnOnce(Builder) -> Builder) -> Self {
        let (providers, memory) = (Arc::new(Providers::default()), MemoryStore::new());
        let store = ScriptedStore::new(memory.clone());
        let database = database(store.clone());
        let provider = |url| Provider::new("pending-calls", url, providers.clone()).unwrap();
        let builder = Consumer::new("mail", database.clone()).on(call);
        let builder = builder.http(provider("https://mail.test")).http(provider("https://sms.test").named("sms"));
        let consumer = settings(builder).inbox("inbox").quarantine("quarantine").build().unwrap();
        Self { providers, memory, store, database, consumer }
    }

    fn set(&self, health: Health) {
        *self.providers.health.lock().unwrap() = health;
    }

    fn requests(&self) -> usize {
        self.providers.requests.lock().unwrap().len()
    }

    /// Delivers one batch, and returns the names of its verdicts, with `open` for those of the breaker.
    async fn deliver(&self, accounts: &[impl AsRef<str>], receive_count: u32) -> Vec<&'static str> {
        let add = |batch: SqsBatch, account: &str| batch.record(account, &event(account)).receive_count(receive_count);
        let batch = accounts.iter().map(AsRef::as_ref).fold(SqsBatch::standard("queue"), add).to_json();
        let results = self.consumer.process(&batch, Deadline::after(self.database.now(), MINUTE)).await.unwrap();
        let is_open = |verdict: &Verdict| verdict.error().is_some_and(|error| error.contains("circuit breaker"));
        results.iter().map(|result| if is_open(&result.verdict) { "open" } else { result.verdict.name() }).collect()
    }

    /// Opens the breaker with three calls, whose accounts are `kind` and a number.
    async fn fail(&self, kind: &str, health: Health) {
        self.set(health);
        for account in accounts(kind, 3) {
            assert_ne!(self.deliver(&[account], 1).await, ["open"]);
        }
    }
}

fn event(account: &str) -> String {
    json!({"specversion": "1.0", "id": account, "source": "/test", "type": "Paid", "data": {"account": account}})
        .to_string()
}

fn accounts(kind: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{kind}{number}")).collect()
}

fn count(verdicts: &[&str], name: &str) -> usize {
    verdicts.iter().filter(|verdict| **verdict == name).count()
}

fn config(name: &'static str, value: &'static str) -> Result<Config, String> {
    let mut reader = Reader::new(move |asked| match asked {
        "QUARANTINE_TABLE" => Some("quarantine".to_owned()),
        "MAX_RECEIVE_COUNT" => Some("300".to_owned()),
        _ => (asked == name).then(|| value.to_owned()),
    });
    let config = Config::without_inbox(&mut reader);
    reader.finish(config).map_err(|error| error.to_string())
}

#[tokio::test(start_paused = true)]
async fn after_three_failures_an_event_is_retried_without_a_request_or_a_pending_call() {
    for health in [Health::Hangs, Health::Refuses, Health::Responds(500), Health::Responds(401)] {
        for kind in ["mail", "key"] {
            let process = Process::new();
            process.fail(kind, health).await;
            let (pending, late) = (process.memory.items("pending-calls").len(), [format!("{kind}-late")]);
            assert_eq!(process.deliver(&late, 1).await, ["open"], "{health:?} {kind}");
            assert_eq!((process.requests(), process.memory.items("pending-calls").len()), (3, pending));

            process.set(Health::Up);
            sleep(2 * MINUTE).await;
            assert_eq!(process.deliver(&late, 2).await, ["applied"], "{health:?} {kind}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn one_call_of_a_batch_probes_and_the_others_follow_its_result() {
    let process = Process::new();
    process.fail("key", Health::Hangs).await;
    sleep(2 * MINUTE).await;
    let batch = accounts("key-late", 10);
    assert_eq!((count(&process.deliver(&batch, 1).await, "open"), process.requests()), (9, 4));

    process.set(Health::Up);
    sleep(2 * MINUTE).await;
    let start = Instant::now();
    assert_eq!(process.deliver(&batch, 2).await, ["applied"; 10]);
    assert!(start.elapsed() < Duration::from_millis(300));
}

#[tokio::test(start_paused = true)]
async fn a_probe_that_sends_no_request_leaves_its_turn_to_the_next_call() {
    let process = Process::new();
    assert_eq!(process.deliver(&["done"], 1).await, ["applied"]);
    process.fail("mail", Health::Refuses).await;
    process.set(Health::Up);
    sleep(MINUTE).await;
    assert_eq!(process.deliver(&["done", "next"], 1).await, ["duplicate", "applied"]);
}

#[tokio::test(start_paused = true)]
async fn a_new_process_does_not_lose_its_whole_batch() {
    let process = Process::new();
    process.set(Health::Hangs);
    let verdicts = process.deliver(&accounts("mail", 10), 1).await;
    assert_eq!((count(&verdicts, "unknown"), count(&verdicts, "open")), (3, 7));

    // These messages have been retried for an hour.
    let process = Process::new();
    process.set(Health::Hangs);
    assert_eq!(count(&process.deliver(&accounts("mail", 10), 13).await, "unknown"), 1);
    sleep(10 * MINUTE).await;
    assert_eq!(process.deliver(&["later"], 1).await, ["open"]);
}

#[tokio::test(start_paused = true)]
async fn a_call_with_a_key_finds_the_recovery_for_those_without() {
    let process = Process::new();
    process.set(Health::Responds(500));
    for account in accounts("mail", 6) {
        sleep(5 * MINUTE).await;
        assert_eq!(process.deliver(&[account], 1).await, ["unknown"]);
    }
    process.set(Health::Up);
    sleep(MINUTE).await;
    for (account, verdict) in [("first", "open"), ("key", "applied"), ("second", "applied")] {
        assert_eq!(process.deliver(&[account], 1).await, [verdict]);
    }
}

#[tokio::test(start_paused = true)]
async fn requests_that_always_fail_do_not_block_the_others() {
    let process = Process::new();
    // They time out after their healthy neighbour has finished.
    process.deliver(&["key-stuck0", "key-stuck1", "key-stuck2", "key-good"], 1).await;
    assert_eq!(process.deliver(&["first"], 1).await, ["applied"]);

    for receive_count in 2..10 {
        let verdicts = process.deliver(&accounts("key-stuck", 3), receive_count).await;
        assert_eq!(verdicts, ["transient"; 3]);
        assert_eq!(process.deliver(&["key-bad"], 1).await, ["transient"]);
    }
    assert_eq!(process.deliver(&["second"], 1).await, ["applied"]);
}

#[tokio::test(start_paused = true)]
async fn a_provider_that_fails_a_share_of_its_requests_gets_the_others() {
    for (health, percent) in
        [(Health::Responds(500), 20), (Health::Responds(500), 50), (Health::Refuses, 20), (Health::Hangs, 20)]
    {
        let (process, mut random) = (Process::new(), fastrand::Rng::with_seed(1));
        assert_eq!(process.deliver(&["first"], 1).await, ["applied"]);
        for account in accounts("mail", 200) {
            process.set(if random.u8(..100) < percent { health } else { Health::Up });
            assert_ne!(process.deliver(&[&account], 1).await, ["open"], "{health:?} {percent} {account}");
        }
        // An outage still opens the breaker.
        process.set(health);
        let requests = process.requests();
        for account in accounts("later", 40) {
            process.deliver(&[account], 1).await;
        }
        assert!(process.requests() - requests <= if percent == 20 { 15 } else { 24 }, "{health:?} {percent}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_operation_that_fails_does_not_hold_back_one_that_works() {
    let process = Process::new();
    assert_eq!(process.deliver(&["mail?1"], 1).await, ["applied"]);
    assert_eq!(process.deliver(&accounts("bad?", 10), 1).await, ["unknown"; 10]);
    assert_eq!(process.deliver(&["bad?10"], 1).await, ["open"]);
    assert_eq!(process.deliver(&["mail?2"], 1).await, ["applied"]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_of_quick_failures_does_not_cause_the_longest_pause() {
    let process = Process::new();
    assert_eq!(process.deliver(&["first"], 1).await, ["applied"]);
    assert_eq!(process.deliver(&accounts("bad", 10), 1).await, ["unknown"; 10]);
    sleep(MINUTE).await;
    assert_eq!(process.deliver(&["second"], 1).await, ["applied"]);
}

#[tokio::test(start_paused = true)]
async fn a_provider_that_rejects_requests_is_not_down() {
    let process = Process::new();
    process.fail("mail", Health::Responds(400)).await;
    assert_eq!(process.deliver(&["next"], 1).await, ["permanent"]);
}

#[tokio::test(start_paused = true)]
async fn a_provider_that_hangs_does_not_delay_another_one() {
    let process = Process::new();
    process.fail("mail", Health::Hangs).await;
    let start = Instant::now();
    assert_eq!(process.deliver(&["late", "sms"], 1).await, ["open", "applied"]);
    assert!(start.elapsed() < Duration::from_millis(200));
}

#[tokio::test(start_paused = true)]
async fn a_started_call_is_sent_before_its_key_expires() {
    let process = Process::new();
    process.fail("key", Health::Hangs).await;
    assert_eq!(process.deliver(&["key0"], 2).await, ["open"]);

    sleep(KEY_LIFETIME - 20 * MINUTE).await;
    assert_eq!(process.deliver(&["key-probe"], 1).await, ["transient"]);
    process.set(Health::Up);
    assert_eq!(process.deliver(&["key-new"], 1).await, ["open"]);
    assert_eq!(process.deliver(&["key0"], 3).await, ["applied"]);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_needs_no_request_gets_its_verdict_while_the_breaker_is_open() {
    let process = Process::new();
    process.store.on(Operation::Transact, Fault::Pass);
    (0..4).for_each(|_| _ = process.store.on(Operation::Transact, Fault::Throttled));
    let first = process.deliver(&["answered"], 1).await;
    assert_eq!((first, process.store.unused()), (vec!["transient"], 0));

    process.fail("mail", Health::Hangs).await;
    assert_eq!(process.deliver(&["answered", "mail0", "new"], 2).await, ["applied", "unknown", "open"]);
    assert_eq!(process.requests(), 4);
}

#[tokio::test(start_paused = true)]
async fn each_provider_of_client_calls_has_a_breaker() {
    let handler = |event: Message<Paid>| {
        let provider = event.account.trim_end_matches(char::is_numeric).to_owned();
        let result = if provider == "down" { Err(CallError::unknown("no response")) } else { Ok(()) };
        future::ready(Ok::<_, HandlerError>(ClientCall::not_idempotent(provider, OnUnknown::Quarantine, || async {
            result
        })))
    };
    let process = Process::new();
    let builder = Consumer::new("mail", process.database.clone()).inbox("inbox").pending_calls("pending-calls");
    let process = Process { consumer: builder.on(handler).build().unwrap(), ..process };
    process.fail("down", Health::Up).await;
    assert_eq!(process.deliver(&["down9", "up"], 1).await, ["open", "applied"]);
}

#[tokio::test(start_paused = true)]
async fn an_open_breaker_is_logged_and_counted() {
    let (log, _guard) = Capture::start("info");
    let process = Process::new();
    process.fail("mail", Health::Refuses).await;
    assert!(log.text().contains("the circuit breaker opened") && !log.text().contains("CircuitOpen"));
    process.deliver(&["a", "b"], 1).await;
    assert!(log.text().contains(r#""CircuitOpen":2"#), "{}", log.text());

    process.set(Health::Up);
    sleep(MINUTE).await;
    process.deliver(&["a"], 2).await;
    assert!(log.text().contains("the circuit breaker closed"));
}

#[tokio::test(start_paused = true)]
async fn the_breaker_can_be_turned_off() {
    let off = config("CIRCUIT_BREAKER", "off").unwrap();
    for process in
        [Process::with(|builder| builder.circuit_breaker(false)), Process::with(|builder| builder.config(&off))]
    {
        process.fail("mail", Health::Hangs).await;
        assert_eq!(process.deliver(&["a", "b"], 1).await, ["unknown"; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn calls_to_each_provider_keep_their_distance() {
    let limit = config("CALLS_PER_SECOND", "0.5").unwrap();
    for process in
        [Process::with(|builder| builder.calls_per_second(0.5)), Process::with(|builder| builder.config(&limit))]
    {
        let start = Instant::now();
        assert_eq!(process.deliver(&["a", "b", "sms"], 1).await, ["applied"; 3]);
        assert_eq!(process.deliver(&["key"], 1).await, ["applied"]);
        let times = process.providers.requests.lock().unwrap().clone();
        assert_eq!(times.iter().map(|time| (*time - start).as_secs()).collect::<Vec<_>>(), [0, 0, 2, 4]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_whose_turn_is_too_late_leaves_nothing_behind() {
    let process = Process::with(|builder| builder.calls_per_second(0.1));
    let verdicts = process.deliver(&accounts("mail", 10), 1).await;
    assert_eq!((count(&verdicts, "applied"), count(&verdicts, "not_started")), (5, 5));
    assert_eq!((process.requests(), process.memory.items("pending-calls").len()), (5, 0));
}

#[test]
fn an_invalid_rate_is_an_error_at_startup() {
    for value in ["0", "-1", "0.01", "NaN", "inf", "5/s", "1,5"] {
        let error = config("CALLS_PER_SECOND", value).unwrap_err();
        assert!(error.contains("CALLS_PER_SECOND is invalid: use a number from 0.1"), "{value}: {error}");
    }
    let provider = Provider::new("pending-calls", "https://mail.test", Arc::new(Providers::default())).unwrap();
    let builder = Consumer::new("mail", database(MemoryStore::new())).inbox("inbox").http(provider).on(call);
    assert!(builder.calls_per_second(0.0).build().unwrap_err().to_string().contains("invalid calls_per_second"));
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_knows_the_timeout_of_a_layer_is_not_cut_off() {
    let timeout = Duration::from_secs(8);
    for (told, responds) in [(timeout, true), (Duration::MAX, false)] {
        let process = Process::new();
        let records = [("0", "stuck"), ("1", "key")].map(|(id, name)| json!({"messageId": id, "body": event(name)}));
        let mut context = Context::default();
        context.deadline = (process.database.now() + MINUTE).as_millisecond().try_into().unwrap();
        let payload = RawValue::from_string(json!({"Records": records}).to_string()).unwrap();
        let service = ServiceBuilder::new().timeout(timeout).service(process.consumer.into_service().timeout(told));
        assert_eq!(service.oneshot(LambdaEvent::new(payload, context)).await.is_ok(), responds);
    }
}
