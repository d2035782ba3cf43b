//! The lost writes that the command cannot redo, and that the operator must accept.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use oncebox::operations::StoredEvent;
use oncebox::operations::restore::{LostWrite, Spans};
use serde::Serialize;

use super::spans::spans_of;
use crate::aws::Aws;
use crate::deployment::system::{Function, Setting, System};
use crate::failure::Failure;
use crate::tables::audit;

/// The recorded action of an acceptance.
const ACCEPTED: &str = "replay --restore --accept-losses";
/// The same, while a lost event could still undo one of the writes.
const ACCEPTED_EARLY: &str = "replay --restore --accept-losses, before earlier events were redone";

/// How a loss was found.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    /// By the inbox row of an idempotent request.
    Request,
    /// By an event that a producer has emitted.
    Write,
    /// By the inbox row of an event that no outbox keeps.
    Event,
}

#[derive(Debug, Serialize)]
pub(crate) struct Loss {
    pub(crate) kind: Kind,
    pub(crate) writer: String,
    pub(crate) key: String,
    pub(crate) aggregate: Option<String>,
    /// Epoch milliseconds.
    pub(crate) committed_at: i64,
    /// Whether the restored tables may have it after all.
    pub(crate) is_at_edge: bool,
    pub(crate) is_accepted: bool,
    /// Whether it was accepted before the redo of an earlier event, so that the operator must look at it again.
    pub(crate) may_be_undone: bool,
    #[serde(skip)]
    pub(super) write: LostWrite,
}

/// A reason why the list of losses can be incomplete.
#[derive(Debug, Serialize)]
pub(crate) struct Gap {
    pub(crate) cause: String,
    pub(crate) is_accepted: bool,
    /// Names the record of its acceptance.
    #[serde(skip)]
    subject: String,
}

impl Gap {
    /// `setting` is what the function lacks.
    pub(super) fn new(function: &Function, setting: Setting, span_end: Timestamp, cause: String) -> Self {
        let subject = format!("gap#{}#{setting}#{}", function.owner(), span_end.as_millisecond());
        Self { cause, is_accepted: false, subject }
    }

    /// Returns the gap of an API that has committed requests with its span, and was then deployed again.
    pub(super) fn of_redeployed(api: &Function, span_end: Timestamp) -> Self {
        let cause = format!(
            "{} has committed requests with its RESTORE_SPAN before its last deployment; if it still had the old tables then, \
             copy these writes, which are not listed",
            api.owner()
        );
        Self {
            cause,
            is_accepted: false,
            subject: format!("gap#{}#redeployed#{}", api.owner(), span_end.as_millisecond()),
        }
    }
}

/// The producers with a span.
pub(super) struct Producers<'a> {
    system: &'a System,
    pub(super) all: Vec<(&'a Function, Spans)>,
}

impl Loss {
    pub(super) fn new(kind: Kind, write: LostWrite) -> Self {
        let (writer, key, aggregate) = (write.writer.clone(), write.key.clone(), write.aggregate.clone());
        Self {
            kind,
            writer,
            key,
            aggregate,
            committed_at: write.at.as_millisecond(),
            is_at_edge: write.is_at_edge,
            is_accepted: false,
            may_be_undone: false,
            write,
        }
    }

    /// Returns whether it needs `--accept-losses`.
    pub(crate) fn is_open(&self) -> bool {
        !self.is_accepted || self.may_be_undone
    }

    fn accept(&mut self, action: &str) {
        (self.is_accepted, self.may_be_undone) = (true, action == ACCEPTED_EARLY && self.write.follows_event);
    }

    /// Names the record which says that the operator has accepted the earlier losses of this writer in this span.
    fn subject(&self) -> String {
        format!("losses#{}#{}", self.writer, self.write.span_end.as_millisecond())
    }
}

impl<'a> Producers<'a> {
    pub(super) fn new(aws: &Aws, system: &'a System) -> Result<Self, Failure> {
        let mut all = Vec::new();
        // Relay and sweeper can have the span from Globals.
        let is_producer = |function: &&Function| {
            let is_relay = function
                .setting(Setting::OutboxTable)
                .is_some_and(|outbox| system.relays(outbox).any(|relay| relay.name == function.name));
            function.is_publisher()
                && !is_relay
                && function.setting(Setting::EventSource).or(function.setting(Setting::InboxTable)).is_some()
        };
        for function in system.functions.iter().filter(is_producer) {
            all.extend(spans_of(aws, function)?.map(|spans| (function, spans)));
        }
        Ok(Self { system, all })
    }

    /// Returns whether this can be the source or the API of a producer. Both can be named in its code alone.
    pub(super) fn may_have_name(&self, producer: &Function, name: &str) -> bool {
        let has_name = |function: &Function| function.event_source() == Some(name);
        has_name(producer) || !self.system.functions.iter().any(has_name)
    }

