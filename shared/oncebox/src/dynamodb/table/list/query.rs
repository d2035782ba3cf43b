//! Lists the items of a table or an index, page by page.
//!
//! A page is filled before it is returned, and one more item is read to find out whether it is the last. The token of the
//! next page is the key of the last item without the partition key. That always comes from the list, so no token can leave it.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::{Bound, RangeBounds};
use std::panic::{AssertUnwindSafe, RefUnwindSafe};
use std::sync::Arc;

use aws_sdk_dynamodb::operation::query::QueryInput;
use aws_sdk_dynamodb::primitives::Blob;
use aws_sdk_dynamodb::types::AttributeValue;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::declared::note_list;
use super::key_range::{KeyRange, bytes};
use super::last_rows::last_rows;
use super::page_size::{MAX_PAGE_BYTES, response_bytes};
use crate::dynamodb::database::Database;
use crate::dynamodb::guard::{Sighting, View};
use crate::dynamodb::store::schema::Schema;
use crate::dynamodb::store::{Address, Item, StoreError};
use crate::dynamodb::table::{INVALID_KEY, IntoAttribute, Table, from_item};
use crate::support::mistakes::Mistake;

/// The `code` of a [`StoreError`] for a token that its list has not returned.
pub(crate) const INVALID_TOKEN: &str = "token";
pub(crate) const TOKEN_REFUSAL: &str = "the page token is invalid or belongs to another list; start again without it";

/// What errors call the keys, whose names depend on an index that can be chosen later.
const PARTITION_KEY: &str = "partition";
const SORT_KEY: &str = "sort";

const DEFAULT_LIMIT: usize = 100;
const MAX_LIMIT: usize = 1000;
/// Bytes of the checksum, which finds a damaged token and one of another list. It is no signature.
const CHECKSUM: usize = 8;

/// Selects items of a [`Table`] for `Reads::page` or `Reads::all`, in the order of their sort keys.
///
/// # Examples
/// ```
/// use oncebox::prelude::*;
///
/// # #[derive(serde::Deserialize)] struct Order { order_id: String }
/// async fn newest(reads: &Reads, orders: &Table, user: &str, token: Option<String>) -> Result<Vec<Order>, Error> {
///     let list = orders.list(user).index("by_user", ["user_id", "placed_at"]).descending();
///     let page = reads.page(list.limit(20).after(token)).await?;
///     Ok(page.items)
/// }
/// ```
#[derive(Clone, derive_more::Debug)]
#[debug("List({:?})", table.name())]
#[must_use = "nothing is read until you pass the list to Reads::page or Reads::all"]
pub struct List {
    table: Table,
    /// The name and the keys of the index.
    index: Option<Table>,
    /// `None` for a scan.
    partition: Option<AttributeValue>,
    range: KeyRange,
    /// The ranges with times as they were given. `range` has their whole seconds.
    times: Vec<KeyRange>,
    /// The range is within each of them.
    prefixes: Vec<AttributeValue>,
    filters: Vec<Filter>,
    is_descending: bool,
    limit: Option<usize>,
    token: Option<String>,
    /// What is wrong with a value, which fails the read.
    mistake: Option<String>,
}

#[derive(Clone)]
struct Filter {
    /// The attributes that it tests.
    view: View,
    keeps: Arc<ItemTest>,
}

type ItemTest = dyn Fn(&List, &Item) -> Result<bool, StoreError> + Send + Sync + RefUnwindSafe;

