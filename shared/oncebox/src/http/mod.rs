//! HTTP calls as effects.
//!
//! A handler returns an [`HttpCall`], and the consumer sends it to a [`Provider`]. This consumer captures a payment once for
//! each event. A declined card is a result, not an error:
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use oncebox::prelude::*;
//!
//! # #[derive(serde::Serialize, serde::Deserialize)] struct StockReserved { order_id: String, amount_cents: u64 }
//! # oncebox::event!(StockReserved = "StockReserved", aggregate "Order", id order_id);
//! async fn capture(event: Message<StockReserved>, payments: Table) -> Result<HttpCall, HandlerError> {
//!     let body = serde_json::json!({ "order": event.order_id, "amount_cents": event.amount_cents });
//!     let request = Request::post("/captures").json(&body)?;
//!     let key_lifetime = Duration::from_secs(24 * 3600);
//!     let call = HttpCall::idempotent(request, key_lifetime).accept_status([402]);
//!     Ok(call.then(move |response, _reads| save(event.clone(), response, payments.clone())))
//! }
//!
//! #[derive(serde::Deserialize)]
//! struct Capture {
//!     status: String,
//! }
//!
//! async fn save(event: Message<StockReserved>, response: Response, payments: Table) -> Result<Effects, HandlerError> {
//!     let state = match response.status() {
//!         402 => "declined",
//!         _ => match response.json::<Capture>()?.status.as_str() {
//!             "succeeded" => "captured",
//!             "failed" => "declined",
//!             _ => return Err(HandlerError::permanent("the capture has no known final result")),
//!         },
//!     };
//!     Ok(Effects::new().apply(payments.item(&event.order_id).set("state", state).or_create()))
//! }
//!
//! pub fn payment(env: &Env) -> impl Function {
//!     let payments = env.table("PAYMENTS_TABLE", ["order_id"]);
//!     env.consumer("payment", payments).http(env.provider("PAYMENT")).on(capture)
//! }
//! ```
//!
//! Take the field and its final values from your provider's documentation, because status 200 alone does not mean "paid".
//! Any other answer, such as an empty or a pending one, quarantines the event.
//!
//! The consumer needs the settings `PAYMENT_URL` and `PENDING_CALLS_TABLE`.
//!
//! # Retries
//! The consumer stores the request as a [pending call](crate::call) before it sends it. After a crash, the next delivery
//! continues. What it can do depends on the provider:
//!
//! * [`HttpCall::idempotent`] is for a provider that honours an idempotency key. The pending call has a random key, and
//!   every attempt sends this key and the same bytes, so the provider carries out the call exactly once.
//! * [`HttpCall::not_idempotent`] is for any other provider. After a crash or a lost response, it is unknown whether
//!   the call was carried out, and [`OnUnknown`] decides what happens then.
//!
//! | Result of an attempt | Idempotent | Not idempotent |
//! |---|---|---|
//! | 2xx, or a status of [`HttpCall::accept_status`] | passed to [`HttpCall::then`] | stored, then passed to [`HttpCall::then`] |
//! | no connection, 401, 403, 407, or a status of [`HttpCall::not_executed_status`] | retried | retried |
//! | any other 4xx, except 408, 409, 424, 425, 429 and 499 | quarantined | quarantined |
//! | any other status, timeout, lost connection | retried with the same bytes | unknown |
//! | crash before the response was stored | retried with the same bytes | unknown |
//! | the lifetime of the idempotency key has passed, or the provider has another URL | unknown, quarantined | |
//!
//! [`HttpCall::check_response`] can give a response of the first row the meaning of one of the next three.
//!
//! After one of the results in the second and third row, the call was not carried out. The next delivery therefore starts a
//! new call, with a new request from the handler, unless an earlier attempt had an unknown result.
//!
//! A retry waits as long as the provider's `Retry-After` says, up to 10 hours. While one delivery sends the request,
//! other deliveries of the event are retried later.

mod call;
mod provider;
#[cfg(feature = "aws")]
mod public;
mod send;
mod transport;

pub use call::HttpCall;
pub use provider::{Config, Provider};
#[cfg(feature = "aws")]
pub(crate) use public::Restrictions;
pub use reqwest::{Method, header::HeaderMap};
pub(crate) use send::HttpSender;
pub use transport::{HttpTransport, Transport, TransportError};

#[doc(inline)]
pub use crate::call::{OnUnknown, Response, request::Request};
