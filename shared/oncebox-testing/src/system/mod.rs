//! Tests of a whole system.
//!
//! [`System`] describes the functions and repeats the test, once for each `order` and each crash. Every repetition gets
//! a new [`Run`], through which the test calls its `producers`. `topic` copies their events to the `queues`, and `platform`
//! invokes the consumers until the queues are empty. `turns` interleaves their requests, and `crate::invocation` records
//! these and injects the crash.

mod failure;
mod order;
mod platform;
mod producers;
mod queues;
mod redrive;
mod run;
mod setup;
#[cfg(test)]
mod slow_overlap_tests;
mod subscription;
#[cfg(test)]
mod tests;
mod topic;
mod turns;

use std::any::Any;
use std::fmt::Display;
use std::panic::{self, AssertUnwindSafe};
use std::rc::Rc;
use std::time::Duration;

use oncebox::consumer::Consumer;
use oncebox::dynamodb::find_unguarded_writer;
use oncebox::{Env, Function};

pub use self::run::Run;
pub use self::subscription::Subscription;

use self::order::Order;
use self::setup::{Deployment, Setup, starter};
use crate::invocation::Crash;
use crate::kit::{Given, Kit};

/// The timeout of every function, unless the test sets another. It leaves time for a call.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// Producers and consumers on one set of tables. [`Given::system`] creates it.
///
/// [`run`](Self::run) repeats a test with many orders of delivery. Every message arrives twice in each of them.
///
/// | Seed | Order |
/// |---|---|
/// | 0 | Messages arrive in the order in which they were sent, and then their copies. |
/// | 1 | The newest message arrives first. |
/// | 2 | All waiting messages arrive at the same time, and their handlers take turns at each request. |
/// | 3 to 99 | One message arrives as late as possible. By default, each message of the test has its turn. |
/// | 100 to 109, and from 150 | The order, the batches and the turns of the handlers are random. By default, the first ten run. |
/// | 110 to 149 | Each handler, and each route of a [race](Run::race), pauses after one of its first 20 requests, while others commit. By default, each request has its turn. |
#[derive(Debug)]
#[must_use = "the test starts with .run(…)"]
pub struct System {
    setup: Setup,
    seeds: Option<Vec<u64>>,
    crashes: bool,
}

impl Given {
    /// Starts the test of a whole system on these tables and settings.
    pub fn system(self) -> System {
        let setup = Setup { given: self.kit, consumers: Vec::new(), timeout: DEFAULT_TIMEOUT };
        System { setup, seeds: None, crashes: false }
    }
}

impl System {
    /// Adds a consumer with the function that its `main` passes to [`oncebox::run`]. It gets the same settings as in
    /// [`Given::function`], and is wired again for each run and after each crash.
    pub fn function<F: Function<M>, M>(
        self,
        wire: impl Fn(&'static Env) -> F + 'static,
        subscription: impl Into<Subscription>,
    ) -> Self {
        self.consumer(move |kit| kit.wire_consumer(&wire), subscription)
    }

    /// Adds a consumer that `build` creates from [`Kit::settings`] and [`Kit::database`]. It is built again for each run
    /// and after each crash.
    pub fn consumer<S: Clone + Send + Sync + 'static, E: Display>(
        mut self,
        build: impl Fn(&Kit) -> Result<Consumer<S>, E> + 'static,
        subscription: impl Into<Subscription>,
    ) -> Self {
        let mut subscription = subscription.into();
        subscription.is_fifo |= self.setup.given.is_fifo;
        self.setup.consumers.push(Rc::new(Deployment { start: starter(build), subscription }));
        self
    }

