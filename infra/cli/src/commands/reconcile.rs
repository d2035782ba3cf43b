//! Which events were written, published and applied.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};
use jiff::Timestamp;
use oncebox::operations::{Quarantine, StoredEvent};
use oncebox::outbox::Routes;
use serde::Serialize;
use tokio::sync::Mutex;

use super::events::{Events, kept_outbox, selection};
use super::report::Report;
use crate::deployment::aws::Aws;
use crate::deployment::dry_run::{self, Expected};
use crate::deployment::invoker::Invoker;
use crate::deployment::kept::KeptEvents;
use crate::deployment::outbox::id_of;
use crate::deployment::subscriptions::Subscriptions;
use crate::deployment::system::{CONCURRENT_REQUESTS, Function, System};
use crate::failure::Failure;
use crate::shell::{self, command, option};
use crate::wording::count;

/// How long an event can be on its way.
const USUAL_DELAY: Duration = Duration::from_secs(60);

#[derive(Debug, Default, Serialize)]
pub(crate) struct Comparison {
    /// The period in which the events were written, in epoch milliseconds.
    pub(crate) from: Option<i64>,
    pub(crate) until: Option<i64>,
    /// When the kept days begin, if that period begins earlier.
    pub(crate) kept_from: Option<i64>,
    #[serde(skip)]
    pub(crate) omits_last_minute: bool,
    pub(crate) written: usize,
    pub(crate) published: usize,
    pub(crate) consumers: BTreeMap<String, Counts>,
    /// The first events that are not published, or not applied.
    pub(crate) differences: Vec<Difference>,
    pub(crate) differences_total: usize,
    pub(crate) next: Vec<String>,
}

#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct Counts {
    pub(crate) received: usize,
    pub(crate) applied: usize,
    pub(crate) quarantined: usize,
    pub(crate) missing: usize,
    /// Events about which the consumer gave no answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unknown: Option<usize>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Difference {
    pub(crate) event_id: String,
    pub(crate) event_type: String,
    pub(crate) aggregate: String,
    pub(crate) written_at: i64,
    /// The consumer that has not applied the event, or empty if it is not published.
    pub(crate) consumer: String,
    pub(crate) state: String,
}

/// The events that one consumer has not applied.
struct Missing {
    /// The id and the aggregate of each, or `None` if they are too many to repair one by one.
    keys: Option<Vec<(String, String)>>,
    /// When the first and the last one were written, in epoch milliseconds.
    first: i64,
    last: i64,
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    /// The consumer has no handler for such events.
    Ignored,
    Applied,
    Quarantined,
    /// With the error, if the consumer has answered with one.
    Unknown(Option<String>),
    /// Why the consumer has not applied the event.
    Missing(String),
}

/// The consumers, and what decides which events they receive.
struct Consumers<'a> {
    aws: &'a Aws,
    all: Vec<&'a Function>,
    subscriptions: Subscriptions,
    routes: Routes,
    invoker: Invoker,
    /// Lets one batch at a time read quarantine and inbox, which it does for each event that is not applied.
    lookups: Mutex<()>,
}

/// Some events, and for each consumer the states of those that it has received.
struct Batch {
    events: Vec<StoredEvent>,
    states: Vec<Vec<State>>,
}

