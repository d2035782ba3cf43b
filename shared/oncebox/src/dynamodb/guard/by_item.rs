//! A list that finds the reads of one item among thousands.

use std::collections::HashMap;
use std::ops::{Deref, DerefMut};
use std::sync::OnceLock;

use crate::dynamodb::store::ItemId;

/// Comparing the keys of so many costs less than building an id.
const FEW: usize = 16;
/// Comparing the ids of so many costs less than an index.
const SOME: usize = 256;

/// Values about items, in their order. The first search of a long one builds an index, and every change drops it.
#[derive(Clone)]
pub(crate) struct ByItem<T> {
    values: Vec<T>,
    places: OnceLock<HashMap<ItemId, Vec<usize>>>,
}

impl<T: AsRef<ItemId>> ByItem<T> {
    /// Returns values among which are all those about an item. Without its id, that is every value.
    pub(super) fn candidates(&self, item: impl FnOnce() -> Option<ItemId>) -> impl Iterator<Item = &T> {
        let item = (self.values.len() > FEW).then(item).flatten();
        let indexed = item.as_ref().filter(|_| self.values.len() > SOME);
        let all = self.values.iter().take(if indexed.is_some() { 0 } else { usize::MAX });
        let places = indexed.and_then(|item| self.places.get_or_init(|| self.index()).get(item));
        let all = all.filter(move |value| item.as_ref().is_none_or(|item| value.as_ref() == item));
        all.chain(places.into_iter().flatten().filter_map(|at| self.values.get(*at)))
    }

    fn index(&self) -> HashMap<ItemId, Vec<usize>> {
        let mut places = HashMap::<_, Vec<_>>::new();
        self.values
            .iter()
            .enumerate()
            .for_each(|(at, value)| places.entry(value.as_ref().clone()).or_default().push(at));
        places
    }
}

impl<T> Default for ByItem<T> {
    fn default() -> Self {
        Vec::new().into()
    }
}

impl<T> From<Vec<T>> for ByItem<T> {
    fn from(values: Vec<T>) -> Self {
        Self { values, places: OnceLock::new() }
    }
}

impl<T> IntoIterator for ByItem<T> {
    type Item = T;
    type IntoIter = std::vec::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        self.values.into_iter()
    }
}

impl<T> Deref for ByItem<T> {
    type Target = Vec<T>;

    fn deref(&self) -> &Vec<T> {
        &self.values
    }
}

impl<T> DerefMut for ByItem<T> {
    fn deref_mut(&mut self) -> &mut Vec<T> {
        self.places.take();
        &mut self.values
    }
}
