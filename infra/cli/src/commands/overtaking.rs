//! What a redrive and a replay share to keep the order of a FIFO queue.
//!
//! An event that is sent again arrives after the later events of its entity, and could overwrite their values. So both commands
//! hold it back, unless the operator passes `--out-of-order`.

use jiff::Timestamp;
use oncebox::event::Envelope;
use oncebox::operations::{StoredEvent, in_sequence};

use crate::aws::Aws;
use crate::conditional::Conditional;
use crate::failure::Failure;
use crate::shell::{Command, Options};
use crate::tables::reader::Reader;

/// Returns the published events of an entity that an outbox keeps, the earliest first.
pub(super) async fn history(aws: &Aws, outbox: &str, aggregate: &str) -> Result<Vec<StoredEvent>, Failure> {
    let (mut events, mut reader) = (Vec::new(), Reader::query(aws, outbox, "pk", aggregate));
    while let Some(rows) = reader.next().await.map_err(Failure::of(format!("read the outbox {outbox}")))? {
        events.extend(rows.iter().filter_map(StoredEvent::read).filter(|event| event.published_at.is_some()));
    }
    events.sort_by_key(|event| event.occurred_at.map_or(event.created_at, Timestamp::as_millisecond));
    Ok(in_commit_order(in_sequence(events, |event| Some((sequence(event)?, event.occurred_at)))))
}

/// Sorts the events whose order the relay has stored, which the times of overlapping commits can contradict. Others keep their places.
fn in_commit_order(mut events: Vec<StoredEvent>) -> Vec<StoredEvent> {
    let places = Vec::from_iter(events.iter_mut().filter(|event| event.commit_order.is_some()));
    let mut sorted = Vec::from_iter(places.iter().map(|event| StoredEvent::clone(event)));
    sorted.sort_by(|one, other| one.commit_order.cmp(&other.commit_order));
    for (place, event) in places.into_iter().zip(sorted) {
        *place = event;
    }
    events
}

pub(super) fn sequence(event: &StoredEvent) -> Option<u64> {
    Envelope::parse(&event.body).ok()?.sequence
}

/// Returns the command that sends what `command` has held back.
pub(super) fn out_of_order(command: Command) -> Conditional {
    let command = command.options(Options::NONE.with_flag("out-of-order", true));
    Conditional::new("the order does not matter, or the handler uses Upsert::next", command)
}

#[cfg(test)]
mod tests {
    use aws_sdk_dynamodb::types::AttributeValue;

    use super::*;

    #[test]
    fn only_the_positions_of_heads_move_an_event() {
        let event = |(sk, position): (&str, &str)| {
            let texts = [
                ("pk", "Order#1"),
                ("sk", sk),
                ("body", ""),
                ("route", "Order"),
                ("event_type", "Paid"),
                ("stream_position", position),
            ];
            StoredEvent::read(&texts.map(|(name, text)| (name.to_owned(), AttributeValue::S(text.to_owned()))).into())
                .unwrap()
        };
        let events = [("c", "8.00"), ("old", "9"), ("b", "7.01"), ("a", "7.00")].map(event);
        let sorted = in_commit_order(events.into()).into_iter().map(|event| event.event_id);
        assert_eq!(Vec::from_iter(sorted), ["a", "old", "b", "c"]);
    }
}
