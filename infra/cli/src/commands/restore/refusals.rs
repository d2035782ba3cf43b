//! Refuses a redo that would double or misplace writes. A dry run only lists these problems.

use std::collections::BTreeSet;

use oncebox::operations::restore::{Lost, Spans};

use super::history::Lacking;
use super::report::Restored;
use crate::commands::overtaking;
use crate::commands::replay::Replay;
use crate::conditional::Conditional;
use crate::deployment::system::System;
use crate::refusal::Refusal;
use crate::shell::{Command, Options, Suggest};
use crate::text::{Text, text};

/// Refuses a redo beside a function that has not moved to the restored table.
pub(super) fn check_replaced(report: &mut Restored) {
    for [function, old, new] in &report.tables.replaced {
        report.refusals.add(Refusal::new(text!("{function} still uses the table {old}; deploy it with {new}")));
    }
}

/// Refuses to write tables that can still have the lost writes.
pub(super) fn check_tables(report: &mut Restored, consumers: &[&str], forecast: &[Lost], replay: &Replay) {
    if replay.after_restore.in_place {
        return;
    }
    let (mut causes, mut doubtful) = (Vec::new(), BTreeSet::new());
    for &consumer in consumers.iter().filter(|name| report.only.as_ref().is_none_or(|only| only == *name)) {
        let may_write = |table: &str| forecast.iter().any(|event| event.consumer == consumer && event.may_write(table));
        let (old, unknown) = report.tables.not_restored(consumer, may_write);
        if !old.is_empty() {
            causes.push(text!(
                "{consumer} uses tables that are older than the backup or than an earlier redo ({}), so a redo would write \
                 twice; pause it, and deploy it with the names of the restored tables and a span that ends after that pause; \
                 if it writes no restored table, remove its RESTORE_SPAN, also from Globals; if you have only moved the end of \
                 the span after a redo, move it back",
                old.join(", ")
            ));
        }
        if !unknown.is_empty() {
            causes.push(text!(
                "{consumer} writes tables whose age could not be read ({}), so a redo could write twice; correct what the \
                 warnings name",
                unknown.join(", ")
            ));
        }
        doubtful.extend(old.into_iter().chain(unknown));
    }

    let tables = Vec::from_iter(doubtful).join(", ");
    let condition = format!("each of these tables has the items of the backup, or is only read: {tables}");
    let in_place = command(replay, &report.scope).options(Options::NONE.with_flag("in-place", true));
    for cause in causes {
        report.refusals.add(Refusal::new(cause).unless(Conditional::new(&condition, in_place.clone())));
    }
}

/// Refuses a redo beside a consumer that gets messages.
pub(super) fn check_paused(report: &mut Restored, system: &System, replay: &Replay) {
    if replay.out_of_order {
        return;
    }
    for consumer in system.consumers().filter(|one| one.is_restored() && !one.is_paused()) {
        let problem = text!("{} is not paused, so new events can overtake the lost ones; run: ", consumer.owner());
        let cause = problem + Suggest::Pause.of(system.unique_name(consumer), &system.scope);
        report.refusals.add(Refusal::new(cause).unless(overtaking::out_of_order(command(replay, &system.scope))));
    }
}

/// Refuses a redo that would miss the writes of an earlier restore.
pub(super) fn check_spans(report: &mut Restored, lacking: &[Lacking<'_>], replay: &Replay) {
    if replay.after_restore.abandoned {
        return;
    }
    let abandoned = command(replay, &report.scope).options(Options::NONE.with_flag("abandoned", true));
    let abandoned = Conditional::new("you gave that restore up, and went back to the old tables", abandoned);
    let list = |spans: &[Spans]| Vec::from_iter(spans.iter().map(Spans::to_string)).join(",");
    for Lacking { function, spans, needed } in lacking {
        let (who, spans, needed) = (function.owner(), list(spans), list(needed));
        let problem = text!(
            "the redo of {spans} was not finished, so the backup can lack its writes; if {who} went on with the tables of \
             that restore, deploy it with: "
        );
        let cause = problem + Text::unbroken(&format!("RESTORE_SPAN={needed}"));
        report.refusals.add(Refusal::new(cause).unless(abandoned.clone()));
    }
}

/// Returns the command as it was typed, without `--yes`.
pub(super) fn command(replay: &Replay, scope: &Options) -> Command {
    let options = replay.events.options().with_each("consumer", &replay.consumer).and(replay.after_restore.options());
    let options = options.with_flag("out-of-order", replay.out_of_order).with_flag("dry-run", replay.writing.dry_run);
    Suggest::Restore.within(scope).options(options)
}
