//! Prints what a restore will redo, or what is left of it.

use std::collections::{BTreeMap, BTreeSet};

use oncebox::operations::restore::Doubt;

use super::screen::{DRY_RUN, Print, Screen};
use crate::commands::replay::Forecast;
use crate::commands::report::Report;
use crate::commands::restore::{Discarded, Doubtful, Kind, Loss, Restored, Tables, UsedTable, Waiting};
use crate::text::{Text, text};
use crate::wording::{self, count};

/// Events that are printed in each list.
const MAX_LISTED: usize = 20;
/// The command cannot tell whether a bug has caused the restore, so it always says this.
const NOT_REPAIRED: &str =
    "Events for which a handler wrote nothing are not redone. Wrong emitted events, timers and calls stay wrong.";

impl Print for Restored {
    fn print(&self, screen: &mut Screen) {
        let open_losses = Vec::from_iter(self.losses.iter().filter(|loss| loss.is_open()));

        print_tables(screen, &self.tables.tables);
        // The forecast can change with the correction, so only a dry run shows it.
        if self.is_refused() && !self.is_dry_run {
            screen.list("Warnings", self.tables.warnings.iter().cloned());
            print_refusal(screen, self);
            return screen.line("Nothing was done.");
        }
        print_forecasts(screen, self);
        print_losses(screen, &open_losses);
        print_accepted_losses(screen, &self.losses);
        print_waiting(screen, &self.waiting);
        print_how_to_decide(screen, &self.waiting);
        print_doubts(screen, &self.to_compare);
        print_discarded(screen, &self.discarded);
        screen.line(NOT_REPAIRED);
        print_problems(screen, &self.tables);
        print_refusal(screen, self);

        if self.waiting.len().max(open_losses.len()).max(self.to_compare.len()).max(self.discarded.len()) > MAX_LISTED {
            screen.line("With --json, all events are listed.");
        }
        if self.is_dry_run {
            screen.line(DRY_RUN);
        } else if self.redone.is_some() && !self.needs_attention() {
            print_next_steps(screen, self);
        }
    }
}

fn print_tables(screen: &mut Screen, tables: &[UsedTable]) {
    let rows = tables.iter().map(|UsedTable { function, table, backup_at, is_new }| {
        let age = is_new.map_or("unknown", |is_new| if is_new { "after the backup" } else { "before the backup" });
        [function.clone(), wording::time(*backup_at), table.clone(), age.to_owned()]
    });
    screen.table(["FUNCTION WITH THE SPAN", "BACKUP (UTC)", "TABLE", "CREATED"], rows);
}

fn print_forecasts(screen: &mut Screen, report: &Restored) {
    let events = count(report.events, "lost event");
    let selected: usize = report.forecasts.iter().map(|one| one.events).sum();
    screen.line(match report.redone {
        _ if report.events == 0 => "No kept event is left to redo.".to_owned(),
        Some(redone) => format!("{redone} of {events} redone, or marked as done."),
        None if selected < report.events => format!("The restore has {events}, and you have selected {selected}:"),
        None => format!("The restore has {events}:"),
    });

    let rows = report.forecasts.iter().map(|Forecast { consumer, result, events, example }| {
        [consumer.clone(), result.replace('_', " "), events.to_string(), example.clone()]
    });
    screen.table(["CONSUMER", "RESULT", "EVENTS", "EXAMPLE"], rows);
}

fn print_losses(screen: &mut Screen, losses: &[&Loss]) {
    let name = |kind| match kind {
        Kind::Request => "request",
        Kind::Write => "write with event",
        Kind::Event => "event in no outbox",
    };
    let rows = losses.iter().take(MAX_LISTED).map(
        |Loss { kind, writer, key, aggregate, committed_at, is_at_edge, .. }| {
            let entity = aggregate.clone().unwrap_or_default();
            let in_backup = if *is_at_edge { "maybe" } else { "no" };
            [
                wording::time(*committed_at),
                name(*kind).to_owned(),
                writer.clone(),
                key.clone(),
                entity,
                in_backup.to_owned(),
            ]
        },
    );
    screen.table(["COMMITTED (UTC)", "LOST", "OF", "KEY", "ENTITY", "IN BACKUP"], rows);
    let advice = losses.iter().map(|loss| match loss.kind {
        _ if loss.may_be_undone => "the redo of an earlier event can undo a write that you have repeated; when no event waits, check that these entities still have your writes, and add --accept-losses again",
        Kind::Request | Kind::Write => "copy the writes of APIs from the old tables if the restored ones lack them and no bug has changed them, or do without them; then add --accept-losses",
        Kind::Event => "add the --system of an event in no outbox, or have such events sent again, oldest first, and resume their consumer; add --accept-losses only after that, because a late copy can overwrite newer events; if other messages wait for that consumer, keep it paused, and follow the manual's page on restores instead",
    });
    screen.list("No redo brings these back", BTreeSet::from_iter(advice).into_iter().map(str::to_owned));
}

