//! Code that runs, but does not do what its author means. It is reported, and its remedy is not.

mod misleading_chains;
mod reports;
mod write_mistakes;
