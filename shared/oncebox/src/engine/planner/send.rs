//! Sends a write of a batch. It gets only a few attempts, because the whole batch waits for it, and SQS delivers its message
//! again.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};

use aws_sdk_dynamodb::types::TransactWriteItem;
use jiff::Timestamp;

use super::explain::Failure;
use super::group::Group;
use super::state::ClosedGroup;
use crate::dynamodb::database::Database;
use crate::dynamodb::store::ConditionalWrite;
use crate::dynamodb::store::WriteError;
use crate::dynamodb::store::attempts::{FEW_REFUSALS, FailedWrite, Limit};
use crate::dynamodb::table::Renewals;
use crate::time::Deadline;

const FEW_ATTEMPTS: Limit = Limit { certain: FEW_REFUSALS, unknown: 6 };
/// For an item that has just refused every attempt of another event.
const ONE_ATTEMPT: Limit = Limit { certain: 1, ..FEW_ATTEMPTS };

/// One version of a group's transaction. Versions differ in their times, and DynamoDB refuses a token whose actions have
/// changed, so each version has a token of its own.
struct Version<'a> {
    token: &'a str,
    /// The time of each member, if it replaces the time at which that member was ready.
    times: Option<Vec<i64>>,
    /// The time from which the members' timers count.
    sent_at: Option<Timestamp>,
}

impl Version<'_> {
    /// Builds the actions of this version, which are the same each time.
    fn actions(&mut self, group: &Group, database: &Database) -> Result<Vec<TransactWriteItem>, Failure> {
        let mut actions = group.actions().ok_or(Failure::TooLarge)?;
        if let Some(times) = &self.times {
            group.set_times(&mut actions, times);
        }
        for restart in group.members.iter().filter_map(|member| member.commit.restart_timers.as_ref()) {
            restart(&mut actions, *self.sent_at.get_or_insert_with(|| database.now()));
        }
        Ok(actions)
    }
}

/// Sends the writes of one invocation.
pub(super) struct Writer {
    pub(super) database: Database,
    /// How many attempts failed because another process was writing an item, or had changed it.
    pub(super) conflicts: AtomicUsize,
    /// The latest epoch microseconds that a delayed commit has been given.
    last_time: AtomicI64,
}

impl Writer {
    pub(super) fn new(database: &Database) -> Self {
        Self { database: database.clone(), conflicts: 0.into(), last_time: 0.into() }
    }

    pub(super) fn count_conflict(&self, is_conflict: bool) {
        self.conflicts.fetch_add(usize::from(is_conflict), Ordering::Relaxed);
    }

    /// Returns a time for each member. The times rise in the group's order, and follow those of earlier calls.
    fn next_times(&self, group: &Group) -> Vec<i64> {
        self.last_time.fetch_max(self.database.now().as_microsecond(), Ordering::Relaxed);
        group.members.iter().map(|_| self.last_time.fetch_add(1, Ordering::Relaxed) + 1).collect()
    }

    /// Begins a version of a transaction, and keeps its new token in `slot`.
    fn new_version<'a>(&self, group: &Group, is_delayed: bool, slot: &'a OnceLock<String>) -> Version<'a> {
        let times = is_delayed.then(|| self.next_times(group));
        Version { token: slot.get_or_init(|| self.database.new_id().to_string()), times, sent_at: None }
    }

    /// Sends the transaction of a group. While its outcome is unknown, every attempt has the same actions and the same token.
    ///
    /// A restore redoes events in the order of the times in their actions, so a transaction gets new times after a delay.
    pub(super) async fn send_group(
        &self,
        ClosedGroup { group, is_busy, is_overloaded, is_delayed, .. }: &ClosedGroup,
        deadline: Deadline,
    ) -> Result<(), Failure> {
        let database = &self.database;
        // An attempt borrows its token for as long as it stays open, so the token of each version has a slot out here.
        let [first_slot, later_slots @ ..]: &[OnceLock<String>; FEW_REFUSALS as usize] = &Default::default();
        let mut later_slots = later_slots.iter();
        let parents = group.parents();
        // Others can commit while it waits for the last rows of a parent.
        let is_delayed = *is_delayed || !parents.is_empty();
        let mut renewals = Renewals::default();
        if !parents.is_empty() {
            renewals = Box::pin(database.renew_parents(parents)).await.map_err(Failure::Failed)?;
        }
        let mut version = self.new_version(group, is_delayed, first_slot);
        let mut attempts = database.attempts(deadline);
        // Only for the assertion: the first attempt whose outcome is unknown.
        let mut in_doubt = None;
        loop {
            // Call TransactWriteItems.
            let (token, mut actions) = (version.token, version.actions(group, database)?);
            renewals.add_to(&mut actions).map_err(Failure::Failed)?;
            let count = actions.len();
            let attempt = cfg!(debug_assertions).then(|| (token, actions.clone()));
            debug_assert!(
                in_doubt.is_none() || in_doubt == attempt,
                "while the outcome is unknown, every attempt has the same actions and the same token"
            );
            let Err(mut error) = attempts.send(database.store().transact(actions, token), count).await else {
                return Ok(());
            };
            renewals.explain(&mut error);
            in_doubt = in_doubt.or(attempt.filter(|_| matches!(error, WriteError::OutcomeUnknown { .. })));

            // Leave a busy item to the planner, and retry other failures here.
            self.count_conflict(!error.conflicts().is_empty());
            // Cancelled transactions use up the capacity of a busy item too.
            let positions = if *is_busy { error.conflicts_and_throttles() } else { error.conflicts() };
            if !positions.is_empty() && attempts.wrote_nothing() {
                let is_throttled = positions.len() > error.conflicts().len();
                return Err(if is_throttled { Failure::Throttled(positions) } else { Failure::Busy(positions) });
            }
            let limit = if *is_overloaded { ONE_ATTEMPT } else { FEW_ATTEMPTS };
            attempts.back_off(error, limit).await.map_err(|failed| Failure::Failed(failed.error))?;

            // The retry is delayed, and so gets new times. That is safe only if no earlier attempt can have committed.
            if attempts.can_change()
                && let Some(slot) = later_slots.next()
            {
                version = self.new_version(group, true, slot);
            }
        }
    }

    /// Sends a write that is no transaction.
    pub(super) async fn send_single(&self, write: &ConditionalWrite, deadline: Deadline) -> Result<(), FailedWrite> {
        let mut attempts = self.database.attempts(deadline);
        loop {
            let request = match write {
                ConditionalWrite::Put(put) => self.database.store().put(put.clone()),
                ConditionalWrite::Update(update) => self.database.store().update(update.clone()),
            };
            let Err(error) = attempts.send(request, 1).await else { return Ok(()) };
            self.count_conflict(!error.conflicts().is_empty());
            attempts
                .back_off(error, FEW_ATTEMPTS)
                .await
                .map_err(|failed| failed.of_actions(&[write.clone().into()]))?;
        }
    }
}
