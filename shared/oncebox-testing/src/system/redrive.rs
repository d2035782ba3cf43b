//! Plays the operator: takes messages out of quarantine with the library's own redrive.

use std::sync::Arc;
use std::time::Duration;

use oncebox::event::Envelope;
use oncebox::operations::{Entry, Quarantine, Replay};
use oncebox::outbox::Routes;
use oncebox::time::Deadline;

use super::failure::fail;
use super::queues::number_of;
use crate::kit::{Kit, SqsMessage};
use crate::publisher::MemoryPublisher;

/// The library redrives a message only to its own queue. The name of a consumer need not be valid in a URL, so this queue stands
/// for all of them.
const QUEUE_ARN: &str = "arn:aws:sqs:eu-central-1:000000000000:queue";
const QUEUE_URL: &str = "https://sqs.eu-central-1.amazonaws.com/000000000000/queue";
const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns what is in quarantine, by the times of the events. Many have the same time, and those keep the order of their queue.
pub(super) fn oldest_first(kit: &Kit) -> Vec<Entry> {
    let table = kit.setting("QUARANTINE_TABLE");
    let mut entries = kit.load_entries(table, kit.memory().items(table));
    entries.sort_by_cached_key(|Entry { message, first_failed_at, .. }| {
        let time = Envelope::from_message_body(&message.body).ok().and_then(|event| event.occurred_at().ok()?);
        (time.map_or(*first_failed_at, jiff::Timestamp::as_millisecond), number_of(&message.message_id))
    });
    entries
}

/// Removes an entry from quarantine, and returns the message that its queue gets.
pub(super) fn take(kit: &Kit, entry: &Entry) -> SqsMessage {
    let (database, publisher) = (kit.operator_database(), MemoryPublisher::default());
    let quarantine = Quarantine::new(database.clone(), kit.setting("QUARANTINE_TABLE"));
    let deadline = Deadline::after(database.now(), TIMEOUT);
    let replay = Replay::new(database, Arc::new(publisher.clone()), kit.setting("OUTBOX_TABLE"), Routes::default());

    let mut entry = entry.clone();
    QUEUE_ARN.clone_into(&mut entry.message.received_from);
    let queue = QUEUE_URL.parse().expect("the URL is valid");
    if let Err(error) = kit.block_on(replay.redrive(&quarantine, &entry, &queue, deadline)) {
        fail(format_args!("a message of {} cannot be redriven: {error}", entry.message.owner));
    }

    let (_, sent) = publisher.accepted().pop().expect("a redrive publishes its message");
    let attributes = match &sent.original_attributes {
        Some(original) => Vec::from_iter(original.iter().map(|(name, attribute)| (&**name, &*attribute.value))),
        None => sent.message_attributes().collect(),
    };
    let message = SqsMessage::body(&sent.body);
    let message = attributes.into_iter().fold(message, |message, (name, value)| message.attribute(name, value));
    entry.message.message_group.iter().fold(message, |message, group| message.group(group))
}