    /// Sets the timeout of every consumer function (default: 30 s). A queue delivers the messages of a crashed function
    /// again after six times as long.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.setup.timeout = timeout;
        self
    }

    /// Runs only the orders with these seeds, such as `[17]` to repeat a failure, or `0..1000` for a longer search.
    ///
    /// # Panics
    /// Panics if there is no seed, because the test would prove nothing.
    #[track_caller]
    pub fn seeds(self, seeds: impl IntoIterator<Item = u64>) -> Self {
        let seeds: Vec<u64> = seeds.into_iter().collect();
        assert!(!seeds.is_empty(), "the list of seeds is empty, so the test would not run");
        Self { seeds: Some(seeds), ..self }
    }

    /// Also repeats the test with one crash: before each request to DynamoDB, a provider or a queue, and after each has
    /// taken effect. The client of a crashed producer tries again, and a queue delivers its messages again.
    ///
    /// This happens in the orders 0 and 100, or in all that [`seeds`](Self::seeds) names.
    pub fn crash_at_every_request(self) -> Self {
        Self { crashes: true, ..self }
    }

    /// Runs `test` once for each order and each crash, always on new tables. Messages that are left at its end are
    /// delivered too.
    ///
    /// # Panics
    /// Panics at the start if a consumer subscribes to a type that another one handles, and neither handles nor ignores it.
    ///
    /// Panics with the seed and the history of the first run in which
    /// * `test` panics,
    /// * a mistake blocks a commit that [`Run::mistakes`] has not returned to the test, or a [strict](Given::strict) test has any report,
    /// * a message ends in quarantine that [`Run::quarantined`] has not returned to the test,
    /// * the name of a [provider](Kit::provider), a [setting](Given::setting) or a [subscribed type](Subscription::to) is mistyped,
    /// * one function declares a table with `guarded_by`, and one writes its rows without that, or
    /// * the queues never become empty.
    #[track_caller]
    pub fn run(&self, mut test: impl FnMut(&mut Run)) {
        self.run_all(&mut test);
    }

    /// With `dyn`, this is compiled once here, and not for each test of a user.
    #[track_caller]
    fn run_all(&self, test: &mut dyn FnMut(&mut Run)) {
        let mut seeds = self.seeds.clone().unwrap_or_else(|| vec![order::IN_ORDER]);
        let mut requests = Vec::new();
        while let Some(&seed) = seeds.get(requests.len()) {
            let run = self.run_once(seed, None, test);
            if self.seeds.is_none() && seed == order::IN_ORDER {
                seeds.extend(order::default_seeds(run.messages()));
            }
            // A request that one order refuses early can go further in another.
            if self.seeds.is_none() && (seed == order::IN_ORDER || run.has_race()) {
                let new = Vec::from_iter(order::paused_seeds(run.pauses()).filter(|seed| !seeds.contains(seed)));
                seeds.extend(new);
            }
            requests.push(run.requests());
        }
        let has_crashes = |seed| self.seeds.is_some() || [order::IN_ORDER, order::RANDOM.start].contains(&seed);
        for (seed, requests) in seeds.into_iter().zip(requests).filter(|(seed, _)| self.crashes && has_crashes(*seed)) {
            for request in 1..=requests {
                for is_after in [false, true] {
                    self.run_once(seed, Some(Crash { request, is_after }), test);
                }
            }
        }
    }

    #[track_caller]
    fn run_once(&self, seed: u64, crash: Option<Crash>, test: &mut dyn FnMut(&mut Run)) -> Run {
        match find_unguarded_writer(|| self.try_once(seed, crash, test)) {
            (_, Some(table)) => panic!(
                "one function declares table {table:?} with guarded_by, and one writes its rows without that, so a list can miss \
                 them. Declare the table once, and use that declaration in every function."
            ),
            (Err(problem), None) => panic!("{problem}"),
            (Ok(run), None) => run,
        }
    }

    /// Returns the run, or why it has failed.
    fn try_once(&self, seed: u64, crash: Option<Crash>, test: &mut dyn FnMut(&mut Run)) -> Result<Run, String> {
        // The library takes the random part of its delays from this generator.
        fastrand::seed(seed);
        let mut run = Run::start(&self.setup, Order::new(seed), crash)?;
        let result = panic::catch_unwind(AssertUnwindSafe(|| {
            test(&mut run);
            run.finish();
        }));
        if let Err(panic) = result {
            let crash = crash.map_or_else(String::new, |Crash { request, is_after }| {
                format!(", and a function crashes {} request {request}", if is_after { "after" } else { "before" })
            });
            let order = Order::new(seed);
            let order = if run.has_race() { order.describe_with_race() } else { order.to_string() };
            // The test's own assertion fails only because the stopped message was not applied.
            let mut problem = run.interruption().unwrap_or_else(|| message(panic.as_ref()).to_owned());
            // A mistyped name can be why the assertion fails.
            if let Some(mistyped) = run.mistyped_name().filter(|mistyped| *mistyped != problem) {
                problem = format!("{problem}\n{mistyped}");
            }
            return Err(format!(
                "{problem}\n\nThe test fails when {order}{crash}.\nTo run only this order, add .seeds([{seed}]).\n\n{}\n",
                run.report()
            ));
        }
        Ok(run)
    }
}

fn message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("the test panicked")
}
