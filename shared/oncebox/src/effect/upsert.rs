use aws_sdk_dynamodb::types::AttributeValue;
use serde::Serialize;

use super::conditional::{ConditionalEffect, Existing, Gap, Writer};
use super::versioned::{Expect, VersionedWrite};
use crate::dynamodb::store::ConditionalWrite;
use crate::dynamodb::store::{Checksum, Footprint};
use crate::dynamodb::table::Outline;
use crate::dynamodb::{Item, NotAnItem, to_item};
use crate::support::mistakes::Mistake;
use crate::telemetry::redacted_name;

/// Writes the state of one item if its version is newer.
///
/// Use it if every event carries the complete state, such as "status is RESERVED", because an older event that arrives
/// late is stale and changes nothing. Every event must therefore set the same attributes.
/// If events carry changes, use [`Upsert::next`] or [`Effects`](super::Effects).
///
/// It saves a read, but a snapshot cannot repair its item: another event with the item's version is quarantined. The view in
/// "Keep a read model" (`docs/how-to/read-model.md`) can be repaired.
///
/// `None` is stored as `NULL`, which DynamoDB rejects in the key of an index. Give such a field `skip_serializing_if`, and
/// [`set_all`](Self::set_all) removes it.
///
/// The item keeps the version in `version`, and who wrote it in `event_id`, `event_hash` and `event_consumer`. Other code
/// can update the item but must keep these attributes; if you write versions yourself, write an `event_id` too and remove
/// `event_hash`. If the item already has a `version`, or if several consumers write it, see
/// [`version_attribute`](Self::version_attribute).
///
/// # Examples
/// ```
/// # use aws_sdk_dynamodb::types::AttributeValue;
/// use oncebox::effect::Upsert;
///
/// let key = [("order_id".to_owned(), AttributeValue::S("o-1".into()))];
/// let upsert = Upsert::if_newer("order_status", key.into(), 2).set("status", AttributeValue::S("RESERVED".into()));
/// # drop(upsert);
/// ```
///
/// # Deletions
/// Never delete the item, and give it no TTL. Its version would go with it, so a late event would bring the entity back.
/// Write a *tombstone* instead: an item that is marked as deleted, and that your readers skip.
///
/// ```
/// # use aws_sdk_dynamodb::types::AttributeValue;
/// use oncebox::effect::Upsert;
///
/// #[derive(serde::Serialize)]
/// struct User {
///     name: Option<String>,
///     deleted: bool,
/// }
///
/// let key = || [("user_id".to_owned(), AttributeValue::S("u-1".into()))].into();
/// let tombstone = Upsert::if_newer("users", key(), 3).set_all(&User { name: None, deleted: true })?;
/// // This change is stale if it arrives after the deletion.
/// let change = Upsert::if_newer("users", key(), 2).set_all(&User { name: Some("Ann".into()), deleted: false })?;
/// # drop((tombstone, change));
/// # Ok::<(), oncebox::dynamodb::NotAnItem>(())
/// ```
///
/// If the entity is created again, its producer must [continue its sequence](crate::event::Emit::sequence).
#[derive(Debug)]
#[must_use = "the item is written only if the handler returns this"]
pub struct Upsert(VersionedWrite);

