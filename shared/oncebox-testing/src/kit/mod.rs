//! Tests of consumers and producers: [`Given`] prepares the tables and builds the code under test, which [`Scenario`]
//! runs and checks.

mod consumer;
mod function;
mod given;
mod http;
mod message;
mod mistakes;
mod producer;
mod report;
mod scenario;
#[cfg(test)]
mod tests;
mod timers;

pub use given::{Given, Kit};
pub use http::HttpRequest;
pub(crate) use http::{received, to_json};
pub use message::SqsMessage;
pub(crate) use message::{SentMessage, batch};
pub use producer::Producer;
pub(crate) use report::outcome;
pub use scenario::Scenario;
