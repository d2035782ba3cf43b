//! Compares what the operator was told with the tables and with the provider's ledger, which it reads without the library.

use std::collections::BTreeMap;
use std::sync::Arc;

use oncebox::operations::final_discard::Event;

use super::Discards;
use super::function::{PATH, SOURCE, SUBSCRIBER};
use crate::audit::{Finding, Problem, integer, string};
use crate::restores::shop::TABLE;
use crate::world::{World, lock};

/// A situation in which a final discard must hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Meeting {
    /// A copy commits between the preview and the write.
    CopyWins,
    /// The command stops before the row is written.
    CrashBeforeWrite,
    /// The command stops after the row is written.
    CrashAfterWrite,
    /// A second command finishes what the first has left.
    Repeat,
    /// A copy holds the lease of its call.
    CallInFlight,
    /// The command succeeds, and reports a call.
    EarlierCall,
    /// The command asks an earlier release.
    RollbackBefore,
    /// An earlier release gets a copy of the discarded event.
    RollbackAfter,
    /// A restore has lost the writes of a copy.
    RestoreBefore,
    /// The command that follows a restore asks about the discarded event.
    RestoreAfter,
}

impl Meeting {
    /// All situations.
    pub const ALL: [Self; 10] = [
        Self::CopyWins,
        Self::CrashBeforeWrite,
        Self::CrashAfterWrite,
        Self::Repeat,
        Self::CallInFlight,
        Self::EarlierCall,
        Self::RollbackBefore,
        Self::RollbackAfter,
        Self::RestoreBefore,
        Self::RestoreAfter,
    ];
}

#[derive(Debug)]
pub(super) struct Audit {
    world: Arc<World>,
    /// The first success for each refund.
    discarded: BTreeMap<String, Success>,
    result: Discards,
}

#[derive(Debug)]
struct Success {
    earlier_effects: usize,
    reports_call: bool,
}

impl Audit {
    pub(super) fn new(world: &Arc<World>) -> Self {
        Self { world: Arc::clone(world), discarded: BTreeMap::new(), result: Discards::default() }
    }

    pub(super) fn meet(&mut self, meeting: Meeting) {
        *self.result.meetings.entry(meeting).or_default() += 1;
    }

    pub(super) fn meet_if_discarded(&mut self, refund: &str, meeting: Meeting) {
        if self.discarded.contains_key(refund) {
            self.meet(meeting);
        }
    }

    /// Notes a request to the provider.
    pub(super) fn sent(&mut self, refund: &str) {
        if self.discarded.contains_key(refund) {
            self.find(Problem::ActedAfterDiscard, refund);
        }
    }

    pub(super) fn succeeded(&mut self, refund: &str, told: &Event) {
        let success = Success { earlier_effects: self.effects(refund), reports_call: told.call.is_some() };
        if success.reports_call {
            self.meet(Meeting::EarlierCall);
        }
        if told.was_discarded {
            self.meet(Meeting::Repeat);
        }
        self.result.succeeded += 1;
        self.discarded.entry(refund.to_owned()).or_insert(success);
    }

    pub(super) fn failed(&mut self, refund: &str) {
        let key = format!("{SOURCE}#{refund}");
        if !self.world.tables.items("quarantine").iter().any(|row| string(row, "event_key") == key) {
            self.find(Problem::RemovedByFailedDiscard, refund);
        }
    }

    pub(super) fn crashed(&mut self, refund: &str) {
        match self.world.tables.item("inbox", [&format!("{}#{SOURCE}#{refund}", SUBSCRIBER.name())]) {
            None => self.meet(Meeting::CrashBeforeWrite),
            Some(_) if self.effects(refund) == 0 => self.meet(Meeting::CrashAfterWrite),
            Some(_) => {}
        }
        self.failed(refund);
    }

    /// Checks each refund, when no request is under way any more.
    pub(super) fn finish(&mut self) -> Discards {
        let calls = lock(&self.world.provider).calls.clone();
        for (refund, Success { earlier_effects, reports_call }) in std::mem::take(&mut self.discarded) {
            if self.effects(&refund) > earlier_effects {
                self.find(Problem::ActedAfterDiscard, &refund);
            } else if earlier_effects > 0 || (!reports_call && calls.contains_key(&(PATH.to_owned(), refund.clone()))) {
                self.find(Problem::HiddenByDiscard, &refund);
            }
        }

        // A command that fails must not make the consumer forget a call or an effect.
        for ((_, refund), _) in calls.iter().filter(|(_, times)| **times > 1) {
            self.find(Problem::AppliedTwice, refund);
        }
        for item in self.world.tables.items(TABLE).iter().filter(|item| integer(item, "n") > 1) {
            self.find(Problem::AppliedTwice, string(item, "id"));
        }
        Discards { journal: self.world.journal.entries(), ..std::mem::take(&mut self.result) }
    }

    /// Counts the commits of a refund, including one that a restore has undone.
    fn effects(&self, refund: &str) -> usize {
        let written = self.world.tables.stream(TABLE).into_iter().filter_map(|record| record.new_image);
        written.filter(|item| string(item, "id") == refund).count()
    }

    fn find(&mut self, problem: Problem, refund: &str) {
        self.result.findings.push(Finding { problem, event: refund.to_owned(), subscriber: SUBSCRIBER });
    }
}