pub(crate) async fn run(aws: &Aws, system: &System, events: &Events, limit: usize) -> Result<Comparison, Failure> {
    let table = kept_outbox(system)?;
    let consumers = Consumers::new(aws, system, table).await?;
    let until = events.until.or_else(|| aws.database.now().checked_sub(USUAL_DELAY).ok());
    let mut comparison = Comparison {
        from: events.from.map(Timestamp::as_millisecond),
        until: until.map(Timestamp::as_millisecond),
        omits_last_minute: events.until.is_none(),
        kept_from: events.note_expired(aws, system.keep_days(table)),
        ..Comparison::default()
    };
    let mut missing: BTreeMap<&str, Missing> = BTreeMap::new();

    let compared = selection(&Events { until, ..events.clone() });
    // A named event is also looked for in the last minute, to say why it is left out.
    let selection = if events.event.is_some() { selection(events) } else { compared.clone() };
    let mut is_found = false;
    let mut kept = KeptEvents::new(aws, table, &selection);
    {
        let mut batches = pin!(consumers.invoker.in_order(kept.batches(), |mut events| {
            is_found |= !events.is_empty();
            events.retain(|event| compared.matches(event));
            consumers.ask(events)
        }));
        while let Some(Batch { events, states }) = batches.try_next().await? {
            comparison.add_written(&events, limit);
            for (consumer, states) in consumers.all.iter().zip(states) {
                let states = consumers.received(consumer, &events).into_iter().zip(states);
                comparison.add_states(consumer.owner(), states, &mut missing, limit);
            }
        }
    }

    if let Some(aggregate) = selection.aggregate.as_ref().filter(|_| !kept.has_read_event()) {
        aws.gaps.add(format!(
            "{aggregate} has no kept event, so nothing was compared; check its type and id, also for upper and lower case; the \
             outbox keeps events for {}",
            count(system.keep_days(table) as usize, "day")
        ));
    }
    if let Some(event) = events.event.as_ref().filter(|_| comparison.written == 0) {
        aws.gaps.add(if is_found {
            format!("the event {event} is of the last minute, which is left out; repeat this command in a minute")
        } else {
            format!(
                "no kept event of this selection has the id {event}; it can have expired, or come from another system"
            )
        });
    }
    comparison.next = comparison.advice(&missing, events, &system.scope);
    Ok(comparison)
}

impl<'a> Consumers<'a> {
    async fn new(aws: &'a Aws, system: &'a System, outbox: &str) -> Result<Self, Failure> {
        let (all, subscriptions) = (Vec::from_iter(system.consumers()), Subscriptions::read(aws, system).await?);
        let invoker = Invoker::new(aws, &all).await;
        Ok(Self { aws, all, subscriptions, routes: system.routes(outbox), invoker, lookups: Mutex::default() })
    }

    fn received<'e>(&self, consumer: &Function, events: &'e [StoredEvent]) -> Vec<&'e StoredEvent> {
        let published = events.iter().filter(|event| event.published_at.is_some());
        published.filter(|event| self.subscriptions.receives(consumer, &self.routes, event) != Some(false)).collect()
    }

    async fn ask(&self, events: Vec<StoredEvent>) -> Result<Batch, Failure> {
        let answers = self.all.iter().map(async |consumer| {
            let received = self.received(consumer, &events);
            let expected = dry_run::ask_with(self.aws, Some(&self.invoker), consumer, &received).await;
            (*consumer, received.into_iter().zip(expected))
        });
        let answers = future::join_all(answers).await;

        let _turn = self.lookups.lock().await;
        let states = answers.into_iter().map(|(consumer, answers)| {
            let states = stream::iter(answers).map(move |(event, expected)| state(self.aws, consumer, event, expected));
            states.buffered(CONCURRENT_REQUESTS).try_collect::<Vec<State>>()
        });
        let states = future::try_join_all(states).await?;
        Ok(Batch { events, states })
    }
}

async fn state(aws: &Aws, consumer: &Function, event: &StoredEvent, expected: Expected) -> Result<State, Failure> {
    if expected.is_applied() {
        return Ok(State::Applied);
    }
    if expected.is_unhandled() {
        return Ok(State::Ignored);
    }
    if let (Some(table), Some(key)) = (consumer.setting("QUARANTINE_TABLE"), &event.key)
        && !Quarantine::new(aws.database.clone(), table).find(consumer.owner(), key).await?.is_empty()
    {
        return Ok(State::Quarantined);
    }
    let verdict = if expected.is_new() { "not applied" } else { &expected.verdict };
    let reason = [verdict, &*expected.error].join(" ").trim_end().to_owned();
    if expected.is_inconclusive() {
        if let Some(key) = &event.key
            && consumer.applied(aws, key).await?.is_some()
        {
            return Ok(State::Applied);
        }
        aws.gaps.add(format!("{} did not say what it has applied: {}", consumer.owner(), expected.cause()));
        return Ok(State::Unknown((!expected.is_unanswered()).then_some(reason)));
    }
    Ok(State::Missing(reason))
}