/// Applies every event of an entity once and in order to one item; created by [`Upsert::next`].
///
/// The write succeeds if the item's `version` is one less than the event's sequence. If an earlier event is missing,
/// the event is retried until that event has been applied. Because each event is applied exactly once, the write can
/// also [`add`](Self::add) to attributes.
///
/// It has these requirements:
/// * The producer numbers the events of each entity 1, 2, 3 and so on, without gaps.
/// * The queue receives all of them, without a filter by event type.
/// * A new view begins with sequence 1 of each entity, and cannot begin in the middle. If the first events are no longer
///   kept, use the view and the snapshot in "Keep a read model" (`docs/how-to/read-model.md`).
/// * The item of a deleted entity stays as a [tombstone](Upsert#deletions).
/// * The consumer advances the item for events without a handler; see
///   [`on_unhandled`](crate::consumer::Builder::on_unhandled).
/// * An event in quarantine leaves a gap, so later events wait and go to quarantine too. Redrive them in order.
/// * Before you change an existing handler to this effect, write the last applied sequence into each item's version,
///   and name that attribute with [`version_attribute`](Self::version_attribute).
///
/// If you discard an event, the later events wait until you advance the item with the conditional update of "Book a
/// sequence" in `docs/operations.md`. Setting the version without that condition loses earlier events that are not applied yet.
///
/// On a FIFO queue, use a batch size of 10. A late event can overtake the events that wait for it only if they are in
/// the same batch. If the waiting events fill the whole batch, the consumer quarantines them after 10 minutes, so
/// that the missing event can arrive. Redrive them afterwards.
///
/// # Examples
/// ```
/// # use aws_sdk_dynamodb::types::AttributeValue;
/// use oncebox::effect::Upsert;
///
/// let key = [("account_id".to_owned(), AttributeValue::S("a-1".into()))];
/// let next = Upsert::next("balances", key.into(), 7).add("cents", AttributeValue::N("250".into()));
/// # drop(next);
/// ```
#[derive(Debug)]
#[must_use = "the item is written only if the handler returns this"]
pub struct UpsertNext(VersionedWrite);

impl Upsert {
    /// Writes the item if it does not exist or if its version is lower than `version`.
    ///
    /// Let every event type set the same attributes, or use [`next`](Self::next). A late event is stale, so an attribute
    /// that the newer event has not set keeps its older value.
    pub fn if_newer(table: impl Into<String>, key: Item, version: u64) -> Self {
        Self(VersionedWrite::new(table.into(), key, version))
    }

    /// Writes the item if `sequence` follows its version. See [`UpsertNext`].
    pub fn next(table: impl Into<String>, key: Item, sequence: u64) -> UpsertNext {
        UpsertNext(VersionedWrite::new(table.into(), key, sequence))
    }

    /// Sets an attribute. The key and the attributes that [`Upsert`] keeps cannot be set.
    pub fn set(mut self, name: impl Into<String>, value: AttributeValue) -> Self {
        self.0.item.set(name.into(), value);
        self
    }

    /// Sets the fields of a struct as attributes, except for those that repeat the key or the version.
    ///
    /// A field that `skip_serializing_if` omits is removed, unless you [`set`](Self::set) it. In a struct with `#[serde(flatten)]`,
    /// such a field keeps its stored value, which then depends on the order of the events.
    ///
    /// # Errors
    /// Returns [`NotAnItem`] if `serde_dynamo` cannot convert the value.
    pub fn set_all(mut self, value: &impl Serialize) -> Result<Self, NotAnItem> {
        self.0.item.set_all(to_item(value)?);
        if let Outline::Struct { skipped, optional } = Outline::of(value) {
            self.0.item.remove_unless_set(skipped);
            self.0.item.optional.extend(optional);
        }
        Ok(self)
    }

    /// Names the attribute that has the version of the last event.
    ///
    /// * If the item's `version` means something else, such as the counter of an optimistic lock, choose another name.
    /// * If several consumers write their own attributes of one item, each needs its own name.
    /// * If your code has written the versions of events so far, name its attribute, even if that is `version`.
    ///
    /// With a name other than `version`, the other attributes begin with it too, such as `shipping_event_id`. Do not change
    /// the name later without copying the version.
    pub fn version_attribute(mut self, name: impl Into<String>) -> Self {
        self.0.attribute = Some(name.into());
        self
    }
}

impl UpsertNext {
    /// Names the attribute that has the sequence of the last event. See [`Upsert::version_attribute`].
    pub fn version_attribute(mut self, name: impl Into<String>) -> Self {
        self.0.attribute = Some(name.into());
        self
    }

    /// Sets an attribute. The key and the attributes that [`Upsert`] keeps cannot be set.
    pub fn set(mut self, name: impl Into<String>, value: AttributeValue) -> Self {
        self.0.item.set(name.into(), value);
        self
    }

    /// Sets the fields of a struct as attributes, except for those that repeat the key or the version.
    ///
    /// # Errors
    /// Returns [`NotAnItem`] if `serde_dynamo` cannot convert the value.
    pub fn set_all(mut self, value: &impl Serialize) -> Result<Self, NotAnItem> {
        self.0.item.set_all(to_item(value)?);
        Ok(self)
    }

