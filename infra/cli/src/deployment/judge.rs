//! Judges a kept event at a consumer. Every command that calls an event lost, or sends it for that reason, asks here.
//!
//! An event without an inbox row is not always lost. A filter may have refused it, or an operator may have booked it by hand.
//! Its row may also be in an earlier inbox. [`State`] lists the cases in the order in which they are tested.
//!
//! The consumer's dry run settles nearly all events. Only the others cost requests to its tables.

use std::collections::BTreeMap;

use futures::stream::{self, StreamExt};
use jiff::Timestamp;
use oncebox::operations::{Quarantine, StoredEvent};
use oncebox::restore::Spans;
use tokio::sync::Mutex;

use super::answer::{Answer, Verdict};
use super::audit;
use super::aws::Aws;
use super::connections::{Connections, Outbox};
use super::dry_run;
use super::gaps::Gaps;
use super::invoker::Invoker;
use super::occupied::Partitions;
use super::subscriptions::Reach;
use super::system::{CONCURRENT_REQUESTS, Function, System};
use crate::failure::Failure;

/// What has happened to an event at a consumer. The first state that fits decides.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Unpublished,
    /// No route leads to the consumer, or its filter refuses the event.
    NotSent,
    /// The consumer has no handler for such events, or ignores them by name.
    Ignored,
    /// Also after an operator's edit, or if a newer event has replaced it.
    Applied,
    /// The event has an inbox row, but a restore has lost its writes.
    LostInRestore,
    Quarantined,
    Discarded,
    /// The consumer's queue admits the event's topic, but has no subscription. Its filter is therefore unknown.
    Unsubscribed,
    Doubtful(Doubt),
    /// The event has no inbox row, and its dry run has failed or given no answer.
    Unknown,
    Missing,
}

/// Why it is not safe to send an event that the consumer has no record of.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Doubt {
    UnreadSubscription,
    UnevaluatedFilter,
    Transformed,
    Edited,
    /// The event is older than this part of the consumer.
    OlderThan(&'static str),
    /// The consumer's decoder gives the event its key, without which its records cannot be found.
    NoKey,
    UnreadRecords,
}

/// The state of an event, and the dry run behind it. A consumer is not asked about an event that is not sent to it.
#[derive(Debug, Clone)]
pub(crate) struct Judgement {
    pub(crate) state: State,
    pub(crate) answer: Option<Answer>,
}

pub(crate) struct Judge<'a> {
    aws: &'a Aws,
    system: &'a System,
    connections: &'a Connections,
    /// A command that asks about many events has one.
    invoker: Option<&'a Invoker>,
    /// Those of each function, once a lookup has needed them. The lock lets one batch at a time read the tables.
    beginnings: Mutex<BTreeMap<String, Option<Beginnings>>>,
}

/// When a consumer's inbox, its oldest queue and its quarantine were created, in epoch milliseconds. It has no records of
/// earlier events.
type Beginnings = Vec<(&'static str, i64)>;

/// What a consumer's tables have about an event.
#[derive(Default)]
struct Records {
    /// The time in its inbox row.
    applied_at: Option<i64>,
    is_quarantined: bool,
    was_discarded: bool,
    was_edited: bool,
}

impl State {
    /// Returns whether `replay --missing` sends such an event.
    pub(crate) fn is_replayed(self) -> bool {
        match self {
            Self::Unknown | Self::Missing => true,
            Self::Unpublished
            | Self::NotSent
            | Self::Ignored
            | Self::Applied
            | Self::LostInRestore
            | Self::Quarantined
            | Self::Discarded
            | Self::Unsubscribed
            | Self::Doubtful(_) => false,
        }
    }
}

impl Doubt {
    /// Returns whether the event may have been applied. Otherwise, it may not be for this consumer.
    pub(crate) fn may_be_applied(self) -> bool {
        match self {
            Self::UnreadSubscription | Self::UnevaluatedFilter | Self::Transformed => false,
            Self::Edited | Self::OlderThan(_) | Self::NoKey | Self::UnreadRecords => true,
        }
    }

    /// Gives the doubt its weight in the exit status. Returns whether it needs a person, or else notes a gap if it can hide a loss.
    pub(crate) fn weigh(self, who: &str, consumer: &Function, outbox: &Outbox, gaps: &Gaps) -> bool {
        // A new subscriber has many doubts about another service's events, and has lost nothing.
        let counts = outbox.is_selected || !outbox.is_foreign_to(consumer);
        if counts && !self.may_be_applied() {
            gaps.add(format!("{who} has not applied an event that {}", self.text()));
        }
        counts && self.may_be_applied()
    }

    /// Returns the doubt with its cause.
    pub(crate) fn text(self) -> String {
        let cause = match self {
            Self::UnreadSubscription => "its route or its subscription could not be read",
            Self::UnevaluatedFilter => "its filter could not be evaluated",
            Self::Transformed => "its rule transforms events",
            Self::Edited => "an operator has edited it",
            Self::OlderThan(part) => &format!("it is older than the consumer's {part}"),
            Self::NoKey => "its body is not a CloudEvent",
            Self::UnreadRecords => "a queue or table of the consumer does not exist or cannot be read",
        };
        let doubt = if self.may_be_applied() { "may have been applied" } else { "may not be for this consumer" };
        format!("{doubt}, because {cause}")
    }

    /// Returns what a person must check before such an event is sent.
    pub(crate) fn check(self) -> &'static str {
        match self {
            Self::UnreadSubscription | Self::UnevaluatedFilter => "compare the event with the subscription's filter",
            Self::Transformed => "check in the consumer's data whether the transformed event has arrived",
            Self::Edited => "check in the consumer's data whether the edited message has arrived",
            Self::OlderThan(_) => {
                "check in the consumer's data whether old code, an earlier name or an earlier inbox has applied it; if the \
                 consumer is new, let it catch up as in docs/how-to/replay.md, or leave such events out with --from"
            }
            Self::NoKey | Self::UnreadRecords => "check the consumer's data and its quarantine",
        }
    }
}

