//! Tests for code that uses oncebox, without AWS and without waiting.
//!
//! A test wires your own functions on an in-memory DynamoDB. [`System`] runs several together, with every message twice, in
//! many orders, and with a crash at every request. [`Scenario`] runs one function, with the deliveries and faults that you choose.
//!
//! ```
//! use oncebox::prelude::*;
//! use oncebox_testing::{Fault, Given, Subscription};
//! use serde_json::json;
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Paid {
//!     account: String,
//!     cents: u64,
//! }
//! oncebox::event!(Paid = "Paid", aggregate "Account", id account);
//!
//! async fn credit(event: Message<Paid>, accounts: Table) -> Result<Effects, HandlerError> {
//!     Ok(Effects::new().apply(accounts.item(&event.account).add("cents", event.cents)))
//! }
//!
//! // Your `main` passes this function to `oncebox::run`.
//! fn booking(env: &Env) -> impl Function {
//!     env.consumer("booking", env.table("ACCOUNTS_TABLE", ["id"])).on(credit)
//! }
//!
//! // In your crate, the rest is the body of a #[test] function.
//! let given = || Given::new().strict().table("accounts", ["id"]).put("accounts", json!({ "id": "a-1", "cents": 100 }));
//! let paid = Paid { account: "a-1".into(), cents: 20 };
//!
//! given().system().function(booking, Subscription::all()).crash_at_every_request().run(|bank| {
//!     bank.publish(&paid);
//!     bank.settle();
//!     assert_eq!(bank.item("accounts", "a-1")["cents"], 120);
//! });
//!
//! given()
//!     .function(booking)
//!     .with_fault(Fault::ResponseLost)
//!     .when(&paid)
//!     .then_applied()
//!     .redelivered()
//!     .then_duplicate()
//!     .then_has("accounts", "a-1", json!({ "cents": 120 }));
//! ```
//!
//! [`examples`] has a consumer of each kind.
//!
//! # Parts
//! | To | Use |
//! |---|---|
//! | prepare tables, items and settings | [`Given`] |
//! | send requests and events to a system, let time pass, deploy another version, and check its tables | [`Run`] |
//! | choose the events that a consumer of a system receives | [`Subscription`] |
//! | build a request for a router | [`HttpRequest`] |
//! | build a message with its own id, age or body | [`SqsMessage`] |
//! | lose a response of DynamoDB, or throttle a request | [`Fault`], [`ScriptedStore`] |
//! | fake an HTTP API or an AWS service, with idempotency keys and outages | [`Kit::provider`], [`ScriptedTransport`] |
//! | read or change the tables directly | [`Kit::memory`], [`MemoryStore`] |

#![allow(clippy::panic, clippy::expect_used, reason = "the checks of a test panic")]

pub mod examples;
#[doc(hidden)]
pub mod hook;
mod invocation;
mod items;
mod kit;
mod memory;
mod names;
mod providers;
mod publisher;
mod queue;
mod scripted;
mod sdk;
mod sqs;
mod story;
mod system;
mod time;
mod transport;

pub use items::{item, number, text};
pub use kit::{Given, HttpRequest, Kit, Producer, Scenario, SqsMessage};
pub use memory::{Change, MemoryStore, StreamRecord};
pub use publisher::MemoryPublisher;
pub use queue::MemoryQueue;
pub use scripted::{Call, Fault, Operation, ScriptedStore};
pub use sdk::aws_config;
pub use sqs::SqsBatch;
pub use system::{Run, Subscription, System};
pub use time::{CountedIds, PausedClock, database};
pub use transport::{CarriedOut, ProviderResult, ScriptedTransport};
