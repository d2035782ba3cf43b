//! `oncebox replay --restore`: redoes the writes that a restore from a backup has lost.
//!
//! [`tables`] checks the restored tables. [`search`] finds the lost events by asking the [`consumers`], which then redo them.
//! [`selection`] says to which events the operator's decision applies, and [`losses`] has what no redo brings back.

mod consumers;
mod discards;
mod inbox;
mod losses;
mod replaced;
mod report;
mod search;
mod selection;
mod spans;
mod tables;

use oncebox::restore::{Lost, Restore};

use self::consumers::Functions;
pub(crate) use self::discards::Discarded;
use self::losses::Producers;
pub(crate) use self::losses::{Kind, Loss};
pub(crate) use self::report::{Doubtful, Restored, Waiting};
use self::search::Search;
use self::selection::{check_has_decision, check_one_consumer, decision_for, is_narrowed, matches};
pub(crate) use self::tables::{Tables, UsedTable};
use super::events::Events;
use super::operator::Operator;
use super::replay::{Replay, RestoreOptions};
use crate::aws::Aws;
use crate::deployment::system::{Setting, System};
use crate::failure::Failure;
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
    read_tables(aws, system, &functions, &producers, &mut report).await?;

    let search = Search { aws, system, functions: &functions, producers: &producers };
    let (mut restore, replaced) = search.find_lost(&mut report).await?;
    losses::find_accepted(aws, system, &mut report.losses, &mut report.tables.gaps).await?;

    let forecast = forecast(&mut restore, &report, options);
    check_forecast(forecast, selected, &functions, &mut report)?;
    report.events = forecast.len();
    report.list(forecast, |event| matches(selected, event));
    if writing.dry_run {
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
    Ok(report)
}

/// Adds the tables of consumers and producers to the report, and refuses a consumer whose tables were not restored.
async fn read_tables(
    aws: &Aws,
    system: &System,
    functions: &Functions<'_>,
    producers: &Producers<'_>,
    report: &mut Restored,
) -> Result<(), Failure> {
    report.tables = Tables::read(aws, system, &Vec::from_iter(functions.all.iter().chain(&producers.all))).await?;
    report.apis = producers.all.iter().map(|(function, _)| function.name.clone()).collect();
    report.tables.gaps.extend(producers.gaps(aws));
    for (function, _) in &functions.all {
        report.refuse_unless_named(report.tables.check_restored(function.owner()))?;
    }
    Ok(())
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

/// Refuses events that would write twice, and warns of a selection without events and of consumers that are not paused.
fn check_forecast(
    forecast: &[Lost],
    selected: &Events,
    functions: &Functions<'_>,
    report: &mut Restored,
) -> Result<(), Failure> {
    for event in forecast {
        report.refuse_unless_named(report.tables.check_writes(&event.consumer, |table| event.may_write(table)))?;
    }

    // This is no error, because an interrupted command can have finished the event.
    if is_narrowed(selected) && !forecast.iter().any(|event| matches(selected, event)) {
        report
            .tables
            .warnings
            .push("the selection has no lost event; --event takes an id from the column EVENT".into());
    }
    for consumer in functions.all.iter().map(|(function, _)| function.owner().to_owned()) {
        if !forecast.is_empty() && !report.paused.contains(&consumer) {
            report.tables.warnings.push(text!("{consumer} is not paused, so new events can overtake the lost ones"));
        }
    }
    Ok(())
}

/// Records in each consumer's quarantine table who has started the redo, and with which decision.
async fn record_redo(aws: &Aws, functions: &Functions<'_>, replay: &Replay) -> Result<(), Failure> {
    let event = replay.events.event.as_ref().map(|id| format!(" --event {id}")).unwrap_or_default();
    let action = format!("replay --restore{event}{}", replay.after_restore.flags());
    for (function, _) in &functions.all {
        if let Some(table) = function.setting(Setting::QuarantineTable) {
            audit::record(aws, table, &format!("restore#{}", function.owner()), &aws.user().await?, &action).await?;
        }
    }
    Ok(())
}
