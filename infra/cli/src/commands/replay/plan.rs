//! Forecasts a replay, and publishes its events.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use futures::{TryStreamExt, future};
use oncebox::dynamodb::{Item, StoreError};
use oncebox::operations::{Selection, StoredEvent};
use oncebox::outbox::Destination;
use tokio::sync::Mutex;

use super::source::{Admission, Source};
use super::{Forecast, Replay, Replayed};
use crate::aws::Aws;
use crate::aws::address::Address;
use crate::commands::events::selection;
use crate::commands::repair;
use crate::deployment::queue;
use crate::deployment::subscriptions::Reach;
use crate::deployment::system::{Function, System};
use crate::failure::Failure;
use crate::invocations::invoker::Invoker;
use crate::judge::{Judge, Judgement, State};
use crate::progress::{self, Interruption};
use crate::tables::kept_events::{KeptEvents, OrderedPages};
use crate::tables::outbox::id_of;
use crate::tables::outbox_retention::OutboxRetention;
use crate::text::text;
use crate::wording::count;

/// After each step, the progress is shown, and the replay can be interrupted.
const STEP: Duration = Duration::from_secs(2);
/// Failed events that are printed.
const MAX_FAILED: usize = 20;

/// The events that are published, and who receives them.
pub(super) struct Plan<'a> {
    aws: &'a Aws,
    system: &'a System,
    source: &'a Source<'a>,
    replay: oncebox::operations::Replay,
    selection: Selection,
    only_missing: bool,
    queue_recreated: bool,
    consumers: Vec<&'a Function>,
    invoker: Invoker,
    has_fifo: bool,
}

impl<'a> Plan<'a> {
    pub(super) async fn new(
        aws: &'a Aws,
        system: &'a System,
        source: &'a Source<'a>,
        options: &Replay,
    ) -> Result<Self, Failure> {
        let Source { connections, outbox, only, .. } = *source;
        let mut destinations = outbox.routes.clone();
        let mut consumers = Vec::from_iter(system.consumers().filter(|one| connections.is_judged_at(outbox, one)));
        if let Some(consumer) = only {
            // A consumer of a FIFO topic also has a standard queue, in which the events would lose their order.
            let queues = consumer.queues().map(|mapping| mapping.source.as_str());
            let arn = queues.min_by_key(|arn| !arn.is_fifo()).unwrap_or_default();
            let queue = serde_json::json!({ "*": [queue::url(aws, arn).await?] }).to_string();
            destinations = queue.parse().map_err(Failure::of("use the queue's address"))?;
            consumers = vec![consumer];
        }

        let (publisher, has_fifo) = (aws.publisher.clone(), destinations.all().any(Destination::is_fifo));
        let replay = oncebox::operations::Replay::new(aws.database.clone(), publisher, &*outbox.table, destinations);
        let (replay, invoker) = (replay.rows_per_second(options.rate), Invoker::new(aws, &consumers).await);
        let (selection, only_missing, queue_recreated) =
            (selection(&options.events), options.missing, options.queue_recreated);
        Ok(Self { aws, system, source, replay, selection, only_missing, queue_recreated, consumers, invoker, has_fifo })
    }

