//! Final discards beside copies of their events, through a rollback and a restore.
//!
//! In a whole run, a command would almost never meet a copy of its own event. This part therefore has the faults and the clocks of
//! the run, but tables of its own. In each round, the [`function`] quarantines new refunds. Then the [`operator`] discards what is in
//! quarantine, while copies arrive that the handler accepts. The [`audit`] compares what the operator was told with what has happened.

mod audit;
mod function;
mod operator;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{join, join_all};
use tokio::time::sleep;

use crate::audit::Finding;
use crate::journal::Entry;
use crate::mutants::Mutant;
use crate::plan::Plan;
use crate::restores::shop::TABLE;
use crate::restores::{UNTIL_QUIET, roll_back};
use crate::world::{World, lock, pause};
use audit::Audit;
pub use audit::Meeting;
use function::Function;

const REFUNDS_PER_ROUND: u64 = 6;
/// The milliseconds within which a command and a copy start. The first is about a commit, and the second about a call.
const RACES: [u64; 2] = [40, 400];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Round {
    Usual,
    Rollback,
    Restore,
}

/// The result of the final discards of a run.
#[derive(Debug, Default)]
pub struct Discards {
    /// The commands that have succeeded.
    pub succeeded: usize,
    /// How often the commands have met each situation.
    pub meetings: BTreeMap<Meeting, usize>,
    /// What must not happen.
    pub findings: Vec<Finding>,
    pub(crate) journal: Vec<Entry>,
}

pub(crate) async fn simulate(plan: &Plan, mutant: Option<Mutant>, keeps_journal: bool) -> Discards {
    let world = Arc::new(World::new(plan.clone(), mutant, keeps_journal));
    let audit = Arc::new(Mutex::new(Audit::new(&world)));
    let mut function = Function { world: Arc::clone(&world), audit, is_rolled_back: false, span: None };
    let mut rounds = [Round::Usual, Round::Rollback, Round::Restore, Round::Usual];
    fastrand::shuffle(&mut rounds[1..3]);

    let mut refunds = Vec::new();
    for round in rounds {
        function.is_rolled_back = round == Round::Rollback;
        if round == Round::Restore {
            roll_back(&world, TABLE, "id", 0, |_| true).await;
            function.span = Some((world.time_at(0) - UNTIL_QUIET, world.time()));
        }
        sleep(Duration::from_secs(5)).await;

        let new =
            Vec::from_iter((1..=REFUNDS_PER_ROUND).map(|number| format!("a1-r{}", refunds.len() as u64 + number)));
        join_all(new.iter().map(|refund| function.refuse(refund))).await;
        refunds.extend(new);
        join_all(refunds.iter().map(|refund| race(&function, refund))).await;
        if round == Round::Restore {
            operator::redo(&function, &refunds).await;
        }
        sleep(UNTIL_QUIET).await;
        pause(0..plan.seconds * 1000 / 3).await;
    }
    lock(&function.audit).finish()
}

/// Starts a command at about the same time as a copy. A third of the commands have none.
async fn race(function: &Function, refund: &str) {
    let within = fastrand::choice(RACES).unwrap();
    let copy = async {
        pause(0..within).await;
        if fastrand::u8(..3) > 0 {
            function.deliver_copy(refund).await;
        }
    };
    let command = async {
        pause(0..within).await;
        operator::discard(function, refund).await;
    };
    join(copy, command).await;
}
