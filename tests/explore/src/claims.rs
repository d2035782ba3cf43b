//! A timer's event on its way to two consumers, while a route cancels or moves the timer. `story` has their code and the rule.
//!
//! A history begins when the timer is due, and the consumers start when the first event is in the outbox.

#[path = "../../sim/src/claims/story.rs"]
mod story;

use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter};

use aws_sdk_dynamodb::types::TransactWriteItem;
use oncebox_testing::MemoryStore;
use tokio::time::sleep;

use self::story::{Command, Flaw, LOG, Output, PERIOD, SERIES, TIMEOUT, TIMERS, Tick, Wrong};
use crate::mutants::Mutant;
use crate::rules::Breach;
use crate::turns::{History, Story};

/// The rounds of runs and deliveries in which every tick must end.
const MAX_ROUNDS: usize = 10;
const TIMER: &str = "clock";

#[derive(Debug, Clone)]
pub(crate) struct Scenario {
    output: Output,
    /// What has set the timer before the history begins.
    first: Command,
    /// Without a command, a second run fires the timer.
    command: Option<Command>,
}

impl Scenario {
    pub(crate) fn all() -> Vec<Self> {
        let of_output = |output| {
            let repeats = [Command::Cancel, Command::Set, Command::SetDue].map(|command| (Command::Set, command));
            let ends = [Command::Set, Command::SetDue].map(|command| (Command::SetLast, command));
            repeats.into_iter().chain(ends).map(move |(first, command)| Self { output, first, command: Some(command) })
        };
        let others =
            [None, Some(Command::EmitAt)].map(|command| Self { output: Output::Effects, first: Command::Set, command });
        [Output::Effects, Output::Change, Output::Call].into_iter().flat_map(of_output).chain(others).collect()
    }
}

impl Display for Scenario {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let rival = match self.command {
            Some(Command::Cancel) => "a cancel",
            Some(Command::Set | Command::SetLast) => "a move",
            Some(Command::SetDue) => "a move into the past",
            Some(Command::EmitAt) => "a timer without a name",
            None => "a second run",
        };
        let change = if self.first == Command::SetLast { "cancels it" } else { "sets it again" };
        write!(f, "two consumers of a tick, {:?} that {change}, beside {rival}", self.output)
    }
}

impl Story for Scenario {
    type Outside = ();

    fn tables(&self) -> MemoryStore {
        let store = MemoryStore::new().table(LOG, ["id"]).table(TIMERS, ["pk", "sk"]);
        store.put_item(LOG, story::changed_item(TIMER));
        store
    }

    fn weaken(mutant: Mutant, actions: &mut Vec<TransactWriteItem>) {
        let flaw = match mutant {
            Mutant::UncheckedDrop => Flaw::UncheckedDrop,
            Mutant::NoMark => Flaw::NoMark,
            Mutant::BlindRepeat => Flaw::BlindRepeat,
            Mutant::ReplacesNewer => Flaw::ReplacesNewer,
            Mutant::CancelsNewer => Flaw::CancelsNewer,
            Mutant::FiredRowWaits => Flaw::FiredRowWaits,
            _ => return,
        };
        flaw.weaken(actions);
    }

    async fn start(&self, history: &mut History) {
        let tick = |series| Tick { timer: TIMER.to_owned(), number: series * SERIES };
        story::route(history.database(false), self.first, tick(1)).await;
        sleep(PERIOD).await;
        history.spawn("The run", story::fire);
        match self.command {
            Some(command) => history.spawn("The route", |database| story::route(database, command, tick(2))),
            None => history.spawn("The second run", story::fire),
        }
    }

    fn start_more(&self, history: &mut History) -> bool {
        if history.processes.len() > 2 {
            return false;
        }
        let Some(body) = story::events(&history.store, 0).into_iter().next() else { return false };
        for (name, output) in [("`renews`", Some(self.output)), ("`counts`", None)] {
            history.spawn(name, |database| story::deliver(database, output, body.clone()));
        }
        true
    }

    /// Fires every timer and delivers every event.
    async fn finish(&self, history: &mut History, (): ()) -> BTreeSet<Breach> {
        let mut delivered = 0;
        for _ in 0..MAX_ROUNDS {
            // The lease of a call ends.
            sleep(2 * TIMEOUT).await;
            if story::has_waiting_timer(&history.store) {
                story::fire(history.database(false)).await;
            }
            let events = story::events(&history.store, delivered);
            if events.is_empty() {
                return breaches(history);
            }
            delivered += events.len();
            for body in events {
                for output in [Some(self.output), None] {
                    if !story::deliver(history.database(false), output, body.clone()).await {
                        return [Breach::Unfinished].into();
                    }
                }
            }
        }
        [Breach::Unfinished].into()
    }
}

fn breaches(history: &mut History) -> BTreeSet<Breach> {
    let wrong = story::audit(&history.store);
    if !wrong.is_empty() {
        let commits = story::commits(&history.store);
        history.words.push(format!("All else runs without faults. The commits {commits:?} leave {wrong:?}."));
    }
    let breach = |(wrong, _)| match wrong {
        Wrong::AppliedAfterCancel => Breach::AppliedAfterCancel,
        Wrong::Dropped => Breach::TimerLost,
        Wrong::AppliedTwice => Breach::CommittedTwice,
        Wrong::FiredTwice => Breach::FiredTwice,
    };
    wrong.into_iter().map(breach).collect()
}
