//! Building and reading DynamoDB attributes.

use std::borrow::Cow;
use std::collections::HashMap;
use std::str::FromStr;

use aws_sdk_dynamodb::error::BuildError;
use aws_sdk_dynamodb::types::{AttributeValue, Update};

/// An item, or the key of one: attribute names and values.
pub type Item = HashMap<String, AttributeValue>;

pub(crate) fn string(value: impl Into<String>) -> AttributeValue {
    AttributeValue::S(value.into())
}

pub(crate) fn number(value: impl ToString) -> AttributeValue {
    AttributeValue::N(value.to_string())
}

/// Builds an item, or the key of one, from string attributes.
pub(crate) fn strings<const N: usize>(attributes: [(&str, &str); N]) -> Item {
    attributes.into_iter().map(|(name, value)| (name.to_owned(), string(value))).collect()
}

/// Reads attributes by name, from an item or from a stream record.
pub(crate) trait Attributes {
    fn string(&self, name: &str) -> Option<Cow<'_, str>>;

    /// Returns the text of a number attribute.
    fn number_text(&self, name: &str) -> Option<Cow<'_, str>>;

    /// Returns a number attribute, if it is a valid `T`.
    fn number<T: FromStr>(&self, name: &str) -> Option<T> {
        self.number_text(name)?.parse().ok()
    }
}

impl Attributes for Item {
    fn string(&self, name: &str) -> Option<Cow<'_, str>> {
        self.get(name)?.as_s().ok().map(|text| Cow::Borrowed(text.as_str()))
    }

    fn number_text(&self, name: &str) -> Option<Cow<'_, str>> {
        self.get(name)?.as_n().ok().map(|text| Cow::Borrowed(text.as_str()))
    }
}

/// An update expression that aliases every attribute name, because some are reserved words and some contain dots.
#[derive(Debug, Default)]
pub(crate) struct UpdateExpression {
    set: String,
    add: String,
    remove: String,
    condition: Option<String>,
    names: HashMap<String, String>,
    values: Item,
}

impl UpdateExpression {
    pub(crate) fn set(mut self, name: &str, value: AttributeValue) -> Self {
        let alias = self.alias(name, Some(value));
        append(&mut self.set, "SET ", ["#", &alias, " = :", &alias]);
        self
    }

    /// Sets an attribute, unless the item has it already.
    pub(crate) fn set_if_absent(mut self, name: &str, value: AttributeValue) -> Self {
        let alias = self.alias(name, Some(value));
        append(&mut self.set, "SET ", [&format!("#{alias} = if_not_exists(#{alias}, :{alias})")]);
        self
    }

    pub(crate) fn add(mut self, name: &str, value: AttributeValue) -> Self {
        let alias = self.alias(name, Some(value));
        append(&mut self.add, "ADD ", ["#", &alias, " :", &alias]);
        self
    }

    pub(crate) fn remove(mut self, name: &str) -> Self {
        let alias = self.alias(name, None);
        append(&mut self.remove, "REMOVE ", ["#", &alias]);
        self
    }

    /// Sets the condition, in which `#name` means the attribute `name`, unless it is an [`alias`](Self::alias). The
    /// placeholders in `values` begin with a colon.
    pub(crate) fn only_if<'v>(
        mut self,
        condition: &str,
        values: impl IntoIterator<Item = (&'v str, AttributeValue)>,
    ) -> Self {
        for token in condition.split(|char: char| !(char.is_ascii_alphanumeric() || "#_".contains(char))) {
            if let Some(name) = token.strip_prefix('#') {
                self.names.entry(token.to_owned()).or_insert_with(|| name.to_owned());
            }
        }
        self.values.extend(values.into_iter().map(|(name, value)| (name.to_owned(), value)));
        self.condition = Some(condition.to_owned());
        self
    }

    /// # Errors
    /// The SDK cannot fail to build a complete update.
    pub(crate) fn build(self, table: &str, key: Item) -> Result<Update, BuildError> {
        let clauses = [self.set, self.add, self.remove].into_iter().filter(|clause| !clause.is_empty());
        Update::builder()
            .table_name(table)
            .set_key(Some(key))
            .update_expression(clauses.reduce(|all, clause| all + " " + &clause).unwrap_or_default())
            .set_condition_expression(self.condition)
            .set_expression_attribute_names(Some(self.names))
            .set_expression_attribute_values((!self.values.is_empty()).then_some(self.values))
            .build()
    }

    /// Returns the names and values of the aliases, for an action that has only a condition.
    pub(crate) fn into_placeholders(self) -> (Option<HashMap<String, String>>, Option<Item>) {
        ((!self.names.is_empty()).then_some(self.names), (!self.values.is_empty()).then_some(self.values))
    }

    /// Returns the placeholder of a value that has no alias of its own.
    pub(crate) fn value(&mut self, value: AttributeValue) -> String {
        let placeholder = format!(":1_{}", self.values.len());
        self.values.insert(placeholder.clone(), value);
        placeholder
    }

    /// Returns an alias for the attribute, which is `#alias` in an expression, and its value `:alias`. A condition can
    /// have placeholders such as `:1`, so the aliases have an underscore.
    pub(crate) fn alias(&mut self, name: &str, value: Option<AttributeValue>) -> String {
        let alias = format!("0_{}", self.names.len());
        self.names.insert(["#", &alias].concat(), name.to_owned());
        if let Some(value) = value {
            self.values.insert([":", &alias].concat(), value);
        }
        alias
    }
}

/// Adds an action to a clause, which begins with `verb`.
fn append<const N: usize>(clause: &mut String, verb: &str, action: [&str; N]) {
    const USUAL_CLAUSE: usize = 48;
    clause.reserve(USUAL_CLAUSE.saturating_sub(clause.len()));
    clause.push_str(if clause.is_empty() { verb } else { ", " });
    clause.extend(action);
}
