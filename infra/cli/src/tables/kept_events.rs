//! Reads the selected events of an outbox: by their key if the selection has one, and otherwise with one scan.

use std::time::Duration;
use std::vec;

use aws_sdk_dynamodb::types::AttributeValue;
use futures::stream::{self, Stream};
use jiff::Timestamp;
use oncebox::dynamodb::{Item, Page, StoreError};
use oncebox::operations::{Selection, StoredEvent};
use tokio::time::Instant;

use super::outbox_retention::Ages;
use super::reader::Reader;
use super::scan_filter::Filter;
use crate::aws::Aws;
use crate::failure::Failure;

/// Events that are returned together, and that a consumer can check in one invocation.
pub(crate) const BATCH: usize = 200;
/// 2020-01-01 in epoch milliseconds. If `created_at` is earlier or no time at all, the library takes the event's own time.
const EARLIEST: i64 = 1_577_836_800_000;
/// A replay reads at most this many pages from its position on, to find the end of an aggregate.
const MAX_RECENT_PAGES: usize = 12;
/// An older page is read again, so that a slow replay notices erased events.
const MAX_PAGE_AGE: Duration = Duration::from_secs(60);

pub(crate) struct KeptEvents<'a> {
    aws: &'a Aws,
    table: &'a str,
    selection: &'a Selection,
    /// `None` after the only selected event was found by its key.
    reader: Option<Reader<'a>>,
    is_at_start: bool,
    /// The rest of the last page.
    rows: vec::IntoIter<Item>,
    has_read_event: bool,
    pub(crate) ages: Ages,
}

impl<'a> KeptEvents<'a> {
    pub(crate) fn new(aws: &'a Aws, table: &'a str, selection: &'a Selection) -> Self {
        let reader = reader(aws, table, selection).filter(filter(selection)).showing("events in the outbox");
        let rows = vec::IntoIter::default();
        Self {
            aws,
            table,
            selection,
            reader: Some(reader),
            is_at_start: true,
            rows,
            has_read_event: false,
            ages: Ages::default(),
        }
    }

    /// Begins after the position of an interrupted replay.
    pub(crate) fn after(self, key: Option<Item>) -> Self {
        Self { is_at_start: key.is_none(), reader: self.reader.map(|reader| reader.after(key)), ..self }
    }

    /// Returns the events, published or not. A batch can be empty, and has at most 1 MB.
    pub(crate) fn batches(&mut self) -> impl Stream<Item = Result<Vec<StoredEvent>, Failure>> {
        stream::try_unfold(self, |kept| async move { Ok(kept.next().await?.map(|events| (events, kept))) })
    }

    /// Returns whether it has read any event, selected or not. It reads all events of a selected aggregate.
    pub(crate) fn has_read_event(&self) -> bool {
        self.has_read_event
    }

    async fn next(&mut self) -> Result<Option<Vec<StoredEvent>>, StoreError> {
        if std::mem::take(&mut self.is_at_start)
            && let Some(row) = by_key(self.aws, self.table, self.selection).await?
        {
            (self.rows, self.reader) = (vec![row].into_iter(), None);
        }
        if self.rows.as_slice().is_empty() {
            let Some(reader) = &mut self.reader else { return Ok(None) };
            let Some(rows) = reader.next().await? else { return Ok(None) };
            self.rows = rows.into_iter();
        }
        let events = self.rows.by_ref().filter_map(|row| {
            let event = StoredEvent::read(&row)?;
            let is_selected = self.selection.matches(&event);
            self.has_read_event = true;
            self.ages.add(&row, &event, is_selected);
            is_selected.then_some(event)
        });
        Ok(Some(events.take(BATCH).collect()))
    }
}

/// The pages that a replay publishes. They keep the table's order, on which `--after` and FIFO destinations depend.
pub(crate) struct OrderedPages<'a> {
    aws: &'a Aws,
    table: &'a str,
    selection: &'a Selection,
    pub(crate) reader: Reader<'a>,
    /// Each step of a replay continues within a page that the step before has read.
    recent: Vec<RecentPage>,
}

/// Says for each event of a batch whether a replay sends it.
pub(crate) trait IsSent: AsyncFn(&[StoredEvent]) -> Vec<bool> {}

impl<F: AsyncFn(&[StoredEvent]) -> Vec<bool>> IsSent for F {}

struct RecentPage {
    start: Option<Item>,
    page: Page,
    read_at: Instant,
}

impl RecentPage {
    /// Returns the rest of the page, if the key is its start or lies within it.
    fn after(&self, key: &Item) -> Option<Page> {
        let Page { items, next } = &self.page;
        if next.as_ref() == Some(key) || self.read_at.elapsed() > MAX_PAGE_AGE {
            return None;
        }
        let has_key = |row: &Item| key.iter().all(|(name, value)| row.get(name) == Some(value));
        let first = if self.start.as_ref() == Some(key) { 0 } else { items.iter().position(has_key)? + 1 };
        Some(Page { items: items.get(first..)?.to_vec(), next: next.clone() })
    }

