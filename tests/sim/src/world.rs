//! What all parts of a simulation share.

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fastrand::Rng;
use jiff::{SignedDuration, Timestamp};
use oncebox::operations::MistakeLog;
use oncebox::time::{Clock, IdGenerator};
use oncebox_testing::{MemoryStore, PausedClock};
use tokio::sync::Notify;
use tokio::time::Instant;
use uuid::Uuid;

use crate::conflicts::Transactions;
use crate::deployments::Deployments;
use crate::dry_runs::DryRun;
use crate::due_index::DueIndex;
use crate::handlers::shared_key;
use crate::item_limit::WriteUnits;
use crate::journal::Journal;
use crate::mutants::Mutant;
use crate::naive::NaiveState;
use crate::oracle::{Case, Observed};
use crate::order::Published;
use crate::plan::{Failure, Fault, Plan, Target};
use crate::provider::Ledger;
use crate::requests::{self, Answer};
use crate::restores::{Restores, shop};
use crate::sqs::Queue;
use crate::timers::Intervention;
use crate::topology::Subscriber;
use crate::unapplied::{Lateness, Unapplied, usual_lateness};

/// How far the clocks of the functions are ahead of the tables' clock. They start at 2027-01-31T23:50:00Z, so that a month
/// ends during most runs.
pub(crate) const AHEAD: SignedDuration = SignedDuration::from_mins(23_990);

pub(crate) const TIMERS: &str = "timers";
/// The user's table that records each scheduling and each cancel.
pub(crate) const TIMER_COMMANDS: &str = "timer-commands";

/// Ids as in production, where those of one millisecond have a random order.
#[derive(Debug, Clone)]
pub(crate) struct SeededIds(Arc<Mutex<Rng>>);

impl IdGenerator for SeededIds {
    fn generate(&self, now: Timestamp) -> Uuid {
        let mut random = [0; 10];
        lock(&self.0).fill(&mut random);
        uuid::Builder::from_unix_timestamp_millis(now.as_millisecond().try_into().unwrap(), &random).into_uuid()
    }
}

pub(crate) struct World {
    pub(crate) plan: Plan,
    /// A generator for each fault, so that a run stays the same without a fault that never struck.
    fault_randoms: Vec<Mutex<Rng>>,
    /// The part that is replaced by a naive design.
    pub(crate) mutant: Option<Mutant>,
    /// The generated handlers, if the oracle runs in this world.
    pub(crate) case: Option<Arc<Case>>,
    /// What the consumer of those handlers has reported.
    pub(crate) mistakes: MistakeLog,
    pub(crate) observed: Mutex<Observed>,
    started: Instant,
    pub(crate) clock: PausedClock,
    pub(crate) ids: SeededIds,
    /// The tables. Only the audit reads them without the simulated network.
    pub(crate) tables: MemoryStore,
    pub(crate) due_index: Mutex<DueIndex>,
    pub(crate) interventions: Mutex<Vec<Intervention>>,
    pub(crate) transactions: Mutex<Transactions>,
    pub(crate) unapplied: Mutex<Unapplied>,
    /// Runs that measure have none, because `latency` has the whole time for which a transaction holds its items.
    pub(crate) lateness: Mutex<Option<Lateness>>,
    /// Whether a mutant does without `TransactGetItems` now.
    pub(crate) skips_wait: Mutex<fn() -> bool>,
    pub(crate) write_units: Mutex<WriteUnits>,
    pub(crate) outbox_written: Notify,
    pub(crate) published: Mutex<Published>,
    queues: BTreeMap<Subscriber, Queue>,
    pub(crate) provider: Mutex<Ledger>,
    pub(crate) answers: Mutex<Vec<Answer>>,
    pub(crate) naive: Mutex<NaiveState>,
    pub(crate) journal: Journal,
    pub(crate) deployments: Deployments,
    pub(crate) restores: Restores,
    pub(crate) dry_runs: Mutex<Vec<DryRun>>,
    /// The events that a handler has received.
    pub(crate) handled: Mutex<HashSet<(Subscriber, String)>>,
    /// Whether people have repaired what was wrong with [`Poison`](crate::events::Poison).
    pub(crate) is_repaired: AtomicBool,
    /// Messages that were given to a consumer.
    pub(crate) deliveries: AtomicU64,
    /// The functions' requests to DynamoDB, SQS and SNS.
    pub(crate) calls: AtomicU64,
    pub(crate) transactions_sent: AtomicU64,
    /// Calls that failed on purpose.
    pub(crate) failures: AtomicU64,
}