/// What a commit needs to check a list.
pub(crate) enum ListCheck {
    /// Its table is unchecked, or the read fails.
    None,
    /// The parent, whose item must be read before the list.
    Parent(Box<Sighting>),
    /// The cause and its remedy.
    Impossible(&'static str),
}

const INDEX: &str = "through an index, which can be out of date; take only keys from it, read those items with get_item, and \
                     decide by them";
const SCAN: &str = "with a scan, to which others can add items; take only keys from it, read those items with get_item, and \
                    decide by them";
const NO_PARENT: &str = "a list, to which others can add rows; declare the table with .guarded_by(&parents, \"changes\") in \
                         every function that lists or writes its rows";

/// One page of a [`List`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ListPage<T> {
    /// The items. A page has fewer than the limit if it is the last one, if a [filter](List::filter) has skipped some, or
    /// if more would exceed 4 MB as JSON.
    pub items: Vec<T>,
    /// The token for [`List::after`], or `None` on the last page. It fits into a URL, and contains the last item's keys.
    /// Outside of a route, that can be an item that a filter has skipped.
    pub next: Option<String>,
}

impl Table {
    /// Selects the items with this partition key. The function needs `dynamodb:Query`.
    pub fn list<M>(&self, partition_key: impl IntoAttribute<M>) -> List {
        let mut list = self.scan();
        list.partition = list.key_value(PARTITION_KEY, partition_key);
        list
    }

    /// Selects all items, in no order. The function needs `dynamodb:Scan`.
    pub fn scan(&self) -> List {
        List {
            table: self.clone(),
            index: None,
            partition: None,
            range: KeyRange::ALL,
            times: Vec::new(),
            prefixes: Vec::new(),
            filters: Vec::new(),
            is_descending: false,
            limit: None,
            token: None,
            mistake: None,
        }
    }
}

impl List {
    /// Reads an index with these keys instead of the table. The read is then eventually consistent. No commit can check it,
    /// so code that commits must list through an [unchecked](Table::unchecked) table.
    ///
    /// Each key must be one attribute. If the index has several sort attributes, the token of its first page is invalid.
    ///
    /// Reading the second page of such an index fails with `the page token is invalid`, because the token holds only one of
    /// those attributes. Join the values into one attribute, such as `paid#2027-01-15`, or query that index with the SDK.
    pub fn index<const N: usize>(self, name: &str, keys: [&str; N]) -> Self {
        Self { index: Some(Table::new(name, keys)), ..self }
    }

    /// Selects the sort keys in a range, such as `from..to` or `..=10`. Earlier ranges and prefixes still apply.
    ///
    /// A sort key that is a string is ordered and compared as text. Only a time in UTC is compared as a time, and a bound with
    /// another offset fails the read. For the right order of decimals, or of the times within a second, give them one length.
    ///
    /// As text, `…00.25Z` comes before `…00Z`, although it is later. For an exact order within a second, you can also store
    /// the sort key as a number, such as `time.as_millisecond()`.
    pub fn range<K: Serialize>(mut self, range: impl RangeBounds<K>) -> Self {
        // No key is empty, so such a start excludes nothing.
        let start = match range.start_bound() {
            Bound::Included(key) | Bound::Excluded(key) if key.into_attribute().is_ok_and(|key| is_empty(&key)) => {
                Bound::Unbounded
            }
            start => start,
        };
        let mut bound = |bound: Bound<&K>| match bound.map(|key| self.key_value(SORT_KEY, key)) {
            Bound::Included(Some(key)) => Bound::Included(key),
            Bound::Excluded(Some(key)) => Bound::Excluded(key),
            _ => Bound::Unbounded,
        };
        let range = KeyRange(bound(start), bound(range.end_bound()));
        if range.has_offset() {
            let mistake =
                "a bound is a time with an offset, which DynamoDB compares as text; store and pass times in UTC";
            return Self { mistake: Some(mistake.to_owned()), ..self };
        }
        let Some(seconds) = range.with_whole_seconds() else { return self.within(range) };
        self.times.push(range);
        self.within(seconds)
    }

