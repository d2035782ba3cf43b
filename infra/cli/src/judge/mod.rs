//! Judges a kept event at a consumer. Every command that calls an event lost, or sends it for that reason, asks here.
//!
//! An event without an inbox row is not always lost. A filter may have refused it, or an operator may have booked it by hand.
//! Its row may also be in an earlier inbox, or belong to another consumer. [`State`] and [`Doubt`] list the cases in the order in
//! which they are tested.
//!
//! The consumer's dry run settles nearly all events. Only the others cost requests to its [`records`]. Only those that would then
//! be sent are looked up at the other consumers, from which a handler can have [`moved`].

mod moved;
mod records;
mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use futures::stream::{self, StreamExt};
use oncebox::operations::StoredEvent;
use tokio::sync::Mutex;

use self::moved::FormerHandlers;
pub(crate) use self::records::is_in_restore_span;
use self::records::{Age, Beginnings, InboxRow, Records};
pub(crate) use self::state::{Doubt, Judgement, State};
use crate::aws::Aws;
use crate::deployment::connections::{Connections, Outbox};
use crate::deployment::subscriptions::Reach;
use crate::deployment::system::{CONCURRENT_REQUESTS, Function, System};
use crate::failure::Failure;
use crate::invocations::answer::{Answer, Verdict};
use crate::invocations::dry_run;
use crate::invocations::invoker::Invoker;
use crate::tables::existing_keys::Partitions;
use crate::text::text;

pub(crate) struct Judge<'a> {
    aws: &'a Aws,
    system: &'a System,
    connections: &'a Connections,
    /// A command that asks about many events has one.
    invoker: Option<&'a Invoker>,
    /// Whether events are sent because of its judgements.
    is_for_sending: bool,
    known_new: KnownNew,
    /// Those of each function, once a lookup has needed them. The lock lets one batch at a time read the tables.
    beginnings: Mutex<BTreeMap<String, Option<Beginnings>>>,
    former_handlers: FormerHandlers<'a>,
}

/// The parts of a consumer that the operator has declared to be new. That an event is older than they are is then no doubt.
#[derive(Debug, Clone, Copy)]
pub(crate) enum KnownNew {
    Nothing,
    Queue,
    QueueAndTables,
}

impl KnownNew {
    fn excuse(self, age: Age) -> Age {
        match self {
            Self::Nothing => age,
            Self::Queue => Age { before_queue: false, ..age },
            Self::QueueAndTables => Age { before_queue: false, before_inbox: false, before_quarantine: false, ..age },
        }
    }
}

/// An event that the consumer's dry run has not settled, and the place for its judgement.
struct Open<'e> {
    event: &'e StoredEvent,
    reach: Reach,
    answer: Answer,
    judgement: &'e mut Judgement,
}

impl<'a> Judge<'a> {
    pub(crate) fn new(
        aws: &'a Aws,
        system: &'a System,
        connections: &'a Connections,
        invoker: Option<&'a Invoker>,
    ) -> Self {
        let former_handlers = FormerHandlers::new(aws, system, connections, invoker);
        Self {
            aws,
            system,
            connections,
            invoker,
            is_for_sending: false,
            known_new: KnownNew::Nothing,
            beginnings: Mutex::default(),
            former_handlers,
        }
    }

    /// Returns the judge of a replay that sends no event whose handler can have moved.
    pub(crate) fn for_sending(self) -> Self {
        Self { is_for_sending: true, ..self }
    }

    pub(crate) fn knowing(self, known_new: KnownNew) -> Self {
        Self { known_new, ..self }
    }

    /// Judges events of one page. A table that cannot be read is a gap of the answer, and makes its events doubtful.
    pub(crate) async fn judge(&self, consumer: &Function, outbox: &Outbox, events: &[&StoredEvent]) -> Vec<Judgement> {
        let mut judgements = vec![Judgement::new(State::Unpublished, None); events.len()];
        let mut sent = Vec::new();
        for (&event, judgement) in events.iter().zip(&mut judgements).filter(|(event, _)| event.published_at.is_some())
        {
            match self.connections.reach(consumer, outbox, event) {
                Reach::Refused => judgement.state = State::NotSent,
                reach => sent.push((event, reach, judgement)),
            }
        }

        let asked = Vec::from_iter(sent.iter().map(|(event, ..)| *event));
        let answers = dry_run::ask(self.aws, self.invoker, consumer, &asked).await;
        let mut open = Vec::new();
        for ((event, reach, judgement), answer) in sent.into_iter().zip(answers) {
            match settled_by(&answer) {
                Some(state) => *judgement = Judgement::new(state, Some(answer)),
                None => open.push(Open { event, reach, answer, judgement }),
            }
        }
        if !open.is_empty() {
            self.look_up(consumer, outbox, open).await;
        }
        judgements
    }

