//! What the planner knows, what it is told about events, and the orders with which it answers.
//!
//! The [`Planner`] sends nothing and reads no clock. Its decisions are in `plan`, `gather` and `response`.

use std::collections::{BTreeMap, HashMap};

use tokio::time::Instant;

use super::commit::PendingCommit;
use super::group::{Group, GroupMember};
use super::lanes::{Id, Lanes, Tick};
use super::losses::Losses;
use super::member::{Basis, Delay, Member, State};
use crate::dynamodb::database::pace::{Lane, Pace, Traffic};
use crate::dynamodb::guard::Copies;
use crate::dynamodb::store::WriteError;

/// Where an event is in a message with several.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Place {
    /// Identifies the message in its batch.
    pub(crate) message: usize,
    /// Whether the message has a further event, which can start when the planner asks for it.
    pub(crate) has_next: bool,
}

/// Which messages of the batch wait for the round that is running.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LaterRounds {
    #[default]
    None,
    Redeliveries,
    /// The running round is a redelivery that goes first and alone.
    FirstDeliveries,
}

pub(super) enum Order {
    /// Ends the wait of a member.
    Reply(Id, Reply),
    /// Starts the next event of a message, although the earlier ones have not ended.
    StartNext(usize),
    /// Sends a transaction, and passes its response to [`Planner::sent`].
    Send(ClosedGroup),
}

pub(super) enum Reply {
    /// The handler must run again. With copies, the run is provisional.
    Run(Option<Copies>),
    /// `is_busy` says that the event has lost against other processes, so that its failure is no sign of an outage.
    Finish { result: Result<(), WriteError>, is_busy: bool },
}

/// A group that is still taking members.
pub(super) struct OpenGroup {
    pub(super) id: Tick,
    pub(super) leader: Id,
    pub(super) group: Group,
    /// The first member that it has not decided on.
    pub(super) next: Id,
    /// How many items the group had when it last began with the first member.
    pub(super) items: usize,
    /// The message whose next event it has asked for.
    pub(super) awaited_message: Option<usize>,
    /// When it stops waiting for handlers.
    pub(super) until: Instant,
}

/// A group whose transaction is sent.
pub(super) struct ClosedGroup {
    pub(super) leader: Id,
    pub(super) group: Group,
    /// Whether other processes have recently written one of its items.
    pub(super) is_busy: bool,
    /// Whether one of its items has just refused every attempt of another transaction.
    pub(super) is_overloaded: bool,
    /// Whether other events can have committed since its members built their actions.
    pub(super) is_delayed: bool,
    pub(super) sent: Tick,
}

/// A message with several events.
#[derive(Default)]
pub(super) struct Sequence {
    pub(super) has_next: bool,
    /// How many of its events in a row have started early, and could then not join the group of the one before them.
    pub(super) misses: usize,
}

#[derive(Default)]
pub(super) struct Planner {
    pub(super) members: BTreeMap<Id, Member>,
    pub(super) open_groups: Vec<OpenGroup>,
    pub(super) lanes: Lanes,
    /// The items that came with the last failure of their transactions. They can serve as copies without a read.
    pub(super) returned: Copies,
    /// The false guards of all members.
    pub(super) losses: Losses,
    pub(super) messages: HashMap<usize, Sequence>,
    pub(super) tick: Tick,
    pub(super) traffic: Traffic,
    pub(super) later_rounds: LaterRounds,
    pub(super) orders: Vec<Order>,
    /// When to plan again if nothing happens before.
    pub(super) wake_at: Option<Instant>,
}

/// What the planner is told.
impl Planner {
    /// Adds an event of a message with several. Returns copies if its first run is provisional, because it starts before
    /// the earlier events have ended.
    pub(super) fn enter(&mut self, id: Id, Place { message, has_next }: Place) -> Option<Copies> {
        self.messages.entry(message).or_default().has_next = has_next;
        let starts_early = self.members.values().any(|member| member.message == Some(message));
        let open = self.open_groups.iter_mut().find(|open| open.awaited_message == Some(message));
        // The group that has asked for the event can have been sent in the meantime.
        let (basis, copies) = open.map_or((Basis::Void, Copies::new()), |open| {
            open.awaited_message = None;
            (Basis::CopiesOf(open.id), open.group.copies(None))
        });
        self.members.insert(id, Member::in_message(message, if starts_early { basis } else { Basis::Committed }));
        starts_early.then_some(copies)
    }

