//! The recipes that have a page each. Their systems have the starter's subscription, which delivers every event.

mod monthly_job;
mod once_per_order;
mod pending_payout;
mod reminder;
mod shared_table;
