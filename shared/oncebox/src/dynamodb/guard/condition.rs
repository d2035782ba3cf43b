//! A guard, and how it becomes a part of the condition of an action.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use aws_sdk_dynamodb::types::{AttributeValue, ReturnValuesOnConditionCheckFailure, TransactWriteItem, Update};

use crate::dynamodb::store::Item;
use crate::dynamodb::store::item_id::is_equal;
use crate::dynamodb::store::limits::value_bytes;
use crate::dynamodb::store::tokens::{clause_of, condition_fits, is_word};

/// What must be true of an item before a write.
#[derive(Clone)]
pub(crate) struct Guard {
    /// The name of a key attribute, which every item has.
    pub(crate) key_name: String,
    pub(crate) exists: Option<bool>,
    /// Each attribute with an item that has its required value, or lacks it. The item is shared, because a value can be large.
    pub(crate) attributes: BTreeMap<String, Option<Arc<Item>>>,
}

impl Guard {
    /// Creates a guard that is always true.
    pub(crate) fn new(key_name: &str) -> Self {
        Self { key_name: key_name.to_owned(), exists: None, attributes: BTreeMap::new() }
    }

    /// Requires the value that an attribute has in `item`, unless the guard has that attribute already.
    pub(crate) fn keep(&mut self, name: &str, item: Option<&Arc<Item>>) {
        if !self.attributes.contains_key(name) {
            self.attributes.insert(name.to_owned(), item.cloned());
        }
    }

    /// Returns the required value of an attribute that it guards. The inner `None` is an attribute that must be missing.
    pub(crate) fn value(&self, name: &str) -> Option<Option<&AttributeValue>> {
        self.attributes.get(name).map(|item| item.as_ref()?.get(name))
    }

    /// Returns each attribute with its required value.
    pub(crate) fn values(&self) -> impl Iterator<Item = (&String, Option<&AttributeValue>)> {
        self.attributes.iter().map(|(name, item)| (name, item.as_ref().and_then(|item| item.get(name))))
    }

    /// Evaluates the guard as DynamoDB does. `None` is an item that does not exist.
    pub(crate) fn holds(&self, item: Option<&Item>) -> bool {
        self.exists.is_none_or(|exists| exists == item.is_some())
            && self.values().all(|(name, value)| is_equal(item.and_then(|item| item.get(name)), value))
    }

    /// Returns by how many bytes the guard enlarges a transaction.
    pub(crate) fn bytes(&self) -> usize {
        self.values().map(|(name, value)| name.len() + value.map_or(0, value_bytes)).sum()
    }

    /// Keeps only the attributes that an action changes.
    pub(crate) fn narrow_to(&mut self, action: &TransactWriteItem) {
        let updated = action.update.as_ref().map(updated_names).unwrap_or_default();
        self.attributes.retain(|name, item| match &action.put {
            Some(put) => !is_equal(put.item.get(name), item.as_ref().and_then(|item| item.get(name))),
            None => updated.contains(&name.as_str()),
        });
    }

    /// Adds the guard to an action, which then fails with the current item. Returns `false`, and leaves the action as it is,
    /// if its condition would be too long for DynamoDB.
    pub(crate) fn add_to(&self, action: &mut TransactWriteItem) -> bool {
        // The four actions have the same fields, but no common trait.
        macro_rules! add {
            ($action:expr, $own:expr) => {{
                let (names, values) =
                    (&mut $action.expression_attribute_names, &mut $action.expression_attribute_values);
                let Some(condition) = self.and($own, names, values) else { return false };
                if !condition.is_empty() {
                    $action.condition_expression = condition.into();
                    $action.return_values_on_condition_check_failure =
                        Some(ReturnValuesOnConditionCheckFailure::AllOld);
                }
            }};
        }
        if let Some(put) = &mut action.put {
            add!(put, put.condition_expression.as_deref().unwrap_or_default());
        } else if let Some(update) = &mut action.update {
            add!(update, update.condition_expression.as_deref().unwrap_or_default());
        } else if let Some(delete) = &mut action.delete {
            add!(delete, delete.condition_expression.as_deref().unwrap_or_default());
        } else if let Some(check) = &mut action.condition_check {
            add!(check, &check.condition_expression);
        }
        true
    }

