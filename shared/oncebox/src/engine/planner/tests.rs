//! The planner is a function of its inputs, so these tests play handlers and DynamoDB, without a runtime.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::{Put, TransactWriteItem};
use tokio::time::Instant;

use super::commit::PendingCommit;
use super::explain::Failure;
use super::lanes::Id;
use super::state::{ClosedGroup, LaterRounds, Order, Planner, Reply};
use crate::dynamodb::database::pace::{Lane, Pace, Traffic};
use crate::dynamodb::guard::{Copies, Seen, Sighting, Sources, View};
use crate::dynamodb::store::attributes::{Attributes, number, string, strings};
use crate::dynamodb::store::{CancelCode, CancelReason, Item, ItemId, WriteError};
use crate::dynamodb::table::{Action, Actions, Intent, Table, Write};

/// An event starts no pause that would end after 10 seconds, and a pause takes up to 750 ms.
const END_OF_PATIENCE: RangeInclusive<Duration> = Duration::from_millis(9_250)..=Duration::from_secs(10);

/// Events whose handlers read the number `n` of one item, and put `n + 1`.
struct Counters {
    table: Table,
    planner: Planner,
    pace: Pace,
    now: Instant,
    sources: Sources,
    /// The committed number. `answer` does not change it, so a test sets it before handlers read again.
    stored: u32,
    /// The events that have ended, and whether they were committed.
    ended: Vec<(Id, bool)>,
}

type FailureAt = fn(Vec<usize>) -> Failure;

fn counter(n: u32) -> Item {
    [("id".to_owned(), string("a")), ("n".to_owned(), number(n))].into()
}

impl Counters {
    fn start(events: usize) -> Self {
        Self::start_on(Table::new("counters", ["id"]).folding(), events)
    }

    fn start_on(table: Table, events: usize) -> Self {
        let (planner, pace, sources, ended) = Default::default();
        let mut counters = Self { table, planner, pace, now: Instant::now(), sources, stored: 0, ended };
        (0..events).for_each(|id| counters.run(id, None));
        counters
    }

    fn run(&mut self, id: Id, copies: Option<Copies>) {
        let key = strings([("id", "a")]);
        let item_id = ItemId::new("counters", &key);
        let item = copies.map_or(Arc::new(counter(self.stored)), |copies| copies[&item_id].clone().unwrap());
        let write = self.table.put(counter(item.number::<u32>("n").unwrap() + 1));
        let sighting = Sighting {
            table: "counters".into(),
            key: key.into(),
            id: item_id,
            item: Some(item),
            view: View::All,
            type_name: || "",
            parses: None,
            number: None,
            listed: None,
            is_received: true,
            is_in_receipt: true,
            is_checked: false,
            checked_table: None,
        };
        self.submit(id, write, Seen { sightings: vec![sighting].into(), ..Seen::default() }, Duration::from_secs(60));
    }

    fn submit(&mut self, id: Id, write: Write, seen: Seen, time: Duration) {
        let mut writes = Actions::default();
        writes.push(Action::Typed(write));
        let (writes, mut intents) = writes.build(&seen).unwrap();
        let inbox = Put::builder().table_name("inbox").item("pk", number(id)).build().unwrap();
        let mut actions = [vec![TransactWriteItem::builder().put(inbox).build()], writes].concat();
        Intent::protect(&mut intents, &mut actions, 1, &seen).unwrap();
        let mut commit = PendingCommit::of_effects(actions, intents, |_| None, seen, &id.to_string());
        commit.sources = self.sources;
        self.planner.submit(id, commit, self.planner.tick, self.now + time);
    }

    /// Answers every transaction with a failure of the item. Returns how many there were, and how long that took.
    fn fail_to_the_end(&mut self, failure: FailureAt) -> (usize, Duration) {
        let (start, mut count) = (self.now, 0);
        while let Some(closed) = self.next_transaction() {
            let item = closed.group.actions().unwrap().len() - 1;
            self.planner.sent(closed, Err(failure(vec![item])), &mut self.pace, self.now);
            count += 1;
        }
        (count, self.now - start)
    }

    /// Follows the planner's orders until it sends a transaction, or has nothing to do.
    fn next_transaction(&mut self) -> Option<ClosedGroup> {
        loop {
            self.planner.plan(&mut self.pace, self.now);
            let mut transaction = None;
            let orders = std::mem::take(&mut self.planner.orders);
            if orders.is_empty() {
                self.now = self.planner.wake_at?;
            }
            for order in orders {
                match order {
                    Order::Reply(id, Reply::Run(copies)) => self.run(id, copies),
                    Order::Send(closed) => transaction = Some(closed),
                    Order::Reply(id, Reply::Finish { result, .. }) => {
                        self.ended.push((id, result.is_ok()));
                        self.planner.leave(id);
                    }
                    Order::StartNext(_) => panic!("no message has several events"),
                }
            }
            if transaction.is_some() {
                return transaction;
            }
        }
    }

    /// Answers the next transaction, and returns its members, the number that its guard expects, and the one that it puts.
    fn answer(&mut self, response: Result<(), Failure>) -> (Vec<Id>, u32, u32) {
        let closed = self.next_transaction().unwrap();
        let members = closed.group.members.iter().map(|member| member.id).collect();
        let put = closed.group.actions().unwrap().pop().unwrap().put.unwrap();
        let guard = put.expression_attribute_values.unwrap().into_values().next().unwrap();
        self.planner.sent(closed, response, &mut self.pace, self.now);
        (members, guard.as_n().unwrap().parse().unwrap(), put.item.number("n").unwrap())
    }
}

