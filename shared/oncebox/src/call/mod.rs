//! Calls to other services as effects.
//!
//! A handler can run twice, so it does not make a call itself. It returns a [`ClientCall`] for any async client, or an
//! [`HttpCall`](crate::http::HttpCall). This handler sends an order to a printer's queue at most once:
//!
//! ```no_run
//! use aws_config::SdkConfig;
//! use oncebox::call::ClientCall;
//! use oncebox::prelude::*;
//!
//! # #[derive(serde::Serialize, serde::Deserialize)] struct OrderPlaced { order_id: String, sku: String, quantity: u32 }
//! # oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);
//! async fn print(order: Message<OrderPlaced>, (aws, queue): (SdkConfig, String)) -> Result<ClientCall, HandlerError> {
//!     Ok(ClientCall::aws("printer", &aws, OnUnknown::Quarantine, |config| async move {
//!         let request = aws_sdk_sqs::Client::new(&config).send_message().queue_url(queue);
//!         Ok(request.message_body(&order.order_id).send().await?.message_id)
//!     }))
//! }
//!
//! pub fn printing(env: &Env) -> impl Function {
//!     env.consumer("printing", (env.aws().clone(), env.setting::<String>("PRINTER_QUEUE"))).on(print)
//! }
//! ```
//!
//! The consumer needs the setting `PENDING_CALLS_TABLE`. To decide whether to call, a handler returns an `Option` of a call, or
//! an [`Either`](crate::prelude::Either) of a call and [`Effects`](crate::effect::Effects).
//!
//! # How a call survives a crash
//! DynamoDB cannot include a call in a transaction, so the consumer makes the call recoverable:
//!
//! 1. It stores a *pending call*, on the condition that the inbox key does not exist.
//! 2. It makes the call.
//! 3. It commits the effects of the response, the inbox key and the end of the pending call in one transaction.
//!
//! If the consumer crashes, the next delivery finds the pending call. If the provider honours an idempotency key, it
//! repeats the call with the same key and input. Otherwise, [`OnUnknown`] decides. A call that may have been sent is never
//! forgotten, also if an operator discards its event. Only its handler can end it: [`ClientCall::withdraw_if`] finishes it so that it
//! can be undone, and [`Effects::abandon_call`](crate::effect::Effects::abandon_call) forgets it.

mod aws;
mod breaker;
mod client;
mod connection;
mod discard;
mod error;
mod execute;
mod gate;
mod operation;
pub(crate) mod pending;
mod plan;
mod redo;
pub(crate) mod request;
mod response;
mod sdk_requests;
pub(crate) mod state;

pub use aws::AwsCallError;
pub use client::ClientCall;
pub(crate) use discard::prepare_discard;
pub use error::CallError;
pub(crate) use execute::Execution;
pub(crate) use gate::Gates;
pub use plan::OnUnknown;
pub(crate) use plan::{CONNECT_TIMEOUT, CallResult, CallSender, Idempotency, MAX_RESPONSE, MAY_HAVE_RUN, Plan, Target};
pub use response::Response;
pub(crate) use sdk_requests::watched_by_calls;
pub(crate) use state::{abandon, check_not_pending, find_pending};
