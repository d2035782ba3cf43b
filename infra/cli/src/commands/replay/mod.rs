//! Publishing kept events again.
//!
//! [`source`] chooses the outbox and applies the filter. [`choice`] asks the consumers which events to send, and [`plan`]
//! forecasts and publishes.

mod choice;
mod held_back;
mod plan;
mod restore_options;
mod source;

use std::collections::BTreeMap;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use oncebox::dynamodb::Item;
use oncebox::operations::StoredEvent;
use oncebox::telemetry::redacted_message;
use serde::Serialize;

use self::held_back::HeldBack;
use self::plan::Plan;
pub(crate) use self::restore_options::RestoreOptions;
use self::source::Source;
use super::events::{Events, Skip};
use super::operator::{Operator, Writing};
use super::report::Report;
use crate::aws::Aws;
use crate::aws::gaps::Weight;
use crate::deployment::connections::Connections;
use crate::deployment::system::System;
use crate::failure::Failure;
use crate::refusal::Refusals;
use crate::shell::{Command, Options, Suggest};
use crate::tables::audit::{self, Action};
use crate::tables::outbox_retention::OutboxRetention;
use crate::text::{Text, text};
use crate::wording::count;

/// Earlier replays that are printed.
const MAX_EARLIER: usize = 3;

#[derive(Debug, Clone, Args)]
pub(crate) struct Replay {
    #[command(flatten)]
    pub(crate) events: Events,
    /// Send the events only to the queue of this consumer
    #[arg(long, value_name = "NAME")]
    pub(crate) consumer: Option<String>,
    /// Send only what that consumer has lost, and nothing that is discarded, in quarantine or doubtful
    #[arg(long, requires = "consumer")]
    pub(crate) missing: bool,
    /// Leave out the events of this type that were written before this time; can be repeated
    #[arg(long, value_name = "TYPE@TIME", conflicts_with = "restore")]
    pub(crate) skip: Vec<Skip>,
    /// Also send what is older than the queue. Only if the queue was created again, and the consumer has kept its name and handlers
    #[arg(long, requires = "missing", conflicts_with = "restore")]
    pub(crate) queue_recreated: bool,
    /// Also send what is older than the consumer's queue or tables. Only if no older code or earlier inbox has applied it
    #[arg(long, requires = "consumer", conflicts_with_all = ["missing", "restore"])]
    pub(crate) catch_up: bool,
    /// Also send what another consumer has handled and no longer takes. Only if this consumer does not repeat its effects
    #[arg(long, requires = "consumer", conflicts_with_all = ["missing", "restore"])]
    pub(crate) moved: bool,
    /// Send FIFO events after later ones, or redo beside a running consumer. Only if the order does not matter, or with `Upsert::next`
    #[arg(long)]
    pub(crate) out_of_order: bool,
    /// The outbox table, if several are selected, or if it is another service's
    #[arg(long, value_name = "TABLE", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) outbox: Option<String>,
    /// Where an interrupted replay continues, as it has printed
    #[arg(long, value_name = "POSITION")]
    pub(crate) after: Option<String>,
    #[command(flatten)]
    pub(crate) writing: Writing,
    /// Events per second
    #[arg(long, default_value_t = 50, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) rate: u32,
    #[command(flatten)]
    pub(crate) after_restore: RestoreOptions,
}

