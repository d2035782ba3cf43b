//! The version of an upserted item, and the attributes that say who wrote it.

use std::borrow::Cow;
use std::cmp::Ordering;

use aws_sdk_dynamodb::types::AttributeValue;
use jiff::Timestamp;

use super::conditional::{EVENT_RESTORE_SPAN, Existing, Writer};
use super::item_update::ItemUpdate;
use crate::dynamodb::Item;
use crate::dynamodb::store::ConditionalWrite;
use crate::dynamodb::store::Footprint;
use crate::dynamodb::store::attributes::{Attributes, UpdateExpression, number, string};
use crate::inbox::format1;

/// The version, or sequence, of the event that was applied last.
pub(super) const VERSION: &str = "version";
/// The key of that event.
pub(super) const EVENT_ID: &str = "event_id";
/// The hash of that event's content.
pub(super) const EVENT_HASH: &str = "event_hash";
/// The consumer that applied it.
const EVENT_CONSUMER: &str = "event_consumer";
/// All consumers that have applied an event in sequence.
const EVENT_ADVANCED_BY: &str = "event_advanced_by";
/// Epoch milliseconds of when the next event in sequence was applied last. Waiting events are retried sooner if that is recent.
pub(super) const EVENT_ADVANCED_AT: &str = "event_advanced_at";
/// With an event type after it: the last sequence of that type that advanced the item without a handler.
const EVENT_SKIPPED: &str = "event_skipped_";

#[derive(Debug)]
pub(super) struct VersionedWrite {
    pub(super) item: ItemUpdate,
    pub(super) version: u64,
    /// The attribute with the version, if the handler names it. Its value then counts, whoever wrote it.
    pub(super) attribute: Option<String>,
    /// Whether the event has no handler, and only advances the item.
    pub(super) is_skip: bool,
}

/// The version that the item must have.
#[derive(Debug, Clone, Copy)]
pub(super) enum Expect {
    Older,
    Previous,
}

impl VersionedWrite {
    pub(super) fn new(table: String, key: Item, version: u64) -> Self {
        Self { item: ItemUpdate::new(table, key), version, attribute: None, is_skip: false }
    }

    pub(super) fn write(&self, writer: Writer<'_>, expect: Expect) -> Result<ConditionalWrite, String> {
        let names = [VERSION, EVENT_ID, EVENT_HASH, EVENT_CONSUMER].map(|usual| self.name(usual));
        let [version, event_id, event_hash, event_consumer] = &names;
        let update = UpdateExpression::default()
            .set(version, number(self.version))
            .set(event_id, string(writer.event.key()))
            .set(event_hash, string(writer.event.content_hash()))
            .set(event_consumer, string(writer.consumer));
        // A struct can repeat the version.
        let item = self.item.without(version, &number(self.version));
        let mut update = item.write(update, "Upsert", |name| names.iter().any(|reserved| reserved == name))?;
        if matches!(expect, Expect::Previous) {
            update = update.set(&self.name(EVENT_ADVANCED_AT), number(writer.now.as_millisecond()));
            update = update.add(&self.name(EVENT_ADVANCED_BY), AttributeValue::Ss(vec![writer.consumer.to_owned()]));
        }
        if self.is_skip {
            update = update.set(&self.skipped_name(writer), number(self.version));
        } else if let Some(mark) = writer.restore_mark {
            update = update.set(EVENT_RESTORE_SPAN, number(mark));
        }

        let version = update.alias(version, None);
        let is_ours = if self.attribute.is_some() { "" } else { " AND attribute_exists(#event_id)" };
        let (comparison, value, can_be_new) = match expect {
            Expect::Older => ("<", self.version, true),
            Expect::Previous => ("=", self.version.saturating_sub(1), self.version == 1),
        };
        let mut condition = format!("#{version} {comparison} :version{is_ours}");
        if can_be_new {
            condition = format!("attribute_not_exists(#{version}) OR ({condition})");
        }
        let update = update.only_if(&condition, [(":version", number(value))]);
        update
            .build(&self.item.table, self.item.key.clone())
            .map(ConditionalWrite::Update)
            .map_err(|error| error.to_string())
    }

    pub(super) fn footprint(&self) -> Footprint {
        self.item.footprint().versioned_by(&self.name(VERSION))
    }

