//! Publishing kept events again.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use futures::{TryStreamExt, future};
use oncebox::dynamodb::{Item, StoreError};
use oncebox::operations::{Selection, StoredEvent};
use oncebox::outbox::{Destination, Routes};
use oncebox::telemetry::redacted_message;
use serde::Serialize;
use tokio::sync::Mutex;

use super::events::{Events, kept_outbox, selection};
use super::operator::{Operator, Writing};
use super::report::Report;
use crate::deployment::audit::{self, Action};
use crate::deployment::aws::Aws;
use crate::deployment::dry_run::{self, Expected};
use crate::deployment::invoker::Invoker;
use crate::deployment::kept::{KeptEvents, OrderedPages};
use crate::deployment::outbox::id_of;
use crate::deployment::queue;
use crate::deployment::subscriptions::Subscriptions;
use crate::deployment::system::{Function, System};
use crate::failure::Failure;
use crate::progress::{self, Interruption};
use crate::shell::option;
use crate::wording::count;

/// After each step, the progress is shown, and the replay can be interrupted.
const STEP: Duration = Duration::from_secs(2);
/// Failed events that are printed.
const MAX_FAILED: usize = 20;
/// Earlier replays that are printed.
const MAX_EARLIER: usize = 3;

#[derive(Debug, Clone, Args)]
pub(crate) struct Replay {
    #[command(flatten)]
    pub(crate) events: Events,
    /// Send the events only to the queue of this consumer
    #[arg(long, value_name = "NAME")]
    pub(crate) consumer: Option<String>,
    /// Where an interrupted replay continues, as it has printed
    #[arg(long, value_name = "POSITION")]
    pub(crate) after: Option<String>,
    #[command(flatten)]
    pub(crate) writing: Writing,
    /// Events per second
    #[arg(long, default_value_t = 50, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) rate: u32,
    #[command(flatten)]
    pub(crate) after_restore: super::restore::Options,
}

/// What a replay will do, and what it has done.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Replayed {
    /// Selected events that were published before.
    pub(crate) events: usize,
    /// When the kept days begin, in epoch milliseconds, if the selected period begins earlier.
    pub(crate) kept_from: Option<i64>,
    /// What each consumer will do with them.
    pub(crate) forecasts: Vec<Forecast>,
    /// The last replays of this outbox.
    pub(crate) earlier: Vec<Action>,
    pub(crate) is_dry_run: bool,
    pub(crate) published: usize,
    /// Event ids and errors of events that were not accepted.
    pub(crate) failed: Vec<(String, String)>,
    pub(crate) is_interrupted: bool,
    /// How to continue after an interruption.
    pub(crate) next: Option<String>,
}

/// The events that a consumer will treat alike.
#[derive(Debug, Serialize)]
pub(crate) struct Forecast {
    pub(crate) consumer: String,
    /// `new`, or the name of another verdict than `applied`.
    pub(crate) result: String,
    pub(crate) events: usize,
    /// The id of the first event, and its error.
    pub(crate) example: String,
}

/// The events that are published, and who receives them.
struct Plan<'a> {
    aws: &'a Aws,
    replay: oncebox::operations::Replay,
    selection: Selection,
    consumers: Vec<&'a Function>,
    subscriptions: Subscriptions,
    /// The usual routes, even if the events go to the queue of one consumer.
    routes: Routes,
    table: &'a str,
    has_fifo: bool,
}

