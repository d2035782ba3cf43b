//! Draws handlers that leave their decisions to conditions and floors, many of which are false.
//!
//! They read only attributes that are always numbers. The others are untidy: `Bonus` is often `NULL`, `Owner` can be a text, and
//! `Large` does not fit into a full item.

use std::time::Duration;

use fastrand::Rng;

use super::case::Case;
use super::draw::{Draw, Style};
use super::handler::{Branch, Condition, Edit, Method, Notice, OnFalse, Place, Read, Shape, Single, Step, Test, Write};
use super::mistakes::COMPARES_MISSING;
use super::row::{FILLER, Field, Key, TABLES};

impl Case {
    /// Draws handlers with conditions on a few untidy items. Half of the cases have one instance and no fault. The tables are
    /// unchecked, and a comparison may meet a missing attribute, until [`with_defaults`](Self::with_defaults).
    #[must_use]
    pub fn draw_conditions(seed: u64) -> Self {
        let random = Rng::with_seed(seed.rotate_left(32));
        let mut draw = Draw { random, style: Style::Conditions, has_parents: false, is_slow: false };
        draw.is_slow = draw.percent(40);
        let (accounts, millis) = (draw.one_of(&[1, 2, 2, 3, 5]), draw.one_of(&[0, 0, 300, 3_000]));
        let has_full_items = draw.percent(5);
        let handlers: Vec<_> =
            (0..draw.random.usize(1..=5)).map(|_| draw.conditional_handler(has_full_items)).collect();

        let mut plan = draw.plan(seed, millis / 1000);
        if draw.percent(50) {
            plan.faults.clear();
            plan.capacity.iter_mut().for_each(|capacity| capacity.instances = 1);
        }
        let mut items = draw.items(accounts, false);
        items.retain(|key, _| !matches!(key, Key::Line(..)));
        for item in items.values_mut().filter(|_| has_full_items && draw.percent(50)) {
            item.insert(FILLER.to_owned(), true.into());
        }
        let folds = draw.one_of(&[0, 50, 100]);
        Self {
            plan,
            items,
            messages: draw.messages(handlers.len(), accounts, millis),
            folding: draw.some_of(&TABLES, folds),
            allowed: vec![COMPARES_MISSING],
            is_checked: false,
            has_conditions: true,
            ..Self::new(handlers, accounts)
        }
    }
}

impl Draw {
    pub(super) fn single(&mut self) -> Single {
        self.one_of(&[Single::Change, Single::Change, Single::Insert, Single::Upsert])
    }

    fn conditional_handler(&mut self, has_full_items: bool) -> Vec<Step> {
        if self.percent(30) {
            let field = self.one_of(&[Field::Stock, Field::Stock, Field::Bonus]);
            let edit = |edit| Write::Edit(vec![(field, edit)]);
            let conditions = Vec::from_iter(self.percent(50).then_some(Condition::Implied));
            let credit = Step { conditions, ..self.step(Place::OtherAccount, edit(Edit::Add)) };
            return vec![self.step(Place::Account, edit(Edit::Take)), credit];
        }
        let mut places = [Place::Account, Place::OtherAccount, Place::Total];
        self.random.shuffle(&mut places);
        let steps = self.one_of(&[1, 1, 2, 2, 3]);
        places[..steps].iter().map(|place| self.conditional_step(*place, has_full_items)).collect()
    }

    fn conditional_step(&mut self, place: Place, has_full_items: bool) -> Step {
        if self.percent(10) {
            return Step { is_sdk: true, ..self.step(place, Write::Put(vec![Field::Stock])) };
        }
        let write = self.untidy_write(has_full_items);
        let conditions = self.one_of(&[0, 0, 0, 1, 1, 2]).max(matches!(write, Write::Check).into());
        let mut step =
            Step { conditions: (0..conditions).map(|_| self.condition()).collect(), ..self.step(place, write) };
        if self.percent(15) {
            (step.read, step.looks_at) =
                (Some(Read { method: Method::GetItem, shape: Shape::Numbers }), vec![Field::Count]);
        } else if self.percent(50) {
            step.conditions.push(Condition::Implied);
        }
        step
    }

    /// Returns a step that always has this write.
    fn step(&mut self, place: Place, write: Write) -> Step {
        Step {
            place,
            read: None,
            looks_at: Vec::new(),
            test: Test::Always,
            then: Branch(write, self.one_of(&[Notice::None, Notice::None, Notice::Emit])),
            otherwise: Branch(Write::Nothing, Notice::None),
            conditions: Vec::new(),
            on_false: self.one_of(&[OnFalse::Stale, OnFalse::Stale, OnFalse::Permanent, OnFalse::Rerun]),
            is_sdk: false,
            pause: Duration::from_millis(if self.is_slow { self.one_of(&[0, 0, 10, 20, 40]) } else { 0 }),
        }
    }

    fn untidy_write(&mut self, has_full_items: bool) -> Write {
        use Field::{Bonus, Count, Large, Owner, Stock};
        let edit = |field, edit| Write::Edit(vec![(field, edit)]);
        let number = self.one_of(&[Stock, Bonus]);
        match self.random.u8(..20) {
            _ if has_full_items && self.percent(25) => edit(Large, Edit::Add),
            0..6 => edit(number, Edit::Take),
            6..11 => edit(number, Edit::Add),
            11 => Write::Edit(vec![(Count, Edit::Add), (number, Edit::Take)]),
            12 => edit(Owner, self.one_of(&[Edit::Add, Edit::Take, Edit::Set])),
            13..16 => edit(number, Edit::Set),
            16 => edit(number, Edit::Remove),
            17 => Write::Put(vec![number]),
            18 => Write::Delete,
            _ => Write::Check,
        }
    }

    fn condition(&mut self) -> Condition {
        let field = self.one_of(&[Field::Stock, Field::Stock, Field::Bonus, Field::Owner]);
        let number = self.random.i64(0..6);
        self.one_of(&[
            Condition::Exists,
            Condition::Absent,
            Condition::IsSome(field),
            Condition::IsNone(field),
            Condition::Equals(field, number),
            Condition::Differs(field, number),
            Condition::Below(field, number),
            Condition::AtLeast(field, number),
        ])
    }
}
