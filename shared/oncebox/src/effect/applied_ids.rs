//! The ids of applied events inside the item of a [`Change`](super::Change).
//!
//! An item has one set of ids for each consumer and month, so that a change can remove old ids without reading them.
//!
//! The ids must never fill the item. A condition cannot test the size of an item, but it can count a set, and a false
//! condition returns the item. A write therefore fails when a set has grown by [`IDS_PER_MEASUREMENT`]. The consumer
//! then measures the item, and remembers how much [`Room`] it has.
//!
//! DynamoDB bills every write by the size of its item, so a full item also drops the sets that the inbox makes needless.
//! Beside each set, a counter says how many of its ids were committed with an inbox row. If that is all of them, the set can
//! go. The counter is then [`DROPPED`], which keeps the item without ids for the rest of the month.

use std::collections::{BTreeMap, HashMap};
use std::sync::Mutex;
use std::time::Duration;

use aws_sdk_dynamodb::primitives::Blob;
use aws_sdk_dynamodb::types::AttributeValue;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::conditional::Writer;
use super::item_update::ItemUpdate;
use crate::dynamodb::Item;
use crate::dynamodb::store::attributes::{Attributes, UpdateExpression, number};
use crate::event::{Envelope, short_hash};
use crate::support::sync::lock;

/// Begins the attributes in which an item remembers events: `applied_by_{consumer}_{year}_{month}`.
pub(super) const PREFIX: &str = "applied_by_";
/// How much the clocks of two processes can differ.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(86_400);
/// How far in the future the time of an event counts. A wrong date must not fill the item.
const MAX_FUTURE: Duration = Duration::from_secs(60 * 86_400);
/// By how many ids a set can grow before its item is measured again. They need 8 KB.
const IDS_PER_MEASUREMENT: usize = 500;
/// The months that get every check. Older ones are checked only for the id, because a condition has at most 4 KB.
const RECENT_MONTHS: usize = 7;
/// The counter of a month whose set takes no more ids. No set has this size.
const DROPPED: i64 = -1;
/// How many measured items a process remembers.
const MAX_MEASURED_ITEMS: usize = 10_000;

/// How an item recognises one event.
#[derive(Debug)]
pub(crate) struct AppliedIds {
    /// A producer can count the events of each aggregate, so the aggregate belongs to the id.
    id: Blob,
    /// The ids that a copy can have left instead, such as one that did not state its aggregate.
    copies: Vec<Blob>,
    /// What is written beside `id`, so that such copies find the event.
    for_copies: Vec<Blob>,
    /// What is written beside `id` to show that the backup of a restore has lacked the event.
    restore_mark: Option<Blob>,
    months: Months,
    pub(super) has_inbox_row: bool,
}

/// Whether an item takes more ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Room {
    /// Until one of its sets has this many.
    Until(usize),
    Full,
}

