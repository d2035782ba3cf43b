//! Reads the timers tables.

use std::collections::BTreeSet;
use std::time::Duration;

use oncebox::dynamodb::{StoreError, WriteError};
use oncebox::operations::{Timer, Timers};
use oncebox::time::Deadline;
use serde::{Deserialize, Serialize};

use super::audit::ActionError;
use super::entity::{Entity, text};
use crate::aws::{Aws, REQUEST_TIMEOUT};
use crate::deployment::system::{Setting, System};
use crate::failure::Failure;

/// A timer that was set less than a minute ahead waits for the next run, so only a longer delay means something.
pub(crate) const USUAL_DELAY: Duration = Duration::from_secs(120);
/// The delay at which the templates raise an alarm.
pub(crate) const MAX_DELAY: Duration = Duration::from_secs(300);
/// Timers that the library returns at once.
const PAGE: usize = 200;
pub(crate) const CHANGED: &str = "the timer was fired, cancelled or rescheduled in the meantime; look at it again";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Verb {
    Fire,
    Cancel,
}

#[derive(Debug, Clone)]
pub(crate) struct Waiting {
    pub(crate) table: String,
    pub(crate) timer: Timer,
}

/// Why a timer was not fired or cancelled.
#[derive(Debug)]
pub(crate) enum ChangeError {
    /// It has changed since it was read.
    Changed,
    Write(WriteError),
}

impl ActionError for ChangeError {
    fn has_changed_nothing(&self) -> bool {
        match self {
            Self::Changed => true,
            Self::Write(error) => error.has_changed_nothing(),
        }
    }
}

/// Returns the next timers of the system, the soonest first. A table that cannot be read is a gap.
pub(crate) async fn soonest(aws: &Aws, system: &System, limit: usize) -> Vec<Waiting> {
    let read = async |table: &str| {
        let (mut found, mut after) = (Vec::new(), None);
        loop {
            let timers = Timers::new(aws.database.clone(), table);
            let page = timers.list(after.as_deref(), PAGE.min(limit - found.len())).await?;
            found.extend(page.timers);
            after = page.next;
            if after.is_none() || found.len() >= limit {
                return Ok(found);
            }
        }
    };
    let mut found = of_each_table(aws, system, read).await;
    found.truncate(limit);
    found
}

/// Returns the waiting timers of an entity, as [`with_fired`] finds them.
pub(crate) async fn of_entity(
    aws: &Aws,
    system: &System,
    entity: &Entity,
    max_rows: usize,
    kinds: &BTreeSet<String>,
) -> Vec<Waiting> {
    let mut found = with_fired(aws, system, entity, max_rows, kinds).await;
    found.retain(|one| one.timer.fired_at.is_none());
    found
}

/// Returns the timers of an entity that have fired, and then those that wait, the soonest first. An id without a type is searched in
/// `max_rows` of each table, and then with the types in `kinds` and in the routes.
pub(crate) async fn with_fired(
    aws: &Aws,
    system: &System,
    entity: &Entity,
    max_rows: usize,
    kinds: &BTreeSet<String>,
) -> Vec<Waiting> {
    let read = async |table: &str| {
        let mut keys = BTreeSet::new();
        if entity.kind.is_some() {
            keys.insert(entity.to_string());
        } else if !entity.rows(aws, table, max_rows, |row| keys.extend([text(&row, "pk").to_owned()])).await? {
            aws.gaps
                .add_expected(format!("the timers in {table} are too many to read; TYPE#ID finds all of an entity"));
            keys.extend(system.aggregate_types().union(kinds).map(|kind| format!("{kind}#{}", entity.id)));
        }
        let mut found = Vec::new();
        for key in keys {
            found.extend(Timers::new(aws.database.clone(), table).including_fired().of(&key).await?);
        }
        Ok(found)
    };
    of_each_table(aws, system, read).await
}

async fn of_each_table(
    aws: &Aws,
    system: &System,
    read: impl AsyncFn(&str) -> Result<Vec<Timer>, StoreError>,
) -> Vec<Waiting> {
    let mut found = Vec::new();
    for table in system.values(Setting::TimersTable) {
        let timers = aws.gaps.note(read(table).await.map_err(Failure::of(format!("read the timers in {table}"))));
        found.extend(timers.into_iter().flatten().map(|timer| Waiting { table: table.to_owned(), timer }));
    }
    found.sort_by_key(|one| one.timer.due_at);
    found
}

impl Waiting {
    /// Returns whether the timer has fired, and a consumer has committed effects for its event.
    pub(crate) async fn is_claimed(&self, aws: &Aws) -> Result<bool, Failure> {
        if self.timer.fired_at.is_none() {
            return Ok(false);
        }
        let timers = Timers::new(aws.database.clone(), self.table.as_str());
        timers.is_claimed(&self.timer.event_id).await.map_err(Failure::of(format!("read the timers in {}", self.table)))
    }

    /// Makes the timer due now, or cancels it, unless it has changed since it was read.
    pub(crate) async fn change(&self, aws: &Aws, verb: Verb) -> Result<(), ChangeError> {
        let timers = Timers::new(aws.database.clone(), self.table.as_str());
        let deadline = Deadline::after(aws.database.now(), REQUEST_TIMEOUT);
        let result = match verb {
            Verb::Fire => timers.fire_now(&self.timer, deadline).await,
            Verb::Cancel => timers.cancel(&self.timer, deadline).await,
        };
        if result.map_err(ChangeError::Write)? { Ok(()) } else { Err(ChangeError::Changed) }
    }
}