fn print_accepted_losses(screen: &mut Screen, losses: &[Loss]) {
    let accepted = Vec::from_iter(losses.iter().filter(|loss| !loss.is_open()));
    if !accepted.is_empty() {
        let requests = accepted.iter().filter(|loss| matches!(loss.kind, Kind::Request)).count();
        let writes = accepted.len() - requests;
        screen.line(format!("Accepted losses: {} and {}.", count(writes, "write"), count(requests, "request")));
    }
}

fn print_waiting(screen: &mut Screen, waiting: &[Waiting]) {
    // Those that need an operator now come first.
    let mut listed: Vec<&Waiting> = waiting.iter().collect();
    listed.sort_by_key(|event| event.behind.is_some() || event.reason == "depends");
    listed.truncate(MAX_LISTED);

    let rows = listed.iter().map(|event| {
        let Waiting { consumer, event_id, aggregate, committed_at, reason, behind, .. } = event;
        let name = reason.replace('_', " ");
        let reason = match behind {
            Some(earlier) if earlier == event_id && *reason == "behind" => "behind another consumer's copy".to_owned(),
            Some(earlier) if earlier == event_id => format!("{name}, behind another consumer's copy"),
            Some(earlier) if *reason == "behind" => format!("behind {earlier}"),
            Some(earlier) => format!("{name}, behind {earlier}"),
            None => name,
        };
        [wording::time(*committed_at), consumer.clone(), event_id.clone(), aggregate.clone(), reason]
    });
    screen.table(["COMMITTED (UTC)", "CONSUMER", "EVENT", "ENTITY", "WAITS"], rows);

    screen.list("Why", BTreeSet::from_iter(listed.iter().filter_map(|event| why(event))));
    screen.list("Where to look", BTreeSet::from_iter(listed.iter().filter_map(|event| written_tables(event))));
}

fn print_how_to_decide(screen: &mut Screen, waiting: &[Waiting]) {
    if waiting.iter().any(|event| event.reason == "edge") {
        screen.line("To decide many edges at once, see docs/how-to/restore.md#decide-the-events-at-the-edge");
    }
    if has_question_beside_an_edge(waiting) {
        screen.line("An event can need the writes of one at the edge. First give --done to all edge events whose writes the tables have. Only then give --lost once, without --event.");
    } else if has_question_after_another(waiting) {
        screen.line("First decide the oldest event whose cause you know. The others may only lack its writes.");
    }
    if waiting.iter().any(|event| event.reason == "differs") {
        screen.line("If events differ because you have corrected their handler, add --accept and their --type.");
    }
}

fn print_discarded(screen: &mut Screen, events: &[Discarded]) {
    let rows =
        events.iter().take(MAX_LISTED).map(|Discarded { consumer, event_id, discarded_at, is_final, .. }| {
            [
                wording::time(*discarded_at),
                consumer.clone(),
                event_id.clone(),
                if *is_final { "yes" } else { "no" }.to_owned(),
            ]
        });
    screen.table(["DISCARDED (UTC)", "CONSUMER", "EVENT", "FINAL"], rows);

    let by_hand = (!events.is_empty())
        .then_some("if you applied one by hand after the backup, do that again in the restored tables");
    let replayed = events.iter().any(|event| !event.is_final).then_some(
        "if you replayed one after a discard that was not final, replay it again with --event and --consumer",
    );
    screen.list("Discarded events are not redone", by_hand.into_iter().chain(replayed).map(str::to_owned));
}

fn print_doubts(screen: &mut Screen, events: &[Doubtful]) {
    let rows =
        of_each_kind(events).into_iter().map(|Doubtful { consumer, event_id, event_type, aggregate, reason }| {
            [consumer, event_id, event_type, aggregate, describe(*reason).0].map(str::to_owned)
        });
    screen.table(["CONSUMER", "REDONE EVENT", "TYPE", "ENTITY", "COMPARE"], rows);
    let causes = BTreeSet::from_iter(events.iter().map(|event| event.reason)).into_iter().map(|reason| {
        let (name, cause) = describe(reason);
        format!("{name} ({}): {cause}", count(events.iter().filter(|event| event.reason == reason).count(), "event"))
    });
    screen.list("Their items can differ from the old tables; check them when no event waits", causes);
}

fn print_problems(screen: &mut Screen, tables: &Tables) {
    let gaps = tables.gaps.iter().filter(|gap| !gap.is_accepted);
    screen.list("More can be lost; correct this, or add --accept-losses", gaps.map(|gap| gap.cause.clone()));
    screen.list("Warnings", tables.warnings.iter().cloned());
}

fn print_refusal(screen: &mut Screen, report: &Restored) {
    screen.list("The redo is refused until you correct this", report.refusals.causes());
    screen.conditional(report.refusals.lifted_by());
}

