//! Invalid actions, and what DynamoDB answers.
//!
//! The API reference of `TransactWriteItems` says that a user's error cancels the transaction, and lists the messages of
//! `ValidationError`. The exceptions are the errors for which paritysuite/dynamodb-conformance and dynoxide have recorded a
//! rejection, and those in an expression, which DynamoDB parses first.

use aws_sdk_dynamodb::types::{AttributeValue, ConditionCheck, Delete, TransactWriteItem, Update};
use oncebox::dynamodb::Item;
use oncebox_testing::{item, number, text};

use super::Answer::{self, Accepted, Cancelled, Rejected};
use crate::store::{ABSENT, ROWS, SINGLES, action, key, put, put_into};

/// The answers to a transaction and to a single write.
type Answers = (Answer, Answer);

/// The request is invalid whatever the table has.
const REQUEST: Answers = (Rejected, Rejected);
/// The action does not fit its table, or its result exceeds a limit.
const ACTION: Answers = (Cancelled, Rejected);
/// The update would be valid for another item.
const ITEM: Answers = (Cancelled, Cancelled);
const VALID: Answers = (Accepted, Accepted);

const KB: usize = 1024;

/// Returns the puts of the items that exist before each case.
pub(super) fn items() -> Vec<TransactWriteItem> {
    let specimen = row([
        ("group", text("g")),
        ("rank", number(1)),
        ("title", text("order-17")),
        ("huge", number("9E125")),
        ("labels", AttributeValue::Ss(vec!["red".into()])),
        ("address", map("city", text("Bern"))),
    ]);
    vec![put_into(ROWS, specimen), put(with(key("large"), [("body", long(20 * KB))]))]
}

