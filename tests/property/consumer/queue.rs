//! The queue of a case, which delivers messages until they are acknowledged.

use aws_lambda_events::event::sqs::SqsBatchResponse;
use oncebox::consumer::InvocationError;
use oncebox::event::Envelope;
use serde_json::{Value, json};

use super::function::{Counted, Moved, Task};
use super::scenario::{Anomaly, EventSpec, Kind, Scenario};

#[derive(Debug, Clone)]
pub(crate) struct QueuedMessage {
    pub(crate) id: String,
    pub(crate) kind: Kind,
    pub(crate) anomaly: Anomaly,
    /// The id of the effect, which messages with the same content share.
    pub(crate) name: String,
    pub(crate) account: Option<String>,
    pub(crate) group: String,
    pub(crate) body: String,
    pub(crate) inbox_key: String,
    pub(crate) content_hash: String,
    pub(crate) receive_count: u32,
    pub(crate) place: Place,
    /// Whether it has been in the dead-letter queue.
    pub(crate) was_dead: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    Queue,
    Acknowledged,
    DeadLetterQueue,
    /// The case ignores it, because without a message id nothing can be said about it.
    Ignored,
}

pub(crate) struct Queue {
    pub(crate) is_fifo: bool,
    pub(crate) max_receive_count: Option<u32>,
    pub(crate) messages: Vec<QueuedMessage>,
    pub(crate) has_anomalies: bool,
}

pub(crate) struct Batch {
    /// The positions of its messages in the queue.
    pub(crate) positions: Vec<usize>,
    pub(crate) json: String,
}

pub(crate) type Response = Result<SqsBatchResponse, InvocationError>;

impl Queue {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        let messages = scenario.messages.iter().enumerate().map(|(number, (event, anomaly))| {
            let event = event.index(scenario.events.len());
            message(number, event, &scenario.events[event], *anomaly)
        });
        Self {
            is_fifo: scenario.is_fifo,
            max_receive_count: scenario.max_receive_count,
            messages: messages.collect(),
            has_anomalies: true,
        }
    }

    /// Returns a batch with all waiting messages, or `None` if there are none.
    pub(crate) fn receive(&mut self) -> Option<Batch> {
        let mut positions = Vec::new();
        for (position, message) in self.messages.iter_mut().enumerate() {
            if message.place == Place::Queue {
                message.receive_count += 1;
                positions.push(position);
                if self.has_anomalies && message.anomaly == Anomaly::Twice {
                    positions.push(position);
                }
            }
        }
        let records: Vec<Value> = positions.iter().map(|position| self.record(&self.messages[*position])).collect();
        let json = json!({ "Records": records }).to_string();
        (!positions.is_empty()).then_some(Batch { positions, json })
    }

    fn record(&self, message: &QueuedMessage) -> Value {
        let arn = if self.is_fifo { "arn:aws:sqs:eu-central-1:000000000000:q.fifo" } else { "arn:aws:sqs:::q" };
        let mut record = json!({
            "messageId": message.id,
            "receiptHandle": format!("receipt-{}", message.id),
            "body": if message.kind == Kind::NoBody { Value::Null } else { json!(message.body) },
            "attributes": { "ApproximateReceiveCount": message.receive_count.to_string(), "MessageGroupId": message.group },
            "eventSourceARN": arn,
        });
        if self.has_anomalies {
            match message.anomaly {
                Anomaly::NoMessageId => record["messageId"] = Value::Null,
                Anomaly::NoGroup => record["attributes"]["MessageGroupId"] = Value::Null,
                Anomaly::ReceiveCount(count) => record["attributes"]["ApproximateReceiveCount"] = json!(count),
                _ => {}
            }
        }
        record
    }

    /// Deletes the messages that at least one of the consumers has acknowledged.
    pub(crate) fn process(&mut self, batch: &Batch, responses: &[Response]) {
        for position in &batch.positions {
            let message = &mut self.messages[*position];
            let is_acknowledged = |response: &SqsBatchResponse| {
                response.batch_item_failures.iter().all(|failure| failure.item_identifier != message.id)
            };
            if responses.iter().flatten().any(is_acknowledged) {
                message.place = Place::Acknowledged;
            } else if self.max_receive_count.is_some_and(|max| message.receive_count >= max) {
                message.place = Place::DeadLetterQueue;
                message.was_dead = true;
            }
        }
    }

    /// Ends the anomalies, and returns the messages of the dead-letter queue to the queue.
    pub(crate) fn redrive(&mut self) {
        self.has_anomalies = false;
        for message in &mut self.messages {
            if message.anomaly == Anomaly::NoMessageId && message.place != Place::Acknowledged {
                message.place = Place::Ignored;
            } else if message.place == Place::DeadLetterQueue {
                message.place = Place::Queue;
                message.receive_count = 0;
            }
        }
    }

    pub(crate) fn has_unidentified(&self, batch: &Batch) -> bool {
        let mut anomalies = batch.positions.iter().map(|position| self.messages[*position].anomaly);
        self.has_anomalies && anomalies.any(|anomaly| anomaly == Anomaly::NoMessageId)
    }
}

fn message(number: usize, event: usize, spec: &EventSpec, anomaly: Anomaly) -> QueuedMessage {
    let suffix = if anomaly == Anomaly::IdReused { "-other" } else { "" };
    let name = format!("e{event}{suffix}");
    let account = spec.account.map(|account| format!("a{account}"));
    let event_id = if spec.has_uuid { format!("01a3185c-5000-7000-8000-{event:012}") } else { format!("e{event}") };
    let (event_type, data) = content(spec.kind, &name, account.as_ref());
    let (time, version) = match spec.kind {
        Kind::TooOld => ("2026-01-01T00:00:00Z", "1"),
        Kind::UnknownVersion => ("2027-01-01T00:00:00Z", "9"),
        Kind::NewVersion => ("2027-01-15T07:59:59Z", "9"),
        _ => ("2027-01-15T07:59:00Z", "1"),
    };
    let event = json!({
        "specversion": "1.0", "id": event_id, "source": "/prop", "type": event_type, "time": time, "schemaversion": version, "data": data,
    });
    let envelope = Envelope::parse(&event.to_string()).unwrap();
    let body = match (spec.kind, anomaly) {
        (Kind::NotJson, _) => format!("not json, {name}"),
        (_, Anomaly::InNotification) => {
            json!({ "Type": "Notification", "TopicArn": "arn:aws:sns:::t", "Message": event.to_string() }).to_string()
        }
        _ => event.to_string(),
    };
    QueuedMessage {
        id: format!("m{number}"),
        kind: spec.kind,
        anomaly,
        name,
        account,
        group: format!("g{}", spec.group),
        body,
        inbox_key: format!("prop#{}", envelope.key()),
        content_hash: envelope.content_hash(),
        receive_count: 0,
        place: Place::Queue,
        was_dead: false,
    }
}

fn content(kind: Kind, name: &str, account: Option<&String>) -> (&'static str, Value) {
    let entity = || account.map_or(name, String::as_str).to_owned();
    match kind {
        Kind::Upsert(version) => ("Moved", json!(Moved { account: entity(), version: version.into() })),
        Kind::Next(sequence) => ("Counted", json!(Counted { account: entity(), sequence: sequence.into() })),
        Kind::Unhandled => ("Other", json!({ "name": name })),
        Kind::BadData => ("Task", json!({ "name": name, "kind": 7 })),
        _ => {
            let (name, account, panics) = (name.to_owned(), account.cloned(), kind == Kind::PanicsInData);
            ("Task", json!(Task { name, kind, account, panics }))
        }
    }
}
