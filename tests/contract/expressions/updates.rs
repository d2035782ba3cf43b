//! Update expressions, and what they change in [`specimen`](super::specimen).

use aws_sdk_dynamodb::types::AttributeValue;
use oncebox_testing::{item, number, text};

use super::{Changes, blobs, changed, list, numbers, set, strings};

fn address(city: Option<&str>, tags: AttributeValue) -> AttributeValue {
    let mut fields = item([("tags", tags)]);
    fields.extend(city.map(|city| ("city".to_owned(), text(city))));
    AttributeValue::M(fields)
}

#[rustfmt::skip]
pub(super) fn valid() -> Vec<(&'static str, Changes)> {
    let tags = || list([text("a"), text("b")]);
    vec![
        // SET.
        ("SET amount = :n2", set("amount", number(2))),
        ("SET fresh = :n10s", set("fresh", number(10))),
        ("set #amount = :n2", set("amount", number(2))),
        ("SET amount = amount + :half", set("amount", number("10.5"))),
        ("SET amount = amount - :n10", set("amount", number(0))),
        ("SET amount = :n1 - amount", set("amount", number(-9))),
        ("SET price = price + :tiny", set("price", number("12345678901234567890123456789.012345679"))),
        ("SET price = price - :price", set("price", number(0))),
        ("SET fresh = if_not_exists(fresh, :n1)", set("fresh", number(1))),
        ("SET amount = if_not_exists(amount, :n1)", changed([])),
        ("SET amount = if_not_exists(amount, :n1) + :n1", set("amount", number(11))),
        ("SET fresh = if_not_exists(fresh, :n1) + :n1", set("fresh", number(2))),
        ("SET fresh = if_not_exists(nobody, amount)", set("fresh", number(10))),
        ("SET pieces = list_append(pieces, :list)", set("pieces", list([number(1), text("two"), number(3), text("c")]))),
        ("SET pieces = list_append(:list, pieces)", set("pieces", list([text("c"), number(1), text("two"), number(3)]))),
        ("SET fresh = list_append(if_not_exists(fresh, :list), :list)", set("fresh", list([text("c"), text("c")]))),
        ("SET fresh = title", set("fresh", text("order-17"))),
        ("SET amount = pieces[2], title = amount",
            changed([("amount", Some(number(3))), ("title", Some(number(10)))])),
        ("SET address.#city = :red", set("address", address(Some("red"), tags()))),
        ("SET address.tags[0] = :red", set("address", address(Some("Bern"), list([text("red"), text("b")])))),
        ("SET pieces[9] = :n2", set("pieces", list([number(1), text("two"), number(3), number(2)]))),
        ("SET pieces[9] = :n2, pieces[7] = :n1",
            set("pieces", list([number(1), text("two"), number(3), number(1), number(2)]))),
        // REMOVE.
        ("REMOVE title", changed([("title", None)])),
        ("REMOVE nobody", changed([])),
        ("REMOVE title, amount", changed([("title", None), ("amount", None)])),
        ("REMOVE address.city", set("address", address(None, tags()))),
        ("REMOVE pieces[0], pieces[1]", set("pieces", list([number(3)]))),
        ("REMOVE pieces[9]", changed([])),
        ("SET pieces[9] = :n2 REMOVE pieces[0]", set("pieces", list([text("two"), number(3), number(2)]))),
        // ADD and DELETE.
        ("ADD amount :n2", set("amount", number(12))),
        ("ADD fresh :n2", set("fresh", number(2))),
        ("ADD price :tiny", set("price", number("12345678901234567890123456789.012345679"))),
        ("ADD labels :green", set("labels", strings(["blue", "green", "red"]))),
        ("ADD fresh :green", set("fresh", strings(["green", "red"]))),
        ("ADD sizes :sizes", set("sizes", numbers(["1", "2", "3"]))),
        ("ADD hashes :hashes", set("hashes", blobs([&[1, 2], &[3], &[4]]))),
        ("ADD fresh :hashes", set("fresh", blobs([&[3], &[4]]))),
        ("DELETE hashes :hashes", set("hashes", blobs([&[1, 2]]))),
        ("DELETE labels :green", set("labels", strings(["blue"]))),
        ("DELETE labels :labels", changed([("labels", None)])),
        ("DELETE sizes :sizes", set("sizes", numbers(["1"]))),
        ("DELETE nobody :green", changed([])),
        ("SET title = :a REMOVE paid ADD amount :n1 DELETE labels :green", changed([
            ("title", Some(text("a"))),
            ("paid", None),
            ("amount", Some(number(11))),
            ("labels", Some(strings(["blue"]))),
        ])),
        ("SET #status = :red", set("status", text("red"))),
    ]
}

/// DynamoDB rejects these updates because of the stored values.
#[rustfmt::skip]
pub(super) const INVALID: &[&str] = &[
    "SET fresh = nobody", "SET amount = nobody + :n1", "SET amount = title + :n1",
    "SET title = list_append(title, :list)", "SET nobody.city = :red", "SET title.city = :red",
    "SET address[0] = :red", "REMOVE nobody.city", "ADD title :n1", "ADD amount :green", "DELETE title :green",
    "DELETE sizes :green",
];

/// DynamoDB rejects these updates for every item.
#[rustfmt::skip]
pub(super) const REJECTED: &[&str] = &[
    "amount = :n1", "SET amount", "SET amount = :n1,", "SET amount = :n1 SET title = :a",
    "SET amount = :n1, amount = :n2", "SET address.city = :red REMOVE address", "SET amount = amount + :red",
    "SET amount = amount + :n1 + :n2", "SET amount = amount * :n2", "SET fresh = list_append(pieces, :red)",
    "SET fresh = :undefined", "SET status = :red", "SET fresh = size(pieces)", "SET fresh = concat(title, :red)",
    "ADD amount :red", "ADD amount title", "DELETE labels :red", "INCREMENT amount :n1",
];

/// Dynoxide compares the members of number sets as text.
pub(super) const DYNOXIDE: &[&str] = &["ADD sizes :sizes", "DELETE sizes :sizes"];

/// In a transaction, Dynoxide reports these errors like [`INVALID`].
#[rustfmt::skip]
pub(super) const DYNOXIDE_IN_TRANSACTION: &[&str] = &[
    "SET amount = amount + :red", "SET fresh = list_append(pieces, :red)", "SET fresh = :undefined",
    "ADD amount :red", "DELETE labels :red",
];

/// MiniStack compares the members of number sets as text, and accepts wrong syntax. The library's typed writes have none of these.
#[rustfmt::skip]
pub(super) const MINISTACK: &[&str] = &[
    "DELETE sizes :sizes", "ADD sizes :sizes", "SET amount = :n1 SET title = :a",
    "SET amount = amount * :n2", "SET fresh = size(pieces)", "SET fresh = concat(title, :red)",
];

/// MiniStack rejects these updates only outside of a transaction.
pub(super) const MINISTACK_IN_TRANSACTION: &[&str] =
    &["amount = :n1", "SET amount", "SET amount = :n1,", "SET amount = amount + :n1 + :n2", "ADD amount title"];
