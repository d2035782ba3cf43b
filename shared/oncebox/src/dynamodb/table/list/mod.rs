//! Lists the rows of a table, and lets a commit depend on such a list through the parent of its rows.

pub(super) mod declared;
mod filtered;
mod key_range;
pub(super) mod last_rows;
mod page_size;
mod parent;
pub(super) mod query;
pub(super) mod raise;
