//! What an inbox row remembers about its transaction, so that a restore can redo the writes and nothing else.
//!
//! A receipt does not have the response of a call, because `oncebox erase` could not reach it there.

use aws_sdk_dynamodb::types::{AttributeValue, TransactWriteItem};
use serde::{Deserialize, Serialize};

use super::row;
use crate::dynamodb::Item;
use crate::dynamodb::store::attributes::Attributes;
use crate::dynamodb::store::{Checksum, Footprint, ItemId, fnv};
use crate::event::sha256_hex;

/// Hexadecimal digits of a hash in a receipt. It is compared with one other hash, never looked up among many.
const HASH_DIGITS: usize = 12;

/// The attribute `oncebox_receipt`, which is stored as JSON. It has no payload.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Receipt {
    /// Epoch microseconds at which the transaction was built, or sent after a delay. It is the first field, for
    /// [`set_time`](Self::set_time) and for the CLI's filter of the inbox.
    pub(crate) at: i64,
    /// The seconds that its invocation had left for sending it.
    pub(crate) within: u32,
    /// Epoch nanoseconds of `Message::now` in the event's first commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) now: Option<i64>,
    /// A checksum of the event's aggregate, by which a lost event without a message holds back later ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) of: Option<u32>,
    /// Whether the transaction had no write of the handler, so that no restore can lose anything of it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) no_writes: bool,
    /// Whether an operator has discarded the event finally, so that no handler has run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) discarded: bool,
    /// Whether the event's timer was cancelled or set again before any consumer claimed the event, so that it has had no effect.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) cancelled: bool,
    /// Whether a redo had no write, although an earlier transaction of the event may have had some.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) empty_redo: bool,
    /// A hash of the types and aggregates of its events, and of the timers that it changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) sent: Option<String>,
    /// A hash of the data of the events that it emitted or scheduled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) data: Option<String>,
    /// A checksum of that data in which no order counts, if the data has a list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unordered: Option<Checksum>,
    /// A checksum of the writes of the event's first commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) wrote: Option<Checksum>,
    /// The same with the changes of the numbers that the handler has read and set, if it emits and that makes a difference.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) changed: Option<Checksum>,
    /// A checksum of what the handler has read for that commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) saw: Option<Checksum>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) redone: Option<Redone>,
    /// The items that it wrote, if the deployment had a span.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) items: Vec<Written>,
    /// The attributes that it wrote in each of these items, if they are known.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) footprints: Vec<Footprint>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) call: Option<CallReceipt>,
    /// The commits of the event that restores have lost. A backup of a replaced table can still have one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) earlier: Vec<LostCommit>,
}

/// How a redo compares with the event's first commit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Redone {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) difference: Option<Difference>,
    /// The writes whose items the handler has found as before. No addition can have been swapped with them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) checked: Vec<Written>,
    /// Whether the handler has read other values, and sets an item that it has read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) other_reads: bool,
    /// The write of an upsert that was skipped, because a newer one came first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stale: Option<(Written, Footprint)>,
    /// Whether the tables had its writes already, from the backup or from an operator.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) settled: bool,
    /// Whether they are from an operator.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) by_hand: bool,
}

