//! Decides which waiting member goes next: whether it leads a group, runs again, goes on waiting or gives up.

use std::time::Duration;

use tokio::time::Instant;

use super::commit::PendingCommit;
use super::explain::after_commit;
use super::group::Group;
use super::lanes::Id;
use super::member::{Delay, Member, Risk, State};
use super::state::{LaterRounds, Order, Planner, Reply};
use crate::dynamodb::database::pace::{Lane, PATIENCE_BESIDE_OTHERS, Pace};
use crate::dynamodb::store::WriteError;

impl Planner {
    /// Gives the orders that are due. Call it when all events have gone as far as they can, so that the most can fold.
    pub(super) fn plan(&mut self, pace: &mut Pace, now: Instant) {
        self.wake_at = None;
        // Open groups go first, so that a member joins one of them instead of waiting for its lanes.
        for open in std::mem::take(&mut self.open_groups) {
            self.gather(open, pace, now);
        }
        for id in self.line(pace, now) {
            // An earlier leader can have taken it along.
            if self.members.get(&id).is_some_and(|member| member.state == State::Waiting) {
                self.lead(id, pace, now);
            }
        }
        // An item that nobody waits for would be old when the next member needs it.
        let mut returned = std::mem::take(&mut self.returned);
        returned.retain(|item, _| self.commits_in(Lane::of(item)).next().is_some());
        self.returned = returned;
    }

    /// Returns the waiting members in the order in which they may lead: those with a lower risk first, and then the earlier ones.
    fn line(&self, pace: &Pace, now: Instant) -> Vec<Id> {
        let waiting = self.members.iter().filter(|(_, member)| member.state == State::Waiting);
        let place = |(id, member): (&Id, &Member)| {
            let risk =
                member.commit.as_deref().map_or(Risk::Low, |commit| member.risk(commit, &self.losses, pace, now));
            // Slow handlers that have lost take turns, because one of them could otherwise use the whole invocation.
            (risk, if member.is_slow() { member.losses.count } else { 0 }, *id)
        };
        let mut line: Vec<_> = waiting.map(place).collect();
        line.sort_unstable();
        line.into_iter().map(|(.., id)| id).collect()
    }

    /// Lets a waiting member start a transaction, if it is its turn.
    fn lead(&mut self, id: Id, pace: &mut Pace, now: Instant) {
        // The events of a message commit in their order.
        if self.predecessors(id).next().is_some() {
            return;
        }
        let Some(member) = self.members.get(&id) else { return };
        let lanes = member.commit.as_deref().map(|commit| commit.lanes.clone()).unwrap_or_default();
        let is_likely_to_commit = |commit| member.risk(commit, &self.losses, pace, now) < Risk::High;
        if member.commit.as_deref().is_some_and(is_likely_to_commit) && !member.is_outdated(&self.lanes) {
            self.overtake_losers(&lanes);
        }
        if !self.await_turn(id, &lanes, pace, now) {
            return;
        }
        // It holds its lanes during another run too, so that no other member makes that run outdated. Only a loser is overtaken.
        self.hold(id, &lanes);
        let current = self.members.get_mut(&id).filter(|member| !member.is_outdated(&self.lanes));
        match current.and_then(|member| member.commit.take()) {
            Some(commit) => self.open_group(id, commit, pace, now),
            None if self.members.get(&id).is_some_and(Member::can_run_again) => self.run_again(id),
            None => self.give_up(id, pace, now),
        }
    }

    /// Takes lanes from members that have lost and hold them for another run, which can take long and lose again.
    fn overtake_losers(&mut self, lanes: &[Lane]) {
        for lane in lanes {
            let Some(holder) = self.lanes.get(*lane).holder else { continue };
            let Some(loser) = self.members.get(&holder).filter(|member| member.has_lost()) else { continue };
            // The lanes of a transaction stay with it until its response.
            if loser.state != State::InGroup {
                // The item that came with its failure is as old as its run.
                self.returned.retain(|item, _| !loser.held.contains(&Lane::of(item)));
                self.release(holder);
            }
        }
    }

