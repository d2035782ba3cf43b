//! The order in which a replay sends the rows of a chunk, and where it can stop.
//!
//! A replay continues from a key of the table, but a FIFO destination needs the order of the events. It can therefore stop
//! only where the rows that it has sent are exactly those up to a key. If event ids grow with time, that is nearly everywhere.

use std::borrow::Cow;

use crate::dynamodb::Item;
use crate::dynamodb::store::attributes::Attributes;
use crate::event::order::Arrival;
use crate::outbox::{Row, names};
use crate::relay::{Order, Rank, in_order};

/// An item in the order of a replay.
pub(super) struct OrderedItem<'a> {
    pub(super) item: &'a Item,
    /// The item after whose key a replay continues that stops after this step, if it can stop here.
    pub(super) resume_after: Option<&'a Item>,
    pub(super) ends_aggregate: bool,
}

/// Sorts the items of each aggregate that `need_order`. If `is_split`, the last aggregate continues in the next chunk.
pub(super) fn steps(items: &[Item], is_split: bool, need_order: impl Fn(&Item) -> bool) -> Vec<OrderedItem<'_>> {
    let mut steps = Vec::with_capacity(items.len());
    for aggregate in items.chunk_by(|one, other| one.get(names::PK) == other.get(names::PK)) {
        let mut highest = 0;
        for (place, (index, item)) in sorted(aggregate, &need_order).into_iter().enumerate() {
            highest = highest.max(index);
            let resume_after = aggregate.get(place).filter(|_| highest == place);
            steps.push(OrderedItem { item, resume_after, ends_aggregate: place + 1 == aggregate.len() });
        }
    }
    if let Some(last) = steps.last_mut() {
        last.ends_aggregate = !is_split;
    }
    steps
}

/// Returns the items with their original indexes. Those that need no order keep their places.
fn sorted(aggregate: &[Item], need_order: impl Fn(&Item) -> bool) -> Vec<(usize, &Item)> {
    let position = |item: &Item| item.string(names::STREAM_POSITION).map(Cow::into_owned);
    let mut all: Vec<(usize, &Item)> = aggregate.iter().enumerate().collect();
    // Without sequences, only the stream shows the order, and a row that it has missed keeps its place.
    let places: Vec<_> = all.iter_mut().filter(|(_, item)| position(item).is_some() && need_order(item)).collect();
    let mut ordered: Vec<_> = places.iter().map(|place| **place).collect();
    ordered.sort_by_cached_key(|(_, item)| position(item));
    for (place, item) in places.into_iter().zip(ordered) {
        *place = item;
    }
    let rank = |item: &Item| {
        Row::read(item).ok().filter(|_| need_order(item)).map(|row| Rank::of(&row, Order::of(&row, false), true))
    };
    in_order(all.into_iter().map(|step| (step, rank(step.1).unwrap_or_default())).collect(), Arrival::InOrder)
}
