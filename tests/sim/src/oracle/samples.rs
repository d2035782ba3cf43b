//! Cases that are written by hand, each for one race.

use std::time::Duration;

use serde_json::json;

use super::SUBSCRIBER;
use super::case::{Case, Message};
use super::handler::{Branch, Call, Edit, Method, Notice, OnFalse, Place, Read, Shape, Step, Task, Test, Write};
use super::mistakes::{READ_BEFORE_CALL, TOO_MANY, TOO_MANY_CHECKS, UNCHECKED_READ};
use super::row::{Field, Key};
use crate::plan::{Capacity, Plan};

impl Case {
    /// Each event reads a struct, adds 1 to a field, and puts it.
    #[must_use]
    pub fn counter(events: u64, capacity: Capacity) -> Self {
        let put = Branch(Write::Put(vec![Field::Count]), Notice::None);
        Self::of(vec![reading(Field::Count, Test::Always, put.clone(), put)], 1, events, capacity)
    }

    /// The same as [`counter`](Self::counter), with a handler that waits after its read. Each message has its own FIFO group.
    #[must_use]
    pub fn slow_counter(events: u64, capacity: Capacity, is_fifo: bool) -> Self {
        let mut case = Self::counter(events, capacity);
        case.handlers[0][0].pause = Duration::from_millis(20);
        case.plan.other_queues.extend(is_fifo.then_some(SUBSCRIBER));
        case.messages.iter_mut().zip(0..).for_each(|(message, group)| message.group = group);
        case
    }

    /// Each of an order's two events sets its flag, and emits if the other flag is set.
    #[must_use]
    pub fn waiting_for_two_events(orders: u64, capacity: Capacity) -> Self {
        let handler = |own, other| {
            let set = |notice| Branch(Write::Edit(vec![(own, Edit::Set)]), notice);
            reading(other, Test::Below(1), set(Notice::None), set(Notice::Emit))
        };
        let handlers = vec![handler(Field::IsPaid, Field::IsPacked), handler(Field::IsPacked, Field::IsPaid)];
        Self::of(handlers, orders, 2 * orders, capacity)
    }

    /// Each event reads a count. If that is below 3, it adds 1 and emits.
    #[must_use]
    pub fn at_most_three(events: u64, capacity: Capacity) -> Self {
        let add = Branch(Write::Edit(vec![(Field::Count, Edit::Add)]), Notice::Emit);
        let step = reading(Field::Count, Test::Below(3), add, Branch(Write::Nothing, Notice::None));
        Self::of(vec![step], 1, events, capacity)
    }

    /// Each event reads a flattened struct `unchecked`, adds an attribute of its own, and puts it.
    #[must_use]
    pub fn new_attributes(events: u64, capacity: Capacity) -> Self {
        let put = Branch(Write::PutBack, Notice::None);
        let read = Some(Read { method: Method::GetItem, shape: Shape::Flat });
        let step = Step { read, ..reading(Field::Members, Test::Always, put.clone(), put) };
        Self { is_checked: false, ..Self::of(vec![step], 1, events, capacity) }
    }

    /// Each event changes a parent, and lists two lines through an index, `unchecked`. If a count is below 3, it adds 1 and emits.
    #[must_use]
    pub fn at_most_three_in_an_index(events: u64, capacity: Capacity) -> Self {
        let mut case = Self { has_parents: true, is_checked: false, ..Self::at_most_three(events, capacity) };
        let steps = &mut case.handlers[0];
        (steps[0].place, steps[0].read) = (Place::AllLines, Some(Read { method: Method::Index, shape: Shape::Row }));
        steps.insert(0, Step::parent(Write::Edit(vec![(Field::Count, Edit::Add)])));
        case
    }

    /// The same as [`at_most_three`](Self::at_most_three), with all events in one message and with reads of an outbox.
    #[must_use]
    pub fn at_most_three_in_one_message(events: u64) -> Self {
        let mut case = Self::at_most_three(events, Capacity { instances: 1, batch_size: 1 });
        case.handlers[0][0].read = Some(Read { method: Method::Outbox, shape: Shape::Row });
        let tasks = case.messages.iter().flat_map(|message| message.tasks.clone()).collect();
        Self { messages: vec![Message { tasks, group: 0, sent_at: 0 }], ..case }
    }

    /// Each event reads a stock of 100, takes 1 with a floor, and emits what it has read.
    #[must_use]
    pub fn numbered_tickets(events: u64, capacity: Capacity) -> Self {
        let take = Branch(Write::Edit(vec![(Field::Stock, Edit::Take)]), Notice::Emit);
        let step = reading(Field::Stock, Test::HasStock, take, Branch(Write::Nothing, Notice::None));
        let (key, stock) = (Key::Account(1), (Field::Stock.name(), json!(100)));
        let items = [(key, key.attributes().into_iter().chain([stock]).collect())].into();
        Self { items, ..Self::of(vec![step], 1, events, capacity) }
    }

