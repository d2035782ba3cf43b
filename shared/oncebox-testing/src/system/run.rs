use std::collections::HashSet;
use std::fmt::{self, Display, Write};
use std::panic;
use std::rc::Rc;
use std::time::Duration;

use futures::future::{self, LocalBoxFuture};
use jiff::Timestamp;
use oncebox::consumer::RecordResult;
use oncebox::event::{Envelope, Event};
use oncebox::http::Response;
use oncebox::operations::StoredEvent;
use oncebox::quarantine::{QuarantinedMessage, Reason};
use oncebox::time::Deadline;
use oncebox::{Env, Error, Function};
use serde::Serialize;
use serde_json::Value;

use super::order::Order;
use super::queues::{Queued, Queues, Ready, later};
use super::turns::Turns;
use super::{Deployment, Process, System};
use crate::invocation::{Crash, Gate, History};
use crate::kit::{
    HttpRequest, Kit, SentMessage, SqsMessage, batch, http_response, outcome, post_request, received, to_json,
};
use crate::memory::Change;
use crate::transport::ScriptedTransport;

/// Events that consumers can emit while the test waits once. The library itself ends only chains that are too long,
/// and a loop that branches never gets that far.
const MAX_EVENTS: usize = 2000;
/// Invocations that can start during one pause. An endless loop is found only after it.
const MAX_JOINED: usize = 100;
/// The `maxReceiveCount` of the templates.
const MAX_RECEIVES: u32 = 1000;
/// The visibility timeout that AWS recommends, as a multiple of the function's timeout.
const VISIBILITY_TIMEOUTS: u32 = 6;
/// The longest timeout of a Lambda function.
const PRODUCER_TIMEOUT: Duration = Duration::from_secs(900);
/// The longest retry delay of the library.
const LONGEST_DELAY: Duration = Duration::from_secs(900);

/// The schedule of the function that fires timers.
const TIMER_RETRY: Duration = Duration::from_secs(60);

/// One run of a [`System`] test.
///
/// Consumers receive messages only during [`settle`](Self::settle) and [`wait`](Self::wait). Everything that the test has
/// sent before can therefore arrive in any order.
pub struct Run {
    kit: Kit,
    consumers: Vec<(Rc<Deployment>, Rc<dyn Process>)>,
    timeout: Duration,
    order: Order,
    queues: Queues,
    history: Rc<History>,
    /// How many records of the outbox table's stream have been read.
    streamed: usize,
    events: Vec<Envelope>,
    /// When the firing function runs again, after a run that left a timer behind.
    next_firing: Timestamp,
    /// The quarantined messages that the test knows of.
    expected: Vec<QuarantinedMessage>,
    /// The most requests that a consumer has sent for a message that is not a copy.
    most_requests: usize,
    /// Whether two different messages have been ready at the same time.
    can_overlap: bool,
}

/// An invocation of a consumer that has ended.
struct Finished {
    /// Counts the invocations that overlap, from 1.
    number: usize,
    messages: Vec<Queued>,
    requests: usize,
    /// The result of each message, or `None` if the function has crashed.
    results: Option<Vec<RecordResult>>,
}

