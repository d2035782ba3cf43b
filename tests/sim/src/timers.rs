//! The timers of the accounts: the code that schedules and cancels them, the schedule that fires them, and an operator.

use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::{Put, TransactWriteItem};
use jiff::Timestamp;
use oncebox::effect::Effects;
use oncebox::operations::Timers;
use oncebox::outbox::Transaction;
use oncebox::time::Deadline;
use oncebox_testing::{item, number, text};
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::events::{self, Fact, OrderExpired, Poison, fact};
use crate::functions::{self, FIRING_TIMEOUT};
use crate::lambda::run;
use crate::mutants::Mutant;
use crate::plan::Target;
use crate::streams::SWEEP_INTERVAL;
use crate::world::{TIMER_COMMANDS, TIMERS, World, lock, millis, pause, random};

/// The orders of an account share so few timers that they often replace and cancel each other's.
const TIMERS_OF_ACCOUNT: u8 = 3;
/// For how long after the last fault timers can be due, and the operator works, in milliseconds.
const AFTERMATH: u64 = 150_000;
/// The delay of a timer that must still wait at the end.
pub(crate) const DISTANT: Duration = Duration::from_hours(200 * 24);
/// How late every second run starts. This is an assumption about EventBridge and cold starts.
const LATE_START: Duration = Duration::from_secs(5);

/// Who changes a timer for an order.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Sender {
    Api,
    Billing,
    Payment,
}

/// The scheduling or the cancelling of a timer.
pub(crate) struct Command {
    /// Is committed with it, and tells the audit what the timer should be.
    record: Put,
    timer: String,
    fact: Fact,
    due: Option<Timestamp>,
}

/// What an operator has done with a scheduling.
pub(crate) struct Intervention {
    pub(crate) event: String,
    /// Otherwise, the operator fires it.
    pub(crate) is_cancel: bool,
    /// Milliseconds since the start.
    pub(crate) at: u64,
    /// The library's answer, if it has given one.
    pub(crate) is_done: Option<bool>,
}

macro_rules! add_to {
    ($name:ident, $writes:ty) => {
        pub(crate) fn $name(writes: $writes, Self { record, timer, fact, due }: Self) -> $writes {
            let writes = writes.write(TransactWriteItem::builder().put(record).build());
            match due {
                Some(due) => writes.schedule(timer, due, OrderExpired(fact)),
                None => writes.cancel::<OrderExpired>(fact.account, timer),
            }
        }
    };
}

impl Command {
    /// Draws what `sender` does with a timer for an order, if anything. Version 1 never cancels.
    pub(crate) fn draw(world: &World, sender: Sender, version: u32, order: &Fact) -> Option<Self> {
        if !world.has_timers() {
            return None;
        }
        let now = world.now();
        let latest = (world.plan.end() * 1000 + AFTERMATH).max(now);
        let between_orders = world.plan.seconds * 1000 / world.plan.orders;
        let due = match fastrand::u8(..16) {
            0 => Some(now.saturating_sub(fastrand::u64(..10_000))),
            1 => Some(now + millis(DISTANT)),
            2..5 => Some(latest.min(now + fastrand::u64(..3_000))),
            5..8 => Some(latest.min(now + fastrand::u64(..AFTERMATH.max(4 * between_orders)))),
            8..10 if version > 1 => None,
            _ => return None,
        };
        let name = format!("{}-t{}", order.account, 3 * events::number(&order.name) + sender as u64);
        let timer = fastrand::u8(..TIMERS_OF_ACCOUNT).to_string();
        let mut record = item([
            ("id", text(&name)),
            ("timer", text(format!("{}/{timer}", order.account))),
            ("cents", number(order.cents)),
        ]);
        record.extend(due.map(|due| ("due".to_owned(), number(due))));
        Some(Self {
            record: Put::builder().table_name(TIMER_COMMANDS).set_item(Some(record)).build().unwrap(),
            timer: if world.mutant == Some(Mutant::NewTimerEachTime) { name.clone() } else { timer },
            fact: Fact { name, poison: Poison::None, ..order.clone() },
            due: due.map(|due| world.time_at(due)),
        })
    }

    add_to!(add_to_effects, Effects);
    add_to!(add_to_transaction, Transaction);
}

/// Starts a run every minute, whether or not the last one has ended.
pub(crate) async fn fire(world: Arc<World>) {
    let is_rare = || !world.plan.is_measured() && fastrand::u8(..10) == 0;
    for delay in [Duration::ZERO, LATE_START].into_iter().cycle() {
        // Lambda can invoke a function twice, and a process can stop while it waits for a timer.
        for _ in 0..=u8::from(is_rare()) {
            let life = if is_rare() { random(0..millis(SWEEP_INTERVAL)) } else { FIRING_TIMEOUT };
            let world = Arc::clone(&world);
            spawn_local(async move {
                sleep(delay).await;
                run(&world, Target::Sweeper, life, functions::fire_timers(&world)).await;
            });
        }
        sleep(SWEEP_INTERVAL).await;
    }
}

/// Lists the timers now and then, thinks about one, and fires or cancels it.
pub(crate) async fn intervene(world: Arc<World>) {
    let end = world.plan.seconds * 1000 + AFTERMATH;
    let database = functions::database(&world);
    let timers = Timers::new(database.clone(), TIMERS);
    while world.now() < end {
        pause(0..end / 5).await;
        let Some(timer) = timers.list(None, 20).await.ok().and_then(|page| fastrand::choice(page.timers)) else {
            continue;
        };
        // The audit expects every beat at its time.
        if timer.event_type == "Beat" {
            continue;
        }
        pause(0..10_000).await;
        let (event, is_cancel) = (fact(&timer.body).unwrap().name, fastrand::bool());
        world.note(&event, None, || format!("an operator {} the timer", if is_cancel { "cancels" } else { "fires" }));
        lock(&world.interventions).push(Intervention { event, is_cancel, at: world.now(), is_done: None });
        let deadline = Deadline::after(database.now(), Duration::from_secs(30));
        let result =
            if is_cancel { timers.cancel(&timer, deadline).await } else { timers.fire_now(&timer, deadline).await };
        lock(&world.interventions).last_mut().unwrap().is_done = result.ok();
    }
}