    /// Returns the lost write that has emitted an event of this outbox, if there is one.
    pub(super) fn write_of(&self, outbox: &str, event: &StoredEvent) -> Option<Loss> {
        let mut producers =
            self.all.iter().filter(|(producer, _)| producer.setting(Setting::OutboxTable) == Some(outbox));
        producers.find_map(|(producer, spans)| {
            let write = LostWrite::of_event(event, (spans, producer.timeout))?;
            let is_own = producer.event_source().is_none_or(|source| source == write.writer);
            (is_own && self.may_have_name(producer, &write.writer)).then(|| Loss::new(Kind::Write, write))
        })
    }

    /// Names the producers whose outbox no longer has all events since the backup.
    pub(super) fn gaps(&self, aws: &Aws) -> impl Iterator<Item = Gap> {
        let now = aws.database.now();
        self.all.iter().filter_map(move |(producer, spans)| {
            let (days, (backup, end)) =
                (self.system.keep_days(producer.setting(Setting::OutboxTable)?), spans.latest()?);
            (now.duration_since(backup).as_hours() >= i64::from(days) * 24).then(|| {
                let cause = format!(
                    "the outbox of {} keeps events for {days} days, so some of its lost writes are not listed",
                    producer.owner()
                );
                Gap::new(producer, Setting::OutboxKeepDays, end, cause)
            })
        })
    }
}

/// Marks the losses and gaps that an earlier command has accepted.
pub(super) async fn find_accepted(
    aws: &Aws,
    system: &System,
    losses: &mut [Loss],
    gaps: &mut [Gap],
) -> Result<(), Failure> {
    let Some(table) = system.values(Setting::QuarantineTable).pop_first() else { return Ok(()) };
    let mut latest = BTreeMap::new();
    for subject in BTreeSet::from_iter(losses.iter().map(Loss::subject)) {
        let action = audit::find(aws, table, &subject).await?.into_iter().max_by_key(|action| action.at);
        latest.extend(action.map(|action| (subject, action)));
    }
    for loss in losses {
        if let Some(action) = latest.get(&loss.subject()).filter(|action| loss.committed_at <= action.at) {
            loss.accept(&action.name);
        }
    }
    for gap in gaps {
        gap.is_accepted = !audit::find(aws, table, &gap.subject).await?.is_empty();
    }
    Ok(())
}

/// Accepts all losses and gaps. Without a quarantine table for the record, that holds for this command only.
pub(super) async fn accept(aws: &Aws, system: &System, losses: &mut [Loss], gaps: &mut [Gap]) -> Result<(), Failure> {
    let mut actions = accept_losses(losses);
    for gap in gaps.iter_mut().filter(|gap| !gap.is_accepted) {
        actions.insert(gap.subject.clone(), ACCEPTED);
        gap.is_accepted = true;
    }
    let Some(table) = system.values(Setting::QuarantineTable).pop_first() else { return Ok(()) };
    for (subject, action) in actions {
        audit::record(aws, table, &subject, &aws.user().await?, action).await?;
    }
    Ok(())
}

/// Returns what to record for each subject.
fn accept_losses(losses: &mut [Loss]) -> BTreeMap<String, &'static str> {
    let mut actions = BTreeMap::new();
    for loss in losses.iter().filter(|loss| loss.is_open()) {
        let action = actions.entry(loss.subject()).or_insert(ACCEPTED);
        if loss.write.follows_lost_event {
            *action = ACCEPTED_EARLY;
        }
    }
    for loss in losses {
        if let Some(action) = actions.get(&loss.subject()) {
            loss.accept(action);
        }
    }
    actions
}

#[cfg(test)]
mod tests {
    use oncebox_testing::{item, number, text};

    use super::*;

    fn write(follows_event: bool) -> Loss {
        let body = r#"{"specversion": "1.0", "id": "e", "source": "/api", "type": "Cancelled", "data": {}}"#;
        let row = item([
            ("pk", text("Order#1")),
            ("sk", text("e")),
            ("route", text("orders")),
            ("event_type", text("Cancelled")),
            ("body", text(body)),
            ("created_at", number(1_800_000_000_000_i64)),
        ]);
        let spans: Spans = "2027-01-15T03:00:00Z/2027-01-15T09:30:00Z".parse().unwrap();
        let event = StoredEvent::read(&row).unwrap();
        let mut write = LostWrite::of_event(&event, (&spans, std::time::Duration::ZERO)).unwrap();
        (write.follows_event, write.follows_lost_event) = (follows_event, follows_event);
        Loss::new(Kind::Write, write)
    }

    #[test]
    fn a_write_that_a_redo_can_undo_is_accepted_again_after_that_redo() {
        let mut losses = [write(false), write(true)];
        for _ in 0..2 {
            assert_eq!(Vec::from_iter(accept_losses(&mut losses).into_values()), [ACCEPTED_EARLY]);
            assert_eq!(losses.each_ref().map(|loss| (loss.is_accepted, loss.is_open())), [(true, false), (true, true)]);
        }
        losses[1].write.follows_lost_event = false;
        assert_eq!(Vec::from_iter(accept_losses(&mut losses).into_values()), [ACCEPTED]);
        assert!(!losses.iter().any(Loss::is_open));
    }
}
