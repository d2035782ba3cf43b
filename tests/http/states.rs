//! A call that may have been sent is never forgotten, and its effects belong to its operation.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use oncebox::call::{CallError, ClientCall};
use oncebox::consumer::{Builder, Consumer, HandlerError, Verdict};
use oncebox::dynamodb::Database;
use oncebox::effect::Effects;
use oncebox::event::Message;
use oncebox::http::{HttpCall, Method, OnUnknown, Request, Response};
use oncebox::operations::{
    Advice, CallState, Entry, PendingCall, PendingCallError, PendingCalls, Quarantine, Resolution,
};
use oncebox::time::Deadline;
use oncebox_testing::{MemoryStore, ProviderResult, ScriptedTransport, database, text};
use oncebox_tests::Paid;

use crate::consumer::{EVENT, KEY_LIFETIME, batch, provider};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Key {
    Sent,
    None(OnUnknown),
}

/// How the handler makes its call.
#[derive(Debug, Clone, Copy)]
struct Kind {
    is_http: bool,
    key: Key,
    has_format_1: bool,
}

/// The part of a handler that a read or a deployment can change.
#[derive(Debug, Clone)]
struct Version {
    url: &'static str,
    method: Method,
    path: &'static str,
    name: Option<&'static str>,
    books: Books,
}

#[derive(Debug, Clone, Copy)]
enum Books {
    Capture,
    Void,
    /// The effects of a capture, which fail.
    Failure(fn() -> HandlerError),
}

const CAPTURE: Version =
    Version { url: "https://pay.test/v1", method: Method::POST, path: "/captures", name: None, books: Books::Capture };

fn kinds() -> impl Iterator<Item = Kind> {
    let keys = [Key::Sent, Key::None(OnUnknown::Quarantine), Key::None(OnUnknown::SendAgain)];
    let ways = [(true, false), (false, false), (true, true), (false, true)];
    ways.into_iter().flat_map(move |(is_http, has_format_1)| keys.map(|key| Kind { is_http, key, has_format_1 }))
}

/// A client library, which returns the scripted errors first.
#[derive(Clone, Default)]
struct Client {
    errors: Arc<Mutex<VecDeque<CallError>>>,
    keys: Arc<Mutex<Vec<Option<String>>>>,
}

impl Client {
    async fn send(self, key: Option<String>) -> Result<(), CallError> {
        self.keys.lock().unwrap().push(key);
        self.errors.lock().unwrap().pop_front().map_or(Ok(()), Err)
    }

    fn call(self, key: Key) -> ClientCall {
        match key {
            Key::Sent => {
                ClientCall::idempotent("cards", KEY_LIFETIME, "secret".to_owned(), |_, key| self.send(Some(key)))
            }
            Key::None(on_unknown) => ClientCall::not_idempotent("cards", on_unknown, || self.send(None)),
        }
    }
}

macro_rules! finish {
    ($call:expr, $version:expr) => {{
        let books = $version.books;
        let call = match books {
            Books::Void => $call.then(async |_, _| Ok(Effects::new())),
            _ => $call.then(move |_, _| async move {
                if let Books::Failure(error) = books { Err(error()) } else { Ok(Effects::new()) }
            }),
        };
        std::future::ready(Ok::<_, HandlerError>(match $version.name {
            Some(name) => call.operation(name),
            None => call,
        }))
    }};
}

struct System {
    kind: Kind,
    memory: MemoryStore,
    database: Database,
    transport: ScriptedTransport,
    client: Client,
}

impl System {
    fn new(kind: Kind) -> Self {
        let mut memory = MemoryStore::new();
        if kind.has_format_1 {
            memory = memory.table("inbox", ["pk", "sk"]).table("pending-calls", ["pk", "sk"]);
        }
        let (transport, client) = Default::default();
        Self { kind, database: database(memory.clone()), memory, transport, client }
    }