    /// Lets an event wait with the commit of a run that began at `began`.
    pub(super) fn submit(&mut self, id: Id, mut commit: Box<PendingCommit>, began: Tick, last_attempt: Instant) {
        self.traffic.submitted += usize::from(!self.members.contains_key(&id));
        let member = self.members.entry(id).or_default();
        // The limit has come from a failed transaction, whose cause another run does not remove.
        if let Some(earlier) = &member.commit {
            commit.max_group = commit.max_group.min(earlier.max_group);
        }
        // A second read can show a false guard before the transaction does. That is a loss unless a neighbour has caused it.
        let changes = commit.changes_between_reads();
        commit.is_disproved = !changes.is_empty();
        let is_written_here = |lane| self.lanes.get(lane).written > began;
        if commit.is_disproved && !member.is_provisional() && !commit.guarded().any(is_written_here) {
            member.losses.add(changes);
        }
        // A slow handler would use its other sources in a run on copies too, and that run would then be forgotten.
        member.needs_committed_items |= commit.is_slow();
        // A member holds no lane while it waits for another one, so no two members wait for each other.
        let keeps_turn = !commit.lanes.is_empty() && commit.lanes.iter().all(|lane| member.held.contains(lane));
        (member.state, member.commit, member.began) = (State::Waiting, Some(commit), began);
        (member.submitted, member.last_attempt, member.has_paused) = (self.tick, Some(last_attempt), false);
        if !keeps_turn {
            self.release(id);
        }
    }

    /// Forgets a provisional run that has nothing to commit. The event waits until it can run on committed items.
    pub(super) fn forget(&mut self, id: Id) {
        if let Some(member) = self.members.get_mut(&id) {
            (member.state, member.basis, member.needs_committed_items) = (State::Waiting, Basis::Void, true);
        }
        self.message_of(id).into_iter().for_each(|message| message.misses += 1);
    }

    /// Lets nobody wait for an event that is doing something else.
    pub(super) fn step_aside(&mut self, id: Id) {
        self.release(id);
        if let Some(member) = self.members.get_mut(&id) {
            member.awaited_by = None;
        }
    }

    /// Removes an event that has ended, or that the deadline has stopped.
    pub(super) fn leave(&mut self, id: Id) {
        // The copies of an open group have the event's write, so the other members must start again.
        if let Some(position) = self.open_groups.iter().position(|open| open.group.has(id)) {
            let OpenGroup { leader, group, .. } = self.open_groups.remove(position);
            self.release(leader);
            group.members.into_iter().for_each(|member| self.wait_again(member));
        }
        self.release(id);
        self.members.remove(&id);
    }
}

/// The steps from which the decisions are made.
impl Planner {
    /// Returns the last commits of the members that are in no group.
    pub(super) fn commits(&self) -> impl Iterator<Item = &PendingCommit> {
        self.members.values().filter_map(|member| member.commit.as_deref())
    }

    /// Returns the earlier events of the same message that have not ended.
    pub(super) fn predecessors(&self, id: Id) -> impl Iterator<Item = Id> {
        let message = self.members.get(&id).and_then(|member| member.message);
        let earlier = message.into_iter().flat_map(move |_| self.members.range(..id));
        earlier.filter(move |(_, member)| member.message == message).map(|(id, _)| *id)
    }

    pub(super) fn message_of(&mut self, id: Id) -> Option<&mut Sequence> {
        self.messages.get_mut(&self.members.get(&id)?.message?)
    }

    /// Gives a member the result of its commit.
    pub(super) fn finish(
        &mut self,
        id: Id,
        commit: &PendingCommit,
        result: Result<(), WriteError>,
        pace: &Pace,
        now: Instant,
    ) {
        let Some(member) = self.members.get_mut(&id) else { return };
        member.run(None);
        member.was_refused |= result.as_ref().is_err_and(WriteError::is_definite);
        // On a busy item, a false condition is usually the work of another process too.
        let is_due_to_others = |error: &WriteError| {
            !error.conflicts().is_empty() || error.is_definite() && pace.is_busy(&commit.lanes, now)
        };
        let is_busy = result.as_ref().is_err_and(is_due_to_others);
        let result = result.map_err(|error| error.of_actions(&commit.actions));
        self.orders.push(Order::Reply(id, Reply::Finish { result, is_busy }));
    }

    /// Gives the member of a group that was not committed its commit back.
    pub(super) fn wait_again(&mut self, GroupMember { id, mut commit, .. }: GroupMember) {
        if let Some(member) = self.members.get_mut(&id) {
            self.losses.add(commit.lost_to.clone());
            member.losses.add(std::mem::take(&mut commit.lost_to));
            (member.state, member.commit) = (State::Waiting, Some(commit));
            member.delay = member.delay.max(Delay::FailedGroup);
        }
    }

    pub(super) fn hold(&mut self, id: Id, lanes: &[Lane]) {
        if let Some(member) = self.members.get_mut(&id) {
            self.lanes.hold(id, lanes, &mut member.held);
        }
    }

    pub(super) fn release(&mut self, id: Id) {
        if let Some(member) = self.members.get_mut(&id) {
            self.lanes.release(&mut member.held);
        }
    }

    pub(super) fn wake_by(&mut self, time: Instant) {
        self.wake_at = Some(self.wake_at.map_or(time, |earlier| earlier.min(time)));
    }
}
