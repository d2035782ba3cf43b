//! Lists the rows of a table, and lets a commit depend on such a list through the parent of its rows.

mod filtered;
mod key_range;
pub(super) mod last_rows;
mod page_size;
pub(super) mod parent;
pub(super) mod query;