    /// Selects the sort keys that begin with a string or with bytes. Earlier ranges and prefixes still apply.
    pub fn begins_with<M>(mut self, prefix: impl IntoAttribute<M>) -> Self {
        let prefix = match prefix.into_attribute() {
            Ok(prefix) if is_empty(&prefix) => None,
            Ok(prefix) => self.key_value(SORT_KEY, prefix),
            Err(problem) => return Self { mistake: Some(format!("the prefix {problem}")), ..self },
        };
        let Some(prefix) = prefix else { return self };
        let Some(range) = KeyRange::of_prefix(&prefix) else {
            return Self { mistake: Some("the prefix is a number; use range instead".to_owned()), ..self };
        };
        self.prefixes.push(prefix);
        self.within(range)
    }

    /// Skips the items for which `keeps` returns false, before they are converted. Earlier filters still apply.
    ///
    /// `keeps` gets each item as `Row`, a small struct that must fit every kind of item in the list. Its fields are guarded
    /// in the items that are kept, except in an index. If the index does not project a field of `Row`, the read fails. Finding
    /// that out takes one more small request if no item has the field. An index with the table's partition key is read twice then.
    ///
    /// DynamoDB still reads the skipped items, and they count for the [limit](Self::limit). **A page can therefore be empty although
    /// more follow**, except in a route. There, a token must not show the client a skipped item. So a page reads on until it has
    /// an item, and fails after ten times its limit.
    ///
    /// # Examples
    /// ```
    /// use oncebox::prelude::*;
    ///
    /// # #[derive(serde::Deserialize)] struct Order { status: String }
    /// #[derive(serde::Deserialize)]
    /// struct Key {
    ///     sk: String,
    /// }
    ///
    /// async fn orders(reads: &Reads, app: &Table) -> Result<Vec<Order>, HandlerError> {
    ///     reads.all(app.scan().filter(|key: Key| key.sk == "ORDER")).await
    /// }
    /// ```
    pub fn filter<Row: DeserializeOwned>(mut self, keeps: impl Fn(Row) -> bool + Send + Sync + 'static) -> Self {
        // This keeps `List` unwind-safe without a bound on the closure. The list has no state that a panic could break.
        let keeps = AssertUnwindSafe(keeps);
        let keeps = Arc::new(move |list: &Self, item: &Item| list.convert(item).map(&*keeps));
        self.filters.push(Filter { view: View::of::<Row>(), keeps });
        self
    }

    /// Begins with the highest sort key.
    pub fn descending(self) -> Self {
        Self { is_descending: true, ..self }
    }

    /// Sets how many items a page reads (default: 100). A number outside of 1 to 1,000 counts as the nearest of these.
    pub fn limit(self, items: usize) -> Self {
        Self { limit: Some(items.clamp(1, MAX_LIMIT)), ..self }
    }

    /// Continues after the page whose [`next`](ListPage::next) is `token`. `None` and an empty token select the first page.
    ///
    /// If the range has moved past the token, as one of times does, the page begins with the range.
    ///
    /// A damaged token, or a token of another list, is a permanent error, which a router answers with status 400.
    pub fn after(self, token: Option<impl AsRef<str>>) -> Self {
        let token = token.map(|token| token.as_ref().trim().to_owned());
        Self { token: token.filter(|token| !token.is_empty()), ..self }
    }

    pub(crate) fn table(&self) -> &Table {
        &self.table
    }

    /// Returns the key of one of its items in the table.
    pub(crate) fn key_of(&self, item: &Item) -> Item {
        let attribute = |name: &str| Some((name.to_owned(), item.get(name)?.clone()));
        self.table.0.key_names().filter_map(attribute).collect()
    }

    /// Returns the sighting of one of its items. It needs no check, because the parent stands for it.
    pub(crate) fn sighting(&self, item: Item, view: View) -> Sighting {
        Sighting { checked_table: None, ..Sighting::new(&self.table.0, self.key_of(&item), Some(Arc::new(item)), view) }
    }

    /// Puts before each of these sightings what the filters have seen of its item.
    pub(crate) fn with_filters(&self, rows: Vec<Sighting>) -> Vec<Sighting> {
        if self.filters.is_empty() {
            return rows;
        }
        let mut all = Vec::new();
        for row in rows {
            let filtered =
                |filter: &Filter| Sighting { view: filter.view, is_received: false, parses: None, ..row.clone() };
            all.extend(self.filters.iter().map(filtered));
            all.push(row);
        }
        all
    }

