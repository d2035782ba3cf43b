//! What the response to a transaction means for each of its members.
//!
//! A member gets an error only if it would have got the same one alone. Otherwise it goes again: with the item that DynamoDB
//! has returned, or in a smaller group if the cause is unknown.

use std::sync::Arc;

use aws_sdk_dynamodb::types::TransactWriteItem;

use super::commit::{INBOX_ROW, PendingCommit};
use super::group::{Group, GroupMember, NetWrite, Refusal};
use super::losses::Change;
use crate::dynamodb::database::pace::Lane;
use crate::dynamodb::guard::Copies;
use crate::dynamodb::store::item_id::table_of;
use crate::dynamodb::store::{CancelCode, CancelReason, Item, ItemId, WriteError};
use crate::dynamodb::table::{Fold, Intent, Review};

/// Why a transaction was not committed.
pub(super) enum Failure {
    /// Nothing was written, because other processes use the items of the actions at these positions.
    Busy(Vec<usize>),
    /// The same, but the attempts of all processes have used up the capacity of one of these items.
    Throttled(Vec<usize>),
    /// It was not sent, because a net write is beyond DynamoDB's limits.
    TooLarge,
    Failed(WriteError),
}

/// The result of each member, or `None` if it goes again.
pub(super) type Results = Vec<Option<Result<(), WriteError>>>;

#[derive(Default)]
pub(super) struct Explanation {
    pub(super) results: Results,
    /// The lanes that other processes are writing, or have written since they were read.
    pub(super) lost: Vec<Lane>,
    /// The items whose conditions were false, as they are now.
    pub(super) returned: Copies,
}

/// Explains a response. `is_provisional` says which members have run on the group's copies.
pub(super) fn explain(
    group: &mut Group,
    response: Result<(), Failure>,
    is_provisional: impl Fn(&GroupMember) -> bool,
) -> Explanation {
    let mut explanation = Explanation::default();
    explanation.results = match response {
        Ok(()) => group.members.iter().map(|member| Some(after_commit(&member.commit, &member.refused))).collect(),
        Err(Failure::Busy(positions) | Failure::Throttled(positions)) => explanation.conflicts(group, &positions),
        Err(Failure::TooLarge) => halve(group),
        Err(Failure::Failed(error)) => match (group.members.as_mut_slice(), error) {
            ([only], error) => vec![explanation.of_only_member(&mut only.commit, error).map(Err)],
            (_, WriteError::Cancelled(reasons)) if !reasons.is_empty() => {
                explanation.of_reasons(group, &reasons, is_provisional)
            }
            // One member can be the cause, for example with a table that does not exist.
            (_, error) if error.is_lasting() => halve(group),
            // An outage, or an unknown outcome, would have met each member alone too.
            (members, error) => members.iter().map(|_| Some(Err(error.duplicate()))).collect(),
        },
    };
    explanation
}

/// Returns the result of a member whose `refused` conditions are false on committed items.
pub(super) fn after_commit(commit: &PendingCommit, refused: &[Refusal]) -> Result<(), WriteError> {
    let reason = |position| match refused.iter().find(|(at, _)| *at == position) {
        Some((_, reason)) => reason.clone(),
        None => CancelReason::new(CancelCode::None),
    };
    let reasons = || (0..commit.actions.len()).map(reason).collect();
    if refused.is_empty() { Ok(()) } else { Err(WriteError::Cancelled(reasons())) }
}

/// Lets all members go again, in two groups.
fn halve(group: &mut Group) -> Results {
    let half = group.members.len().div_ceil(2);
    group.members.iter_mut().for_each(|member| member.commit.max_group = half);
    group.members.iter().map(|_| None).collect()
}

/// Notes which members have read an item that has turned out to be `current`, and whose own guards are false.
fn disprove(members: &mut [GroupMember], item: &ItemId, fold: &Fold, current: Option<&Item>) {
    let before = fold.before().and_then(|before| before.as_ref());
    for GroupMember { commit, .. } in members.iter_mut() {
        let guard = commit
            .intent_of(item)
            .map_or_else(|| commit.seen.guard(fold.address(), Vec::new), |intent| intent.guard.clone());
        let Some(mut guard) = guard else { continue };
        // It can have seen the writes of earlier members, for which the net write has checked the first values.
        guard.exists = Some(before.is_some());
        guard.attributes.values_mut().for_each(|item| *item = before.cloned());
        commit.lost_to.extend(Change::against(fold.address().table, &guard, current));
    }
    let has_loser = members.iter().any(|member| !member.commit.lost_to.is_empty());
    for GroupMember { commit, .. } in members {
        // A slow handler keeps its run if the failure was another's. A quick one reads again, which renews the copy.
        let is_spared = commit.is_slow() && has_loser && commit.lost_to.is_empty();
        commit.is_disproved |= !is_spared && commit.seen.of(fold.address()).next().is_some();
    }
}

impl Explanation {
    /// Notes the lanes of the actions at these positions, and makes their members take turns for them.
    fn conflicts(&mut self, group: &mut Group, conflicts: &[usize]) -> Results {
        let positions = group.positions();
        for (GroupMember { commit, .. }, positions) in group.members.iter_mut().zip(positions) {
            for (own, _) in positions.iter().enumerate().filter(|(_, position)| conflicts.contains(position)) {
                let Some(lane) = commit.lane(own) else { continue };
                if !commit.lanes.contains(&lane) {
                    commit.lanes.push(lane);
                }
                self.lost.push(lane);
            }
        }
        group.members.iter().map(|_| None).collect()
    }

