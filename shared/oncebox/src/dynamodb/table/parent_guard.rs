//! Prepares the writes of parents for each attempt of a commit, and tells when only such an attempt has lost.

use aws_sdk_dynamodb::types::TransactWriteItem;
use futures::future::try_join_all;
use jiff::Timestamp;

use super::intent::Intent;
use super::list::last_rows::{ParentWrite, Renewal};
use crate::dynamodb::database::Database;
use crate::dynamodb::guard::Guard;
use crate::dynamodb::store::{CancelCode, CancelReason, FailedWrite, StoreError, WriteError};
use crate::time::Deadline;

/// What one attempt adds to the writes of its parents, each with the position of its action.
#[derive(Default)]
pub(crate) struct Renewals(Vec<(usize, Renewal)>);

impl Intent {
    pub(crate) fn writes_parent(&self) -> bool {
        self.parent.is_some()
    }
}

impl Renewals {
    pub(crate) fn add_to(&self, actions: &mut [TransactWriteItem]) -> Result<(), WriteError> {
        let mut add = |(at, renewal): &(usize, Renewal)| actions.get_mut(*at).map(|action| renewal.add_to(action));
        self.0.iter().filter_map(&mut add).collect::<Result<(), _>>().map_err(not_sent)
    }

    /// Turns the failure of a parent that has changed since the library's own read into a conflict. It says nothing about the
    /// conditions of the code, and the next attempt reads the parent again.
    pub(crate) fn explain(&self, error: &mut WriteError) {
        let WriteError::Cancelled(reasons) = error else { return };
        for (position, renewal) in &self.0 {
            if let Some(reason) = reasons.get_mut(*position).filter(|reason| renewal.has_lost(reason)) {
                *reason = CancelReason::new(CancelCode::TransactionConflict);
            }
        }
    }
}

impl Database {
    /// Waits until the rows that the parents name are applied. Intents with the same position share one action, which then names the
    /// rows of all.
    pub(crate) async fn renew_parents(&self, intents: Vec<(usize, &Intent)>) -> Result<Renewals, WriteError> {
        let mut writes: Vec<(usize, ParentWrite, Option<&Guard>)> = Vec::new();
        for (position, intent) in intents {
            let Some(parent) = intent.parent.as_deref() else { continue };
            match writes.iter_mut().find(|(known, ..)| *known == position) {
                Some((_, first, _)) => first.join(parent),
                None => writes.push((position, parent.clone(), intent.guard.as_ref())),
            }
        }
        let mut renewals = Vec::new();
        for (_, write, guard) in &writes {
            renewals.push(write.renew(self, *guard));
        }
        let renewals = try_join_all(renewals).await.map_err(not_sent)?;
        Ok(Renewals(writes.iter().map(|(position, ..)| *position).zip(renewals).collect()))
    }

    /// Sends a transaction like [`transact_with_time`](Self::transact_with_time), whose first actions are those of `intents`. It
    /// reads the parents again after every refusal, because the winner of a conflict has just changed them.
    pub(crate) async fn transact_with_parents(
        &self,
        intents: &[Intent],
        actions: &[TransactWriteItem],
        deadline: Deadline,
        set_time: impl Fn(&mut [TransactWriteItem], Timestamp),
    ) -> Result<(), FailedWrite> {
        let (once, mut attempt, mut conflicts) = (self.with_one_refusal(), 0, Vec::new());
        loop {
            let prepare = async {
                self.check_guards(intents, &conflicts, actions.len()).await?;
                let (renewals, mut actions) =
                    (self.renew_parents((0..).zip(intents).collect()).await?, actions.to_vec());
                renewals.add_to(&mut actions).map(|()| (renewals, actions))
            };
            let (renewals, mut actions) = tokio::time::timeout(deadline.remaining(self.now()), prepare)
                .await
                .unwrap_or_else(|_late| Err(WriteError::busy(None)))
                .map_err(|error| FailedWrite { error, may_be_ours: false })?;
            let Err(mut failed) = once.transact_with_time(&mut actions, deadline, &set_time).await else {
                return Ok(());
            };
            renewals.explain(&mut failed.error);
            // The inbox row of a repeated request decides, whatever the parents say.
            let is_repeat = (intents.len()..actions.len()).any(|position| failed.error.condition_failed(position));
            if failed.may_be_ours || failed.error.is_definite() || failed.error.is_lasting() || is_repeat {
                return Err(failed);
            }
            let pause = self.backoff.delay(attempt);
            if pause >= deadline.remaining(self.now()) {
                return Err(failed);
            }
            tokio::time::sleep(pause).await;
            (attempt, conflicts) = (attempt + 1, failed.error.conflicts());
        }
    }

    /// Returns the failure that a transaction of `count` actions would get from the listed parents at these positions. Sending it
    /// would cost more than this read, and would cancel the transactions of others.
    async fn check_guards(&self, intents: &[Intent], positions: &[usize], count: usize) -> Result<(), WriteError> {
        for (position, intent) in (0..).zip(intents).filter(|(position, _)| positions.contains(position)) {
            let Some((parent, guard)) = intent.parent.as_deref().zip(intent.guard.as_ref()) else { continue };
            if !parent.is_known_from(guard) {
                continue;
            }
            let item = parent.read(self).await.map_err(not_sent)?;
            if !guard.holds(item.as_ref()) {
                let mut reasons = vec![CancelReason::new(CancelCode::None); count - 1];
                reasons.insert(position, CancelReason { code: CancelCode::ConditionalCheckFailed, item });
                return Err(WriteError::Cancelled(reasons));
            }
        }
        Ok(())
    }
}

fn not_sent(error: StoreError) -> WriteError {
    WriteError::Unavailable { code: error.code.clone(), source: error.into() }
}
