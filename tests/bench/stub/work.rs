//! The work of an invocation, checked by the contestant's AWS calls: account changes, published messages, deleted rows.

use std::collections::{HashMap, HashSet};
use std::error::Error;
use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::Options;
use crate::http::Request;
use crate::settings::{ACCOUNTS, BOOKINGS, INBOX, OUTBOX, PENDING_CALLS};
use crate::usual::{ACCOUNT, AMOUNT, Usual};

/// The samples have no times, so that they do not age. A real SQS record has both, and a contestant must read them.
const SQS_TIMES: [(&str, &str); 2] =
    [("SentTimestamp", "1796040000121"), ("ApproximateFirstReceiveTimestamp", "1796040000132")];

/// What the invocations are made of.
pub(crate) enum Payload {
    Records(Sample),
    /// The event of a route, and how many have been sent.
    Request(String, u32),
}

impl Payload {
    pub(crate) fn read(path: &Path, options: &Options) -> Result<Self, Box<dyn Error>> {
        if let Some(event) = options.usual.map(|usual| usual.request(path)).transpose()?.flatten() {
            return Ok(Self::Request(event, 0));
        }
        let sample = Sample::read(path)?;
        let sample = if options.redelivered { sample.redelivered()? } else { sample };
        Ok(Self::Records(if options.one_item { sample.for_one_account()? } else { sample }))
    }
}

/// A record of `events/samples` from which all events are made.
pub(crate) struct Sample {
    record: String,
    /// The texts that differ from event to event.
    ids: Vec<String>,
    /// When an outbox row was written. The relay reads older rows before it publishes them.
    created_at: Option<String>,
    copies: u32,
}

impl Sample {
    pub(crate) fn read(path: &Path) -> Result<Self, Box<dyn Error>> {
        let mut record = serde_json::from_slice::<Value>(&fs::read(path)?)?["Records"][0].take();
        if let Some(Value::Object(attributes)) = record.get_mut("attributes") {
            attributes.extend(SQS_TIMES.map(|(name, millis)| (name.to_owned(), millis.into())));
        }
        let event = event(&record)?;
        let ids = [
            &event["id"],
            &event["subject"],
            &event["data"]["account_id"],
            &record["messageId"],
            &record["dynamodb"]["SequenceNumber"],
        ];
        let ids = ids.into_iter().filter_map(Value::as_str).map(str::to_owned).collect();
        let created_at = record["dynamodb"]["NewImage"]["created_at"]["N"].as_str().map(str::to_owned);
        Ok(Self { record: record.to_string(), ids, created_at, copies: 0 })
    }

    /// Makes the record a message that SQS delivers for the second time.
    pub(crate) fn redelivered(self) -> serde_json::Result<Self> {
        let mut record: Value = serde_json::from_str(&self.record)?;
        record["attributes"]["ApproximateReceiveCount"] = "2".into();
        for (time, _) in SQS_TIMES {
            record["attributes"][time] = (now() - Duration::from_secs(5)).as_millis().to_string().into();
        }
        Ok(Self { record: record.to_string(), ..self })
    }

    /// Lets all events charge the same account.
    pub(crate) fn for_one_account(mut self) -> serde_json::Result<Self> {
        let event = event(&serde_json::from_str(&self.record)?)?;
        self.ids.retain(|id| event["data"]["account_id"] != *id);
        Ok(self)
    }

    /// Returns the record with new ids: a number replaces their first 8 characters.
    fn copy(&mut self) -> String {
        self.copies += 1;
        let record = match &self.created_at {
            Some(created_at) => self.record.replace(created_at, &now().as_millis().to_string()),
            None => self.record.clone(),
        };
        self.ids.iter().fold(record, |record, id| {
            record.replace(id, &format!("{:08}{}", self.copies, id.get(8..).unwrap_or_default()))
        })
    }
}

/// Returns the first string of a map of DynamoDB's values.
fn first_text(values: &Value) -> &str {
    values
        .as_object()
        .into_iter()
        .flat_map(|all| all.values())
        .find_map(|value| value["S"].as_str())
        .unwrap_or_default()
}

fn now() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// Finds the text of the event in a record, which is its only JSON object in a string.
fn event_text(value: &Value) -> Option<&str> {
    match value {
        Value::String(text) => text.starts_with('{').then_some(text),
        Value::Array(values) => values.iter().find_map(event_text),
        Value::Object(values) => values.values().find_map(event_text),
        _ => None,
    }
}

fn event(record: &Value) -> serde_json::Result<Value> {
    serde_json::from_str(event_text(record).unwrap_or_default())
}

/// What the contestant still has to do.
#[derive(Debug, Default)]
pub(crate) struct Work {
    /// By account, the amount of each of its events, and their number.
    charges: HashMap<String, (i64, i32)>,
    /// Keys of outbox rows by the text of their event.
    messages: HashMap<String, Value>,
    /// Keys of published rows.
    rows: HashSet<Value>,
    /// Charges without a conditional write that records the event.
    unrecorded: i32,
    /// DynamoDB applies a transaction once per token. On a busy machine, a contestant can send one again.
    tokens: HashSet<String>,
    /// The answers to reads of an account and of its rows.
    stored: Option<[String; 2]>,
    repeats_request: bool,
    /// The inbox row of the request that is repeated.
    first_row: Option<Value>,
    /// `None` unless each event makes a call.
    calls: Option<Calls>,
}

