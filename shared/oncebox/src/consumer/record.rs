use std::borrow::Cow;
use std::time::Duration;

use jiff::Timestamp;
use serde::Deserialize;
use serde::de::MapAccess;
use serde_json::value::RawValue;

use crate::decode::SqsFields;
use crate::event::{lenient, parse_attributes};
use crate::lambda::InvocationError;
use crate::quarantine::age::FIRST_ARRIVAL;
use crate::support::json::{self, FromFields, Lenient};
use crate::telemetry::redacted_message;

const NEEDED_SOURCE: &str = "an SQS queue, to which a topic, a bucket, a rule or a pipe can send";

/// One SQS record. A field with an unexpected type counts as missing, so that it cannot fail the other records. Text that is
/// not valid Unicode fails the batch, but SQS does not accept such text.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Record<'a> {
    /// The id that Lambda needs to retry the record.
    pub(super) message_id: Option<Cow<'a, str>>,
    pub(super) receipt_handle: Option<Cow<'a, str>>,
    pub(super) body: Option<Cow<'a, str>>,
    /// The JSON of the whole record, if it has no text body.
    pub(super) json: &'a str,
    /// Unparsed JSON, because only decoders and quarantine need it.
    pub(super) message_attributes: &'a str,
    pub(super) attributes: SystemAttributes<'a>,
    event_source: Option<Cow<'a, str>>,
    pub(super) queue_arn: Option<Cow<'a, str>>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct SystemAttributes<'a> {
    /// `ApproximateReceiveCount`, or 0 if it is missing.
    receive_count: u32,
    /// `SentTimestamp`: epoch milliseconds of when the queue received the message.
    pub(super) sent_at: Option<i64>,
    /// `ApproximateFirstReceiveTimestamp`: epoch milliseconds of its first delivery.
    first_received_at: Option<i64>,
    pub(super) message_group: Option<Cow<'a, str>>,
    deduplication_id: Option<Cow<'a, str>>,
    sender_id: Option<Cow<'a, str>>,
}

impl<'de: 'a, 'a> FromFields<'de> for Record<'a> {
    fn read_field<A: MapAccess<'de>>(&mut self, name: &str, fields: &mut A) -> Result<bool, A::Error> {
        match name {
            "messageId" => self.message_id = json::next_text(fields)?.filter(|id| !id.is_empty()),
            "receiptHandle" => self.receipt_handle = json::next_text(fields)?.filter(|id| !id.is_empty()),
            "body" => self.body = json::next_text(fields)?,
            "messageAttributes" => self.message_attributes = fields.next_value::<&RawValue>()?.get(),
            "eventSource" | "EventSource" => self.event_source = json::next_text(fields)?,
            "attributes" => Lenient(self.attributes) = fields.next_value()?,
            "eventSourceARN" => self.queue_arn = json::next_text(fields)?.filter(|arn| !arn.is_empty()),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// In a dry run, a body can stand for its record.
    fn from_text(body: Cow<'de, str>) -> Self {
        Self { body: Some(body), ..Self::default() }
    }
}

impl<'de: 'a, 'a> FromFields<'de> for SystemAttributes<'a> {
    fn read_field<A: MapAccess<'de>>(&mut self, name: &str, fields: &mut A) -> Result<bool, A::Error> {
        match name {
            "ApproximateReceiveCount" => self.receive_count = read_count(fields.next_value()?),
            "SentTimestamp" => self.sent_at = read_millis(fields.next_value()?),
            "ApproximateFirstReceiveTimestamp" => self.first_received_at = read_millis(fields.next_value()?),
            "MessageDeduplicationId" => self.deduplication_id = json::next_text(fields)?,
            "SenderId" => self.sender_id = json::next_text(fields)?,
            "MessageGroupId" => self.message_group = json::next_text(fields)?.filter(|id| !id.is_empty()),
            _ => return Ok(false),
        }
        Ok(true)
    }
}

impl Record<'_> {
    /// Returns how often the queue has delivered the message, from 1.
    pub(super) fn receive_count(&self) -> u32 {
        self.attributes.receive_count.max(1)
    }

    /// Returns how long ago the queue delivered the message first, or zero if that is unknown.
    pub(super) fn retried_for(&self, now: Timestamp) -> Duration {
        since(self.attributes.first_received_at, now)
    }

    /// Returns how long the message has been in the queue, or zero if that is unknown.
    pub(super) fn queued_for(&self, now: Timestamp) -> Duration {
        since(self.attributes.sent_at, now)
    }

    /// Returns how long the message waited for its first delivery, by the queue's own clock, or zero if that is unknown.
    pub(super) fn first_wait(&self) -> Duration {
        let times = self.attributes.first_received_at.zip(self.attributes.sent_at);
        let millis = times.and_then(|(received, sent)| u64::try_from(received.saturating_sub(sent)).ok());
        Duration::from_millis(millis.unwrap_or_default())
    }

    /// Returns when the message first arrived, if a redrive says so.
    pub(super) fn first_arrival(&self) -> Option<Timestamp> {
        let attributes =
            self.message_attributes.contains(FIRST_ARRIVAL).then(|| parse_attributes(self.message_attributes))?;
        lenient::time(&attributes.get(FIRST_ARRIVAL)?.value)
    }

    /// Returns what decoders can name with `decode::sqs`.
    pub(super) fn sqs_fields(&self) -> SqsFields {
        let SystemAttributes { message_group, deduplication_id, sender_id, sent_at, .. } = &self.attributes;
        let text = |value: &Option<Cow<'_, str>>| value.as_deref().map(str::to_owned);
        [text(message_group), text(deduplication_id), text(sender_id), sent_at.map(|millis| millis.to_string())]
    }

    /// Returns the group whose order must be kept, or `None` on a standard queue, where message groups (fair queues)
    /// have no order. Records of a FIFO queue without a group are one group.
    pub(super) fn fifo_group(&self) -> Option<&str> {
        let is_fifo = self.queue_arn.as_ref().is_some_and(|arn| arn.ends_with(".fifo"));
        is_fifo.then(|| self.attributes.message_group.as_deref().unwrap_or_default())
    }
}