    /// Returns the error of a member that was alone, unless it must go again.
    fn of_only_member(&mut self, commit: &mut PendingCommit, mut error: WriteError) -> Option<WriteError> {
        let is_definite = error.is_definite();
        let WriteError::Cancelled(reasons) = &mut error else { return Some(error) };
        // An existing inbox key decides, whatever the other actions say.
        let is_duplicate =
            commit.event.is_some() && reasons.get(INBOX_ROW).is_some_and(|row| row.code != CancelCode::None);
        (!is_definite || is_duplicate || self.review(commit, reasons) == Review::Final).then_some(error)
    }

    /// Reviews the failures of a member's own actions.
    fn review(&mut self, commit: &mut PendingCommit, reasons: &mut [CancelReason]) -> Review {
        let review = |((intent, action), reason): ((&mut Intent, &mut TransactWriteItem), &mut CancelReason)| {
            if let Some(item) = intent.item.as_ref().filter(|_| intent.can_fold())
                && reason.code == CancelCode::ConditionalCheckFailed
                && let Some(current) = &reason.item
            {
                self.returned.insert(item.clone(), Some(Arc::new(current.clone())));
            }
            let review = intent.review(reason, action);
            if let Some(guard) = intent.guard.as_ref().filter(|_| review == Review::Outdated) {
                let table = table_of(action).unwrap_or_default();
                commit.lost_to.extend(Change::against(table, guard, reason.item.as_ref()));
            }
            self.lost.extend(intent.item.as_ref().filter(|_| review == Review::Outdated).map(Lane::of));
            review
        };
        let reviews = commit.intents.iter_mut().zip(&mut commit.actions).zip(reasons).map(review);
        let review = reviews.max().unwrap_or(Review::Final);
        commit.is_disproved |= review == Review::Outdated;
        // An invalid write outranks a false condition, and no copy can show that an item would become too large.
        if commit.intents.iter().any(Intent::may_be_invalid) {
            commit.max_group = 1;
        }
        review
    }

    /// Explains a cancelled transaction of several members. If no reason explains it, the group is halved, so that every
    /// failure makes progress.
    fn of_reasons(
        &mut self,
        group: &mut Group,
        reasons: &[CancelReason],
        is_provisional: impl Fn(&GroupMember) -> bool,
    ) -> Results {
        let is_definite = !reasons.iter().any(|reason| reason.code.is_temporary());
        // Whether the next transaction will differ from this one.
        let mut is_explained = false;
        for ((item, net), reason) in group.nets.iter().zip(reasons.iter().skip(group.first_net())) {
            if let (NetWrite::Item { fold, was_returned }, CancelCode::ConditionalCheckFailed) = (net, &reason.code) {
                // Its conditions and floors were true on its copy, if it had one.
                let is_outdated = fold.before().is_some_and(|before| before.as_deref() != reason.item.as_ref());
                self.lost.extend(is_outdated.then(|| Lane::of(item)));
                if is_outdated {
                    disprove(&mut group.members, item, fold, reason.item.as_ref());
                }
                self.returned.insert(item.clone(), reason.item.clone().map(Arc::new));
                // Otherwise the group has had this item already, and would build the same net write again.
                is_explained |= is_outdated || !was_returned;
            }
        }
        let mut results = Vec::with_capacity(group.members.len());
        let positions = group.positions();
        for (member, positions) in group.members.iter_mut().zip(positions) {
            let all = || positions.iter().filter_map(|position| reasons.get(*position)).zip(&member.nets);
            // Alone, it would have sent the same actions, and no condition on a copy could have outranked their failure.
            let is_sure = !is_provisional(member)
                && all().zip(&member.commit.intents).all(|((reason, net), intent)| {
                    net.is_none() || reason.code == CancelCode::None && !intent.has_conditions()
                });
            let is_valid = |((reason, net), intent): ((&CancelReason, &Option<usize>), &Intent)| match reason.code {
                CancelCode::None => true,
                // DynamoDB has not tried the additions of this net write, so the returned item must allow them.
                CancelCode::ConditionalCheckFailed => net.is_some() && !intent.adds_to_other_type(reason.item.as_ref()),
                _ => false,
            };
            // A later group can then refuse it without asking DynamoDB whether its other actions are valid.
            let is_validated = is_definite && !positions.is_empty() && all().zip(&member.commit.intents).all(is_valid);
            // The failure of a net write can be that of another member.
            let own = |(reason, net): (&CancelReason, &Option<usize>)| {
                if net.is_none() || reason.code.is_temporary() {
                    reason.clone()
                } else {
                    CancelReason::new(CancelCode::None)
                }
            };
            let mut own: Vec<_> = all().map(own).collect();
            member.commit.is_validated |= is_validated;
            let has_failed = own.iter().any(|reason| reason.code != CancelCode::None);
            // The inbox row decides, whatever the other actions say.
            let mut is_final = own.get(INBOX_ROW).is_some_and(|row| row.code != CancelCode::None)
                || own.iter().any(|reason| reason.code.is_temporary());
            if has_failed && !is_final && is_definite && self.review(&mut member.commit, &mut own) == Review::Final {
                is_final = is_sure;
                // If the error is not surely its own, it finds that out alone.
                member.commit.max_group = 1;
            }
            is_explained |= is_final || has_failed && is_definite;
            results.push(is_final.then_some(Err(WriteError::Cancelled(own))));
        }
        if is_explained { results } else { halve(group) }
    }
}
