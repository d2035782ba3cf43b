//! The rows that outlast a process.
//!
//! Histories that differ only in ids, exact times or notes for people must reach the same state. A snapshot therefore
//! numbers its ids in the order in which they occur, and its fingerprint has of each time only the waits that have passed it.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use aws_sdk_dynamodb::types::{AttributeValue, TransactWriteItem};
use jiff::Timestamp;
use oncebox::dynamodb::Item;
use oncebox::operations::EntryKey;
use oncebox_testing::MemoryStore;

use crate::code::{CHANGED_ITEM, key};
use crate::message::{MESSAGE, event_named, events_in};
use crate::restore::{self, MARK, RECEIPT};

pub(crate) const START: Timestamp = Timestamp::constant(1_800_000_000, 0);
/// How long a provider remembers an idempotency key.
pub(crate) const KEY_LIFETIME: Duration = Duration::from_hours(24);
/// The longest wait, which is longer than the default inbox window. All other waits together are shorter than that window.
pub(crate) const ERA: Duration = Duration::from_hours(100 * 24);

pub(crate) const INBOX: &str = "inbox";
pub(crate) const QUARANTINE: &str = "quarantine";
pub(crate) const PENDING_CALLS: &str = "pending-calls";
pub(crate) const TIMERS: &str = "timers";
pub(crate) const OUTBOX: &str = "outbox";
/// The user's table.
pub(crate) const EFFECTS: &str = "effects";
pub(crate) const TABLES: [&str; 5] = [INBOX, QUARANTINE, PENDING_CALLS, TIMERS, EFFECTS];

/// Begins every generated id, which ends with its number.
const ID_PREFIX: &str = "eeeeeeee-eeee-7eee-8eee-";
const ID_DIGITS: usize = 12;
/// Larger numbers are epoch times in milliseconds.
const EARLIEST_MILLIS: i64 = 1_000_000_000_000;
/// Attributes on which no step depends, because an operator's command is a single step.
const NOTES: [&str; 6] = ["detail", "last_error", "first_failed_at", "last_failed_at", "receive_count", "processed_at"];

/// The number of a generated id.
pub(crate) type Id = u32;

#[derive(Debug, Clone, Default)]
pub(crate) struct World {
    /// How many eras have passed. The clock moves only in these, and a shorter wait makes the stored times earlier instead.
    pub(crate) era: u32,
    pub(crate) rows: Vec<(&'static str, Item)>,
}

/// A world whose ids are numbered, with what the steps need to know about it.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) world: World,
    pub(crate) print: Print,
    pub(crate) quarantined: Vec<Quarantined>,
    pub(crate) has_lease: bool,
    /// The events that have the inbox row of a final discard.
    pub(crate) discarded: Vec<usize>,
    /// The messages that have a row which only their own deliveries read.
    pub(crate) noted_messages: Vec<u32>,
}

/// A write that has not arrived, whose ids are numbered.
#[derive(Debug)]
pub(crate) struct LostWrite {
    actions: Vec<TransactWriteItem>,
    pub(crate) print: Print,
    /// Whether it has a lease that has not ended.
    pub(crate) has_lease: bool,
}

/// What tells snapshots, or writes, apart.
#[derive(Debug, Hash)]
pub(crate) struct Print {
    /// A hash of everything but the ids of messages.
    pub(crate) shape: u64,
    /// The ids of messages, in the order in which they occur.
    pub(crate) message_ids: Vec<u32>,
    /// How many generated ids there are.
    pub(crate) ids: Id,
}

/// An entry in quarantine.
#[derive(Debug)]
pub(crate) struct Quarantined {
    pub(crate) key: EntryKey,
    pub(crate) message_id: u32,
    /// The event under which it is listed.
    pub(crate) event: usize,
    pub(crate) events: Vec<usize>,
    pub(crate) is_corrected: bool,
    pub(crate) reason: String,
    /// Whether the error says that another event has this id.
    pub(crate) names_other_event: bool,
    pub(crate) advises_discard: bool,
}

