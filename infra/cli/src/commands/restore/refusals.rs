//! Refuses a redo that would double or misplace writes. A dry run only lists these problems.

use std::collections::BTreeSet;

use oncebox::restore::{Lost, Spans};

use super::history::Lacking;
use super::report::Restored;
use crate::commands::overtaking;
use crate::commands::repair::Conditional;
use crate::commands::replay::Replay;
use crate::deployment::system::System;
use crate::shell::{Command, Options, Suggest};
use crate::text::{Text, text};

/// Refuses to write tables that can still have the lost writes.
pub(super) fn check_tables(report: &mut Restored, consumers: &[&str], forecast: &[Lost], replay: &Replay) {
    if replay.after_restore.in_place {
        return;
    }
    let mut doubtful = BTreeSet::new();
    for &consumer in consumers.iter().filter(|name| report.only.as_ref().is_none_or(|only| only == *name)) {
        let may_write = |table: &str| forecast.iter().any(|event| event.consumer == consumer && event.may_write(table));
        let (old, unknown) = report.tables.not_restored(consumer, may_write);
        if !old.is_empty() {
            report.tables.problems.push(text!(
                "{consumer} uses tables that are older than the backup or than an earlier redo ({}), so a redo would write \
                 twice; pause it, and deploy it with the names of the restored tables and a span that ends after that pause; \
                 if it writes no restored table, remove its RESTORE_SPAN, also from Globals; if you have only moved the end of \
                 the span after a redo, move it back",
                old.join(", ")
            ));
        }
        if !unknown.is_empty() {
            report.tables.problems.push(text!(
                "{consumer} writes tables whose age could not be read ({}), so a redo could write twice; correct what the \
                 warnings name",
                unknown.join(", ")
            ));
        }
        doubtful.extend(old.into_iter().chain(unknown));
    }

    if !doubtful.is_empty() {
        let tables = Vec::from_iter(doubtful).join(", ");
        let condition = format!("each of these tables has the items of the backup, or is only read: {tables}");
        let in_place = command(replay, &report.scope).options(Options::NONE.with_flag("in-place", true));
        report.conditional.push(Conditional::new(condition, in_place));
    }
}

/// Refuses a redo beside a consumer that gets messages.
pub(super) fn check_paused(report: &mut Restored, system: &System, replay: &Replay) {
    let running = Vec::from_iter(system.consumers().filter(|one| one.is_restored() && !one.is_paused()));
    if running.is_empty() || replay.out_of_order {
        return;
    }
    for consumer in running {
        let problem = text!("{} is not paused, so new events can overtake the lost ones; run: ", consumer.owner());
        report.tables.problems.push(problem + Suggest::Pause.of(system.unique_name(consumer), &system.scope));
    }
    report.conditional.push(overtaking::out_of_order(command(replay, &system.scope)));
}

/// Refuses a redo that would miss the writes of an earlier restore.
pub(super) fn check_spans(report: &mut Restored, lacking: &[Lacking<'_>], replay: &Replay) {
    if lacking.is_empty() || replay.after_restore.abandoned {
        return;
    }
    let list = |spans: &[Spans]| Vec::from_iter(spans.iter().map(Spans::to_string)).join(",");
    for Lacking { function, spans, needed } in lacking {
        let (who, spans, needed) = (function.owner(), list(spans), list(needed));
        let problem = text!(
            "the redo of {spans} was not finished, so the backup can lack its writes; if {who} went on with the tables of \
             that restore, deploy it with: "
        );
        report.tables.problems.push(problem + Text::unbroken(&format!("RESTORE_SPAN={needed}")));
    }
    let abandoned = command(replay, &report.scope).options(Options::NONE.with_flag("abandoned", true));
    report.conditional.push(Conditional::new("you gave that restore up, and went back to the old tables", abandoned));
}

/// Returns the command as it was typed, without `--yes`.
fn command(replay: &Replay, scope: &Options) -> Command {
    let options = replay.events.options().with_each("consumer", &replay.consumer).and(replay.after_restore.options());
    let options = options.with_flag("out-of-order", replay.out_of_order).with_flag("dry-run", replay.writing.dry_run);
    Suggest::Restore.within(scope).options(options)
}
