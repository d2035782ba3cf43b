//! Indexes, and the queries and scans of a `List`.

use aws_sdk_dynamodb::operation::query::QueryInput;
use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::dynamodb::{Item, Page};

use super::condition;
use super::expression::Placeholders;
use super::key::{KeyValue, MAX_KEY_BYTES};
use super::rejection::Rejection;
use super::table::{Index, SAME_KEYS, Schema, Table};

impl Table {
    /// Returns the keys of the table or of one of its indexes.
    pub(super) fn schema_of(&self, index: Option<&str>) -> Result<&Schema, Rejection> {
        let Some(name) = index else { return Ok(&self.schema) };
        let missing = || {
            let mut names = Vec::from_iter(self.indexes.keys());
            names.sort();
            Rejection::invalid(format!("there is no index {name:?}; add it with Given::index; the table has {names:?}"))
        };
        self.indexes.get(name).map(|index| &index.schema).ok_or_else(missing)
    }

    /// Returns an item as the table or an index has it.
    pub(super) fn project(&self, index: Option<&str>, item: &Item) -> Item {
        let mut item = item.clone();
        if let Some(Index { schema, projected: Some(names), .. }) = index.and_then(|name| self.indexes.get(name)) {
            item.retain(|name, _| self.key_names().chain(schema.names()).chain(names).any(|kept| kept == name));
        }
        item
    }

    /// Checks the values that an item has for the keys of the indexes. An item that lacks one is not in the index.
    pub(super) fn check_keys(&self, item: &Item) -> Result<(), Rejection> {
        for (index, Index { schema, .. }) in self.indexes.iter().filter(|(_, index)| index.is_checked) {
            for (name, max_bytes) in schema.names().zip(MAX_KEY_BYTES) {
                let Some(value) = item.get(name) else { continue };
                let length = KeyValue::new(value).filter(|_| self.fits(name, value)).map(|key| key.len());
                if !length.is_some_and(|length| (1..=max_bytes).contains(&length)) {
                    let reject = if length == Some(0) { Rejection::up_front } else { Rejection::explained };
                    return Err(reject(format!(
                        "the key {name:?} of the index {index:?} is NULL, empty, too long or of another type"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Returns whether a value has the type that other items have for this key.
    pub(super) fn fits(&self, name: &str, value: &AttributeValue) -> bool {
        self.key_types.get(name).is_none_or(|known| *known == std::mem::discriminant(value))
    }

    /// Answers a query, or a scan if it has no key condition. Like DynamoDB, it ends a full page with a key even if no item follows.
    pub(super) fn list(&self, mut request: QueryInput) -> Result<Page, Rejection> {
        if request.filter_expression.is_some() {
            return Err(Rejection::unsupported("filters in a query"));
        }
        let selected = self.take_projection(&mut request)?;
        let index = request.index_name.as_deref();
        let schema = self.schema_of(index)?;
        if let Some(names) = &request.expression_attribute_names {
            let (mut given, mut keys): (Vec<_>, Vec<_>) =
                (names.values().collect(), schema.names().take(names.len()).collect());
            given.sort();
            keys.sort();
            let partition = names.get("#partition");
            if given != keys || partition.is_some_and(|name| Some(name) != schema.names().next()) {
                given.sort_by_key(|name| Some(*name) != partition);
                return Err(Rejection::invalid(format!(
                    "the key condition names other keys than the table or the index has: the code uses {given:?}, but \
                     the keys are {:?}; {SAME_KEYS}",
                    Vec::from_iter(schema.names())
                )));
            }
        }
        for (placeholder, value) in request.expression_attribute_values.iter().flatten() {
            let name = schema.names().nth(usize::from(placeholder != ":partition"));
            if !name.is_some_and(|name| self.fits(name, value)) {
                return Err(Rejection::invalid("a value of the key condition has another type than the key"));
            }
        }
        let placeholders = Placeholders::new(request.expression_attribute_names, request.expression_attribute_values)?;
        let selects = |item: &Item| match &request.key_condition_expression {
            Some(expression) => {
                condition::holds(expression, &placeholders, &AttributeValue::M(schema.attributes(item)))
            }
            None => Ok(true),
        };
        selects(&Item::new())?;
        let position = |item: &Item| Ok::<_, Rejection>(self.key(item)?.and_then(|key| schema.position(item, key)));
        let start = match &request.exclusive_start_key {
            Some(start) if self.check_keys(start).is_ok() && selects(start)? => position(start)?.map(Some),
            Some(_) => None,
            None => Some(None),
        };
        let start = start.ok_or_else(|| Rejection::invalid("the exclusive start key is outside of the query"))?;
        let mut found = Vec::new();
        for item in self.items() {
            if let Some(position) = position(item)?
                && selects(item)?
            {
                found.push((position, item));
            }
        }
        let is_forward = request.scan_index_forward.unwrap_or(true);
        found.sort_by(|(one, _), (other, _)| if is_forward { one.cmp(other) } else { other.cmp(one) });
        found.retain(|(position, _)| {
            start.as_ref().is_none_or(|start| position != start && (position > start) == is_forward)
        });
        let limit = request.limit.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX);
        found.truncate(limit);
        let keys = |item| self.schema.attributes(item).into_iter().chain(schema.attributes(item)).collect();
        let next = found.last().filter(|_| found.len() == limit).map(|(_, item)| keys(item));
        let mut items: Vec<_> = found.into_iter().map(|(_, item)| self.project(index, item)).collect();
        if let Some(selected) = selected {
            items.iter_mut().for_each(|item| item.retain(|name, _| selected.contains(name)));
        }
        Ok(Page { items, next })
    }

    /// Removes the projection and its placeholders from a request, and returns its attributes. A global index must have them.
    fn take_projection(&self, request: &mut QueryInput) -> Result<Option<Vec<String>>, Rejection> {
        let Some(projection) = request.projection_expression.take() else { return Ok(None) };
        let mut names = request.expression_attribute_names.take().unwrap_or_default();
        let selected: Option<Vec<_>> = projection.split(',').map(|alias| names.remove(alias.trim())).collect();
        let selected = selected.ok_or_else(|| Rejection::unsupported("a projection of anything but placeholders"))?;
        request.expression_attribute_names = Some(names).filter(|names| !names.is_empty());

        let all: Item = selected.iter().map(|name| (name.clone(), AttributeValue::Null(true))).collect();
        if self.project(request.index_name.as_deref(), &all).len() < all.len() {
            return Err(Rejection::invalid("the index does not project an attribute of the projection"));
        }
        Ok(Some(selected))
    }
}
