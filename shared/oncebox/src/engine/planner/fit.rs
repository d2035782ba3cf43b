//! Tries a commit on the copies of a group, without changing them.
//!
//! A member whose condition is false on the copies is *refused*. It has no action in the transaction, but what it has tested
//! is guarded. If the transaction commits, the condition was therefore really false at the member's place in the order.

use std::cmp::Reverse;

use super::commit::{FIRST_WRITE, PendingCommit, has_condition};
use super::group::{Admission, Group, NetWrite};
use crate::dynamodb::guard::{Copies, Guard, Seen};
use crate::dynamodb::store::item_id::ItemId;
use crate::dynamodb::store::{CancelCode, CancelReason};
use crate::dynamodb::table::{Consequence, Existence, Fold, Typed};

/// Why a member does not join a group.
pub(super) enum Misfit {
    /// Its handler has not seen what the copies have.
    Outdated,
    /// Its write has no net write with the earlier ones, or only DynamoDB can decide its result. The group is sent without later
    /// members, so that they do not overtake this one.
    EndsGroup,
    /// It waits for another group. Later members can still join this one.
    Skipped,
}

/// An action of a commit that folds.
struct Trial<'a> {
    position: usize,
    item: &'a ItemId,
    /// `None` for an action that replaces its whole item.
    write: Option<&'a Typed>,
    /// The net write of its item, with the action's guard and conditions, but without its change.
    net: NetWrite,
    /// Set if one of its conditions is false on the copy.
    failure: Option<CancelReason>,
}

impl Group {
    /// Returns how a commit would change the group. `was_refused` is the member's flag of that name, and `returned` has the
    /// items that came with the last failures.
    pub(super) fn fit(
        &self,
        commit: &PendingCommit,
        was_refused: bool,
        returned: &Copies,
    ) -> Result<Admission, Misfit> {
        let mut changed = self.confirm_other_reads(commit)?;
        let trials = self.try_actions(commit, returned)?;
        let folded = trials.iter().map(|trial| trial.position).collect();
        let refused: Vec<_> =
            trials.iter().filter_map(|trial| Some((trial.position, trial.failure.clone()?))).collect();
        // A handler that runs again after a refusal can have read newer values than the copies, so DynamoDB decides for it.
        if !refused.is_empty() && (was_refused || !self.can_refuse(commit, &trials)) {
            return Err(Misfit::EndsGroup);
        }
        for Trial { item, write, mut net, .. } in trials {
            if !refused.is_empty() {
                // A refused member adds only guards, and only to the items that the transaction writes anyway.
                changed.extend((write.is_some() && self.net(item).is_some()).then(|| (item.clone(), net)));
                continue;
            }
            if let (Some(write), NetWrite::Item { fold, .. }) = (write, &mut net) {
                // No single action has the result of this write and the earlier ones.
                fold.apply(write).ok_or(Misfit::EndsGroup)?;
            }
            changed.push((item.clone(), net));
        }
        Ok(Admission { changed, folded, refused })
    }

    /// Guards the group's items that the handler has read but does not write, because their copies are not committed.
    fn confirm_other_reads(&self, commit: &PendingCommit) -> Result<Vec<(ItemId, NetWrite)>, Misfit> {
        let mut changed = Vec::new();
        for (item, net) in self.nets.iter().filter(|(item, _)| commit.intent_of(item).is_none()) {
            if let NetWrite::Item { fold, was_returned } = net
                && let Some(guard) = commit.seen.guard(fold.address(), Vec::new)
            {
                let mut fold = fold.clone();
                confirm(&mut fold, &guard, &commit.seen, None)?;
                changed.push((item.clone(), NetWrite::Item { fold, was_returned: *was_returned }));
            }
        }
        Ok(changed)
    }

