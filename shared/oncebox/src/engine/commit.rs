//! Commits a handler's `Effects` together with the inbox row.

use aws_sdk_dynamodb::types::TransactWriteItem;

use super::attempt::{Attempt, explain_failure, invalid_action, stale};
use super::fingerprint::Fingerprint;
use super::{Committer, Delivery, Verdict, unless_stopped};
use crate::dynamodb::WriteError;
use crate::dynamodb::guard::Seen;
use crate::dynamodb::store::Address;
use crate::dynamodb::table::{Consequence, Intent};
use crate::effect::{ConditionalEffect, Effects, OnConditionFailed};
use crate::engine::planner::{FIRST_WRITE, INBOX_ROW, PendingCommit};
use crate::inbox::TransactionFailure;
use crate::support::mistakes::Mistake;

pub(super) const NO_INBOX: &str = "the consumer has no inbox table; set INBOX_TABLE";

impl Committer {
    /// Commits the inbox key, the effects, the emitted events and `end_call`, which ends an HTTP call, in one
    /// transaction.
    pub(crate) async fn commit(
        &self,
        effects: Effects,
        delivery: &Delivery<'_>,
        end_call: Option<&TransactWriteItem>,
    ) -> Attempt {
        let commit = |effects| self.commit_once(effects, delivery, end_call);
        match commit(effects).await.unwrap_or_else(Attempt::Done) {
            // The inbox remembers a stale event too. Otherwise, a copy could be applied when the condition is true again.
            Attempt::Done(Verdict::Stale) => commit(Effects::new()).await.map_or_else(Attempt::Done, stale),
            attempt => attempt,
        }
    }

    /// The error is the verdict of a transaction that cannot be built.
    async fn commit_once(
        &self,
        mut effects: Effects,
        delivery: &Delivery<'_>,
        end_call: Option<&TransactWriteItem>,
    ) -> Result<Attempt, Verdict> {
        let key =
            self.inbox_key(delivery.event, delivery.now).ok_or_else(|| Verdict::Transient(NO_INBOX.to_owned()))?;

        // Turn the handler's writes into actions.
        let seen = delivery.turn.end_run();
        let (writes, mut intents) = effects.actions.build(&seen).map_err(Verdict::Permanent)?;
        for (intent, policy) in intents.iter_mut().zip(&effects.on_condition_failed) {
            intent.consequence = match policy {
                OnConditionFailed::Stale => Consequence::Dropped,
                OnConditionFailed::Rerun => Consequence::Repeated,
                OnConditionFailed::Permanent(_) => Consequence::Quarantined,
            };
        }
        let fingerprint = self.note_writes(&writes, &intents, &seen, &effects.outgoing, delivery);

        // Add the inbox row and the emitted events, and make the commit depend on what the handler has read.
        let (mut actions, rows) =
            self.build(Some(&key), fingerprint, || Ok(writes), effects.outgoing, end_call, delivery)?;
        protect(&mut intents, &mut actions, FIRST_WRITE, &seen);
        // An added check has the meaning of one by hand.
        effects.on_condition_failed.resize(intents.len(), OnConditionFailed::Rerun);
        unless_stopped()?;
        #[cfg(feature = "fault-injection")]
        self.sabotage.before_commit(&mut actions, delivery.message).await;

        // Send them as one transaction. If the inbox row exists, DynamoDB writes nothing, and the event is a duplicate.
        let last = actions.len() - 1;
        let timer = |address: Address<'_>| self.outbox.as_ref()?.timer_at(address);
        let findings = (FIRST_WRITE..).zip(&intents).filter_map(|(at, intent)| Some((at, intent.finding.clone()?)));
        let findings = Vec::from_iter(findings);
        let commit = PendingCommit::of_effects(actions, intents, timer, seen, key.partition_key());
        let explain = |error: &WriteError| match key.explain(error, INBOX_ROW) {
            TransactionFailure::ConditionFailed(positions) if end_call.is_some() && positions.contains(&last) => {
                Attempt::Done(Verdict::Transient("another delivery has taken over the HTTP call".to_owned()))
            }
            TransactionFailure::Retryable if error.has_invalid_action() => invalid_action(error),
            failure => {
                // A condition that is false by mistake must neither drop the event nor quarantine it.
                if let TransactionFailure::ConditionFailed(positions) = &failure {
                    findings.iter().filter(|(at, _)| positions.contains(at)).for_each(|(_, finding)| finding.report());
                }
                explain_failure(failure, error, &effects.on_condition_failed)
            }
        };
        Ok(self.transact(commit, rows, delivery, explain).await)
    }

    /// Returns why these effects could not be committed, without sending anything. `item` is the write of a single item
    /// that goes with them.
    pub(crate) fn check(
        &self,
        effects: Effects,
        item: Option<&dyn ConditionalEffect>,
        delivery: &Delivery<'_>,
    ) -> Result<(), Verdict> {
        let seen = &delivery.turn.end_run();
        let (writes, mut intents) = effects.actions.build(seen).map_err(Verdict::Permanent)?;
        let mut fingerprint = self.note_writes(&writes, &intents, seen, &effects.outgoing, delivery);
        if let Some(effect) = item {
            self.note_item(effect, delivery);
            fingerprint = Some(Fingerprint::of_item(effect));
        }
        let key = self.inbox_key(delivery.event, delivery.now);
        let (mut actions, _) =
            self.build(key.as_ref(), fingerprint, || Ok(writes), effects.outgoing, None, delivery)?;
        protect(&mut intents, &mut actions, usize::from(key.is_some()), seen);
        Ok(())
    }
}

fn protect(intents: &mut Vec<Intent>, actions: &mut Vec<TransactWriteItem>, first: usize, seen: &Seen) {
    if let Err(too_many) = Intent::protect(intents, actions, first, seen) {
        Mistake::TooManyChecks.report(too_many);
    }
}