impl<'a> Judge<'a> {
    pub(crate) fn new(
        aws: &'a Aws,
        system: &'a System,
        connections: &'a Connections,
        invoker: Option<&'a Invoker>,
    ) -> Self {
        Self { aws, system, connections, invoker, beginnings: Mutex::default() }
    }

    /// Judges events of one page. A table that cannot be read is a gap of the answer, and makes its events doubtful.
    pub(crate) async fn judge(&self, consumer: &Function, outbox: &Outbox, events: &[&StoredEvent]) -> Vec<Judgement> {
        let mut judgements = Vec::from_iter(events.iter().map(|event| {
            let state = if event.published_at.is_none() { State::Unpublished } else { State::NotSent };
            Judgement { state, answer: None }
        }));
        let published = events.iter().zip(&mut judgements).filter(|(event, _)| event.published_at.is_some());
        let reached = published.map(|(&event, place)| (event, self.connections.reach(consumer, outbox, event), place));
        let sent = Vec::from_iter(reached.filter(|(_, reach, _)| *reach != Reach::Refused));

        let asked = Vec::from_iter(sent.iter().map(|(event, ..)| *event));
        let answers = dry_run::ask(self.aws, self.invoker, consumer, &asked).await;
        let mut open = Vec::new();
        for ((event, reach, place), answer) in sent.into_iter().zip(answers) {
            match settled_by(&answer) {
                Some(state) => *place = Judgement { state, answer: Some(answer) },
                None => open.push((event, reach, place, answer)),
            }
        }
        if open.is_empty() {
            return judgements;
        }

        let mut beginnings = self.beginnings.lock().await;
        if !beginnings.contains_key(&consumer.name) {
            beginnings.insert(consumer.name.clone(), self.beginnings(consumer).await);
        }
        let beginnings = beginnings.get(&consumer.name).and_then(Option::as_ref);
        let keys = Vec::from_iter(open.iter().filter_map(|(event, ..)| event.key.clone()));
        let partitions = &Partitions::scan(self.aws, self.system, &keys, 1).await;
        let look_up = async |(event, reach, place, answer): (&StoredEvent, Reach, &mut Judgement, Answer)| {
            let records = self.aws.gaps.note(self.records(consumer, event, &answer, partitions).await);
            let state = records.map_or(State::Doubtful(Doubt::UnreadRecords), |records| {
                decide(consumer, reach, &answer, &records, self.doubt_of_age(consumer, event, &answer, beginnings))
            });
            *place = Judgement { state, answer: Some(answer) };
        };
        stream::iter(open).for_each_concurrent(CONCURRENT_REQUESTS, look_up).await;
        judgements
    }

    async fn records(
        &self,
        consumer: &Function,
        event: &StoredEvent,
        answer: &Answer,
        partitions: &Partitions,
    ) -> Result<Records, Failure> {
        let (aws, owner, mut records) = (self.aws, consumer.owner(), Records::default());
        let Some(key) = &event.key else { return Ok(records) };
        // A consumer that would apply the event has just looked into its inbox.
        if answer.verdict != Verdict::New || consumer.is_restored() {
            records.applied_at = consumer.applied(aws, key).await?.map(|row| row.applied_at);
        }
        if answer.is_unanswered() && records.applied_at.is_some_and(|at| is_in_restore_span(consumer, at)) {
            aws.gaps.add_expected(format!("{owner} did not say what its restore has lost: {}", answer.cause()));
        }
        if let Some(table) = consumer.setting("QUARANTINE_TABLE").filter(|_| partitions.may_have(owner, key)) {
            let entries = Quarantine::new(aws.database.clone(), table).find(owner, key).await;
            records.is_quarantined = !entries.map_err(Failure::of(format!("read the quarantine {table}")))?.is_empty();
            // An action is recorded before it removes the message, so this order of reads cannot miss both.
            let actions = audit::find(aws, table, &format!("{owner}#{key}")).await?;
            records.was_discarded = actions.iter().any(|action| action.name == "discard");
            records.was_edited = actions.iter().any(|action| action.name == "edit");
        }
        Ok(records)
    }