/// What a replay will do, and what it has done.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Replayed {
    /// The table that is read.
    pub(crate) outbox: String,
    /// How far back it reaches.
    pub(crate) kept: OutboxRetention,
    pub(crate) only_missing: bool,
    /// Selected events that were published before, and that the replay sends.
    pub(crate) events: usize,
    /// When the kept days begin, in epoch milliseconds, if the selected period begins earlier.
    pub(crate) kept_from: Option<i64>,
    /// What each consumer will do with them.
    pub(crate) forecasts: Vec<Forecast>,
    /// The events that can have a wrong effect. `--missing` does not send them, and other replays only on request.
    pub(crate) cautions: Vec<Forecast>,
    /// The events that are not sent, because they could do harm.
    pub(crate) held_back: HeldBack,
    /// The same in words, with the commands that send them all the same.
    #[serde(rename = "conditional", serialize_with = "Refusals::as_conditional")]
    pub(crate) refusals: Refusals,
    /// How many of the selected events the filter of each consumer refuses today.
    pub(crate) refused: BTreeMap<String, usize>,
    /// What to do or to know before the events are sent.
    pub(crate) before_replay: Vec<Text>,
    /// The subscribers without a forecast, and the events and sources that are not sent.
    pub(crate) left_out: Vec<String>,
    /// Whether `--missing` could not read what it needs to judge an event.
    #[serde(skip)]
    is_unjudged: bool,
    /// The last replays of this outbox.
    pub(crate) earlier: Vec<Action>,
    pub(crate) is_dry_run: bool,
    #[serde(skip)]
    pub(crate) has_run: bool,
    /// Whether the operator has seen the forecast.
    #[serde(skip)]
    pub(crate) was_explained: bool,
    /// Whether the replay has held back other events than its forecast.
    #[serde(skip)]
    pub(crate) has_new_refusals: bool,
    pub(crate) published: usize,
    /// Event ids and errors of events that were not accepted.
    pub(crate) failed: Vec<(String, String)>,
    pub(crate) is_interrupted: bool,
    /// How to continue after an interruption.
    pub(crate) next: Option<Command>,
}

/// The events that a consumer will treat alike.
#[derive(Debug, Serialize)]
pub(crate) struct Forecast {
    pub(crate) consumer: String,
    /// `new`, `discarded`, or the name of another verdict than `applied`.
    pub(crate) result: String,
    pub(crate) events: usize,
    /// The id of the first event, and its error.
    pub(crate) example: String,
}

/// Publishes the selected events. `explain` shows the forecast before the question.
pub(crate) async fn run(
    aws: &Aws,
    system: &System,
    operator: &dyn Operator,
    replay: &Replay,
    explain: impl Fn(&Replayed) -> Result<(), Failure>,
) -> Result<Replayed, Failure> {
    // What is written from now on is published by the relay.
    let until = replay.events.until.unwrap_or_else(|| aws.database.now());
    let replay = &Replay { events: Events { until: Some(until), ..replay.events.clone() }, ..replay.clone() };
    let start = replay.after.as_deref().map(position).transpose()?;
    let connections = Connections::read(aws, system).await;
    let source = Source::choose(system, &connections, replay)?;
    let plan = Plan::new(aws, system, &source, replay).await?;

    let mut replayed = Replayed {
        outbox: source.outbox.table.clone(),
        only_missing: replay.missing,
        is_dry_run: replay.writing.dry_run,
        left_out: [source.other_subscribers(system), source.other_sources(system)].concat(),
        ..Replayed::default()
    };
    plan.forecast(start.clone(), &mut replayed).await?;
    replayed.refusals = replayed.held_back.refusals(system, replay);
    if replay.consumer.is_none() && !replayed.refusals.is_empty() {
        let others = "no subscriber gets an event that is held back; reconcile shows which consumers lack one";
        replayed.left_out.push(others.to_owned());
    }
    replayed.is_unjudged = replay.missing && aws.gaps.has(Weight::Failure);
    if let Some((kept_from, gap)) = replay.events.expired(aws, &replayed.kept) {
        replayed.kept_from = Some(kept_from);
        aws.gaps.add(gap);
    }
    let subject = format!("replay#{}", source.outbox.table);
    if let Some(quarantine) = source.record() {
        replayed.earlier = audit::find(aws, quarantine, &subject).await?;
        replayed.earlier.drain(..replayed.earlier.len().saturating_sub(MAX_EARLIER));
    }
    if replay.writing.dry_run || replayed.events == 0 {
        return Ok(replayed);
    }

    if replay.writing.yes {
        replayed.before_replay.iter().for_each(|caution| operator.tell(caution));
    } else {
        explain(&replayed)?;
        operator.confirm(&replayed.question(replay).into())?;
        replayed.was_explained = true;
    }
    if let Some(quarantine) = source.record() {
        let action = command(replay, replay.after.as_deref(), &Options::NONE).line();
        audit::record(aws, quarantine, &subject, &aws.user().await?, &action).await?;
    }
    let (position, result) = plan.publish(start, &mut replayed).await;
    let next = command(replay, position.as_ref().and_then(position_of).as_deref(), &system.scope);
    result.map_err(|error| {
        let (error, published) = (redacted_message(&error), count(replayed.published, "event"));
        Failure::Failed(text!("{error}, after {published} had been published; to continue, type: ") + next.clone())
    })?;
    (replayed.has_run, replayed.is_unjudged) = (true, replay.missing && aws.gaps.has(Weight::Failure));
    let forecast = std::mem::replace(&mut replayed.refusals, replayed.held_back.refusals(system, replay));
    replayed.has_new_refusals = forecast.causes() != replayed.refusals.causes();
    replayed.next = replayed.is_interrupted.then_some(next);
    Ok(replayed)
}

