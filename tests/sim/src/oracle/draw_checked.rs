//! Draws handlers and routes with the default settings.
//!
//! Each reads one to four items or a list, and writes up to two, or only emits. It checks nothing by hand, and it decides by numbers
//! that it takes from with a floor. It can read with any `Reads` or with its outbox, and it can make a call. Its puts are mostly of
//! structs that lack attributes of their items, and nested fields.

use std::time::Duration;

use fastrand::Rng;
use serde_json::json;

use super::case::{Case, Message};
use super::draw::{Draw, Style};
use super::handler::{Branch, Call, Edit, Method, Notice, OnFalse, Place, Read, Shape, Step, Test, Write};
use super::mistakes::TOO_MANY;
use super::row::{Field, TABLES};

/// The checks of so many items fit beside the other actions of any handler.
const MANY: u64 = 80;
/// A call needs 4 of the function's 5 seconds to start, so a handler that works longer must do that after it.
const MAX_WORK_BEFORE_CALL: Duration = Duration::from_millis(700);

/// What a handler does wrong, if it has a step for that.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mistake {
    ReadsWithoutFields,
    ListsWithoutCheck,
    ReadsBeforeCall,
    ReadsTooMany,
    ChangesType,
    PutsWithSdk,
}

impl Case {
    /// Draws correct handlers on a few items, of which many are missing. Some or all of their events can be requests.
    #[must_use]
    pub fn draw_checked(seed: u64) -> Self {
        Self::draw_with_defaults(seed, Rng::with_seed(seed.rotate_left(16)), false)
    }

    /// Draws the same kind of case, in which some handlers make a mistake.
    #[must_use]
    pub fn draw_mistakes(seed: u64) -> Self {
        Self::draw_with_defaults(seed, Rng::with_seed(seed.rotate_left(48)), true)
    }

    fn draw_with_defaults(seed: u64, random: Rng, has_mistakes: bool) -> Self {
        let mut draw = Draw { random, style: Style::Checked, has_parents: false, is_slow: false };
        draw.is_slow = draw.percent(20);
        let (accounts, millis) = (draw.one_of(&[1, 1, 2, 2, 5, 30]), draw.one_of(&[0, 300, 3_000]));
        let guarded_by = draw.one_of(&[None, Some(Place::Parent), Some(Place::Head)]);
        let (handlers, calls): (Vec<_>, Vec<_>) = (0..draw.random.usize(2..=4))
            .map(|position| {
                let mistake = (has_mistakes && (position == 0 || draw.percent(20))).then(|| draw.mistake());
                let steps = draw.checked_handler(guarded_by, mistake);
                let call = draw.call(&steps, mistake);
                (steps, call)
            })
            .unzip();

        let mut items = draw.items(accounts, false);
        items.retain(|_, _| draw.percent(70));
        for item in items.values_mut().filter(|_| draw.percent(70)) {
            item.extend([(Field::Fee.name(), 1.5.into()), ("of_another_program".to_owned(), true.into())]);
            item.insert(Field::Address.name(), json!({"moves": 1, "of_another_program": true}));
        }

        let mut messages = draw.messages(handlers.len(), accounts, millis);
        messages.iter_mut().flat_map(|message| &mut message.tasks).for_each(|task| task.call = calls[task.handler]);
        let share_of_requests = draw.one_of(&[0, 0, 30, 100]);
        let is_request = Vec::from_iter((0..u8::MAX).map(|_| draw.percent(share_of_requests)));
        // A request and a message have different inbox rows, so a copy takes the way of its original.
        let (requests, messages): (Vec<_>, Vec<_>) =
            messages.into_iter().partition(|message| is_request[message.tasks[0].number as usize]);
        let folds = draw.one_of(&[0, 50, 100]);
        Self {
            plan: draw.plan(seed, millis / 1000),
            items,
            messages,
            requests: requests.iter().flat_map(Message::singles).collect(),
            folding: draw.some_of(&TABLES, folds),
            guarded_by,
            ..Self::new(handlers, accounts)
        }
    }
}