impl Missing {
    fn new() -> Self {
        Self { keys: Some(Vec::new()), first: i64::MAX, last: i64::MIN }
    }

    fn add(&mut self, event: &StoredEvent, limit: usize) {
        (self.first, self.last) = (self.first.min(event.created_at), self.last.max(event.created_at));
        match &mut self.keys {
            Some(keys) if keys.len() < limit => keys.push((id_of(event), event.aggregate.clone())),
            _ => self.keys = None,
        }
    }

    /// Returns a replay for each event, or one for their period.
    fn replays(&self, consumer: &str, selected: &Events, scope: &str) -> Vec<String> {
        if let Some(keys) = &self.keys {
            return keys.iter().map(|(id, aggregate)| shell::replay(id, aggregate, consumer, scope)).collect();
        }
        let [from, until] = [self.first, self.last + 1].map(|at| Timestamp::from_millisecond(at).ok());
        let period = Events { from, until, ..selected.clone() };
        vec![format!("oncebox replay{}{}{scope}", period.options(), option("consumer", consumer))]
    }
}

impl Comparison {
    fn add_written(&mut self, events: &[StoredEvent], limit: usize) {
        self.written += events.len();
        for event in events {
            match event.published_at {
                Some(_) => self.published += 1,
                None => self.add(event, "", "not published".to_owned(), limit),
            }
        }
    }

    fn add_states<'a, 'e>(
        &mut self,
        consumer: &'a str,
        states: impl Iterator<Item = (&'e StoredEvent, State)>,
        missing: &mut BTreeMap<&'a str, Missing>,
        limit: usize,
    ) {
        let mut counts = self.consumers.remove(consumer).unwrap_or_default();
        for (event, state) in states {
            counts.received += usize::from(state != State::Ignored);
            match state {
                State::Ignored => {}
                State::Applied => counts.applied += 1,
                State::Quarantined => {
                    counts.quarantined += 1;
                    self.add(event, consumer, "in quarantine".to_owned(), limit);
                }
                State::Unknown(reason) => {
                    *counts.unknown.get_or_insert(0) += 1;
                    if let Some(reason) = reason {
                        self.add(event, consumer, reason, limit);
                    }
                }
                State::Missing(reason) => {
                    counts.missing += 1;
                    missing.entry(consumer).or_insert_with(Missing::new).add(event, limit);
                    self.add(event, consumer, reason, limit);
                }
            }
        }
        self.consumers.insert(consumer.to_owned(), counts);
    }

    fn advice(&self, missing: &BTreeMap<&str, Missing>, selected: &Events, scope: &str) -> Vec<String> {
        let mut next = Vec::new();
        if let Some(first) = self.differences.first() {
            next.push(command("trace", &first.aggregate, scope) + "   # shows where the events of an entity stopped");
        }
        for (consumer, _) in self.consumers.iter().filter(|(_, counts)| counts.quarantined > 0) {
            next.push(format!("oncebox quarantine list{}{scope}", option("consumer", consumer)));
        }
        next.extend(missing.iter().flat_map(|(consumer, events)| events.replays(consumer, selected, scope)));
        next
    }

    fn add(&mut self, event: &StoredEvent, consumer: &str, state: String, limit: usize) {
        self.differences_total += 1;
        if self.differences.len() < limit {
            self.differences.push(Difference {
                event_id: id_of(event),
                event_type: event.event_type.clone(),
                aggregate: event.aggregate.clone(),
                written_at: event.created_at,
                consumer: consumer.to_owned(),
                state,
            });
        }
    }
}

impl Report for Comparison {
    fn judges_system(&self) -> bool {
        true
    }

    fn needs_attention(&self) -> bool {
        self.differences_total > 0
    }
}
