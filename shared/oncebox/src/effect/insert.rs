use aws_sdk_dynamodb::types::Put;

use super::conditional::{ConditionalEffect, EVENT_RESTORE_SPAN, Existing, Writer};
use crate::dynamodb::Item;
use crate::dynamodb::store::ConditionalWrite;
use crate::dynamodb::store::attributes::{Attributes, number, string};
use crate::dynamodb::store::{Checksum, Footprint};
use crate::inbox::format1::{self, BodyHash};

/// The key of the event that inserted the item.
const INSERTED_BY: &str = "inserted_by";
/// The hash of that event's content.
const CONTENT_HASH: &str = "content_hash";
/// The consumer that inserted the item.
const CONSUMER: &str = "inserted_by_consumer";

/// Inserts one new item, once per event.
///
/// The item's key must follow from the event, because a generated key would be new in every delivery. The insert never
/// overwrites an existing item, and it recognises a duplicate by the attributes `inserted_by`, `content_hash` and
/// `inserted_by_consumer`, which it adds.
///
/// Other code can update the item but must keep these attributes. If the item is deleted and the event has no inbox
/// row, a copy inserts it again.
///
/// # Examples
/// ```
/// use oncebox::effect::Insert;
///
/// #[derive(serde::Serialize)]
/// struct Entry<'a> {
///     payment_id: &'a str,
///     cents: u64,
/// }
///
/// let entry = oncebox::dynamodb::to_item(&Entry { payment_id: "p-1", cents: 250 })?;
/// let insert = Insert::once("ledger", ["payment_id"], entry);
/// # drop(insert);
/// # Ok::<(), oncebox::dynamodb::NotAnItem>(())
/// ```
#[derive(derive_more::Debug)]
#[must_use = "the item is inserted only if the handler returns this"]
pub struct Insert {
    table: String,
    key: Vec<String>,
    #[debug("<{} attributes>", item.len())]
    item: Item,
}

impl Insert {
    /// Inserts `item` into `table`, whose key attributes are named by `key`.
    pub fn once<K>(table: impl Into<String>, key: K, item: Item) -> Self
    where
        K: IntoIterator,
        K::Item: Into<String>,
    {
        Self { table: table.into(), key: key.into_iter().map(Into::into).collect(), item }
    }

    fn check(&self) -> Result<(), String> {
        let table = &self.table;
        if self.key.is_empty() {
            return Err(format!("the insert into table {table:?} names no key attribute"));
        }
        if let Some(name) = self.key.iter().find(|name| !self.item.contains_key(*name)) {
            return Err(format!("the item for table {table:?} has no key attribute {name:?}"));
        }
        match [INSERTED_BY, CONTENT_HASH, CONSUMER].into_iter().find(|name| self.item.contains_key(*name)) {
            Some(name) => {
                Err(format!("the item for table {table:?} has the attribute {name:?}, which Insert reserves"))
            }
            None => Ok(()),
        }
    }
}

impl ConditionalEffect for Insert {
    fn write(&self, writer: Writer<'_>) -> Result<ConditionalWrite, String> {
        self.check()?;
        let mut put = Put::builder()
            .table_name(&self.table)
            .set_item(Some(self.item.clone()))
            .item(INSERTED_BY, string(writer.event.key()))
            .item(CONSUMER, string(writer.consumer))
            .item(CONTENT_HASH, string(writer.event.content_hash()));
        if let Some(mark) = writer.restore_mark {
            put = put.item(EVENT_RESTORE_SPAN, number(mark));
        }
        // Every key attribute, so that a wrong name cannot make the condition true for an existing item.
        let mut absent = Vec::new();
        for (index, name) in self.key.iter().enumerate() {
            put = put.expression_attribute_names(format!("#k{index}"), name);
            absent.push(format!("attribute_not_exists(#k{index})"));
        }
        let put = put.condition_expression(absent.join(" AND ")).build();
        put.map(ConditionalWrite::Put).map_err(|error| error.to_string())
    }

    fn checksum(&self) -> Checksum {
        Checksum::of_attributes(&self.item)
    }