    /// Adds to a number or to a set, where a missing attribute counts as 0 or as an empty set.
    pub fn add(mut self, name: impl Into<String>, amount: AttributeValue) -> Self {
        self.0.item.add(name.into(), amount);
        self
    }

    /// Records in the item that the event had no handler.
    pub(crate) fn skip(mut self) -> Self {
        self.0.is_skip = true;
        self
    }
}

impl ConditionalEffect for Upsert {
    fn write(&self, writer: Writer<'_>) -> Result<ConditionalWrite, String> {
        self.0.write(writer, Expect::Older)
    }

    fn checksum(&self) -> Checksum {
        self.0.item.checksum().then(Checksum::of(self.0.version.to_be_bytes()))
    }

    fn footprint(&self) -> Footprint {
        self.0.footprint()
    }

    fn address(&self) -> (&str, Item) {
        self.0.item.address()
    }

    fn explain(&self, existing: Option<&Item>, writer: Writer<'_>) -> Existing {
        match self.0.existing_version(existing, writer) {
            Ok(_) => Existing::Changed,
            Err(Existing::Newer) => {
                if let Some(name) = existing.and_then(|item| self.0.item.missing_in(item)) {
                    let name = redacted_name(name);
                    Mistake::UpsertAttributesDiffer.report(format_args!(
                        "a late event is stale, so its item in {} does not get {name}, which the newer event has not set",
                        self.0.item.table
                    ));
                }
                Existing::Newer
            }
            Err(explained) => explained,
        }
    }
}

impl ConditionalEffect for UpsertNext {
    fn write(&self, writer: Writer<'_>) -> Result<ConditionalWrite, String> {
        match self.0.version {
            0 => Err(format!("sequence 0 for table {:?} is invalid: sequences begin at 1", self.0.item.table)),
            _ => self.0.write(writer, Expect::Previous),
        }
    }

    fn checksum(&self) -> Checksum {
        self.0.item.checksum().then(Checksum::of(self.0.version.to_be_bytes()))
    }

    fn footprint(&self) -> Footprint {
        self.0.footprint().in_sequence()
    }

    fn address(&self) -> (&str, Item) {
        self.0.item.address()
    }