    /// Returns what a commit needs to check this list.
    pub(crate) fn check(&self) -> Result<ListCheck, StoreError> {
        let (partition, parent) = match (&self.partition, &self.table.0.parent) {
            _ if !self.table.0.is_checked || self.mistake.is_some() => return Ok(ListCheck::None),
            _ if self.is_index() => return Ok(ListCheck::Impossible(INDEX)),
            (None, _) => return Ok(ListCheck::Impossible(SCAN)),
            (Some(_), None) => return Ok(ListCheck::Impossible(NO_PARENT)),
            (Some(partition), Some(parent)) => (partition, parent),
        };
        let parent = parent.as_ref().map_err(|problem| self.error("request", problem.clone()))?;
        let key =
            parent.key(partition).map_err(|problem| self.error("request", format!("of the parent, {problem}")))?;
        note_list(self.table.name(), || {
            let (list, parent) = (self.clone(), key.clone());
            Box::new(move |key| {
                key.get(&list.table.0.partition_key) == list.partition.as_ref()
                    && list.is_in_range(key)
                    && *key != parent
            })
        });
        Ok(ListCheck::Parent(Box::new(Sighting {
            number: Some(parent.number.clone()),
            listed: Some(self.table.name().to_owned()),
            is_received: false,
            is_in_receipt: false,
            is_checked: true,
            checked_table: Some(Arc::clone(&parent.table)),
            ..Sighting::new(&parent.table, key, None, View::EXISTENCE)
        })))
    }

    /// Returns the views in which the code sees the parent itself, if that is in the list's range. The number does not count the
    /// changes of its own item. `view` is that of the `items`.
    pub(crate) fn views_of_parent(&self, parent: &Sighting, items: &[Item], view: View) -> Vec<View> {
        if !parent.address().may_be_in(self.table.name()) || self.side_of(&parent.key) != Some(Ordering::Equal) {
            return Vec::new();
        }
        let is_parent =
            |item| parent.address().is_same(Address { attributes: item, is_key: false, ..parent.address() });
        self.filters.iter().map(|filter| filter.view).chain(items.iter().any(is_parent).then_some(view)).collect()
    }

    pub(crate) fn is_index(&self) -> bool {
        self.index.is_some()
    }

    /// Returns the items that every filter keeps.
    fn select(&self, mut items: Vec<Item>) -> Result<Vec<Item>, StoreError> {
        for Filter { keeps, .. } in &self.filters {
            let kept = |item: Item| keeps(self, &item).map(|is_kept| is_kept.then_some(item)).transpose();
            items = items.into_iter().filter_map(kept).collect::<Result<_, _>>()?;
        }
        Ok(items)
    }

    /// Converts an item of this list.
    pub(crate) fn convert<T: DeserializeOwned>(&self, item: &Item) -> Result<T, StoreError> {
        let hint = if self.index.is_some() { "; an index has only the attributes that it projects" } else { "" };
        from_item(item).map_err(|problem| self.error("item", format!("{problem}{hint}")))
    }

    fn within(self, range: KeyRange) -> Self {
        match self.range.and(&range) {
            Some(range) => Self { range, ..self },
            None => Self { mistake: Some("the ranges and prefixes have different types of keys".to_owned()), ..self },
        }
    }

    fn key_value<M>(&mut self, role: &str, key: impl IntoAttribute<M>) -> Option<AttributeValue> {
        let key = key.into_attribute().map_err(|problem| format!("the {role} key {problem}"));
        let key = key.and_then(|key| Table::new("", [PARTITION_KEY, SORT_KEY]).0.key_attribute(role, key));
        key.map(|(_, key)| key).map_err(|problem| self.mistake = Some(problem)).ok()
    }

