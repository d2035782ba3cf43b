//! Prints which events were written, published and applied.

use super::screen::{CHECK_SELECTION, Print, Screen};
use crate::commands::reconcile::comparison::{Comparison, Counts, Difference, Doubts};
use crate::wording::{self, count};

impl Print for Comparison {
    fn print(&self, screen: &mut Screen) {
        let from = self.from.map_or_else(|| "the oldest kept event".to_owned(), wording::time);
        let period = format!("From {from} until {} UTC", self.until.map(wording::time).unwrap_or_default());
        screen.line(match self.kept_from.map(wording::time) {
            Some(kept) => format!("{period} is selected, but the outbox keeps only the events since {kept} UTC."),
            None => format!("{period}."),
        });
        self.kept.iter().for_each(|retention| screen.line(retention.describe()));
        if self.omits_last_minute {
            screen.line("The last minute is left out, because its events can be on their way; --until changes this.");
        }
        if self.written == 0 {
            screen.line("No event is selected, so nothing was compared.");
            if self.refused.is_empty() {
                screen.all_clear(CHECK_SELECTION);
            }
            screen.refused(&self.refused);
            screen.list("Broken connections", self.broken.clone());
            return screen.list("Left out", self.left_out.clone());
        }
        screen.line(format!("{} written, {} published.", count(self.written, "event"), self.published));
        if self.outboxes.len() > 1 {
            screen.line(format!("They are from the outboxes {}.", self.outboxes.join(" and ")));
        }
        let rows = self.consumers.iter().map(|(consumer, counts)| {
            let Counts { received, applied, quarantined, missing, unknown, discarded, doubtful } = *counts;
            let cells: [&dyn ToString; 8] =
                [consumer, &received, &applied, &quarantined, &missing, &unknown, &discarded, &doubtful];
            cells.map(ToString::to_string)
        });
        screen.figures(
            ["CONSUMER", "SENT TO IT", "APPLIED", "IN QUARANTINE", "NOT APPLIED", "UNKNOWN", "DISCARDED", "DOUBTFUL"],
            rows,
        );
        let rows = self.differences.iter().map(|one| {
            let Difference { event_id, event_type, aggregate, consumer, state, .. } = one;
            [event_id, event_type, aggregate, &wording::time(one.written_at), consumer, state].map(String::clone)
        });
        screen.table(["EVENT", "TYPE", "ENTITY", "WRITTEN (UTC)", "CONSUMER", "STATE"], rows);
        if self.differences.len() < self.differences_total {
            screen.line(format!("… and {} more (--limit)", self.differences_total - self.differences.len()));
        }
        screen.refused(&self.refused);
        for Doubts { consumer, outbox, events, example, doubt, check, .. } in &self.doubts {
            let mut lines =
                vec![format!("Example: {example}"), format!("Cause: {}", doubt.cause()), format!("To do: {check}")];
            if self.doubts.iter().any(|other| other.consumer == *consumer && other.outbox != *outbox) {
                lines.insert(0, format!("Outbox: {outbox}"));
            }
            screen.list(
                &format!("{consumer} has {}, which {}", count(*events, "doubtful event"), doubt.finding()),
                lines,
            );
        }
        screen.list("Broken connections", self.broken.clone());
        screen.list("Left out", self.left_out.clone());
        screen.before_replay(&self.before_replay);
        screen.conditional(&self.conditional);
        screen.next(self.next.clone());
    }
}
