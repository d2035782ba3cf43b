//! Names the functions whose timers or FIFO routes lack a setting.

use super::doctor::Doctor;
use crate::deployment::system::{Function, Setting};

impl Doctor<'_> {
    pub(super) fn check_format(&mut self, outbox: &str) {
        let system = &self.facts.system;
        let relays = Vec::from_iter(system.relays(outbox));
        let publishers = [relays.clone(), self.sweepers(outbox)].concat();
        // A function in another language writes its rows itself.
        let writers = system.functions.iter().filter(|function| {
            function.setting(Setting::OutboxTable) == Some(outbox)
                && !function.is_other_language
                && publishers.iter().all(|publisher| publisher.name != function.name)
        });
        let (current, mut old): (Vec<&Function>, Vec<_>) = writers.partition(|function| function.has_format_10());
        old.retain(|function| function.setting(Setting::TimersTable).is_some() || function.has_fifo_route());

        if !old.is_empty() {
            let names = Vec::from_iter(old.iter().map(|function| function.name.as_str())).join(", ");
            self.report(
                "outbox-format",
                outbox,
                format!("OUTBOX_FORMAT is not 10 for {names}"),
                "with timers or a FIFO route, it does not start, and before 0.5.0 it can swap events and apply cancelled timers",
                "take the steps of version 0.4.0 in the changelog",
            );
        }
        let lacks_routes =
            |function: &&Function| function.fires_timers() && function.setting(Setting::Routes).is_none();
        if let Some(firing) = current.into_iter().find(lacks_routes)
            && relays.iter().any(|relay| relay.has_fifo_route())
        {
            self.report(
                "timers-routes",
                &firing.name,
                "it fires timers, but has no ROUTES",
                "the event of a timer can reach a FIFO destination out of order",
                "give it the ROUTES of the sweeper",
            );
        }
    }
}
