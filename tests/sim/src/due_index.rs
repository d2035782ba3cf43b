//! The index `due` of the timers table, which follows the table with a delay.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Bound;

use oncebox::dynamodb::{Item, Page};
use oncebox_testing::{item, number, text};

use crate::audit::{integer, since_start, string};
use crate::world::{TIMERS, World};

/// Entries in one page, as with `DynamoStore`.
const PAGE_SIZE: usize = 200;
/// The usual delay of the index in milliseconds, and that of one of a hundred writes unless the run is measured.
const MAX_DELAY: u64 = 500;
const MAX_RARE_DELAY: u64 = 90_000;

/// `due_shard`, `due_at`, `pk` and `sk`.
pub(crate) type Entry = (u64, u64, String, String);

#[derive(Debug, Default)]
pub(crate) struct DueIndex {
    pub(crate) entries: BTreeSet<Entry>,
    /// How many records of the table's stream it has seen.
    seen: usize,
    /// When each of the latest writes becomes visible, and its entries before and after.
    delayed: VecDeque<(u64, Option<Entry>, Option<Entry>)>,
    /// Whether no write takes longer than [`MAX_DELAY`] to appear.
    pub(crate) is_prompt: bool,
    /// The entries that queries have returned.
    pub(crate) returned: u64,
}

impl DueIndex {
    pub(crate) fn query(&mut self, world: &World, shard: u8, until: i64, start: Option<&Item>) -> Page {
        self.follow(world);
        let (shard, until) = (u64::from(shard), u64::try_from(until).unwrap());
        let beginning = Bound::Included((shard, 0, String::new(), String::new()));
        let entries = self.entries.range((start.map(entry).map_or(beginning, Bound::Excluded), Bound::Unbounded));
        let keys = |(shard, due_at, pk, sk): &Entry| {
            item([("due_shard", number(shard)), ("due_at", number(due_at)), ("pk", text(pk)), ("sk", text(sk))])
        };
        let items: Vec<_> =
            entries.take_while(|one| (one.0, one.1) <= (shard, until)).take(PAGE_SIZE).map(keys).collect();
        self.returned += items.len() as u64;
        Page { next: items.get(PAGE_SIZE - 1).cloned(), items }
    }

    fn follow(&mut self, world: &World) {
        for record in world.tables.stream_after(TIMERS, self.seen) {
            let is_rare = !self.is_prompt && !world.plan.is_measured() && fastrand::u8(..100) == 0;
            let delay = fastrand::u64(..if is_rare { MAX_RARE_DELAY } else { MAX_DELAY });
            let indexed = |row: Option<Item>| row.filter(|row| row.contains_key("due_at")).as_ref().map(entry);
            let (old, new) = (indexed(record.old_image), indexed(record.new_image));
            self.delayed.push_back((since_start(world, record.written_at) + delay, old, new));
            self.seen += 1;
        }
        while let Some((_, old, new)) = self.delayed.pop_front_if(|(at, ..)| *at <= world.now()) {
            if let Some(old) = old {
                self.entries.remove(&old);
            }
            self.entries.extend(new);
        }
    }
}

fn entry(row: &Item) -> Entry {
    (integer(row, "due_shard"), integer(row, "due_at"), string(row, "pk").to_owned(), string(row, "sk").to_owned())
}
