//! Decides which members join the group of a leader, and when its transaction is sent.

use std::time::Duration;

use tokio::time::Instant;

use super::commit::PendingCommit;
use super::fit::Misfit;
use super::group::{Admission, Group};
use super::invariants::{guards_first_values, has_no_duplicates, keeps_order};
use super::lanes::Id;
use super::member::{Basis, Delay, Member, State};
use super::state::{ClosedGroup, OpenGroup, Order, Planner, Reply};
use crate::dynamodb::database::pace::{Lane, Pace};

/// How long a group waits for the runs that the planner has ordered for it. Its copies grow old in that time.
const GATHER_TIME: Duration = Duration::from_millis(25);
/// After so many events of a message in a row could not join the one before them, the rest runs one at a time.
const MAX_MISSES: usize = 3;

impl Planner {
    /// Opens a group with the commit of its leader.
    pub(super) fn start_gathering(
        &mut self,
        leader: Id,
        commit: Box<PendingCommit>,
        admission: Admission,
        pace: &Pace,
        now: Instant,
    ) {
        let mut group = Group::default();
        group.admit(leader, commit, admission);
        self.members.entry(leader).and_modify(|member| member.state = State::InGroup);
        self.tick += 1;
        let (items, until) = (group.nets.len(), now + GATHER_TIME);
        self.gather(
            OpenGroup { id: self.tick, leader, group, next: 0, items, awaited_message: None, until },
            pace,
            now,
        );
    }

    /// Takes further members in order, until the group must wait for a handler or can be sent.
    pub(super) fn gather(&mut self, mut open: OpenGroup, pace: &Pace, now: Instant) {
        let awaits_handler = loop {
            if !open.group.has_room() {
                break false;
            }
            let Some((&id, member)) = self.members.range(open.next..).next() else {
                // A member that the group has skipped may share one of the items that the group has gained since.
                if open.items < open.group.nets.len() {
                    (open.next, open.items) = (0, open.group.nets.len());
                    continue;
                }
                break open.awaited_message.is_some() || now < open.until && self.start_next_event(&mut open);
            };
            let has_our_copies = member.basis == Basis::CopiesOf(open.id);
            match member.state {
                // A later member would change the copies, and make this run outdated.
                State::Running if has_our_copies || member.awaited_by == Some(open.leader) => break true,
                State::Waiting => match self.fit(id, member, &open, pace, now) {
                    Ok(admission) => self.admit(id, admission, &mut open),
                    Err(Misfit::Outdated) => {
                        self.run_on_copies(id, &open);
                        break true;
                    }
                    Err(Misfit::EndsGroup) => break false,
                    Err(Misfit::Skipped) => {
                        self.message_of(id)
                            .into_iter()
                            .for_each(|message| message.misses += usize::from(has_our_copies));
                    }
                },
                // Nobody knows when any other run ends, or which items it writes.
                State::Running | State::InGroup => {}
            }
            open.next = id + 1;
        };
        if awaits_handler && now < open.until {
            self.wake_by(open.until);
            return self.open_groups.push(open);
        }
        for member in self.members.values_mut() {
            member.awaited_by.take_if(|leader| *leader == open.leader);
        }
        debug_assert!(
            open.group
                .members
                .iter()
                .filter_map(|joined| self.members.get(&joined.id))
                .all(|member| { member.basis == Basis::Committed || member.basis == Basis::CopiesOf(open.id) }),
            "a provisional run commits only with the group whose copies it has read"
        );
        self.send(open.leader, open.group, pace, now);
    }