    /// Returns whether a member can have its lanes now. Otherwise another member holds one of them, or the process leaves one
    /// to other processes for a pause. The member gives up if that would take too long.
    fn await_turn(&mut self, id: Id, lanes: &[Lane], pace: &mut Pace, now: Instant) -> bool {
        let held = lanes.iter().copied().find(|lane| self.lanes.get(*lane).holder.is_some_and(|other| other != id));
        let Some(member) = self.members.get(&id) else { return false };
        // The response to the holder's transaction can still change the pause.
        let pause = pace.pause(member.paced_lanes(lanes), now).filter(|_| held.is_none());
        let Some(lane) = held.or(pause.map(|(_, lane)| lane)) else { return true };
        let since = *self.lanes.get_mut(lane).busy_since.get_or_insert(now);
        let gives_up = match pause {
            // It gives up now rather than at the end of a pause that is too long.
            Some((end, _)) => {
                end > since + self.patience(lane, lanes, pace, now)
                    || member.last_attempt.is_some_and(|last| end > last)
            }
            // Members that can fold leave the line in groups, so waiting for them is cheap.
            None if member.commit.as_deref().is_some_and(PendingCommit::can_fold) => false,
            None => {
                let delays_others = self.traffic.is_delayed_by(self.commits_in(lane), self.lanes.get(lane).is_cut);
                pace.is_line_too_long(since, delays_others, now)
            }
        };
        self.lanes.get_mut(lane).is_cut |= gives_up;
        let Some(member) = self.members.get_mut(&id) else { return false };
        member.delay = Delay::Line;
        if gives_up {
            self.give_up(id, pace, now);
        } else if let Some((end, _)) = pause {
            // Other processes write the item during the pause, so what is known about it will be outdated.
            member.has_paused = true;
            self.returned.retain(|item, _| Lane::of(item).of_losers() != lane.of_losers());
            self.wake_by(end);
        }
        false
    }

    /// Returns how long a member that needs `lanes` waits for the pauses of one of them.
    fn patience(&self, paused: Lane, lanes: &[Lane], pace: &Pace, now: Instant) -> Duration {
        // These are in the queue, in a later round of the batch, or committed but not yet acknowledged.
        let has_waiting_messages = self.traffic.is_behind
            || self.later_rounds != LaterRounds::None
            || lanes.iter().any(|lane| self.lanes.get(*lane).written > 0);
        match paused {
            // Other messages need the instance and the item more than a slow handler that keeps losing.
            Lane::Losers(_) if has_waiting_messages => PATIENCE_BESIDE_OTHERS,
            // Conflicts can keep such a handler from losing, and it would then use up the time of the new messages.
            Lane::Item(_)
                if self.later_rounds == LaterRounds::FirstDeliveries
                    && self.commits_in(paused).any(PendingCommit::can_lose_for_ever) =>
            {
                PATIENCE_BESIDE_OTHERS
            }
            Lane::Losers(_) | Lane::Item(_) | Lane::Puts(_) => {
                pace.patience(|| self.commits_in(paused).filter(|commit| commit.can_fold()).count(), now)
            }
        }
    }

    fn commits_in(&self, lane: Lane) -> impl Iterator<Item = &PendingCommit> {
        self.commits().filter(move |commit| commit.lanes.contains(&lane))
    }

    /// Returns a waiting member to the queue, because its item is busy.
    fn give_up(&mut self, id: Id, pace: &Pace, now: Instant) {
        self.release(id);
        match self.members.get_mut(&id).and_then(|member| member.commit.take()) {
            Some(commit) => {
                let is_busy = |lane| pace.is_busy(&[lane], now) || self.lanes.get(lane).busy_since.is_some();
                self.finish(id, &commit, Err(WriteError::busy(commit.checked_table(is_busy))), pace, now);
            }
            // It has only had a run that was forgotten, and still needs one that counts.
            None => self.run_again(id),
        }
    }

