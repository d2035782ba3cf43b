//! Prints how the system is.

use std::collections::BTreeSet;

use super::screen::{Print, Screen};
use crate::commands::status::Concern;
use crate::commands::status::concerns::{Health, LATE, RETRYING};
use crate::commands::status::figures::{Outbox, Status};
use crate::wording::{self, count};

/// Stands for a figure that could not be read.
const UNREAD: &str = "?";

impl Print for Health {
    fn print(&self, screen: &mut Screen) {
        self.status.outboxes.iter().for_each(|one| outbox(one, &self.concerns, screen));
        for timers in &self.status.timers {
            screen.line(timers.next_due_at.map_or_else(
                || "Timers: none is waiting.".to_owned(),
                |at| {
                    format!(
                        "Timers: {} waiting, the first due at {} UTC",
                        timers.count(timers.waiting),
                        wording::time(at)
                    )
                },
            ));
        }
        consumers(&self.status, screen);
        retries(&self.status, screen);
        if self.concerns.is_empty() {
            screen.all_clear("Nothing needs a person.");
        }
        for (title, needs_person) in [("Needs a person", true), ("Warnings", false)] {
            let concerns = self.concerns.iter().filter(|concern| concern.needs_person == needs_person);
            screen.list(title, concerns.flat_map(lines));
        }
        let mut seen = BTreeSet::new();
        screen.next(self.concerns.iter().flat_map(|concern| &concern.next).filter(|step| seen.insert(*step)).cloned());
    }
}

/// Returns the finding, and below it its cause. The error of a retry is in the table above.
fn lines(Concern { finding, state, .. }: &Concern) -> Vec<String> {
    match finding.cause.as_ref().filter(|_| *state != RETRYING) {
        Some(cause) => vec![format!("{}:", finding.summary), format!("  {cause}")],
        None => vec![finding.summary.clone()],
    }
}

fn outbox(outbox: &Outbox, concerns: &[Concern], screen: &mut Screen) {
    if outbox.unpublished > 0 {
        let event = outbox.oldest_event.as_deref().unwrap_or("without a time");
        let backlog = outbox.backlog();
        screen.line(if concerns.iter().any(|concern| concern.state == LATE && concern.parts.contains(&outbox.table)) {
            format!("Outbox: the event {event} is late.")
        } else {
            format!("Outbox: {backlog}: {event}")
        });
    } else if outbox.unreadable == 0 && !outbox.has_more {
        screen.line("Outbox: every event is published.");
    }
    for relay in &outbox.relays {
        if let Some(lag) = relay.lag_millis {
            screen.line(format!("{} is {} behind the stream.", relay.name, wording::seconds(lag / 1000.0)));
        }
    }
}

fn consumers(status: &Status, screen: &mut Screen) {
    let figure = |figure: Option<u64>| figure.map_or_else(|| UNREAD.to_owned(), |figure| figure.to_string());
    let no_quarantine = if status.is_quarantine_read { "0" } else { UNREAD };
    let mut shown = BTreeSet::new();
    let rows = status.consumers.iter().map(|consumer| {
        // A function has a row for each queue, and its own figures only in the first one.
        let is_first = shown.insert(&consumer.function);
        let once = |text: String| if is_first { text } else { "-".to_owned() };
        [
            status.label(consumer),
            if consumer.is_paused { "paused" } else { "on" }.to_owned(),
            once(figure(consumer.applied)),
            once(figure(consumer.duplicates)),
            consumer.waiting.to_string(),
            consumer.in_progress.to_string(),
            consumer.oldest_seconds.map_or_else(|| "-".to_owned(), wording::seconds),
            consumer.dead_letters.to_string(),
            once(status.quarantine_of(&consumer.name).unwrap_or_else(|| no_quarantine.to_owned())),
        ]
    });
    let header = [
        "CONSUMER",
        "STATE",
        "APPLIED IN 1 H",
        "DUPLICATES",
        "WAITING",
        "IN PROGRESS",
        "OLDEST",
        "DEAD LETTERS",
        "QUARANTINE",
    ];
    screen.figures(header, rows);
}

fn retries(status: &Status, screen: &mut Screen) {
    if status.consumers.iter().any(|consumer| consumer.retrying.is_some()) {
        screen.line("OLDEST does not include messages that were received three times or more.");
        screen.line("Of each consumer's retries, only the newest is listed.");
    }
    let rows = status.consumers.iter().filter_map(|consumer| {
        let last = consumer.retrying.as_ref()?;
        let received = count(usize::try_from(last.receive_count).unwrap_or_default(), "time");
        Some([
            consumer.name.clone(),
            last.event_id.clone(),
            received,
            wording::short(&last.error),
            wording::time(last.at),
        ])
    });
    screen.table(["RETRIED BY", "EVENT", "RECEIVED", "LAST ERROR", "TIME (UTC)"], rows);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_and_the_error_of_a_retry_are_not_repeated() {
        let late = Outbox { unpublished: 3, ..Outbox::default() };
        let backlog = late.backlog();
        let concerns = vec![
            Concern::warning(&late.table, LATE, backlog.clone(), "wait"),
            Concern::warning("mail", RETRYING, "mail retries messages".to_owned(), "wait").caused_by(Some("timeout")),
        ];

        let mut screen = Screen::default();
        Health { status: Status { outboxes: vec![late], ..Status::default() }, concerns }.print(&mut screen);
        let counts = [&backlog, "mail retries", "timeout"].map(|text| format!("{screen:?}").matches(text).count());
        assert_eq!(counts, [1, 1, 0], "{screen:?}");
    }
}