/// The room of the items that this process has measured. It saves a failed write for each event of a busy item.
#[derive(Default, derive_more::Debug)]
pub(crate) struct MeasuredItems(#[debug(skip)] Mutex<HashMap<[u8; 16], Room>>);

impl AppliedIds {
    pub(crate) fn new(Writer { consumer, event, now, restore_mark }: Writer<'_>, window: Duration) -> Self {
        let (key, occurred_at) = (event.key(), event.occurred_at().ok().flatten());
        let id = Blob::new(short_hash([&key, &event.aggregate_type, &event.aggregate_id]));
        let copy = match Blob::new(short_hash([&key, "", ""])) {
            without_aggregate if without_aggregate != id => Some(without_aggregate),
            _ => event.is_decoded().then(|| with_any_aggregate(&key)),
        };
        let months = Months::new(consumer, occurred_at.unwrap_or(now), now, window);
        let copies = copy.into_iter().chain(with_any_bus_id(event)).collect();
        let restore_mark = restore_mark.map(|end| Blob::new(short_hash([&key, "#restore", &end.to_string()])));
        Self { id, copies, for_copies: Vec::new(), restore_mark, months, has_inbox_row: true }
    }

    /// Also writes what the inbox would know: that the event was applied, after its decoder has lost the subject
    /// or when a copy has another id of EventBridge.
    pub(crate) fn without_inbox_row(mut self, event: &Envelope) -> Self {
        if event.is_decoded() && !(event.aggregate_type.is_empty() && event.aggregate_id.is_empty()) {
            self.for_copies.push(with_any_aggregate(&event.key()));
        }
        self.for_copies.extend(with_any_bus_id(event));
        Self { has_inbox_row: false, ..self }
    }

    pub(super) fn has_restore_mark(&self, item: &Item) -> bool {
        self.restore_mark.as_ref().is_some_and(|own| self.sets(item).flatten().any(|id| id == own))
    }

    /// Adds the id if there is room, and removes the sets that are too old.
    pub(super) fn write(&self, mut update: UpdateExpression, room: Room) -> UpdateExpression {
        if room != Room::Full {
            let ids = [&self.id].into_iter().chain(&self.for_copies).chain(&self.restore_mark).cloned().collect();
            update = update.add(&self.months.current, AttributeValue::Bs(ids));
            if self.has_inbox_row {
                update = update.add(&counter(&self.months.current), number(1));
            }
        }
        if self.has_inbox_row {
            update = self.months.forgotten.iter().fold(update, |update, name| update.remove(&counter(name)));
        }
        self.months.forgotten.iter().fold(update, |update, name| update.remove(name))
    }

    /// Returns the update that drops the sets whose ids all have inbox rows, if the item has such sets.
    pub(super) fn drop_sets(&self, item: &Item) -> Option<UpdateExpression> {
        let is_needless = |set: &&String| {
            let size = item.get(*set).and_then(|ids| ids.as_bs().ok()).map(Vec::len);
            size.is_some() && size == item.number(&counter(set))
        };
        let mut update = UpdateExpression::default().set(&counter(&self.months.current), number(DROPPED));
        let mut conditions = Vec::new();
        for set in self.months.remembered.iter().filter(is_needless) {
            conditions.push(format!("size(#{}) = #{}", update.alias(set, None), update.alias(&counter(set), None)));
            update = update.remove(set);
            if *set != self.months.current {
                update = update.set(&counter(set), number(DROPPED));
            }
        }
        (!conditions.is_empty()).then(|| update.only_if(&conditions.join(" AND "), []))
    }

    /// Returns whether the item was full in this month, although it may be small again.
    pub(super) fn was_full(&self, item: &Item) -> bool {
        self.has_inbox_row && item.number(&counter(&self.months.current)) == Some(DROPPED)
    }

    /// Returns the condition that the item has the event or must be measured, and its values. Their placeholders begin
    /// with `:0_`, which those of a handler do not.
    pub(super) fn obstacles(
        &self,
        update: &mut UpdateExpression,
        room: Room,
    ) -> (String, Vec<(&'static str, AttributeValue)>) {
        let sets: Vec<String> = self.months.remembered.iter().rev().map(|name| update.alias(name, None)).collect();
        let recent = || sets.iter().take(RECENT_MONTHS);
        let mut tests: Vec<String> = sets.iter().map(|set| format!("contains(#{set},:0_id)")).collect();
        let mut values = vec![(":0_id", AttributeValue::B(self.id.clone()))];
        for (name, copy) in [":0_copy", ":0_same"].into_iter().zip(&self.copies) {
            tests.extend(recent().map(|set| format!("contains(#{set},{name})")));
            values.push((name, AttributeValue::B(copy.clone())));
        }
        if let Room::Until(ids) = room {
            tests.extend(recent().map(|set| format!("size(#{set}) >= :0_room")));
            values.push((":0_room", number(ids)));
            if self.has_inbox_row {
                let alias = update.alias(&counter(&self.months.current), Some(number(DROPPED)));
                tests.push(format!("#{alias} = :{alias}"));
            }
        }
        (tests.join(" OR "), values)
    }

    /// Returns whether the item has the event.
    pub(super) fn is_in(&self, item: &Item) -> bool {
        self.sets(item).flatten().any(|id| *id == self.id || self.copies.contains(id))
    }

    /// If the item has used up `room`, returns the room that lasts until its next measurement.
    pub(super) fn next_room(&self, item: &Item, room: Room) -> Option<Room> {
        let largest = self.sets(item).map(Vec::len).max().unwrap_or_default();
        let is_used_up = matches!(room, Room::Until(ids) if largest >= ids || self.was_full(item));
        is_used_up.then_some(Room::Until(largest + IDS_PER_MEASUREMENT))
    }

    fn sets<'a>(&'a self, item: &'a Item) -> impl Iterator<Item = &'a Vec<Blob>> {
        self.months.remembered.iter().filter_map(|name| item.get(name)?.as_bs().ok())
    }
}

/// Names the attribute that counts the ids of a set that have inbox rows.
fn counter(set: &str) -> String {
    [set, "_rows"].concat()
}

/// No event has this id, because an aggregate type has no `#`.
fn with_any_aggregate(key: &str) -> Blob {
    Blob::new(short_hash([key, "#", ""]))
}

fn with_any_bus_id(event: &Envelope) -> Option<Blob> {
    let copy = event.origin.bus_copy.as_ref()?;
    Some(Blob::new(short_hash([&event.source, "#", &copy.lasting_id])))
}

impl MeasuredItems {
    pub(super) fn room(&self, item: &ItemUpdate, ids: &AppliedIds) -> Room {
        let rooms = lock(&self.0);
        let measured = if rooms.is_empty() { None } else { rooms.get(&Self::key(item, ids)).copied() };
        measured.unwrap_or(Room::Until(IDS_PER_MEASUREMENT))
    }

    pub(super) fn set_room(&self, item: &ItemUpdate, ids: &AppliedIds, room: Room) {
        let mut rooms = lock(&self.0);
        if rooms.len() >= MAX_MEASURED_ITEMS {
            rooms.clear();
        }
        rooms.insert(Self::key(item, ids), room);
    }

    /// A measurement lasts for one month, because the next month starts a new set and removes an old one.
    fn key(item: &ItemUpdate, ids: &AppliedIds) -> [u8; 16] {
        let key: BTreeMap<_, _> = item.key.iter().collect();
        short_hash([&item.table, &format!("{key:?}"), &ids.months.current])
    }
}

/// The attributes with the events that a consumer applied, one for each month.
#[derive(Debug, PartialEq, Eq)]
struct Months {
    /// To which this event is added.
    current: String,
    /// Which can have this event from an earlier delivery.
    remembered: Vec<String>,
    /// Whose events are too old to be applied.
    forgotten: Vec<String>,
}

impl Months {
    fn new(consumer: &str, occurred_at: Timestamp, now: Timestamp, window: Duration) -> Self {
        let name =
            |month: i32| format!("{PREFIX}{consumer}_{:04}_{:02}", month.div_euclid(12), month.rem_euclid(12) + 1);
        let after = |time: Timestamp, duration: Duration| time.checked_add(duration).unwrap_or(Timestamp::MAX);
        // Like an inbox row, the event is remembered from its own time if that is later.
        let from = occurred_at.min(after(now, MAX_FUTURE)).max(now);
        let last = month(after(from, MAX_CLOCK_SKEW));
        let first = month(now.checked_sub(window.saturating_add(MAX_CLOCK_SKEW)).unwrap_or(Timestamp::MIN));
        Self {
            current: name(month(from)),
            remembered: (first..=last).map(name).collect(),
            // An item that is not changed for a year keeps its old months.
            forgotten: (first - 12..first).map(name).collect(),
        }
    }
}

/// Numbers the months from year 0.
fn month(time: Timestamp) -> i32 {
    let date = TimeZone::UTC.to_datetime(time).date();
    i32::from(date.year()) * 12 + i32::from(date.month()) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    fn months(occurred_at: &str, now: &str, window: u32) -> [Vec<String>; 3] {
        let months = Months::new("billing", occurred_at.parse().unwrap(), now.parse().unwrap(), window * DAY);
        let short = |names: &[String]| names.iter().map(|name| name.replace("applied_by_billing_", "")).collect();
        [short(&[months.current]), short(&months.remembered), short(&months.forgotten[10..])]
    }

    #[test]
    fn an_event_is_remembered_in_the_month_of_its_commit() {
        let now = "2027-02-15T12:00:00Z";
        assert_eq!(
            months(now, now, 61),
            [vec!["2027_02"], vec!["2026_12", "2027_01", "2027_02"], vec!["2026_10", "2026_11"]]
        );
        assert_eq!(months("2027-01-01T00:00:00Z", now, 61), months(now, now, 61));
        let months = Months::new("a-b", Timestamp::UNIX_EPOCH, Timestamp::UNIX_EPOCH, DAY);
        assert_eq!((&*months.current, months.forgotten.len()), ("applied_by_a-b_1970_01", 12));
    }

    #[test]
    fn clocks_can_differ_by_a_day() {
        let remembered = |now: &str| months(now, now, 61)[1].join(" ");
        assert_eq!(remembered("2027-02-28T12:00:00Z"), "2026_12 2027_01 2027_02 2027_03");
        assert_eq!(remembered("2027-03-02T12:00:00Z"), "2026_12 2027_01 2027_02 2027_03");
        assert_eq!(remembered("2027-03-04T12:00:00Z"), "2027_01 2027_02 2027_03");
    }

    #[test]
    fn an_event_from_the_future_is_remembered_for_at_most_60_more_days() {
        let now = "2027-02-15T12:00:00Z";
        let [current, remembered, _] = months("2027-04-02T00:00:00Z", now, 61);
        assert_eq!(
            (current.join(" "), remembered.join(" ")),
            ("2027_04".into(), "2026_12 2027_01 2027_02 2027_03 2027_04".into())
        );
        assert_eq!(months("9999-04-02T00:00:00Z", now, 61)[0], ["2027_04"]);
    }
}