/// Publishes the selected events. `explain` shows the forecast before the question.
pub(crate) async fn run(
    aws: &Aws,
    system: &System,
    operator: &dyn Operator,
    replay: &Replay,
    explain: impl Fn(&Replayed) -> Result<(), Failure>,
) -> Result<Replayed, Failure> {
    let table = kept_outbox(system)?;
    // What is written from now on is published by the relay.
    let until = replay.events.until.unwrap_or_else(|| aws.database.now());
    let replay = &Replay { events: Events { until: Some(until), ..replay.events.clone() }, ..replay.clone() };
    let start = replay.after.as_deref().map(position).transpose()?;
    let plan = Plan::new(aws, system, table, replay).await?;
    let mut replayed = Replayed { is_dry_run: replay.writing.dry_run, ..plan.forecast(start.clone()).await? };
    replayed.kept_from = replay.events.note_expired(aws, system.keep_days(table));
    // Consumers can have other tables.
    let quarantine = system.relays(table).find_map(|relay| relay.setting("QUARANTINE_TABLE"));
    if let Some(quarantine) = quarantine {
        replayed.earlier = audit::find(aws, quarantine, &replays_of(table)).await?;
        replayed.earlier.drain(..replayed.earlier.len().saturating_sub(MAX_EARLIER));
    }
    if replay.writing.dry_run || replayed.events == 0 {
        return Ok(replayed);
    }
    if !replay.writing.yes {
        explain(&replayed)?;
        operator.confirm(&format!("Publish {} again?", count(replayed.events, "event")))?;
    }
    if let Some(quarantine) = quarantine {
        let command = command(replay, replay.after.as_deref());
        audit::record(aws, quarantine, &replays_of(table), &aws.user().await?, &command).await?;
    }
    let (position, result) = plan.publish(start, &mut replayed).await;
    let next = command(replay, position.as_ref().and_then(position_of).as_deref()) + &system.scope;
    result.map_err(|error| {
        let (error, published) = (redacted_message(&error), count(replayed.published, "event"));
        Failure::Failed(format!("{error}, after {published} had been published; to continue, type: {next}"))
    })?;
    replayed.next = replayed.is_interrupted.then_some(next);
    Ok(replayed)
}

/// Returns the subject under which the replays of an outbox table are recorded.
fn replays_of(outbox: &str) -> String {
    format!("replay#{outbox}")
}

impl<'a> Plan<'a> {
    async fn new(aws: &'a Aws, system: &'a System, table: &'a str, replay: &Replay) -> Result<Self, Failure> {
        let (subscriptions, routes) = (Subscriptions::read(aws, system).await?, system.routes(table));
        let (mut selection, mut destinations) = (selection(&replay.events), routes.clone());
        let mut consumers: Vec<&Function> = system.consumers().collect();
        if let Some(name) = &replay.consumer {
            let consumer = system.consumer(name)?;
            // A consumer of a FIFO topic also has a standard queue, in which the events would lose their order.
            let queues = consumer.queues().map(|mapping| mapping.source.as_str());
            let arn = queues.min_by_key(|arn| !arn.ends_with(".fifo")).unwrap_or_default();
            let queue = serde_json::json!({ "*": [queue::url(aws, arn).await?] }).to_string();
            destinations = queue.parse().map_err(Failure::of("use the queue's address"))?;
            consumers = vec![consumer];
            // The queue has no filter, unlike the subscription.
            let (subscriptions, routes, consumer) = (subscriptions.clone(), routes.clone(), consumer.clone());
            let is_received =
                move |event: &StoredEvent| subscriptions.receives(&consumer, &routes, event) != Some(false);
            selection.only_if = Some(Arc::new(is_received));
        }
        let (publisher, has_fifo) = (aws.publisher.clone(), destinations.all().any(Destination::is_fifo));
        let replayer = oncebox::operations::Replay::new(aws.database.clone(), publisher, table, destinations);
        let replay = replayer.rows_per_second(replay.rate);
        Ok(Self { aws, replay, selection, consumers, subscriptions, routes, table, has_fifo })
    }

    /// Asks each consumer what it will do with the events.
    async fn forecast(&self, start: Option<Item>) -> Result<Replayed, Failure> {
        let mut replayed = Replayed::default();
        let invoker = Invoker::new(self.aws, &self.consumers).await;
        let mut kept = KeptEvents::new(self.aws, self.table, &self.selection).after(start);
        let mut batches = pin!(invoker.in_order(kept.batches(), |events| self.ask(&invoker, events)));
        while let Some((events, answers)) = batches.try_next().await? {
            replayed.events += events.len();
            for (consumer, answers) in self.consumers.iter().zip(answers) {
                for (event, expected) in self.received(consumer, &events).into_iter().zip(answers) {
                    if expected.is_unanswered() {
                        self.aws.gaps.add(format!(
                            "{} did not say what it will do: {}",
                            consumer.owner(),
                            expected.cause()
                        ));
                    }
                    replayed.add(consumer.owner(), event, expected);
                }
            }
        }
        Ok(replayed)
    }