    /// Returns the item's version if it is older than this write; 0 if it has none.
    pub(super) fn existing_version(&self, existing: Option<&Item>, writer: Writer<'_>) -> Result<u64, Existing> {
        let Some(item) = existing.filter(|item| item.contains_key(&*self.name(VERSION))) else { return Ok(0) };
        let event_id = item.string(&self.name(EVENT_ID));
        if event_id.is_none() && self.attribute.is_none() {
            return Err(self.permanent(
                "has a version but no event_id; add .version_attribute(\"version\") if that is the version of an event, or \
                 name another attribute there",
            ));
        }
        let version: u64 = item
            .number(&self.name(VERSION))
            .ok_or_else(|| self.permanent("has a version that is not a whole number"))?;
        let by_this_event = event_id.as_ref().is_some_and(|id| *id == writer.event.key());
        let is_other = |hash: Cow<'_, str>| writer.event.contradicts(&hash);
        if by_this_event && item.string(&self.name(EVENT_HASH)).is_some_and(is_other) {
            return Err(self.permanent("was written by another event with the same id"));
        }
        let by_this_event = by_this_event || event_id.as_ref().is_some_and(|id| format1::is_key_of(id, writer.event));
        let explained = match version.cmp(&self.version) {
            Ordering::Less => return Ok(version),
            Ordering::Equal if by_this_event => Existing::ByThisEvent,
            Ordering::Equal if event_id.is_some() => {
                self.permanent(&format!("has version {version} from another event"))
            }
            Ordering::Greater if by_this_event => Existing::Duplicate,
            Ordering::Equal | Ordering::Greater => Existing::Newer,
        };
        self.check_skipped(item, writer)?;
        self.check_other_consumer(item, writer, by_this_event)?;
        Err(explained)
    }

    pub(super) fn advanced_at(&self, existing: Option<&Item>) -> Option<Timestamp> {
        Timestamp::from_millisecond(existing?.number(&self.name(EVENT_ADVANCED_AT))?).ok()
    }

    /// Fails if the item may have passed this event while it had no handler, because its effect is then missing.
    fn check_skipped(&self, item: &Item, writer: Writer<'_>) -> Result<(), Existing> {
        match item.number::<u64>(&self.skipped_name(writer)) {
            Some(last) if self.version <= last && !self.is_skip => Err(self.permanent(&format!(
                "skipped events of this type up to sequence {last}, because they had no handler; this one cannot be \
                 applied in order now, so save its body, discard it with --final, and then correct the item"
            ))),
            _ => Ok(()),
        }
    }

    fn skipped_name(&self, writer: Writer<'_>) -> String {
        format!("{}{:.100}", self.name(EVENT_SKIPPED), writer.event.event_type)
    }

    /// Fails if another consumer has advanced the version without doing the work of this write. A renamed consumer has done
    /// it, and so has one that keeps the same attributes for other event types.
    fn check_other_consumer(&self, item: &Item, writer: Writer<'_>, by_this_event: bool) -> Result<(), Existing> {
        let is_done = if by_this_event { self.item.has_values(item) } else { self.item.has_attributes(item) };
        let last = item.string(&self.name(EVENT_CONSUMER)).filter(|_| !is_done);
        // A newer state does not replace an addition, so any consumer of the past can have taken its turn.
        let earlier = item.get(&*self.name(EVENT_ADVANCED_BY)).filter(|_| !by_this_event && self.item.has_additions());
        let earlier = earlier.and_then(|names| names.as_ss().ok()).into_iter().flatten().map(String::as_str);
        match earlier.chain(last.as_deref()).find(|name| *name != writer.consumer) {
            Some(other) => Err(self.permanent(&format!(
                "shares its version with consumer {other:?}, so this write may be missing; give each consumer its own \
                 .version_attribute(…), and redrive the message"
            ))),
            None => Ok(()),
        }
    }

    /// Returns the name that an attribute has beside the version attribute of this write.
    fn name<'a>(&'a self, usual: &'a str) -> Cow<'a, str> {
        match self.attribute.as_deref() {
            None | Some(VERSION) => usual.into(),
            Some(attribute) if usual == VERSION => attribute.into(),
            Some(attribute) => format!("{attribute}_{usual}").into(),
        }
    }

    fn permanent(&self, problem: &str) -> Existing {
        Existing::Permanent(format!("the item in table {:?} {problem}", self.item.table))
    }
}
