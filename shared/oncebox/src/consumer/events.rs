//! The one step that turns a message into events, for deliveries and dry runs.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use super::apply::Processor;
use super::record::Record;
use crate::decode::Events;
use crate::event::{Envelope, Malformed, lenient};
use crate::lambda::drop_panic;
use crate::support::json;
use crate::support::mistakes::Stop;

/// The most events in one message. With a timeout of 5 seconds, they need about 200 of the queue's 1,000 deliveries.
const MAX_EVENTS: usize = 50_000;

impl Processor {
    /// Returns the events of a record. This runs the user's code, whose panic must not fail the other records.
    pub(super) fn events(&self, record: &Record<'_>) -> Events {
        let Some(body) = &record.body else { return vec![Err(Malformed::NoBody)] };
        let decode = || {
            let has_handler = |event_type: &str| self.handlers.contains_key(event_type);
            let (mut events, stop) = Stop::catch(|| {
                self.decoders.decode(body, record.message_attributes, || record.sqs_fields(), &has_handler)
            });
            if events.len() > MAX_EVENTS {
                return vec![Err(Malformed::Explained(format!(
                    "the message has {} events, but at most {MAX_EVENTS} are allowed; none was applied, so send them \
                     in several messages",
                    events.len()
                )))];
            }
            let first_arrival = record.first_arrival();
            for event in events.iter_mut().flatten() {
                self.read_data_in_string(event);
                if first_arrival.is_some() || stop.is_some() {
                    let origin = &mut Arc::make_mut(event).origin;
                    (origin.first_arrival, origin.stop) = (first_arrival, stop.clone());
                }
            }
            events
        };
        catch_unwind(AssertUnwindSafe(decode)).unwrap_or_else(|panic| {
            drop_panic(panic);
            vec![Err(Malformed::Explained("the decoder panicked; the log has the location".to_owned()))]
        })
    }

    /// Replaces data that its producer has serialised twice by the JSON inside, unless the handler accepts the string.
    fn read_data_in_string(&self, event: &mut Arc<Envelope>) {
        if !event.data.get().starts_with('"') {
            return;
        }
        let Some(data) = json::text(&event.data).and_then(|text| lenient::json(&text).map(ToOwned::to_owned)) else {
            return;
        };
        let event = Arc::make_mut(event);
        let mut other = Envelope { data, ..event.clone() };
        let versions = self.handlers.get(event.event_type.as_str());
        let handler = versions.and_then(|versions| versions.get(&event.schema_version));
        if handler.is_some_and(|handler| !handler.accepts(&event.data)) {
            std::mem::swap(event, &mut other);
        }
        event.origin.other_form = Some(other.data);
    }
}
