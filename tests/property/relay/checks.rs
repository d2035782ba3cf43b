//! What must be true at the end of every case.

use std::collections::HashMap;

use oncebox::event::Envelope;
use oncebox::operations::Quarantine;
use oncebox::quarantine::QuarantinedMessage;
use oncebox::relay::OutboundMessage;
use oncebox_testing::{Change, database};
use proptest::prelude::*;
use proptest::test_runner::TestCaseError;

use super::world::{Changed, World};

struct Ending<'a> {
    world: &'a World<'a>,
    /// In the order of their commits.
    events: Vec<Committed>,
    /// By event id.
    quarantined: HashMap<String, QuarantinedMessage>,
    /// In order, each with the address of its destination.
    accepted: Vec<(String, OutboundMessage)>,
}

/// A committed event and the destinations that must receive it.
struct Committed {
    id: String,
    aggregate: usize,
    body: String,
    /// How many milliseconds the producer's clock was behind.
    clock_skew: i64,
    destinations: Vec<String>,
}

pub(crate) async fn check(world: &World<'_>) -> Result<(), TestCaseError> {
    prop_assert_eq!(world.publisher.invalid_requests(), Vec::<String>::new());
    let (events, quarantined, accepted) = (committed(world)?, quarantined(world).await?, world.publisher.accepted());
    let ending = Ending { world, events, quarantined, accepted };
    ending.check_table()?;
    ending.check_loss()?;
    ending.check_order()
}

fn committed(world: &World<'_>) -> Result<Vec<Committed>, TestCaseError> {
    let mut events = Vec::new();
    for record in world.memory.stream("outbox") {
        let Some(item) = record.new_image else { continue };
        // An update without a condition would create a row that was deleted before.
        prop_assert!(item.contains_key("body"), "{item:?} is not an event");
        if record.change == Change::Insert {
            let body = item["body"].as_s().unwrap().clone();
            let envelope = Envelope::parse(&body).unwrap();
            let event: Changed = serde_json::from_str(envelope.data.get()).unwrap();
            let destinations = world.routes.destinations(&event.route, &envelope.event_type);
            let destinations = destinations.iter().map(|destination| destination.address().to_owned()).collect();
            let created_at: i64 = item["created_at"].as_n().unwrap().parse().unwrap();
            let clock_skew = record.written_at - created_at;
            events.push(Committed { id: envelope.id, aggregate: event.aggregate, body, clock_skew, destinations });
        }
    }
    Ok(events)
}

async fn quarantined(world: &World<'_>) -> Result<HashMap<String, QuarantinedMessage>, TestCaseError> {
    let quarantine = Quarantine::new(database(world.memory.clone()), "quarantine");
    let mut messages = HashMap::new();
    let page = quarantine.summaries(None, None).await.unwrap();
    prop_assert!(page.next.is_none());
    for summary in page.entries {
        let message = quarantine.load(&summary.key).await.unwrap().unwrap().message;
        let previous = messages.insert(message.message_id.clone(), message);
        prop_assert!(previous.is_none(), "{previous:?} is in quarantine twice");
    }
    Ok(messages)
}

impl Ending<'_> {
    /// The outbox contains only published rows, and only if they are kept.
    fn check_table(&self) -> Result<(), TestCaseError> {
        let rows = self.world.memory.items("outbox");
        for Committed { id, .. } in &self.events {
            let is_kept = self.world.scenario.keep_days > 0 && !self.quarantined.contains_key(id);
            prop_assert_eq!(rows.iter().any(|row| row["sk"].as_s() == Ok(id)), is_kept, "{} in the outbox", id);
        }
        for row in rows {
            let is_marked = row.contains_key("published_at") && row.contains_key("expires_at");
            prop_assert!(is_marked && !row.contains_key("pending"), "{row:?} is not marked as published");
        }
        Ok(())
    }

    /// Every destination accepted every event, or the event is in quarantine for that destination.
    fn check_loss(&self) -> Result<(), TestCaseError> {
        for (_, message) in &self.accepted {
            let event = self.events.iter().find(|event| event.id == message.event_id);
            prop_assert_eq!(event.map(|event| &event.body), Some(&message.body), "{} was changed", message.event_id);
        }
        for Committed { id, body, destinations, .. } in &self.events {
            let message = self.quarantined.get(id);
            let missing = message.map_or(&[][..], |message| &message.destinations);
            for address in destinations {
                let is_accepted = self.first_accepted(id, address).is_some();
                prop_assert!(is_accepted || missing.contains(address), "{id} was lost for {address}");
            }
            if let Some(message) = message {
                prop_assert_eq!(&message.body, body);
                prop_assert!(!missing.is_empty() && missing.iter().all(|address| destinations.contains(address)));
            }
        }
        prop_assert!(self.quarantined.keys().all(|id| self.events.iter().any(|event| event.id == *id)));
        Ok(())
    }

    /// FIFO destinations accepted the events of an aggregate in order, unless one was quarantined or discarded by
    /// Lambda.
    fn check_order(&self) -> Result<(), TestCaseError> {
        let scenario = self.world.scenario;
        let discarded = self.world.discarded.lock().unwrap();
        for (aggregate, sequences) in scenario.aggregates.iter().enumerate() {
            let events: Vec<&Committed> = self.events.iter().filter(|event| event.aggregate == aggregate).collect();
            // A clock that is behind hides the order from the sweeper, but with sequences a small difference does not
            // matter.
            let max_skew = if *sequences == 1 { i64::try_from(scenario.sweep_after / 2).unwrap() } else { 0 };
            let has_order = events.iter().all(|event| event.clock_skew <= max_skew);
            let is_exempt = events.iter().any(|event| self.quarantined.contains_key(&event.id));
            if !has_order || is_exempt || discarded.contains(&aggregate) {
                continue;
            }
            let mut last: HashMap<&str, usize> = HashMap::new();
            for Committed { id, destinations, .. } in events {
                for address in destinations.iter().filter(|address| address.ends_with(".fifo")) {
                    let position = self.first_accepted(id, address);
                    let previous = last.insert(address, position.unwrap());
                    prop_assert!(previous < position, "{id} overtook an earlier event at {address}");
                }
            }
        }
        Ok(())
    }

    fn first_accepted(&self, id: &str, address: &str) -> Option<usize> {
        self.accepted.iter().position(|(to, message)| to == address && message.event_id == id)
    }
}