    /// Tests the guards and conditions of the actions that fold. The other actions enter the transaction as they are.
    fn try_actions<'a>(&self, commit: &'a PendingCommit, returned: &Copies) -> Result<Vec<Trial<'a>>, Misfit> {
        let mut trials = Vec::new();
        for (position, (intent, action)) in commit.intents.iter().zip(&commit.actions).enumerate() {
            let Some(item) = intent.item.as_ref().filter(|_| intent.can_fold()) else { continue };
            let Some(write) = &intent.typed else {
                let action = match (self.net(item), commit.join) {
                    (Some(NetWrite::Replacement(earlier)), Some(join)) => {
                        &join(earlier, action).ok_or(Misfit::EndsGroup)?
                    }
                    _ => action,
                };
                let net = NetWrite::Replacement(Box::new(action.clone()));
                trials.push(Trial { position, item, write: None, net, failure: None });
                continue;
            };
            let net = self.net(item).cloned().or_else(|| first_net_write(item, write, &commit.seen, returned));
            let Some(mut net) = net else { continue };
            // The handler writes the row of a timer that an earlier member has changed.
            let NetWrite::Item { fold, .. } = &mut net else { return Err(Misfit::EndsGroup) };
            if let Some(guard) = &intent.guard {
                confirm(fold, guard, &commit.seen, Some(write))?;
            }
            // The conditions need a copy that the group lacks, or the write adds to something that is no number.
            let is_true = fold.test(write).ok_or(Misfit::EndsGroup)?;
            let failure = fold.after().filter(|_| !is_true).map(|copy| {
                intent.examine(action, copy.as_deref());
                let missing = intent.missing_item(action, copy.as_deref());
                missing.unwrap_or_else(|| CancelReason::new(CancelCode::ConditionalCheckFailed))
            });
            trials.push(Trial { position, item, write: Some(write), net, failure });
        }
        Ok(trials)
    }

    /// Returns whether a commit with a false condition would get only that error from DynamoDB. An invalid write or a false guard
    /// would outrank the condition, and so can another condition. So the result of each of the handler's writes must be known.
    fn can_refuse(&self, commit: &PendingCommit, trials: &[Trial<'_>]) -> bool {
        // Of two conditions that quarantine an event, the first gives the reason.
        let rank = |position: usize| {
            let consequence = commit.intents.get(position)?.consequence;
            Some((consequence, (consequence == Consequence::Quarantined).then_some(Reverse(position))))
        };
        // A missing item has no rank, because every condition outranks it.
        let is_own =
            |trial: &&Trial<'_>| trial.failure.as_ref().is_some_and(|reason| reason.table_of_missing_item().is_none());
        let refusal = trials.iter().filter(is_own).filter_map(|trial| rank(trial.position)).max();
        commit.intents.iter().enumerate().skip(FIRST_WRITE).take(commit.writes).all(|(position, intent)| {
            let trial = trials.iter().find(|trial| trial.position == position);
            let is_copy_certain = trial.is_some_and(|Trial { item, net, .. }| match net {
                // A refused leader sends nothing, so its copy must come from DynamoDB's last response.
                NetWrite::Item { fold, was_returned } if self.members.is_empty() => {
                    *was_returned && fold.after().is_some()
                }
                // The net write of an earlier member will confirm the copy.
                NetWrite::Item { fold, .. } => self.net(item).is_some() && fold.after().is_some(),
                NetWrite::Replacement(_) => true,
            });
            // In a net write, its conditions can have been true only after the writes of other members.
            let needs_copy = intent.guard.is_some() || intent.can_fold() && intent.has_conditions();
            // A condition that DynamoDB has found true can be false after the commit of an earlier member.
            let can_outrank = rank(position) > refusal
                && intent.existence != Existence::Required
                && commit.actions.get(position).is_some_and(has_condition);
            is_copy_certain || commit.is_validated && !needs_copy && !can_outrank
        })
    }
}

/// Makes the net write depend on what a handler has seen of its item, if that is what the copy has.
fn confirm(fold: &mut Fold, guard: &Guard, seen: &Seen, own_write: Option<&Typed>) -> Result<(), Misfit> {
    // The earlier members have written the item without reading it, so the group has no copy to compare.
    let holds = fold.confirm(guard).ok_or(Misfit::EndsGroup)?;
    if holds && !fold.has_more_than(fold.after(), seen, own_write) { Ok(()) } else { Err(Misfit::Outdated) }
}

/// Starts the net write of an item, unless the conditions of its first write need a copy that nobody has.
fn first_net_write(item: &ItemId, write: &Typed, seen: &Seen, returned: &Copies) -> Option<NetWrite> {
    // A handler has decided by its own read, which can also be newer than the returned item.
    let read = seen.of(write.address()).next().map(|sighting| &sighting.item);
    let returned = returned.get(item).filter(|_| read.is_none());
    let before = read.or(returned).cloned();
    let can_test = before.is_some() || !write.needs_copy();
    can_test.then(|| NetWrite::Item { fold: Box::new(Fold::new(write, before)), was_returned: returned.is_some() })
}
