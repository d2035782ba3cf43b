//! Prints waiting timers, and what was done with one.

use super::screen::{DRY_RUN, Print, Screen};
use crate::commands::timers::{Changed, Details, List, Shown};
use crate::wording::{self, count};

pub(super) fn table(timers: &[Shown], screen: &mut Screen) {
    let rows = timers.iter().cloned().map(|Shown { aggregate, name, event_type, due_at, state, .. }| {
        [wording::time(due_at), state, aggregate, name, event_type]
    });
    screen.table(["TIMER DUE (UTC)", "STATE", "ENTITY", "NAME", "TYPE"], rows);
}

impl Print for List {
    fn print(&self, screen: &mut Screen) {
        table(&self.timers, screen);
        if self.has_more {
            screen.line("… and more (--limit)");
        } else if self.timers.is_empty() {
            screen.all_clear(if self.is_filtered { "No timer matches." } else { "No timer is waiting." });
        }
        screen.next(self.next.clone());
    }
}

impl Print for Details {
    fn print(&self, screen: &mut Screen) {
        for timer in &self.timers {
            let Shown { aggregate, name, event_type, event_id, route, problem, state, .. } = timer.clone();
            let lines = [
                ("entity", aggregate),
                ("name", name),
                ("event type", event_type),
                ("event", event_id),
                ("route", route),
                ("scheduled", wording::time(timer.scheduled_at)),
                ("due", wording::time(timer.due_at)),
                ("state", state),
                ("problem", problem.unwrap_or_default()),
                ("body", count(timer.bytes, "byte") + if timer.body.is_none() { "; --body prints it" } else { "" }),
            ];
            let lines = lines.into_iter().filter(|(_, value)| !value.is_empty());
            screen.table(["", "TIMER"], lines.map(|(name, value)| [name.to_owned(), value]));
            if let Some(body) = &timer.body {
                screen.body(body);
            }
        }
    }
}

impl Print for Changed {
    fn print(&self, screen: &mut Screen) {
        screen.line(if self.is_dry_run { DRY_RUN.to_owned() } else { self.consequence() });
    }
}
