//! What the planner knows about one event, and whether its last run still counts.

use tokio::time::Instant;

use super::commit::PendingCommit;
use super::lanes::{Id, Lanes, Tick};
use super::losses::Losses;
use crate::dynamodb::database::pace::{Lane, Pace};
use crate::dynamodb::guard::Seen;

/// How often a handler runs again in one delivery. On 50 instances that compete for one item, it needs up to 13 runs.
const MAX_RERUNS: usize = 24;
/// The last of these are kept for its own turn, because a run beside others can be in vain without any other process.
const MAX_EARLY_RERUNS: usize = 16;
/// After so many futile transactions, a leader goes alone. One is usual, because a group first needs a copy of its item.
const MAX_FUTILE: usize = 2;

#[derive(Default)]
pub(super) struct Member {
    /// Its message, if that has several events.
    pub(super) message: Option<usize>,
    pub(super) state: State,
    /// Its last commit, unless a group has it.
    pub(super) commit: Option<Box<PendingCommit>>,
    /// When its last run began.
    pub(super) began: Tick,
    /// When its last run returned its commit.
    pub(super) submitted: Tick,
    pub(super) basis: Basis,
    /// When its last attempt for a busy item can start.
    pub(super) last_attempt: Option<Instant>,
    /// What its last run on committed items has read and when it began, while later runs are provisional.
    committed_reads: Option<(Seen, Tick)>,
    /// The leader whose group waits for its run on committed items.
    pub(super) awaited_by: Option<Id>,
    /// The lanes that it holds for itself or its group.
    pub(super) held: Vec<Lane>,
    pub(super) delay: Delay,
    /// Whether it has left an item to other processes since its last run.
    pub(super) has_paused: bool,
    /// Whether its own condition has been false. Its handler may then depend on reads that the planner does not see.
    pub(super) was_refused: bool,
    /// Whether a provisional run had to be forgotten, or would have to be.
    pub(super) needs_committed_items: bool,
    /// How often the planner has run its handler again.
    pub(super) reruns: usize,
    pub(super) losses: Losses,
    /// How many futile transactions it has led since another process was last in its way.
    pub(super) futile: usize,
    /// Whether it has sent a probe. Only its first one is not futile, so that the batch still ends.
    pub(super) has_probed: bool,
}

/// The module `planner` has the diagram.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// Its handler runs, or the caller has the result of its last commit.
    #[default]
    Running,
    Waiting,
    /// A group has its commit.
    InGroup,
}

/// What the last run of a member has read.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum Basis {
    #[default]
    Committed,
    /// The copies of this group. The run counts for no other group.
    CopiesOf(Tick),
    /// The run was provisional, and counts for no group.
    Void,
}

/// What has kept a member from committing at once. A later variant replaces an earlier one.
#[derive(Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Delay {
    #[default]
    None,
    /// It has been in a group that was not committed.
    FailedGroup,
    /// It has waited for another member, or for the end of a pause.
    Line,
}

/// How likely the guards of a commit are to be false. Members with a lower risk go first, and without the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Risk {
    Low,
    /// Its handler is slow, and other processes have recently written an item that it guards.
    Unknown,
    /// It has lost, or it guards an attribute to which another member has lost.
    High,
}

impl Member {
    pub(super) fn in_message(message: usize, basis: Basis) -> Self {
        Self { message: Some(message), basis, ..Self::default() }
    }

    pub(super) fn is_provisional(&self) -> bool {
        self.basis != Basis::Committed
    }

    /// Returns what its last run on committed items has read, if that is known.
    pub(super) fn committed_reads(&self) -> Option<&Seen> {
        if self.is_provisional() {
            self.committed_reads.as_ref().map(|(seen, _)| seen)
        } else {
            self.commit.as_deref().map(|commit| &commit.seen)
        }
    }

    pub(super) fn is_slow(&self) -> bool {
        self.commit.as_deref().is_some_and(PendingCommit::is_slow)
    }

    /// Returns whether another process has made its own guard false.
    pub(super) fn has_lost(&self) -> bool {
        self.losses.count > 0
    }

    /// Returns whether its last run is provisional, or has probably read values that have changed.
    pub(super) fn is_outdated(&self, lanes: &Lanes) -> bool {
        let Some(commit) = self.commit.as_deref().filter(|_| !self.is_provisional()) else { return true };
        let has_changed = |lane: Lane| self.has_paused || lanes.get(lane).changed > self.began;
        // Another process may have changed other attributes, and a transaction finds that out sooner than a slow run.
        let is_worth_trying = commit.is_slow() && !self.has_lost();
        let is_unlikely = |lane| if is_worth_trying { lanes.get(lane).written > self.began } else { has_changed(lane) };
        // A handler that writes its own conditions can have read each of its items with its own client.
        let has_unseen_reads = self.was_refused && commit.event.is_some() && !commit.can_fold();
        commit.is_disproved
            || commit.guarded().any(is_unlikely)
            || has_unseen_reads && commit.lanes.iter().copied().any(has_changed)
    }

    /// Returns the risk of its commit. `all` has the losses of the invocation.
    pub(super) fn risk(&self, commit: &PendingCommit, all: &Losses, pace: &Pace, now: Instant) -> Risk {
        if self.has_lost() || all.changes.iter().any(|change| commit.guards(change)) {
            Risk::High
        } else if commit.is_slow() && commit.guarded().any(|lane| pace.is_busy(&[lane, lane.of_losers()], now)) {
            Risk::Unknown
        } else {
            Risk::Low
        }
    }

    pub(super) fn must_go_alone(&self) -> bool {
        self.futile >= MAX_FUTILE
    }

    pub(super) fn can_run_again(&self) -> bool {
        self.reruns < MAX_RERUNS
    }

    /// Returns whether its handler may run before its turn: on copies, or beside a leader.
    pub(super) fn can_run_early(&self) -> bool {
        self.reruns < MAX_EARLY_RERUNS
    }

    /// Returns the lanes whose pauses it waits for.
    pub(super) fn paced_lanes(&self, lanes: &[Lane]) -> impl Iterator<Item = Lane> {
        let losers = lanes.iter().filter(|_| self.has_lost() && self.is_slow()).map(|lane| lane.of_losers());
        lanes.iter().copied().chain(losers)
    }

    /// Lets it go on with committed items.
    pub(super) fn run(&mut self, awaited_by: Option<Id>) {
        (self.state, self.awaited_by) = (State::Running, awaited_by);
        (self.basis, self.committed_reads) = (Basis::Committed, None);
    }

    /// Lets it run on the copies of a group. Returns its reads of committed items, unless one is known to have changed.
    pub(super) fn run_provisionally(&mut self, group: Tick, lanes: &Lanes) -> Option<&Seen> {
        if !self.is_outdated(lanes) {
            self.committed_reads = self.commit.as_deref().map(|commit| (commit.seen.clone(), self.began));
        }
        (self.state, self.basis) = (State::Running, Basis::CopiesOf(group));
        let (seen, began) = self.committed_reads.as_ref()?;
        let mut items = seen.sightings.iter().map(|sighting| &sighting.id);
        items.all(|item| lanes.get(Lane::of(item)).changed <= *began).then_some(seen)
    }
}
