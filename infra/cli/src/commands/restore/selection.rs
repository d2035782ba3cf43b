//! Which lost events the operator has selected, and to which of them a decision applies.

use std::collections::BTreeSet;

use oncebox::operations::restore::{Decision, Lost, Wait};

use crate::commands::events::Events;
use crate::commands::replay::Replay;
use crate::failure::Failure;
use crate::text::text;

pub(super) fn is_narrowed(events: &Events) -> bool {
    let Events { aggregate, event, event_type, from, until } = events;
    aggregate.is_some() || event.is_some() || event_type.is_some() || from.is_some() || until.is_some()
}

/// Times are compared with that of the lost commit.
pub(super) fn matches(events: &Events, Lost { answer, .. }: &Lost) -> bool {
    events.aggregate.as_ref().is_none_or(|(kind, id)| answer.aggregate == format!("{kind}#{id}"))
        && events.event.as_ref().is_none_or(|id| *id == answer.id || *id == answer.key)
        && events.event_type.as_ref().is_none_or(|name| *name == answer.event_type)
        && events.from.is_none_or(|from| answer.at >= from)
        && events.until.is_none_or(|until| answer.at < until)
}

/// Refuses a selection without a decision, except in a dry run.
pub(super) fn check_has_decision(replay: &Replay) -> Result<(), Failure> {
    if replay.after_restore.decision().is_none() && !replay.writing.dry_run && is_narrowed(&replay.events) {
        return Err(Failure::Usage(
            "a restore redoes all lost events, in their order; leave out the selection, or add what you have decided about \
             the selected events that wait: --lost, --done, --accept or --status"
                .into(),
        ));
    }
    Ok(())
}

/// Refuses to finish the copies of one event in several consumers, unless all are at an edge. Nothing would redo their writes.
pub(super) fn check_one_consumer(named: &[&Lost]) -> Result<(), Failure> {
    let consumers = BTreeSet::from_iter(named.iter().map(|event| event.consumer.as_str()));
    if consumers.len() < 2 || named.iter().all(|event| event.answer.wait == Some(Wait::Edge)) {
        return Ok(());
    }
    Err(Failure::Usage(text!(
        "several consumers have lost this event, and --done would drop the writes of all; name the one whose writes the tables \
         have: --consumer {}",
        Vec::from_iter(consumers).join(" or --consumer ")
    )))
}

/// Returns the operator's decision if it applies to this event.
pub(super) fn decision_for(replay: &Replay, event: &Lost) -> Option<Decision> {
    let selected = &replay.events;
    // Only an operator who names an event can have corrected its data, or know why it fails.
    let is_meant = |decision: &Decision| match event.answer.wait {
        Some(Wait::Edge) => decision.is_done || decision.is_lost,
        // An event without a row can also be one that still waits in the queue.
        Some(_) if !decision.is_done && event.answer.has_row && !event.answer.is_overtaken => true,
        // The operator's correction can also have ended the handler's error.
        _ => selected.event.is_some() && (event.answer.error.is_some() || decision.is_done),
    };
    replay.after_restore.decision().filter(|decision| matches(selected, event) && is_meant(decision))
}
