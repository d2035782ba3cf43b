//! `oncebox replay --restore`: redoes the writes that a restore from a backup has lost.
//!
//! [`tables`] checks the restored tables. [`search`] finds the lost events by asking the [`consumers`], which then redo them.
//! [`selection`] says to which events the operator's decision applies, and [`losses`] has what no redo brings back.
//! [`refusals`], [`misplaced`] and the [`history`] of earlier restores stop a redo that would do harm.

mod consumers;
mod discards;
mod history;
mod inbox;
mod losses;
mod misplaced;
mod refusals;
mod replaced;
mod report;
mod search;
mod selection;
mod spans;
mod tables;

use oncebox::operations::restore::{Lost, Restore};

use self::consumers::Functions;
pub(crate) use self::discards::Discarded;
use self::history::Lacking;
pub(crate) use self::history::{Redo, record_spans};
use self::losses::Producers;
pub(crate) use self::losses::{Kind, Loss};
pub(crate) use self::report::{Doubtful, Restored, Waiting};
use self::search::Search;
use self::selection::{check_has_decision, check_one_consumer, decision_for, is_narrowed, matches};
pub(crate) use self::tables::{Tables, UsedTable};
use super::operator::Operator;
use super::replay::{Replay, RestoreOptions};
use super::report::Report;
use crate::aws::Aws;
use crate::deployment::system::{Setting, System};
use crate::failure::Failure;
use crate::shell::Options;
use crate::tables::audit;
use crate::text::text;

/// Redoes what is lost. `explain` shows the forecast before the question.
pub(crate) async fn run(
    aws: &Aws,
    system: &System,
    operator: &dyn Operator,
    replay: &Replay,
    explain: impl Fn(&Restored) -> Result<(), Failure>,
) -> Result<Restored, Failure> {
    let Replay { events: selected, writing, after_restore: options, .. } = replay;
    check_has_decision(replay)?;

    let (functions, producers) = (Functions::new(aws, system).await?, Producers::new(aws, system)?);
    let only = functions.select(system, replay.consumer.as_deref(), &producers)?;
    let mut report = Restored { is_dry_run: writing.dry_run, scope: system.scope.clone(), only, ..Restored::default() };
    let restored = Vec::from_iter(functions.all.iter().chain(&producers.all));
    report.tables = Tables::read(aws, system, &restored, options.in_place).await?;
    report.apis = producers.all.iter().map(|(function, _)| function.name.clone()).collect();
    report.tables.gaps.extend(producers.gaps(aws));
    let mut lacking = Vec::new();
    for (function, spans) in &restored {
        lacking.extend(Lacking::read(aws, function, spans).await?);
    }
    refusals::check_replaced(&mut report);
    refusals::check_spans(&mut report, &lacking, replay);

    let search = Search { aws, system, functions: &functions, producers: &producers };
    let (mut restore, replaced, marks) = search.find_lost(&mut report).await?;
    search.check_marks(&marks, replay, &mut report).await?;
    losses::find_accepted(aws, system, &mut report.losses, &mut report.tables.gaps).await?;

    let forecast = forecast(&mut restore, &report, options);
    check_forecast(forecast, replay, system, &functions, &mut report);
    report.events = forecast.len();
    report.list(forecast, |event| matches(selected, event));
    if writing.dry_run || report.is_refused() {
        report.list_doubts(restore, replaced)?;
        return Ok(report);
    }

    if options.done && selected.event.is_some() && report.only.is_none() {
        check_one_consumer(&Vec::from_iter(forecast.iter().filter(|event| matches(selected, event))))?;
    }
    let to_accept = if options.accept_losses { report.to_accept() } else { 0 };
    if report.events + to_accept > 0 && !writing.yes {
        explain(&report)?;
        operator.confirm(&report.question(options, to_accept).into())?;
    }

    for spans in &lacking {
        spans.abandon(aws).await?;
    }
    for (function, _) in &restored {
        record_spans(aws, function, false).await?;
    }
    if options.accept_losses {
        losses::accept(aws, system, &mut report.losses, &mut report.tables.gaps).await?;
    }
    if report.events > 0 {
        record_redo(aws, &functions, replay).await?;
    }
    let left = functions.redo(&mut restore, report.events, |event| decision_for(replay, event)).await?;

    report.redone = Some(report.events - left.len());
    report.list(&left, |_| true);
    report.list_doubts(restore, replaced)?;
    if !report.needs_attention() {
        for (function, _) in &restored {
            let recorded = record_spans(aws, function, true).await;
            recorded.map_err(|failure| {
                Failure::Failed(text!("the redo has finished, but the CLI {failure}; repeat the command"))
            })?;
        }
    }
    Ok(report)
}

/// Returns the lost events in their order. Losses that the operator has not accepted hold back the events behind them.
fn forecast<'a>(restore: &'a mut Restore, report: &Restored, options: &RestoreOptions) -> &'a [Lost] {
    let holding = report.losses.iter().filter(|loss| !loss.is_accepted && !options.accept_losses);
    restore.hold_behind(holding.map(|loss| &loss.write));
    if let Some(consumer) = &report.only {
        restore.only(consumer);
    }
    restore.forecast()
}

/// Notes why the redo is refused, and warns of a selection without events.
fn check_forecast(
    forecast: &[Lost],
    replay: &Replay,
    system: &System,
    functions: &Functions<'_>,
    report: &mut Restored,
) {
    let consumers = Vec::from_iter(functions.all.iter().map(|(function, _)| function.owner()));
    refusals::check_tables(report, &consumers, forecast, replay);
    if !forecast.is_empty() {
        refusals::check_paused(report, system, replay);
    }

    // This is no error, because an interrupted command can have finished the event.
    if is_narrowed(&replay.events) && !forecast.iter().any(|event| matches(&replay.events, event)) {
        let warning = "the selection has no lost event; --event takes an id from the column EVENT";
        report.tables.warnings.push(warning.into());
    }
}

/// Records in each consumer's quarantine table who has started the redo, and with which decision.
async fn record_redo(aws: &Aws, functions: &Functions<'_>, replay: &Replay) -> Result<(), Failure> {
    let event = replay.events.event.as_ref().map(|id| format!(" --event {id}")).unwrap_or_default();
    let lifted = Options::NONE
        .with_flag("in-place", replay.after_restore.in_place)
        .with_each("also-writes", &replay.after_restore.also_writes)
        .with_flag("out-of-order", replay.out_of_order);
    let action = format!("replay --restore{event}{}{lifted}", replay.after_restore.flags());
    for (function, _) in &functions.all {
        if let Some(table) = function.setting(Setting::QuarantineTable) {
            audit::record(aws, table, &format!("restore#{}", function.owner()), &aws.user().await?, &action).await?;
        }
    }
    Ok(())
}