impl World {
    pub(crate) fn now(&self) -> Timestamp {
        START + ERA * self.era
    }

    /// Returns tables with a copy of the rows.
    pub(crate) fn store(&self) -> MemoryStore {
        let store = MemoryStore::new().table(EFFECTS, ["id"]).table(TIMERS, ["pk", "sk"]);
        self.rows.iter().for_each(|(table, row)| store.put_item(table, row.clone()));
        store
    }

    /// Puts the user's table back to what it was at the start.
    pub(crate) fn erase_effects(mut self) -> Self {
        self.rows.retain(|(table, _)| *table != EFFECTS);
        self.rows.push((EFFECTS, key(CHANGED_ITEM)));
        self
    }

    /// Deletes the row of a message that has left the queue, because nothing will read it again.
    pub(crate) fn forget_message(mut self, id: u32) -> Self {
        self.rows.retain(|(table, row)| *table != QUARANTINE || noted_message(row) != Some(id));
        self
    }

    /// Lets time pass. DynamoDB deletes expired inbox rows as early as it can.
    pub(crate) fn wait(mut self, time: Duration) -> Self {
        if time == ERA {
            self.era += 1;
            let now = self.now().as_second();
            self.rows.retain(|(table, row)| *table != INBOX || number(row, "expires_at").is_none_or(|end| end > now));
        } else {
            self.rows.iter_mut().flat_map(|(_, row)| row).for_each(|(name, value)| make_earlier(name, value, time));
        }
        self
    }

    pub(crate) fn rows_of(&self, table: &str) -> impl Iterator<Item = &Item> {
        self.rows.iter().filter(move |(name, _)| *name == table).map(|(_, row)| row)
    }

    /// Returns the snapshot, and the earlier numbers of its ids.
    pub(crate) fn snapshot(mut self) -> (Snapshot, Vec<Id>) {
        // Only a restore reads the receipt of a commit.
        self.rows.iter_mut().filter(|(_, row)| !is_discard(row)).for_each(|(_, row)| drop(row.remove(RECEIPT)));
        self.snapshot_with_receipts()
    }

    pub(crate) fn snapshot_with_receipts(mut self) -> (Snapshot, Vec<Id>) {
        let now = self.now().as_millisecond();
        let mut canon = Canon { now, ..Canon::default() };
        self.era.hash(&mut canon.hasher);
        for (table, row) in &mut self.rows {
            table.hash(&mut canon.hasher);
            canon.attributes(row.iter_mut().collect());
        }
        let entries = self.rows_of(QUARANTINE).filter(|row| row.contains_key("owner"));
        let quarantined: Vec<_> = entries.map(Quarantined::read).collect();
        quarantined.iter().for_each(|entry| (entry.names_other_event, entry.advises_discard).hash(&mut canon.hasher));
        let has_lease = canon.has_lease;
        let (print, ids) = canon.finish();
        let noted_messages = self.rows_of(QUARANTINE).filter_map(noted_message).collect();
        let discarded = self.rows_of(INBOX).filter(|row| is_discard(row));
        let discarded = discarded.map(|row| event_of_key(string(row, "pk").unwrap())).collect();
        (Snapshot { world: self, print, quarantined, has_lease, discarded, noted_messages }, ids)
    }
}

impl LostWrite {
    /// Returns the write, and the earlier numbers of its ids.
    pub(crate) fn new(mut actions: Vec<TransactWriteItem>, now: Timestamp) -> (Self, Vec<Id>) {
        let mut canon = Canon { now: now.as_millisecond(), ..Canon::default() };
        for action in &mut actions {
            let (expressions, values) = parts(action);
            expressions.hash(&mut canon.hasher);
            canon.attributes(values);
        }
        let has_lease = canon.has_lease;
        let (print, ids) = canon.finish();
        (Self { actions, print, has_lease }, ids)
    }

    pub(crate) fn has_inbox_row(&self) -> bool {
        self.actions.iter().filter_map(TransactWriteItem::put).any(|put| put.table_name == INBOX)
    }

