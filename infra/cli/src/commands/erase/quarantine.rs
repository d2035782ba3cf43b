//! Erases messages in quarantine and their calls, as `quarantine discard` and `quarantine edit` do.
//!
//! A message with several events keeps those of other entities. Only its consumer knows the format, so the tool asks it for
//! the events, [cuts](super::cut) the entity's out of the body, and asks again whether exactly the others are left.

use std::pin::pin;

use aws_sdk_dynamodb::types::AttributeValue;
use futures::stream::{self, StreamExt};
use oncebox::dynamodb::Item;
use oncebox::event::Envelope;
use oncebox::operations::{CallState, Entry, PendingCall, PendingCalls, Quarantine};
use oncebox::quarantine::QuarantinedMessage;
use oncebox::time::Deadline;

use super::{Eraser, Payload, Plan, Write, cut};
use crate::commands::quarantine::message::{TIMEOUT, consumer_of, pending_call};
use crate::deployment::system::CONCURRENT_REQUESTS;
use crate::failure::Failure;
use crate::invocations::dry_run::{self, Identity};
use crate::shell::{Suggest, quoted};
use crate::tables::audit;
use crate::tables::entity::{Entity, split, text};
use crate::tables::quarantined;
use crate::tables::reader::Reader;
use crate::text::{Text, text};
use crate::wording::count;

/// Bodies that a consumer is asked to confirm for one message.
const MAX_GUESSES: usize = 5;

pub(super) struct Removal {
    table: String,
    entry: Entry,
    /// The entity's events in the message.
    events: Vec<Event>,
    /// The body without them, if the message has others.
    rest: Option<String>,
}

struct Event {
    kind: String,
    key: Option<String>,
    /// The content hash, if only the consumer can find the event in the body.
    decoded_hash: Option<String>,
}

/// What a message has to do with the entity.
enum Share {
    None,
    /// It has these events of the entity, and this body without them if it has others.
    Events(Vec<Event>, Option<String>),
    /// A person must decide, for this reason.
    Unclear(String),
}