impl Draw {
    fn mistake(&mut self) -> Mistake {
        use Mistake::*;
        if self.percent(4) {
            return ReadsTooMany;
        }
        let of_reads = [ReadsWithoutFields, ListsWithoutCheck, ListsWithoutCheck, ReadsBeforeCall];
        if self.percent(75) { self.one_of(&of_reads) } else { self.one_of(&[ChangesType, ChangesType, PutsWithSdk]) }
    }

    fn call(&mut self, steps: &[Step], mistake: Option<Mistake>) -> Option<Call> {
        if mistake == Some(Mistake::ReadsBeforeCall) {
            return Some(Call::AfterReads);
        }
        // Only the `Reads` of `.then` can check a list there.
        let lists = mistake.is_none() && steps.iter().any(|step| step.place == Place::AllLines);
        let outer = if lists { Call::BeforeReads } else { Call::WithOuterReads };
        let has_time = steps.iter().map(|step| step.pause).sum::<Duration>() <= MAX_WORK_BEFORE_CALL;
        let last = if has_time { Call::WithoutThen } else { Call::BeforeReads };
        self.percent(20).then(|| self.one_of(&[Call::BeforeReads, outer, outer, last]))
    }

    /// The writes come last, so that they depend on all reads. The last of them can be of items that were not read.
    fn checked_handler(&mut self, guarded_by: Option<Place>, mistake: Option<Mistake>) -> Vec<Step> {
        let parent = guarded_by.unwrap_or(Place::Parent);
        let mut places = [Place::Account, Place::OtherAccount, Place::Total, Place::Line, parent];
        self.random.shuffle(&mut places);
        let (reads, writes) = (self.random.usize(1..=4), self.one_of(&[0, 1, 1, 2, 2]));
        let count = (reads + self.random.usize(0..=writes)).clamp(writes, places.len());

        // Lists and the writers of their lines must meet often.
        let line = places.iter().position(|place| *place == Place::Line).unwrap();
        if mistake == Some(Mistake::ListsWithoutCheck) || guarded_by.is_some() && self.percent(40) {
            places.swap(line, 0);
            places[0] = Place::AllLines;
        } else if guarded_by.is_some() && self.percent(60) {
            places.swap(line, count - 1);
        }

        let step = |(position, place): (usize, Place)| {
            let read = (position < reads).then(|| self.checked_read(place, mistake));
            let mut step = self.checked_step(place, read, position >= count - writes, guarded_by, mistake);
            if writes == 0 && position + 1 == count {
                (step.then.1, step.otherwise.1) = (Notice::Emit, Notice::Emit);
            }
            step
        };
        let mut steps: Vec<Step> = places.into_iter().take(count).enumerate().map(step).collect();
        let writes_lines = steps.iter().any(|step| step.place.is_line() && step.writes());
        if guarded_by.is_some() && writes_lines {
            raise(&mut steps, parent);
        }
        if mistake == Some(Mistake::ReadsTooMany) {
            steps.insert(0, Step::settings(TOO_MANY));
        } else if self.random.u8(..) == 0 {
            steps.insert(0, Step::settings(MANY));
        }
        steps
    }

    fn checked_read(&mut self, place: Place, mistake: Option<Mistake>) -> Read {
        use Method::{Get, GetItem, Index, Outbox, OwnReads, Prefix, Scan, WithoutParent};
        let is_list = place == Place::AllLines;
        let method = match mistake {
            Some(Mistake::ListsWithoutCheck) if is_list => self.one_of(&[WithoutParent, Index, Scan, OwnReads]),
            _ if is_list => self.one_of(&[GetItem, Prefix, Get]),
            _ => self.one_of(&[GetItem, GetItem, GetItem, Outbox, OwnReads]),
        };
        let shape = match mistake {
            Some(Mistake::ReadsWithoutFields) if self.percent(60) => self.one_of(&[Shape::Map, Shape::Flat]),
            Some(Mistake::ChangesType) => Shape::Plain,
            Some(Mistake::PutsWithSdk) => Shape::Row,
            // The parent stands for the rows, so their type needs no fields.
            _ if method == Prefix && self.percent(30) => Shape::Map,
            _ => self.one_of(&[Shape::Row, Shape::Numbers, Shape::Numbers, Shape::Status, Shape::Plain]),
        };
        Read { method: if shape == Shape::Map && method == GetItem { Get } else { method }, shape }
    }