impl Replay {
    /// Returns whether the operator has decided to send one event to one consumer, whatever its doubts.
    fn names_one_event(&self) -> bool {
        self.consumer.is_some() && self.events.event.is_some() && !self.missing
    }

    /// Returns false for an event that `--skip` leaves out, or that the relay has yet to publish.
    fn covers(&self, event: &StoredEvent) -> bool {
        event.published_at.is_some() && !self.skip.iter().any(|skip| skip.covers(&event.event_type, event.created_at))
    }
}

impl Replayed {
    fn question(&self, replay: &Replay) -> String {
        let events = count(self.events, "event");
        let of =
            |result: &str| self.cautions.iter().filter(|one| one.result == result).map(|one| one.events).sum::<usize>();
        if replay.queue_recreated {
            return format!(
                "Answer yes only if the consumer has kept its name and its handlers. Publish {events} again?"
            );
        }
        let caution = if replay.catch_up {
            "Answer yes only if no older code or earlier inbox has applied these events. "
        } else {
            ""
        };
        if self.only_missing || self.cautions.is_empty() {
            return format!("{caution}Publish {events} again?");
        }
        let risks = ["discarded", "doubtful"].into_iter().filter(|risk| of(risk) > 0);
        let risks = Vec::from_iter(risks.map(|risk| format!("{} {risk}", of(risk)))).join(" and ");
        format!("{caution}Publish {events} again, with {risks}, which --missing would leave out?")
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
fn command(replay: &Replay, after: Option<&str>, scope: &Options) -> Command {
    let options = replay
        .events
        .options()
        .with_each("consumer", &replay.consumer)
        .with_flag("missing", replay.missing)
        .with_each("skip", &replay.skip)
        .with_flag("queue-recreated", replay.queue_recreated)
        .with_flag("catch-up", replay.catch_up)
        .with_flag("moved", replay.moved)
        .with_flag("out-of-order", replay.out_of_order)
        .with_each("outbox", &replay.outbox)
        .with("rate", &replay.rate.to_string())
        .with_each("after", after);
    Suggest::Replay.within(scope).options(options)
}

impl Report for Replayed {
    fn needs_attention(&self) -> bool {
        !self.failed.is_empty() || !self.refusals.is_empty()
    }

    fn judges_system(&self) -> bool {
        self.is_unjudged
    }

    fn is_interrupted(&self) -> bool {
        self.is_interrupted
    }
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    use super::*;

    #[test]
    fn an_interrupted_replay_continues_where_it_was() {
        let key = position(r##"["Order#o 1","e-1"]"##).unwrap();
        assert_eq!(position_of(&key).as_deref(), Some(r##"["Order#o 1","e-1"]"##));
        assert!(position("e-1").is_err());
    }

    #[test]
    fn a_continuation_repeats_the_flags() {
        for flags in ["--missing --skip a@b@2027-01-15T03:00:00Z --queue-recreated", "--catch-up --moved"] {
            let flags = format!("--type Paid --consumer ledger {flags} --out-of-order --outbox shop --rate 5");
            let options = Replay::augment_args(clap::Command::new("replay")).no_binary_name(true);
            let replay = Replay::from_arg_matches(&options.get_matches_from(flags.split(' '))).unwrap();
            assert_eq!(
                command(&replay, Some("key"), &Options::NONE).line(),
                format!("oncebox replay {flags} --after key")
            );
        }
    }
}
