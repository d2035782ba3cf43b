//! Counts the states of events, and advises on them. Its memory does not grow with their number.

use std::collections::{BTreeMap, BTreeSet};

use oncebox::operations::StoredEvent;

use super::comparison::{Comparison, Counts, Difference, Doubts};
use super::handled::Handled;
use super::losses::{Losses, is_loss};
use crate::aws::Aws;
use crate::commands::events::Events;
use crate::commands::repair::{self, MissingEvents};
use crate::deployment::connections::{Connections, Outbox};
use crate::deployment::system::{Function, System};
use crate::judge::{Doubt, Judgement, State};
use crate::shell::{Command, Options, Suggest};
use crate::tables::outbox::id_of;
use crate::text::{Text, text};

pub(super) struct Tally<'a> {
    aws: &'a Aws,
    system: &'a System,
    connections: &'a Connections,
    pub(super) comparison: Comparison,
    /// The differences that are listed, and the entities that get a replay of their own.
    limit: usize,
    /// By the names of function and outbox.
    losses: BTreeMap<(&'a str, &'a str), Losses<'a>>,
    /// Likewise, the events whose only doubt is that they are older than the queue.
    before_queue: BTreeMap<(&'a str, &'a str), Losses<'a>>,
    /// By the name of the function.
    handled: BTreeMap<&'a str, Handled>,
    /// The commands that list what is in quarantine.
    lists: BTreeSet<Command>,
    needs_redo: bool,
}

impl<'a> Tally<'a> {
    pub(super) fn new(
        aws: &'a Aws,
        system: &'a System,
        connections: &'a Connections,
        comparison: Comparison,
        limit: usize,
    ) -> Self {
        let (losses, before_queue, handled, lists) = Default::default();
        Self { aws, system, connections, comparison, limit, losses, before_queue, handled, lists, needs_redo: false }
    }

    pub(super) fn add_written(&mut self, events: &[&StoredEvent]) {
        for consumer in self.system.consumers() {
            self.counts(self.system.label(consumer));
        }
        self.comparison.written += events.len();
        for event in events {
            match event.published_at {
                Some(_) => self.comparison.published += 1,
                None => self.add_difference(event, "", "not published".to_owned()),
            }
        }
    }

    pub(super) fn add(&mut self, consumer: &'a Function, outbox: &'a Outbox, event: &StoredEvent, judged: Judgement) {
        let (who, Judgement { state, answer, .. }) = (self.system.label(consumer), &judged);
        let reason = || answer.as_ref().map(|answer| answer.reason());
        let (counter, difference): (fn(&mut Counts) -> &mut usize, Option<String>) = match state {
            State::NotSent if self.connections.refusing_filter(consumer, outbox, event).is_some() => {
                *self.comparison.refused.entry(who.to_owned()).or_default() += 1;
                return;
            }
            State::Unpublished | State::NotSent | State::Ignored | State::Cancelled => return,
            State::Applied => (|counts| &mut counts.applied, None),
            State::LostInRestore => {
                self.needs_redo = true;
                (|counts| &mut counts.missing, Some("lost in a restore".to_owned()))
            }
            State::Quarantined => {
                let list = Suggest::ListQuarantine.within(&self.system.scope_of(consumer));
                self.lists.insert(list.option("consumer", consumer.owner()));
                (|counts| &mut counts.quarantined, Some("in quarantine".to_owned()))
            }
            State::Discarded | State::FinallyDiscarded => (|counts| &mut counts.discarded, None),
            State::Unsubscribed => (|counts| &mut counts.missing, Some("not subscribed".to_owned())),
            State::Doubtful(doubt) => {
                self.add_doubt(consumer, outbox, event, doubt);
                (
                    |counts| &mut counts.doubtful,
                    judged.weigh_doubt(who, &self.aws.gaps).then(|| doubt.finding().to_owned()),
                )
            }
            State::Unknown => {
                let cause = answer.as_ref().map(|answer| answer.cause()).unwrap_or_default();
                self.aws.gaps.add(text!("{who} did not say what it has applied: ") + cause);
                let has_failed = answer.as_ref().is_some_and(|answer| !answer.is_unanswered());
                (|counts| &mut counts.unknown, reason().filter(|_| has_failed))
            }
            State::Missing => (|counts| &mut counts.missing, reason()),
        };
        let counts = self.counts(who);
        counts.received += 1;
        *counter(counts) += 1;
        if let Some(difference) = difference {
            self.add_difference(event, who, difference);
        }

        // Also if this event was applied in time, because the next one will be lost.
        let broken = self.connections.broken_for(consumer, outbox, event).map(|one| repair::subscribe(who, &one));
        let known = &mut self.comparison.broken;
        known.extend(broken.map(Text::from).filter(|broken| !known.contains(broken)));
        self.handled.entry(&consumer.name).or_default().note(event, &judged);
        if is_loss(state) {
            let losses = self.losses.entry((&consumer.name, &outbox.table));
            losses.or_insert_with(|| Losses::new(consumer, outbox)).add(event, self.limit);
        }
    }

