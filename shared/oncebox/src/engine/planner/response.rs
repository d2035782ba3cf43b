//! Takes the response to a transaction: notes what it shows about the items, sets their pauses, and ends or resumes its members.

use std::time::Duration;

use tokio::time::Instant;

use super::commit::FIRST_WRITE;
use super::explain::{Explanation, Failure, explain};
use super::group::{Group, GroupMember};
use super::invariants::gets_own_errors;
use super::member::Member;
use super::state::{ClosedGroup, Planner};
use crate::dynamodb::database::pace::{Lane, Pace};
use crate::dynamodb::table::Intent;

/// How long before their last attempt the neighbours of a slow handler begin to hurry.
const HURRY_TIME: Duration = Duration::from_secs(2);

/// What has become of a transaction as a whole.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    Committed,
    /// Another transaction had one of its items, or a busy item has throttled it.
    Conflict,
    /// DynamoDB has throttled it or has not answered, in every attempt. It may have been committed.
    Outage,
    /// A condition was false, or it cannot succeed as it is.
    Rejected,
}

impl Ending {
    fn of(response: &Result<(), Failure>) -> Self {
        match response {
            Ok(()) => Self::Committed,
            Err(Failure::Busy(_) | Failure::Throttled(_)) => Self::Conflict,
            Err(Failure::Failed(error)) if !error.is_definite() && !error.is_lasting() => Self::Outage,
            Err(Failure::Failed(_) | Failure::TooLarge) => Self::Rejected,
        }
    }
}

impl Planner {
    /// Takes the response to a transaction. Returns whether a guard was false.
    pub(super) fn sent(
        &mut self,
        ClosedGroup { leader, mut group, sent, .. }: ClosedGroup,
        response: Result<(), Failure>,
        pace: &mut Pace,
        now: Instant,
    ) -> bool {
        let (ending, is_throttled) = (Ending::of(&response), matches!(response, Err(Failure::Throttled(_))));
        let is_provisional = |joined: &GroupMember| self.members.get(&joined.id).is_some_and(Member::is_provisional);
        // The explanation ends a probe, so this comes first.
        let is_probe = matches!(group.members.as_slice(), [only] if only.commit.intents.iter().any(Intent::is_probe));
        let Explanation { results, lost, returned } = explain(&mut group, response, is_provisional);
        debug_assert!(
            ending == Ending::Committed || gets_own_errors(&group, &results, is_provisional),
            "a member gets an error only if it would have got the same one alone"
        );

        let held = self.members.get(&leader).map(|member| member.held.clone()).unwrap_or_default();
        if ending == Ending::Committed {
            pace.success(&held);
            if self.members.get(&leader).is_some_and(Member::has_lost) {
                pace.success(&of_losers(&held));
            }
        // Right after a first false guard, the item is free, and a new read is likely to last. So only the second one pauses.
        } else if ending == Ending::Conflict || lost.iter().any(|lane| self.lanes.get(*lane).was_outdated) {
            let paused = self.lanes_to_pause(&group, &lost);
            pace.conflict(&paused, now);
            // More attempts would only keep a throttled item throttled.
            if !is_throttled && self.must_hurry(&group, pace, now) {
                pace.hurry(&paused, now);
            }
        }
        // Only a put that has not taken turns shows whether such puts are all for one item.
        let is_puts = |lane: &Lane| matches!(lane, Lane::Puts(_));
        let has_put =
            |joined: &GroupMember| joined.commit.intents.iter().skip(FIRST_WRITE).any(|intent| intent.item.is_none());
        if !held.iter().any(is_puts) && group.members.iter().any(has_put) {
            pace.put(lost.iter().any(is_puts), now);
        }
        self.update_lanes(&group, ending, &held, &lost);
        // A rejected transaction has changed nothing, so the copies of its other items stay. A transfer needs
        // both of its accounts, and each failure may return only one.
        if ending != Ending::Rejected {
            self.returned.retain(|item, _| !held.contains(&Lane::of(item)));
        }
        returned.keys().for_each(|item| self.lanes.get_mut(Lane::of(item)).asked = sent);
        self.returned.extend(returned);
        if ending == Ending::Conflict || !lost.is_empty() {
            // A busy item is where folding matters most.
            self.members.entry(leader).and_modify(|member| member.futile = 0);
        } else if results.iter().all(Option::is_none) {
            self.count_futile(&mut group, is_probe);
        }

        // A handler that runs again after its own false condition keeps its lanes, so that its neighbours cannot change its items.
        if !matches!(results.as_slice(), [Some(Err(error))] if error.is_definite()) {
            self.release(leader);
        }
        for (joined, result) in group.members.into_iter().zip(results) {
            match result {
                Some(result) => self.finish(joined.id, &joined.commit, result, pace, now),
                None => self.wait_again(joined),
            }
        }
        ending != Ending::Conflict && !lost.is_empty()
    }

