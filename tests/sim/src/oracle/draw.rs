//! Draws a case from a seed. The handlers of this module read `unchecked`.
//!
//! Careful handlers stay within the limits that `docs/concurrency.md` states for guards:
//!
//! * They write or check every item that they read.
//! * They decide nothing else from an attribute with a floor.
//! * If they read a map or a flattened struct, they update each attribute that they look at, because it can be new.
//! * They add or delete the items of a list, or read them through an index, only if they first read and change a parent.
//! * They use the SDK for the items of a query only if that names the sort key.
//!
//! Each other [`Style`] leaves some of these limits.

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;

use super::SUBSCRIBER;
use super::case::{Case, Message, leaves_no_doubt};
use super::handler::{Branch, Edit, Method, Notice, OnFalse, Place, Read, Shape, Step, Task, Test, Write};
use super::mistakes::UNGUARDED_PUT;
use super::row::{Attributes, Field, Key, LINES_OF_ACCOUNT, RATE, Row, TABLES};
use crate::plan::{Capacity, Failure, Fault, Plan, Target};

/// Faults go on for this many seconds after the last message, so that they meet redeliveries too.
const FAULTS_AFTER: u64 = 90;
/// More attributes than a guard can have.
const WIDE: usize = 160;
/// Each event can add an attribute, and the guard of all must still fit.
const MAX_EVENTS: u64 = 100;

/// What the handlers of a case can do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    Careful,
    /// One instance lets the writers of an item take turns, so handlers can count and add attributes.
    OneInstance,
    /// The events of one message run one after the other, so handlers need no guard at all.
    OneMessage,
    /// Handlers on any number of instances make mistakes that the library must stop.
    Careless,
    /// The module `draw_conditions` has these handlers.
    Conditions,
    /// The module `draw_checked` has these.
    Checked,
}

impl Case {
    /// Draws careful handlers, 1 to 20 instances, items that are busy or not, copies of messages, and faults.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        Self::draw_in(Style::Careful, Rng::with_seed(seed), seed)
    }

    /// Draws handlers that rely on more than their guards.
    #[must_use]
    pub fn draw_careless(seed: u64) -> Self {
        let mut random = Rng::with_seed(!seed);
        let style = random.choice([Style::OneInstance, Style::OneMessage, Style::Careless]).unwrap();
        Self::draw_in(style, random, seed)
    }

    fn draw_in(style: Style, random: Rng, seed: u64) -> Self {
        let mut draw = Draw { random, style, has_parents: false, is_slow: false };
        draw.has_parents = draw.percent(40);
        // The end of an invocation could leave a request under way.
        draw.is_slow = !draw.is_alone() && draw.percent(20);
        let (accounts, millis) = (draw.one_of(&[1, 1, 2, 5, 30]), draw.one_of(&[0, 300, 3_000, 20_000]));
        let handlers: Vec<_> = (0..draw.random.usize(1..=3)).map(|_| draw.handler()).collect();
        let folds = draw.one_of(&[0, 50, 100, 100]);
        let has_wide_items = style == Style::Careless && draw.percent(10);
        Self {
            plan: draw.plan(seed, millis / 1000),
            items: draw.items(accounts, has_wide_items),
            messages: draw.messages(handlers.len(), accounts, millis),
            folding: draw.some_of(&TABLES, folds),
            allowed: if draw.is_alone() { vec![UNGUARDED_PUT] } else { Vec::new() },
            is_checked: false,
            has_parents: draw.has_parents,
            has_wide_items,
            ..Self::new(handlers, accounts)
        }
    }
}

pub(super) struct Draw {
    pub(super) random: Rng,
    pub(super) style: Style,
    pub(super) has_parents: bool,
    pub(super) is_slow: bool,
}

impl Draw {
    fn is_alone(&self) -> bool {
        matches!(self.style, Style::OneInstance | Style::OneMessage)
    }

    /// The SDK's put does not say what its key is, so it does not wait for its turn.
    pub(super) fn is_sdk(&mut self) -> bool {
        self.style != Style::OneInstance && self.percent(15)
    }

    pub(super) fn pause(&mut self) -> Duration {
        Duration::from_millis(if self.is_slow { self.one_of(&[0, 30, 200]) } else { 0 })
    }