    /// Returns a system whose provider has got one request, and whose response was lost.
    async fn unconfirmed(kind: Kind, version: &Version) -> Self {
        let system = Self::new(kind);
        system.lose_response();
        assert_ne!(system.deliver(version).await, Verdict::Applied);
        system
    }

    /// Returns a system whose provider has responded to one request, and whose effects have failed.
    async fn executed(kind: Kind, version: &Version) -> Self {
        let system = Self::new(kind);
        let books = Books::Failure(|| HandlerError::permanent("closed"));
        assert_eq!(system.deliver(&Version { books, ..version.clone() }).await.name(), "permanent");
        system
    }

    fn lose_response(&self) {
        self.transport.on_send(ProviderResult::ResponseLost);
        self.client.errors.lock().unwrap().push_back(CallError::unknown("lost"));
    }

    fn consumer(&self, version: &Version) -> Consumer {
        let builder: Builder = Consumer::new("payment", self.database.clone()).inbox("inbox").quarantine("quarantine");
        let builder = builder.http(provider(version.url, self.transport.clone()));
        let (version, key, client) = (version.clone(), self.kind.key, self.client.clone());
        let builder = if self.kind.is_http {
            builder.on(move |_: Message<Paid>| {
                let request = Request::new(version.method.clone(), version.path).body("secret");
                let call = match key {
                    Key::Sent => HttpCall::idempotent(request, KEY_LIFETIME),
                    Key::None(on_unknown) => HttpCall::not_idempotent(request, on_unknown),
                };
                finish!(call, version)
            })
        } else {
            builder.on(move |_: Message<Paid>| finish!(client.clone().call(key), version))
        };
        builder.build().unwrap()
    }

    fn deadline(&self) -> Deadline {
        Deadline::after(self.database.now(), Duration::from_secs(30))
    }

    async fn deliver(&self, version: &Version) -> Verdict {
        self.consumer(version).process(&batch(1), self.deadline()).await.unwrap().remove(0).verdict
    }

    /// Checks that a dry run and a delivery have this verdict.
    async fn expect(&self, version: &Version, expected: &str) {
        let foreseen = self.consumer(version).dry_run([EVENT], self.deadline()).await.remove(0);
        let verdict = self.deliver(version).await;
        assert_eq!((verdict.name(), &foreseen), (expected, &verdict), "{:?} {version:?}", self.kind);
    }

    /// Returns the idempotency key of each request that the provider has got.
    fn received(&self) -> Vec<Option<String>> {
        let requests = self.transport.requests();
        let keys = requests.iter().map(|request| Some(request.headers().get("idempotency-key")?.to_str().ok()?.into()));
        keys.chain(self.client.keys.lock().unwrap().clone()).collect()
    }

    fn calls(&self) -> PendingCalls {
        PendingCalls::new(self.database.clone(), "pending-calls")
    }

    async fn call(&self) -> PendingCall {
        self.calls().find_by_key("payment", "/test#42").await.unwrap()
    }

    async fn resolve(&self, resolution: Resolution) -> Result<(), PendingCallError> {
        self.calls().resolve(&self.call().await, resolution, self.deadline()).await
    }

    fn quarantine(&self) -> Quarantine {
        Quarantine::new(self.database.clone(), "quarantine")
    }

    async fn entry(&self) -> Entry {
        let summary = self.quarantine().find("payment", "/test#42").await.unwrap().remove(0);
        self.quarantine().load(&summary.key).await.unwrap().unwrap()
    }

    async fn advice(&self) -> Advice {
        self.call().await.advice(self.entry().await.message.reason, self.database.now())
    }

    async fn discard(&self) {
        let (calls, entry) = (self.calls(), self.entry().await);
        let call = calls.find(&entry.message).await.unwrap();
        calls.discard(&call, &self.quarantine(), &entry, self.deadline()).await.unwrap();
        assert_eq!(self.quarantine().find("payment", "/test#42").await.unwrap(), []);
    }
}

fn void() -> Version {
    Version { path: "/voids", books: Books::Void, ..CAPTURE }
}

