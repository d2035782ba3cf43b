//! Turns a put into an update of what the code has changed. `changes` is the entry, and `merge` does most of the work.

pub(super) mod changes;
mod from_json;
mod members;
mod merge;
mod moves;
mod names;
mod read_back;
mod reading;
mod unseen;
