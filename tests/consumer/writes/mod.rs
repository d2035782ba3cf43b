//! What one handler reads and writes: values, lists, conditions, guards and emitted events.
//!
//! Writes of several events in one transaction are in [`folding`](crate::folding).

mod checked_tables;
mod conditions;
mod emitted_events;
mod guards;
mod item_errors;
mod last_rows;
mod list_ranges;
mod missing_items;
mod own_data;
mod parents;
mod puts;
mod stored_values;
mod typed_writes;
