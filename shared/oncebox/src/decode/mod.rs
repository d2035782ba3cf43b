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
//!
//! # Records of a stream
//! An EventBridge pipe can send the records of Kinesis, Kafka or a DynamoDB stream to the queue. Give the decoder the
//! timestamp of each record. A stream can deliver a record again after its inbox row has expired, and the consumer
//! needs the timestamp to detect such an old record.
//!
//! ```
//! use oncebox::decode::{self, base64, constant};
//!
//! let kinesis = decode::json("/meters")
//!     .id(base64("/data").at("/eventId"))
//!     .event_type(constant("Measured"))
//!     .time("/approximateArrivalTimestamp")
//!     .data(base64("/data"));
//! # drop(kinesis);
//! ```
//!
//! A Kafka record has its payload in `/value`, and its time in `/timestamp`. For both Kinesis and Kafka, take the event
//! id from the payload, because a record gets a new sequence number or offset when its producer retries. For a DynamoDB
//! stream, use
//! `.id("/eventID").event_type("/eventName").time("/dynamodb/ApproximateCreationDateTime").data("/dynamodb")`.
//!
//! # Several events in one message
//! Each event of a message counts separately in the metrics. On a standard queue, the events can share a transaction. On a FIFO
//! queue, the later events of the message wait for an event that must be retried, but not for one that has failed permanently.
//! When no retry is left to do, the message moves to quarantine if one of its events has failed permanently, or has failed for the
//! whole retry window.
//!
//! If an invocation runs out of time in a message with many events, the next delivery continues with the remaining events. With a
//! longer function timeout, such a message needs fewer deliveries. The tenth delivery of a message triggers an alarm.
//!
//! # Accepted forms
//! The consumer accepts the following forms, and recognises a copy of an event in any of them:
//!
//! | Form in a message | The consumer reads it as |
//! |---|---|
//! | A byte order mark | Nothing. The mark is ignored. |
//! | `data_base64` | JSON if the decoded text is JSON, and otherwise a string. A message with binary data is quarantined. |
//! | Data as a string that holds JSON | The JSON inside the string, unless the handler's type accepts the string itself. |
//! | `250.0` for an integer in the data | 250. The string `"250"` is accepted only if the field's Rust type can be deserialised from a string. |
//! | A number as `id` or `subject` | The number's digits, as text. A whole number is read without its decimal places, so `1.0` is the id `1`. Any other number is kept as written, so `1.5` and `1.50` are different ids. |
//! | A CloudEvent's `sequence` that is a non-numeric string, such as `01JABC` | An event without a sequence. |
//! | A time without an offset | UTC. But a time counts as malformed if it names a time zone instead of an offset, as in `2027-01-15T08:00:00[Europe/Berlin]` or `Fri, 15 Jan 2027 08:00:00 CET`. |
//! | A time that is a number with 10, 13, 16 or 19 digits, even in a notation such as `1.69106871717E9` | Seconds, milliseconds, microseconds or nanoseconds since the Unix epoch, respectively. |
//!
//! # Limits
//! | What | Limit | Beyond the limit |
//! |---|---|---|
//! | Size of a message, with its attributes | 1 MiB | SQS rejects the message. |
//! | Events in a message | 50,000 | The message is quarantined before any of its events is handled. |
//! | Nesting of the data that a handler reads | 127 levels. Fields that the handler's type ignores have no limit. | The message is quarantined. |
//! | Layers of wrapping around a message, where each layer is an SNS notification or a JSON string | 3 | The message is quarantined. |
//! | A batch | 10,000 records, and 6 MB | Lambda makes another batch. |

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