    fn ends_an_aggregate(&self) -> bool {
        self.page.items.first().zip(self.page.next.as_ref()).is_some_and(|(row, next)| row.get("pk") != next.get("pk"))
    }
}

impl<'a> OrderedPages<'a> {
    pub(crate) fn new(aws: &'a Aws, table: &'a str, selection: &'a Selection, has_fifo: bool) -> Self {
        // The order of an aggregate follows from all its rows, also from those that are not selected.
        let filter = if has_fifo { Filter::default() } else { filter(selection) };
        Self { aws, table, selection, reader: reader(aws, table, selection).filter(filter), recent: Vec::new() }
    }

    /// Returns the page after a key. `is_sent` decides about the selected events of each page that is read from the table.
    pub(crate) async fn after(&mut self, start: Option<Item>, is_sent: &impl IsSent) -> Result<Page, StoreError> {
        if start.is_none()
            && let Some(row) = by_key(self.aws, self.table, self.selection).await?
        {
            let mut page = Page { items: vec![row], next: None };
            self.hold_back(&mut page, is_sent).await;
            return Ok(page);
        }
        let mut page = match self.recent.iter().rev().find_map(|recent| recent.after(start.as_ref()?)) {
            Some(rest) => rest,
            None => self.read(start, is_sent).await?,
        };
        // A replay can stop only after a row. A bare key is a row that it does not publish.
        if page.items.is_empty() {
            page.items.extend(page.next.clone());
        }
        Ok(page)
    }

    async fn read(&mut self, start: Option<Item>, is_sent: &impl IsSent) -> Result<Page, StoreError> {
        // Whole aggregates are published before the next page is read.
        let published = self.recent.iter().rposition(RecentPage::ends_an_aggregate).unwrap_or_default();
        self.recent.drain(..published.max((self.recent.len() + 1).saturating_sub(MAX_RECENT_PAGES)));
        let mut page = self.reader.page_after(start.clone()).await?;
        self.hold_back(&mut page, is_sent).await;
        let copy = Page { items: page.items.clone(), next: page.next.clone() };
        self.recent.push(RecentPage { start, page: copy, read_at: Instant::now() });
        Ok(page)
    }

    /// Lets the events that must not be sent look unpublished. A replay skips those, and they still count for the order.
    async fn hold_back(&self, page: &mut Page, is_sent: &impl IsSent) {
        let read = page.items.iter_mut().filter_map(|row| Some((StoredEvent::read(row)?, row)));
        let (events, mut rows): (Vec<_>, Vec<_>) = read.filter(|(event, _)| self.selection.matches(event)).unzip();
        for (events, rows) in events.chunks(BATCH).zip(rows.chunks_mut(BATCH)) {
            for (row, _) in rows.iter_mut().zip(is_sent(events).await).filter(|(_, is_sent)| !is_sent) {
                row.remove("published_at");
            }
        }
    }
}

fn reader<'a>(aws: &'a Aws, table: &str, selection: &Selection) -> Reader<'a> {
    match &selection.aggregate {
        Some(aggregate) => Reader::query(aws, table, "pk", aggregate),
        None => Reader::scan(aws, table),
    }
}

/// Returns the row of the one selected event, if its id is its sort key, as for most events.
async fn by_key(aws: &Aws, table: &str, selection: &Selection) -> Result<Option<Item>, StoreError> {
    let (Some(aggregate), Some(id)) = (&selection.aggregate, &selection.event_id) else { return Ok(None) };
    let key = [("pk", aggregate), ("sk", id)].map(|(name, text)| (name.to_owned(), AttributeValue::S(text.clone())));
    aws.database.get(table, key.into()).await
}

fn filter(Selection { event_id, event_type, from, until, .. }: &Selection) -> Filter {
    // With a backslash, JSON can spell the id in another way.
    let has_id = |id| Filter::equals("sk", id).or(Filter::contains("body", id)).or(Filter::contains("body", "\\"));
    let not_written_in = |first: i64, last| Filter::outside("created_at", first.max(EARLIEST)..=last);
    let conditions = [
        event_id.as_deref().map(has_id),
        event_type.as_deref().map(|name| Filter::equals("event_type", name)),
        from.map(|from| not_written_in(EARLIEST, from.as_millisecond() - 1)),
        until.map(|until| not_written_in(until.as_millisecond() + 1, Timestamp::MAX.as_second() * 1000)),
    ];
    conditions.into_iter().flatten().fold(Filter::default(), Filter::and)
}
