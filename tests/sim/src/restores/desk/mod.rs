//! A service whose redo can differ from its first run: [`handlers`] that read the clock, draw ids and set one status, and an
//! API that writes the same items. Every second backup is inexact.
//!
//! It has the faults and the clocks of a run, but tables of its own. Its table just before the restore is that of a run without
//! the restore. After the [`operator`] is done, each attribute must have that value again, unless the command has named it.

mod handlers;
mod operator;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, StatusCode};
use jiff::Timestamp;
use oncebox::dynamodb::Item;
use oncebox::operations::StoredEvent;
use oncebox::outbox::Transaction;
use oncebox::time::Deadline;
use oncebox_testing::SqsBatch;
use tokio::time::sleep;
use tower::ServiceExt;

use super::shop::TABLE;
use super::{UNTIL_QUIET, roll_back};
use crate::audit::{Finding, Problem, string};
use crate::functions;
use crate::lambda::run;
use crate::plan::{Plan, Target};
use crate::producer::API_TIMEOUT;
use crate::topology::Subscriber;
use crate::world::{TIMERS, World, lock, millis, pause};
use handlers::{API, Step};
use operator::Named;

const ORDERS: u64 = 12;
/// The milliseconds in which the orders begin.
const BUSY: u64 = 240_000;
const TIMEOUT: Duration = Duration::from_secs(5);
/// The function whose faults the consumers have.
const CONSUMER: Target = Target::Consumer(Subscriber::Billing);

struct Desk {
    world: Arc<World>,
    span: Mutex<Option<Span>>,
    /// Whether a handler fails for some events, until the operator corrects that.
    is_broken: AtomicBool,
    /// The requests that the API has accepted.
    requests: Mutex<Vec<Step>>,
}

#[derive(Clone, Copy)]
struct Span {
    from: Timestamp,
    uncertainty: Duration,
    until: Timestamp,
}

/// Runs the service, restores its table, and returns what is wrong afterwards.
pub(crate) async fn restore(plan: &Plan) -> Vec<Finding> {
    let world = Arc::new(World::new(plan.clone(), None, false));
    let (span, is_broken, requests) = Default::default();
    let desk = Arc::new(Desk { world: Arc::clone(&world), span, is_broken, requests });
    futures::future::join_all((1..=ORDERS).map(|number| desk.fulfil(format!("o{number}")))).await;
    // No backup has this count, so its redo must follow that of every order.
    sleep(Duration::from_millis(2 * BUSY)).await;
    desk.take(&Step::new("s1", "Counted", "")).await;
    let within = if fastrand::bool() { 8_000 } else { 80 };
    futures::future::join_all((1..=2 * ORDERS).map(|number| desk.rush(format!("r{number}"), within))).await;
    sleep(UNTIL_QUIET).await;
    let (expected, sent) = (desk.items(), desk.sent());

    let (moment, uncertainty) = (fastrand::u64(0..BUSY), Duration::from_secs(60 * fastrand::u64(0..2)));
    for id in expected.keys() {
        // Each item can have another time.
        let moment = (moment + fastrand::u64(0..=2 * millis(uncertainty))).saturating_sub(millis(uncertainty));
        roll_back(&world, TABLE, "id", moment, |other| other == id).await;
    }
    *lock(&desk.span) = Some(Span { from: world.time_at(moment), uncertainty, until: world.time() });
    desk.is_broken.store(fastrand::bool(), Ordering::Relaxed);
    sleep(Duration::from_secs(5)).await;

    let mut problems = Vec::new();
    match operator::finish(&desk, &expected).await {
        Some(named) => {
            let wrong = differences(&expected, &desk.items()).into_iter().filter(|place| !named.has(place));
            problems.extend(wrong.take(1).map(|(id, name)| (Problem::WrongAfterRestore, format!("{name} of {id}"))));
            problems.extend((desk.sent() != sent).then(|| (Problem::RepeatedAfterRestore, API.to_owned())));
            problems.extend(desk.wrong_repeats(&named).await.into_iter().map(|id| (Problem::WrongResponse, id)));
        }
        None => problems.push((Problem::Stuck, "the restore of the desk".to_owned())),
    }
    problems.into_iter().map(|(problem, event)| Finding { problem, event, subscriber: Subscriber::Shop }).collect()
}

