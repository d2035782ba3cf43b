//! Lets the duration of a timer count from its commit.
//!
//! The row of a timer has its due time before the transaction is sent, and DynamoDB can commit seconds later. Two steps
//! correct the row:
//!
//! * While DynamoDB has refused every attempt, the next attempt gets a new due time.
//! * After an attempt with an unknown outcome, the actions must stay the same. A single request can be slow too. If the
//!   commit is confirmed late, a second transaction therefore postpones the timer, unless that has changed meanwhile.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_sdk_dynamodb::types::{AttributeValue, Put, TransactWriteItem};
use futures::future::join_all;
use jiff::{SignedDuration, Timestamp};

use super::row::{Scheduling, names};
use crate::dynamodb::store::attributes::{Attributes, number};
use crate::dynamodb::{Database, Item};
use crate::outbox::names::{BODY, CREATED_AT, PK, SK};
use crate::support::sync::lock;
use crate::telemetry::redacted_message;
use crate::time::Deadline;

/// A commit that is confirmed within this time needs no second transaction. It is a small part of the second that users allow
/// for the error of clocks.
const TOLERANCE: SignedDuration = SignedDuration::from_millis(250);
/// How long the caller of a commit waits for the second transaction.
const POSTPONE_TIME: Duration = Duration::from_secs(1);

/// The timers that one transaction sets for a duration, each as it was last sent. Clones share them.
#[derive(Default, Clone)]
pub(crate) struct Countdowns(Vec<Arc<Mutex<Put>>>);

impl Countdowns {
    pub(super) fn add(&mut self, put: Put) {
        self.0.push(Arc::new(Mutex::new(put)));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Lets the timers among `actions` count from `now`. A timer is missing there if a later event of its group replaces it.
    pub(crate) fn restart(&self, actions: &mut [TransactWriteItem], now: Timestamp) {
        for timer in &self.0 {
            let mut timer = lock(timer);
            restart(&mut timer.item, now);
            for put in actions.iter_mut().filter_map(|action| action.put.as_mut()) {
                let is_same = |name: &str| put.item.get(name) == timer.item.get(name);
                if put.table_name == timer.table_name && [PK, SK, names::EVENT_ID].into_iter().all(is_same) {
                    put.item.clone_from(&timer.item);
                }
            }
        }
    }

    /// Lets the timers of a committed transaction count from now, if it has taken long.
    pub(crate) async fn postpone_if_late(&self, database: &Database, deadline: Deadline) {
        let now = database.now();
        let deadline = deadline.min(Deadline::after(now, POSTPONE_TIME));
        let late: Vec<_> = self.0.iter().filter_map(|timer| postponed(&lock(timer), now)).collect();
        if late.is_empty() {
            return;
        }
        let sent = join_all(late.into_iter().map(|action| async move { database.transact(&[action], deadline).await }));
        let error = match tokio::time::timeout(deadline.remaining(now), sent).await {
            // A false condition means that the timer has fired, or was cancelled or rescheduled.
            Ok(results) => {
                let mut errors = results.into_iter().filter_map(Result::err);
                errors.find(|error| !error.condition_failed(0)).map(|error| redacted_message(&error))
            }
            Err(_elapsed) => Some("DynamoDB did not respond in time".to_owned()),
        };
        if let Some(error) = error {
            tracing::warn!(error, "a commit was slow and its timer was not postponed, so the timer can fire early");
        }
    }
}

/// Returns the action that lets a stored timer count from `now`, or `None` if it is close enough to that.
fn postponed(stored: &Put, now: Timestamp) -> Option<TransactWriteItem> {
    age(&stored.item, now).filter(|age| *age > TOLERANCE)?;
    let mut put = stored.clone();
    restart(&mut put.item, now)?;
    Some(Scheduling::of(&stored.item).replace(put))
}

/// Returns how long ago the row's duration began.
fn age(row: &Item, now: Timestamp) -> Option<SignedDuration> {
    Some(SignedDuration::from_millis(now.as_millisecond().checked_sub(row.number(CREATED_AT)?)?))
}

/// Moves the times of a row and of its event forward, so that its duration begins at `now`.
fn restart(row: &mut Item, now: Timestamp) -> Option<()> {
    // No string before it can contain this text, because JSON escapes quotes.
    const TIME: &str = r#","time":""#;
    let shift = age(row, now).filter(SignedDuration::is_positive)?;
    let due_at = row.number::<i128>(names::DUE_AT)? + shift.as_millis();
    let Some(AttributeValue::S(body)) = row.get_mut(BODY) else { return None };
    let start = body.find(TIME)? + TIME.len();
    let (time, _) = body.get(start..)?.split_once('"')?;
    let (end, time) = (start + time.len(), time.parse::<Timestamp>().ok()?.checked_add(shift).ok()?);
    body.replace_range(start..end, &time.to_string());
    row.insert(names::DUE_AT.to_owned(), number(due_at));
    row.insert(CREATED_AT.to_owned(), number(now.as_millisecond()));
    Some(())
}