/// Cancels a transaction with this many actions, because of the condition at `position`.
fn false_condition(actions: usize, position: usize, item: Item) -> Result<(), Failure> {
    let mut reasons = vec![CancelReason::new(CancelCode::None); actions];
    reasons[position] = CancelReason { code: CancelCode::ConditionalCheckFailed, item: Some(item) };
    Err(Failure::Failed(WriteError::Cancelled(reasons)))
}

#[test]
fn the_net_write_has_the_last_value_and_its_guard_the_first() {
    let mut counters = Counters::start(3);
    assert_eq!(counters.answer(Ok(())), (vec![0, 1, 2], 0, 3));
    assert!(counters.next_transaction().is_none());
    assert_eq!(counters.ended, [(0, true), (1, true), (2, true)]);
}

#[test]
fn after_a_false_guard_or_a_conflict_the_group_starts_from_a_new_read() {
    for (failure, pauses) in [(false_condition(4, 3, counter(10)), false), (Err(Failure::Busy(vec![3])), true)] {
        let mut counters = Counters::start(3);
        let start = counters.now;
        counters.stored = 10;
        counters.answer(failure);
        assert_eq!(counters.answer(Ok(())), (vec![0, 1, 2], 10, 13));
        assert_eq!((counters.now > start, counters.ended.len()), (pauses, 0));
    }
}

#[test]
fn a_duplicate_invalidates_the_members_after_it() {
    let mut counters = Counters::start(4);
    counters.answer(false_condition(5, 1, Item::new()));
    assert_eq!(counters.answer(Ok(())), (vec![0, 2, 3], 0, 3));
    assert_eq!(counters.ended, [(1, false)]);
}

#[test]
fn a_rejected_transaction_is_halved_until_its_cause_is_alone() {
    let rejected = || Err(Failure::Failed(WriteError::Rejected { code: String::new(), source: "invalid".into() }));
    let mut counters = Counters::start(4);
    assert_eq!([(); 3].map(|()| counters.answer(rejected()).0), [vec![0, 1, 2, 3], vec![0, 1], vec![0]]);
    counters.next_transaction();
    assert_eq!(counters.ended, [(0, false)]);
}

#[test]
fn an_addition_that_keeps_losing_is_given_up_when_its_patience_ends() {
    for seed in 0..100 {
        fastrand::seed(seed);
        let mut counters = Counters::start(0);
        counters.submit(0, counters.table.item("a").add("n", 1), Seen::default(), Duration::from_secs(60));
        let (_, time) = counters.fail_to_the_end(Failure::Busy);
        assert_eq!(counters.ended, [(0, false)]);
        assert!(END_OF_PATIENCE.contains(&time), "seed {seed}: {time:?}");
    }
}

#[test]
fn a_handler_that_reads_and_keeps_losing_is_given_up_after_25_runs_or_when_its_patience_ends() {
    for seed in 0..100 {
        fastrand::seed(seed);
        let mut counters = Counters::start(1);
        let (runs, time) = counters.fail_to_the_end(Failure::Busy);
        assert_eq!(counters.ended, [(0, false)]);
        // The pauses are random, so either limit can come first.
        assert!(runs <= 25 && time <= *END_OF_PATIENCE.end(), "seed {seed}: {runs} runs in {time:?}");
        assert!(runs == 25 || END_OF_PATIENCE.contains(&time), "seed {seed}: {runs} runs in {time:?}");
    }
}

#[test]
fn a_slow_handler_leaves_its_time_to_the_first_deliveries_behind_it() {
    for later_rounds in [LaterRounds::FirstDeliveries, LaterRounds::Redeliveries, LaterRounds::None] {
        let mut counters = Counters::start(0);
        (counters.sources, counters.planner.later_rounds) = (Sources::Unknown, later_rounds);
        counters.run(0, None);
        let gives_way = counters.fail_to_the_end(Failure::Busy).1 < Duration::from_secs(1);
        assert_eq!(gives_way, later_rounds == LaterRounds::FirstDeliveries);
    }
}

#[test]
fn an_addition_hurries_before_its_deadline_only_if_slow_handlers_occupy_its_item() {
    let (busy, throttled): (FailureAt, FailureAt) = (Failure::Busy, Failure::Throttled);
    for (has_losers, failure, hurries) in [(true, busy, true), (false, busy, false), (true, throttled, false)] {
        fastrand::seed(1);
        let mut counters = Counters::start(0);
        let losers = Lane::of(&ItemId::new("counters", &strings([("id", "a")]))).of_losers();
        counters.pace.conflict(&Vec::from_iter(has_losers.then_some(losers)), counters.now);
        counters.submit(0, counters.table.item("a").add("n", 1), Seen::default(), Duration::from_secs(5));
        assert_eq!(counters.fail_to_the_end(failure).0 > 30, hurries);
    }
}

#[test]
fn a_long_line_returns_to_the_queue_only_if_other_events_wait_there() {
    for (is_behind, solo, committed) in [(false, 20, 20), (true, 0, 20), (true, 20, 2)] {
        let mut counters = Counters::start_on(Table::new("counters", ["id"]), 20);
        counters.planner.traffic = Traffic { is_behind, submitted: 20 + solo, solo };
        while let Some(closed) = counters.next_transaction() {
            counters.now += Duration::from_millis(15);
            counters.planner.sent(closed, Ok(()), &mut counters.pace, counters.now);
        }
        assert_eq!(counters.ended.len(), 20);
        assert_eq!(counters.ended.iter().filter(|(_, is_committed)| *is_committed).count(), committed);
    }
}
