//! Turns the messages of existing producers into events.
//!
//! A consumer reads CloudEvents without help. For any other format, add a decoder that says where the id, the type and
//! the data are. Everything after that step is the same for all formats.
//!
//! ```no_run
//! use oncebox::decode;
//! use oncebox::prelude::*;
//!
//! # async fn credit(_: Message<serde_json::Value>) -> anyhow::Result<Effects> { Ok(Effects::new()) }
//! // {"eventId": "e-1", "kind": "credited", "account": "a-1", "cents": 250}
//! pub fn credits(env: &Env) -> impl Function {
//!     env.consumer("credits", ())
//!         .decode(decode::json("/payments").id("/eventId").event_type("/kind"))
//!         .on_type("credited", credit)
//! }
//! ```
//!
//! | Decoder | Reads |
//! |---|---|
//! | [`json()`] | JSON with its id in the body or in a message attribute |
//! | [`event_bridge`] | what an EventBridge rule sends to a queue |
//! | [`s3()`] | S3 event notifications |
//! | [`with`] | anything, with a function of your own |
//!
//! All of them also read a message inside an SNS notification. If several share a queue, the first one that finds an id
//! and a type takes the message. A CloudEvent keeps its own identity, unless a decoder claims it with [`Json::when`].
//! If a decoder without a condition finds another id in it, the mistake `decoder-skipped` stops the event.
//!
//! # Identity
//! Source and id identify an event. If you change where a decoder finds them, a copy of an applied event is applied again.
//! A message without its id is quarantined. The id of the SQS message cannot replace it, because a producer that sends
//! again gets a new one. A hash of the body cannot either, because two payments can look the same.

mod decoders;
mod field;
mod json;
mod message;
mod references;
mod s3;
mod services;
mod typos;

pub use decoders::{Decoder, s3, with};
pub(crate) use decoders::{Decoders, Events};
pub use field::{Field, attribute, base64, constant, join, pointer, sns, sqs};
pub use json::{Json, event_bridge, json};
pub use message::RawMessage;
pub(crate) use message::SqsFields;
pub use s3::S3Object;
