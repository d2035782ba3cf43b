//! Prints what a replay will do, or has done.

use super::screen::{CHECK_SELECTION, Print, Screen};
use crate::commands::replay::{Forecast, Replayed};
use crate::text::Text;
use crate::wording::{self, count};

impl Print for Replayed {
    fn print(&self, screen: &mut Screen) {
        let events = count(self.events, "event");
        screen.line(match (self.events, self.has_run) {
            (0, _) if !self.refusals.is_empty() => "No event is sent.".to_owned(),
            (0, _) if self.only_missing => "No selected event is known to be missing, so nothing is sent.".to_owned(),
            (0, _) if !self.refused.is_empty() => "No event is sent.".to_owned(),
            (0, _) => format!("No published event is selected. {CHECK_SELECTION}"),
            (_, false) => format!("A replay publishes {events} again:"),
            (_, true) => format!("{} of {events} published.", self.published),
        });
        for (event, error) in &self.failed {
            screen.line(format!("failed: {event}: {error}"));
        }

        let is_forecast = self.events > 0 && !self.has_run;
        if is_forecast {
            screen.table(["CONSUMER", "RESULT", "EVENTS", "EXAMPLE"], self.forecasts.iter().map(row));
            let rows = self
                .earlier
                .iter()
                .map(|one| [wording::time(one.at).into(), Text::from(&one.user), Text::unbroken(&one.name)]);
            screen.table(["EARLIER REPLAYS (UTC)", "BY", "COMMAND"], rows);
        }
        if !self.was_explained {
            exceptions(self, screen);
        }
        if !self.was_explained || self.has_new_refusals {
            screen.list("Held back", self.refusals.causes());
            screen.conditional(self.refusals.lifted_by());
        }
        if is_forecast {
            screen.before_replay(&self.before_replay);
        }
        if let Some(next) = &self.next {
            screen.line("Interrupted.");
            screen.next([next.clone()]);
        }
    }
}

/// Prints the events that are not sent, or that are sent at a risk.
fn exceptions(replayed: &Replayed, screen: &mut Screen) {
    let Replayed { only_missing, cautions, .. } = replayed;
    let title = if *only_missing { "NOT SENT" } else { "ALSO SENT" };
    screen.table(["CONSUMER", title, "EVENTS", "EXAMPLE"], cautions.iter().map(row));
    if !only_missing && !replayed.has_run && !cautions.is_empty() {
        screen.line("These can have a second or an unwanted effect.");
    }
    if *only_missing && cautions.iter().any(|one| one.result == "doubtful") {
        screen.line("The command reconcile says what to do about doubtful events.");
    }
    screen.line(replayed.kept.describe());
    if let Some(kept_from) = replayed.kept_from {
        screen.line(format!("The outbox keeps only the events since {} UTC.", wording::time(kept_from)));
    }
    screen.refused(&replayed.refused);
    screen.list("Left out", replayed.left_out.clone());
}

fn row(Forecast { consumer, result, events, example }: &Forecast) -> [String; 4] {
    [consumer.clone(), result.replace('_', " "), events.to_string(), example.clone()]
}