    fn checked_step(
        &mut self,
        place: Place,
        read: Option<Read>,
        writes: bool,
        guarded_by: Option<Place>,
        mistake: Option<Mistake>,
    ) -> Step {
        let shape = read.map(|read| read.shape);
        let mut fields = shape.map_or_else(Vec::new, Shape::fields);
        fields.retain(|field| *field != Field::Fee);
        let mut looks_at = if read.is_some() { self.fields(&fields) } else { Vec::new() };
        let has_floor = writes && fields.contains(&Field::Stock) && self.percent(25);
        let below = Test::Below(self.one_of(&[1, 3, 30]));
        let test = if has_floor { Test::HasStock } else { self.one_of(&[Test::Exists, below, Test::Even]) };

        // The SDK knows nothing of a parent, and its put of a `Row` erases the other attributes.
        let is_parent = guarded_by == Some(place);
        let can_be_sdk = !(has_floor || is_parent || guarded_by.is_some() && place.is_line());
        let is_sdk =
            can_be_sdk && (mistake == Some(Mistake::PutsWithSdk) || shape != Some(Shape::Row) && self.is_sdk());
        if shape == Some(Shape::Plain) {
            fields.extend([Field::Fee, Field::Address, Field::Address]);
        } else if shape == Some(Shape::Numbers) {
            fields.extend([Field::Address, Field::Address]);
        } else if shape == Some(Shape::Row) {
            fields.extend([Field::Tags, Field::Price, Field::Tags, Field::Price]);
        }

        let sees_all = shape.is_some_and(Shape::sees_all);
        let is_narrow = shape.is_some_and(|shape| shape != Shape::Row);
        let [mut then, otherwise] = [(); 2].map(|()| match self.random.u8(..12) {
            _ if !writes => Write::Nothing,
            0..2 if read.is_some() => Write::Nothing,
            2..6 if mistake == Some(Mistake::ChangesType) && read.is_some() && !is_sdk => {
                Write::SetAsRead(self.one_of(&[Field::Tags, Field::Fee]))
            }
            2..6 if read.is_some() && !sees_all && !is_sdk => Write::PutRead(self.fields(&fields)),
            // Nobody may restart the number of a parent.
            _ if is_parent || sees_all => self.additions(&looks_at),
            0..7 => self.additions(&looks_at),
            7 if place.is_line() => Write::Delete,
            7 if !is_sdk => Write::Replace(self.fields(&Field::all())),
            _ => match self.write(place, &looks_at, is_sdk) {
                // A `Row` would erase the attributes that neither struct has.
                Write::Put(_) if is_narrow && is_sdk => self.additions(&looks_at),
                Write::Put(fields) if is_narrow && mistake.is_none() => Write::Replace(fields),
                write => write,
            },
        });
        if has_floor {
            looks_at.retain(|field| *field != Field::Stock);
            then = self.take(&looks_at);
            looks_at.push(Field::Stock);
        }
        Step {
            place,
            read,
            looks_at,
            test,
            then: Branch(then, self.notice()),
            otherwise: Branch(otherwise, self.notice()),
            conditions: Vec::new(),
            on_false: OnFalse::Rerun,
            is_sdk,
            pause: self.pause(),
        }
    }
}

/// Lets a handler raise the number of the parent. An item can have only one write, so that can be part of another.
fn raise(steps: &mut Vec<Step>, parent: Place) {
    let Some(step) = steps.iter_mut().find(|step| step.place == parent) else {
        return steps.push(Step::raise(parent));
    };
    for Branch(write, _) in [&mut step.then, &mut step.otherwise] {
        let edits = if let Write::Edit(edits) = write { edits.clone() } else { Vec::new() };
        *write = Write::Edit([edits, vec![(Field::Changes, Edit::Add)]].concat());
    }
}
