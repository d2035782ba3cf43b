//! Consumes SQS messages, and commits the effect of each event exactly once.
//!
//! `Env::consumer` returns a [`Builder`]. Add a [`Handler`] for each event type, and return the builder:
//!
//! ```no_run
//! use oncebox::prelude::*;
//!
//! # #[derive(serde::Serialize, serde::Deserialize)] struct OrderPlaced { order_id: String, sku: String, quantity: u32 }
//! # oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);
//! async fn count(order: Message<OrderPlaced>, stock: Table) -> Result<Effects, HandlerError> {
//!     Ok(Effects::new().apply(stock.item(&order.sku).add("sold", order.quantity)))
//! }
//!
//! pub fn sales(env: &Env) -> impl Function {
//!     env.consumer("sales", env.table("STOCK_TABLE", ["sku"])).on(count).ignore(["OrderShipped"])
//! }
//! ```
//!
//! Each message of a batch gets its own [`Verdict`], and Lambda retries only those that failed. A [`HandlerError`] says whether
//! a message is retried or quarantined.
//!
//! You need [`Consumer`], [`Config`] and [`serve`] only in a `main` that has its own runtime or tower layers.

// A batch takes this way through the module:
//
// 1. `service` receives the Lambda event, and `batch` takes it through the following steps.
// 2. `record` parses the event into records, and `events` decodes their bodies.
// 3. `groups` puts records that must not run in parallel into ordered groups.
// 4. `schedule` decides what runs when, and `executor` carries that out.
// 5. `process` takes each record to its result, for which `apply` runs the handler and `engine` commits its effects.
// 6. `batch` returns the failed records to Lambda, which retries only those.
//
// The rare cases branch off here:
//
// * in `service`: the requests of the command-line tool (`tool`, and from there `dry_run`, `discard` and `redo`)
// * in `process`: a redelivery (`lookup`), a message with several events (`several`), and giving up (`quarantine`)
// * in `apply`: an event without a handler (`unhandled`), a call (`calls`), and a deployment after a restore (`redo`)

mod apply;
mod batch;
mod build_error;
mod builder;
#[cfg(feature = "http")]
mod calls;
pub(crate) mod config;
mod discard;
pub(crate) mod draft;
mod dry_run;
mod events;
mod executor;
mod groups;
mod handler;
mod invocation;
mod lookup;
mod process;
mod progress;
mod quarantine;
mod queue;
mod record;
pub(crate) mod redo;
mod report;
mod result;
pub(crate) mod schedule;
mod service;
mod several;
#[cfg(feature = "aws")]
mod sqs_queue;
mod tool;
mod unhandled;

pub use crate::effect::error::{HandlerError, IntoHandlerError, Permanent};
pub use crate::engine::Verdict;
pub use crate::lambda::InvocationError;
pub use batch::Consumer;
pub use build_error::BuildError;
pub use builder::Builder;
pub use config::Config;
pub use handler::{Handler, HandlerOutput, TryHandler};
pub use queue::Queue;
pub use result::RecordResult;
pub use service::{ConsumerService, ServiceResponse, serve};
#[cfg(feature = "aws")]
use sqs_queue::SqsQueue;