    /// Returns the table or the index whose keys select the items.
    fn source(&self) -> &Schema {
        &self.index.as_ref().unwrap_or(&self.table).0
    }

    fn sort_key<'a>(&self, item: &'a Item) -> Option<&'a AttributeValue> {
        item.get(self.source().key_names().nth(1)?)
    }

    /// Returns whether the list passes an item before, in or after its range.
    fn side_of(&self, item: &Item) -> Option<Ordering> {
        let side = self.range.side_of(self.sort_key(item))?;
        Some(if self.is_descending { side.reverse() } else { side })
    }

    fn is_in_range(&self, item: &Item) -> bool {
        self.side_of(item) == Some(Ordering::Equal)
            && self.times.iter().all(|range| range.has_time(self.sort_key(item)))
    }

    /// Returns whether its index has the partition key of its table, as a local one does.
    pub(in crate::dynamodb::table) fn may_be_local(&self) -> bool {
        self.index.as_ref().is_some_and(|index| index.0.partition_key == self.table.0.partition_key)
    }

    /// Returns the fields that the filters test in an index.
    fn tested_in_index(&self) -> Vec<&'static str> {
        let fields = |filter: &Filter| if let View::Fields(_, fields) = filter.view { fields } else { &[] };
        let fields = BTreeSet::from_iter(self.filters.iter().filter(|_| self.is_index()).flat_map(fields).copied());
        fields.into_iter().collect()
    }

    /// Returns this list with only the bound at which it starts.
    fn without_end(&self) -> Self {
        let KeyRange(from, to) = self.range.clone();
        let range = if self.is_descending { KeyRange(Bound::Unbounded, to) } else { KeyRange(from, Bound::Unbounded) };
        Self { range, ..self.clone() }
    }

    /// Returns the request without its start and its limit, or `None` if the range is empty, which DynamoDB would reject.
    pub(in crate::dynamodb::table) fn request(&self) -> Result<Option<QueryInput>, StoreError> {
        use Bound::{Excluded, Included, Unbounded};
        if let Some(mistake) = &self.mistake {
            return Err(self.error(INVALID_KEY, mistake.clone()));
        }
        let (condition, bounds) = match &self.range {
            range if range.is_reversed() => return Ok(None),
            KeyRange(Unbounded, Unbounded) => ("", vec![]),
            KeyRange(Included(from), Unbounded) => (" AND #sort >= :0", vec![from]),
            KeyRange(Excluded(from), Unbounded) => (" AND #sort > :0", vec![from]),
            KeyRange(Unbounded, Included(to)) => (" AND #sort <= :0", vec![to]),
            KeyRange(Unbounded, Excluded(to)) => (" AND #sort < :0", vec![to]),
            KeyRange(Included(from) | Excluded(from), Included(to) | Excluded(to)) => {
                (" AND #sort BETWEEN :0 AND :1", vec![from, to])
            }
        };
        let mut request = QueryInput::builder()
            .table_name(self.table.name())
            .set_index_name(self.index.as_ref().map(|index| index.name().to_owned()))
            .consistent_read(self.index.is_none());
        let mut keys = self.source().key_names();
        if let Some((name, partition)) = keys.next().zip(self.partition.clone()) {
            request = request
                .key_condition_expression(format!("#partition = :partition{condition}"))
                .expression_attribute_names("#partition", name)
                .expression_attribute_values(":partition", partition)
                .scan_index_forward(!self.is_descending);
        } else if self.is_descending || !bounds.is_empty() {
            return Err(self.error("request", "a scan has no order and no range; use Table::list".to_owned()));
        }
        for (position, bound) in bounds.into_iter().enumerate() {
            let lacks = || {
                self.error("request", "a range needs a sort key; name both keys of the table or the index".to_owned())
            };
            let name = self.source().key_names().nth(1).ok_or_else(lacks)?;
            request = request.expression_attribute_names("#sort", name);
            request = request.expression_attribute_values(format!(":{position}"), bound.clone());
        }
        request.build().map(Some).map_err(|error| self.error("request", error.to_string()))
    }

    /// Returns the attributes of a position that a token contains.
    fn token_names(&self) -> Vec<&str> {
        let partition = self.source().key_names().next().filter(|_| self.partition.is_some());
        let mut names: Vec<&str> = self.source().key_names().chain(self.table.0.key_names()).collect();
        names.retain(|name| Some(*name) != partition);
        names.sort_unstable();
        names.dedup();
        names
    }

    /// It omits the range, which can move with the time of each request.
    fn checksum(&self, keys: &[u8]) -> Vec<u8> {
        let partition = self.partition.as_ref().map(tagged);
        let list = json!([self.table.name(), self.source().name, partition, self.is_descending]).to_string();
        Sha256::new().chain_update(list).chain_update(keys).finalize().into_iter().take(CHECKSUM).collect()
    }

    pub(in crate::dynamodb::table) fn token_after(&self, item: &Item) -> Result<String, StoreError> {
        let keys: Option<Vec<String>> = self.token_names().into_iter().map(|name| item.get(name).map(tagged)).collect();
        let lacks = || self.error("item", "an item lacks a key; check the keys of the table and the index".to_owned());
        let keys = json!(keys.ok_or_else(lacks)?).to_string().into_bytes();
        Ok(BASE64_URL_SAFE_NO_PAD.encode([self.checksum(&keys), keys].concat()))
    }

    /// Returns the position of a token, and whether the list passes it before, in or after its range. It is `None` if the
    /// token is not of this list.
    fn position(&self, token: &str) -> Option<(Item, Ordering)> {
        let token = BASE64_URL_SAFE_NO_PAD.decode(token).ok()?;
        let (_, keys) = token.split_at_checked(CHECKSUM).filter(|(checksum, keys)| *checksum == self.checksum(keys))?;
        let (names, keys) = (self.token_names(), serde_json::from_slice::<Vec<String>>(keys).ok()?);
        let attribute = |(name, key): (&&str, &String)| Some(((*name).to_owned(), untagged(key)?));
        let mut position: Item = names.iter().zip(&keys).map(attribute).collect::<Option<_>>()?;
        position.extend(self.source().key_names().next().map(str::to_owned).zip(self.partition.clone()));
        let key = self.sort_key(&position).and_then(bytes);
        let has_prefix = |prefix| key.zip(bytes(prefix)).is_some_and(|(key, prefix)| key.starts_with(prefix));
        let is_valid = names.len() == keys.len() && self.prefixes.iter().all(has_prefix);
        let side = self.side_of(&position).filter(|_| is_valid)?;
        Some((position, side))
    }

    pub(in crate::dynamodb::table) fn error(&self, code: &str, problem: String) -> StoreError {
        let operation = if self.partition.is_some() || self.mistake.is_some() { "Query" } else { "Scan" };
        StoreError::new(operation, self.table.name(), code, problem)
    }
}

