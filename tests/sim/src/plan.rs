//! What happens in a run. It is plain data, so that a failing plan can be made smaller.

use std::collections::hash_map::DefaultHasher;
use std::fmt;
use std::hash::{Hash, Hasher};

use crate::topology::{Subscriber, Topic};

/// The orders and the faults of a run.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Plan {
    /// Decides everything that the other fields leave open, such as latencies.
    pub seed: u64,
    /// Each account places its orders one after the other.
    pub accounts: u64,
    /// Orders of each account.
    pub orders: u64,
    /// The time in which the orders are placed, in seconds.
    pub seconds: u64,
    /// Whether some orders kill the process of a consumer.
    pub has_deadly_orders: bool,
    /// Whether each event stands for 200 real ones, so that services handle fewer.
    pub is_scaled: bool,
    /// Whether the first accounts place up to four times the orders of the others.
    pub is_skewed: bool,
    /// The consumers that have a FIFO queue instead of their standard queue, or the other way round.
    pub other_queues: Vec<Subscriber>,
    /// Whether the route of the orders has a second destination, [`Topic::Mails`].
    pub has_mail_topic: bool,
    /// Replaces the usual settings of the consumers, which then have standard queues, except for `other_queues`.
    pub capacity: Option<Capacity>,
    /// Whether all processes of a consumer take turns, although fewer would be enough.
    pub uses_all_instances: bool,
    /// Whether the statement has the handlers of `examples/auction`.
    pub is_auction: bool,
    /// After how many seconds Lambda replaces a process.
    pub process_lifetime: Option<u64>,
    /// Whether calls have no circuit breaker.
    pub is_breaker_off: bool,
    /// The limit of calls that a process starts in a second.
    pub calls_per_second: Option<f64>,
    /// How long a consumer with a `capacity` waits for a full batch.
    pub batching_window: std::time::Duration,
    /// Replaces the handler of [`Subscriber::Statement`].
    pub writes: Option<crate::busy_handlers::Writes>,
    /// What goes wrong.
    pub faults: Vec<Fault>,
}

/// How many messages a consumer receives at the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capacity {
    /// Its processes.
    pub instances: u64,
    /// The largest batch.
    pub batch_size: usize,
}

/// A failure of a service during a time.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Fault {
    /// What fails.
    pub target: Target,
    /// How it fails.
    pub failure: Failure,
    /// The beginning, in seconds.
    pub from: u64,
    /// The end, in seconds.
    pub until: u64,
    /// The share of the calls that fail: 1.0 is an outage.
    pub share: f64,
}

/// What can fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// Every request to DynamoDB.
    DynamoDb,
    /// Writes to the items of the first account.
    HotItem,
    /// Requests to a topic, and the copies that it sends to its queues.
    Topic(Topic),
    /// Deliveries from a topic to a queue, and requests of its consumer to the queue.
    Queue(Subscriber),
    /// The HTTP provider.
    Provider,
    /// The API that places orders.
    Api,
    /// The relays.
    Relay,
    /// The sweeper, and the function that fires timers.
    Sweeper,
    /// A consumer function.
    Consumer(Subscriber),
}

/// How a call fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// It is not carried out, and the caller gets an error that does not say so.
    Refuses,
    /// It is not carried out, because the service has too much to do.
    Throttles,
    /// DynamoDB does not carry it out, because its signature has expired.
    ExpiresSignatures,
    /// It is not carried out, and there is no answer.
    Hangs,
    /// It takes seconds.
    IsSlow,
    /// It is carried out, but the answer is lost.
    LosesAnswers,
    /// A message is delivered twice.
    Repeats,
    /// The process stops at a random moment.
    Crashes,
}