    /// Returns the condition that both `own` and the guard are true, and adds its placeholders.
    fn and(&self, own: &str, names: &mut Option<HashMap<String, String>>, values: &mut Option<Item>) -> Option<String> {
        let mut prefix = "g_".to_owned();
        let placeholders = || names.iter().flat_map(HashMap::keys).chain(values.iter().flat_map(HashMap::keys));
        while placeholders().any(|used| used.get(1..).is_some_and(|used| used.starts_with(&prefix))) {
            prefix.push('_');
        }
        let mut terms = Vec::with_capacity(self.attributes.len() + 2);
        if !own.trim().is_empty() {
            // DynamoDB rejects redundant parentheses.
            terms.push(if has_outer_or(own) { format!("({own})") } else { own.to_owned() });
        }
        let (mut new_names, mut new_values) = (Vec::new(), Vec::new());
        let mut alias = |name: &str| {
            let alias = format!("{prefix}{}", new_names.len());
            new_names.push((format!("#{alias}"), name.to_owned()));
            alias
        };
        if let Some(exists) = self.exists {
            let function = if exists { "attribute_exists" } else { "attribute_not_exists" };
            terms.push(format!("{function}(#{})", alias(&self.key_name)));
        }
        for (name, value) in self.values().filter(|_| self.exists != Some(false)) {
            let alias = alias(name);
            terms.push(match value {
                Some(_) => format!("#{alias} = :{alias}"),
                None => format!("attribute_not_exists(#{alias})"),
            });
            new_values.extend(value.map(|value| (format!(":{alias}"), value.clone())));
        }
        let condition = terms.join(" AND ");
        if !condition_fits(&condition) {
            return None;
        }
        // DynamoDB rejects an empty map of placeholders.
        if !new_names.is_empty() {
            names.get_or_insert_default().extend(new_names);
        }
        if !new_values.is_empty() {
            values.get_or_insert_default().extend(new_values);
        }
        Some(condition)
    }
}

/// Returns whether a condition has an `OR` outside all parentheses, which binds less than the guard's `AND`.
fn has_outer_or(condition: &str) -> bool {
    let mut depth = 0;
    condition.split_inclusive(|char| !is_word(char)).any(|piece| {
        let is_outer_or = depth == 0 && piece.trim_end_matches(|char| !is_word(char)).eq_ignore_ascii_case("or");
        depth += i32::from(piece.ends_with('(')) - i32::from(piece.ends_with(')'));
        is_outer_or
    })
}

/// Returns the attributes that the SDK's update names. Of a nested path, that is the first part.
pub(crate) fn updated_names(update: &Update) -> Vec<&str> {
    let (mut names, mut is_nested) = (Vec::new(), false);
    for piece in update.update_expression.split_inclusive(|char| !is_word(char)) {
        let word = piece.trim_end_matches(|char| !is_word(char));
        let is_clause = clause_of(word).is_some();
        if !is_nested && word.starts_with('#') {
            names.extend(update.expression_attribute_names().and_then(|names| names.get(word)).map(String::as_str));
        } else if !is_nested && word.starts_with(char::is_alphabetic) && !is_clause && !piece.ends_with('(') {
            names.push(word);
        }
        is_nested = piece.ends_with('.');
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dynamodb::store::attributes::number;

    fn update(expression: &str, condition: Option<&str>) -> Update {
        let update = Update::builder().table_name("t").key("id", number(1)).update_expression(expression);
        let update = update.set_condition_expression(condition.map(str::to_owned));
        update.expression_attribute_names("#g_0", "a b").build().unwrap()
    }

    fn guarded(condition: Option<&str>, attributes: usize) -> Option<String> {
        let item = Arc::new(Item::from_iter((0..attributes).map(|name| (name.to_string(), number(1)))));
        let attributes = item.keys().map(|name| (name.clone(), Some(Arc::clone(&item)))).collect();
        let mut action = TransactWriteItem::builder().update(update("REMOVE #g_0", condition)).build();
        let is_added = Guard { attributes, ..Guard::new("id") }.add_to(&mut action);
        action.update.unwrap().condition_expression.filter(|_| is_added)
    }

    #[test]
    fn the_condition_of_the_user_keeps_its_meaning_and_its_placeholders() {
        for (own, both) in [
            (None, "#g__0 = :g__0"),
            (Some("a = b or(c = d)"), "(a = b or(c = d)) AND #g__0 = :g__0"),
            (Some("(a = b OR c = d)"), "(a = b OR c = d) AND #g__0 = :g__0"),
            (Some("(a = b) OR (c = d)"), "((a = b) OR (c = d)) AND #g__0 = :g__0"),
            (Some("#or = :or"), "#or = :or AND #g__0 = :g__0"),
        ] {
            assert_eq!(guarded(own, 1).as_deref(), Some(both));
        }
    }

    #[test]
    fn a_guard_beyond_the_limits_of_an_expression_is_not_added() {
        assert!(guarded(None, 150).is_some());
        assert_eq!(guarded(None, 151), None);
        assert_eq!(guarded(Some(&format!("{} = b", "a".repeat(4080))), 1), None);
    }

    #[test]
    fn an_update_names_the_first_part_of_each_path() {
        let update = update("SET #g_0.x = list_append(old, :v), lines[2].qty = :n REMOVE gone", None);
        assert_eq!(updated_names(&update), ["a b", "old", "lines", "gone"]);
    }
}