    /// Returns the actions with these numbers for their ids, as if they had been sent `ago`.
    pub(crate) fn actions(&self, ids: &[Id], ago: Duration) -> Vec<TransactWriteItem> {
        let mut actions = self.actions.clone();
        for (name, value) in actions.iter_mut().flat_map(|action| parts(action).1) {
            make_earlier(name, value, ago);
            if let AttributeValue::S(text) = value {
                renumber(text, |id| ids.get(id as usize).copied().unwrap_or(id));
            }
        }
        actions
    }
}

/// Returns table and expressions of an action, and its values with the names of their attributes.
pub(crate) fn parts(action: &mut TransactWriteItem) -> ([Option<&str>; 3], Vec<(&String, &mut AttributeValue)>) {
    macro_rules! parts {
        ($action:ident, $item:ident, $update:expr) => {{
            // The library gives a value the alias of its attribute.
            let names = $action.expression_attribute_names.as_ref();
            let name = |alias: &str| names?.get(&alias.replacen(':', "#", 1));
            let mut values: Vec<_> = $action.expression_attribute_values.iter_mut().flatten().collect();
            values.sort_unstable_by_key(|(alias, _)| *alias);
            let values = values.into_iter().map(|(alias, value)| (name(alias).unwrap_or(alias), value));
            let expressions = [Some($action.table_name.as_str()), $action.condition_expression.as_deref(), $update];
            (expressions, $action.$item.iter_mut().chain(values).collect())
        }};
    }
    match action {
        TransactWriteItem { put: Some(put), .. } => parts!(put, item, Some("put")),
        TransactWriteItem { update: Some(update), .. } => parts!(update, key, Some(update.update_expression.as_str())),
        TransactWriteItem { delete: Some(delete), .. } => parts!(delete, key, Some("delete")),
        TransactWriteItem { condition_check: Some(check), .. } => {
            let values = check.key.iter_mut().chain(check.expression_attribute_values.iter_mut().flatten());
            ([Some(&check.table_name), Some(&check.condition_expression), None], values.collect())
        }
        _ => unreachable!("an action is one of the four"),
    }
}

impl Quarantined {
    fn read(row: &Item) -> Self {
        let text = |name| string(row, name).unwrap();
        Self {
            key: EntryKey { pk: text("pk").to_owned(), sk: text("sk").to_owned() },
            message_id: message_number(text("message_id").strip_prefix(MESSAGE).unwrap()),
            event: event_of_key(text("event_key")),
            events: events_in(text("body")),
            is_corrected: !text("body").contains("original"),
            reason: text("reason").to_owned(),
            names_other_event: text("detail").contains("another event"),
            advises_discard: text("detail").contains("and discard it"),
        }
    }
}

pub(crate) fn string<'a>(row: &'a Item, name: &str) -> Option<&'a str> {
    row.get(name)?.as_s().ok().map(String::as_str)
}

pub(crate) fn number(row: &Item, name: &str) -> Option<i64> {
    row.get(name)?.as_n().ok()?.parse().ok()
}