/// Parses the event of an invocation, which must be an object with the list `Records`.
pub(super) fn parse_batch(event: &str) -> Result<Vec<Record<'_>>, InvocationError> {
    let mut records: Vec<Record<'_>> = list(event)?.into_iter().map(|Lenient(record)| record).collect();
    if records.iter().all(|record| record.message_id.is_none())
        && let Some(found) =
            records.iter().filter_map(|record| record.event_source.as_deref()).find(|source| *source != "aws:sqs")
    {
        return Err(InvocationError::WrongSource { found: found.to_owned(), needed: NEEDED_SOURCE });
    }
    if records.iter().any(|record| record.body.is_none()) {
        for (record, json) in records.iter_mut().zip(list::<&RawValue>(event)?) {
            record.json = json.get();
        }
    }
    // All records come from one queue, so a record without its ARN must not lose its place in a FIFO group.
    if let Some(queue) = records.iter().find_map(|record| record.queue_arn.clone()) {
        for record in &mut records {
            record.queue_arn.get_or_insert_with(|| queue.clone());
        }
    }
    Ok(records)
}

fn list<'a, T: Deserialize<'a>>(event: &'a str) -> Result<Vec<T>, InvocationError> {
    #[derive(Deserialize)]
    struct Batch<T> {
        #[serde(rename = "Records")]
        records: Vec<T>,
    }
    json::object(event).map(|Batch { records }| records).map_err(|error| {
        InvocationError::NotABatch(format!("{}; this function needs {NEEDED_SOURCE}", redacted_message(&error)))
    })
}

fn read_millis(value: &RawValue) -> Option<i64> {
    json::text(value).as_deref().unwrap_or(value.get()).parse().ok()
}

fn since(millis: Option<i64>, now: Timestamp) -> Duration {
    let time = millis.and_then(|millis| Timestamp::from_millisecond(millis).ok()).unwrap_or(now);
    Duration::try_from(now.duration_since(time)).unwrap_or_default()
}

/// Reads a count that is a number or a string. A number that is too large counts as the largest one.
fn read_count(value: &RawValue) -> u32 {
    let text = json::text(value).unwrap_or(Cow::Borrowed(value.get()));
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().unwrap_or(if is_number { u32::MAX } else { 0 })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE: &str = include_str!("../../../../events/samples/sqs-order-placed.json");

    fn record(event: &str) -> Record<'_> {
        parse_batch(event).unwrap().remove(0)
    }

    #[test]
    fn a_field_of_an_unexpected_type_costs_only_that_field() {
        let usual = record(SAMPLE);
        for (field, value) in [
            ("\"AQEBsample01receipthandle==\"", "null"),
            ("\"AQEBsample01receipthandle==\"", "{\"a\": [1, true]}"),
            ("\"AQEBsample01receipthandle==\"", "-1.5"),
        ] {
            let event = SAMPLE.replace(field, value);
            assert_ne!(event, SAMPLE);
            let read = record(&event);
            assert_eq!(read.receipt_handle, None, "{value}");
            assert_eq!((&read.body, &read.message_id), (&usual.body, &usual.message_id), "{value}");
        }
        for attributes in ["null", "[1]", "7", "\"x\"", "true", "-1", "1.5"] {
            let event = format!(r#"{{"Records":[{{"messageId":"1","attributes":{attributes},"body":"b"}}]}}"#);
            let read = record(&event);
            assert_eq!((read.receive_count(), read.body.as_deref()), (1, Some("b")), "{attributes}");
        }
    }

    #[test]
    fn the_receive_count_is_a_string_or_a_number() {
        for (count, expected) in
            [("\"3\"", 3), ("3", 3), ("\"0\"", 1), ("\"99999999999\"", u32::MAX), ("\"x\"", 1), ("\"\"", 1)]
        {
            let event = format!(r#"{{"Records":[{{"attributes":{{"ApproximateReceiveCount":{count}}}}}]}}"#);
            assert_eq!(record(&event).receive_count(), expected, "{count}");
        }
    }
}
