//! The short recipes. Their systems have the starter's subscription, which delivers every event.

mod daily_job;
mod gapless_numbers;
mod index_keys;
mod monthly_job;
mod monthly_plan;
mod once_per_order;
mod pending_payout;
mod periods;
mod reminder;
mod shared_table;
