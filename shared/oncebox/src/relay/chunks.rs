//! Regroups the pages of the outbox table into chunks of whole aggregates.
//!
//! The table sorts the rows of an aggregate by event id, so its first event can be on its last page.

use futures::stream::{self, Stream};

use crate::dynamodb::{Item, Page, StoreError};
use crate::outbox::names;

/// Pages of an aggregate that are kept until the next one is read. Each has at most 1 MB, so this also
/// limits the memory. An aggregate with more pages is split in the order of its event ids.
const MAX_CARRIED_PAGES: usize = 10;

/// The rows that can be published after one more page was read, which can be none.
pub(crate) struct Chunk {
    pub(crate) items: Vec<Item>,
    /// The size of the page.
    pub(super) read: usize,
    /// The key from which a later read continues after the items, unless there are none or the table has ended.
    pub(super) end: Option<Item>,
    pub(super) is_last: bool,
    /// Whether the aggregate of the last item can continue in the next chunk.
    pub(crate) is_split: bool,
}

#[derive(Default)]
struct Carried {
    items: Vec<Item>,
    pages: usize,
}

/// Returns a chunk for each page that `read` returns, from `start` to the last page or the first error.
pub(crate) fn chunks<F: Future<Output = Result<Page, StoreError>>>(
    start: Option<Item>,
    read: impl Fn(Option<Item>) -> F + Copy,
) -> impl Stream<Item = Result<Chunk, StoreError>> {
    stream::try_unfold(Some((start, Carried::default())), move |state| async move {
        let Some((start, mut carried)) = state else { return Ok(None) };
        let Page { items, next } = read(start).await?;
        let chunk = carried.add(items, next.as_ref());
        Ok(Some((chunk, next.map(|next| (Some(next), carried)))))
    })
}

impl Carried {
    fn add(&mut self, page: Vec<Item>, next: Option<&Item>) -> Chunk {
        let read = page.len();
        let mut items = std::mem::take(&mut self.items);
        items.extend(page);
        let Some(next) = next else { return Chunk { items, read, end: None, is_last: true, is_split: false } };
        let last_other = items.iter().rposition(|item| item.get(names::PK) != next.get(names::PK));
        self.pages = if last_other.is_some() { 1 } else { self.pages + 1 };
        let is_split = self.pages > MAX_CARRIED_PAGES;
        if is_split {
            self.pages = 0;
        } else {
            self.items = items.split_off(last_other.map_or(0, |index| index + 1));
        }
        // The same attributes as in the key of the next page, because an index needs more than its table.
        let key = |last: &Item| next.keys().filter_map(|name| Some((name.clone(), last.get(name)?.clone()))).collect();
        Chunk { end: items.last().map(key), items, read, is_last: false, is_split }
    }
}