    async fn look_up(&self, consumer: &Function, outbox: &Outbox, mut open: Vec<Open<'_>>) {
        let aws = self.aws;
        let mut known = self.beginnings.lock().await;
        if !known.contains_key(&consumer.name) {
            known.insert(consumer.name.clone(), Beginnings::read(aws, self.connections, consumer).await);
        }
        let beginnings = known.get(&consumer.name).and_then(Option::as_ref);
        let keys = Vec::from_iter(open.iter().filter_map(|one| one.event.key.clone()));
        let partitions = &Partitions::scan(aws, self.system, &keys, 1).await;

        let is_own = outbox.is_selected || !outbox.is_foreign_to(consumer);
        let judge = async |Open { event, reach, answer, judgement }: &mut Open<'_>| {
            let age = beginnings.map(|beginnings| beginnings.age(consumer, event, aws.database.now()));
            let age = age.map(|age| self.known_new.excuse(age));
            let records = aws.gaps.note(Records::read(aws, consumer, event, answer, partitions).await);
            **judgement = Judgement {
                was_discarded: records.as_ref().is_some_and(|records| records.was_discarded),
                was_edited: records.as_ref().is_some_and(|records| records.was_edited),
                state: records
                    .map_or(State::Doubtful(Doubt::UnreadRecords), |records| decide(*reach, answer, &records, age)),
                hides_new_queue: false,
                answer: Some(answer.clone()),
                // A new subscriber has many doubts about another service's events, and has lost nothing.
                doubt_counts: is_own || age.is_none_or(|age| age.before_queue && !age.before_service),
            };
        };
        stream::iter(&mut open).for_each_concurrent(CONCURRENT_REQUESTS, judge).await;

        open.retain(|one| {
            one.judgement.state.is_replayed() || one.judgement.state == State::Doubtful(Doubt::OlderThanQueue)
        });
        let events = Vec::from_iter(open.iter().map(|one| one.event));
        let doubts = self.former_handlers.doubts(consumer, outbox, &events, partitions).await;
        for Open { event, answer, judgement, .. } in open {
            let Some(doubt) = event.key.as_ref().and_then(|key| doubts.get(key)) else { continue };
            if let Doubt::UnknownHandlers(other) = doubt {
                if self.is_for_sending {
                    aws.gaps.note::<()>(Err(Failure::Failed(text!(
                        "events are not sent, because their handler can have moved from {other}"
                    ))));
                } else if answer.is_unanswered() {
                    // A role that only reads can ask no consumer. It still gets the replay printed, which judges again.
                    continue;
                }
            }
            let hides_new_queue = judgement.state == State::Doubtful(Doubt::OlderThanQueue);
            *judgement = Judgement { hides_new_queue, ..Judgement::new(State::Doubtful(doubt.clone()), Some(answer)) };
        }
    }
}

/// Returns the state of an event if the consumer's dry run is enough to tell it.
fn settled_by(answer: &Answer) -> Option<State> {
    match answer.verdict {
        Verdict::Duplicate if answer.is_discarded => Some(State::FinallyDiscarded),
        Verdict::Duplicate | Verdict::Stale => Some(State::Applied),
        Verdict::Cancelled => Some(State::Cancelled),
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

/// Returns the state of an event that the consumer's dry run has not settled. `age` is `None` if it could not be read.
fn decide(reach: Reach, answer: &Answer, records: &Records, age: Option<Age>) -> State {
    match records.inbox_row {
        Some(InboxRow::Discarded) => return State::FinallyDiscarded,
        Some(InboxRow::Cancelled) => return State::Cancelled,
        // Only the consumer knows whether an operator has finished such an event.
        Some(InboxRow::InRestoreSpan) if !answer.is_unanswered() => return State::LostInRestore,
        // The consumer rejects an event whose inbox row has other content. Without an edit, two events have one id.
        Some(_) if records.was_edited || answer.verdict != Verdict::Permanent => return State::Applied,
        Some(_) | None => {}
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
        Reach::Accepted => doubt_of_records(answer, records, age),
    };
    match doubt {
        Some(doubt) => State::Doubtful(doubt),
        None if answer.is_inconclusive() => State::Unknown,
        None => State::Missing,
    }
}

/// Returns why the consumer's records can lack an event that it has applied.
fn doubt_of_records(answer: &Answer, records: &Records, age: Option<Age>) -> Option<Doubt> {
    let (is_unread, age) = (age.is_none(), age.unwrap_or_default());
    let doubts = [
        (records.was_edited, Doubt::Edited),
        (is_unread, Doubt::UnreadRecords),
        (age.before_inbox, Doubt::OlderThan("inbox table")),
        (age.before_quarantine, Doubt::OlderThan("quarantine table")),
        (age.before_window || answer.verdict == Verdict::TooOld, Doubt::OlderThanWindow),
        (records.lacks_key, Doubt::NoKey),
        // An operator can lift this doubt for many events at once, so it must hide no other.
        (age.before_queue, Doubt::OlderThanQueue),
    ];
    doubts.into_iter().find_map(|(applies, doubt)| applies.then_some(doubt))
}