impl Plan {
    /// Draws a plan whose orders arrive within a second or over hours, with faults that last from seconds to hours.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        let seconds = spread(&mut random, 1, 7_200);
        let mut plan = Self::with_noise(&mut random, seed, seconds);
        (plan.is_skewed, plan.has_mail_topic) = (random.bool(), random.bool());
        // The effects of the statement need the order of their queue.
        let can_change = Subscriber::ALL.into_iter().filter(|subscriber| *subscriber != Subscriber::Statement);
        plan.other_queues = can_change.filter(|_| random.u8(..3) == 0).collect();
        for _ in 0..random.usize(0..=3) {
            let (target, failure) = incident(&mut random);
            let from = random.u64(0..seconds);
            let until = from + spread(&mut random, 5, 10_800);
            let share = if random.bool() { 1.0 } else { random.f64() };
            plan.faults.push(Fault { target, failure, from, until, share });
        }
        plan.uses_all_instances = random.bool();
        plan.process_lifetime = random.bool().then(|| spread(&mut random, 60, 7_200));
        plan.calls_per_second = (random.u8(..4) == 0).then(|| 0.5 + 10.0 * random.f64());
        plan
    }

    /// Draws a plan in which single calls fail, but no service is down.
    #[must_use]
    pub fn without_outages(seed: u64) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        let seconds = spread(&mut random, 60, 1_800);
        Self::with_noise(&mut random, seed, seconds)
    }

    fn with_noise(random: &mut fastrand::Rng, seed: u64, seconds: u64) -> Self {
        let noise = noise().into_iter().filter(|_| random.bool()).collect::<Vec<_>>();
        let mut fault = |(target, failure)| Fault {
            target,
            failure,
            from: 0,
            until: seconds + 60,
            share: 0.002 * 50_f64.powf(random.f64()),
        };
        let faults = noise.into_iter().map(&mut fault).collect();
        let (accounts, orders) = (random.u64(2..=16), random.u64(5..=40));
        Self { seed, accounts, orders, seconds, faults, ..Self::default() }
    }

    /// Returns how many orders an account places. Accounts count from 1.
    pub(crate) fn orders_of(&self, account: u64) -> u64 {
        if self.is_skewed { self.orders * 4 / account.min(4) } else { self.orders }
    }

    /// Returns whether a consumer has a FIFO queue.
    pub(crate) fn is_fifo(&self, subscriber: Subscriber) -> bool {
        (self.capacity.is_none() && subscriber.topic().is_fifo()) != self.other_queues.contains(&subscriber)
    }

    /// Returns the topic that fills a consumer's queue.
    pub(crate) fn subscription(&self, subscriber: Subscriber) -> Topic {
        if self.has_mail_topic && subscriber == Subscriber::Mail { Topic::Mails } else { subscriber.topic() }
    }

    /// Returns whether the delays of the run are measured, so that nothing but its faults may cause them.
    pub(crate) fn is_measured(&self) -> bool {
        self.is_scaled || self.has_deadly_orders || self.capacity.is_some()
    }

    /// Returns when the last fault has ended and the last order was due, in seconds.
    pub(crate) fn end(&self) -> u64 {
        self.faults.iter().map(|fault| fault.until).max().unwrap_or_default().max(self.seconds)
    }
}

/// Returns a number whose order of magnitude is random.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, clippy::cast_precision_loss, reason = "seconds")]
fn spread(random: &mut fastrand::Rng, min: u64, max: u64) -> u64 {
    (min as f64 * (max as f64 / min as f64).powf(random.f64())) as u64
}

/// Failures of single calls, which happen on every day.
fn noise() -> Vec<(Target, Failure)> {
    use Failure::{Crashes, IsSlow, LosesAnswers, Refuses, Repeats, Throttles};
    let mut noise = vec![(Target::Api, Crashes), (Target::Relay, Crashes), (Target::Sweeper, Crashes)];
    noise.extend([Refuses, Throttles, IsSlow, LosesAnswers].map(|failure| (Target::DynamoDb, failure)));
    noise.extend([Refuses, Throttles, IsSlow, LosesAnswers].map(|failure| (Target::Provider, failure)));
    for topic in Topic::ALL {
        noise.extend([Refuses, Throttles, LosesAnswers, Repeats].map(|failure| (Target::Topic(topic), failure)));
    }
    for subscriber in Subscriber::ALL {
        noise.extend([Crashes, IsSlow].map(|failure| (Target::Consumer(subscriber), failure)));
        noise.push((Target::Queue(subscriber), LosesAnswers));
    }
    noise
}

/// Draws a failure that can last for hours.
fn incident(random: &mut fastrand::Rng) -> (Target, Failure) {
    use Failure::{Crashes, Hangs, IsSlow, Refuses, Throttles};
    let subscriber = Subscriber::ALL[random.usize(..Subscriber::ALL.len())];
    let topic = Topic::ALL[random.usize(..Topic::ALL.len())];
    let targets = [
        (Target::DynamoDb, vec![Refuses, Throttles, Hangs, IsSlow]),
        (Target::HotItem, vec![Throttles, Hangs, IsSlow]),
        (Target::Provider, vec![Refuses, Throttles, Hangs, IsSlow]),
        (Target::Topic(topic), vec![Refuses, Throttles, Hangs, IsSlow]),
        (Target::Queue(subscriber), vec![Refuses, Hangs, IsSlow]),
        (Target::Consumer(subscriber), vec![Refuses, Throttles, IsSlow, Crashes]),
        (Target::Relay, vec![Throttles, Crashes]),
        (Target::Sweeper, vec![Throttles, Crashes]),
    ];
    let (target, failures) = &targets[random.usize(..targets.len())];
    (*target, failures[random.usize(..failures.len())])
}

impl Fault {
    /// Returns a number that differs between faults.
    pub(crate) fn number(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.to_string().hash(&mut hasher);
        hasher.finish()
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { target, failure, from, until, share } = self;
        write!(f, "{target:?} {failure:?} for {:.1} % of the calls, from second {from} to {until}", share * 100.0)
    }
}