    /// Returns `None` if a queue or a table cannot be read.
    async fn beginnings(&self, consumer: &Function) -> Option<Beginnings> {
        let created = async |setting| {
            let Some(table) = consumer.setting(setting) else { return Some(0) };
            let described = self.aws.dynamodb.describe_table().table_name(table).send().await;
            let described = described.map_err(Failure::of(format!("read the age of the table {table}")));
            let created = self.aws.gaps.note(described)?.table.and_then(|table| table.creation_date_time);
            Some(created.and_then(|created| created.to_millis().ok()).unwrap_or_default())
        };
        let queues = consumer.queues().map(|mapping| Some(self.connections.queue(&mapping.source)?.created_at));
        let oldest_queue = queues.collect::<Option<Vec<i64>>>()?.into_iter().min().unwrap_or_default();
        Some(vec![
            ("inbox table", created("INBOX_TABLE").await?),
            ("queue", oldest_queue),
            ("quarantine table", created("QUARANTINE_TABLE").await?),
        ])
    }

    /// Returns why the consumer's records can lack an event that it has applied.
    fn doubt_of_age(
        &self,
        consumer: &Function,
        event: &StoredEvent,
        answer: &Answer,
        beginnings: Option<&Beginnings>,
    ) -> Option<Doubt> {
        let Some(beginnings) = beginnings else { return Some(Doubt::UnreadRecords) };
        if let Some((part, _)) = beginnings.iter().find(|(_, at)| event.created_at < *at) {
            Some(Doubt::OlderThan(part))
        } else if answer.verdict == Verdict::TooOld || consumer.has_forgotten(event, self.aws.database.now()) {
            Some(Doubt::OlderThan("inbox window"))
        } else {
            event.key.is_none().then_some(Doubt::NoKey)
        }
    }
}

/// Returns the state of an event if the consumer's dry run is enough to tell it.
fn settled_by(answer: &Answer) -> Option<State> {
    match answer.verdict {
        Verdict::Duplicate | Verdict::Stale => Some(State::Applied),
        Verdict::Unhandled => Some(State::Ignored),
        Verdict::New
        | Verdict::Transient
        | Verdict::Permanent
        | Verdict::TooOld
        | Verdict::NotStarted
        | Verdict::NoAnswer
        | Verdict::Other(_) => None,
    }
}

/// Returns the state of an event that the consumer's dry run has not settled.
fn decide(consumer: &Function, reach: Reach, answer: &Answer, records: &Records, age: Option<Doubt>) -> State {
    if let Some(at) = records.applied_at {
        // Only the consumer knows whether an operator has finished such an event.
        if is_in_restore_span(consumer, at) && !answer.is_unanswered() {
            return State::LostInRestore;
        }
        // The consumer rejects an event whose inbox row has other content. Without an edit, two events have one id.
        if records.was_edited || answer.verdict != Verdict::Permanent {
            return State::Applied;
        }
    }
    if records.is_quarantined {
        return State::Quarantined;
    }
    if records.was_discarded {
        return State::Discarded;
    }

    let doubt = match reach {
        Reach::Refused => return State::NotSent,
        Reach::Unsubscribed => return State::Unsubscribed,
        Reach::Unread => Some(Doubt::UnreadSubscription),
        Reach::Unevaluated => Some(Doubt::UnevaluatedFilter),
        Reach::Transformed => Some(Doubt::Transformed),
        Reach::Accepted => records.was_edited.then_some(Doubt::Edited).or(age),
    };
    match doubt {
        Some(doubt) => State::Doubtful(doubt),
        None if answer.is_inconclusive() => State::Unknown,
        None => State::Missing,
    }
}

/// Returns whether a restore can have lost a commit of this time, in epoch milliseconds.
pub(crate) fn is_in_restore_span(consumer: &Function, applied_at: i64) -> bool {
    let spans = consumer.setting("RESTORE_SPAN").and_then(|text| text.parse::<Spans>().ok());
    let at = Timestamp::from_millisecond(applied_at).unwrap_or_default();
    spans.is_some_and(|spans| spans.end_of_loss(at, consumer.timeout).is_some())
}