pub(crate) fn is_discard(row: &Item) -> bool {
    string(row, RECEIPT).is_some_and(|receipt| receipt.contains(r#""discarded":true"#))
}

fn event_of_key(key: &str) -> usize {
    event_named(key.rsplit('#').next().unwrap())
}

fn noted_message(row: &Item) -> Option<u32> {
    let (_, id) = string(row, "pk")?.split_once(MESSAGE).filter(|_| string(row, "sk") == Some("message"))?;
    Some(message_number(id))
}

fn message_number(text: &str) -> u32 {
    u32::from_str_radix(&text[..1], 36).unwrap()
}

fn millis(time: Duration) -> i64 {
    time.as_millis().try_into().unwrap()
}

fn make_earlier(name: &str, value: &mut AttributeValue, time: Duration) {
    if name == RECEIPT {
        restore::make_earlier(value, millis(time));
    } else if let AttributeValue::N(text) = value
        && ![MARK, ":restore"].contains(&name)
        && let Ok(stored @ EARLIEST_MILLIS..) = text.parse::<i64>()
    {
        *text = (stored - millis(time)).to_string();
    }
}

pub(crate) fn id_text(id: Id) -> String {
    format!("{ID_PREFIX}{id:0ID_DIGITS$x}")
}

pub(crate) fn id_number(text: &str) -> Id {
    Id::from_str_radix(&text[ID_PREFIX.len()..][..ID_DIGITS], 16).unwrap()
}

fn renumber(text: &mut String, mut number: impl FnMut(Id) -> Id) {
    if text.len() >= ID_PREFIX.len() + ID_DIGITS {
        for start in text.match_indices(ID_PREFIX).map(|(start, _)| start).collect::<Vec<_>>() {
            let id = id_text(number(id_number(&text[start..])));
            text.replace_range(start..start + id.len(), &id);
        }
    }
}

/// Returns the position of an id in a list, to which it is added if it is new.
pub(crate) fn position(ids: &mut Vec<Id>, id: Id) -> Id {
    if !ids.contains(&id) {
        ids.push(id);
    }
    ids.iter().position(|other| *other == id).unwrap().try_into().unwrap()
}

pub(crate) fn fingerprint(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Numbers the ids of rows, and hashes the rows.
#[derive(Default)]
struct Canon {
    /// Epoch milliseconds.
    now: i64,
    has_lease: bool,
    hasher: DefaultHasher,
    ids: Vec<Id>,
    message_ids: Vec<u32>,
}

impl Canon {
    fn finish(self) -> (Print, Vec<Id>) {
        let ids = self.ids.len().try_into().unwrap();
        (Print { shape: self.hasher.finish(), message_ids: self.message_ids, ids }, self.ids)
    }

    fn attributes(&mut self, mut attributes: Vec<(&String, &mut AttributeValue)>) {
        attributes.retain(|(name, _)| !NOTES.contains(&name.as_str()));
        attributes.sort_by_key(|(name, _)| *name);
        for (name, value) in attributes {
            name.hash(&mut self.hasher);
            self.value(name, value);
        }
    }

    fn value(&mut self, name: &str, value: &mut AttributeValue) {
        match value {
            AttributeValue::S(text) if name == RECEIPT => {
                renumber(text, |id| position(&mut self.ids, id));
                let (facts, called_at) = restore::facts(text);
                facts.hash(&mut self.hasher);
                called_at.into_iter().for_each(|time| self.number("started_at", time));
            }
            AttributeValue::S(text) => self.text(text),
            AttributeValue::N(text) => self.number(name, text.parse().unwrap()),
            AttributeValue::B(bytes) => bytes.as_ref().hash(&mut self.hasher),
            AttributeValue::Bool(value) => value.hash(&mut self.hasher),
            AttributeValue::L(values) => values.iter_mut().for_each(|value| self.value(name, value)),
            AttributeValue::M(item) => self.attributes(item.iter_mut().collect()),
            other => format!("{other:?}").hash(&mut self.hasher),
        }
    }

    fn text(&mut self, text: &mut String) {
        renumber(text, |id| position(&mut self.ids, id));
        let mut parts = text.split(MESSAGE);
        parts.next().hash(&mut self.hasher);
        for part in parts {
            self.message_ids.push(message_number(part));
            part[1..].hash(&mut self.hasher);
        }
    }

    fn number(&mut self, name: &str, number: i64) {
        let age = self.now - number;
        match name {
            "closed_at" | "discarded_at" => {}
            MARK => number.hash(&mut self.hasher),
            "lease_until" => {
                self.has_lease |= age < 0;
                (age < 0).hash(&mut self.hasher);
            }
            "expires_at" => ((number * 1000 - self.now) / millis(ERA)).hash(&mut self.hasher),
            _ if number < EARLIEST_MILLIS => number.hash(&mut self.hasher),
            _ => (age < 0, age < millis(KEY_LIFETIME), age / millis(ERA)).hash(&mut self.hasher),
        }
    }
}
