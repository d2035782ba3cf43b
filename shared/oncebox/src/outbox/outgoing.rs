//! Turns the events and timers of a producer or a handler into actions of its transaction.

use aws_sdk_dynamodb::types::TransactWriteItem;

use super::{Countdowns, Outbox, Row};
use crate::effect::Outgoing;
use crate::event::Emit;

/// What needs attention when a transaction with events and timers is sent, and after its commit.
#[derive(Default)]
pub(crate) struct Added {
    /// The rows of the emitted events, and then those of the timers that are due already.
    pub(crate) rows: Vec<Row>,
    pub(crate) countdowns: Countdowns,
}

/// Why an event or a timer cannot be committed, without payload.
pub(crate) enum NotAdded {
    /// The deployment lacks something.
    Misconfigured(String),
    Invalid(String),
}

impl Outbox {
    /// Appends the actions of the events, those of the timers, and the heads.
    pub(crate) fn add(&self, outgoing: Outgoing, actions: &mut Vec<TransactWriteItem>) -> Result<Added, NotAdded> {
        use NotAdded::{Invalid, Misconfigured};

        let mut added = Added::default();
        for event in outgoing.events {
            self.check_deployment(&event)?;
            let (row, put) = self.add_event(event).map_err(Invalid)?;
            added.rows.push(row);
            actions.push(put);
        }
        for change in outgoing.timers {
            let no_table = "a timer needs the timers table; set TIMERS_TABLE, or call Outbox::timers";
            let table = self.timers.as_deref().ok_or_else(|| Misconfigured(no_table.to_owned()))?;
            self.format.check("changes a timer").map_err(|error| Misconfigured(error.to_string()))?;
            change.scheduled.iter().try_for_each(|(_, event)| self.check_deployment(event))?;
            added.rows.extend(self.change_timer(change, table, actions, &mut added.countdowns).map_err(Invalid)?);
        }
        self.heads().add(&added.rows, actions, self.database.now()).map_err(Invalid)?;
        Ok(added)
    }

    /// Checks that this deployment can publish the event, and in order if it has a FIFO destination.
    fn check_deployment(&self, event: &Emit) -> Result<(), NotAdded> {
        let (route, event_type) = (event.route_name(), event.event_type());
        let problem = match self.routes.has_fifo(route, event_type) {
            true => self.format.check("emits an event for a FIFO destination").err().map(|error| error.to_string()),
            false => self.routes.missing(route, event_type),
        };
        problem.map_or(Ok(()), |problem| Err(NotAdded::Misconfigured(problem)))
    }
}
