//! Runs handlers one at a time on a `HashMap`.

use std::collections::HashMap;
use std::convert::Infallible;
use std::time::Duration;

use futures::FutureExt;
use jiff::Timestamp;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::case::Case;
use super::handler::{self, Action, Change, Condition, Effect, Method, Note, OnFalse, Single, Tables, Task};
use super::row::{Attributes, FILLER, Field, Key, VERSION, cents, number, parse};

pub(super) struct PlainLoop<'a> {
    case: &'a Case,
    items: HashMap<Key, Attributes>,
    /// Each item after each of its writes.
    pub(super) history: HashMap<Key, Vec<Version>>,
    /// The attributes that the last commit has turned into `NULL`.
    new_nulls: Vec<(Key, String)>,
    pub(super) emitted: Vec<Note>,
    /// Event and due time of each timer, by its aggregate and its name. One that is set for a duration has no time here.
    pub(super) timers: HashMap<(String, String), (Note, Option<i64>)>,
}

pub(super) struct Version {
    pub(super) event: u64,
    pub(super) item: Option<Attributes>,
    /// Whether the write can fold, so that the table's stream need not show this version.
    pub(super) can_fold: bool,
}

/// Why the loop does not apply an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// The handler returns an error.
    Handler,
    /// A condition or a floor is false.
    False(OnFalse),
    /// A write would create its item without `or_create`. Every false condition outranks that.
    MissingItem,
    /// A write adds to something that is no number.
    OtherType,
    TooLarge,
}

impl<'a> PlainLoop<'a> {
    pub(super) fn new(case: &'a Case) -> Self {
        let items = case.items.iter().map(|(key, item)| (*key, with_plain_numbers(item.clone()))).collect();
        Self {
            case,
            items,
            history: HashMap::new(),
            new_nulls: Vec::new(),
            emitted: Vec::new(),
            timers: HashMap::new(),
        }
    }

    pub(super) fn item(&self, key: Key) -> Option<&Attributes> {
        self.items.get(&key)
    }

    /// Returns the effects of an event, or all causes for which it is refused now.
    pub(super) fn effects(&self, task: Task) -> Result<Vec<Effect>, Vec<Cause>> {
        let effects = self.intended(task).map_err(|cause| vec![cause])?;
        let causes: Vec<Cause> = effects.iter().filter_map(|effect| self.cause_against(effect)).collect();
        if causes.is_empty() { Ok(effects) } else { Err(causes) }
    }

    /// Returns the effects of an event, whether or not its writes are possible.
    pub(super) fn intended(&self, task: Task) -> Result<Vec<Effect>, Cause> {
        let Some(single) = task.single else {
            let run = handler::handle(&self.case.handlers[task.handler], task, self.case.accounts, &self.items);
            let Ok(effects) = run.now_or_never().unwrap();
            return effects.ok_or(Cause::Handler);
        };
        let (key, stock) = (Key::Account(task.account), Field::Stock.name());
        let set = (stock.clone(), Change::Set(task.amount.into()));
        let (changes, conditions, on_false) = match single {
            Single::Change => {
                (vec![(stock, Change::AddCents(task.amount * 100))], vec![Condition::Exists], OnFalse::Rerun)
            }
            Single::Insert => (vec![set], vec![Condition::Absent], OnFalse::Permanent),
            Single::Upsert if self.item(key).and_then(|item| item.get(VERSION)?.as_u64()) > Some(task.number) => {
                return Err(Cause::False(OnFalse::Stale));
            }
            Single::Upsert => {
                (vec![set, (VERSION.to_owned(), Change::Set(task.number.into()))], Vec::new(), OnFalse::Stale)
            }
        };
        // Like the SDK's actions, these never fold.
        Ok(vec![Effect::Write { key, action: Action::Update(changes), conditions, on_false, is_sdk: true }])
    }

    /// Returns whether the last commit has stored `NULL` in an attribute to which an event adds.
    pub(super) fn adds_to_new_null(&self, task: Task) -> bool {
        self.intended(task).into_iter().flatten().any(|effect| {
            let Effect::Write { key, action: Action::Update(changes), .. } = effect else { return false };
            let mut additions = changes.into_iter().filter(|(_, change)| matches!(change, Change::AddCents(_)));
            additions.any(|(name, _)| self.new_nulls.contains(&(key, name)))
        })
    }

    /// DynamoDB tries a write only if its conditions are true, but a floor shows the type of its attribute in any case.
    fn cause_against(&self, effect: &Effect) -> Option<Cause> {
        let Effect::Write { key, action, conditions, on_false, .. } = effect else { return None };
        let item = self.item(*key);
        let is_other_type = |name: &str| item.and_then(|item| item.get(name)).is_some_and(Value::is_string);
        let mut is_true = conditions.iter().all(|condition| holds(*condition, item));
        let mut invalid = None;
        for (name, change) in if let Action::Update(changes) = action { &changes[..] } else { &[] } {
            match change {
                Change::Take(_) if is_other_type(name) => return Some(Cause::OtherType),
                Change::Take(amount) => is_true &= stored_cents(item, name) >= amount * 100,
                Change::AddCents(_) if is_other_type(name) => invalid = Some(Cause::OtherType),
                Change::AddCents(_) if *name == Field::Large.attribute(0) => {
                    invalid = item.is_some_and(|item| item.contains_key(FILLER)).then_some(Cause::TooLarge);
                }
                Change::AddCents(_) | Change::Set(_) | Change::SetAsRead(_) | Change::Remove => {}
            }
        }
        let has = |kind: fn(&Condition) -> bool| conditions.iter().any(kind);
        let creates = matches!(action, Action::Update(changes) if changes.iter().any(|(_, change)| !matches!(change, Change::Remove)));
        if item.is_none()
            && creates
            && has(|each| matches!(each, Condition::Implied))
            && !has(|each| matches!(each, Condition::Absent))
        {
            invalid = Some(Cause::MissingItem);
        }
        if is_true { invalid } else { Some(Cause::False(*on_false)) }
    }

