//! Waiting timers: list, show, fire and cancel.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use jiff::Timestamp;
use oncebox::operations::Timer;
use oncebox::telemetry::redacted_message;
use serde::Serialize;

use super::operator::{Operator, Writing};
use super::report::Report;
use crate::aws::Aws;
use crate::aws::gaps::Weight;
use crate::deployment::system::{Setting, System};
use crate::failure::Failure;
use crate::shell::{Options, Suggest, quoted};
use crate::tables::audit::{self, ActionError, FOR_THE_EVENT, Record};
use crate::tables::entity::{Entity, split};
use crate::tables::entity_types::note_mistyped;
use crate::tables::timers::{self, CHANGED, ChangeError, MAX_DELAY, USUAL_DELAY, Verb, Waiting};
use crate::text::{Text, text};
use crate::wording;

/// Names timers of one entity.
#[derive(Debug, Clone, Args)]
pub(crate) struct Target {
    /// The entity as TYPE#ID, or its id
    pub(crate) entity: Entity,
    /// The name of the timer, if the entity has several
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) name: Option<String>,
    /// The event type, if several timers have this name
    #[arg(long = "type", value_name = "EVENT_TYPE", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) event_type: Option<String>,
    /// The id of the event that the page has shown.
    #[arg(skip)]
    pub(crate) shown: Option<String>,
}

/// A timer, as every report shows it.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Shown {
    pub(crate) aggregate: String,
    pub(crate) name: String,
    pub(crate) event_type: String,
    pub(crate) event_id: String,
    pub(crate) route: String,
    /// Epoch milliseconds.
    pub(crate) due_at: i64,
    pub(crate) scheduled_at: i64,
    /// How long ago it was due, or 0.
    pub(crate) late_seconds: u64,
    /// Why it cannot be fired.
    pub(crate) problem: Option<String>,
    pub(crate) bytes: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) body: Option<String>,
    /// When it fires, in a few words.
    #[serde(skip)]
    pub(crate) state: String,
}