/// Prints what the operator does after a finished restore.
fn print_next_steps(screen: &mut Screen, report: &Restored) {
    let apis = report.apis.iter().map(|name| text!("if you have stopped {name}, give it its earlier concurrency"));
    let has_requests = report.losses.iter().any(|loss| matches!(loss.kind, Kind::Request));
    let clients = has_requests.then(|| {
        "tell the clients of the lost requests whether you have kept their writes, because a repeat gets status 410"
            .into()
    });
    let compare = (!report.to_compare.is_empty())
        .then(|| text!("check the items of the listed events, but copy no value that a bug has written"));
    let resume = report.to_resume.iter().cloned().map(Text::from);
    screen.next(compare.into_iter().chain(resume).chain(apis).chain(clients));
}

/// Selects the events to print. A handler that stores the system's time differs every time, and must not hide the others.
fn of_each_kind(events: &[Doubtful]) -> Vec<&Doubtful> {
    let (mut counts, mut ranked) = (BTreeMap::new(), Vec::new());
    for event in events {
        let rank: &mut usize = counts.entry((&event.consumer, &event.event_type, event.reason)).or_default();
        ranked.push((*rank, event));
        *rank += 1;
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().take(MAX_LISTED.max(counts.len())).map(|(_, event)| event).collect()
}

fn describe(doubt: Doubt) -> (&'static str, &'static str) {
    match doubt {
        Doubt::OtherWrites => (
            "other writes",
            "the handler has stored other values than before; if you have corrected it, keep them, because the old tables have the bug's values; other causes are a new id, the system's time, or something that it has read",
        ),
        Doubt::OtherData => (
            "other data",
            "the handler has made the same writes, but would have emitted other data, so an item that it reads can differ",
        ),
        Doubt::OtherOrder => (
            "other order",
            "another event has written the same item, and the two can have had the other order before the restore",
        ),
        Doubt::ByHand => ("by hand", "you have made its writes, and other events can have written the same items"),
        _ => (
            "unknown order",
            "without an inbox row or a kept message, its order with other events of its items is a guess",
        ),
    }
}

/// Clocks can have swapped the two, and `--lost` holds for one command only.
fn has_question_beside_an_edge(waiting: &[Waiting]) -> bool {
    let has = |reason| waiting.iter().any(|event| event.reason == reason);
    has("edge") && (has("differs") || has("failed"))
}

/// Returns whether an event differs or fails after another one that needs a decision. The events are in their first order.
fn has_question_after_another(waiting: &[Waiting]) -> bool {
    let mut later = waiting.iter().filter(|event| event.behind.is_none()).skip(1);
    later.any(|event| matches!(event.reason, "differs" | "failed"))
}

fn written_tables(Waiting { consumer, event_type, error, tables, .. }: &Waiting) -> Option<String> {
    (error.is_some() && !tables.is_empty()).then(|| format!("{consumer} writes {} for {event_type}", tables.join(", ")))
}

fn why(event: &Waiting) -> Option<String> {
    let (reason, error) = (event.reason.replace('_', " "), event.error.as_ref()?);
    Some(if event.reason == "depends" {
        let cause = if event.differs { "the handler has another result than before the restore" } else { error };
        format!("{reason}: without the earlier lost events, {cause}; it waits only if that is still so after them")
    } else {
        format!("{reason}: {error}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiting(reason: &'static str, behind: Option<&str>) -> Waiting {
        let (consumer, event_id, event_type, aggregate, error, tables) = Default::default();
        let behind = behind.map(str::to_owned);
        Waiting {
            consumer,
            event_id,
            event_type,
            aggregate,
            committed_at: 0,
            reason,
            error,
            differs: false,
            behind,
            tables,
        }
    }

    #[test]
    fn many_events_of_one_type_do_not_hide_another() {
        let events = ["Stamped"; 100].into_iter().chain(["Billed"]).map(|name| {
            let (consumer, event_id, aggregate) = Default::default();
            Doubtful { consumer, event_id, event_type: name.to_owned(), aggregate, reason: Doubt::OtherWrites }
        });
        let events = Vec::from_iter(events);
        let printed = of_each_kind(&events);
        assert_eq!((printed.len(), printed[1].event_type.as_str()), (MAX_LISTED, "Billed"));
    }

    #[test]
    fn the_order_of_decisions_is_advised_only_if_an_event_can_depend_on_another() {
        assert!(has_question_after_another(&[waiting("edge", None), waiting("differs", None)]));
        assert!(!has_question_after_another(&[waiting("differs", None), waiting("behind", Some("e"))]));
        assert!(!has_question_after_another(&[waiting("differs", None), waiting("edge", None)]));
        assert!(has_question_beside_an_edge(&[waiting("differs", None), waiting("edge", None)]));
        assert!(!has_question_beside_an_edge(&[waiting("edge", None), waiting("edge", Some("e"))]));
    }
}
