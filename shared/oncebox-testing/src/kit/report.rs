use std::fmt;

use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::consumer::RecordResult;

use super::message::SentMessage;
use crate::memory::StreamRecord;
use crate::scripted::Call;

#[derive(Debug, Clone)]
pub(super) struct Record {
    pub(super) message: SentMessage,
    pub(super) result: RecordResult,
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SentMessage { message_id, label, receive_count, .. } = &self.message;
        write!(f, "message {message_id} ({label}), delivery {receive_count}: {}", outcome(&self.result))
    }
}

/// Describes the verdict of a message, what happens to it, and why.
pub(crate) fn outcome(result: &RecordResult) -> String {
    let quarantined = if result.quarantined { ", quarantined" } else { "" };
    let retried = if result.is_retried() { ", retried" } else { "" };
    let error = result.verdict.error().map_or_else(String::new, |error| format!(": {error}"));
    format!("{}{quarantined}{retried}{error}", result.verdict)
}

/// Prints the report if the test's own assertion fails.
pub(super) struct OnPanic(pub(super) String);

impl Drop for OnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.0);
        }
    }
}

pub(super) fn call(call: &Call) -> String {
    format!("{}: {}", call.request(), call.result.as_deref().unwrap_or("no response in time"))
}

pub(super) fn change(table: &str, record: &StreamRecord) -> String {
    let value =
        |value: &AttributeValue| value.as_s().or(value.as_n()).map_or_else(|_| format!("{value:?}"), String::clone);
    let mut keys: Vec<String> = record.keys.iter().map(|(name, key)| format!("{name} {}", value(key))).collect();
    keys.sort();
    format!("{} {table}: {}", record.change.event_name(), keys.join(", "))
}
