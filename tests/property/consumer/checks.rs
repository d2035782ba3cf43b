//! What must be true, whatever fails.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use oncebox::dynamodb::Item;
use oncebox::event::Envelope;
use oncebox_testing::hook::Hook;
use proptest::prelude::*;

use super::faults::FaultyStore;
use super::queue::{Batch, Place, Queue, QueuedMessage, Response};
use super::scenario::{ALWAYS, Anomaly, Kind, Scenario};

pub(crate) type Check = Result<(), TestCaseError>;

#[derive(Debug, PartialEq)]
pub(crate) struct State {
    /// Inbox keys and content hashes.
    inbox: BTreeMap<String, String>,
    /// How often each effect was applied, in the order of the handlers' runs.
    effects: Vec<(String, u64)>,
    accounts: BTreeMap<String, u64>,
    versions: BTreeMap<String, u64>,
    /// The last sequence number, and the number of events.
    sequences: BTreeMap<String, (u64, u64)>,
    /// Bodies and reasons.
    quarantine: Vec<(String, String)>,
}

fn string(item: &Item, name: &str) -> String {
    item[name].as_s().unwrap().clone()
}

fn number(item: &Item, name: &str) -> u64 {
    item[name].as_n().unwrap().parse().unwrap()
}

impl State {
    pub(crate) async fn read(store: &FaultyStore) -> Self {
        let items = async |table| store.inner().scan(table, None, None).await.unwrap().items;
        let mut effects = items("effects").await;
        effects.sort_by_key(|row| number(row, "run"));
        let quarantine = items("quarantine").await;
        let mut quarantine: Vec<_> =
            quarantine.iter().map(|row| (string(row, "body"), string(row, "reason"))).collect();
        quarantine.sort();
        let counters = |rows: Vec<Item>, name| rows.iter().map(|row| (string(row, "id"), number(row, name))).collect();
        Self {
            inbox: items("inbox").await.iter().map(|row| (string(row, "pk"), string(row, "content_hash"))).collect(),
            effects: effects.iter().map(|row| (string(row, "id"), number(row, "n"))).collect(),
            accounts: counters(items("accounts").await, "n"),
            versions: counters(items("versions").await, "version"),
            sequences: items("sequences")
                .await
                .iter()
                .map(|row| (string(row, "id"), (number(row, "version"), number(row, "n"))))
                .collect(),
            quarantine,
        }
    }

    fn has_effect(&self, message: &QueuedMessage) -> bool {
        self.effects.iter().any(|(name, _)| *name == message.name)
    }

    fn is_in_inbox(&self, message: &QueuedMessage) -> bool {
        self.inbox.get(&message.inbox_key) == Some(&message.content_hash)
    }

    fn is_quarantined(&self, message: &QueuedMessage) -> bool {
        self.quarantine.iter().any(|(body, _)| is_body_of(body, message))
    }
}

