//! Reads and writes the user's tables with plain Rust values.
//!
//! A [`Table`] knows its keys and creates a [`Write`]. The write keeps its structure until the commit, where
//! [`Actions`] turns it into the SDK's action. An invalid write is kept too, and fails that commit, so the methods
//! return no `Result`.

mod actions;
mod checks;
mod condition;
mod existence;
mod expression;
mod fold;
mod intent;
mod key;
mod kinds;
mod list;
mod parent_guard;
mod put;
mod respelled;
mod row;
mod skipped;
#[expect(clippy::module_inception, reason = "the table itself")]
mod table;
mod traps;
mod value;
mod write;

pub(crate) use actions::Actions;
pub(crate) use condition::ordering::{Orderings, Written};
pub(crate) use existence::Existence;
pub(crate) use fold::Fold;
pub(crate) use intent::{Consequence, Intent, Review, Typed};
pub(crate) use key::INVALID_KEY;
pub use list::declared::find_unguarded_writer;
pub(crate) use list::query::{INVALID_TOKEN, ListCheck, TOKEN_REFUSAL};
pub use list::query::{List, ListPage};
#[cfg(feature = "consumer")]
pub(crate) use parent_guard::Renewals;
pub use row::Row;
pub use table::Table;
pub(crate) use traps::check_attribute_name;
pub use traps::refuse_path;
pub use value::attribute::{IntoAttribute, from_item};
pub(crate) use value::outline::Outline;
pub use value::rest::Rest;
pub(crate) use value::structs::mismatch;
pub use value::structs::{NotAnItem, to_item};
pub(crate) use write::Action;
pub use write::Write;
