//! How the records of a batch are run: their order, their deadline, and their retries after a failure or a crash.

mod crashes;
mod deadlines;
mod fifo_groups;
mod isolation;
mod retry_delay;