impl World {
    pub(crate) fn new(plan: Plan, mutant: Option<Mutant>, keeps_journal: bool) -> Self {
        let tables = MemoryStore::new().table("orders", ["id"]).table("accounts", ["id"]).table("effects", ["id"]);
        let tables = tables.table("totals", ["id"]).table(TIMERS, ["pk", "sk"]).table(TIMER_COMMANDS, ["id"]);
        let tables = tables.table(shop::TABLE, ["id"]).table(requests::TABLE, ["id"]).table("listed", ["id", "line"]);
        (1..=plan.accounts).for_each(|account| tables.put_item("effects", shared_key(&format!("a{account}"))));
        let random = |fault: &Fault| Mutex::new(Rng::with_seed(plan.seed ^ fault.number()));
        Self {
            fault_randoms: plan.faults.iter().map(random).collect(),
            ids: SeededIds(Arc::new(Mutex::new(Rng::with_seed(plan.seed)))),
            deployments: Deployments::draw(&plan),
            lateness: Mutex::new((!plan.is_measured()).then(|| Box::new(usual_lateness) as Lateness)),
            unapplied: Mutex::default(),
            skips_wait: Mutex::new(|| false),
            restores: Restores::default(),
            dry_runs: Mutex::default(),
            queues: Subscriber::with_shop()
                .map(|subscriber| (subscriber, Queue::new(subscriber, plan.is_fifo(subscriber))))
                .collect(),
            plan,
            mutant,
            case: None,
            mistakes: MistakeLog::new(),
            observed: Mutex::default(),
            started: Instant::now(),
            clock: PausedClock::start(),
            tables,
            due_index: Mutex::default(),
            interventions: Mutex::default(),
            outbox_written: Notify::new(),
            published: Mutex::default(),
            provider: Mutex::default(),
            answers: Mutex::default(),
            naive: Mutex::default(),
            journal: Journal::new(keeps_journal),
            handled: Mutex::default(),
            is_repaired: AtomicBool::new(false),
            deliveries: AtomicU64::new(0),
            transactions: Mutex::default(),
            write_units: Mutex::default(),
            calls: AtomicU64::new(0),
            transactions_sent: AtomicU64::new(0),
            failures: AtomicU64::new(0),
        }
    }

    /// Returns the milliseconds since the start.
    pub(crate) fn now(&self) -> u64 {
        millis(self.started.elapsed())
    }

    /// Returns the time on the clocks of the functions.
    pub(crate) fn time(&self) -> Timestamp {
        self.clock.now() + AHEAD
    }

    /// Returns the true time at these milliseconds since the start.
    pub(crate) fn time_at(&self, millis: u64) -> Timestamp {
        Timestamp::from_millisecond((self.epoch() + millis).try_into().unwrap()).unwrap()
    }

    /// Returns the epoch milliseconds at the start.
    pub(crate) fn epoch(&self) -> u64 {
        u64::try_from(self.time().as_millisecond()).unwrap() - self.now()
    }

    /// Returns how many days published outbox rows are kept.
    pub(crate) fn keep_days(&self) -> u16 {
        u16::from(self.plan.seed.is_multiple_of(3) && self.mutant.is_none_or(|mutant| mutant == Mutant::NoReceipts))
    }

