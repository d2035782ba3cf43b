//! Which events were written, published and applied.
//!
//! The selection says whose consumers are judged. Their events come from every outbox that feeds them. [`Judge`] gives each
//! event its state, and [`tally`] turns the states into the [`comparison`] and its advice.

pub(crate) mod comparison;
mod handled;
mod losses;
mod tally;

use std::pin::pin;
use std::time::Duration;

use futures::future;
use futures::stream::TryStreamExt;
use jiff::Timestamp;
use oncebox::operations::{Selection, StoredEvent};

use self::comparison::Comparison;
pub(crate) use self::losses::unproven_of_entity;
use self::tally::Tally;
use super::events::{Events, nothing_kept, selection};
use super::repair;
use crate::aws::Aws;
use crate::deployment::connections::{Connections, Outbox};
use crate::deployment::subscriptions::Reach;
use crate::deployment::system::{Function, System};
use crate::failure::Failure;
use crate::invocations::handled_types;
use crate::invocations::invoker::Invoker;
use crate::judge::Judge;
use crate::tables::kept_events::KeptEvents;
use crate::tables::outbox_retention::OutboxRetention;
use crate::wording::count;

/// How long an event can be on its way.
const USUAL_DELAY: Duration = Duration::from_secs(60);

/// Reads the outboxes, one after the other.
struct Reading<'a> {
    aws: &'a Aws,
    system: &'a System,
    connections: &'a Connections,
    invoker: &'a Invoker,
    judge: Judge<'a>,
    /// The events that are read, and those of them that are compared.
    read: Selection,
    compared: Selection,
    seen: Seen,
}

/// The best kind of event that the outboxes have had, which explains an empty comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Seen {
    Nothing,
    Unselected,
    OfLastMinute,
    Compared,
}

pub(crate) async fn run(aws: &Aws, system: &System, events: &Events, limit: usize) -> Result<Comparison, Failure> {
    let connections = &Connections::read(aws, system).await;
    if connections.kept().next().is_none() && connections.other_senders(system).is_empty() {
        return Err(nothing_kept());
    }
    connections.note_unread(&aws.gaps);
    connections.note_forwarding(aws, system).await;

    let until = events.until.or_else(|| aws.database.now().checked_sub(USUAL_DELAY).ok());
    let unkept = Vec::from_iter(connections.feeding(system).filter(|outbox| outbox.keep_days == 0));
    unkept.iter().for_each(|outbox| aws.gaps.add(outbox.keeps_nothing()));
    let unkept = unkept.into_iter().filter(|outbox| outbox.is_selected);
    let comparison = Comparison {
        from: events.from.map(Timestamp::as_millisecond),
        until: until.map(Timestamp::as_millisecond),
        omits_last_minute: events.until.is_none(),
        broken: repair::cut_off(system, connections),
        left_out: connections.left_out(system, |_| true).into_iter().chain(unkept.map(Outbox::keeps_nothing)).collect(),
        ..Comparison::default()
    };
    let mut tally = Tally::new(aws, system, connections, comparison, limit);

    let compared = selection(&Events { until, ..events.clone() });
    // A named event is also looked for in the last minute, to say why it is left out.
    let read = if events.event.is_some() { selection(events) } else { compared.clone() };
    let invoker = &Invoker::new(aws, &Vec::from_iter(system.consumers())).await;
    let judge = Judge::new(aws, system, connections, Some(invoker));
    let mut reading = Reading { aws, system, connections, invoker, judge, read, compared, seen: Seen::Nothing };

    for outbox in connections.kept() {
        match reading.compare(outbox, &mut tally).await {
            Ok(retention) => note_compared(aws, events, outbox, retention, &mut tally.comparison),
            Err(failure) if outbox.is_selected => return Err(failure),
            Err(failure) => tally.comparison.left_out.extend(outbox.note_failure(&aws.gaps, failure)),
        }
    }
    reading.explain_nothing(events, &tally.comparison);
    reading.check_type(events).await;
    Ok(tally.finish(events).await)
}

/// Lists an outbox as compared, and notes if it does not keep the whole period.
fn note_compared(aws: &Aws, events: &Events, outbox: &Outbox, retention: OutboxRetention, comparison: &mut Comparison) {
    comparison.outboxes.push(outbox.table.clone());
    if let Some((kept_from, gap)) = events.expired(aws, &retention) {
        if outbox.is_selected {
            comparison.kept_from = comparison.kept_from.max(Some(kept_from));
            aws.gaps.add(gap);
        } else {
            let (table, keeps) = (&outbox.table, retention.keeps());
            comparison.left_out.push(format!("the outbox {table} {keeps}, so earlier ones were not compared"));
        }
    }
    comparison.kept.push(retention);
}

