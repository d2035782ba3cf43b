use std::sync::Arc;

use aws_sdk_dynamodb::types::AttributeValue;
use serde::de::DeserializeOwned;

use super::key::INVALID_KEY;
use super::row::Row;
use super::value::attribute::{IntoAttribute, from_item};
use super::write::{Operation, Origin, Write};
use crate::dynamodb::guard::{Sighting, View};
use crate::dynamodb::store::schema::Schema;
use crate::dynamodb::store::{Item, StoreError};

/// One of your tables: its name, and the names of its one or two keys. `Env::table` returns it.
///
/// A key is a string, a number or bytes. For a table with a sort key, it is a pair. A struct that has the key attributes
/// is a key too.
///
/// # Examples
/// ```no_run
/// use oncebox::prelude::*;
///
/// #[derive(serde::Serialize)]
/// struct Line {
///     order_id: String,
///     position: u32,
///     quantity: u32,
/// }
///
/// # fn replace(env: &Env) {
/// let lines = env.table("LINES_TABLE", ["order_id", "position"]);
/// let stock = env.table("STOCK_TABLE", ["sku"]);
/// let transaction = Transaction::new()
///     .apply(lines.insert(&Line { order_id: "o-1".into(), position: 2, quantity: 3 }))
///     .apply(lines.item(("o-1", 1)).set("status", "replaced"))
///     .apply(stock.item("tea").subtract("available", 3).leaving_at_least(0));
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Table(pub(super) Arc<Schema>);

impl Table {
    /// Describes a table by its name, its partition key, and its sort key if it has one.
    #[must_use]
    pub fn new<const N: usize>(name: impl Into<String>, keys: [&str; N]) -> Self {
        const { assert!(N == 1 || N == 2, "a table has a partition key, and can have a sort key") };
        let mut keys = keys.into_iter().map(str::to_owned);
        Self(Arc::new(Schema {
            name: name.into(),
            partition_key: keys.next().unwrap_or_default(),
            sort_key: keys.next(),
            folds: false,
            is_checked: true,
            parent: None,
        }))
    }

    /// Lets a consumer commit any writes of one item from several events as one, which a busy item needs. By default, it does
    /// that only with additions.
    ///
    /// The result is the same, but a reader of the table's stream sees only the last state of each transaction.
    ///
    /// # What does not fold
    /// With or without this call, events do not share a transaction in these cases:
    ///
    /// * The handler builds its write with the AWS SDK's types, or returns a `Change`. Build the write with the methods of
    ///   a `Table`, and return it in `Effects`. A `Change` also stores the ids of applied events in the item, so the item
    ///   grows.
    /// * The handler reads the busy item, and also queries a table that the batch's events write to, or an index of that
    ///   table. Replace the query with `get_item`, which can see the uncommitted writes of the batch's earlier events.
    /// * The handler reads the busy item, and also awaits something other than its `Reads`, such as your own client, the
    ///   outbox or a sleep. Your own client would not see the uncommitted writes of the batch's earlier events. So the
    ///   consumer commits those events first, and then runs the handler again. Await only the `Reads` that the handler
    ///   receives.
    /// * The events are in one FIFO group. Use a standard queue, or several groups.
    /// * The busy item is the [parent that guards a list of rows](Self::guarded_by), and each handler lists those rows and
    ///   then writes a row. Spread the rows over more parent items. Or keep a count of the rows in the parent, and read
    ///   that count instead of listing the rows.
    /// * The inbox table has the old key layout of format 1, or the consumer still writes its inbox rows to an old table
    ///   too. Finish the migration to an inbox table with the current layout.
    #[must_use]
    pub fn folding(mut self) -> Self {
        Arc::make_mut(&mut self.0).folds = true;
        self
    }

    /// Returns a handle for reads that may be out of date at the commit, such as those of a price list or a session.
    ///
    /// By default, a commit checks each item that its code has read and does not write. If a field that the code has read has
    /// changed since, or the item was created or deleted, nothing is written, and the code runs again. A read that no commit can
    /// check blocks the commit, such as that of an index, or of a list without [`guarded_by`](Self::guarded_by).
    ///
    /// A check needs `dynamodb:ConditionCheckItem`, is one of a transaction's 100 actions, and costs as much as a write. The checks
    /// of one item take turns, and can make other programs' writes of it fail with `TransactionConflictException`.
    ///
    /// Reads through this handle get no condition check, and block no commit. An item that is read by its key or listed, and then written, is still
    /// guarded, except for a number that [`leaving_at_least`](Write::leaving_at_least) bounds.
    ///
    /// # Examples
    /// ```
    /// use oncebox::prelude::*;
    ///
    /// #[derive(serde::Deserialize)]
    /// struct Price {
    ///     cents: u64,
    /// }
    ///
    /// async fn order(reads: Reads, prices: Table, orders: Table) -> Result<Effects, HandlerError> {
    ///     // An order may get the price of a moment ago.
    ///     let price: Price = reads.require(&prices.unchecked(), "tea").await?;
    ///     Ok(Effects::new().apply(orders.item("o-1").set("cents", price.cents)))
    /// }
    /// ```
    #[must_use]
    pub fn unchecked(&self) -> Self {
        Self(Arc::new(Schema { is_checked: false, ..Schema::clone(&self.0) }))
    }