    fn explain(&self, existing: Option<&Item>, writer: Writer<'_>) -> Existing {
        let expected = match self.0.existing_version(existing, writer) {
            Ok(version) => version.saturating_add(1),
            Err(explained) => return explained,
        };
        if self.0.version == expected {
            return Existing::Changed;
        }
        let problem = format!(
            "an earlier event is missing: the item in table {:?} expects sequence {expected}, and this event has {}",
            self.0.item.table, self.0.version
        );
        let (sequence, advanced_at) = (self.0.version, self.0.advanced_at(existing));
        Existing::Gap(problem, Gap { sequence, missing: sequence.saturating_sub(expected), advanced_at })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dynamodb::store::attributes::{number, string};
    use crate::effect::samples::{billing, event, key};
    use crate::effect::versioned::{EVENT_HASH, EVENT_ID, VERSION};

    fn versioned(version: u64, id: &str) -> Item {
        let event_id = string(event(id, "{}").key());
        Item::from([(VERSION.to_owned(), number(version)), (EVENT_ID.to_owned(), event_id)])
    }

    fn if_newer(existing: Option<&Item>) -> Existing {
        Upsert::if_newer("t", key(), 2).explain(existing, billing(&event("b", "{}")))
    }

    fn next(sequence: u64, existing: Option<&Item>) -> Existing {
        Upsert::next("t", key(), sequence).explain(existing, billing(&event("b", "{}")))
    }

    #[test]
    fn if_newer_explains_a_false_condition_by_the_existing_item() {
        assert_eq!(if_newer(Some(&versioned(3, "c"))), Existing::Newer);
        assert_eq!(if_newer(Some(&versioned(3, "b"))), Existing::Duplicate);
        assert_eq!(if_newer(Some(&versioned(2, "b"))), Existing::ByThisEvent);
        assert!(matches!(if_newer(Some(&versioned(2, "x"))), Existing::Permanent(why) if why.contains("version 2")));
        for existing in [Some(&versioned(1, "a")), Some(&Item::new()), None] {
            assert_eq!(if_newer(existing), Existing::Changed);
        }
    }

    #[test]
    fn another_event_with_the_same_id_is_not_a_duplicate() {
        for version in [2, 3] {
            let mut item = versioned(version, "b");
            item.insert(EVENT_HASH.to_owned(), string(event("b", "{}").content_hash()));
            assert!(matches!(if_newer(Some(&item)), Existing::ByThisEvent | Existing::Duplicate));
            item.insert(EVENT_HASH.to_owned(), string(event("b", "[]").content_hash()));
            assert!(matches!(if_newer(Some(&item)), Existing::Permanent(why) if why.contains("same id")));
        }
    }

    #[test]
    fn versions_of_other_writers_are_not_compared() {
        let mut item = versioned(1, "a");
        for version in [number("1.5"), number("-1"), number("18446744073709551616"), string("1")] {
            item.insert(VERSION.to_owned(), version);
            assert!(matches!(if_newer(Some(&item)), Existing::Permanent(why) if why.contains("whole number")));
        }
        item.insert(VERSION.to_owned(), number(u64::MAX));
        assert_eq!(if_newer(Some(&item)), Existing::Newer);
        item.remove(EVENT_ID);
        assert!(matches!(if_newer(Some(&item)), Existing::Permanent(why) if why.contains("event_id")));
    }

    #[test]
    fn next_names_the_sequence_that_is_missing() {
        let gap = |explained: Existing, expected: &str| {
            assert!(matches!(&explained, Existing::Gap(why, _) if why.contains(expected)), "{explained:?}");
        };
        gap(next(2, None), "expects sequence 1, and this event has 2");
        gap(next(2, Some(&Item::new())), "expects sequence 1, and this event has 2");
        gap(next(7, Some(&versioned(4, "a"))), "expects sequence 5, and this event has 7");
        gap(next(7, Some(&versioned(4, "b"))), "expects sequence 5, and this event has 7");
    }

    #[test]
    fn next_explains_applied_sequences_like_if_newer() {
        assert_eq!(next(2, Some(&versioned(3, "c"))), Existing::Newer);
        assert_eq!(next(2, Some(&versioned(2, "b"))), Existing::ByThisEvent);
        assert!(matches!(next(2, Some(&versioned(2, "x"))), Existing::Permanent(_)));
        assert_eq!(next(1, None), Existing::Changed);
        assert_eq!(next(2, Some(&versioned(1, "a"))), Existing::Changed);
        assert_eq!(next(u64::MAX, Some(&versioned(u64::MAX, "b"))), Existing::ByThisEvent);
    }

    #[test]
    fn sequences_begin_at_1() {
        let zero = Upsert::next("t", key(), 0).write(billing(&event("b", "{}")));
        assert!(zero.unwrap_err().contains("begin at 1"));
        assert!(Upsert::next("t", key(), u64::MAX).write(billing(&event("b", "{}"))).is_ok());
    }

    #[test]
    fn invalid_attributes_are_named_without_their_values() {
        let write = |set: &[&str], add: &[&str]| {
            let payload = || string("a payload");
            let next = set.iter().fold(Upsert::next("orders", key(), 1), |next, name| next.set(*name, payload()));
            add.iter().fold(next, |next, name| next.add(*name, payload())).write(billing(&event("b", "{}")))
        };
        for (set, add, problem) in [
            (vec!["version"], vec![], "reserved"),
            (vec!["a", "event_id"], vec![], "reserved"),
            (vec!["event_hash"], vec![], "reserved"),
            (vec![], vec!["version"], "reserved"),
            (vec!["pk"], vec![], "belongs to the key"),
            (vec!["a", "b", "a"], vec![], "set twice"),
            (vec!["a"], vec!["a"], "set twice"),
        ] {
            let error = write(&set, &add).unwrap_err();
            assert!(error.contains(problem) && error.contains("orders") && !error.contains("payload"), "{error}");
        }
        assert!(write(&["a", "b"], &["c"]).is_ok());
        let error = |key: Item| Upsert::if_newer("t", key, 1).write(billing(&event("b", "{}"))).unwrap_err();
        assert!(error(Item::new()).contains("no key"));
        assert!(error(versioned(1, "a")).contains("reserves"));
    }
}
