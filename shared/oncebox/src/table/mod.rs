//! Reads and writes the user's tables with plain Rust values.
//!
//! A [`Table`] knows its keys and creates a [`Write`]. The write keeps its structure until the commit, where
//! [`Actions`] turns it into the SDK's action. An invalid write is kept too, and fails that commit, so the methods
//! return no `Result`.

mod actions;
mod changes;
mod checks;
mod comparison;
mod exact;
mod expression;
mod filtered;
mod fold;
mod hidden;
mod intent;
mod key;
mod key_range;
mod kinds;
mod last_rows;
mod list;
mod members;
mod merge;
mod moves;
mod names;
mod numbers;
mod ordering;
mod outline;
mod page_size;
mod parent;
mod parent_guard;
mod read_back;
mod reading;
mod respelled;
mod row;
mod skipped;
mod structs;
#[expect(clippy::module_inception, reason = "the table itself")]
mod table;
mod traps;
mod unseen;
mod value;
mod write;

pub(crate) use actions::Actions;
pub(crate) use fold::Fold;
pub(crate) use intent::{Consequence, Intent, Review, Typed};
pub(crate) use key::INVALID_KEY;
pub(crate) use list::{INVALID_TOKEN, ListCheck, TOKEN_REFUSAL};
pub use list::{List, ListPage};
pub(crate) use ordering::{Orderings, Written};
pub(crate) use outline::Outline;
pub use row::Row;
pub(crate) use structs::mismatch;
pub use structs::{NotAnItem, to_item};
pub use table::Table;
pub(crate) use traps::check_attribute_name;
pub use traps::refuse_path;
pub use value::{IntoAttribute, from_item};
pub(crate) use write::Action;
pub use write::Write;