impl Database {
    /// Waits until a list can see all rows that its `parent` counts.
    pub(crate) async fn await_list(&self, list: &List, parent: Option<&Item>) -> Result<(), StoreError> {
        let Some(partition) = &list.partition else { return Ok(()) };
        self.await_rows(&list.table.0, partition, last_rows(parent)).await
    }

    /// Reads one page of a list, or with `is_whole` all of its pages, and returns the items that its filters keep. Only the
    /// attributes in `view` count for a page's size.
    pub(crate) async fn list(&self, list: &List, is_whole: bool, view: View) -> Result<ListPage<Item>, StoreError> {
        let invalid_token = || list.error(INVALID_TOKEN, TOKEN_REFUSAL.to_owned());
        let request = list.request()?;
        let start = list.token.as_ref().map(|token| list.position(token).ok_or_else(invalid_token)).transpose()?;
        let has_ended = start.as_ref().is_some_and(|(_, side)| side.is_gt());
        let Some(mut request) = request.filter(|_| !has_ended) else {
            return Ok(ListPage { items: Vec::new(), next: None });
        };
        // DynamoDB refuses a start outside of the range.
        request.exclusive_start_key = start.filter(|(_, side)| side.is_eq()).map(|(position, _)| position);
        let mut limit = if is_whole { usize::MAX - 1 } else { list.limit.unwrap_or(DEFAULT_LIMIT) };
        let (mut items, mut size, mut is_at_token) = (Vec::new(), 0, request.exclusive_start_key.is_some());
        request.limit = i32::try_from(limit + 1).ok();
        let (mut has_skipped_start, mut unconfirmed) = (false, list.tested_in_index());
        while items.len() <= limit {
            let page = match self.read(|| self.store().list(request.clone())).await {
                // The same request has succeeded without the token, whose keys must therefore be of another type.
                Err(error) if is_at_token && error.code == "ValidationException" => return Err(invalid_token()),
                page => page?,
            };
            let last_side = page.items.last().and_then(|item| list.side_of(item));
            unconfirmed.retain(|field| page.items.iter().all(|item| !item.contains_key(*field)));
            if !unconfirmed.is_empty() && !page.items.is_empty() {
                Box::pin(self.require_projection(list, request.clone(), &unconfirmed)).await?;
                unconfirmed.retain(|_| list.may_be_local());
            }

            // DynamoDB's `BETWEEN` includes both bounds, so an excluded one is left out here.
            let in_range = page.items.into_iter().filter(|item| list.is_in_range(item)).collect();
            // A page needs its skipped items for the limit and the token. A whole list forgets them at once, to save memory.
            for item in if is_whole { list.select(in_range)? } else { in_range } {
                size += if is_whole { 0 } else { response_bytes(item.iter().filter(|(name, _)| view.has(name))) };
                if size > MAX_PAGE_BYTES {
                    limit = limit.min(items.len().max(1));
                }
                items.push(item);
            }

            (request.exclusive_start_key, is_at_token) = (page.next, false);
            if request.exclusive_start_key.is_none() || last_side == Some(Ordering::Greater) {
                break;
            }
            // An index can have any number of items at an excluded start. Only a query with a single bound can skip them.
            if last_side == Some(Ordering::Less)
                && !has_skipped_start
                && let Some(mut skipping) = list.without_end().request()?
            {
                skipping.limit = request.limit;
                (request, has_skipped_start) = (skipping, true);
            }
        }
        if is_whole && list.limit.is_some_and(|limit| items.len() > limit) {
            Mistake::ArgumentIgnored.report(format_args!(
                "Reads::all returns more items of {} than the limit of its list, which only Reads::page keeps",
                list.table.name()
            ));
        }
        let has_more = items.len() > limit;
        items.truncate(limit);
        let next = items.last().filter(|_| has_more).map(|last| list.token_after(last)).transpose()?;
        Ok(ListPage { items: if is_whole { items } else { list.select(items)? }, next })
    }
}

/// Serde writes bytes as a list.
fn is_empty(key: &AttributeValue) -> bool {
    bytes(key).is_some_and(<[u8]>::is_empty) || key.as_l().is_ok_and(Vec::is_empty)
}

/// Writes a key as its type's letter and its value.
fn tagged(key: &AttributeValue) -> String {
    match key {
        AttributeValue::S(text) => format!("S{text}"),
        AttributeValue::N(number) => format!("N{number}"),
        _ => format!("B{}", hex::encode(bytes(key).unwrap_or_default())),
    }
}

fn untagged(text: &str) -> Option<AttributeValue> {
    match text.split_at_checked(1)? {
        ("S", text) => Some(AttributeValue::S(text.to_owned())),
        ("N", number) => AttributeValue::N(number.to_owned()).into_attribute().ok(),
        ("B", bytes) => Some(AttributeValue::B(Blob::new(hex::decode(bytes).ok()?))),
        _ => None,
    }
}