/// A record without a body is quarantined as a whole, and copies of an event are one entry with the last body.
fn is_body_of(body: &str, message: &QueuedMessage) -> bool {
    if message.kind == Kind::NoBody {
        body.contains(&format!(r#""messageId":"{}""#, message.id)) && body.contains(r#""body":null"#)
    } else {
        let is_copy =
            |event: Envelope| message.inbox_key.ends_with(&event.key()) && event.content_hash() == message.content_hash;
        body == message.body || Envelope::from_message_body(body).is_ok_and(is_copy)
    }
}

/// The response lists messages of the batch, each once and in order, and only a message without id fails the
/// invocation.
pub(crate) fn response(queue: &Queue, batch: &Batch, response: &Response) -> Check {
    prop_assert_eq!(response.is_err(), queue.has_unidentified(batch), "{:?}", response);
    let Ok(response) = response else { return Ok(()) };
    let mut ids = batch.positions.iter().map(|position| &queue.messages[*position].id);
    let mut listed = HashSet::new();
    for failure in &response.batch_item_failures {
        let id = &failure.item_identifier;
        prop_assert!(listed.insert(id), "{id} is listed twice");
        prop_assert!(ids.any(|known| known == id), "{id} is not in the batch, or not in its order");
    }
    Ok(())
}

/// Only failed messages are delayed, at least until the response, and each FIFO group by one time.
pub(crate) fn delays(
    delays: &[(String, u32)],
    queue: &Queue,
    batch: &Batch,
    response: &Response,
    remaining: Duration,
) -> Check {
    let mut groups: HashMap<&str, u32> = HashMap::new();
    // The delay of a redelivered message is also set before it runs.
    let last: BTreeMap<&String, &u32> =
        delays.iter().map(|(receipt_handle, seconds)| (receipt_handle, seconds)).collect();
    for (receipt_handle, seconds) in last {
        let mut messages = batch.positions.iter().map(|position| &queue.messages[*position]);
        let message = messages.find(|message| receipt_handle.strip_prefix("receipt-") == Some(&message.id)).unwrap();
        let Ok(response) = response else { continue };
        if response.batch_item_failures.iter().all(|failure| failure.item_identifier != message.id) {
            continue;
        }
        let delay = Duration::from_secs(u64::from(*seconds));
        // A delay leaves time for the response. An event that waits for earlier ones returns sooner, and its FIFO group returns with it.
        let may_wait = batch
            .positions
            .iter()
            .map(|position| &queue.messages[*position])
            .any(|other| matches!(other.kind, Kind::Next(_)) && (queue.is_fifo || other.id == message.id));
        let least = remaining.min(Duration::from_secs(if may_wait { 1 } else { 5 }));
        prop_assert!(delay >= least, "{} is delayed by {delay:?}, but {remaining:?} remain", message.id);
        prop_assert!(*seconds <= 12 * 3600, "SQS does not allow {delay:?}");
        if queue.is_fifo && message.anomaly != Anomaly::NoGroup {
            let delay_of_group = *groups.entry(&message.group).or_insert(*seconds);
            prop_assert_eq!(delay_of_group, *seconds, "one group has two delays");
        }
    }
    Ok(())
}

/// What is true after every delivery.
pub(crate) fn always(queue: &Queue, state: &State) -> Check {
    for (name, times) in &state.effects {
        prop_assert_eq!(*times, 1, "the effect of {} was applied {} times", name, times);
    }
    for (id, (sequence, events)) in &state.sequences {
        prop_assert_eq!(sequence, events, "{} has other events than its sequence number says", id);
    }
    let mut names = HashSet::new();
    let mut accounts = BTreeMap::new();
    for message in queue.messages.iter().filter(|message| names.insert(&message.name)) {
        let (has_effect, is_in_inbox) = (state.has_effect(message), state.is_in_inbox(message));
        let has_both = match message.kind {
            Kind::Empty | Kind::Stale => !has_effect,
            Kind::Upsert(version) => {
                !is_in_inbox || state.versions.values().any(|stored| *stored >= u64::from(version))
            }
            Kind::Next(sequence) => {
                !is_in_inbox || state.sequences.values().any(|(stored, _)| *stored >= u64::from(sequence))
            }
            _ => has_effect == is_in_inbox,
        };
        prop_assert!(has_both, "{}: effect {has_effect}, inbox {is_in_inbox}", message.name);
        if let Some(account) = message.account.clone().filter(|_| has_effect) {
            *accounts.entry(account).or_insert(0) += 1;
        }
    }
    prop_assert_eq!(&state.accounts, &accounts);
    for (body, _) in &state.quarantine {
        let is_known = queue.messages.iter().any(|message| is_body_of(body, message));
        prop_assert!(is_known, "the quarantine has an unknown body: {body}");
    }
    for message in queue.messages.iter().filter(|message| message.place == Place::Acknowledged) {
        prop_assert!(is_processed(state, message), "{} ({:?}) is lost", message.id, message.kind);
    }
    check_order(queue, state)
}

/// Returns whether the message can be acknowledged.
fn is_processed(state: &State, message: &QueuedMessage) -> bool {
    let entity = message.account.as_ref().unwrap_or(&message.name);
    let is_applied = match message.kind {
        Kind::Unhandled | Kind::Stale => true,
        Kind::Upsert(version) => state.versions.get(entity).is_some_and(|stored| *stored >= u64::from(version)),
        Kind::Next(sequence) => state.sequences.get(entity).is_some_and(|(stored, _)| *stored >= u64::from(sequence)),
        _ => state.is_in_inbox(message),
    };
    is_applied || state.is_quarantined(message)
}

/// The effects of a FIFO group have the order of the queue, except for messages that were in quarantine or in the
/// dead-letter queue.
fn check_order(queue: &Queue, state: &State) -> Check {
    let has_moved = |message: &QueuedMessage| {
        let mut copies = queue.messages.iter().filter(|copy| copy.name == message.name);
        state.is_quarantined(message)
            || copies.any(|copy| copy.was_dead || matches!(copy.anomaly, Anomaly::NoGroup | Anomaly::NoMessageId))
    };
    let mut last: HashMap<&str, usize> = HashMap::new();
    for (name, _) in state.effects.iter().filter(|_| queue.is_fifo) {
        let position = queue.messages.iter().position(|message| message.name == *name).unwrap();
        let message = &queue.messages[position];
        if !has_moved(message) {
            let earlier = last.insert(&message.group, position);
            prop_assert!(earlier.is_none_or(|earlier| earlier < position), "{name} was applied too late");
        }
    }
    Ok(())
}

/// What is true after the faults have ended and the queue has been processed.
pub(crate) fn finally(scenario: &Scenario, store: &FaultyStore, queue: &Queue, state: &State) -> Check {
    for message in &queue.messages {
        let reasons = || state.quarantine.iter().filter(|(body, _)| *body == message.body).map(|(_, reason)| reason);
        // A rejection by a fault can quarantine an event that another delivery applies.
        let is_explained = store.has_rejected(&message.inbox_key) || store.has_failed_reads();
        let has_both = state.is_in_inbox(message) && reasons().next().is_some();
        prop_assert!(!has_both || is_explained, "{} is applied and in quarantine", message.id);
        if message.place == Place::Queue {
            let is_blocked = queue.is_fifo
                && queue.messages.iter().any(|other| {
                    other.group == message.group
                        && other.place == Place::Queue
                        && is_retried_forever(scenario, queue, other)
                });
            let is_expected = is_blocked || is_retried_forever(scenario, queue, message);
            prop_assert!(is_expected, "{} is retried forever", message.id);
        }
    }
    Ok(())
}

/// Returns whether the consumer's settings make it retry the message forever.
pub(crate) fn is_retried_forever(scenario: &Scenario, queue: &Queue, message: &QueuedMessage) -> bool {
    let has_reused_id =
        queue.messages.iter().any(|other| other.inbox_key == message.inbox_key && other.name != message.name);
    let is_temporary = matches!(
        message.kind,
        Kind::Fails(ALWAYS)
            | Kind::Panics(ALWAYS)
            | Kind::PanicsInData
            | Kind::NewVersion
            | Kind::UnknownVersion
            | Kind::Next(_)
    );
    let is_permanent = matches!(
        message.kind,
        Kind::Permanent
            | Kind::NeverTrue
            | Kind::NotJson
            | Kind::BadData
            | Kind::TooOld
            | Kind::NoBody
            | Kind::Upsert(_)
            | Kind::Next(_)
    );
    is_temporary || ((is_permanent || has_reused_id) && !scenario.has_quarantine)
}
