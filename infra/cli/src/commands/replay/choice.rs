//! Decides which of the selected events a replay sends. The forecast and the replay itself both ask here.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future;
use futures::stream::{self, StreamExt};
use oncebox::operations::{Selection, StoredEvent};
use oncebox::outbox::Destination;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::Replay;
use super::held_back::{Hold, Reason};
use super::source::{Admission, Source};
use crate::aws::Aws;
use crate::aws::address::Address;
use crate::commands::overtaking;
use crate::deployment::subscriptions::Reach;
use crate::deployment::system::{CONCURRENT_REQUESTS, Function, System};
use crate::judge::{Doubt, Judge, Judgement, State};
use crate::tables::kept_events::BATCH;

/// An entity is read again after this time, so that a slow replay notices the events that have overtaken it since.
const MIN_ORDER_AGE: Duration = Duration::from_secs(60);
/// The order of a large entity is used for this many times as long as it took to read it.
const USE_PER_READ: u32 = 10;

pub(super) struct Chooser<'a> {
    pub(super) aws: &'a Aws,
    pub(super) system: &'a System,
    pub(super) source: &'a Source<'a>,
    pub(super) options: &'a Replay,
    pub(super) selection: &'a Selection,
    pub(super) consumers: &'a [&'a Function],
    pub(super) judge: Judge<'a>,
    /// By aggregate. The lock lets all batches of an entity share one read.
    pub(super) orders: Mutex<BTreeMap<String, Order<'a>>>,
}

/// The order of an entity's events, from the first selected one on.
pub(super) struct Order<'a> {
    /// By the sort keys of their rows.
    positions: BTreeMap<String, usize>,
    /// For each receiving function, the position of the last event that overtakes the earlier ones.
    last_overtaking: BTreeMap<Option<&'a str>, usize>,
    expires: Instant,
}

impl Order<'_> {
    fn new(expires: Instant) -> Self {
        Self { positions: BTreeMap::new(), last_overtaking: BTreeMap::new(), expires }
    }
}

/// What is decided about one event.
#[derive(Default)]
pub(super) struct Choice<'a> {
    /// The consumers that receive the event, each with its judgement.
    pub(super) judged: Vec<(&'a Function, Judgement)>,
    pub(super) holds: Vec<Hold>,
    /// Whether `--missing` leaves it out.
    is_skipped: bool,
}

impl Choice<'_> {
    pub(super) fn is_sent(&self) -> bool {
        !self.is_skipped && self.holds.is_empty()
    }
}

