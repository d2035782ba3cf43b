//! What `oncebox quarantine discard --final` asks a consumer, and what the consumer answers. This is not a stable interface.
//!
//! A final discard writes the inbox row of an event without any effect, so that every later copy is a duplicate. The operator
//! takes three steps, and can repeat them after any failure:
//!
//! 1. [`Request::preview`] shows what the operator must know before deciding.
//! 2. [`Request::commit`] makes the consumer write the rows.
//! 3. Only after that has succeeded, the operator removes the message from quarantine.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::event::MessageAttribute;
use crate::quarantine::{QuarantinedMessage, Reason};

/// The Lambda event of a final discard. It has no `Records`, so a consumer that does not know it fails and runs no event.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Request {
    pub(crate) final_discard: Discard,
}

/// A message in quarantine, with what its entry says about the event that has failed.
#[derive(Clone, Serialize, Deserialize, derive_more::Debug)]
pub(crate) struct Discard {
    pub(crate) consumer: String,
    /// The message as an SQS record.
    #[debug(skip)]
    pub(crate) record: Value,
    pub(crate) event_key: String,
    pub(crate) decoded_hash: Option<String>,
    /// When the message first arrived, if it has an event without a time.
    pub(crate) first_arrival: Option<Timestamp>,
    #[serde(default)]
    pub(crate) was_too_old: bool,
    #[serde(default)]
    pub(crate) commit: bool,
}

impl Request {
    /// Asks what [`commit`](Self::commit) would answer now. The consumer only reads.
    ///
    /// # Errors
    /// Returns the [`Refusal`] of an outbox row, and of a message that is not an event.
    pub fn preview(message: &QuarantinedMessage) -> Result<Self, Refusal> {
        Self::new(message, false)
    }

    /// Asks the consumer to write an inbox row for each unfinished event of the message, and to end their pending calls.
    ///
    /// The consumer cannot recognise every edit, so the caller must reject a message that an operator has edited.
    ///
    /// # Errors
    /// Returns the [`Refusal`] of an outbox row, and of a message that is not an event.
    pub fn commit(message: &QuarantinedMessage) -> Result<Self, Refusal> {
        Self::new(message, true)
    }

    fn new(message: &QuarantinedMessage, commit: bool) -> Result<Self, Refusal> {
        if !message.destinations.is_empty() {
            return Err(Cause::Relay.into());
        }
        let attribute = |one: &MessageAttribute| json!({"dataType": one.data_type, "stringValue": one.value});
        let attributes: Value = message.attributes.iter().map(|(name, one)| (name.clone(), attribute(one))).collect();
        let final_discard = Discard {
            consumer: message.owner.clone(),
            record: json!({
                "body": message.body,
                "messageAttributes": attributes,
                "attributes": {"MessageGroupId": message.message_group},
            }),
            event_key: message.event_key.clone().ok_or(Cause::Undecodable)?,
            decoded_hash: message.decoded_hash.clone(),
            first_arrival: message.age.and_then(|age| Timestamp::from_millisecond(age.undated_since?).ok()),
            was_too_old: message.reason == Reason::TooOld,
            commit,
        };
        Ok(Self { final_discard })
    }
}

/// The consumer's response to a [`Request`].
pub type Answer = Result<Report, Refusal>;

/// What a final discard has done with the events of a message, or would do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Report {
    /// The discarded events. The first is the one under which the message is in quarantine.
    pub events: Vec<Event>,
    /// How many other events of the message the consumer has applied, or ignores.
    pub finished: usize,
}

/// A discarded event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Event {
    /// The event's key.
    pub key: String,
    /// The event's id.
    pub id: String,
    /// Whether an earlier request has discarded it already.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_discarded: bool,
    /// The call that an earlier delivery has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub call: Option<Call>,
    /// Whether it is so old that the inbox row of an earlier delivery may have expired.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_be_applied: bool,
    /// Whether its handler applies events in sequence, so that the later events of its entity wait for this one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub blocks_successors: bool,
    /// The sequence for which they wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sequence: Option<u64>,
}

/// A call that was or may have been carried out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Call {
    /// Scheme, host and port of the provider, or its name.
    pub provider: String,
    /// Whether the provider has confirmed the call. Otherwise, its outcome is unknown.
    pub was_executed: bool,
}