    /// Returns the published events of a batch, and each consumer's answers about those that it receives.
    async fn ask(
        &self,
        invoker: &Invoker,
        mut events: Vec<StoredEvent>,
    ) -> Result<(Vec<StoredEvent>, Vec<Vec<Expected>>), Failure> {
        // The relay publishes the others.
        events.retain(|event| event.published_at.is_some());
        let answers = self.consumers.iter().map(async |consumer| {
            dry_run::ask_with(self.aws, Some(invoker), consumer, &self.received(consumer, &events)).await
        });
        let answers = future::join_all(answers).await;
        Ok((events, answers))
    }

    fn received<'e>(&self, consumer: &Function, events: &'e [StoredEvent]) -> Vec<&'e StoredEvent> {
        events
            .iter()
            .filter(|event| self.subscriptions.receives(consumer, &self.routes, event) != Some(false))
            .collect()
    }

    /// Publishes the events, and returns where it has ended, which a replay that was interrupted or failed needs.
    async fn publish(
        &self,
        mut start: Option<Item>,
        replayed: &mut Replayed,
    ) -> (Option<Item>, Result<(), StoreError>) {
        let progress = progress::working(replayed.events);
        let interruption = Interruption::watch();
        let pages = Mutex::new(OrderedPages::new(self.aws, self.table, &self.selection, self.has_fifo));
        let read = |start| async {
            let mut pages = pages.lock().await;
            progress.set_message(format!(", {} read", count(pages.reader.rows_read(), "row")));
            pages.after(start).await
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

impl Replayed {
    fn add(&mut self, consumer: &str, event: &StoredEvent, expected: Expected) {
        let result = if expected.is_new() { "new" } else { &expected.verdict };
        if let Some(known) = self.forecasts.iter_mut().find(|one| one.consumer == consumer && one.result == result) {
            known.events += 1;
            return;
        }
        let example = [id_of(event), expected.error].join(" ").trim_end().to_owned();
        self.forecasts.push(Forecast { consumer: consumer.to_owned(), result: result.to_owned(), events: 1, example });
    }
}

/// Reads a position that [`position_of`] has written.
fn position(text: &str) -> Result<Item, Failure> {
    let parts: Option<[String; 2]> = serde_json::from_str(text).ok();
    let [pk, sk] =
        parts.ok_or_else(|| Failure::Usage("copy --after from the output of the interrupted replay".into()))?;
    let text = aws_sdk_dynamodb::types::AttributeValue::S;
    Ok(Item::from([("pk".to_owned(), text(pk)), ("sk".to_owned(), text(sk))]))
}

fn position_of(key: &Item) -> Option<String> {
    let text = |name| key.get(name)?.as_s().ok();
    serde_json::to_string(&[text("pk")?, text("sk")?]).ok()
}

/// Returns the command of a replay that starts after a position.
fn command(replay: &Replay, after: Option<&str>) -> String {
    let consumer = replay.consumer.as_ref().map(|name| option("consumer", name)).unwrap_or_default();
    let after = after.map(|position| option("after", position)).unwrap_or_default();
    format!("oncebox replay{}{consumer} --rate {}{after}", replay.events.options(), replay.rate)
}

impl Report for Replayed {
    fn needs_attention(&self) -> bool {
        !self.failed.is_empty()
    }

    fn is_interrupted(&self) -> bool {
        self.is_interrupted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_replay_continues_where_it_was() {
        let key = position(r##"["Order#o 1","e-1"]"##).unwrap();
        assert_eq!(position_of(&key).as_deref(), Some(r##"["Order#o 1","e-1"]"##));
        assert!(position("e-1").is_err());
    }
}