    /// Returns a case for each read that no commit can check, with the name of its mistake. Half of the events add to a count, and
    /// the others emit what they have read there. One of these halves must be stopped.
    #[must_use]
    pub fn with_each_mistake(events: u64, capacity: Capacity) -> Vec<(&'static str, Self)> {
        let watching = |place, method, shape| Self::watching(place, Read { method, shape }, events, capacity);
        let lists = [Method::WithoutParent, Method::Index, Method::Scan, Method::OwnReads];
        let lists = lists.map(|method| watching(Place::AllLines, method, Shape::Numbers));
        let items = [(Method::GetItem, Shape::Flat), (Method::Get, Shape::Map), (Method::Outbox, Shape::Map)];
        // The guard of such a read has all attributes but the new ones.
        let items = items.map(|(method, shape)| {
            let mut case = watching(Place::Account, method, shape);
            case.handlers[0][0].looks_at = vec![Field::Members];
            case.handlers[1][0].then.0 = Write::Edit(vec![(Field::Members, Edit::Add)]);
            case
        });

        let [mut calling, mut wide] = [(); 2].map(|()| watching(Place::Account, Method::GetItem, Shape::Numbers));
        let tasks = calling.messages.iter_mut().flat_map(|message| &mut message.tasks);
        tasks.filter(|task| task.handler == 0).for_each(|task| task.call = Some(Call::AfterReads));
        wide.handlers[0].insert(0, Step::settings(TOO_MANY));

        let others = [(READ_BEFORE_CALL, calling), (TOO_MANY_CHECKS, wide)];
        lists.into_iter().chain(items).map(|case| (UNCHECKED_READ, case)).chain(others).collect()
    }

    /// Half of the events add to a line and raise its parent, and the others emit what they have listed.
    #[must_use]
    pub fn watched_list(events: u64, capacity: Capacity, is_one_table: bool) -> Self {
        let read = Read { method: Method::Get, shape: Shape::Numbers };
        let mut case = Self::watching(Place::AllLines, read, events, capacity);
        let parent = if is_one_table { Place::Head } else { Place::Parent };
        case.handlers[1][1] = Step::raise(parent);
        Self { guarded_by: Some(parent), ..case }
    }

    fn watching(place: Place, read: Read, events: u64, capacity: Capacity) -> Self {
        let emit = Branch(Write::Nothing, Notice::Emit);
        let reader = reading(Field::Count, Test::Always, emit.clone(), emit);
        let reader = Step { place, read: Some(read), pause: Duration::from_millis(30), ..reader };
        let mut case = Self::of(vec![reader, Step::adding(place, Field::Count)], 1, events, capacity);
        case.items.insert(Key::Account(1), Key::Account(1).attributes());
        if place == Place::AllLines {
            case.handlers[1].push(Step::raise(Place::Parent));
            case.guarded_by = Some(Place::Parent);
        }
        case
    }

    /// Returns a case without faults in which all events arrive at once, and the handlers take turns.
    fn of(steps: Vec<Step>, accounts: u64, events: u64, capacity: Capacity) -> Self {
        let message = |number: u64| {
            let (round, handler) = (number / steps.len() as u64, number as usize % steps.len());
            let task = Task { number, handler, account: 1 + round % accounts, amount: 1, single: None, call: None };
            Message { tasks: vec![task], group: 0, sent_at: 0 }
        };
        Self {
            plan: Plan { capacity: Some(capacity), ..Plan::default() },
            messages: (0..events).map(message).collect(),
            ..Self::new(steps.iter().map(|step| vec![step.clone()]).collect(), accounts)
        }
    }
}

impl Step {
    /// Returns a step that reads the count of the parent, which `write` must increase.
    pub(super) fn parent(write: Write) -> Self {
        let write = Branch(write, Notice::None);
        Self { place: Place::Parent, ..reading(Field::Count, Test::Always, write.clone(), write) }
    }

    /// Returns a step that raises the number of `guarded_by`.
    pub(super) fn raise(parent: Place) -> Self {
        Self::adding(parent, Field::Changes)
    }

    /// Returns a step that only reads so many items.
    pub(super) fn settings(count: u64) -> Self {
        let nothing = Branch(Write::Nothing, Notice::None);
        Self { place: Place::Settings(count), ..reading(Field::Count, Test::Always, nothing.clone(), nothing) }
    }

    fn adding(place: Place, field: Field) -> Self {
        let add = Branch(Write::Edit(vec![(field, Edit::Add)]), Notice::None);
        Self { place, read: None, looks_at: Vec::new(), ..reading(field, Test::Always, add.clone(), add) }
    }
}

fn reading(field: Field, test: Test, then: Branch, otherwise: Branch) -> Step {
    let read = Some(Read { method: Method::GetItem, shape: Shape::Row });
    Step {
        place: Place::Account,
        read,
        looks_at: vec![field],
        test,
        then,
        otherwise,
        conditions: Vec::new(),
        on_false: OnFalse::Rerun,
        is_sdk: false,
        pause: Duration::ZERO,
    }
}