impl Event {
    /// Returns what an operator must know before doing the work of this event by hand.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        const OLD: &str = "the event is older than the inbox window, so it may have been applied; check your data before you \
            apply it by hand";

        let call = self.call.as_ref().map(|Call { provider, was_executed }| {
            if *was_executed {
                format!("the event's call to {provider} was carried out, so do not repeat it by hand")
            } else {
                format!(
                    "the event's call to {provider} may have been carried out; ask the provider before you repeat it"
                )
            }
        });
        let successors = self.blocks_successors.then(|| {
            let awaited = self.sequence.map_or("this one".to_owned(), |sequence| format!("sequence {sequence}"));
            format!(
                "later events of the same entity wait for {awaited}, even if you do not apply it by hand; repair the \
                 earlier events first, and advance the item only as in docs/operations.md#book-a-sequence"
            )
        });
        [call, self.may_be_applied.then(|| OLD.to_owned()), successors].into_iter().flatten().collect()
    }
}

/// The discard is not final, so the message must stay in quarantine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{error}")]
#[non_exhaustive]
pub struct Refusal {
    /// Why the discard is not final.
    pub cause: Cause,
    /// The cause and the remedy in words, without payload.
    pub error: String,
}

/// Why a discard is not final.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Cause {
    /// A copy of the event has been applied.
    Applied,
    /// The event has an inbox row, whose writes a restore may have lost.
    Lost,
    /// The message does not have the event that has failed any more.
    Edited,
    /// The consumer cannot identify every event of the message.
    Undecodable,
    /// The inbox row or the pending call with this id belongs to another event.
    IdReused,
    /// A delivery has the lease of the event's call.
    CallInProgress,
    /// The commit of a copy would not check the inbox.
    NoInboxRows,
    /// The message is an outbox row.
    Relay,
    /// The function is not the consumer that owns the message.
    OtherConsumer,
    /// DynamoDB has not confirmed a request in time. Rows may have been written, and the next request continues.
    Unavailable,
}

impl From<Cause> for Refusal {
    fn from(cause: Cause) -> Self {
        let error = match cause {
            Cause::Applied => {
                "the event has been applied meanwhile, so do not apply it by hand; discard the message without --final"
            }
            Cause::Lost => {
                "the event has been applied, but a restore may have lost its writes; finish it with `oncebox replay \
                 --restore`, whose option --done records a repair by hand"
            }
            Cause::Edited => {
                "the message was edited, or its decoder has changed, so the consumer would not recognise a copy of the \
                 event that failed; redrive the message, or follow docs/operations.md#a-final-discard-is-refused"
            }
            Cause::Undecodable => {
                "the message cannot be decoded, so the consumer would not recognise a copy; correct the decoder and \
                 redrive the message, or discard it without --final"
            }
            Cause::IdReused => {
                "the event's id belongs to another event, so it cannot get an inbox row of its own; discard the message \
                 without --final, or give the event its own id and redrive it"
            }
            Cause::CallInProgress => {
                "a delivery holds the lease of the event's call, and may be sending it; repeat the command when the \
                 function's timeout has passed"
            }
            Cause::NoInboxRows => {
                "the consumer applies events without inbox rows, so a row would not stop a copy; correct the cause and \
                 redrive the message, or discard it without --final"
            }
            Cause::Relay => "the message belongs to the relay, which has no inbox; discard it without --final",
            Cause::OtherConsumer => {
                "the function runs a consumer with another name than the owner of the message; redrive the message, or \
                 discard it without --final"
            }
            Cause::Unavailable => "the discard is not confirmed, but may have been recorded; repeat the command",
        };
        Self { cause, error: error.to_owned() }
    }
}

impl Refusal {
    /// Puts the circumstances before the cause and the remedy.
    pub(crate) fn after(self, circumstances: impl std::fmt::Display) -> Self {
        Self { error: format!("{circumstances}; {}", self.error), ..self }
    }

    pub(crate) fn unavailable(problem: impl std::fmt::Display) -> Self {
        Self::from(Cause::Unavailable).after(problem)
    }
}