impl<'a> Chooser<'a> {
    /// Decides about published events that the source admits.
    pub(super) async fn choose(&self, events: &[&StoredEvent]) -> Vec<Choice<'a>> {
        let mut choices = self.choose_alone(events).await;
        if !self.options.out_of_order {
            self.keep_order(events, &mut choices).await;
        }
        choices
    }

    pub(super) fn admits(&self, event: &StoredEvent) -> bool {
        self.options.covers(event) && self.source.admit(event, self.aws.database.now()) == Admission::Sent
    }

    pub(super) fn can_have_effect(&self, state: &State) -> bool {
        state.is_replayed()
            || !self.options.missing
                && !matches!(state, State::Applied | State::Ignored | State::Cancelled | State::FinallyDiscarded)
    }

    /// Decides about each event without regard to the others of its entity.
    async fn choose_alone(&self, events: &[&StoredEvent]) -> Vec<Choice<'a>> {
        let Source { connections, outbox, .. } = *self.source;
        let ask = async |consumer: &'a Function| {
            let is_received = |(_, event): &(usize, &StoredEvent)| {
                !matches!(connections.reach(consumer, outbox, event), Reach::Refused | Reach::Unsubscribed)
            };
            let (places, received): (Vec<usize>, Vec<&StoredEvent>) =
                events.iter().copied().enumerate().filter(is_received).unzip();
            (consumer, places.into_iter().zip(self.judge.judge(consumer, outbox, &received).await))
        };

        let mut choices = Vec::from_iter(events.iter().map(|_| Choice::default()));
        for (consumer, judgements) in future::join_all(self.consumers.iter().copied().map(ask)).await {
            for (place, judgement) in judgements {
                let Some(choice) = choices.get_mut(place) else { continue };
                choice.is_skipped |= self.options.missing && !judgement.state.is_replayed();
                choice.holds.extend(self.repeats_effect(&judgement).map(|reason| self.hold(Some(consumer), reason)));
                choice.judged.push((consumer, judgement));
            }
        }
        choices
    }

    /// Returns why the event's effect can have happened without an inbox row, unless the operator has decided to send it.
    fn repeats_effect(&self, judgement: &Judgement) -> Option<Reason> {
        let Judgement { state, was_discarded, was_edited, hides_new_queue, .. } = judgement;
        // A delivery would redo the event, without the refusals and the order of `--restore`.
        if *state == State::LostInRestore && !self.options.missing {
            return Some(Reason::LostInRestore);
        }
        if self.options.names_one_event() || self.options.missing || !self.can_have_effect(state) {
            return None;
        }
        if *was_discarded {
            return Some(Reason::Discarded);
        }
        if *was_edited {
            return Some(Reason::Edited);
        }

        let State::Doubtful(doubt) = state else { return None };
        match doubt {
            Doubt::Moved(_) | Doubt::UnknownHandlers(_) if self.options.moved => {
                hides_new_queue.then_some(Reason::Older)
            }
            Doubt::Moved(_) | Doubt::UnknownHandlers(_) => Some(Reason::Moved { is_older: *hides_new_queue }),
            Doubt::OlderThan(_) | Doubt::OlderThanQueue => Some(Reason::Older),
            Doubt::UnreadSubscription
            | Doubt::UnevaluatedFilter
            | Doubt::Transformed
            | Doubt::Edited
            | Doubt::UnreadRecords
            | Doubt::OlderThanWindow
            | Doubt::NoKey => Some(Reason::Doubtful { cause: doubt.cause() }),
        }
    }

    fn hold(&self, consumer: Option<&Function>, reason: Reason) -> Hold {
        Hold { consumer: consumer.map(|consumer| self.system.unique_name(consumer).to_owned()), reason }
    }

    /// Holds back the events that would take effect in a FIFO queue after later events of their entities.
    async fn keep_order(&self, events: &[&StoredEvent], choices: &mut [Choice<'a>]) {
        let has_others = !self.source.other_subscribers(self.system).is_empty();
        let mut open = Vec::new();
        for (&event, choice) in events.iter().zip(choices).filter(|(_, choice)| choice.is_sent()) {
            let receivers = self.ordered_receivers(event, choice, has_others);
            if !receivers.is_empty() {
                open.push((event, choice, receivers));
            }
        }

        if open.is_empty() {
            return;
        }

        let mut orders = self.orders.lock().await;
        orders.retain(|_, order| Instant::now() < order.expires);
        let is_known = |event: &StoredEvent| {
            orders.get(&event.aggregate).is_some_and(|order| order.positions.contains_key(&event.event_id))
        };
        let unknown = open.iter().map(|(event, ..)| *event).filter(|event| !is_known(event));
        let read = self.read_orders(unknown.map(|event| &event.aggregate).collect()).await;
        orders.extend(read);

        for (event, choice, receivers) in open {
            let order = orders.get(&event.aggregate);
            let place = order.and_then(|order| Some((order, order.positions.get(&event.event_id)?)));
            for receiver in receivers {
                let name = receiver.map(|consumer| consumer.name.as_str());
                match place {
                    None => choice.holds.push(self.hold(receiver, Reason::UnknownOrder)),
                    Some((order, position)) if order.last_overtaking.get(&name) > Some(position) => {
                        choice.holds.push(self.hold(receiver, Reason::Overtaken));
                    }
                    Some(_) => {}
                }
            }
        }
    }

    /// Returns who can apply the event from a FIFO queue. `None` stands for the subscribers outside the selection.
    fn ordered_receivers(
        &self,
        event: &StoredEvent,
        choice: &Choice<'a>,
        has_others: bool,
    ) -> Vec<Option<&'a Function>> {
        if self.source.only.is_none() && !self.source.outbox.destinations(event).iter().any(Destination::is_fifo) {
            return Vec::new();
        }
        let applies = |(consumer, judgement): &&(&Function, Judgement)| {
            self.can_have_effect(&judgement.state) && consumer.queues().any(|mapping| mapping.source.is_fifo())
        };
        choice
            .judged
            .iter()
            .filter(applies)
            .map(|(consumer, _)| Some(*consumer))
            .chain(has_others.then_some(None))
            .collect()
    }

    /// Reads and judges the events of these entities. The result lacks an entity that could not be read.
    async fn read_orders(&self, aggregates: BTreeSet<&String>) -> BTreeMap<String, Order<'a>> {
        let start = Instant::now();
        let read = async |aggregate: &String| {
            let history =
                self.aws.gaps.note(overtaking::history(self.aws, &self.source.outbox.table, aggregate).await)?;
            Some(Vec::from_iter(history.into_iter().skip_while(|event| !self.selects(event))))
        };
        let histories: Vec<_> = stream::iter(aggregates).map(read).buffered(CONCURRENT_REQUESTS).collect().await;
        let events = Vec::from_iter(histories.iter().flatten().flat_map(|events| events.iter().enumerate()));

        let mut orders = BTreeMap::new();
        for &(position, event) in &events {
            let order = orders.entry(event.aggregate.clone()).or_insert_with(|| Order::new(start));
            order.positions.insert(event.event_id.clone(), position);
        }
        // The first event of an entity overtakes none.
        for batch in Vec::from_iter(events.into_iter().filter(|(position, _)| *position > 0)).chunks(BATCH) {
            let choices = self.choose_alone(&Vec::from_iter(batch.iter().map(|(_, event)| *event))).await;
            for (&(position, event), choice) in batch.iter().zip(choices) {
                let Some(order) = orders.get_mut(&event.aggregate) else { continue };
                let receivers = self.consumers.iter().copied().map(Some).chain([None]);
                for receiver in receivers.filter(|receiver| self.overtakes(event, &choice, *receiver)) {
                    order.last_overtaking.insert(receiver.map(|consumer| consumer.name.as_str()), position);
                }
            }
        }

        let expires = Instant::now() + MIN_ORDER_AGE.max(start.elapsed() * USE_PER_READ);
        orders.values_mut().for_each(|order| order.expires = expires);
        orders
    }

    fn selects(&self, event: &StoredEvent) -> bool {
        self.selection.matches(event) && self.admits(event)
    }

    /// Returns whether a later event can have had its effect before this replay. A duplicate does not repeat that effect.
    fn overtakes(&self, later: &StoredEvent, choice: &Choice<'_>, receiver: Option<&Function>) -> bool {
        let is_sent = choice.is_sent() && self.selects(later);
        let Some(receiver) = receiver else { return !is_sent };
        let Some((_, judgement)) = choice.judged.iter().find(|(consumer, _)| consumer.name == receiver.name) else {
            return false;
        };
        match judgement.state {
            State::Unpublished
            | State::NotSent
            | State::Unsubscribed
            | State::Ignored
            | State::Cancelled
            | State::Quarantined => false,
            State::Applied | State::LostInRestore | State::FinallyDiscarded => true,
            State::Missing if !self.options.covers(later) => false,
            State::Discarded | State::Doubtful(_) | State::Unknown | State::Missing => !is_sent,
        }
    }
}