/// Returns the item and the name of each attribute that has another value, or that only one table has.
fn differences(one: &BTreeMap<String, Item>, other: &BTreeMap<String, Item>) -> BTreeSet<(String, String)> {
    let value = |table: &BTreeMap<String, Item>, (id, name): &(String, String)| table.get(id)?.get(name).cloned();
    let places = one.iter().chain(other).flat_map(|(id, item)| item.keys().map(|name| (id.clone(), name.clone())));
    places.filter(|place| value(one, place) != value(other, place)).collect()
}

impl Desk {
    /// Takes an order through its steps. They are further apart than two clocks can be.
    async fn fulfil(self: &Arc<Self>, order: String) {
        pause(0..BUSY).await;
        for name in ["Opened", "Paid", "Shipped", "Noted"] {
            self.take(&Step::new(&order, name, "")).await;
            pause(if fastrand::bool() { 4_500..7_000 } else { 7_000..60_000 }).await;
        }
    }

    /// Takes one step within these milliseconds, so that its receipt can have the wrong place among others.
    async fn rush(self: &Arc<Self>, order: String, within: u64) {
        pause(0..within).await;
        self.take(&Step::new(&order, fastrand::choice(handlers::RUSH).unwrap(), "")).await;
    }

    /// Commits a step, and delivers its event.
    async fn take(self: &Arc<Self>, step: &Step) {
        if handlers::OF_API.contains(&step.name.as_str()) {
            assert_eq!(self.request(step).await, StatusCode::OK);
            lock(&self.requests).push(step.clone());
        } else {
            let partner = handlers::outbox(functions::with_shared_ids(&self.world), "partner");
            partner.commit(Transaction::new().emit(step.clone())).await.unwrap();
        }
        if let Some(consumer) = step.consumer() {
            self.deliver(consumer, step).await;
        }
    }

    /// Sends a request until its answer is final.
    async fn request(&self, step: &Step) -> StatusCode {
        loop {
            let request = Request::post("/").header("idempotency-key", step.item_id()).body(Body::empty()).unwrap();
            let response = handlers::api(self, functions::database(&self.world), step.clone()).oneshot(request);
            if let Some(Ok(response)) = run(&self.world, Target::Api, API_TIMEOUT, response).await
                && !response.status().is_server_error()
                && !response.headers().contains_key("retry-after")
            {
                return response.status();
            }
            pause(1_000..20_000).await;
        }
    }

    /// Delivers the event of a step until it is acknowledged.
    async fn deliver(self: &Arc<Self>, consumer: &str, step: &Step) {
        let (event, _) = self.kept().into_iter().find(|(_, kept)| kept.item_id() == step.item_id()).unwrap();
        let batch = SqsBatch::standard(consumer).record(&step.item_id(), &event.body).to_json();
        loop {
            let database = functions::database(&self.world);
            let process = handlers::consumer(self, &database, consumer);
            let response = process.handle(&batch, Deadline::after(database.now(), TIMEOUT));
            let response = run(&self.world, CONSUMER, TIMEOUT, response).await;
            if response.is_some_and(|response| response.unwrap().batch_item_failures.is_empty()) {
                return;
            }
            pause(1_000..30_000).await;
        }
    }

    /// Repeats each request. Returns those that get a success although their write is gone, or a refusal although the command
    /// has not listed them.
    async fn wrong_repeats(&self, named: &Named) -> Vec<String> {
        let (new, mut wrong) = (Step::new("o0", "Opened", ""), Vec::new());
        self.request(&new).await;
        let requests = lock(&self.requests).clone();
        for step in requests.iter().chain([&new]) {
            let is_right = match self.request(step).await {
                StatusCode::OK => self.items().get(&step.order).is_some_and(|order| order.contains_key(&step.name)),
                StatusCode::GONE => named.requests.iter().any(|key| key.ends_with(&step.item_id())),
                _ => false,
            };
            wrong.extend((!is_right).then(|| step.item_id()));
        }
        wrong
    }

    fn kept(&self) -> Vec<(StoredEvent, Step)> {
        let step = |event: StoredEvent| {
            let mut body: serde_json::Value = serde_json::from_str(&event.body).unwrap();
            (event, serde_json::from_value(body["data"].take()).unwrap())
        };
        self.world.tables.items("outbox").iter().filter_map(StoredEvent::read).map(step).collect()
    }

    fn items(&self) -> BTreeMap<String, Item> {
        self.world.tables.items(TABLE).into_iter().map(|item| (string(&item, "id").to_owned(), item)).collect()
    }

    /// Returns how often events and timers were written.
    fn sent(&self) -> [usize; 2] {
        ["outbox", TIMERS].map(|table| self.world.tables.stream(table).len())
    }
}
