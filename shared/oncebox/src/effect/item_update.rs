use std::borrow::Cow;

use aws_sdk_dynamodb::types::AttributeValue;

use crate::dynamodb::Item;
use crate::dynamodb::store::attributes::UpdateExpression;
use crate::dynamodb::store::{Checksum, Footprint};
use crate::dynamodb::table::{Written, check_attribute_name};

/// The key of an item, and the attributes that a handler sets or adds to.
#[derive(Clone, derive_more::Debug)]
pub(super) struct ItemUpdate {
    pub(super) table: String,
    #[debug("<{} attributes>", key.len())]
    pub(super) key: Item,
    #[debug("<{} attributes>", set.len())]
    set: Vec<(String, AttributeValue)>,
    #[debug("<{} attributes>", add.len())]
    add: Vec<(String, AttributeValue)>,
    remove: Vec<&'static str>,
    /// The attributes that another event with the same struct can have removed.
    pub(super) optional: Vec<&'static str>,
}

impl ItemUpdate {
    pub(super) fn new(table: String, key: Item) -> Self {
        Self { table, key, set: Vec::new(), add: Vec::new(), remove: Vec::new(), optional: Vec::new() }
    }

    pub(super) fn address(&self) -> (&str, Item) {
        (&self.table, self.key.clone())
    }

    pub(super) fn set(&mut self, name: String, value: AttributeValue) {
        self.set.push((name, value));
    }

    pub(super) fn set_all(&mut self, attributes: Item) {
        self.set.extend(attributes.into_iter().filter(|(name, value)| self.key.get(name) != Some(value)));
    }

    pub(super) fn add(&mut self, name: String, amount: AttributeValue) {
        self.add.push((name, amount));
    }

    /// Removes these attributes, except for those that get a value.
    pub(super) fn remove_unless_set(&mut self, names: Vec<&'static str>) {
        self.remove.extend(names);
        self.remove.sort_unstable();
        self.remove.dedup();
    }

    fn removed(&self) -> impl Iterator<Item = &str> {
        self.remove.iter().copied().filter(|name| self.written(name).is_none() && !self.key.contains_key(*name))
    }

    /// Returns this update without setting `name` to `value`.
    pub(super) fn without(&self, name: &str, value: &AttributeValue) -> Cow<'_, Self> {
        let mut update = Cow::Borrowed(self);
        if let Some(position) = self.set.iter().position(|set| set.0 == name && set.1 == *value) {
            update.to_mut().set.remove(position);
        }
        update
    }

    pub(super) fn checksum(&self) -> Checksum {
        let [set, add] = [&self.set, &self.add].map(|all| all.iter().map(|(name, value)| (name, value)));
        Checksum::of_attributes(set.chain(&self.key)).then(Checksum::of_attributes(add))
    }

    pub(super) fn footprint(&self) -> Footprint {
        let sets = self.set.iter().fold(Footprint::default(), |all, (name, _)| all.set(name));
        let sets = self.removed().fold(sets, Footprint::set);
        self.add.iter().fold(sets, |all, (name, _)| all.add(name))
    }

    pub(super) fn only_adds(&self) -> bool {
        self.set.is_empty()
    }

    pub(super) fn has_additions(&self) -> bool {
        !self.add.is_empty()
    }

    /// Returns whether `item` has every attribute of this update.
    pub(super) fn has_attributes(&self, item: &Item) -> bool {
        self.set.iter().chain(&self.add).all(|(name, _)| item.contains_key(name))
    }

    /// Returns an attribute to which this update gives a value, and which `item` lacks.
    pub(super) fn missing_in(&self, item: &Item) -> Option<&String> {
        let names = self.set.iter().filter(|(_, value)| !value.is_null()).map(|(name, _)| name);
        names.filter(|name| !item.contains_key(*name) && !self.optional.contains(&name.as_str())).min()
    }

    /// Returns what this update does to an attribute.
    pub(super) fn written(&self, name: &str) -> Option<Written<'_>> {
        let value = self.set.iter().find(|(known, _)| known == name).map(|(_, value)| Written::Value(value));
        value.or_else(|| self.add.iter().any(|(known, _)| known == name).then_some(Written::Sum))
    }

    /// Returns whether this update would leave `item` as it is.
    pub(super) fn has_values(&self, item: &Item) -> bool {
        self.add.is_empty()
            && self.removed().all(|name| !item.contains_key(name))
            && self.set.iter().all(|(name, value)| item.get(name) == Some(value))
    }

    /// Adds the attributes to `update`.
    ///
    /// # Errors
    /// Finds what DynamoDB would reject for every event, and names the attribute without its value. `owner` is the type
    /// that writes the attributes for which `is_reserved` returns true.
    pub(super) fn write(
        &self,
        update: UpdateExpression,
        owner: &str,
        is_reserved: impl Fn(&str) -> bool,
    ) -> Result<UpdateExpression, String> {
        let table = &self.table;
        if self.key.is_empty() {
            return Err(format!("the {owner} of an item in table {table:?} has no key"));
        }
        if let Some(name) = self.key.keys().find(|name| is_reserved(name)) {
            return Err(format!("the key of table {table:?} has the attribute {name:?}, which {owner} reserves"));
        }
        let names: Vec<&String> = self.set.iter().chain(&self.add).map(|(name, _)| name).collect();
        for (index, name) in names.iter().enumerate() {
            check_attribute_name(table, name, None);
            let problem = if is_reserved(name) {
                format!("is reserved by {owner}")
            } else if self.key.contains_key(*name) {
                "belongs to the key".to_owned()
            } else if names.iter().skip(index + 1).any(|other| other == name) {
                "is set twice".to_owned()
            } else {
                continue;
            };
            return Err(format!("attribute {name:?} of table {table:?} {problem}"));
        }
        let update = self.set.iter().fold(update, |update, (name, value)| update.set(name, value.clone()));
        let update = self.removed().filter(|name| !is_reserved(name)).fold(update, UpdateExpression::remove);
        Ok(self.add.iter().fold(update, |update, (name, value)| update.add(name, value.clone())))
    }
}