    /// Decides what a group does with a waiting member. It answers `Misfit::Outdated` only if a run on its copies can help.
    fn fit(&self, id: Id, member: &Member, open: &OpenGroup, pace: &Pace, now: Instant) -> Result<Admission, Misfit> {
        let OpenGroup { group, leader, .. } = open;
        let commit = member.commit.as_deref().filter(|commit| group.could_take(commit, member.is_provisional()));
        let commit = commit.ok_or(Misfit::Skipped)?;
        // The events of a message commit in their order.
        if !self.predecessors(id).all(|earlier| group.commits(earlier)) {
            return Err(Misfit::Skipped);
        }
        // The group waits for no lane, so that no two groups wait for each other.
        let is_free = |lane: &Lane| match self.lanes.get(*lane).holder {
            Some(holder) => holder == *leader,
            None => pace.pause([*lane], now).is_none(),
        };
        if !commit.lanes.iter().all(is_free) {
            return Err(Misfit::Skipped);
        }
        // Its false guard would cancel the writes of members that are more likely to commit.
        let leader_risk = self.members.get(leader).zip(group.members.first());
        let leader_risk = leader_risk.map(|(leader, first)| leader.risk(&first.commit, &self.losses, pace, now));
        if leader_risk.is_some_and(|risk| risk < member.risk(commit, &self.losses, pace, now)) {
            return Err(Misfit::Skipped);
        }
        // A copy that is older than the last write can lack a new attribute, which no guard would notice.
        let is_old = |(lane, origin): (Lane, Id)| {
            self.members.get(&origin).is_some_and(|origin| self.lanes.get(lane).changed > origin.began)
        };
        if group.origins_of_whole_reads(&commit.seen).any(is_old) {
            return Err(Misfit::Skipped);
        }
        // It leads the next group with its own read, so later members need not overtake it.
        if group.may_lack_attribute(&commit.seen, member.committed_reads()) {
            return Err(Misfit::EndsGroup);
        }
        let has_our_copies = member.basis == Basis::CopiesOf(open.id);
        let counts = if has_our_copies { !commit.is_disproved } else { !member.is_outdated(&self.lanes) };
        match if counts { group.fit(commit, member.was_refused, &self.returned) } else { Err(Misfit::Outdated) } {
            // A second run on the same copies would end like the first.
            Err(Misfit::Outdated) if has_our_copies => Err(Misfit::Skipped),
            // The run would be forgotten, because the handler is slow, or reads something else that the copies do not show.
            Err(Misfit::Outdated) if member.needs_committed_items || group.hides_write_from(&commit.seen) => {
                Err(Misfit::Skipped)
            }
            // The group has no time for another run, or the member needs its remaining runs for its own turn.
            Err(Misfit::Outdated) if now >= open.until || !member.can_run_early() => Err(Misfit::Skipped),
            fit => fit,
        }
    }

    fn admit(&mut self, id: Id, admission: Admission, open: &mut OpenGroup) {
        let Some(member) = self.members.get_mut(&id) else { return };
        let Some(commit) = member.commit.take() else { return };
        member.state = State::InGroup;
        self.message_of(id).into_iter().for_each(|message| message.misses = 0);
        self.hold(open.leader, &commit.lanes);
        open.group.admit(id, commit, admission);
    }

    fn run_on_copies(&mut self, id: Id, open: &OpenGroup) {
        if let Some(member) = self.members.get_mut(&id) {
            member.reruns += 1;
            let copies = open.group.copies(member.run_provisionally(open.id, &self.lanes));
            self.orders.push(Order::Reply(id, Reply::Run(Some(copies))));
        }
    }

    /// Asks for the next event of a message whose open events are all in the group. Returns whether there is one.
    fn start_next_event(&mut self, open: &mut OpenGroup) -> bool {
        let is_whole = |message: &usize| {
            self.members.iter().all(|(id, member)| member.message != Some(*message) || open.group.commits(*id))
        };
        let members = open.group.members.iter().filter_map(|joined| self.members.get(&joined.id));
        open.awaited_message = members.filter_map(|member| self.message_with_next(member)).find(is_whole);
        self.orders.extend(open.awaited_message.map(Order::StartNext));
        open.awaited_message.is_some()
    }

    /// Returns the message of a member, if it is worth starting the next event of that message early.
    pub(super) fn message_with_next(&self, member: &Member) -> Option<usize> {
        let message = self.messages.get(&member.message?)?;
        member.message.filter(|_| message.has_next && message.misses < MAX_MISSES)
    }

    /// Orders the transaction of a group.
    pub(super) fn send(&mut self, leader: Id, group: Group, pace: &Pace, now: Instant) {
        debug_assert!(
            !self.members.get(&leader).is_some_and(Member::is_provisional),
            "a provisional run leads no transaction"
        );
        debug_assert!(guards_first_values(&group), "a net write is guarded by all that its members have seen");
        debug_assert!(has_no_duplicates(&group), "two deliveries of an event never share a transaction");
        debug_assert!(keeps_order(self, &group), "the events of a message commit in their order");
        self.members.entry(leader).and_modify(|member| member.state = State::InGroup);
        let lanes = group.members.first().map_or(&[][..], |first| &first.commit.lanes);
        let is_busy = pace.is_busy(lanes, now);
        let is_overloaded = lanes.iter().any(|lane| self.lanes.get(*lane).is_overloaded);
        let has_waited = self.members.get(&leader).is_some_and(|member| member.delay != Delay::None);
        let is_delayed = has_waited || !group.nets.is_empty();
        self.tick += 1;
        self.orders.push(Order::Send(ClosedGroup {
            leader,
            group,
            is_busy,
            is_overloaded,
            is_delayed,
            sent: self.tick,
        }));
    }
}
