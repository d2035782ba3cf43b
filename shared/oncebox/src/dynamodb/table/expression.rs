//! Turns a [`Write`](super::Write) into the SDK's action.

use aws_sdk_dynamodb::types::{AttributeValue, ConditionCheck, Delete, Put, TransactWriteItem};
use bigdecimal::BigDecimal;

use super::condition::comparison::Condition;
use super::value::attribute::number_text;
use super::write::{Edit, Operation, Parts};
use crate::dynamodb::store::attributes::UpdateExpression;
use crate::dynamodb::store::tokens::{MAX_EXPRESSION, MAX_OPERATORS, condition_fits};

const NOTHING_TO_DO: &str = "it has neither a change nor a condition, and the handler has not read its item; add one of \
    these, or leave the write out";

impl Parts {
    /// Returns the action, or the mistake that prevents it. An action has about 1 KB, which every caller would copy without the box.
    pub(super) fn into_action(self, table: &str) -> Result<Box<TransactWriteItem>, String> {
        let mut expression = UpdateExpression::default();
        let mut conditions: Vec<_> =
            self.conditions.into_iter().map(|(name, condition)| text(&mut expression, &name, condition)).collect();
        let (mut action, key) = (Box::new(TransactWriteItem::builder().build()), Some(self.key));
        match self.operation {
            Operation::Update(edits) if !edits.is_empty() => {
                for (name, edit) in edits {
                    expression = match edit {
                        Edit::Set(value) => expression.set(&name, value),
                        Edit::Remove => expression.remove(&name),
                        Edit::Add { amount, floor, .. } => {
                            if let Some(floor) = floor {
                                conditions.push(at_least(&mut expression, &name, &(floor - &amount))?);
                            }
                            expression.add(&name, number(&name, &amount)?)
                        }
                    };
                }
                let mut update = expression.build(table, key.unwrap_or_default()).map_err(|error| error.to_string())?;
                if update.update_expression.len() > MAX_EXPRESSION {
                    return Err(format!(
                        "its changes need more than the {MAX_EXPRESSION} bytes that DynamoDB allows in an expression; put \
                         the item, or keep the attributes in one map"
                    ));
                }
                update.condition_expression = all(conditions)?;
                action.update = Some(update);
            }
            Operation::Update(_) if conditions.is_empty() => {
                return Err(NOTHING_TO_DO.to_owned());
            }
            operation => {
                let (names, values) = expression.into_placeholders();
                // The three builders have the same methods, but no common trait.
                macro_rules! conditional {
                    ($builder:expr) => {
                        $builder
                            .table_name(table)
                            .set_condition_expression(all(conditions)?)
                            .set_expression_attribute_names(names)
                            .set_expression_attribute_values(values)
                            .build()
                            .map_err(|error| error.to_string())?
                    };
                }
                match operation {
                    Operation::Put(item) => action.put = Some(conditional!(Put::builder().set_item(Some(item)))),
                    Operation::Delete => action.delete = Some(conditional!(Delete::builder().set_key(key))),
                    Operation::Update(_) => {
                        action.condition_check = Some(conditional!(ConditionCheck::builder().set_key(key)));
                    }
                }
            }
        }
        Ok(action)
    }
}

/// Describes the mistake of a write whose conditions DynamoDB would refuse.
pub(super) fn too_many_conditions() -> String {
    format!(
        "its conditions need more than the {MAX_OPERATORS} operators or {MAX_EXPRESSION} bytes that DynamoDB allows; read \
         the item and decide in Rust"
    )
}

fn all(conditions: Vec<String>) -> Result<Option<String>, String> {
    // DynamoDB rejects redundant parentheses, so only a condition with `OR` has them.
    let all = conditions.into_iter().reduce(|all, condition| all + " AND " + &condition);
    if all.as_deref().is_none_or(condition_fits) { Ok(all) } else { Err(too_many_conditions()) }
}

/// Requires one of several values, with a single operator.
fn one_of(expression: &mut UpdateExpression, name: &str, values: impl IntoIterator<Item = AttributeValue>) -> String {
    let values: Vec<_> = values.into_iter().map(|value| expression.value(value)).collect();
    format!("#{} IN ({})", expression.alias(name, None), values.join(","))
}

fn text(expression: &mut UpdateExpression, name: &str, condition: Condition) -> String {
    match condition {
        Condition::Present => format!("attribute_exists(#{})", expression.alias(name, None)),
        Condition::Missing => format!("attribute_not_exists(#{})", expression.alias(name, None)),
        Condition::Any(comparisons) => {
            let (equal, others): (Vec<_>, Vec<_>) = comparisons.into_iter().partition(|(operator, _)| *operator == "=");
            let one = |(operator, value)| text(expression, name, Condition::Compare(operator, value));
            let mut texts: Vec<_> = others.into_iter().map(one).collect();
            if !equal.is_empty() {
                texts.push(one_of(expression, name, equal.into_iter().map(|(_, value)| value)));
            }
            if texts.len() == 1 { texts.concat() } else { format!("({})", texts.join(" OR ")) }
        }
        Condition::NoneOf(values) => format!("NOT ({})", one_of(expression, name, values)),
        Condition::Decimal { operator, number, text: stored } => {
            let comparisons = std::iter::once((operator, number)).chain(stored.map(|stored| ("=", stored)));
            text(expression, name, Condition::Any(comparisons.collect()))
        }
        Condition::Compare(operator, value) => {
            let is_none = value.is_null();
            let alias = expression.alias(name, Some(value));
            match operator {
                "=" if is_none => format!("(attribute_not_exists(#{alias}) OR #{alias} = :{alias})"),
                "<>" if is_none => format!("attribute_exists(#{alias}) AND #{alias} <> :{alias}"),
                _ => format!("#{alias} {operator} :{alias}"),
            }
        }
    }
}

/// Requires a number before the write, for which a missing one counts as 0, as it does for the addition.
fn at_least(expression: &mut UpdateExpression, name: &str, needed: &BigDecimal) -> Result<String, String> {
    let alias = expression.alias(name, Some(number(name, needed)?));
    Ok(if *needed <= 0 {
        format!("(attribute_not_exists(#{alias}) OR #{alias} >= :{alias})")
    } else {
        format!("#{alias} >= :{alias}")
    })
}

fn number(name: &str, value: &BigDecimal) -> Result<AttributeValue, String> {
    number_text(value).map(AttributeValue::N).map_err(|problem| format!("the addition to {name:?} {problem}"))
}