    /// Lets the leader of a futile transaction go alone if it has led too many. DynamoDB then decides its own actions.
    fn count_futile(&mut self, group: &mut Group, is_probe: bool) {
        let Some(GroupMember { id, commit, .. }) = group.members.first_mut() else { return };
        let Some(leader) = self.members.get_mut(id) else { return };
        if is_probe && !leader.has_probed {
            leader.has_probed = true;
            return;
        }
        leader.futile += 1;
        if leader.must_go_alone() {
            commit.max_group = 1;
        }
    }

    /// Notes which items have changed, so that the runs that have read them count as outdated.
    fn update_lanes(&mut self, group: &Group, ending: Ending, held: &[Lane], lost: &[Lane]) {
        self.tick += 1;
        for lane in held.iter().chain(lost) {
            let state = self.lanes.get_mut(*lane);
            if matches!(ending, Ending::Committed | Ending::Outage) {
                (state.changed, state.written) = (self.tick, self.tick);
            } else if lost.contains(lane) {
                state.changed = self.tick;
            }
            state.was_outdated = ending != Ending::Conflict && lost.contains(lane);
            // The items of the other members may be healthy.
            let is_leaders = group.members.first().is_some_and(|first| first.commit.lanes.contains(lane));
            state.is_overloaded = ending == Ending::Outage && is_leaders;
        }
    }

    /// Returns the lanes that pause after a group has lost these against other processes.
    fn lanes_to_pause(&self, group: &Group, lost: &[Lane]) -> Vec<Lane> {
        let is_slow = |joined: &GroupMember| joined.commit.is_slow();
        let has_lost = |joined: &GroupMember| self.members.get(&joined.id).is_some_and(Member::has_lost);
        let mut losers = group.members.iter().filter(|joined| !joined.commit.lost_to.is_empty()).peekable();
        let is_due_to_slow_handlers = match losers.peek() {
            Some(_) => losers.all(is_slow),
            // A conflict names no member.
            None => group.members.iter().all(|joined| is_slow(joined) && has_lost(joined)),
        };
        if is_due_to_slow_handlers {
            // Their neighbours, also in the next batch, need not wait for that.
            of_losers(lost)
        } else if lost.iter().any(|lane| Some(lane) != lost.first()) {
            // Others compete for a whole set of items. If only some of them paused, the group would fall into small ones.
            group.nets.iter().map(|(item, _)| Lane::of(item)).chain(lost.iter().copied()).collect()
        } else {
            // One busy item says nothing about the others that its events write.
            lost.to_vec()
        }
    }

    /// Returns whether a group without guards is running out of time, while this process has or recently had a slow handler that
    /// guards its item. The attempts of such handlers in other instances then occupy the item, and the group must go before them.
    fn must_hurry(&self, group: &Group, pace: &Pace, now: Instant) -> bool {
        let Some(first) = group.members.first() else { return false };
        let last_attempt = self.members.get(&first.id).and_then(|member| member.last_attempt);
        let lanes = &first.commit.lanes;
        last_attempt.is_some_and(|last| last < now + HURRY_TIME)
            && group.members.iter().all(|joined| joined.commit.guarded().next().is_none())
            && (pace.has_losers(lanes, now)
                || self.commits().any(|other| other.is_slow() && other.guarded().any(|lane| lanes.contains(&lane))))
    }
}

fn of_losers(lanes: &[Lane]) -> Vec<Lane> {
    lanes.iter().map(|lane| lane.of_losers()).collect()
}