    pub(super) fn one_of<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.random.usize(..all.len())]
    }

    pub(super) fn percent(&mut self, percent: u8) -> bool {
        self.random.u8(..100) < percent
    }

    pub(super) fn some_of<T: Copy>(&mut self, all: &[T], percent: u8) -> Vec<T> {
        all.iter().copied().filter(|_| self.percent(percent)).collect()
    }

    /// Returns one or two different fields.
    pub(super) fn fields(&mut self, all: &[Field]) -> Vec<Field> {
        let mut fields = vec![self.one_of(all), self.one_of(all)];
        fields.truncate(self.random.usize(1..=2));
        fields.dedup();
        fields
    }

    pub(super) fn plan(&mut self, seed: u64, seconds: u64) -> Plan {
        use Failure::{Crashes, Hangs, IsSlow, LosesAnswers, Refuses, Throttles};
        let mut failures =
            [Refuses, Throttles, Hangs, IsSlow, LosesAnswers].map(|one| (Target::DynamoDb, one)).to_vec();
        failures.extend([Throttles, LosesAnswers].map(|failure| (Target::HotItem, failure)));
        failures.extend([(Target::Consumer(SUBSCRIBER), Crashes), (Target::Queue(SUBSCRIBER), LosesAnswers)]);
        let share_of_failures = self.one_of(&[0, 20, 50]);
        let failures = self.some_of(&failures, share_of_failures);
        let fault = |(target, failure)| Fault {
            target,
            failure,
            from: 0,
            until: seconds + FAULTS_AFTER,
            share: self.one_of(&[0.01, 0.05, 0.25]),
        };
        let mut faults: Vec<Fault> = failures.into_iter().map(fault).collect();
        faults.retain(|fault| !self.is_alone() || leaves_no_doubt(fault));
        let is_fifo = self.percent(30);
        let batch_size = self.one_of(if is_fifo { &[1, 3, 10, 10] } else { &[1, 10, 10, 100] });
        let capacity = match self.style {
            Style::Careful | Style::Careless | Style::Conditions | Style::Checked => {
                Capacity { instances: self.one_of(&[1, 2, 3, 5, 20]), batch_size }
            }
            Style::OneInstance => Capacity { instances: 1, batch_size: batch_size.max(10) },
            Style::OneMessage => Capacity { instances: 1, batch_size: 1 },
        };
        Plan {
            seed,
            seconds,
            faults,
            capacity: Some(capacity),
            other_queues: Vec::from_iter(is_fifo.then_some(SUBSCRIBER)),
            batching_window: Duration::from_secs((!is_fifo && self.random.bool()).into()),
            ..Plan::default()
        }
    }

    /// Returns all lines and some of the other items, each with some of its attributes.
    pub(super) fn items(&mut self, accounts: u64, are_wide: bool) -> BTreeMap<Key, Attributes> {
        let others: Vec<Key> = (0..=accounts).map(Key::Account).chain([Key::Total]).collect();
        let lines = (1..=accounts).flat_map(|account| (0..LINES_OF_ACCOUNT).map(move |line| Key::Line(account, line)));
        let keys: Vec<Key> = self.some_of(&others, 60).into_iter().chain(lines).collect();
        let item = |key: Key| {
            let (mut row, mut item) = (Row::default(), key.attributes());
            for field in self.some_of(&Field::all(), 50) {
                row.change(field, 0, self.random.i64(0..12));
                item.insert(field.name(), row.value(field));
            }
            item.extend(self.random.bool().then(|| (RATE.0.to_owned(), RATE.1.into())));
            item.extend((0..WIDE).filter(|_| are_wide).map(|number| (format!("other_{number}"), true.into())));
            (key, item)
        };
        keys.into_iter().map(item).collect()
    }

    pub(super) fn messages(&mut self, handlers: usize, accounts: u64, millis: u64) -> Vec<Message> {
        let (events, groups) = (self.random.u64(10..=MAX_EVENTS), self.one_of(&[1, 4, 50]));
        let (several, copies, busy) = (self.one_of(&[0, 0, 20, 100]), self.one_of(&[0, 10, 50]), self.one_of(&[0, 60]));
        let several = if self.style == Style::OneMessage { 100 } else { several };
        let singles = (self.style == Style::Conditions).then(|| self.one_of(&[0, 0, 20]));
        let (mut messages, mut next) = (Vec::new(), 0);
        while next < events {
            let count = if self.percent(several) { self.random.u64(2..=12) } else { 1 };
            let task = |number| Task {
                number,
                handler: self.random.usize(..handlers),
                account: if self.percent(busy) { 1 } else { self.random.u64(1..=accounts) },
                amount: self.random.i64(1..=4),
                single: singles.is_some_and(|singles| self.percent(singles)).then(|| self.single()),
                call: None,
            };
            let tasks = (next..next + count).map(task).collect();
            let message = Message { tasks, group: self.random.u64(..groups), sent_at: next * millis / events };
            next += count;
            let copy = self.percent(copies).then(|| Message {
                sent_at: message.sent_at + self.one_of(&[0, 0, 10, 200, 5_000]),
                ..message.clone()
            });
            messages.extend([message].into_iter().chain(copy));
        }
        messages.sort_by_key(|message| message.sent_at);
        messages
    }

    fn handler(&mut self) -> Vec<Step> {
        let lines = self.one_of(&[Place::Line, Place::AllLines]);
        let mut places = [Place::Account, Place::OtherAccount, Place::Total, lines];
        // Most handlers begin with the event's account, so that different ones meet there.
        let first = usize::from(self.percent(60));
        self.random.shuffle(&mut places[first..]);
        let steps = self.one_of(&[1, 1, 2, 2, 3]);
        let needs_parent = self.has_parents && places[..steps].contains(&lines);
        let step = |(position, place): (usize, Place)| {
            let careless =
                if self.style != Style::Careful && self.percent(50) { self.careless_step(place) } else { None };
            // A refusal has no guard, so it must follow from one request.
            let can_refuse = position == 0 && !needs_parent;
            careless.unwrap_or_else(|| {
                if self.percent(25) { self.blind_step(place) } else { self.reading_step(place, can_refuse) }
            })
        };
        let mut steps: Vec<Step> = places.into_iter().enumerate().take(steps).map(step).collect();
        if needs_parent {
            let add = Write::Edit(vec![(Field::Count, Edit::Add)]);
            steps.insert(0, Step::parent(if self.percent(70) { add } else { Write::Put(vec![Field::Count]) }));
        }
        steps
    }

    fn blind_step(&mut self, place: Place) -> Step {
        let is_sdk = self.is_sdk();
        let write = match self.random.u8(..10) {
            0..2 if !is_sdk => self.take(&[]),
            0..6 => self.additions(&[]),
            _ => self.write(place, &[], is_sdk),
        };
        let then = Branch(write, self.notice());
        let otherwise = Branch(Write::Nothing, Notice::None);
        Step {
            place,
            read: None,
            looks_at: Vec::new(),
            test: Test::Always,
            then,
            otherwise,
            conditions: Vec::new(),
            on_false: OnFalse::Permanent,
            is_sdk,
            pause: self.pause(),
        }
    }

    fn reading_step(&mut self, place: Place, can_refuse: bool) -> Step {
        let method = self.method(place);
        let shapes = [Shape::Row, Shape::Row, Shape::Row, Shape::Numbers, Shape::Numbers, Shape::Status];
        let shape = match method {
            Method::Get => Shape::Map,
            _ if self.percent(20) => self.one_of(&[Shape::Map, Shape::Flat]),
            _ => self.one_of(&shapes),
        };
        let mut looks_at = self.fields(&shape.fields());
        let is_sdk = self.is_sdk();
        let below = Test::Below(self.one_of(&[1, 3, 30]));
        let test = if matches!(shape, Shape::Row | Shape::Numbers) && !is_sdk && self.percent(25) {
            looks_at.retain(|field| *field != Field::Stock);
            Test::HasStock
        } else {
            self.one_of(&[Test::Always, Test::Always, Test::Exists, below, Test::Even, Test::Even])
        };
        let must_not_put = method == Method::Index && self.style == Style::Careful;
        let [mut then, mut otherwise] = [(); 2].map(|()| match self.random.u8(..10) {
            _ if shape.sees_all() && self.style != Style::Careful && self.random.bool() => Write::Put(looks_at.clone()),
            _ if shape.sees_all() || must_not_put && !looks_at.is_empty() && self.random.bool() => {
                self.edits(&looks_at, is_sdk)
            }
            0 if method.guards() && self.style != Style::OneMessage => Write::Check,
            0 => Write::Nothing,
            4.. if must_not_put => Write::Delete,
            1..4 => self.additions(&looks_at),
            _ => self.write(place, &looks_at, is_sdk),
        });
        if test == Test::HasStock {
            then = self.take(&looks_at);
        }
        if can_refuse && place != Place::AllLines && self.percent(15) {
            otherwise = Write::Refuse;
        }
        let (then, otherwise) = (Branch(then, self.notice()), Branch(otherwise, self.notice()));
        Step {
            place,
            read: Some(Read { method, shape }),
            looks_at,
            test,
            then,
            otherwise,
            conditions: Vec::new(),
            on_false: OnFalse::Rerun,
            is_sdk,
            pause: self.pause(),
        }
    }

    fn method(&mut self, place: Place) -> Method {
        let needs_no_guard = self.style == Style::OneMessage;
        if place == Place::AllLines && (self.has_parents || needs_no_guard) && self.percent(60) {
            Method::Index
        } else if needs_no_guard && self.percent(50) {
            if place == Place::AllLines {
                Method::OwnReads
            } else {
                self.one_of(&[Method::Outbox, Method::OwnReads, Method::OwnClient])
            }
        } else {
            self.one_of(&[Method::GetItem, Method::GetItem, Method::Prefix, Method::Get])
        }
    }

    /// Returns a step whose guard does not cover what it relies on, or whose type writes a set as a list.
    fn careless_step(&mut self, place: Place) -> Option<Step> {
        let plain_fields = Vec::from_iter(Field::all().into_iter().filter(|field| *field != Field::Tags));
        let (fields, method) = (self.fields(&plain_fields), self.one_of(&[Method::GetItem, Method::Prefix]));
        let (read, looks_at, [then, otherwise]) = match place {
            Place::AllLines if self.style == Style::Careless => {
                let put = || Write::Put(fields.clone());
                (Read { method: Method::Index, shape: Shape::Row }, fields.clone(), [put(), put()])
            }
            Place::Line | Place::AllLines => return None,
            _ if self.percent(25) => {
                let [with_set, without] =
                    [Field::Tags, Field::Owner].map(|field| Write::PutRead(vec![Field::Count, field]));
                (Read { method, shape: Shape::Plain }, vec![Field::Count], [with_set, without])
            }
            _ => {
                let shape = self.one_of(&[Shape::Map, Shape::Flat]);
                let mut writes = [self.new_member(), self.new_member()];
                // No guard covers a new attribute that its handler does not write, so only handlers that take turns can decide by
                // those. The owner can be new too.
                let looks_at = match &mut writes {
                    _ if self.is_alone() => vec![Field::Members],
                    [Write::Edit(then), Write::Edit(otherwise)] => {
                        [then, otherwise].into_iter().for_each(|edits| edits.push((Field::Owner, Edit::Set)));
                        vec![Field::Owner]
                    }
                    _ => Vec::new(),
                };
                (Read { method, shape }, looks_at, writes)
            }
        };
        let test = self.one_of(&[Test::Always, Test::Below(3), Test::Even]);
        let (then, otherwise) = (Branch(then, self.notice()), Branch(otherwise, self.notice()));
        Some(Step {
            place,
            read: Some(read),
            looks_at,
            test,
            then,
            otherwise,
            conditions: Vec::new(),
            on_false: OnFalse::Rerun,
            is_sdk: false,
            pause: self.pause(),
        })
    }

    fn new_member(&mut self) -> Write {
        if self.percent(50) {
            Write::Edit(vec![(Field::Members, self.one_of(&[Edit::Add, Edit::Add, Edit::Set]))])
        } else {
            Write::PutBack
        }
    }

    /// Returns a write that mostly changes what the handler has looked at.
    pub(super) fn write(&mut self, place: Place, looks_at: &[Field], is_sdk: bool) -> Write {
        let fields =
            if looks_at.is_empty() || self.percent(30) { self.fields(&Field::all()) } else { looks_at.to_vec() };
        match self.random.u8(..10) {
            0..2 if !place.is_line() || self.has_parents => Write::Delete,
            0..6 => Write::Put(fields),
            _ if self.percent(20) => Write::Edit(fields.into_iter().map(|field| (field, Edit::Remove)).collect()),
            _ => self.edits(&fields, is_sdk),
        }
    }

    fn edits(&mut self, fields: &[Field], is_sdk: bool) -> Write {
        // The SDK cannot add to `NULL`.
        let is_number = |field: &Field| Field::NUMBERS.contains(field) || (*field == Field::Bonus && !is_sdk);
        let edit = |field: &Field| (*field, if is_number(field) && self.random.bool() { Edit::Add } else { Edit::Set });
        Write::Edit(fields.iter().map(edit).collect())
    }

    /// Returns a write that folds in every table.
    pub(super) fn additions(&mut self, looks_at: &[Field]) -> Write {
        let mut fields: Vec<Field> = looks_at.iter().copied().filter(|field| Field::NUMBERS.contains(field)).collect();
        if fields.is_empty() {
            fields = self.fields(&Field::NUMBERS);
        }
        Write::Edit(
            fields.into_iter().map(|field| (field, self.one_of(&[Edit::Add, Edit::Add, Edit::Subtract]))).collect(),
        )
    }

    pub(super) fn take(&mut self, looks_at: &[Field]) -> Write {
        let others = self.some_of(looks_at, 50).into_iter().map(|field| (field, Edit::Set));
        Write::Edit([(Field::Stock, Edit::Take)].into_iter().chain(others).collect())
    }

    pub(super) fn notice(&mut self) -> Notice {
        use Notice::{Cancel, Emit, None, Schedule, ScheduleIn};
        self.one_of(&[None, None, None, Emit, Emit, Emit, Schedule, ScheduleIn, Cancel])
    }
}
