//! Forecasts a replay, and publishes its events.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use futures::TryStreamExt;
use oncebox::dynamodb::{Item, StoreError};
use oncebox::operations::{Selection, StoredEvent};
use oncebox::outbox::Destination;
use tokio::sync::Mutex;

use super::choice::Chooser;
use super::held_back::HeldBack;
use super::source::{Admission, Source};
use super::{Forecast, Replay, Replayed};
use crate::aws::Aws;
use crate::aws::address::Address;
use crate::commands::events::selection;
use crate::commands::repair;
use crate::deployment::queue;
use crate::deployment::system::{Function, System};
use crate::failure::Failure;
use crate::invocations::invoker::Invoker;
use crate::judge::{Judge, Judgement, KnownNew, State};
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
    options: &'a Replay,
    consumers: Vec<&'a Function>,
    invoker: Invoker,
    has_fifo: bool,
}

impl<'a> Plan<'a> {
    pub(super) async fn new(
        aws: &'a Aws,
        system: &'a System,
        source: &'a Source<'a>,
        options: &'a Replay,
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
        let selection = selection(&options.events);
        Ok(Self { aws, system, source, replay, selection, options, consumers, invoker, has_fifo })
    }

    fn chooser(&self) -> Chooser<'_> {
        let Self { aws, system, source, options, .. } = *self;
        let judge = Judge::new(aws, system, source.connections, Some(&self.invoker));
        let judge = judge.knowing(match (options.catch_up, options.queue_recreated) {
            (true, _) => KnownNew::QueueAndTables,
            (false, true) => KnownNew::Queue,
            (false, false) => KnownNew::Nothing,
        });
        let judge = if options.moved || options.names_one_event() { judge } else { judge.for_sending() };
        Chooser {
            aws,
            system,
            source,
            options,
            selection: &self.selection,
            consumers: &self.consumers,
            judge,
            orders: Mutex::default(),
        }
    }

    /// Asks each consumer what it will do with the events.
    pub(super) async fn forecast(&self, start: Option<Item>, replayed: &mut Replayed) -> Result<(), Failure> {
        let (Source { connections, outbox, .. }, chooser) = (self.source, self.chooser());
        let (mut withheld, mut refused, mut affected) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let ask = async |events: Vec<StoredEvent>| {
            let choices = chooser.choose(&Vec::from_iter(&events)).await;
            Ok((events, choices))
        };

        let mut kept = KeptEvents::new(self.aws, &outbox.table, &self.selection).after(start);
        {
            let mut batches = pin!(self.invoker.in_order(kept.batches(), |mut events| {
                events.retain(|event| self.options.covers(event));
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
            while let Some((events, choices)) = batches.try_next().await? {
                for (event, choice) in events.iter().zip(choices) {
                    replayed.events += usize::from(choice.is_sent());
                    if !choice.holds.is_empty() {
                        choice.holds.into_iter().for_each(|hold| replayed.held_back.add(hold, event));
                        continue;
                    }
                    for (consumer, judgement) in choice.judged {
                        if chooser.can_have_effect(&judgement.state) {
                            affected.insert(&consumer.name, consumer);
                        }
                        self.add(replayed, self.system.label(consumer), event, judgement);
                    }
                }
            }
            // Each consumer's results stand together.
            let position =
                |one: &Forecast| self.consumers.iter().position(|each| self.system.label(each) == one.consumer);
            replayed.forecasts.sort_by_key(position);
            replayed.cautions.sort_by_key(position);
        }

        let describe = |(reason, events)| format!("{} will not be sent, because {reason}", count(events, "event"));
        replayed.left_out.extend(withheld.into_iter().map(describe));
        replayed.refused = refused;
        replayed.kept = OutboxRetention::new(outbox, kept.ages);
        replayed.before_replay = repair::cautions(self.aws, self.system, connections, affected.into_values()).await;
        Ok(())
    }

    fn add(&self, replayed: &mut Replayed, who: &str, event: &StoredEvent, judged: Judgement) {
        let Judgement { state, answer, .. } = judged;
        let caution = match &state {
            State::FinallyDiscarded => self.options.missing.then(|| ("discarded", String::new())),
            State::Discarded => Some(("discarded", String::new())),
            State::Doubtful(doubt) => Some(("doubtful", doubt.text())),
            State::Quarantined => self.options.missing.then(|| ("in_quarantine", String::new())),
            State::LostInRestore => self.options.missing.then(|| ("lost_in_restore", String::new())),
            State::Unpublished
            | State::NotSent
            | State::Unsubscribed
            | State::Ignored
            | State::Cancelled
            | State::Applied
            | State::Unknown
            | State::Missing => None,
        };
        if let Some((result, detail)) = caution {
            count_in(&mut replayed.cautions, who, result, event, &detail);
        }

        let Some(answer) = answer.filter(|_| state.is_replayed() || !self.options.missing) else { return };
        if answer.is_unanswered() {
            self.aws.gaps.add(text!("{who} did not say what it will do: ") + answer.cause());
        }
        let result = if state == State::FinallyDiscarded { "discarded" } else { answer.verdict.name() };
        count_in(&mut replayed.forecasts, who, result, event, &answer.error);
    }

    /// Says which events of a batch are sent. They are judged again, because the forecast can be hours old.
    async fn choose(chooser: &Chooser<'_>, events: &[StoredEvent], held_back: &Mutex<HeldBack>) -> Vec<bool> {
        let mut is_sent = Vec::from_iter(events.iter().map(|event| chooser.admits(event)));
        let (admitted, places): (Vec<_>, Vec<_>) = events.iter().zip(&mut is_sent).filter(|(_, is)| **is).unzip();
        let choices = chooser.choose(&admitted).await;

        let mut held_back = held_back.lock().await;
        for ((event, place), choice) in admitted.into_iter().zip(places).zip(choices) {
            *place = choice.is_sent();
            choice.holds.into_iter().for_each(|hold| held_back.add(hold, event));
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
        let (interruption, chooser) = (Interruption::watch(), self.chooser());
        let held_back = Mutex::new(std::mem::take(&mut replayed.held_back));
        let pages = Mutex::new(OrderedPages::new(self.aws, &self.source.outbox.table, &self.selection, self.has_fifo));
        let choose = async |events: &[StoredEvent]| Self::choose(&chooser, events, &held_back).await;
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
        replayed.held_back = std::mem::take(&mut *held_back.lock().await);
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
