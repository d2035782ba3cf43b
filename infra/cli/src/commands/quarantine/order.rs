//! The order in which the FIFO messages of a list are sent back.
//!
//! A list is ordered by the last failure. The first failure is a better guess, but a message that was redriven and has failed
//! again gets a new one. So the events decide: by their sequences, or else by their times. A message that shows neither keeps
//! the place of its first failure.

use std::collections::BTreeMap;

use futures::stream::{self, StreamExt, TryStreamExt};
use jiff::Timestamp;
use oncebox::event::Envelope;
use oncebox::operations::{Entry, Quarantine, QuarantineError, in_sequence};
use oncebox::quarantine::QuarantinedMessage;

use crate::aws::Aws;
use crate::deployment::system::CONCURRENT_REQUESTS;
use crate::failure::Failure;
use crate::progress;
use crate::tables::quarantined::Case;

/// What the event in a message says about its place.
struct Place {
    group: String,
    /// The source, type and id of the entity whose events the sequence counts. Producers share a counter only if they name
    /// the entity's type, and then the source is empty.
    entity: [String; 3],
    sequence: Option<u64>,
    time: Option<Timestamp>,
}

/// Returns the messages of these lists that are for FIFO destinations, in the order of their events.
pub(super) async fn fifo_in_order(
    aws: &Aws,
    cases: impl Iterator<Item = Result<Case, Failure>>,
) -> Result<Vec<Case>, Failure> {
    let progress = progress::reading("messages in quarantine");
    let placed = stream::iter(cases.filter(|case| !is_standard(case))).map(|case| async {
        let case = case?;
        let entry = match load(aws, &case).await {
            Ok(entry) => entry,
            Err(error @ QuarantineError::Read(_)) => return Err(error.into()),
            // The action reports a damaged row.
            Err(_) => None,
        };
        progress.inc(1);
        Ok::<_, Failure>((case, entry.and_then(|entry| Place::of(&entry.message))))
    });
    let placed = placed.buffered(CONCURRENT_REQUESTS).try_collect().await;
    progress.finish_and_clear();
    Ok(sorted(placed?))
}

/// Returns whether the order of a message does not count.
pub(super) fn is_standard(case: &Result<Case, Failure>) -> bool {
    case.as_ref().is_ok_and(|case| !case.is_fifo)
}

/// Returns the name of a message's group, which is unique among all queues.
pub(super) fn group_of(message: &QuarantinedMessage) -> String {
    format!("{} {}", message.received_from, message.message_group.as_ref().unwrap_or(&message.aggregate_id))
}

/// Reads a message, or what an edit has made of it. An edited message is not sent, but later ones must wait for it.
async fn load(aws: &Aws, case: &Case) -> Result<Option<Entry>, QuarantineError> {
    let quarantine = Quarantine::new(aws.database.clone(), case.table.as_str());
    if let Some(entry) = quarantine.load(&case.key()).await? {
        return Ok(Some(entry));
    }
    let key = case.pk.strip_prefix(&format!("{}#", case.owner)).unwrap_or_default();
    match quarantine.find(&case.owner, key).await?.first() {
        Some(edited) => quarantine.load(&edited.key).await,
        None => Ok(None),
    }
}

impl Place {
    fn of(message: &QuarantinedMessage) -> Option<Self> {
        let event = Envelope::from_message_body(&message.body).ok()?;
        let time = event.occurred_at().ok().flatten();
        let sequence = event.sequence.filter(|_| !event.aggregate_id.is_empty());
        let source = if event.aggregate_type.is_empty() { event.source } else { String::new() };
        Some(Self {
            group: group_of(message),
            entity: [source, event.aggregate_type, event.aggregate_id],
            sequence,
            time,
        })
    }
}

fn sorted(mut cases: Vec<(Case, Option<Place>)>) -> Vec<Case> {
    cases.sort_by_key(|(case, _)| (case.first_failed_at, case.last_failed_at));
    let mut order: Vec<&(Case, Option<Place>)> = cases.iter().collect();
    rearrange(
        &mut order,
        |(_, place)| place.as_ref().filter(|place| place.time.is_some()).map(|place| &place.group),
        |mut group| {
            group.sort_by_key(|(_, place)| place.as_ref()?.time);
            group
        },
    );
    rearrange(
        &mut order,
        |(_, place)| place.as_ref().map(|place| (&place.group, &place.entity)),
        |entity| in_sequence(entity, |(_, place)| place.as_ref().and_then(|place| Some((place.sequence?, place.time)))),
    );
    order.into_iter().map(|(case, _)| case.clone()).collect()
}

/// Sorts the items that have the same key among their own positions. An item without a key stays where it is.
fn rearrange<T: Copy, K: Ord>(items: &mut [T], key: impl Fn(T) -> Option<K>, sort: impl Fn(Vec<T>) -> Vec<T>) {
    let mut groups: BTreeMap<K, Vec<&mut T>> = BTreeMap::new();
    for item in items {
        if let Some(key) = key(*item) {
            groups.entry(key).or_default().push(item);
        }
    }
    for positions in groups.into_values() {
        let sorted = sort(positions.iter().map(|item| **item).collect());
        positions.into_iter().zip(sorted).for_each(|(position, item)| *position = item);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Takes id, entity, sequence and second of each event, in the order of the first failures. All are in one group.
    fn order(events: &[(&str, &str, Option<u64>, Option<i64>)]) -> String {
        let placed = events.iter().enumerate().rev().map(|(failure, &(id, entity, sequence, second))| {
            let case = json!({"table": "", "pk": "", "sk": "", "id": id, "owner": "", "reason": "",
                "first_failed_at": failure, "last_failed_at": 100 - failure, "is_fifo": true, "has_several_events": false});
            let time = second.map(|second| Timestamp::from_second(second).unwrap());
            let place = Place { group: "g".into(), entity: ["", "Order", entity].map(String::from), sequence, time };
            (serde_json::from_value(case).unwrap(), (!entity.is_empty()).then_some(place))
        });
        sorted(placed.collect()).into_iter().map(|case| case.id).collect()
    }

    #[test]
    fn sequences_decide_and_then_times() {
        assert_eq!(order(&[("b", "o", Some(2), None), ("a", "o", Some(1), None)]), "ab");
        assert_eq!(order(&[("b", "o", None, Some(2)), ("a", "o", None, Some(1))]), "ab");
        assert_eq!(order(&[("b", "o", Some(2), Some(1)), ("a", "o", Some(1), Some(2))]), "ab", "clocks differ");
        let with_timer = [("b", "o", None, Some(20)), ("c", "o", Some(2), Some(30)), ("a", "o", Some(1), Some(10))];
        assert_eq!(order(&with_timer), "abc");
    }

    #[test]
    fn sequences_of_different_counters_are_not_compared() {
        assert_eq!(order(&[("a", "o", Some(2), None), ("b", "other", Some(1), None)]), "ab");
        let created_again =
            [("b", "o", Some(6), Some(20)), ("c", "o", Some(1), Some(90)), ("a", "o", Some(5), Some(10))];
        assert_eq!(order(&created_again), "abc");
    }

    #[test]
    fn a_message_that_shows_no_order_keeps_the_place_of_its_first_failure() {
        assert_eq!(order(&[("a", "", None, None), ("b", "o", None, None), ("c", "", None, None)]), "abc");
        assert_eq!(order(&[("c", "o", Some(2), Some(2)), ("b", "", None, None), ("a", "o", Some(1), Some(1))]), "abc");
    }
}