#[rustfmt::skip]
pub(super) fn all() -> Vec<(&'static str, Answers, Vec<TransactWriteItem>)> {
    let misnamed = |id: &str| item([("id", text(id))]);
    let add = |table, key| update(table, key, "ADD amount :v", number(1));
    let change = |expression, value| update(ROWS, row([]), expression, value);
    let put_row = |name, value| put_into(ROWS, row([(name, value)]));
    let (no_strings, list) = (|| AttributeValue::Ss(Vec::new()), || AttributeValue::L(vec![number(1)]));
    let large = |number: usize| put(with(key(&number.to_string()), [("body", long(390 * KB))]));
    vec![
        // Keys.
        ("put with a misnamed key", ACTION, vec![put(misnamed("a"))]),
        ("update with a misnamed key", ACTION, vec![add(SINGLES, misnamed("a"))]),
        ("delete with a misnamed key", ACTION, vec![delete(SINGLES, misnamed("a"))]),
        ("check with a misnamed key", ACTION, vec![check(SINGLES, misnamed("a"))]),
        ("two items with a misnamed key", ACTION, vec![add(SINGLES, misnamed("a")), add(SINGLES, misnamed("b"))]),
        ("put without the sort key", ACTION, vec![put_into(ROWS, key("a"))]),
        ("update without the sort key", ACTION, vec![add(ROWS, key("a"))]),
        ("update with a key too many", ACTION, vec![add(SINGLES, row([]))]),
        ("delete with a key too many", ACTION, vec![delete(SINGLES, row([]))]),
        ("check with a key too many", ACTION, vec![check(ROWS, row([("rank", number(1))]))]),
        ("put with a number as key", ACTION, vec![put_row("pk", number(1))]),
        ("update with a number as key", ACTION, vec![add(ROWS, row([("sk", number(1))]))]),
        ("put with an empty key", REQUEST, vec![put_row("sk", text(""))]),
        ("delete with an empty key", REQUEST, vec![delete(SINGLES, key(""))]),
        ("put with a long partition key", ACTION, vec![put_row("pk", long(2 * KB + 1))]),
        ("update with a long sort key", ACTION, vec![add(ROWS, row([("sk", long(KB + 1))]))]),
        ("update with the longest keys", VALID, vec![add(ROWS, row([("pk", long(2 * KB)), ("sk", long(KB))]))]),
        ("update of a key", ACTION, vec![change("SET sk = :v", text("other"))]),
        // Keys of an index.
        ("put with text as index key", ACTION, vec![put_row("rank", text("first"))]),
        ("update with NULL as index key", ACTION, vec![change("SET #group = :v", AttributeValue::Null(true))]),
        ("put with an empty index key", REQUEST, vec![put_row("group", text(""))]),
        ("update with an empty index key", REQUEST, vec![change("SET #group = :v", text(""))]),
        ("put with a long index key", ACTION, vec![put_row("group", long(2 * KB + 1))]),
        ("update with a long index key", ACTION, vec![change("SET #group = :v", long(2 * KB + 1))]),
        ("update with the longest index key", VALID, vec![change("SET #group = :v", long(2 * KB))]),
        // Operands and paths.
        ("ADD to text", ITEM, vec![change("ADD title :v", number(1))]),
        ("ADD of text", REQUEST, vec![change("ADD amount :v", text("one"))]),
        ("ADD to a set of another type", ITEM, vec![change("ADD labels :v", AttributeValue::Ns(vec!["1".into()]))]),
        ("sum with stored text", ITEM, vec![change("SET title = title + :v", number(1))]),
        ("sum with given text", REQUEST, vec![change("SET huge = huge - :v", text("one"))]),
        ("sum with a missing attribute", ITEM, vec![change("SET amount = amount + :v", number(1))]),
        ("list_append to text", ITEM, vec![change("SET title = list_append(title, :v)", list())]),
        ("path through a missing map", ITEM, vec![change("SET nobody.city = :v", text("Basel"))]),
        ("path through text", ITEM, vec![change("SET title.city = :v", text("Basel"))]),
        ("overlapping paths", REQUEST, vec![change("SET address.city = :v REMOVE address", text("Basel"))]),
        // Empty values.
        ("put with an empty set", REQUEST, vec![put_row("labels", no_strings())]),
        ("update with an empty set", REQUEST, vec![change("SET labels = :v", no_strings())]),
        ("ADD of an empty set", REQUEST, vec![change("ADD labels :v", no_strings())]),
        ("put with an empty name in a map", REQUEST, vec![put_row("address", map("", number(1)))]),
        ("update with an empty name in a map", REQUEST, vec![change("SET address = :v", map("", number(1)))]),
        ("update with empty text", VALID, vec![change("SET title = :v", text(""))]),
        // Numbers and nesting.
        ("put with 39 digits", REQUEST, vec![put_row("amount", number("1".repeat(39)))]),
        ("ADD beyond the largest number", ACTION, vec![change("ADD huge :v", number("9E125"))]),
        ("ADD with a result of 126 digits", ACTION, vec![change("ADD huge :v", number(1))]),
        ("put with 33 levels", REQUEST, vec![put_row("address", nested(33))]),
        ("update that makes 33 levels", ACTION, vec![change("SET address.city = :v", nested(32))]),
        ("update that makes 32 levels", VALID, vec![change("SET address.city = :v", nested(31))]),
        // Sizes.
        ("put above 400 KB", REQUEST, vec![put_row("body", long(400 * KB))]),
        ("update that grows above 400 KB", ACTION, vec![update(SINGLES, key("large"), "SET more = :v", long(390 * KB))]),
        ("transaction above 4 MB", REQUEST, (0..11).map(large).collect()),
        ("two actions on one item", REQUEST, vec![add(ROWS, row([])), delete(ROWS, row([]))]),
    ]
}

/// Returns the key of the existing item in [`ROWS`], with these attributes added or replaced.
fn row<const N: usize>(attributes: [(&str, AttributeValue); N]) -> Item {
    with(item([("pk", text("a")), ("sk", text("b"))]), attributes)
}

fn with<const N: usize>(mut key: Item, attributes: [(&str, AttributeValue); N]) -> Item {
    key.extend(item(attributes));
    key
}

fn long(bytes: usize) -> AttributeValue {
    text("x".repeat(bytes))
}

fn map(name: &str, value: AttributeValue) -> AttributeValue {
    AttributeValue::M(item([(name, value)]))
}

fn nested(levels: usize) -> AttributeValue {
    (1..levels).fold(number(1), |inner, _| map("inner", inner))
}

/// `value` is `:v` in the expression.
fn update(table: &str, key: Item, expression: &str, value: AttributeValue) -> TransactWriteItem {
    let names = expression.contains("#group").then(|| [("#group".to_owned(), "group".to_owned())].into());
    let update = Update::builder().table_name(table).set_key(Some(key)).update_expression(expression);
    action(update.set_expression_attribute_names(names).expression_attribute_values(":v", value).build().unwrap())
}

fn delete(table: &str, key: Item) -> TransactWriteItem {
    let delete = Delete::builder().table_name(table).set_key(Some(key));
    TransactWriteItem::builder().delete(delete.build().unwrap()).build()
}

fn check(table: &str, key: Item) -> TransactWriteItem {
    let check = ConditionCheck::builder().table_name(table).set_key(Some(key)).condition_expression(ABSENT);
    TransactWriteItem::builder().condition_check(check.build().unwrap()).build()
}