    /// Runs a leader's handler on committed items.
    ///
    /// Outdated members that wait for the same item and also read other items run at the same time, and the leader's group
    /// waits for them. One after the other, their reads would take so long that another process commits first.
    fn run_again(&mut self, leader: Id) {
        let own = self.members.get(&leader).and_then(|member| member.commit.as_deref()).filter(|own| own.can_fold());
        let runs_too = |(id, member): (&Id, &Member)| {
            let (own, other) = own.zip(member.commit.as_deref())?;
            let has_no_copy = |id| !own.lanes.contains(&Lane::of(id));
            let is_ready =
                member.state == State::Waiting && member.can_run_early() && self.predecessors(*id).next().is_none();
            let reads_more = other.seen.sightings.iter().any(|sighting| has_no_copy(&sighting.id));
            let can_join = *id != leader && other.can_fold() && other.shares_lane(own) && !other.collides_with(own);
            (is_ready && can_join && reads_more && member.is_outdated(&self.lanes)).then_some(*id)
        };
        let others: Vec<_> = self.members.iter().filter_map(runs_too).collect();
        for id in std::iter::once(leader).chain(others) {
            if let Some(member) = self.members.get_mut(&id) {
                member.run(Some(leader));
                member.reruns += 1;
                self.orders.push(Order::Reply(id, Reply::Run(None)));
            }
        }
    }

    /// Returns whether one of a commit's items was asked for before its handler returned. That copy can lack a write that the
    /// handler has seen or waited for, such as that of an earlier event of its FIFO group.
    fn has_older_copy(&self, member: &Member, commit: &PendingCommit) -> bool {
        let mut items = commit.intents.iter().filter_map(|intent| intent.item.as_ref());
        items.any(|item| self.returned.contains_key(item) && self.lanes.get(Lane::of(item)).asked <= member.submitted)
    }

    /// Sends the commit of a leader, or starts a group if others may join it.
    fn open_group(&mut self, id: Id, mut commit: Box<PendingCommit>, pace: &Pace, now: Instant) {
        let Some(member) = self.members.get(&id) else { return };
        let has_neighbour = self.commits().any(|other| other.shares_lane(&commit));
        let has_next = self.message_with_next(member).is_some();
        // This is the common case. With a returned item, a group of one member can decide a condition without a request.
        if !commit.can_fold() || !(has_neighbour || has_next || !self.returned.is_empty()) {
            self.traffic.solo += usize::from(!has_neighbour && member.delay != Delay::Line);
            return self.send(id, Group::alone(id, commit), pace, now);
        }
        // Conditions can fold only on a copy. A probe returns one, without the permission to read.
        // It fetches the items of a commit only if none has a copy, because a missing item is never returned.
        let mut needed =
            commit.intents.iter().filter(|intent| intent.needs_probe()).filter_map(|intent| intent.item.as_ref());
        let has_copy = needed.any(|item| self.returned.contains_key(item));
        let mut is_probe = false;
        for (intent, action) in commit.intents.iter_mut().zip(&mut commit.actions) {
            let Some(item) = intent.item.as_ref().filter(|_| !has_copy) else { continue };
            if intent.needs_probe() && (has_next || self.commits_in(Lane::of(item)).next().is_some()) {
                is_probe |= intent.probe(action);
            }
        }
        match Group::default().fit(&commit, member.was_refused, &self.returned) {
            Ok(admission) if !admission.refused.is_empty() && self.has_older_copy(member, &commit) => {
                self.send(id, Group::alone(id, commit), pace, now);
            }
            // Its condition was false after its handler had returned, so a transaction would show nothing new.
            Ok(admission) if !admission.refused.is_empty() => {
                self.release(id);
                self.finish(id, &commit, after_commit(&commit, &admission.refused), pace, now);
            }
            Ok(admission) if !is_probe => self.start_gathering(id, commit, admission, pace, now),
            // A probe is meant to fail, and must not cancel the writes of others. Whatever does not fit is left to DynamoDB.
            Ok(_) | Err(_) => self.send(id, Group::alone(id, commit), pace, now),
        }
    }
}
