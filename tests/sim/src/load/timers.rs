//! The function that fires timers, under load.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use oncebox::outbox::{Format, Outbox, Transaction};
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::measurement::{Measurement, Size, ratio, world};
use crate::events::{Fact, OrderExpired, Poison, number};
use crate::functions::{self, MAX_CLOCK_ERROR};
use crate::plan::Capacity;
use crate::world::{TIMERS, World, lock, millis};
use crate::{timer_audit, timers};

/// The end of a run's minute, after which the next run starts late. Every scenario has timers on both sides of it.
const GAP: u64 = 180_000;
/// Shards of the index.
const SHARDS: u64 = 16;
const TIMERS_IN_TRANSACTION: usize = 50;

/// Returns the 99th percentile of the seconds from due time to outbox, for timers that were set over two minutes ahead.
pub(super) async fn lateness(size: Size, per_second: u64) -> Measurement {
    let seconds = size.length((24_000 / per_second).clamp(40, 600), 40);
    let due: Vec<_> = (0..seconds * per_second).map(|timer| GAP - 20_000 + timer * 1000 / per_second).collect();
    fire(&due, |late| late[late.len() * 99 / 100] as f64 / 1000.0).await
}

/// Returns the timers per second from their common due time until the last one has fired.
pub(super) async fn rate(size: Size, timers: u64) -> Measurement {
    let timers = size.length(timers, 5_000);
    let due = vec![GAP - 5_000; timers as usize];
    fire(&due, |late| ratio(timers * 1000, late[late.len() - 1])).await
}

/// Compares the requests and index entries of a run beside timers that are not due with those of the same run alone.
pub(super) async fn reads(size: Size, not_due: u64) -> Measurement {
    let due: Vec<_> = (1..=100).map(|timer| timer * 500).collect();
    let (mut reads, mut errors) = (Vec::new(), 0);
    for others in [0, size.length(not_due, 10_000)] {
        let world = schedule(&due).await;
        // A run finds timers only through the index, so these need no rows. They are due from two minutes to a year from now.
        let later =
            |timer: u64| (timer % SHARDS, world.epoch() + 120_000 + timer * 30_000, timer.to_string(), String::new());
        lock(&world.due_index).entries.extend((0..others).map(later));
        sleep(Duration::from_secs(1)).await;
        functions::fire_timers(&world).await;
        errors += timer_audit::fired(&world).len().abs_diff(due.len());
        reads.push(world.calls.load(Ordering::Relaxed) + lock(&world.due_index).returned);
    }
    Measurement { figure: ratio(reads[1], reads[0]), calls_per_event: ratio(reads[1], due.len() as u64), errors }
}

/// Creates a world with a timer for each due time, in milliseconds since its start.
async fn schedule(due: &[u64]) -> Arc<World> {
    let world = world(Capacity { instances: 0, batch_size: 0 }, Vec::new());
    let outbox = Outbox::new(functions::without_network(&world), "outbox", "/sim").timers(TIMERS).format(Format::V10);
    let timers: Vec<_> = due.iter().enumerate().collect();
    for timers in timers.chunks(TIMERS_IN_TRANSACTION) {
        let transaction = timers.iter().fold(Transaction::new(), |transaction, (timer, due)| {
            let (name, account) = (format!("a{timer}-t{timer}"), format!("a{timer}"));
            let event = OrderExpired(Fact { name, account, cents: 1, poison: Poison::None });
            transaction.schedule("unpaid", world.time_at(**due), event)
        });
        outbox.commit(transaction).await.unwrap();
    }
    world
}

/// Fires timers on the usual schedule. `figure` gets the milliseconds by which they were late, in ascending order.
async fn fire(due: &[u64], figure: impl Fn(&[u64]) -> f64) -> Measurement {
    let world = schedule(due).await;
    spawn_local(timers::fire(Arc::clone(&world)));
    // Long enough for a hundred timers a second, and for the next run to fire one again.
    sleep(Duration::from_millis(due[due.len() - 1] + 10 * due.len() as u64 + 120_000)).await;
    let fired = timer_audit::fired(&world);
    let due_of = |event: &str| due[number(event) as usize];
    let in_time = fired.iter().filter(|fired| fired.at + millis(MAX_CLOCK_ERROR) >= due_of(&fired.event));
    let in_time: HashSet<_> = in_time.map(|fired| &fired.event).collect();
    let mut late: Vec<_> = fired.iter().map(|fired| fired.at.saturating_sub(due_of(&fired.event))).collect();
    late.sort_unstable();
    Measurement {
        figure: figure(&late),
        calls_per_event: ratio(world.calls.load(Ordering::Relaxed), due.len() as u64),
        errors: due.len().max(fired.len()) - in_time.len(),
    }
}
