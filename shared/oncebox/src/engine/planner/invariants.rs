//! Checks the invariants of the planner for `debug_assert!`. Each check derives its answer in another way than the code that
//! it watches.

use std::collections::HashSet;

use super::commit::INBOX_ROW;
use super::explain::Results;
use super::group::{Group, GroupMember, NetWrite};
use super::state::Planner;
use crate::dynamodb::store::{CancelCode, WriteError};

/// Returns whether each net write is guarded by the first value of every attribute that a member has seen or tested.
pub(super) fn guards_first_values(group: &Group) -> bool {
    group.nets.iter().enumerate().all(|(position, (item, net))| {
        let NetWrite::Item { fold, .. } = net else { return true };
        // A member before the first write has only read the committed item, which is never guarded.
        let members = group.members.iter().skip_while(|member| !member.nets.contains(&Some(position)));
        fold.guards_first_values(members.map(|GroupMember { commit, refused, .. }| {
            let (seen, write) = match commit.intent_of(item) {
                Some(intent) => (intent.guard.clone(), intent.typed.as_ref()),
                None => (commit.seen.guard(fold.address(), Vec::new), None),
            };
            (seen, write, write.filter(|_| refused.is_empty()))
        }))
    })
}

/// Returns whether no two members are deliveries of one event.
pub(super) fn has_no_duplicates(group: &Group) -> bool {
    let mut events = HashSet::new();
    group.members.iter().all(|member| events.insert(member.commit.event))
}

/// Returns whether each member comes after all events of its message that are earlier and have not ended.
pub(super) fn keeps_order(planner: &Planner, group: &Group) -> bool {
    group.members.iter().enumerate().all(|(position, member)| {
        let before = || group.members.iter().take(position).filter(|earlier| earlier.refused.is_empty());
        planner.predecessors(member.id).all(|id| before().any(|earlier| earlier.id == id))
    })
}

/// Returns whether the members of a transaction that was not committed get only errors that they would have got alone.
pub(super) fn gets_own_errors(group: &Group, results: &Results, is_provisional: impl Fn(&GroupMember) -> bool) -> bool {
    group.members.len() == 1
        || group.members.iter().zip(results).all(|(member, result)| match result {
            Some(Ok(())) => false,
            Some(Err(error)) => is_own_error(member, error, is_provisional(member)),
            None => true,
        })
}

fn is_own_error(member: &GroupMember, error: &WriteError, is_provisional: bool) -> bool {
    match error {
        WriteError::Cancelled(reasons) if error.is_definite() => {
            let failed = || reasons.iter().zip(&member.nets).filter(|(reason, _)| reason.code != CancelCode::None);
            let is_duplicate = reasons.get(INBOX_ROW).is_some_and(|row| row.code != CancelCode::None);
            is_duplicate || !is_provisional && failed().next().is_some() && failed().all(|(_, net)| net.is_none())
        }
        // An outage meets every transaction, but a lasting error can be that of one member.
        error => !error.is_lasting(),
    }
}