impl Redone {
    pub(crate) fn settled(by_hand: bool) -> Self {
        Self { settled: true, by_hand, ..Self::default() }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Difference {
    Writes,
    /// Only what it would emit or schedule.
    Data,
}

/// The call whose response a transaction has committed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CallReceipt {
    /// A hash of the provider, and of the operation's name or route.
    pub(crate) operation: String,
    /// Hashes of the executable and of the closures, if the operation has no name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) code: Option<String>,
    /// The idempotency key, if the provider got it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<String>,
    /// A hash of the URL and the header to which the key was sent.
    pub(crate) place: String,
    /// Epoch milliseconds of the first request with this key.
    pub(crate) started_at: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LostCommit {
    pub(crate) at: i64,
    pub(crate) within: u32,
    /// The end of the span that has lost it, in epoch milliseconds.
    pub(crate) until: i64,
}

/// A write of one item, as far as it matters for the order of redos.
///
/// The highest 8 bits are a checksum of the table, and the next 23 one of the key, or 0 if the key is unknown. The lowest bit
/// says that the write commutes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Written(u32);

impl Written {
    const TABLE: u32 = 0xFF00_0000;
    const KEY: u32 = 0x00FF_FFFE;
    const COMMUTES: u32 = 1;
    /// Stands for writes that are not known, and conflicts with every write.
    const ANY: Self = Self(0);

    /// Two writes that commute have the same result in either order, as additions do.
    pub(crate) fn new(table: &str, item: Option<&ItemId>, commutes: bool) -> Self {
        let key = item.map_or(0, |item| (checksum(&[item.as_str()]) & Self::KEY).max(2));
        Self((checksum(&[table]) & Self::TABLE) | key | u32::from(commutes))
    }

    /// Returns the writes of an event that an operator has finished. If its handler has shown none, they can be any.
    pub(crate) fn or_any(shown: &[Self]) -> Vec<Self> {
        if shown.is_empty() { vec![Self::ANY] } else { shown.to_vec() }
    }

    pub(crate) fn commutes(self) -> bool {
        self.0 & Self::COMMUTES != 0
    }

    /// Returns a read of the same item, which counts as a write that does not commute.
    pub(crate) fn as_read(self) -> Self {
        Self(self.0 & !Self::COMMUTES)
    }

    pub(crate) fn as_addition(self) -> Self {
        Self(self.0 | Self::COMMUTES)
    }

    /// Returns the writes of the same item whose order with this one matters.
    pub(crate) fn rivals(self) -> impl Iterator<Item = Self> {
        [self.as_read(), self.as_addition()].into_iter().filter(move |other| other.conflicts_with(self))
    }

    /// Returns a write of an unknown item of the same table.
    pub(crate) fn of_any_item(self) -> Self {
        Self(self.0 & Self::TABLE)
    }

    /// Returns [`of_any_item`](Self::of_any_item), unless the write is not known.
    pub(crate) fn table(self) -> Option<Self> {
        (self != Self::ANY).then(|| self.of_any_item())
    }

    /// Returns whether the table has the checksum of this write's table.
    pub(crate) fn may_be_in(self, table: &str) -> bool {
        self.0 & Self::TABLE == checksum(&[table]) & Self::TABLE
    }

    /// Returns a number that is the same for all writes of the item, if its key is known.
    pub(crate) fn item(self) -> Option<u32> {
        (self.0 & Self::KEY != 0).then_some(self.0 & !Self::COMMUTES)
    }

    /// Returns whether the result can depend on the order of this write and one of the others.
    pub(crate) fn conflicts_with_any(self, others: &[Self]) -> bool {
        others.iter().any(|other| self.conflicts_with(*other))
    }

    fn conflicts_with(self, other: Self) -> bool {
        let may_be_same_item = match self.item().zip(other.item()) {
            Some((one, other)) => one == other,
            None => self.0 & Self::TABLE == other.0 & Self::TABLE,
        };
        self == Self::ANY || other == Self::ANY || (may_be_same_item && !(self.commutes() && other.commutes()))
    }
}

/// Returns FNV-1a of the joined texts. It runs for every event, and two equal checksums only make an event wait.
pub(crate) fn checksum(texts: &[&str]) -> u32 {
    fnv(texts.iter().flat_map(|text| text.bytes()))
}

impl Receipt {
    /// Returns the receipt of a row that only points to another one.
    pub(crate) fn without_writes() -> Self {
        Self { no_writes: true, ..Self::default() }
    }

    /// Returns the receipt of a final discard. Earlier releases do not know its mark. They redo no row without writes, and its time
    /// keeps them from taking it for a row that [only points](Self::without_writes) to another one.
    pub(crate) fn of_discard(at: i64, within: u32) -> Self {
        Self { at, within, discarded: true, ..Self::without_writes() }
    }

    /// Returns the receipt of an event whose timer was cancelled. Earlier releases treat it like [that of a discard](Self::of_discard).
    pub(crate) fn of_cancel(at: i64, within: u32) -> Self {
        Self { at, within, cancelled: true, ..Self::without_writes() }
    }

    /// Returns whether no transaction of the event has had a write. After a redo, `wrote` does not show that, because it is still
    /// the checksum of the first commit.
    pub(crate) fn has_nothing_to_lose(&self) -> bool {
        self.no_writes || self.has_only_checked() && self.redone.is_none()
    }

    /// Returns whether the first commit and the latest redo had checks, but no write. Up to format 7, such a commit can have stored the
    /// checksum of no writes instead of `no_writes`.
    pub(crate) fn has_only_checked(&self) -> bool {
        let has_redo_written = self.redone.as_ref().is_some_and(|redone| redone.difference == Some(Difference::Writes));
        self.wrote == Some(Checksum::default()) && !has_redo_written
    }

    /// Returns whether a final discard has written the row.
    pub(crate) fn is_discard(row: &Item) -> bool {
        Self::read(row).is_some_and(|receipt| receipt.discarded)
    }

    /// Returns `None` for a row up to format 4, and for that of another language or of a user's own transaction.
    pub(crate) fn read(row: &Item) -> Option<Self> {
        serde_json::from_str(&row.string(row::RECEIPT)?).ok()
    }

    /// Replaces the time of the receipt that an action writes, if it writes one. This runs for every event of a busy item, so
    /// it does not parse the JSON.
    pub(crate) fn set_time(action: &mut TransactWriteItem, at: i64) {
        const START: &str = r#"{"at":"#;
        if let Some(AttributeValue::S(json)) = action.put.as_mut().and_then(|put| put.item.get_mut(row::RECEIPT))
            && let Some(digits) = json.strip_prefix(START).and_then(|rest| rest.find(','))
        {
            json.replace_range(START.len()..START.len() + digits, &at.to_string());
        }
    }

    pub(crate) fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Returns the short hash of a list of texts.
    pub(crate) fn hash(texts: &[impl AsRef<str>]) -> String {
        // UTF-8 does not have this byte.
        let bytes = texts.iter().flat_map(|text| text.as_ref().bytes().chain([0xFF]));
        let mut hash = sha256_hex(&Vec::from_iter(bytes));
        hash.truncate(HASH_DIGITS);
        hash
    }
}