    fn judge(&self) -> Judge<'_> {
        let judge = Judge::new(self.aws, self.system, self.source.connections, Some(&self.invoker));
        if self.only_missing { judge.for_sending(self.queue_recreated) } else { judge }
    }

    /// Asks each consumer what it will do with the events.
    pub(super) async fn forecast(&self, start: Option<Item>, replayed: &mut Replayed) -> Result<(), Failure> {
        let (Source { connections, outbox, .. }, judge) = (self.source, self.judge());
        let (mut withheld, mut refused, mut affected) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let ask = async |events: Vec<StoredEvent>| {
            let judged = self
                .consumers
                .iter()
                .map(async |consumer| judge.judge(consumer, outbox, &self.received(consumer, &events)).await);
            let judged = future::join_all(judged).await;
            Ok((events, judged))
        };

        let mut kept = KeptEvents::new(self.aws, &outbox.table, &self.selection).after(start);
        {
            let mut batches = pin!(self.invoker.in_order(kept.batches(), |mut events| {
                // The relay publishes the others.
                events.retain(|event| event.published_at.is_some());
                events.retain(|event| {
                    for consumer in
                        self.consumers.iter().filter(|one| connections.refusing_filter(one, outbox, event).is_some())
                    {
                        *refused.entry(self.system.label(consumer).to_owned()).or_insert(0) += 1;
                    }
                    let admission = self.source.admit(event, self.aws.database.now());
                    if let Admission::Withheld(reason) = admission {
                        *withheld.entry(reason).or_insert(0) += 1;
                    }
                    admission == Admission::Sent
                });
                ask(events)
            }));
            while let Some((events, judged)) = batches.try_next().await? {
                let is_skipped = |one: &&Judgement| self.only_missing && !one.state.is_replayed();
                replayed.events += events.len() - judged.iter().flatten().filter(is_skipped).count();
                for (consumer, judgements) in self.consumers.iter().zip(judged) {
                    if judgements.iter().any(|one| self.can_have_effect(&one.state)) {
                        affected.insert(&consumer.name, *consumer);
                    }
                    let judgements = self.received(consumer, &events).into_iter().zip(judgements);
                    judgements.for_each(|(event, one)| self.add(replayed, self.system.label(consumer), event, one));
                }
            }
        }

        let describe = |(reason, events)| format!("{} will not be sent, because {reason}", count(events, "event"));
        replayed.left_out.extend(withheld.into_iter().map(describe));
        replayed.refused = refused;
        replayed.kept = OutboxRetention::new(outbox, kept.ages);
        replayed.before_replay = repair::cautions(self.aws, self.system, connections, affected.into_values()).await;
        Ok(())
    }

    fn can_have_effect(&self, state: &State) -> bool {
        state.is_replayed()
            || !self.only_missing && !matches!(state, State::Applied | State::Ignored | State::FinallyDiscarded)
    }

    fn received<'e>(&self, consumer: &Function, events: &'e [StoredEvent]) -> Vec<&'e StoredEvent> {
        let reach = |event| self.source.connections.reach(consumer, self.source.outbox, event);
        events.iter().filter(|event| !matches!(reach(event), Reach::Refused | Reach::Unsubscribed)).collect()
    }

    fn add(&self, replayed: &mut Replayed, who: &str, event: &StoredEvent, judged: Judgement) {
        let Judgement { state, answer, .. } = judged;
        let caution = match &state {
            State::FinallyDiscarded => self.only_missing.then(|| ("discarded", String::new())),
            State::Discarded => Some(("discarded", String::new())),
            State::Doubtful(doubt) => Some(("doubtful", doubt.text())),
            State::Quarantined => self.only_missing.then(|| ("in_quarantine", String::new())),
            State::LostInRestore => self.only_missing.then(|| ("lost_in_restore", String::new())),
            State::Unpublished
            | State::NotSent
            | State::Unsubscribed
            | State::Ignored
            | State::Applied
            | State::Unknown
            | State::Missing => None,
        };
        if let Some((result, detail)) = caution {
            count_in(&mut replayed.cautions, who, result, event, &detail);
        }

        let Some(answer) = answer.filter(|_| state.is_replayed() || !self.only_missing) else { return };
        if answer.is_unanswered() {
            self.aws.gaps.add(text!("{who} did not say what it will do: ") + answer.cause());
        }
        let result = if state == State::FinallyDiscarded { "discarded" } else { answer.verdict.name() };
        count_in(&mut replayed.forecasts, who, result, event, &answer.error);
    }

    /// Says which events of a batch are sent. They are judged again, because the forecast can be hours old.
    async fn choose(&self, judge: &Judge<'_>, events: &[StoredEvent]) -> Vec<bool> {
        let now = self.aws.database.now();
        let mut is_sent = Vec::from_iter(events.iter().map(|event| self.source.admit(event, now) == Admission::Sent));
        if let Some(consumer) = self.source.only.filter(|_| self.only_missing) {
            let (admitted, places): (Vec<_>, Vec<_>) = events.iter().zip(&mut is_sent).filter(|(_, is)| **is).unzip();
            for (place, judged) in places.into_iter().zip(judge.judge(consumer, self.source.outbox, &admitted).await) {
                *place = judged.state.is_replayed();
            }
        }
        is_sent
    }

    /// Publishes the events, and returns where it has ended, which a replay that was interrupted or failed needs.
    pub(super) async fn publish(
        &self,
        mut start: Option<Item>,
        replayed: &mut Replayed,
    ) -> (Option<Item>, Result<(), StoreError>) {
        let progress = progress::working(replayed.events);
        let (interruption, judge) = (Interruption::watch(), self.judge());
        let pages = Mutex::new(OrderedPages::new(self.aws, &self.source.outbox.table, &self.selection, self.has_fifo));
        let choose = async |events: &[StoredEvent]| self.choose(&judge, events).await;
        let read = |start| async {
            let mut pages = pages.lock().await;
            progress.set_message(format!(", {} read", count(pages.reader.rows_read(), "row")));
            pages.after(start, &choose).await
        };
        let result = loop {
            // A step is never cancelled, because its events would be sent without being counted.
            let step = match self.replay.rows_from(read, &self.selection, start.clone(), STEP).await {
                Ok(step) => step,
                Err(error) => break Err(error),
            };
            replayed.published += step.published;
            progress.set_position(u64::try_from(replayed.published).unwrap_or_default());
            let free = MAX_FAILED.saturating_sub(replayed.failed.len());
            replayed.failed.extend(step.failed.into_iter().take(free));
            start = step.next;
            if step.is_complete {
                break Ok(());
            }
            if interruption.is_requested() {
                replayed.is_interrupted = true;
                break Ok(());
            }
        };
        progress.finish_and_clear();
        (start, result)
    }
}

/// Counts an event among those with the same result. The first one is their example.
fn count_in(all: &mut Vec<Forecast>, consumer: &str, result: &str, event: &StoredEvent, detail: &str) {
    if let Some(known) = all.iter_mut().find(|one| one.consumer == consumer && one.result == result) {
        known.events += 1;
        return;
    }
    let example = [&id_of(event), detail].join(" ").trim_end().to_owned();
    all.push(Forecast { consumer: consumer.to_owned(), result: result.to_owned(), events: 1, example });
}