impl Run {
    /// Sends a request to a router, and returns the response. `wire` is the function that the router's `main` passes to
    /// [`oncebox::run`]. If the function crashes, the request is sent again, as its client would do.
    #[track_caller]
    pub fn request<F: Function<M>, M>(&mut self, wire: impl Fn(&'static Env) -> F, request: HttpRequest) -> Response {
        self.requests_at_once(wire, [request]).remove(0)
    }

    /// Sends [requests](Self::request) at the same time, each to an instance of its own. The instances take turns at each
    /// request to DynamoDB.
    #[track_caller]
    pub fn requests_at_once<F: Function<M>, M>(
        &mut self,
        wire: impl Fn(&'static Env) -> F,
        requests: impl IntoIterator<Item = HttpRequest>,
    ) -> Vec<Response> {
        let send = async |request: HttpRequest| {
            self.history.add(format_args!("the test sends {}", request.describe()));
            let event = to_json(&request);
            let response = received(self.until_it_returns(async |kit| invoke(kit, &wire, &event).await).await);
            let body = String::from_utf8_lossy(response.body());
            self.history.add(format_args!("    producer: status {}: {body}", response.status()));
            response
        };
        let responses = self.kit.runtime.block_on(future::join_all(requests.into_iter().map(send)));
        self.relay();
        responses
    }

    /// Sends a `POST` [request](Self::request) with this `Idempotency-Key` and JSON body to the path `/`, and returns the
    /// status and the body of the response.
    #[track_caller]
    #[doc(hidden)]
    pub fn post<F: Function<M>, M>(
        &mut self,
        wire: impl Fn(&'static Env) -> F,
        key: &str,
        body: impl Serialize,
    ) -> (u16, Value) {
        let (status, body) = http_response(self.invoke_function(wire, &to_json(post_request(key, body))));
        self.history.add(format_args!("    producer: status {status}: {body}"));
        self.relay();
        (status, body)
    }

    /// Invokes a producer with a Lambda event, and returns its response. If it crashes, it is invoked again.
    ///
    /// # Errors
    /// Returns the producer's error.
    #[track_caller]
    pub fn invoke<F: Function<M>, M>(
        &mut self,
        wire: impl Fn(&'static Env) -> F,
        event: impl Serialize,
    ) -> Result<Value, Error> {
        let response = self.invoke_function(wire, &to_json(event));
        self.relay();
        response
    }

    /// Calls a producer, which is anything that commits to an outbox, such as [`Kit::outbox`]. If it crashes, it is
    /// called again, as its client would do.
    pub fn call<T>(&mut self, producer: impl AsyncFn(&Kit) -> T) -> T {
        let result = self.produce(producer);
        self.relay();
        result
    }

    /// Publishes an event of another system to the topic: `&event` or an [`SqsMessage`].
    pub fn publish(&mut self, message: impl Into<SqsMessage>) {
        let message = self.prepare(message.into());
        self.fan_out("the test publishes", &message);
    }

    /// Sends a message, such as a webhook, to the queue of the consumer with this name.
    ///
    /// # Panics
    /// Panics if the system has no such consumer.
    #[track_caller]
    pub fn send(&mut self, consumer: &str, message: impl Into<SqsMessage>) {
        let Some(queue) = self.names().position(|name| name == consumer) else {
            panic!("the system has no consumer {consumer:?}, only {:?}", self.names().collect::<Vec<_>>())
        };
        let message = self.prepare(message.into());
        let queued = self.enqueue(queue, &message);
        self.history.add(format_args!("the test sends {}: {queued}", message.label));
    }

    /// Delivers messages until all queues are empty. The clock advances to each retry and to the end of each delay. A timer
    /// that becomes due meanwhile fires, but the clock does not advance to a timer, for which you [`wait`](Self::wait).
    ///
    /// Some seeds deliver batches of up to four messages, and the others one message at a time.
    pub fn settle(&mut self) {
        self.deliver_until(Timestamp::MAX);
    }

    /// Advances the clock by `time`, fires the timers and delivers the messages that become due, each at its time.
    /// `Duration::ZERO` delivers those that are due now.
    pub fn wait(&mut self, time: Duration) {
        let end = later(self.now(), time);
        self.deliver_until(end);
        self.sleep_until(end);
    }

    /// Advances the clock by `time`, but delivers no message and fires no timer, as during an outage.
    ///
    /// The next [`settle`](Self::settle) or [`wait`](Self::wait) fires the timers that have become due. Their events, the
    /// waiting messages and newer ones then arrive in any order that their queue allows.
    pub fn hold_back(&mut self, time: Duration) {
        self.relay();
        let end = later(self.now(), time);
        self.history.add(format_args!("the test holds all messages back until {end}"));
        self.queues.hide_until(end);
        self.sleep_until(end);
    }

    /// Returns an item as JSON, or `null` if it does not exist. `key` is the value of the partition key, or a pair of
    /// partition key and sort key. [`MemoryStore::value`](crate::MemoryStore::value) returns your own type.
    #[must_use]
    #[track_caller]
    pub fn item(&self, table: &str, key: impl Serialize) -> Value {
        self.kit.memory().value(table, key).unwrap_or_default()
    }

    /// Returns the items of a table as JSON, in the order of their keys.
    #[must_use]
    #[track_caller]
    pub fn items(&self, table: &str) -> Vec<Value> {
        self.kit.memory().values(table)
    }

    /// Returns the events of type `E` that producers and consumers have committed, in that order.
    ///
    /// # Panics
    /// Panics if such an event has another shape.
    #[must_use]
    #[track_caller]
    pub fn events<E: Event>(&self) -> Vec<E> {
        let events = self.events.iter();
        let events = events.filter(|event| event.event_type == E::TYPE && event.schema_version == E::SCHEMA_VERSION);
        events.map(|event| serde_json::from_str(event.data.get()).expect("the event has another shape")).collect()
    }

    /// Returns a [provider](Kit::provider), to script its responses or to read its requests. Each run has new ones.
    #[must_use]
    pub fn provider(&self, name: &str) -> ScriptedTransport {
        self.kit.provider(name)
    }

    /// Returns the messages in quarantine, which then no longer fail the test.
    #[must_use = "check that the quarantine has only the messages that you expect"]
    pub fn quarantined(&mut self) -> Vec<QuarantinedMessage> {
        self.expected = self.quarantine();
        self.expected.clone()
    }

    /// Returns the names of the mistakes that the functions have reported so far, each once.
    #[must_use]
    pub fn mistakes(&self) -> Vec<&'static str> {
        self.kit.mistakes()
    }

    /// Returns the tables, the clock and the faults of this run.
    #[must_use]
    pub fn kit(&self) -> &Kit {
        &self.kit
    }

    pub(super) fn start(system: &System, order: Order, crash: Option<Crash>) -> Result<Self, String> {
        let kit = system.given.copy();
        let mut consumers: Vec<(Rc<Deployment>, Rc<dyn Process>)> = Vec::new();
        for (index, deployment) in system.consumers.iter().enumerate() {
            let process = (deployment.start)(&kit)
                .map_err(|error| format!("consumer {} of the system cannot be built: {error}", index + 1))?;
            if consumers.iter().any(|(_, other)| other.name() == process.name()) {
                return Err(format!(
                    "two consumers are called {:?}, so each would take the other's events for duplicates; rename one",
                    process.name()
                ));
            }
            consumers.push((Rc::clone(deployment), process));
        }
        Ok(Self {
            history: Rc::new(History::new(kit.database(), crash)),
            kit,
            consumers,
            timeout: system.timeout,
            order,
            queues: Queues::default(),
            streamed: 0,
            events: Vec::new(),
            next_firing: Timestamp::MIN,
            expected: Vec::new(),
            most_requests: 0,
            can_overlap: false,
        })
    }

    /// Delivers what is left, and checks what every test expects.
    pub(super) fn finish(&mut self) {
        self.settle();
        if let Some(failure) = self.kit.mistakes.failure() {
            fail(failure);
        }
        let is_expected = |message: &QuarantinedMessage| {
            self.expected.iter().any(|known| (&known.owner, &known.body) == (&message.owner, &message.body))
        };
        if let Some(message) = self.quarantine().iter().find(|message| !is_expected(message)) {
            fail(format_args!("{}\nIf the test expects this, check it with .quarantined().", describe(message)));
        }
        match self.kit.store().unused() {
            0 => {}
            unused => fail(format_args!("{unused} scripted faults were not used")),
        }
    }

    pub(super) fn messages(&self) -> u64 {
        self.queues.originals()
    }

    /// Returns after how many different requests a handler could have paused for another one.
    pub(super) fn pauses(&self) -> usize {
        if self.can_overlap { self.most_requests.saturating_sub(1) } else { 0 }
    }

    pub(super) fn requests(&self) -> usize {
        self.history.requests()
    }

    pub(super) fn report(&self) -> String {
        let mut report = self.history.report();
        if let Some(message) = self.quarantine().first() {
            let _ = write!(report, "\n\nIn quarantine: {}", describe(message));
        }
        report
    }

    fn invoke_function<F: Function<M>, M>(
        &self,
        wire: impl Fn(&'static Env) -> F,
        event: &str,
    ) -> Result<Value, Error> {
        self.produce(async |kit| invoke(kit, &wire, event).await)
    }

    fn produce<T>(&self, producer: impl AsyncFn(&Kit) -> T) -> T {
        self.kit.runtime.block_on(self.until_it_returns(producer))
    }

    async fn until_it_returns<T>(&self, producer: impl AsyncFn(&Kit) -> T) -> T {
        loop {
            self.history.add("the test calls a producer");
            let database = self.kit.database();
            let invocation = self.history.invoke("producer", database.reporting(producer(&self.kit)));
            let result = tokio::time::timeout(PRODUCER_TIMEOUT, invocation).await;
            if let Some(cause) = self.kit.last_cause.take() {
                self.history.add(format_args!("    producer: the request has failed: {cause}"));
            }
            match result {
                Ok(Some(result)) => return result,
                Ok(None) => {}
                Err(_elapsed) => fail("the producer did not return within 15 minutes"),
            }
        }
    }

    fn deliver_until(&mut self, end: Timestamp) {
        self.relay();
        let is_settling = end == Timestamp::MAX;
        let mut earlier_events = self.events.len();
        let mut overdue_times = HashSet::new();
        loop {
            let due = self.queues.next_due().filter(|due| *due <= end);
            if self.fire_next_timers(due.unwrap_or(if is_settling { self.now() } else { end })) {
                // A timer that renews itself ends with the wait.
                if !is_settling {
                    earlier_events = self.events.len();
                }
                continue;
            }
            let Some(due) = due else { return };
            self.sleep_until(due);
            let ready = self.queues.ready(self.now());
            self.can_overlap |= ready.iter().filter(|message| !message.is_copy).count() > 1;
            let batches = self.order.choose(ready);
            let before = self.events.len();
            self.deliver(batches);
            self.relay();
            // A timer that catches up has ever new due times, and ends with the wait too.
            let mut overdue =
                self.events.iter().skip(before).filter(|event| event.extensions.get("timersetat").is_some());
            if !is_settling && overdue.any(|event| overdue_times.insert(event.time.clone())) {
                earlier_events = self.events.len();
            }
            if let Some(emitted) = self.events.get(earlier_events..).filter(|emitted| emitted.len() > MAX_EVENTS) {
                let mut types: Vec<&str> =
                    emitted.iter().skip(MAX_EVENTS / 2).map(|event| &*event.event_type).collect();
                types.sort_unstable();
                types.dedup();
                fail(format_args!(
                    "the consumers have emitted more than {MAX_EVENTS} events without becoming quiet, which is probably \
                     an endless loop of {}; if it is not, call .settle() after fewer messages",
                    types.join(", ")
                ));
            }
        }
    }

    /// Advances the clock to the next timer and runs the firing function, or returns `false` if none is due by `end`.
    fn fire_next_timers(&mut self, end: Timestamp) -> bool {
        let Some(due) = self.kit.next_timer().map(|due| due.max(self.next_firing)).filter(|due| *due <= end) else {
            return false;
        };
        self.sleep_until(due);
        self.history.add("a timer is due");
        // After a crash, Lambda invokes the function again. The time of that does not matter to a test.
        if self.kit.runtime.block_on(self.history.invoke("timers", self.kit.fire_timers())) == Some(false) {
            self.next_firing = later(self.now(), TIMER_RETRY);
        }
        self.relay();
        true
    }

    /// Invokes a consumer for each batch, all at the same time. If the order has pauses, further messages join them.
    fn deliver(&mut self, mut batches: Vec<Vec<Ready>>) {
        let (start, has_labels) = (self.now(), batches.len() > 1 || self.order.has_pauses());
        let (mut turns, mut started, mut finished) = (Turns::new(), 0, Vec::new());
        loop {
            for batch in batches.drain(..) {
                started += 1;
                let gate = Rc::new(Gate::default());
                let work = self.receive(&batch, started, has_labels, Rc::clone(&gate));
                turns.start(gate, work);
            }
            let Some(invocation) = self.kit.runtime.block_on(turns.next_result(&mut self.order)) else { break };
            // A message that becomes due later can be beyond the end of the test's wait.
            if self.order.has_pauses() && turns.running() > 0 && started < MAX_JOINED && self.now() == start {
                self.acknowledge(invocation);
                self.relay();
                batches = self.order.join(self.queues.ready(start), turns.running());
            } else {
                finished.push(invocation);
            }
        }
        finished.sort_by_key(|invocation| invocation.number);
        finished.into_iter().for_each(|invocation| self.acknowledge(invocation));

        let now = self.now();
        let (delays, deleted) = self.kit.queue.take();
        for (handle, seconds) in delays {
            self.queues.delay(&handle, now, Duration::from_secs(seconds.into()));
        }
        for handle in deleted {
            self.queues.delete(&handle, now);
        }
    }

    /// Takes a batch from its queue, and returns the invocation of its consumer.
    fn receive(
        &mut self,
        batch_of_queue: &[Ready],
        number: usize,
        has_label: bool,
        gate: Rc<Gate>,
    ) -> LocalBoxFuture<'static, Finished> {
        let (now, visibility_timeout) = (self.now(), self.timeout.saturating_mul(VISIBILITY_TIMEOUTS));
        let receive = |ready: &Ready| self.queues.receive(*ready, now, visibility_timeout);
        let messages: Vec<Queued> = batch_of_queue.iter().map(receive).collect();
        let (deployment, process) = self.consumer(messages.first().expect("no batch is empty").queue).clone();
        let name = if has_label { format!("{}[{number}]", process.name()) } else { process.name().to_owned() };
        for queued in &messages {
            let again = if queued.message.receive_count > 1 { " again" } else { "" };
            self.history.add(format_args!("{name} receives {queued}{again}"));
        }
        let event =
            batch(process.name(), deployment.subscription.is_fifo, messages.iter().map(|queued| &queued.message));
        let (history, deadline) = (Rc::clone(&self.history), Deadline::after(now, self.timeout));
        Box::pin(async move {
            let results = history.invoke_behind(Some(Rc::clone(&gate)), &name, process.process(&event, deadline)).await;
            let results = results.map(|results| results.expect("the batch is valid"));
            for (queued, result) in messages.iter().zip(results.iter().flatten()) {
                history.add(format_args!("    {name}: message {}: {}", queued.number(), outcome(result)));
            }
            Finished { number, messages, requests: gate.passed(), results }
        })
    }

    /// Deletes the messages that an invocation has finished, and delays the others.
    fn acknowledge(&mut self, Finished { messages, requests, results, .. }: Finished) {
        if messages.iter().all(|queued| !queued.is_copy) {
            self.most_requests = self.most_requests.max(requests);
        }
        let Some(results) = results else { return self.restart(&messages) };
        let now = self.now();
        for (queued, result) in messages.iter().zip(results) {
            if !result.is_retried() {
                self.queues.delete(&queued.handle(), now);
            } else if queued.message.receive_count < MAX_RECEIVES {
                self.queues.delay(&queued.handle(), now, retry_delay(queued.message.receive_count));
            } else {
                let consumer = self.consumer(queued.queue).1.name();
                let error = result.verdict.error().unwrap_or(result.verdict.name());
                fail(format_args!("{consumer} never finishes {queued}, in {MAX_RECEIVES} deliveries: {error}"));
            }
        }
    }

    /// Replaces the consumer of these messages, because a crash loses what the process has in memory.
    fn restart(&mut self, messages: &[Queued]) {
        if let Some((deployment, process)) = messages.first().and_then(|queued| self.consumers.get_mut(queued.queue)) {
            *process = (deployment.start)(&self.kit)
                .unwrap_or_else(|error| fail(format_args!("{} cannot be built again: {error}", process.name())));
        }
    }

    /// Publishes the new rows of the outbox table.
    fn relay(&mut self) {
        let records = self.kit.memory().stream_after(self.kit.setting("OUTBOX_TABLE"), self.streamed);
        self.streamed += records.len();
        for row in records.into_iter().filter(|record| record.change == Change::Insert) {
            let stored = row.new_image.as_ref().and_then(StoredEvent::read);
            let Some((event, body)) = stored.and_then(|row| Some((Envelope::parse(&row.body).ok()?, row.body))) else {
                fail(format_args!("the relay cannot publish the outbox row {:?}, which has no valid event", row.keys))
            };
            self.fan_out("the relay publishes", &SentMessage::published(&event, body, self.now()));
            self.events.push(event);
        }
    }

    fn fan_out(&mut self, action: &str, message: &SentMessage) {
        let accepts = |queue: &usize| self.consumer(*queue).0.subscription.accepts(&message.event_type);
        let queues: Vec<usize> = (0..self.consumers.len()).filter(accepts).collect();
        let queued: Vec<String> = queues.into_iter().map(|queue| self.enqueue(queue, message)).collect();
        let queued = if queued.is_empty() { "no consumer subscribes to it".to_owned() } else { queued.join(", ") };
        self.history.add(format_args!("{action} {}: {queued}", message.label));
    }

    /// Adds a message to a queue, and describes where it is.
    fn enqueue(&mut self, queue: usize, message: &SentMessage) -> String {
        let subscription = self.consumer(queue).0.subscription.clone();
        let mut message = message.clone();
        if subscription.is_fifo {
            message.group.get_or_insert_with(|| message.aggregate.clone());
        }
        self.queues.add(queue, &subscription, message, self.now());
        format!("message {} for {}", self.queues.originals(), self.consumer(queue).1.name())
    }

    fn prepare(&mut self, message: SqsMessage) -> SentMessage {
        self.relay();
        let mut message = message.send(String::new(), false, self.kit.database().new_id(), self.now());
        message.label = message.subject();
        message
    }

    fn quarantine(&self) -> Vec<QuarantinedMessage> {
        let table = self.kit.setting("QUARANTINE_TABLE");
        self.kit.load_quarantined(table, self.kit.memory().items(table))
    }

    fn consumer(&self, queue: usize) -> &(Rc<Deployment>, Rc<dyn Process>) {
        self.consumers.get(queue).expect("every queue has a consumer")
    }

    fn names(&self) -> impl Iterator<Item = &str> {
        self.consumers.iter().map(|(_, process)| process.name())
    }

    fn now(&self) -> Timestamp {
        self.kit.database().now()
    }

    fn sleep_until(&self, time: Timestamp) {
        if let Ok(time) = Duration::try_from(time.duration_since(self.now())) {
            self.kit.runtime.block_on(tokio::time::advance(time));
        }
    }
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.history.report())
    }
}

/// Starts an instance of a producer, and invokes it.
async fn invoke<F: Function<M>, M>(kit: &Kit, wire: impl Fn(&'static Env) -> F, event: &str) -> Result<Value, Error> {
    match kit.wire_producer(wire).await {
        Ok(invoke) => invoke(event).await,
        Err(error) => fail(format_args!("the producer cannot be built: {error}")),
    }
}

/// Returns the delay for a consumer that was built without [`Kit::queue`]. On Lambda, it would set a similar one.
fn retry_delay(receive_count: u32) -> Duration {
    Duration::from_secs(2_u64.saturating_pow(receive_count)).min(LONGEST_DELAY)
}

fn describe(message: &QuarantinedMessage) -> String {
    let QuarantinedMessage { owner, event_type, aggregate_id, receive_count, detail, .. } = message;
    let event = format!("{event_type} {aggregate_id}");
    let event = if event_type.is_empty() { "a message" } else { event.trim_end() };
    match message.reason {
        Reason::Exhausted => format!("{owner} never finishes {event}, in {receive_count} deliveries: {detail}"),
        Reason::Unknown => format!("{owner} cannot know whether its call for {event} was carried out: {detail}"),
        _ => format!("{owner} rejects {event}: {detail}"),
    }
}

/// Ends the run without printing anything, because [`System::run`] prints the problem with the history.
fn fail(problem: impl Display) -> ! {
    panic::resume_unwind(Box::new(problem.to_string()))
}