impl<'a> Reading<'a> {
    async fn compare(&mut self, outbox: &'a Outbox, tally: &mut Tally<'a>) -> Result<OutboxRetention, Failure> {
        let Self { aws, system, connections, invoker, judge, read, compared, seen } = self;
        let consumers =
            Vec::from_iter(system.consumers().filter(|consumer| connections.is_judged_at(outbox, consumer)));
        // Of an outbox outside the selection, only the events for these consumers count.
        let is_meant = |event: &StoredEvent| {
            outbox.is_selected || consumers.iter().any(|one| connections.reach(one, outbox, event) != Reach::Refused)
        };
        let ask = async |events: Vec<StoredEvent>| {
            let asked = Vec::from_iter(&events);
            let judge = |consumer: &&'a Function| judge.judge(consumer, outbox, &asked);
            let judgements = future::join_all(consumers.iter().map(judge)).await;
            Ok((events, judgements))
        };

        let mut kept = KeptEvents::new(aws, &outbox.table, read);
        {
            let mut batches = pin!(invoker.in_order(kept.batches(), |mut events| {
                events.retain(|event| {
                    let is_compared = compared.matches(event);
                    *seen = (*seen).max(if is_compared { Seen::Compared } else { Seen::OfLastMinute });
                    is_compared
                });
                ask(events)
            }));
            while let Some((events, judgements)) = batches.try_next().await? {
                tally.add_written(&Vec::from_iter(events.iter().filter(|event| is_meant(event))));
                for (consumer, judgements) in consumers.iter().zip(judgements) {
                    events.iter().zip(judgements).for_each(|(event, one)| tally.add(consumer, outbox, event, one));
                }
            }
        }
        if kept.has_read_event() {
            *seen = (*seen).max(Seen::Unselected);
        }
        Ok(OutboxRetention::new(outbox, kept.ages))
    }

    /// Notes a type that can be mistyped, because it has selected nothing, and the consumers list only other types as handled.
    async fn check_type(&self, events: &Events) {
        let Some(event_type) = events.event_type.as_ref().filter(|_| self.seen < Seen::OfLastMinute) else { return };
        let mut listed = Vec::new();
        for consumer in self.system.consumers().filter(|consumer| !consumer.is_other_language) {
            listed.extend(handled_types::list(self.aws, Some(self.invoker), consumer).await.ok().flatten());
        }
        if !listed.is_empty() && !listed.iter().any(|handlers| handlers.types.contains(event_type)) {
            self.aws.gaps.add(format!(
                "no selected event has the type {event_type}, and no consumer lists a handler for it; check its spelling, \
                 also for upper and lower case"
            ));
        }
    }

    /// Says why nothing was compared, if that can hide a loss.
    fn explain_nothing(&self, events: &Events, comparison: &Comparison) {
        let gaps = &self.aws.gaps;
        let compared = comparison.outboxes.iter().filter_map(|table| self.connections.outbox(table));
        let Some(keep_days) = compared.map(|outbox| outbox.keep_days).max() else {
            return gaps.add("no outbox could be compared".to_owned());
        };
        let is_compared = |outbox: &&Outbox| comparison.outboxes.contains(&outbox.table);
        let feeding = Vec::from_iter(self.connections.feeding(self.system));
        if !feeding.is_empty() && !feeding.iter().any(is_compared) {
            return gaps.add("no outbox that feeds the selected consumers could be compared".to_owned());
        }

        if let Some(aggregate) = self.read.aggregate.as_ref().filter(|_| self.seen == Seen::Nothing) {
            gaps.add(format!(
                "{aggregate} has no kept event, so nothing was compared; check its type and id, also for upper and lower \
                 case; the outbox keeps events for {}",
                count(keep_days as usize, "day")
            ));
        }
        if let Some(event) = events.event.as_ref().filter(|_| self.seen < Seen::Compared) {
            gaps.add(if self.seen == Seen::OfLastMinute {
                format!("the event {event} is of the last minute, which is left out; repeat this command in a minute")
            } else {
                format!(
                    "no kept event of this selection has the id {event}; it can have expired, or come from another system"
                )
            });
        }
    }
}
