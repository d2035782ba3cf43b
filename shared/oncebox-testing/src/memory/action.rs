use aws_sdk_dynamodb::types::{AttributeValue, Put, ReturnValuesOnConditionCheckFailure, TransactWriteItem, Update};
use oncebox::dynamodb::{CancelCode, CancelReason, Item, refuse_path};

use super::expression::Placeholders;
use super::key::{Key, check_length};
use super::rejection::Rejection;
use super::table::Table;
use super::value::{MAX_ITEM_BYTES, item_bytes, normalize_item};
use super::{condition, update};

/// A write, or the check of a condition.
#[derive(Debug)]
pub(super) struct Action {
    pub(super) table: String,
    kind: Kind,
    /// The new item of a put, otherwise the key.
    item: Item,
    condition: Option<String>,
    placeholders: Placeholders,
    /// Whether a transaction returns the existing item if the condition is false.
    returns_item: bool,
}

#[derive(Debug)]
enum Kind {
    Check,
    Put,
    Delete,
    Update(String),
}

#[derive(Debug)]
pub(super) enum Failure {
    /// The condition is false for the existing item.
    Condition(Option<Item>),
    Rejected(Rejection),
}

impl From<Rejection> for Failure {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

impl Action {
    pub(super) fn new(action: TransactWriteItem) -> Result<Self, Rejection> {
        match (action.condition_check, action.put, action.delete, action.update) {
            (Some(check), None, None, None) => {
                let action = Self {
                    table: check.table_name,
                    kind: Kind::Check,
                    item: normalize_item(&check.key)?,
                    condition: Some(check.condition_expression),
                    placeholders: Placeholders::new(
                        check.expression_attribute_names,
                        check.expression_attribute_values,
                    )?,
                    returns_item: returns_item(check.return_values_on_condition_check_failure),
                };
                action.validated()
            }
            (None, Some(put), None, None) => Self::put(put),
            (None, None, Some(delete), None) => {
                let action = Self {
                    table: delete.table_name,
                    kind: Kind::Delete,
                    item: normalize_item(&delete.key)?,
                    condition: delete.condition_expression,
                    placeholders: Placeholders::new(
                        delete.expression_attribute_names,
                        delete.expression_attribute_values,
                    )?,
                    returns_item: returns_item(delete.return_values_on_condition_check_failure),
                };
                action.validated()
            }
            (None, None, None, Some(update)) => Self::update(update),
            _ => Err(Rejection::invalid("an action is exactly one of ConditionCheck, Put, Delete and Update")),
        }
    }

    pub(super) fn put(put: Put) -> Result<Self, Rejection> {
        let action = Self {
            table: put.table_name,
            kind: Kind::Put,
            item: normalize_item(&put.item)?,
            condition: put.condition_expression,
            placeholders: Placeholders::new(put.expression_attribute_names, put.expression_attribute_values)?,
            returns_item: returns_item(put.return_values_on_condition_check_failure),
        };
        action.validated()
    }

    pub(super) fn update(update: Update) -> Result<Self, Rejection> {
        let action = Self {
            table: update.table_name,
            kind: Kind::Update(update.update_expression),
            item: normalize_item(&update.key)?,
            condition: update.condition_expression,
            placeholders: Placeholders::new(update.expression_attribute_names, update.expression_attribute_values)?,
            returns_item: returns_item(update.return_values_on_condition_check_failure),
        };
        action.validated()
    }

    /// Checks everything that does not depend on the existing item.
    fn validated(self) -> Result<Self, Rejection> {
        let mut expressions = Vec::new();
        if let Some(condition) = &self.condition {
            condition::holds(condition, &self.placeholders, &AttributeValue::M(Item::new()))?;
            expressions.push(condition.as_str());
        }
        if let Kind::Update(expression) = &self.kind {
            update::Update::parse(expression, &self.placeholders)?;
            expressions.push(expression);
        }
        self.placeholders.check_used(&expressions)?;
        check_size(&self.item)?;
        Ok(self)
    }

    /// Returns the bytes that count towards the size of a transaction.
    pub(super) fn bytes(&self) -> usize {
        item_bytes(&self.item) + item_bytes(self.placeholders.values())
    }

    /// Returns the [key](Table::key) of the item.
    pub(super) fn key(&self, table: &Table) -> Result<Option<Key>, Rejection> {
        match self.kind {
            Kind::Put => table.key(&self.item),
            Kind::Check | Kind::Delete | Kind::Update(_) => table.exact_key(&self.item),
        }
    }

    /// Explains why the action has no [key](Self::key).
    pub(super) fn wrong_key(&self, table: &Table) -> Rejection {
        let what = if matches!(self.kind, Kind::Put) { "an item with" } else { "the key" };
        table.wrong_key(&self.table, what, &self.item)
    }

    /// Returns the item after this action, or `None` if there is none, without changing the table.
    pub(super) fn run(&self, table: &Table, key: &Key) -> Result<Option<Item>, Failure> {
        check_length(key)?;
        let existing = table.get(key);
        // A function sees this mistake only in an item that its handler has read.
        self.placeholders
            .names()
            .try_for_each(|name| refuse_path(&self.table, name, existing))
            .map_err(Rejection::unfit)?;
        if let Some(condition) = &self.condition {
            let item = AttributeValue::M(existing.cloned().unwrap_or_default());
            if !condition::holds(condition, &self.placeholders, &item)? {
                return Err(Failure::Condition(existing.cloned()));
            }
        }
        match &self.kind {
            Kind::Check => Ok(existing.cloned()),
            Kind::Put => Ok(table.check_keys(&self.item).map(|()| Some(self.item.clone()))?),
            Kind::Delete => Ok(None),
            Kind::Update(expression) => {
                let update = update::Update::parse(expression, &self.placeholders)?;
                if let Some(name) = self.item.keys().find(|name| update.changes(name)) {
                    return Err(Rejection::invalid(format!("{name:?} is part of the key and cannot be updated")).into());
                }
                // DynamoDB then does not look for the parent of a nested path either.
                if existing.is_none() && !update.creates_item() {
                    return Ok(None);
                }
                let item = normalize_item(&update.apply(existing.unwrap_or(&self.item).clone())?)?;
                check_size(&item)?;
                table.check_keys(&item)?;
                Ok(Some(item))
            }
        }
    }

    /// Returns the reason that a transaction reports for this action.
    ///
    /// # Errors
    /// Returns a rejection that concerns the whole transaction.
    pub(super) fn cancel_reason(&self, failure: Failure) -> Result<CancelReason, Rejection> {
        match failure {
            Failure::Condition(item) => {
                let item = item.filter(|_| self.returns_item);
                Ok(CancelReason { code: CancelCode::ConditionalCheckFailed, item })
            }
            Failure::Rejected(rejection) if rejection.is_explained => Ok(rejection.into_reason()),
            Failure::Rejected(rejection) if rejection.has_position() => {
                Ok(CancelReason::new(CancelCode::ValidationError))
            }
            Failure::Rejected(rejection) => Err(rejection),
        }
    }
}

fn returns_item(on_failure: Option<ReturnValuesOnConditionCheckFailure>) -> bool {
    on_failure == Some(ReturnValuesOnConditionCheckFailure::AllOld)
}

fn check_size(item: &Item) -> Result<(), Rejection> {
    if item_bytes(item) > MAX_ITEM_BYTES {
        return Err(Rejection::invalid("the item exceeds the maximum size"));
    }
    Ok(())
}
