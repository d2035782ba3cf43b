//! Lets a system test find a function that writes the rows of a list without `guarded_by`. A deployed function cannot know how
//! the others declare a table.

use std::cell::RefCell;

use crate::dynamodb::store::Item;
use crate::dynamodb::table::write::{Action, Write};

/// Tells whether the item with a key is a row of a guarded list.
type Covers = Box<dyn Fn(&Item) -> bool>;

#[derive(Default)]
struct Uses {
    /// The tables whose parents are in another one. If no list shows which of their items are rows, all count.
    declared: Vec<String>,
    lists: Vec<(String, Covers)>,
    /// The table and the key of each typed write without a guard.
    unguarded: Vec<(String, Item)>,
}

tokio::task_local! {
    static USES: RefCell<Uses>;
}

/// Runs functions on this thread, and returns a table whose rows one of them guards and one writes without that guard.
#[doc(hidden)]
pub fn find_unguarded_writer<T>(functions: impl FnOnce() -> T) -> (T, Option<String>) {
    let (output, Uses { declared, lists, unguarded }) =
        USES.sync_scope(RefCell::default(), || (functions(), USES.with(RefCell::take)));
    let is_row = |(table, key): &(String, Item)| {
        let mut lists = lists.iter().filter(|(of, _)| of == table).peekable();
        if lists.peek().is_some() { lists.any(|(_, covers)| covers(key)) } else { declared.contains(table) }
    };
    (output, unguarded.into_iter().find(is_row).map(|(table, _)| table))
}

pub(super) fn note_declaration(table: &str) {
    _ = USES.try_with(|uses| uses.borrow_mut().declared.push(table.to_owned()));
}

pub(super) fn note_list(table: &str, covers: impl FnOnce() -> Covers) {
    _ = USES.try_with(|uses| uses.borrow_mut().lists.push((table.to_owned(), covers())));
}

pub(super) fn note_writes(actions: &[Action]) {
    let unguarded = actions.iter().filter_map(|action| match action {
        Action::Typed(Write { table, parts: Ok(row), .. }) if table.parent.is_none() && !row.is_check() => {
            Some((table.name.clone(), row.key.clone()))
        }
        Action::Typed(_) | Action::Sdk(_) => None,
    });
    _ = USES.try_with(|uses| uses.borrow_mut().unguarded.extend(unguarded));
}