fn executed() -> Resolution {
    Resolution::Executed(Response::new(200, ""))
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_a_discarded_event_makes_no_second_call() {
    for kind in kinds() {
        for system in [System::executed(kind, &CAPTURE).await, System::unconfirmed(kind, &CAPTURE).await] {
            system.deliver(&void()).await;
            for _ in 0..2 {
                system.discard().await;
                system.expect(&CAPTURE, "permanent").await;
                assert_eq!(system.advice().await, Advice::Discard);
            }
            assert!(matches!(system.resolve(executed()).await, Err(PendingCallError::Discarded)));
            assert_eq!((system.received().len(), system.memory.items("inbox").len()), (1, 0), "{kind:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_that_was_removed_from_its_message_is_not_applied_from_a_copy() {
    for kind in kinds() {
        let system = System::executed(kind, &CAPTURE).await;
        system.calls().discard_call(&system.call().await, system.deadline()).await.unwrap();
        assert_eq!(system.advice().await, Advice::Discard);
        system.expect(&CAPTURE, "permanent").await;
    }
}

/// Earlier releases quarantine the event of a row without a request.
#[tokio::test(start_paused = true)]
async fn a_discard_removes_request_and_response_and_blanks_nothing() {
    for kind in kinds() {
        let system = System::executed(kind, &CAPTURE).await;
        system.discard().await;
        let row = system.memory.items("pending-calls").remove(0);
        let is_payload = |name: &&String| {
            ["method", "path", "headers", "body"].contains(&name.as_str()) || name.starts_with("response")
        };
        assert_eq!(row.keys().find(is_payload), None);
        assert_eq!(system.call().await.state(system.database.now()), CallState::Discarded);
    }
}

#[tokio::test(start_paused = true)]
async fn a_discarded_call_is_made_again_only_if_the_provider_did_nothing() {
    for kind in kinds() {
        let system = System::executed(kind, &CAPTURE).await;
        for _ in 0..2 {
            assert!(matches!(system.resolve(Resolution::NotExecuted).await, Err(PendingCallError::Executed)));
            system.deliver(&void()).await;
            system.discard().await;
        }
        let system = System::unconfirmed(kind, &CAPTURE).await;
        system.expect(&void(), "unknown").await;
        system.discard().await;
        system.resolve(Resolution::NotExecuted).await.unwrap();
        system.expect(&CAPTURE, "applied").await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_operator_does_not_act_on_a_call_that_has_changed() {
    let kind = Kind { is_http: true, key: Key::None(OnUnknown::Quarantine), has_format_1: false };
    let system = System::unconfirmed(kind, &CAPTURE).await;
    let (call, entry) = (system.call().await, system.entry().await);
    // A delivery's write of the response arrives late, and keeps the lease.
    let mut row = system.memory.items("pending-calls").remove(0);
    row.insert("response_status".to_owned(), oncebox_testing::number(200));
    system.memory.put_item("pending-calls", row);
    let resolved = system.calls().resolve(&call, Resolution::NotExecuted, system.deadline()).await;
    let discarded = system.calls().discard(&call, &system.quarantine(), &entry, system.deadline()).await;
    assert!(matches!((resolved, discarded), (Err(PendingCallError::Changed), Err(PendingCallError::Changed))));
}

/// The client has lost a response and retried, so its error describes only the second request.
#[tokio::test(start_paused = true)]
async fn a_client_that_can_retry_keeps_its_key_after_a_refusal() {
    for kind in kinds().filter(|kind| !kind.is_http) {
        for (error, verdict) in
            [(CallError::not_executed("busy"), "transient"), (CallError::rejected("no"), "permanent")]
        {
            let system = System::new(kind);
            system.client.errors.lock().unwrap().push_back(error);
            assert_eq!(system.deliver(&CAPTURE).await.name(), verdict);
            assert_eq!(system.memory.items("pending-calls").len(), usize::from(kind.key == Key::Sent));
            system.expect(&CAPTURE, "applied").await;
            let [first, second] = system.received().try_into().unwrap();
            assert_eq!(first, second);
        }
    }
}

/// Returns pairs of the operation that is pending and another one.
fn other_operations(kind: Kind) -> Vec<(Version, Version)> {
    let named = |name| Version { name: Some(name), ..CAPTURE };
    let mut pairs = vec![
        (CAPTURE, Version { books: Books::Void, ..CAPTURE }),
        (CAPTURE, named("void")),
        (named("capture"), named("void")),
        (named("capture"), CAPTURE),
    ];
    if kind.is_http {
        pairs.push((CAPTURE, Version { path: "/voids", ..CAPTURE }));
        pairs.push((CAPTURE, Version { method: Method::DELETE, ..CAPTURE }));
        pairs.push((CAPTURE, Version { url: "https://other.test/v1", ..CAPTURE }));
    }
    pairs
}

#[tokio::test(start_paused = true)]
async fn the_effects_of_one_operation_are_not_committed_for_another() {
    for kind in kinds() {
        for (first, other) in other_operations(kind) {
            let system = System::unconfirmed(kind, &first).await;
            system.expect(&other, "unknown").await;
            assert_eq!(system.advice().await, Advice::AskProvider);
            system.resolve(executed()).await.unwrap();
            system.expect(&other, "permanent").await;
            assert_eq!(system.advice().await, Advice::RedriveOrDiscard);
            system.expect(&first, "applied").await;
            assert_eq!(system.received().len(), 1);

            let system = System::unconfirmed(kind, &first).await;
            system.resolve(Resolution::NotExecuted).await.unwrap();
            system.expect(&other, "applied").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_with_another_closure_does_not_get_the_key() {
    let system = System::new(Kind { is_http: false, key: Key::Sent, has_format_1: false });
    for (is_cancelled, expected) in [(false, "transient"), (true, "unknown")] {
        let handler = move |_: Message<Paid>| async move {
            Ok::<_, HandlerError>(if is_cancelled {
                ClientCall::idempotent("cards", KEY_LIFETIME, 7, async |_, _| Ok(()))
            } else {
                ClientCall::idempotent("cards", KEY_LIFETIME, 7, async |_, _| Err::<(), _>(CallError::unknown("lost")))
            })
        };
        let consumer = Consumer::new("payment", system.database.clone()).inbox("inbox").pending_calls("pending-calls");
        let results = consumer.on(handler).build().unwrap().process(&batch(1), system.deadline()).await.unwrap();
        assert_eq!(results[0].verdict.name(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_same_operation_continues_with_other_arguments_or_in_another_build() {
    for kind in kinds() {
        let system = System::executed(kind, &CAPTURE).await;
        system.expect(&Version { path: "/captures?at=2", ..CAPTURE }, "applied").await;

        let system = System::executed(kind, &Version { name: Some("capture"), ..CAPTURE }).await;
        system.expect(&Version { name: Some("capture"), ..void() }, "applied").await;

        // The previous release stores no code.
        for code in [Some("another build:other closures"), None] {
            let system = System::executed(kind, &CAPTURE).await;
            let mut row = system.memory.items("pending-calls").remove(0);
            row.remove("code").unwrap();
            row.extend(code.map(|code| ("code".to_owned(), text(code))));
            system.memory.put_item("pending-calls", row);
            system.expect(&CAPTURE, "applied").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_is_not_sent_to_another_url_of_the_same_host() {
    let system = System::unconfirmed(Kind { is_http: true, key: Key::Sent, has_format_1: false }, &CAPTURE).await;
    let moved = Version { url: "https://pay.test/v2", ..CAPTURE };
    system.expect(&moved, "unknown").await;
    system.resolve(executed()).await.unwrap();
    system.expect(&moved, "applied").await;
}

#[tokio::test(start_paused = true)]
async fn an_operator_is_told_only_a_key_that_every_request_had() {
    for kind in kinds() {
        let mut system = System::unconfirmed(kind, &CAPTURE).await;
        assert_eq!(system.call().await.sent_key(), system.received()[0].as_deref(), "{kind:?}");
        system.kind.key = Key::None(OnUnknown::SendAgain);
        system.lose_response();
        // The closure of a client is another one now.
        if system.deliver(&CAPTURE).await.name() == "transient" {
            assert_eq!(system.call().await.sent_key(), None, "{kind:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_outlasts_its_key() {
    for kind in kinds() {
        let system = System::new(kind);
        let failing = Version { books: Books::Failure(|| HandlerError::transient("throttled")), ..CAPTURE };
        for _ in 0..2 {
            assert_eq!(system.deliver(&failing).await.name(), "transient");
            tokio::time::sleep(KEY_LIFETIME).await;
        }
        system.expect(&CAPTURE, "applied").await;
        assert_eq!(system.received().len(), 1, "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_waits_for_a_later_response_gets_it() {
    let system = System::new(Kind { is_http: true, key: Key::Sent, has_format_1: false });
    for status in [202, 202, 200] {
        system.transport.on_send(Response::new(status, ""));
    }
    let handler = async |_: Message<Paid>| {
        Ok::<_, HandlerError>(HttpCall::idempotent(Request::post("/captures"), KEY_LIFETIME).then(
            async |response, _| {
                (response.status() == 200).then(Effects::new).ok_or(HandlerError::transient("processing"))
            },
        ))
    };
    let consumer = Consumer::new("payment", system.database.clone()).inbox("inbox");
    let consumer = consumer.http(provider(CAPTURE.url, system.transport.clone())).on(handler).build().unwrap();
    for expected in ["transient", "transient", "applied"] {
        assert_eq!(consumer.process(&batch(1), system.deadline()).await.unwrap()[0].verdict.name(), expected);
    }
    let keys = system.received();
    assert_eq!(keys, [keys[0].clone(), keys[0].clone(), keys[0].clone()]);
}

#[tokio::test(start_paused = true)]
async fn failing_effects_repeat_only_a_request_with_a_key() {
    for kind in kinds() {
        let system = System::new(kind);
        let failing = Version { books: Books::Failure(|| HandlerError::transient("throttled")), ..CAPTURE };
        assert_eq!(system.deliver(&failing).await.name(), "transient");
        system.lose_response();
        assert_eq!(system.deliver(&failing).await.name(), "transient");
        tokio::time::sleep(KEY_LIFETIME).await;
        system.expect(&CAPTURE, "applied").await;
        assert_eq!(system.received().len(), if kind.key == Key::Sent { 2 } else { 1 }, "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_outlasts_effects_that_stop_every_delivery() {
    for kind in kinds().filter(|kind| kind.key == Key::Sent) {
        let system = System::new(kind);
        for wait in [Duration::from_secs(60), KEY_LIFETIME] {
            let verdict =
                system.deliver(&Version { books: Books::Failure(|| panic!("in the effects")), ..CAPTURE }).await;
            assert_eq!(verdict.name(), "transient");
            tokio::time::sleep(wait).await;
        }
        system.expect(&CAPTURE, "applied").await;
        assert_eq!(system.received().len(), 2, "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_knows_that_a_stated_response_is_not_accepted() {
    for kind in kinds() {
        let system = System::unconfirmed(kind, &CAPTURE).await;
        system.resolve(Resolution::Executed(Response::new(500, ""))).await.unwrap();
        system.expect(&CAPTURE, "permanent").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_whose_stated_response_is_not_accepted_is_never_sent_again() {
    for (kind, status) in kinds().flat_map(|kind| [(kind, 409), (kind, 500)]) {
        let system = System::unconfirmed(kind, &CAPTURE).await;
        system.resolve(Resolution::Executed(Response::new(status, ""))).await.unwrap();
        for _ in 0..2 {
            system.expect(&CAPTURE, "permanent").await;
        }
        assert_eq!(system.received().len(), 1, "{kind:?} {status}");
    }
}