    /// Returns a handle whose reads hold at the commit, which is the default and the inverse of [`unchecked`](Self::unchecked).
    #[must_use]
    pub fn checked(&self) -> Self {
        Self(Arc::new(Schema { is_checked: true, ..Schema::clone(&self.0) }))
    }

    /// Returns the name, for the SDK's own actions.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Selects the item with this key, to change, delete or check it. A `set`, `add` or `subtract` needs an existing item,
    /// unless you add [`or_create`](Write::or_create).
    ///
    /// The function needs `dynamodb:UpdateItem` for a change, `dynamodb:DeleteItem` for a delete, and
    /// `dynamodb:ConditionCheckItem` for a check. A transaction can name each item once, so chain all changes of an item.
    pub fn item<M>(&self, key: impl IntoAttribute<M>) -> Write {
        Write::new(&self.0, self.0.key(key).map(|key| (key, Operation::Update(Vec::new()))))
    }

    /// Saves an item that the code has read into the same type, also if it was missing then. Any other put is blocked as
    /// `unguarded-put`, except for one with [`if_absent`](Write::if_absent), which is an [`insert`](Self::insert).
    ///
    /// **Only what the code has changed is written**, at any depth. Attributes that the type lacks stay, and unchanged values keep their
    /// stored form. A changed set, byte string, boolean or decimal number keeps its stored kind where it can. The item then reads back
    /// as what was put, also if the type converts old rows. The function needs `dynamodb:UpdateItem`, and `dynamodb:PutItem` for an item
    /// that was missing.
    ///
    /// A change counts if serialising shows it. So a change of a field that the type skips or masks is not written. A missing field
    /// gets its default, unless that is `None`.
    ///
    /// The put is blocked if it changes a nested struct that has a stored field which the type lacks, because that can be an edit or a
    /// replacement. With a [`Rest`](super::Rest) in that struct, an edit keeps such fields, and a new value has none. A field that the
    /// type skips counts as lacking, and in a member of a list, so does one that it masks.
    ///
    /// A key attribute that the type computes from unchanged fields is not written either. An unchanged field that is
    /// stored under a serde alias keeps that name, and an unknown enum variant that is read as `#[serde(other)]` keeps its
    /// stored value. To write a value that a put leaves out, use [`set`](Write::set) or [`replace`](Self::replace).
    ///
    /// # Examples
    /// ```
    /// use oncebox::prelude::*;
    ///
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// struct Account {
    ///     id: String,
    ///     visits: u32,
    /// }
    ///
    /// async fn visit(reads: Reads, accounts: Table, id: String) -> Result<Effects, HandlerError> {
    ///     let mut account: Account = reads.require(&accounts, id).await?;
    ///     account.visits += 1;
    ///     // The item keeps the address that another program has stored in it.
    ///     Ok(Effects::new().apply(accounts.put(&account)))
    /// }
    /// ```
    pub fn put<M>(&self, value: impl Row<M>) -> Write {
        let (item, row) = value.to_row();
        self.whole(item, Origin::Put(row))
    }

    /// Writes a struct as the whole item, such as a tombstone, and **erases every other attribute**. The function needs
    /// `dynamodb:PutItem`.
    ///
    /// If the code has read the item, the write is guarded by the fields of that read.
    pub fn replace<M>(&self, value: impl IntoAttribute<M>) -> Write {
        self.whole(value.into_attribute(), Origin::Replacement)
    }

    fn whole(&self, item: Result<AttributeValue, String>, origin: Origin) -> Write {
        let put = item.map_err(|problem| format!("the item {problem}")).and_then(|value| {
            let AttributeValue::M(mut item) = value else {
                return Err("the item is not a struct or a map".to_owned());
            };
            let key = self.0.key_of(&item)?;
            // Only bytes have another form in a key.
            item.extend(
                key.iter().filter(|(_, value)| value.is_b()).map(|(name, value)| (name.clone(), value.clone())),
            );
            Ok((key, Operation::Put(item)))
        });
        Write { origin, ..Write::new(&self.0, put) }
    }

    /// Writes a struct as a new item, on the condition that no item has its key. The function needs `dynamodb:PutItem`.
    pub fn insert<M>(&self, value: impl IntoAttribute<M>) -> Write {
        self.replace(value).if_absent()
    }

    /// Returns what is known about a read before its item has arrived.
    pub(crate) fn sighting<M>(&self, key: impl IntoAttribute<M>, view: View) -> Result<Sighting, StoreError> {
        let key = self.0.key(key).map_err(|problem| StoreError::new("GetItem", self.name(), INVALID_KEY, problem))?;
        Ok(Sighting::new(&self.0, key, None, view))
    }

    /// Like [`sighting`](Self::sighting), for a read into `T`.
    pub(crate) fn sighting_as<T: DeserializeOwned>(&self, key: impl serde::Serialize) -> Result<Sighting, StoreError> {
        Ok(self.sighting(key, View::of::<T>())?.read_as::<T>())
    }

    /// Converts the result of a read.
    pub(crate) fn parse<T: DeserializeOwned>(&self, item: Option<&Item>) -> Result<Option<T>, StoreError> {
        item.map(from_item).transpose().map_err(|problem| StoreError::new("GetItem", self.name(), "item", problem))
    }
}