    /// Returns whether the API puts heads. Otherwise, its rows are like those of oncebox 0.3 and of other languages.
    pub(crate) fn has_heads(&self) -> bool {
        self.mutant.map_or(self.plan.is_measured() || self.plan.seed % 5 != 4, |mutant| !mutant.replaces_relay())
    }

    /// Returns whether the shop runs, and is restored.
    pub(crate) fn has_shop(&self) -> bool {
        self.keep_days() > 0 && !self.plan.is_measured()
    }

    /// Returns whether billing and statement also count their effects in one item each, so that their events fold.
    pub(crate) fn has_totals(&self) -> bool {
        !self.plan.is_measured() && self.mutant.is_none() && self.plan.seed % 4 != 3
    }

    /// Returns whether the topics of orders and ledger are `fair`, and the producer names a tenant.
    pub(crate) fn has_tenants(&self) -> bool {
        !self.plan.is_measured() && self.mutant.is_none() && self.plan.seed % 5 < 3
    }

    /// Returns whether new outbox rows have `published_at` as NULL, as other languages write them.
    pub(crate) fn has_unset_fields(&self) -> bool {
        !self.plan.is_measured() && self.mutant.is_none() && self.plan.seed % 7 < 3
    }

    /// Returns whether orders also schedule and cancel timers.
    pub(crate) fn has_timers(&self) -> bool {
        !self.plan.is_measured() && self.mutant.is_none_or(Mutant::concerns_timers)
    }

    /// Returns the version of a function that starts now.
    pub(crate) fn version(&self) -> u32 {
        self.deployments.version(self.now())
    }

    /// Returns whether a consumer receives events. Two are enough to show the mistake of a naive part.
    pub(crate) fn is_subscribed(&self, subscriber: Subscriber) -> bool {
        let needed = [Subscriber::Archive, Subscriber::Status];
        let is_naive = |mutant: Mutant| {
            mutant.replaces_producer()
                || mutant.replaces_relay()
                || needed.iter().any(|one| mutant.replaces_consumer(*one))
        };
        needed.contains(&subscriber) || !self.mutant.is_some_and(is_naive)
    }

    pub(crate) fn queue(&self, subscriber: Subscriber) -> &Queue {
        &self.queues[&subscriber]
    }

    /// Returns how the next call to `target` fails, if it does.
    pub(crate) fn failure(&self, target: Target) -> Option<Failure> {
        let target = match target {
            Target::Consumer(Subscriber::Shop) => Target::Consumer(Subscriber::Billing),
            Target::Queue(Subscriber::Shop) => Target::Queue(Subscriber::Billing),
            other => other,
        };
        let second = self.started.elapsed().as_secs();
        let mut faults = self.plan.faults.iter().zip(&self.fault_randoms).filter(|(fault, random)| {
            fault.target == target && (fault.from..fault.until).contains(&second) && lock(random).f64() < fault.share
        });
        let (fault, _) = faults.next()?;
        self.failures.fetch_add(1, Ordering::Relaxed);
        Some(fault.failure)
    }

    /// Returns when `target` answers again, in milliseconds, if it refuses every call now.
    pub(crate) fn outage_until(&self, target: Target) -> Option<u64> {
        let second = self.now() / 1000;
        let is_outage = |fault: &&Fault| {
            fault.target == target && fault.failure == Failure::Refuses && (fault.from..fault.until).contains(&second)
        };
        self.plan.faults.iter().filter(is_outage).map(|fault| fault.until * 1000).max()
    }

    /// Adds a line to the journal, which is written only if the run is explained.
    pub(crate) fn note(&self, event: &str, subscriber: Option<Subscriber>, what: impl FnOnce() -> String) {
        self.journal.add(self.now(), event, subscriber, what);
    }
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("World")
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap()
}

/// Returns a random time in `millis`.
pub(crate) fn random(millis: Range<u64>) -> Duration {
    Duration::from_millis(fastrand::u64(millis))
}

/// Waits for a random time.
pub(crate) async fn pause(millis: Range<u64>) {
    tokio::time::sleep(random(millis)).await;
}