#[derive(Debug, Serialize)]
pub(crate) struct List {
    /// The soonest first.
    pub(crate) timers: Vec<Shown>,
    pub(crate) has_more: bool,
    /// Whether it has only the timers of one entity.
    #[serde(skip)]
    pub(crate) is_filtered: bool,
    #[serde(flatten, serialize_with = "crate::text::next_and_captions")]
    pub(crate) next: Vec<Text>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Details {
    pub(crate) timers: Vec<Shown>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Changed {
    pub(crate) action: Verb,
    pub(crate) is_dry_run: bool,
    /// Whether the timer had fired and a consumer has claimed its event, which a cancel then does not stop.
    pub(crate) is_claimed: bool,
    /// As it was before.
    pub(crate) timer: Shown,
}

pub(crate) async fn list(aws: &Aws, system: &System, entity: Option<&Entity>, limit: usize) -> Result<List, Failure> {
    check_has_timers(system)?;
    let found = match entity {
        Some(entity) => timers::of_entity(aws, system, entity, usize::MAX, &BTreeSet::new()).await,
        None => timers::soonest(aws, system, limit.saturating_add(1)).await,
    };
    if let Some(entity) = entity.filter(|_| found.is_empty()) {
        note_mistyped(aws, system, entity).await;
    }
    let timers: Vec<Shown> = found.iter().take(limit).map(|one| Shown::new(&one.timer, aws.database.now())).collect();
    let next = advice(&timers, &system.scope);
    Ok(List { timers, has_more: found.len() > limit, is_filtered: entity.is_some(), next })
}

pub(crate) async fn show(aws: &Aws, system: &System, target: &Target, with_body: bool) -> Result<Details, Failure> {
    let mut timers = Vec::new();
    for Waiting { timer, .. } in target.find(aws, system, false).await? {
        if with_body {
            record(aws, system, "read", &timer).await?;
        }
        let shown = Shown::new(&timer, aws.database.now());
        timers.push(Shown { body: with_body.then_some(timer.body), ..shown });
    }
    Ok(Details { timers })
}

/// Fires or cancels one timer.
pub(crate) async fn change(
    aws: &Aws,
    system: &System,
    operator: &dyn Operator,
    verb: Verb,
    target: &Target,
    writing: Writing,
) -> Result<Changed, Failure> {
    let found = target.find(aws, system, verb == Verb::Cancel).await?;
    let [waiting] = found.as_slice() else {
        let names: Vec<String> = found.iter().map(|one| arguments(&one.timer)).collect();
        return Err(Failure::Usage(text!("several timers match; name one of: {}", names.join(", "))));
    };
    let timer = Shown::new(&waiting.timer, aws.database.now());
    let subject = format!("the timer {} of {} ({}, {})", timer.name, timer.aggregate, timer.event_type, timer.state);
    let (action, question) = match (verb, &timer.problem) {
        (Verb::Fire, Some(problem)) => {
            return Err(Failure::Usage(text!("the timer cannot be fired: {problem}; correct its row, or cancel it")));
        }
        (Verb::Fire, None) => ("fire", format!("Fire {subject} now?")),
        (Verb::Cancel, _) if waiting.timer.fired_at.is_some() => {
            ("cancel", format!("Cancel {subject}, so that its event is dropped unless a consumer has claimed it?"))
        }
        (Verb::Cancel, _) => ("cancel", format!("Cancel {subject}, so that its event never occurs?")),
    };
    let proceeds = writing.proceed(operator, &question)?;
    if proceeds {
        let record = record(aws, system, action, &waiting.timer).await?;
        let changed = waiting.change(aws, verb).await;
        if let Some(mut record) = record {
            record.note(aws, changed.as_ref().err()).await;
        }
        changed.map_err(|error| not_changed(system, waiting, verb, error))?;
    }
    // No claim succeeds after the cancel.
    let is_claimed = aws.gaps.note(waiting.is_claimed(aws).await).unwrap_or_default();
    Ok(Changed { action: verb, is_dry_run: !proceeds, is_claimed, timer })
}

/// Returns why a timer was not fired or cancelled, or that this is not known.
pub(crate) fn not_changed(
    system: &System,
    Waiting { table, timer }: &Waiting,
    verb: Verb,
    error: ChangeError,
) -> Failure {
    let (action, permission) = match verb {
        Verb::Fire => ("fire", "UpdateItem"),
        Verb::Cancel => ("cancel", "DeleteItem"),
    };
    match error {
        ChangeError::Changed => Failure::Usage(CHANGED.into()),
        ChangeError::Write(error) if error.has_changed_nothing() => {
            Failure::of(format!("{action} the timer in {table}, which needs dynamodb:{permission}"))(error)
        }
        ChangeError::Write(error) => Failure::Failed(
            text!("AWS did not confirm the request to {action} the timer: {}; see: ", redacted_message(&error))
                + Suggest::Trace.of(&timer.aggregate, &system.scope),
        ),
    }
}

/// Returns what to do about the timers that need a person.
pub(crate) fn advice(timers: &[Shown], scope: &Options) -> Vec<Text> {
    let mut next = Vec::new();
    if timers.iter().any(|timer| timer.problem.is_none() && timer.needs_person()) {
        next.push(Suggest::Doctor.within(scope).which("finds out why timers are late"));
    }
    if let Some(damaged) = timers.iter().find(|timer| timer.problem.is_some()) {
        let show = Suggest::ShowTimers.of(&damaged.aggregate, scope);
        next.push(Text::caption("look at the damaged timer, and then correct its row or cancel it") + show);
    }
    next
}

fn check_has_timers(system: &System) -> Result<(), Failure> {
    if system.values(Setting::TimersTable).is_empty() {
        return Err(Failure::Usage(
            "no function of the system has the setting TIMERS_TABLE; see docs/how-to/timers.md".into(),
        ));
    }
    Ok(())
}

/// The record names the timer's event, because a cancel leaves no row from which a story could learn it.
async fn record(aws: &Aws, system: &System, action: &str, timer: &Timer) -> Result<Option<Record>, Failure> {
    let action = format!("timers {action} {}{FOR_THE_EVENT}{}", arguments(timer), timer.event_id);
    audit::record_for_entity(aws, system, split(&timer.aggregate).1, &aws.user().await?, &action).await
}

/// Returns the arguments that name exactly this timer.
pub(crate) fn arguments(timer: &Timer) -> String {
    let [aggregate, name, event_type] = [&timer.aggregate, &timer.name, &timer.event_type].map(|text| quoted(text));
    if [&aggregate, &name, &event_type].iter().any(|text| text.trim_start_matches('\'').starts_with('-')) {
        format!("--type={event_type} -- {aggregate} {name}")
    } else {
        format!("{aggregate} {name} --type {event_type}")
    }
}

impl Target {
    /// Returns at least one timer. If none waits, `or_fired` accepts those that have fired.
    async fn find(&self, aws: &Aws, system: &System, or_fired: bool) -> Result<Vec<Waiting>, Failure> {
        check_has_timers(system)?;
        let reader = aws.without_gaps();
        let mut found = timers::with_fired(&reader, system, &self.entity, usize::MAX, &BTreeSet::new()).await;
        if reader.gaps.has(Weight::Failure) {
            return Err(Failure::Failed(Text::join(reader.gaps.all(), "; ")));
        }
        let fits = |wanted: &Option<String>, own: &str| wanted.as_ref().is_none_or(|wanted| wanted == own);
        found.retain(|Waiting { timer, .. }| {
            fits(&self.name, &timer.name)
                && fits(&self.event_type, &timer.event_type)
                && fits(&self.shown, &timer.event_id)
        });
        let waits = |one: &Waiting| one.timer.fired_at.is_none();
        if !or_fired || found.iter().any(waits) {
            found.retain(waits);
        }
        if !found.is_empty() {
            Ok(found)
        } else if self.shown.is_some() {
            Err(Failure::Usage(CHANGED.into()))
        } else {
            let trace = Suggest::Trace.of(&self.entity.to_string(), &system.scope);
            Err(Failure::Usage(text!("no such timer is waiting; it can have fired or been cancelled, see: ") + trace))
        }
    }
}

impl Shown {
    pub(crate) fn new(timer: &Timer, now: Timestamp) -> Self {
        let Timer { aggregate, event_type, name, event_id, route, body, due_at, created_at, problem, .. } =
            timer.clone();
        let due_at = timer.fired_at.unwrap_or(due_at);
        let ahead = due_at.saturating_sub(now.as_millisecond());
        let distance = Duration::from_millis(ahead.unsigned_abs());
        let late = if ahead < 0 && timer.fired_at.is_none() { distance } else { Duration::ZERO };
        let state = match &problem {
            Some(_) => "cannot be fired".to_owned(),
            None if timer.fired_at.is_some() => format!("fired {} ago", wording::duration(distance)),
            None if ahead > 0 => format!("due in {}", wording::duration(distance)),
            None if late > USUAL_DELAY => format!("{} late", wording::duration(late)),
            None => "due now".to_owned(),
        };
        let (scheduled_at, late_seconds, bytes) = (created_at, late.as_secs(), body.len());
        Self {
            aggregate,
            name,
            event_type,
            event_id,
            route,
            due_at,
            scheduled_at,
            late_seconds,
            problem,
            bytes,
            body: None,
            state,
        }
    }

    pub(crate) fn needs_person(&self) -> bool {
        self.problem.is_some() || self.late_seconds > MAX_DELAY.as_secs()
    }
}

impl Changed {
    pub(crate) fn consequence(&self) -> String {
        let Shown { name, aggregate, event_type, .. } = &self.timer;
        match self.action {
            Verb::Fire => {
                format!(
                    "The timer {name} of {aggregate} is due now. {event_type} is published within a minute, unless a commit \
                 cancels the timer or sets it again first."
                )
            }
            Verb::Cancel if self.is_claimed => format!(
                "The timer {name} of {aggregate} is not set again. A consumer had claimed its event, so {event_type} takes effect."
            ),
            Verb::Cancel => format!("The timer {name} of {aggregate} is cancelled."),
        }
    }
}

impl Report for List {
    fn judges_system(&self) -> bool {
        true
    }

    fn needs_attention(&self) -> bool {
        !self.next.is_empty()
    }
}

impl Report for Details {
    fn needs_attention(&self) -> bool {
        self.timers.iter().any(Shown::needs_person)
    }
}

impl Report for Changed {
    fn needs_attention(&self) -> bool {
        false
    }
}