    pub(super) fn commit(&mut self, event: u64, effects: Vec<Effect>) {
        self.new_nulls.clear();
        for effect in effects {
            match effect {
                Effect::Write { key, action, is_sdk, .. } => self.write(event, key, action, is_sdk),
                Effect::Emit(note) => self.emitted.push(note),
                Effect::Schedule { name, due, note } => {
                    self.timers.insert((note.about.clone(), name), (note, due.map(Timestamp::as_millisecond)));
                }
                Effect::Cancel { name, about } => drop(self.timers.remove(&(about, name))),
            }
        }
    }

    fn write(&mut self, event: u64, key: Key, action: Action, is_sdk: bool) {
        let adds = |(_, change): &(String, Change)| matches!(change, Change::AddCents(_) | Change::Take(_));
        let only_adds = matches!(&action, Action::Update(changes) if changes.iter().all(adds));
        let item = match action {
            Action::Check => return,
            Action::Delete => None,
            Action::Put(item, shape, Some(method)) if self.case.remembers(method) => Some(match self.item(key) {
                Some(old) => with_changes(old.clone(), &shape.round_trip(old), item),
                None => item,
            }),
            Action::Put(item, ..) | Action::Replace(item) => Some(item),
            // A removal does not create a missing item.
            Action::Update(changes)
                if self.item(key).is_none() && changes.iter().all(|(_, change)| matches!(change, Change::Remove)) =>
            {
                None
            }
            Action::Update(changes) => {
                Some(updated(self.item(key).cloned().unwrap_or_else(|| key.attributes()), changes))
            }
        };
        let item = item.map(with_plain_numbers);
        let before = match &item {
            Some(item) => self.items.insert(key, item.clone()),
            None => self.items.remove(&key),
        };
        let is_new_null = |(name, value): &(&String, &Value)| {
            value.is_null() && before.as_ref().and_then(|before| before.get(*name)) != Some(value)
        };
        self.new_nulls.extend(item.iter().flatten().filter(is_new_null).map(|(name, _)| (key, name.clone())));
        let can_fold = !is_sdk && (only_adds || self.case.folding.contains(&key.table()));
        self.history.entry(key).or_default().push(Version { event, item, can_fold });
    }
}

fn holds(condition: Condition, item: Option<&Attributes>) -> bool {
    let value = |field: Field| item.and_then(|item| item.get(&field.name())).filter(|value| !value.is_null());
    let number = |field| value(field).and_then(Value::as_i64);
    match condition {
        Condition::Implied => true,
        Condition::Exists => item.is_some(),
        Condition::Absent => item.is_none(),
        Condition::IsSome(field) => value(field).is_some(),
        Condition::IsNone(field) => value(field).is_none(),
        Condition::Equals(field, other) => number(field) == Some(other),
        Condition::Differs(field, other) => number(field) != Some(other),
        Condition::Below(field, other) => number(field).is_some_and(|number| number < other),
        Condition::AtLeast(field, other) => number(field).is_some_and(|number| number >= other),
    }
}

/// Returns an item, or a map in it, after a put of the type that has made `read` of it.
fn with_changes(mut item: Attributes, read: &Attributes, put: Attributes) -> Attributes {
    item.retain(|name, _| put.contains_key(name) || !read.contains_key(name));
    for (name, new) in put {
        let value = match (item.get(&name), read.get(&name), new) {
            (stored, Some(read), new) if *read == new && (stored.is_some() || new.is_null()) => continue,
            (Some(Value::Object(stored)), Some(Value::Object(read)), Value::Object(new)) => {
                with_changes(stored.clone(), read, new).into()
            }
            (Some(Value::Number(_)), Some(Value::String(_)), Value::String(decimal)) => {
                number(decimal.parse().unwrap())
            }
            (.., new) => new,
        };
        item.insert(name, value);
    }
    item
}

fn updated(mut item: Attributes, changes: Vec<(String, Change)>) -> Attributes {
    for (name, change) in changes {
        let plus = |cents: i64| Value::from((stored_cents(Some(&item), &name) + cents) as f64 / 100.0);
        let value = match change {
            Change::Set(value) => Some(value),
            // Unless it is stopped, the attribute has another value than in the loop.
            Change::SetAsRead(_) => Some(Value::Null),
            Change::AddCents(cents) => Some(plus(cents)),
            Change::Take(amount) => Some(plus(-amount * 100)),
            Change::Remove => None,
        };
        match value {
            Some(value) => item.insert(name, value),
            None => item.remove(&name),
        };
    }
    item
}

/// A number that is missing or `NULL` counts as 0.
fn stored_cents(item: Option<&Attributes>, name: &str) -> i64 {
    item.and_then(|item| item.get(name)?.as_f64()).map_or(0, cents)
}

fn with_plain_numbers(item: Attributes) -> Attributes {
    item.into_iter().map(|(name, value)| (name, value.as_f64().map_or(value, number))).collect()
}

impl Tables for HashMap<Key, Attributes> {
    type Error = Infallible;

    async fn read<T: DeserializeOwned + Serialize + Send>(
        &self,
        keys: &[Key],
        _: Method,
    ) -> Result<Vec<Option<T>>, Infallible> {
        Ok(keys.iter().map(|key| self.get(key).map(parse)).collect())
    }

    async fn pause(&self, _: Duration) {}
}
