//! Checks that each event has the result of a plain loop, or is stopped for a mistake of its handler.
//!
//! A [`Case`] has generated handlers and their messages. They run twice: through the library, on several instances with
//! faults, and then in a plain loop over a `HashMap`, in the order of the inbox rows. Both must leave the same items,
//! events and timers. The loop skips the events that were stopped, so these must have written nothing.
//! The loop must also refuse each event that the library refuses, and a batch must end after few transactions.
//!
//! | Module | Has |
//! |---|---|
//! | `row` | the structs that handlers read and write |
//! | `handler` | the handlers as data, and the code that runs them in both places |
//! | `case`, `samples`, `draw`, `draw_checked`, `draw_conditions` | what happens in a run, and how a seed decides it |
//! | `function`, `router` | the consumer and the route, which are the only parts that use the library |
//! | `observed` | what its invocations have done |
//! | `plain_loop` | the `HashMap` |
//! | `compare` | the differences |
//! | `refusals` | whether a refusal had to be, and whether a batch ends |
//! | `mistakes` | whether a stop or a warning had to be |

mod case;
mod compare;
mod draw;
mod draw_checked;
mod draw_conditions;
mod function;
mod handler;
mod mistakes;
mod observed;
mod plain_loop;
mod refusals;
mod router;
mod row;
mod samples;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;

pub use self::case::Case;
use self::case::Message;
use self::compare::Findings;
pub(crate) use self::function::Process;
pub(crate) use self::observed::Observed;
use self::row::{FILLER, INDEX, LINES, to_item};
use crate::lambda;
use crate::run::in_virtual_time;
use crate::topology::Subscriber;
use crate::unapplied::{Lateness, usual_lateness};
use crate::world::{World, lock};

/// The consumer whose queue and timeout the handlers get.
const SUBSCRIBER: Subscriber = Subscriber::Statement;
/// How long the queue can take to drain after the last fault, in seconds.
const MAX_RECOVERY: u64 = 2 * 3600;
/// How much longer that can take for each event with a stop or a false condition, because its FIFO group waits for its retry.
const MAX_RETRY_DELAY: u64 = 15 * 60;
/// Longer than the request of a process that has crashed can be under way.
const LATE_REQUESTS: Duration = Duration::from_secs(10);
/// How long smaller cases are tried.
const MAX_SHRINKING: Duration = Duration::from_secs(20);

/// How a run compares with the plain loop. All but the first are defects of the library.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// It equals the loop.
    Serial,
    /// It differs.
    NotSerial,
    /// The library has stopped or warned correct code.
    FalseReport,
}

impl Outcome {
    /// All outcomes.
    pub const ALL: [Self; 3] = [Self::Serial, Self::NotSerial, Self::FalseReport];

    /// Returns the name in the result of the simulation.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Serial => "serial_runs",
            Self::NotSerial => "not_serial",
            Self::FalseReport => "false_reports",
        }
    }
}

/// The result of a [`Case`].
#[derive(Debug)]
pub struct Comparison {
    /// Events that the library has committed.
    pub applied: usize,
    /// Events that it has stopped.
    pub stopped: usize,
    /// Events that their handlers have emitted.
    pub emitted: usize,
    /// Transactions that were sent, including those that failed.
    pub transactions: u64,
    /// A hash of everything that happened.
    pub trace: u64,
    /// What the plain loop does differently, and the false reports.
    pub differences: Vec<String>,
    /// How often the run has met a known limit of the library, which is no difference.
    pub known_limits: usize,
    /// The names of the mistakes that the library has reported.
    pub reports: Vec<&'static str>,
    /// What differences and reports mean.
    pub outcome: Outcome,
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with the reports {:?}", self.outcome.name(), self.reports)?;
        self.differences.iter().try_for_each(|difference| write!(f, "\n{difference}"))
    }
}

impl Case {
    /// Runs the handlers through the library, and compares the result with the plain loop.
    #[must_use]
    pub fn run(&self) -> Comparison {
        in_virtual_time(self.plan.seed, async {
            let mut world = World::new(self.plan.clone(), None, false);
            world.case = Some(Arc::new(self.clone()));
            *lock(&world.lateness) = self.has_late_items.then(|| Box::new(usual_lateness) as Lateness);
            world.tables = world.tables.table(LINES, ["pk", "sk"]).index(LINES, INDEX.0, INDEX.1);
            self.items.iter().for_each(|(key, item)| world.tables.put_item(key.table(), to_item(item)));
            // One write takes most of a second's units from a full item, so no attempt would get as far as its refusal.
            lock(&world.write_units).never_throttles = self.items.values().any(|item| item.contains_key(FILLER));
            // The handlers edit an address that has no `Rest`, and the loop expects its other fields to stay.
            world.mistakes.allow(&[&self.allowed[..], &["put-inherits-field"]].concat().join(","));
            let world = Arc::new(world);
            self.deliver(&world).await;

            let (observed, reports) = (std::mem::take(&mut *lock(&world.observed)), world.mistakes.names());
            let Findings { mut differences, known_limits } = compare::findings(self, &world, &observed);
            let false_reports = mistakes::false_reports(self, &observed, &reports);
            let outcome = match (differences.is_empty(), false_reports.is_empty()) {
                (false, _) => Outcome::NotSerial,
                (true, false) => Outcome::FalseReport,
                (true, true) => Outcome::Serial,
            };
            differences.extend(false_reports);
            Comparison {
                applied: world.tables.items("inbox").into_iter().filter(compare::is_commit).count(),
                stopped: BTreeSet::from_iter(observed.stops().map(|(event, _)| event)).len(),
                emitted: world.tables.items("outbox").len(),
                transactions: world.transactions_sent.load(Ordering::Relaxed),
                trace: world.journal.trace(),
                differences,
                known_limits,
                reports,
                outcome,
            }
        })
    }

    /// Removes messages, faults and steps as long as the case fails in the same way.
    #[must_use]
    pub fn shrink(&self) -> Self {
        let (mut smallest, outcome, start) = (self.clone(), self.run().outcome, Instant::now());
        let fails = |case: &Self| start.elapsed() < MAX_SHRINKING && case.run().outcome == outcome;
        while let Some(smaller) = smallest.smaller().into_iter().find(fails) {
            smallest = smaller;
        }
        smallest
    }

    async fn deliver(&self, world: &Arc<World>) {
        spawn_local(lambda::consume(Arc::clone(world), SUBSCRIBER));
        let client = |request: &Message| {
            let (world, task, sent_at) = (Arc::clone(world), request.tasks[0], request.sent_at);
            spawn_local(async move {
                sleep(Duration::from_millis(sent_at)).await;
                router::send(Arc::clone(&world), world.case.clone().unwrap(), task).await;
            })
        };
        let clients = Vec::from_iter(self.requests.iter().map(client));
        let queue = world.queue(SUBSCRIBER);
        for (position, message) in self.messages.iter().enumerate() {
            if message.sent_at > world.now() {
                sleep(Duration::from_millis(message.sent_at - world.now())).await;
            }
            queue.send(&message.body().into(), &message.group.to_string(), &position.to_string(), message.sent_at);
        }
        let end = || self.plan.end() + MAX_RECOVERY + MAX_RETRY_DELAY * lock(&world.observed).refused().count() as u64;
        while !(queue.is_empty() && clients.iter().all(JoinHandle::is_finished)) && world.now() / 1000 < end() {
            sleep(Duration::from_secs(1)).await;
        }
        sleep(LATE_REQUESTS).await;
    }
}
