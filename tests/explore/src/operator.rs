//! What the command-line tool does with the library, and what it advises.

use std::rc::Rc;
use std::sync::Arc;

use oncebox::http::Response;
use oncebox::operations::{
    Entry, EntryKey, PendingCall, PendingCallError, PendingCalls, Quarantine, Replay, Resolution, Selection,
};
use oncebox::outbox::Destination;
use oncebox::quarantine::Reason;
use oncebox::time::Deadline;
use oncebox_testing::{MemoryPublisher, item, number, text};

use crate::code::CONSUMER;
use crate::message::{Content, EVENTS, HANDLED, corrected, without};
use crate::network::Network;
use crate::outside::Call;
use crate::scenario::Scenario;
use crate::world::{PENDING_CALLS, QUARANTINE, START, id_number};

/// What an operator does with an entry in quarantine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Repair {
    Redrive,
    /// Asks the provider, records its answer, and redrives the message.
    Resolve,
    Discard,
    /// Edits the data.
    Correct,
    /// Edits a message with several events, so that it no longer has this one.
    Remove(usize),
}

pub(crate) struct Tool<'a> {
    scenario: &'a Scenario,
    network: &'a Network,
    quarantine: Quarantine,
    calls: PendingCalls,
    replay: Replay,
    queue: Destination,
    deadline: Deadline,
}

type Result<T> = std::result::Result<T, String>;

fn refusal(error: impl ToString) -> String {
    error.to_string()
}

impl<'a> Tool<'a> {
    pub(crate) fn new(
        scenario: &'a Scenario,
        network: &'a Network,
        publisher: &MemoryPublisher,
        deadline: Deadline,
    ) -> Self {
        let suffix = if scenario.is_fifo { ".fifo" } else { "" };
        let url = format!("https://sqs.eu-central-1.amazonaws.com/000000000000/{CONSUMER}{suffix}");
        let routes = serde_json::json!({ "Order": [url] }).to_string().parse().unwrap();
        let database = network.database();
        Self {
            scenario,
            network,
            quarantine: Quarantine::new(database.clone(), QUARANTINE),
            calls: PendingCalls::new(database.clone(), PENDING_CALLS),
            replay: Replay::new(database, Arc::new(publisher.clone()), "outbox", routes),
            queue: url.parse().unwrap(),
            deadline,
        }
    }

    /// Publishes all events again, from an outbox that has kept them.
    pub(crate) async fn replay(&self) {
        for (event, content) in self.scenario.start.bodies().iter().enumerate() {
            let row = item([
                ("pk", text("Order#a")),
                ("sk", text(EVENTS[event])),
                ("body", text(&content.body)),
                ("route", text("Order")),
                ("event_type", text(HANDLED)),
                ("sequence", number(event + 1)),
                ("created_at", number(START.as_millisecond())),
                ("published_at", number(START.as_millisecond())),
            ]);
            self.network.store().put_item("outbox", row);
        }
        let replayed = self.replay.rows(&Selection::default(), None, self.deadline.remaining(START)).await.unwrap();
        assert!(replayed.is_complete && replayed.published > 0 && replayed.failed.is_empty(), "{replayed:?}");
    }

    pub(crate) async fn repair(&self, repair: Repair, key: &EntryKey, done: &[Call]) -> Result<()> {
        let entry = self.quarantine.load(key).await.unwrap().unwrap();
        let call = match self.calls.find(&entry.message).await {
            Ok(call) => Some(call),
            Err(PendingCallError::NotFound | PendingCallError::OtherEvent) => None,
            Err(error) => return Err(refusal(error)),
        };
        match repair {
            Repair::Redrive
                if entry.message.reason == Reason::Unknown
                    && call.as_ref().is_some_and(|call| call.response.is_none()) =>
            {
                Err("the call must be resolved first".to_owned())
            }
            Repair::Redrive => self.redrive(&entry).await,
            Repair::Resolve => self.resolve(&entry, &call.ok_or("there is no call to resolve")?, done).await,
            Repair::Discard => self.discard(&entry, call).await,
            Repair::Correct => self.edit(&entry, corrected(&entry.message.body)).await,
            Repair::Remove(event) => self.edit(&entry, without(&entry.message.body, event)).await,
        }
    }

    async fn redrive(&self, entry: &Entry) -> Result<()> {
        self.replay.redrive(&self.quarantine, entry, &self.queue, self.deadline).await.map_err(refusal)
    }

    async fn resolve(&self, entry: &Entry, call: &PendingCall, done: &[Call]) -> Result<()> {
        if call.response.is_none() {
            // `oncebox trace` says to ask the provider for this key.
            let is_known = done.iter().any(|done| done.key == Some(id_number(&call.idempotency_key)));
            let answer = if is_known { Resolution::Executed(Response::new(200, "")) } else { Resolution::NotExecuted };
            self.calls.resolve(call, answer, self.deadline).await.map_err(refusal)?;
        }
        self.redrive(entry).await
    }

    async fn discard(&self, entry: &Entry, call: Option<PendingCall>) -> Result<()> {
        // Copies share their call, which stays until the last of them is discarded.
        let copies = self.quarantine.find(CONSUMER, entry.message.event_key.as_ref().unwrap()).await.unwrap();
        match call.filter(|_| copies.len() == 1) {
            Some(call) => self.calls.discard(&call, &self.quarantine, entry, self.deadline).await.map_err(refusal),
            None => self.quarantine.remove(entry, self.deadline).await.map_err(refusal),
        }
    }

    async fn edit(&self, entry: &Entry, body: String) -> Result<()> {
        let mut message = entry.message.clone();
        message.body = body;
        self.quarantine.replace(entry, &message, self.deadline).await.map(drop).map_err(refusal)
    }
}

/// Returns the messages that the tool has sent, with the attributes that they had in quarantine.
pub(crate) fn sent(publisher: &MemoryPublisher) -> Vec<Rc<Content>> {
    let messages = publisher.accepted().into_iter().map(|(_, message)| {
        let stored = serde_json::json!(message.original_attributes);
        let attributes = stored.as_object().into_iter().flatten();
        let attributes = attributes.map(|(name, value)| (name.clone(), value["stringValue"].as_str().unwrap().into()));
        Content::new(message.body.clone(), attributes.collect())
    });
    messages.collect()
}