impl Eraser<'_> {
    /// Reads every message, because a list has neither the aggregate type nor the later events of a message.
    pub(super) async fn find_messages(self, table: &str, plan: &mut Plan) -> Result<(), Failure> {
        let mut reader = Reader::scan(self.aws, table).showing("rows in quarantine");
        while let Some(rows) = reader.next().await.map_err(Failure::of(format!("read the quarantine {table}")))? {
            let parts = stream::iter(rows).map(|row| self.plan_message(table, row));
            let mut parts = pin!(parts.buffered(CONCURRENT_REQUESTS));
            while let Some(part) = parts.next().await {
                let Plan { writes, left, kinds } = self.aws.gaps.note(part).unwrap_or_default();
                plan.writes.extend(writes);
                plan.left.extend(left);
                plan.kinds.extend(kinds);
            }
        }
        Ok(())
    }

    async fn plan_message(self, table: &str, row: Item) -> Result<Plan, Failure> {
        let Self { aws, system, entity } = self;
        let mut plan = Plan::default();
        let unread = Failure::of(format!("read a message of {} in {table}", text(&row, "owner")));
        let entry = Quarantine::new(aws.database.clone(), table).entry_of(row).await.map_err(unread)?;
        let Some((summary, entry)) = entry else { return Ok(plan) };
        let message = &entry.message;
        let payload = Payload {
            place: format!("quarantine of {}", message.owner),
            id: quarantined::id(system, &summary),
            event_type: message.event_type.clone(),
            ..Payload::default()
        };
        let left = |note: String| {
            let show = Suggest::ShowBody.of(&payload.id, &system.scope);
            let caption = Text::caption("read this message, and edit or discard it if it has payload of the entity");
            payload.clone().left(note, caption + show)
        };
        let is_mentioned =
            |body: &str| entity.is_in(body) || message.attributes.values().any(|one| entity.is_in(&one.value));
        let share = if summary.has_several_events() {
            self.decoded_share(message).await.unwrap_or_else(|failure| Share::Unclear(failure.to_string()))
        } else if message.decoded_hash.is_some() && (message.aggregate_id == entity.id || is_mentioned(&message.body)) {
            // The row has no aggregate type, and an edit can have added events.
            self.decoded_share(message).await.unwrap_or_else(|_| self.share(message))
        } else {
            self.share(message)
        };
        match share {
            Share::None if is_mentioned(&message.body) => {
                plan.left.push(left("contains the id, but is no event of the entity".to_owned()));
            }
            Share::None => {}
            Share::Unclear(note) => plan.left.push(left(note)),
            Share::Events(events, rest) => {
                if rest.as_deref().is_some_and(is_mentioned) {
                    plan.left.push(left("the rest of the message contains the id too".to_owned()));
                }
                plan.kinds.extend(events.iter().map(|event| event.kind.clone()));
                let payload = payload.clone();
                let removal = Removal { table: table.to_owned(), entry, events, rest };
                let note = self.consequence(&removal).await?;
                plan.writes.push((Payload { note, ..payload }, Write::Message(Box::new(removal))));
            }
        }
        Ok(plan)
    }

    fn share(self, message: &QuarantinedMessage) -> Share {
        // An edit can have changed the subject, which the row then does not say.
        let (kind, id) = match Envelope::from_message_body(&message.body) {
            Ok(event) if !event.aggregate_id.is_empty() => (event.aggregate_type, event.aggregate_id),
            _ => (String::new(), message.aggregate_id.clone()),
        };
        if self.entity.is(&kind, &id) {
            let (key, decoded_hash) = (message.event_key.clone(), message.decoded_hash.clone());
            Share::Events(vec![Event { kind, key, decoded_hash }], None)
        } else if kind.is_empty() && id == self.entity.id {
            self.without_type()
        } else {
            Share::None
        }
    }

    fn without_type(self) -> Share {
        let untyped = Entity { kind: Some(String::new()), id: self.entity.id.clone() };
        Share::Unclear(format!("has the id, but no type; if it is the entity, erase {}", quoted(&untyped.to_string())))
    }

    async fn decoded_share(self, message: &QuarantinedMessage) -> Result<Share, Failure> {
        let consumer = consumer_of(self.system, message);
        let decode = async |message: &QuarantinedMessage| {
            let consumer = consumer.ok_or_else(|| Failure::Failed("the system does not have its consumer".into()))?;
            dry_run::decode(self.aws, consumer, message).await
        };
        let events = decode(message).await.map_err(|failure| {
            Failure::Failed(text!("has several events, and it is unknown which are the entity's: {failure}"))
        })?;
        if events.iter().all(Option::is_none) {
            return Err(Failure::Failed("its consumer finds no valid event in it".into()));
        }
        let (own, others): (Vec<_>, Vec<_>) = events.iter().partition(|event| self.has_event(event));
        let own: Vec<Event> = own.into_iter().flatten().map(Event::decoded).collect();
        if own.is_empty() {
            let is_untyped = |one: &Identity| one.aggregate_type.is_empty() && one.aggregate_id == self.entity.id;
            return Ok(if events.iter().flatten().any(is_untyped) { self.without_type() } else { Share::None });
        } else if others.is_empty() {
            return Ok(Share::Events(own, None));
        }
        let keep: Vec<bool> = events.iter().map(|event| !self.has_event(event)).collect();
        let mut guess = message.clone();
        for body in cut::candidates(&message.body, &keep).into_iter().take(MAX_GUESSES) {
            guess.body = body;
            if decode(&guess).await?.iter().eq(others.iter().copied()) {
                return Ok(Share::Events(own, Some(guess.body)));
            }
        }
        let own = count(own.len(), "event");
        Ok(Share::Unclear(format!("has {own} of the entity, which cannot be cut out without changing the others")))
    }

    fn has_event(self, event: &Option<Identity>) -> bool {
        event.as_ref().is_some_and(|event| self.entity.is(&event.aggregate_type, &event.aggregate_id))
    }

    async fn calls(self, removal: &Removal) -> Result<Vec<(PendingCalls, PendingCall)>, Failure> {
        let (mut message, mut calls) = (removal.entry.message.clone(), Vec::new());
        for Event { key, decoded_hash, .. } in &removal.events {
            (message.event_key, message.decoded_hash) = (key.clone(), decoded_hash.clone());
            calls.extend(pending_call(self.aws, self.system, &message).await?);
        }
        // A message can have an event twice.
        calls.sort_by(|(_, one), (_, other)| one.idempotency_key.cmp(&other.idempotency_key));
        calls.dedup_by(|(_, one), (_, other)| one == other);
        Ok(calls)
    }

    async fn consequence(self, removal: &Removal) -> Result<String, Failure> {
        let mut note = match (&removal.rest, &*removal.entry.message.destinations) {
            (Some(_), _) => format!("loses {}; the others stay in quarantine", count(removal.events.len(), "event")),
            (None, []) => "is never applied".to_owned(),
            (None, destinations) => format!("is never published to {}", destinations.join(", ")),
        };
        let (calls, now) = (self.calls(removal).await?, self.aws.database.now());
        if let Some((_, call)) = calls.iter().find(|(_, call)| call.state(now) != CallState::Discarded) {
            note += &format!("; {} may have carried out its call", call.provider);
        }
        Ok(note)
    }

    pub(super) async fn remove_message(self, removal: &Removal, user: &str) -> Result<(), Failure> {
        let (aws, Removal { table, entry, rest, .. }) = (self.aws, removal);
        let deadline = || Deadline::after(aws.database.now(), TIMEOUT);
        let calls = self.calls(removal).await?;
        // `trace` takes a record with any other name for a redrive.
        audit::record_repair(aws, table, entry, user, if rest.is_some() { "edit" } else { "discard" }).await?;
        // The calls end first. If the command stops in between, the message still leads to them.
        for (calls, call) in calls {
            calls.discard_call(&call, deadline()).await.map_err(Failure::of("erase its call"))?;
        }
        let quarantine = Quarantine::new(aws.database.clone(), table.as_str());
        let Some(rest) = rest else { return Ok(quarantine.remove(entry, deadline()).await?) };
        let mut message = entry.message.clone();
        message.body.clone_from(rest);
        Ok(quarantine.replace(entry, &message, deadline()).await.map(drop)?)
    }

    /// Reports the calls that contain the id, and that no message in quarantine leads to. A row does not name its entity.
    pub(super) async fn find_calls(self, table: &str, plan: &mut Plan) -> Result<(), Failure> {
        let mut reader = Reader::scan(self.aws, table).showing("pending calls");
        while let Some(rows) = reader.next().await.map_err(Failure::of(format!("read the pending calls in {table}")))? {
            for row in rows.iter().filter(|row| !row.contains_key("discarded_at")) {
                let (consumer, key) = match text(row, "sk") {
                    "" => text(row, "pk").split_once('#').unwrap_or_default(),
                    // Stored format 1.
                    consumer => (consumer, text(row, "pk")),
                };
                let is_planned = |(_, write): &(Payload, Write)| matches!(write, Write::Message(removal) if removal.has(consumer, key));
                if row.values().any(|value| self.is_in_value(value)) && !plan.writes.iter().any(is_planned) {
                    let place = format!("pending calls of {consumer}");
                    let payload = Payload { place, id: key.to_owned(), ..Payload::default() };
                    let next = Suggest::Trace.of(key, &self.system.scope).which("shows why the call is not finished");
                    plan.left.push(payload.left("contains the id, and its event still needs the call", next));
                }
            }
        }
        Ok(())
    }

    fn is_in_value(self, value: &AttributeValue) -> bool {
        match value {
            AttributeValue::S(text) => self.entity.is_in(text),
            AttributeValue::B(bytes) => self.entity.is_in(&String::from_utf8_lossy(bytes.as_ref())),
            AttributeValue::L(values) => values.iter().any(|value| self.is_in_value(value)),
            _ => false,
        }
    }
}

impl Removal {
    /// Returns whether it removes this event of a consumer.
    fn has(&self, consumer: &str, key: &str) -> bool {
        let mut keys = self.events.iter().filter_map(|event| event.key.as_deref());
        self.entry.message.owner == consumer && keys.any(|own| own == key || split(own).1 == key)
    }
}

impl Event {
    fn decoded(Identity { key, content_hash, aggregate_type, .. }: &Identity) -> Self {
        Self { kind: aggregate_type.clone(), key: Some(key.clone()), decoded_hash: Some(content_hash.clone()) }
    }
}