/// How many calls wait for each step: to be stored, to be sent, and to be deleted.
#[derive(Debug, Default)]
struct Calls([u32; 3]);

impl Calls {
    const STORE: usize = 0;
    const SEND: usize = 1;
    const DELETE: usize = 2;

    fn take(&mut self, step: usize) -> Result<(), String> {
        self.0[step] =
            self.0[step].checked_sub(1).ok_or("it did not store, send and delete a call once, in that order")?;
        self.0.get_mut(step + 1).into_iter().for_each(|next| *next += 1);
        Ok(())
    }
}

impl Work {
    pub(crate) fn of(options: &Options) -> Self {
        let stored = options.usual.map(|usual| [usual.account(), usual.rows()]);
        let calls = matches!(options.usual, Some(Usual::Call(()))).then(Calls::default);
        Self { repeats_request: options.redelivered && stored.is_some(), stored, calls, ..Self::default() }
    }

    /// Returns the payload of the next invocation.
    pub(crate) fn invocation(&mut self, payload: &mut Payload, batch: u32) -> Result<String, Box<dyn Error>> {
        match payload {
            Payload::Records(sample) => {
                let records = (0..batch).map(|_| self.add(sample)).collect::<Result<Vec<_>, _>>()?;
                Ok(format!(r#"{{"Records":[{}]}}"#, records.join(",")))
            }
            Payload::Request(event, count) => {
                if self.first_row.is_none() {
                    *count += 1;
                    self.charges.insert(format!("account-{count}"), (AMOUNT, 1));
                }
                Ok(event.replace(ACCOUNT, &format!("account-{count}")))
            }
        }
    }

    /// Returns the record of a new event and remembers what has to be done for it.
    pub(crate) fn add(&mut self, sample: &mut Sample) -> Result<String, Box<dyn Error>> {
        let text = sample.copy();
        let record: Value = serde_json::from_str(&text)?;
        if let Some(keys) = record["dynamodb"].get("Keys") {
            self.messages.insert(event_text(&record).unwrap_or_default().to_owned(), keys.clone());
        } else {
            let data = &event(&record)?["data"];
            let account = data["account_id"].as_str().unwrap_or_default().to_owned();
            self.charges.entry(account).or_insert((data["amount_cents"].as_i64().unwrap_or_default(), 0)).1 += 1;
            self.calls.iter_mut().for_each(|calls| calls.0[Calls::STORE] += 1);
        }
        Ok(text)
    }

    /// Checks that nothing is left when the contestant responds.
    pub(crate) fn check(&self, response: &[u8]) -> Result<(), String> {
        let Self { charges, messages, rows, unrecorded, .. } = self;
        if !charges.is_empty() || !messages.is_empty() || !rows.is_empty() || *unrecorded != 0 {
            return Err(format!(
                "it responded too early: {} accounts are not charged, {unrecorded} charges are not recorded, \
                 {} rows are not published, {} published rows are not deleted",
                charges.len(),
                messages.len(),
                rows.len(),
            ));
        }
        if self.calls.as_ref().is_some_and(|calls| calls.0 != [0; 3]) {
            return Err("it responded before its calls were done".to_owned());
        }
        let response: Value = serde_json::from_slice(response).unwrap_or_default();
        let is_placed =
            response["statusCode"] == 200 && response["body"].as_str().is_some_and(|body| body.contains("lines"));
        match is_placed || response["batchItemFailures"].as_array().is_some_and(Vec::is_empty) {
            true => Ok(()),
            false => Err(format!("it reported failures: {response}")),
        }
    }

    /// Applies an AWS call and returns the response's body.
    pub(crate) fn call(&mut self, request: &Request) -> Result<String, String> {
        if let Some(calls) = self.calls.as_mut().filter(|_| request.path == "/charges") {
            return calls.take(Calls::SEND).map(|()| r#"{"status": "succeeded"}"#.to_owned());
        }
        if request.target.is_empty() {
            return self.publish(&request.body);
        }
        let body: Value = serde_json::from_slice(&request.body).map_err(|error| error.to_string())?;
        match request.target.trim_start_matches("DynamoDB_20120810.") {
            "GetItem" | "Query" if body["TableName"] == ACCOUNTS || body["TableName"] == BOOKINGS => {
                let [account, rows] =
                    self.stored.as_ref().ok_or("it read an account, which this work does not need")?;
                let (answer, key) =
                    body.get("Key").map_or((rows, &body["ExpressionAttributeValues"]), |key| (account, key));
                return Ok(answer.replace(ACCOUNT, first_text(key)));
            }
            "GetItem" if body["TableName"] == INBOX && self.first_row.is_some() => {
                return Ok(json!({ "Item": self.first_row }).to_string());
            }
            "GetItem" => {}
            "TransactGetItems" => return Ok(json!({ "Responses": [{}] }).to_string()),
            "BatchGetItem" => {
                let tables = body["RequestItems"].as_object().into_iter().flat_map(|tables| tables.keys());
                let found: HashMap<_, _> = tables.map(|table| (table, json!([]))).collect();
                return Ok(json!({ "Responses": found, "UnprocessedKeys": {} }).to_string());
            }
            "PutItem" | "UpdateItem" => self.write(&body)?,
            "TransactWriteItems" if self.first_row.is_some() => return Ok(self.cancellation(&body)),
            "TransactWriteItems" if self.is_repeated(&body) => {}
            "TransactWriteItems" => {
                let actions = body["TransactItems"].as_array().into_iter().flatten();
                for (_, write) in
                    actions.filter_map(Value::as_object).flatten().filter(|(kind, _)| *kind != "ConditionCheck")
                {
                    self.write(write)?;
                }
            }
            "BatchWriteItem" => {
                for request in body["RequestItems"][OUTBOX].as_array().into_iter().flatten() {
                    if !self.rows.remove(&request["DeleteRequest"]["Key"]) {
                        return Err(format!("it deleted a row that is not published: {request}"));
                    }
                }
            }
            "AmazonSQS.ChangeMessageVisibilityBatch" | "AmazonSQS.DeleteMessageBatch" => {
                let entries = body["Entries"].as_array().into_iter().flatten();
                let ids: Vec<Value> = entries.map(|entry| json!({ "Id": entry["Id"] })).collect();
                return Ok(json!({ "Successful": ids, "Failed": [] }).to_string());
            }
            unknown => return Err(format!("the stub does not know {unknown}")),
        }
        Ok("{}".to_owned())
    }

    /// Returns DynamoDB's answer to a transaction whose inbox row exists.
    fn cancellation(&self, transaction: &Value) -> String {
        let reason = |action: &Value| match action["Put"]["TableName"] == INBOX {
            true => json!({ "Code": "ConditionalCheckFailed", "Item": self.first_row }),
            false => json!({ "Code": "None" }),
        };
        let reasons = Value::from_iter(transaction["TransactItems"].as_array().into_iter().flatten().map(reason));
        format!(r#"{{"__type":"TransactionCanceledException","CancellationReasons":{reasons}}}"#)
    }

    fn is_repeated(&mut self, transaction: &Value) -> bool {
        transaction["ClientRequestToken"].as_str().is_some_and(|token| !self.tokens.insert(token.to_owned()))
    }

    /// Applies a put or an update: a charge, or the record that makes a second charge fail.
    fn write(&mut self, write: &Value) -> Result<(), String> {
        let condition = write["ConditionExpression"].as_str().unwrap_or_default();
        if let Some(calls) = self.calls.as_mut().filter(|_| write["TableName"] == PENDING_CALLS) {
            return calls.take(if write.get("Item").is_some() { Calls::STORE } else { Calls::DELETE });
        }
        if write["TableName"] != ACCOUNTS {
            self.unrecorded -= i32::from(write["TableName"] != BOOKINGS && condition.contains("attribute_not_exists"));
            self.first_row = write.get("Item").filter(|_| self.repeats_request).cloned();
            return Ok(());
        }
        let account = first_text(&write["Key"]);
        let Some((amount, events)) = self.charges.remove(account) else {
            return Err(format!("it charged {account:?} twice or for no event"));
        };
        // One write can have the sum of several events.
        let values = write["ExpressionAttributeValues"].as_object().into_iter().flat_map(|all| all.values());
        let mut numbers = values.filter_map(|value| value["N"].as_str()?.parse::<i64>().ok());
        let Some(charged) = numbers.find_map(|number| (1..=events).find(|count| number == -amount * i64::from(*count)))
        else {
            return Err(format!("it did not charge {amount} to {account}: {write}"));
        };
        if charged < events {
            self.charges.insert(account.to_owned(), (amount, events - charged));
        }
        self.unrecorded += charged;
        Ok(())
    }

    fn publish(&mut self, form: &[u8]) -> Result<String, String> {
        let mut accepted = String::new();
        for (name, value) in form_urlencoded::parse(form) {
            if name == "Action" && value != "PublishBatch" {
                return Err(format!("the stub does not know {value}"));
            } else if name.ends_with(".Id") {
                let _ = write!(accepted, "<member><Id>{value}</Id><MessageId>{value}</MessageId></member>");
            } else if name.ends_with(".Message") {
                let Some(row) = self.messages.remove(value.as_ref()) else {
                    return Err(format!("it published a message twice or for no row: {value}"));
                };
                self.rows.insert(row);
            }
        }
        Ok(format!(
            "<PublishBatchResponse><PublishBatchResult><Failed/><Successful>{accepted}</Successful>\
             </PublishBatchResult></PublishBatchResponse>"
        ))
    }
}
