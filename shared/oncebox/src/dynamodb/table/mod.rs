//! Reads and writes the user's tables with plain Rust values.
//!
//! A [`Table`] knows its keys and creates a [`Write`]. The write keeps its structure until the commit, where
//! [`Actions`] turns it into the SDK's action. A mistake in a write is kept too, and fails that commit, so the methods
//! return no `Result`.

mod actions;
mod checks;
mod comparison;
mod exact;
mod expression;
mod fold;
mod intent;
mod key;
mod key_range;
mod list;
mod ordering;
mod page_size;
mod parent;
#[expect(clippy::module_inception, reason = "the table itself")]
mod table;
mod traps;
mod value;
mod write;

pub(crate) use actions::{Action, Actions};
pub(crate) use fold::Fold;
pub(crate) use intent::{Intent, Review, Typed};
pub(crate) use key::INVALID_KEY;
pub(crate) use list::{INVALID_TOKEN, ListCheck, TOKEN_REFUSAL};
pub use list::{List, ListPage};
pub(crate) use ordering::{Orderings, Written};
pub use table::Table;
pub use traps::check_attribute_name;
pub use value::{IntoAttribute, from_item};
pub use write::Write;
