//! What final discards have met. Their rule proves nothing about a situation that no history reaches.

use oncebox::operations::final_discard::Cause;

use super::rules::Discard;
use crate::network::Request;
use crate::step::{State, Step, Transition};
use crate::world::{EFFECTS, INBOX};

/// A situation in which a final discard must keep its rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Meeting {
    /// A copy commits between the function's reads and its write.
    CopyWins,
    /// A write that a copy has sent before the discard arrives after it.
    CopyLoses,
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
    pub const ALL: [Self; 11] = [
        Self::CopyWins,
        Self::CopyLoses,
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

    /// Returns what the first event meets in a step.
    pub(crate) fn of(before: &State, Transition { step, outcome, state, .. }: &Transition) -> Option<Self> {
        let (outcome, discard) = (outcome.as_ref()?, before.fates[0].discard);
        if !matches!(step, Step::DiscardFinally(_)) {
            return match step {
                _ if discard != Discard::Confirmed => None,
                Step::Arrive => outcome.requests[0].uses(EFFECTS).then_some(Self::CopyLoses),
                Step::Deliver { .. } => before.code.is_earlier_release.then_some(Self::RollbackAfter),
                Step::Redo => Some(Self::RestoreAfter),
                _ => None,
            };
        }

        let Some(ending) = outcome.ending() else {
            let is_written = state.fates[0].discard != Discard::None;
            return Some(if is_written { Self::CrashAfterWrite } else { Self::CrashBeforeWrite });
        };
        let is_cancelled = |one: &Request| matches!(one, Request::Write { is_applied: false, .. }) && one.uses(INBOX);
        match &ending.answer {
            None => Some(Self::RollbackBefore),
            Some(Ok(_)) if discard == Discard::Written => Some(Self::Repeat),
            Some(Ok(report)) => report.events[0].call.as_ref().map(|_| Self::EarlierCall),
            Some(Err(refusal)) => match refusal.cause {
                Cause::Applied => outcome.requests.iter().any(is_cancelled).then_some(Self::CopyWins),
                Cause::CallInProgress => Some(Self::CallInFlight),
                Cause::Lost => Some(Self::RestoreBefore),
                _ => None,
            },
        }
    }
}
