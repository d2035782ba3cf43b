//! Makes a write depend on what its handler has read.
//!
//! One [`Run`] of a handler remembers every item that it reads, and which attributes its type could see ([`View`]). A write
//! of such an item gets a [`Guard`]: the condition that these attributes are unchanged. If a guard is false, the handler runs
//! again. A guard is part of the write's condition, so it needs no attribute, no permission and no write unit.
//!
//! An item that is only read has no action, and so no guard. Unless it was read `unchecked`, `table::checks` adds that action.
//!
//! DynamoDB reports one failure for each action, whichever part of its condition was false. A guarded action therefore asks
//! for the current item, and [`Guard::holds`] tells a false guard from a false condition of the user.

mod by_item;
mod condition;
mod current;
mod invocations;
mod misplaced;
pub(crate) mod read_log;
mod run;
mod seen;
mod view;
mod watch;

pub(crate) use condition::{Guard, updated_names};
pub(crate) use invocations::Invocations;
pub(crate) use run::{Copies, ItemCopy, Run, SameItemReads, Sources};
pub(crate) use seen::{Seen, Sighting, UnknownVariants};
pub(crate) use view::{View, struct_name};
pub(crate) use watch::note_request;