    fn counts(&mut self, who: &str) -> &mut Counts {
        self.comparison.consumers.entry(who.to_owned()).or_default()
    }

    fn add_doubt(&mut self, consumer: &'a Function, outbox: &'a Outbox, event: &StoredEvent, doubt: &Doubt) {
        let (who, all) = (self.system.label(consumer), &mut self.comparison.doubts);
        match all.iter_mut().find(|one| one.consumer == who && one.outbox == outbox.table && one.doubt == *doubt) {
            Some(known) => (known.events, known.last) = (known.events + 1, known.last.max(event.created_at)),
            None => all.push(Doubts {
                consumer: who.to_owned(),
                outbox: outbox.table.clone(),
                events: 1,
                example: id_of(event),
                doubt: doubt.clone(),
                check: repair::check(doubt),
                last: event.created_at,
            }),
        }
        if *doubt == Doubt::OlderThanQueue {
            let losses = self.before_queue.entry((&consumer.name, &outbox.table));
            losses.or_insert_with(|| Losses::new(consumer, outbox)).add(event, self.limit);
        }
    }

    fn add_difference(&mut self, event: &StoredEvent, consumer: &str, state: String) {
        self.comparison.differences_total += 1;
        if self.comparison.differences.len() < self.limit {
            self.comparison.differences.push(Difference {
                event_id: id_of(event),
                event_type: event.event_type.clone(),
                aggregate: event.aggregate.clone(),
                written_at: event.created_at,
                consumer: consumer.to_owned(),
                state,
            });
        }
    }

    /// Returns the comparison with its advice, whose replays stay within the user's selection.
    pub(super) async fn finish(mut self, selected: &Events) -> Comparison {
        let (system, scope, mut next) = (self.system, &self.system.scope, Vec::new());
        let mut to_trace = Vec::from_iter(&self.comparison.differences);
        let of_type = Options::NONE.with_each("type", &selected.event_type);
        next.extend(self.lists.into_iter().map(|list| Text::from(list.options(of_type.clone()))));
        next.extend(self.needs_redo.then(|| Suggest::RestoreDryRun.within(scope).into()));

        for losses @ Losses { consumer, outbox, .. } in self.before_queue.values() {
            let missing = MissingEvents::new(system, self.connections, consumer, outbox, &losses.period(selected));
            self.comparison.conditional.push(missing.after_recreated_queue(system.label(consumer)));
        }
        let is_one_entity = selected.aggregate.is_some() || selected.event.is_some();
        for losses @ Losses { consumer, outbox, .. } in self.losses.values() {
            let missing = |events: &Events| MissingEvents::new(system, self.connections, consumer, outbox, events);
            let handled = self.handled.entry(&consumer.name).or_default();
            let unproven = losses.unproven(self.aws, handled, is_one_entity).await;
            if unproven.is_empty() {
                next.extend(losses.selections(selected).iter().map(|events| missing(events).replay().into()));
                continue;
            }
            // A trace reads one entity, so it can advise the replay of these events without the condition.
            to_trace.retain(|one| {
                one.consumer != system.label(consumer)
                    || unproven.iter().all(|skip| !skip.covers(&one.event_type, one.written_at))
            });
            let all = missing(&losses.period(selected));
            self.comparison.conditional.push(all.without_earlier_event(system.label(consumer), &unproven));
            let rest = losses.without(unproven, selected);
            next.extend(rest.map(|(events, skipped)| missing(&events).skipping(&skipped).replay().into()));
        }

        if let Some(first) = to_trace.first() {
            let trace = Suggest::Trace.of(&first.aggregate, scope);
            next.insert(0, trace.which("shows where the events of an entity stopped"));
        }
        for doubts in &mut self.comparison.doubts {
            doubts.check += &repair::leave_out(&doubts.doubt, doubts.last);
        }

        let receivers = self.losses.values().chain(self.before_queue.values()).map(|losses| losses.consumer);
        let before_replay = repair::cautions(self.aws, system, self.connections, receivers).await;
        let caution = (!before_replay.is_empty()).then_some(repair::ONLY_LOOKS_LOST);
        Comparison { before_replay, caution, next, ..self.comparison }
    }
}
