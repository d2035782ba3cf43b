//! Signed webhooks: customers manage endpoints through `api`, and `sender` delivers events to them.

mod api;
mod attempt;
pub mod events;
mod request;
mod sender;
mod tables;

pub use {api::api, sender::sender};