    fn footprint(&self) -> Footprint {
        Footprint::INSERT.clone()
    }

    fn address(&self) -> (&str, Item) {
        let key = self.item.iter().filter(|(name, _)| self.key.contains(name));
        (&self.table, key.map(|(name, value)| (name.clone(), value.clone())).collect())
    }

    fn explain(&self, existing: Option<&Item>, writer: Writer<'_>) -> Existing {
        let table = &self.table;
        let Some(item) = existing else { return Existing::Changed };
        let by_other_consumer = item.string(CONSUMER).is_some_and(|consumer| consumer != writer.consumer);
        let has_other_content = match item.string(CONTENT_HASH) {
            Some(hash) => writer.event.contradicts(&hash),
            None => BodyHash::of(writer.event).contradicts(item),
        };
        match item.string(INSERTED_BY) {
            None => Existing::Permanent(format!(
                "table {table:?} has an item with this key that was not inserted by an event"
            )),
            Some(key) if key != writer.event.key() && !format1::is_key_of(&key, writer.event) => {
                Existing::Permanent(format!("table {table:?} has an item with this key from another event"))
            }
            Some(_) if has_other_content => {
                Existing::Permanent(format!("table {table:?} has an item from another event with the same id"))
            }
            Some(_) if by_other_consumer && self.item.iter().any(|(name, value)| item.get(name) != Some(value)) => {
                Existing::Permanent(format!(
                    "table {table:?} has a different item with this key from another consumer; give each its own key"
                ))
            }
            Some(_) => Existing::ByThisEvent,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::effect::samples::{billing, event, key};
    use crate::event::Envelope;

    fn item(by: &Envelope, hash: &str) -> Item {
        let mut item = key();
        item.insert(INSERTED_BY.to_owned(), string(by.key()));
        item.insert(CONTENT_HASH.to_owned(), string(hash));
        item
    }

    #[test]
    fn the_existing_item_decides() {
        let (a, b) = (event("a", "{}"), event("b", "{}"));
        let insert = Insert::once("ledger", ["pk"], key());
        let hash = a.content_hash();
        assert_eq!(insert.explain(Some(&item(&a, &hash)), billing(&a)), Existing::ByThisEvent);
        for (existing, reason) in [
            (item(&a, &event("a", "[1]").content_hash()), "with the same id"),
            (item(&b, &hash), "from another event"),
            (key(), "not inserted by an event"),
        ] {
            let explained = insert.explain(Some(&existing), billing(&a));
            assert!(matches!(&explained, Existing::Permanent(why) if why.contains(reason) && why.contains("ledger")));
        }
        assert_eq!(insert.explain(None, billing(&a)), Existing::Changed);
        let mut without_hash = item(&a, "");
        without_hash.remove(CONTENT_HASH);
        assert_eq!(insert.explain(Some(&without_hash), billing(&a)), Existing::ByThisEvent);
    }

    #[test]
    fn invalid_items_are_rejected_without_their_payload() {
        let error = |key: &[&str], item: Item| {
            Insert::once("ledger", key.iter().copied(), item).write(billing(&event("a", "{}"))).unwrap_err()
        };
        assert!(error(&[], key()).contains("no key attribute"));
        assert!(error(&["pk", "sk"], key()).contains("\"sk\""));
        for reserved in [INSERTED_BY, CONTENT_HASH] {
            let mut item = key();
            item.insert(reserved.to_owned(), string("a payload"));
            let error = error(&["pk"], item);
            assert!(error.contains(reserved) && !error.contains("payload"), "{error}");
        }
    }

    #[test]
    fn every_key_attribute_must_be_absent() {
        let mut item = key();
        item.insert("sk".to_owned(), string("1"));
        let write = Insert::once("ledger", ["pk", "sk"], item).write(billing(&event("a", "{}"))).unwrap();
        let ConditionalWrite::Put(put) = write else { panic!("{write:?}") };
        assert_eq!(
            put.condition_expression.as_deref(),
            Some("attribute_not_exists(#k0) AND attribute_not_exists(#k1)")
        );
    }
}
