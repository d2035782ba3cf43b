//! Who changes the timer, when it is due, and how wrong the clocks are. Times are milliseconds since the start.

use crate::mutants::Mutant;

const SECOND: i64 = 1000;
const OUTAGE: i64 = 5 * 3600 * SECOND;
pub(super) const DAY: i64 = 24 * 3600 * SECOND;
/// A run that starts so long before a due time waits for it.
const SHORTLY_BEFORE: i64 = 30 * SECOND;
/// Longer than the error of a clock, and so short that a paused run has not timed out.
const SHORTLY_AFTER: i64 = 2 * SECOND;

/// The commands before this one schedule the timer. So does this one, if the timer renews itself.
pub(super) const CANCEL: usize = 2;

#[derive(Debug, Clone)]
pub(crate) struct Scenario {
    /// Who carries out each command.
    pub(super) senders: [Sender; CANCEL + 1],
    /// How much later a scheduling is due than the one before it.
    pub(super) gap: i64,
    /// How far the clock of each process is ahead or behind.
    pub(super) clock_error: i64,
    /// Whether the last command can meet a version that does not cancel. The timer's handler then has a condition.
    pub(super) has_rollback: bool,
    pub(super) mutant: Option<Mutant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sender {
    Producer,
    /// A consumer whose handler returns `Effects`.
    Effects,
    /// A consumer whose handler returns a `Change`.
    Change,
    /// A consumer of the timer's previous event, which counts from the time of that event.
    Renewal,
}

impl Scenario {
    pub(crate) fn all(mutant: Option<Mutant>) -> Vec<Self> {
        use Sender::{Change, Effects, Producer, Renewal};
        let new = |senders, gap| Self { senders, gap, clock_error: 0, has_rollback: false, mutant };
        vec![
            Self { clock_error: SECOND, ..new([Producer, Effects, Producer], 20 * SECOND) },
            Self { has_rollback: true, ..new([Producer, Change, Effects], 20 * SECOND) },
            new([Producer; 3], 200 * DAY),
            new([Effects; 3], 0),
            new([Change; 3], 20 * SECOND),
            Self { clock_error: SECOND, ..new([Producer, Renewal, Renewal], 20 * SECOND) },
        ]
    }

    pub(super) fn renews(&self) -> bool {
        self.senders[CANCEL] == Sender::Renewal
    }

    /// Returns how many commands schedule the timer.
    pub(super) fn schedulings(&self) -> usize {
        CANCEL + usize::from(self.renews())
    }

    pub(super) fn due(&self, scheduling: usize) -> i64 {
        SHORTLY_BEFORE + self.gap * i64::try_from(scheduling).unwrap()
    }

    /// Returns the times at which a step can start, in order.
    pub(super) fn moments(&self) -> Vec<i64> {
        let mut moments = vec![0];
        for due in (0..self.schedulings()).map(|scheduling| self.due(scheduling)) {
            // Clocks disagree about whether the timer is due.
            let disputed = (self.clock_error > 0).then_some(due - self.clock_error / 2);
            for moment in [due - SHORTLY_BEFORE].into_iter().chain(disputed).chain([due + SHORTLY_AFTER]) {
                if moments.last() < Some(&moment) {
                    moments.push(moment);
                }
            }
        }
        moments.extend(self.renews().then_some(OUTAGE));
        moments
    }

    /// Returns by how much the clock of a process can differ from true time.
    pub(super) fn clocks(&self) -> Vec<i64> {
        if self.clock_error == 0 { vec![0] } else { vec![-self.clock_error, self.clock_error] }
    }
}
