//! Explains an invalid write that stores `NULL`. DynamoDB rejects that in the key of an index, and often without naming the attribute.

use std::collections::BTreeSet;

use aws_sdk_dynamodb::types::{TransactWriteItem, Update};

use super::tokens::tokens;
use crate::telemetry::redacted_name;

/// Returns advice that names the attributes which the actions set to `NULL`, if there are any.
pub(super) fn advice<'a>(actions: impl IntoIterator<Item = &'a TransactWriteItem>) -> Option<String> {
    let mut names = BTreeSet::new();
    for action in actions {
        let attributes = action.put.iter().flat_map(|put| &put.item);
        names.extend(attributes.filter(|(_, value)| value.is_null()).map(|(name, _)| redacted_name(name)));
        names.extend(action.update.iter().flat_map(of_update).map(redacted_name));
    }
    (!names.is_empty()).then(|| {
        format!(
            "the write stores None as NULL in {}, which the key of an index cannot be; to leave such an attribute out, use \
             .remove(name) instead of .set, or give its field #[serde(skip_serializing_if = \"Option::is_none\")]",
            Vec::from_iter(names).join(", ")
        )
    })
}

fn of_update(update: &Update) -> Vec<&str> {
    let assignment = |words: &[_]| {
        let &[name, "=", value] = words else { return None };
        update.expression_attribute_values()?.get::<str>(value).filter(|value| value.is_null())?;
        Some(update.expression_attribute_names().and_then(|names| names.get(name)).map_or(name, String::as_str))
    };
    tokens(&update.update_expression).windows(3).filter_map(assignment).collect()
}
