//! How the inbox recognises a copy of an event: its key, its table, and how long it remembers.

mod deployments;
mod duplicates;
mod event_age;
mod inbox_key;
mod inbox_layout;
mod inbox_window;
mod own_table;
