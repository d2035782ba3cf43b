//! What the command-line tool does with the library, and what it advises.

use std::rc::Rc;
use std::sync::Arc;

use oncebox::http::Response;
use oncebox::operations::{
    Advice, CallState, Entry, EntryKey, PendingCall, PendingCallError, PendingCalls, Quarantine, Replay, Resolution,
    Selection,
};
use oncebox::outbox::Destination;

use oncebox::time::{Clock, Deadline};
use oncebox_testing::{MemoryPublisher, item, number, text};

use crate::code::CONSUMER;
use crate::message::{Content, EVENTS, GROUP, HANDLED, corrected, events_in, without};
use crate::network::Network;
use crate::outside::Call;
use crate::scenario::Scenario;
use crate::world::{OUTBOX, PENDING_CALLS, QUARANTINE, Quarantined, START, id_number};

/// What an operator does with an entry in quarantine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Repair {
    Redrive,
    /// Asks the provider, records its answer, and redrives the message.
    Resolve,
    Discard,
    /// Edits the data, or undoes that.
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
    publisher: MemoryPublisher,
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
            replay: Replay::new(database, Arc::new(publisher.clone()), OUTBOX, routes),
            publisher: publisher.clone(),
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
            self.network.store().put_item(OUTBOX, row);
        }
        let replayed = self.replay.rows(&Selection::default(), None, self.deadline.remaining(START)).await.unwrap();
        assert!(replayed.is_complete && replayed.published > 0 && replayed.failed.is_empty(), "{replayed:?}");
    }

    async fn load(&self, key: &EntryKey) -> (Entry, Option<PendingCall>) {
        let entry = self.quarantine.load(key).await.unwrap().unwrap();
        match self.calls.find(&entry.message).await {
            Err(PendingCallError::NotFound | PendingCallError::OtherEvent) => (entry, None),
            call => (entry, Some(call.unwrap())),
        }
    }

    /// Returns the advice about the call of an entry, if it has one.
    pub(crate) async fn advise(&self, key: &EntryKey) -> Option<Advice> {
        let (entry, call) = self.load(key).await;
        Some(call?.advice(entry.message.reason, self.network.now()))
    }

    /// Returns whether the pending call under the id of an entry was made for other data.
    pub(crate) async fn finds_other_event(&self, key: &EntryKey) -> bool {
        let entry = self.quarantine.load(key).await.unwrap().unwrap();
        matches!(self.calls.find(&entry.message).await, Err(PendingCallError::OtherEvent))
    }

    /// `done` are the calls that the providers have carried out.
    pub(crate) async fn repair(&self, repair: Repair, listed: &Quarantined, done: &[Call]) -> Result<()> {
        let (entry, call) = self.load(&listed.key).await;
        let advice = call.as_ref().map(|call| call.advice(entry.message.reason, self.network.now()));
        match repair {
            Repair::Redrive if advice == Some(Advice::AskProvider) => Err(refusal("the call must be resolved first")),
            Repair::Redrive => self.redrive(&entry).await,
            Repair::Resolve => {
                let call = call.ok_or("there is no call to resolve")?;
                let is_asked_for = |done: &Call| match call.sent_key() {
                    Some(key) => done.key == Some(id_number(key)),
                    None => done.event == listed.event,
                };
                let is_done = done.iter().any(is_asked_for);
                let answer =
                    if is_done { Resolution::Executed(Response::new(200, "")) } else { Resolution::NotExecuted };
                self.calls.resolve(&call, answer, self.deadline).await.map_err(refusal)?;
                self.redrive(&entry).await
            }
            Repair::Discard => self.discard(&entry, call).await,
            Repair::Correct => self.edit(&entry, listed.event, corrected(&entry.message.body), call).await,
            Repair::Remove(event) => self.edit(&entry, listed.event, without(&entry.message.body, event), call).await,
        }
    }

    async fn redrive(&self, entry: &Entry) -> Result<()> {
        self.replay.redrive(&self.quarantine, entry, &self.queue, self.deadline).await.map_err(refusal)?;
        let (queue, sent) = self.publisher.accepted().pop().unwrap();
        assert!(queue.has_groups() && sent.group_id == GROUP, "a redrive has lost the message group");
        Ok(())
    }

    async fn discard(&self, entry: &Entry, call: Option<PendingCall>) -> Result<()> {
        // Copies share their call, which stays until the last of them is discarded. An edit can have removed the event from a
        // message with several, so that is no copy.
        let copies = self.quarantine.find(CONSUMER, entry.message.event_key.as_ref().unwrap()).await.unwrap();
        let has_copy = copies.iter().any(|other| other.key != entry.key && !other.has_several_events());
        match call.filter(|_| !has_copy) {
            Some(call) => self.calls.discard(&call, &self.quarantine, entry, self.deadline).await.map_err(refusal),
            None => self.quarantine.remove(entry, self.deadline).await.map_err(refusal),
        }
    }

    /// `call` is that of the event under which the entry is listed.
    async fn edit(&self, entry: &Entry, listed: usize, body: String, call: Option<PendingCall>) -> Result<()> {
        let is_running = call.as_ref().is_some_and(|call| call.state(self.network.now()) == CallState::InProgress);
        if is_running || (call.is_some() && events_in(&body).contains(&listed)) {
            return Err(refusal("the event has a call, so an edit can only remove it"));
        }
        let mut message = entry.message.clone();
        message.body = body;
        if let Some(call) = call {
            self.calls.discard_call(&call, self.deadline).await.map_err(refusal)?;
        }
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
