//! Checks the size of a transaction, because DynamoDB's own error does not say what is too large.

use std::collections::BTreeMap;

use aws_sdk_dynamodb::types::{AttributeValue, TransactWriteItem};

use super::Item;

/// Actions in one transaction (DynamoDB quotas, "Transactions").
pub(crate) const MAX_ACTIONS: usize = 100;
/// Bytes in one transaction (DynamoDB quotas, "Transactions").
pub(crate) const MAX_BYTES: usize = 4 * 1024 * 1024;
/// Bytes in one item (DynamoDB quotas, "Items").
pub(crate) const MAX_ITEM_BYTES: usize = 400 * 1024;

/// Checks number and size of the actions, and returns which limit is exceeded and what to do.
pub(crate) fn check_size(actions: &[TransactWriteItem]) -> Result<(), String> {
    let count = actions.len();
    if count > MAX_ACTIONS {
        return Err(format!(
            "{count} actions are more than the {MAX_ACTIONS} that DynamoDB allows in a transaction: {}; split \
             the work into parts, each with a transaction of its own, as docs/how-to/large-jobs.md shows",
            count_by_table(actions)
        ));
    }
    let mut total = 0_usize;
    for action in actions {
        let bytes = action_bytes(action);
        total = total.saturating_add(bytes);
        if let Some(put) = action.put.as_ref().filter(|_| bytes > MAX_ITEM_BYTES) {
            return Err(format!(
                "an item of about {bytes} bytes for table {:?} is larger than the {MAX_ITEM_BYTES} that DynamoDB \
                 allows; store large data elsewhere and keep a reference, as \
                 docs/how-to/large-jobs.md#emit-a-reference shows",
                put.table_name
            ));
        }
    }
    if total > MAX_BYTES {
        return Err(format!(
            "a transaction of about {total} bytes is larger than the {MAX_BYTES} that DynamoDB allows; split the \
             work into parts, or store large data elsewhere and keep a reference, as docs/how-to/large-jobs.md shows"
        ));
    }
    Ok(())
}

/// Says how many actions each table has, the most first. That shows whether writes, events or timers are too many.
fn count_by_table(actions: &[TransactWriteItem]) -> String {
    let mut counts = BTreeMap::<_, usize>::new();
    for TransactWriteItem { put, update, delete, condition_check, .. } in actions {
        let tables = (put.iter().map(|put| &put.table_name))
            .chain(update.iter().map(|update| &update.table_name))
            .chain(delete.iter().map(|delete| &delete.table_name))
            .chain(condition_check.iter().map(|check| &check.table_name));
        tables.for_each(|table| *counts.entry(table).or_default() += 1);
    }
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    counts.iter().map(|(table, count)| format!("{count} for table {table:?}")).collect::<Vec<_>>().join(", ")
}

/// Estimates the size as DynamoDB counts it ("DynamoDB item sizes and formats"): names and values in UTF-8.
pub(crate) fn action_bytes(action: &TransactWriteItem) -> usize {
    let put = action.put.as_ref().map_or(0, |put| item_bytes(&put.item));
    let update = action.update.as_ref().map_or(0, |update| {
        item_bytes(&update.key) + update.expression_attribute_values.as_ref().map_or(0, item_bytes)
    });
    put + update
}

pub(crate) fn item_bytes(item: &Item) -> usize {
    item.iter().map(|(name, value)| name.len() + value_bytes(value)).sum()
}

pub(crate) fn value_bytes(value: &AttributeValue) -> usize {
    // About one byte for two digits.
    let number_bytes = |number: &String| number.len() / 2 + 2;
    match value {
        AttributeValue::S(text) => text.len(),
        AttributeValue::N(number) => number_bytes(number),
        AttributeValue::B(blob) => blob.as_ref().len(),
        AttributeValue::Ss(texts) => texts.iter().map(String::len).sum(),
        AttributeValue::Ns(numbers) => numbers.iter().map(number_bytes).sum(),
        AttributeValue::Bs(blobs) => blobs.iter().map(|blob| blob.as_ref().len()).sum(),
        AttributeValue::L(values) => 3 + values.iter().map(|value| value_bytes(value) + 1).sum::<usize>(),
        AttributeValue::M(values) => 3 + item_bytes(values) + values.len(),
        _ => 1,
    }
}
