use std::borrow::Cow;

use serde::Deserialize;
use serde::de::MapAccess;

use crate::dynamodb::store::attributes::Attributes;
use crate::lambda::InvocationError;
use crate::outbox::{Head, Row};
use crate::support::json::{self, FromFields, Lenient};
use crate::telemetry::redacted_message;

const NEEDED_SOURCE: &str = "the DynamoDB stream of the outbox table";

/// One record of the outbox table's stream.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct StreamRecord {
    /// The id that Lambda needs to retry from this record.
    pub(super) sequence_number: Option<String>,
    pub(super) change: RowChange,
}

/// The record that makes a row due.
#[derive(Debug, Clone, Copy)]
pub(super) struct Place<'a> {
    /// The position of the record in its batch.
    pub(super) record: usize,
    /// Identifies the record, for Lambda and for the order of rows.
    pub(super) sequence_number: Option<&'a str>,
    /// The index of the row, if the record is a head.
    pub(super) in_head: Option<usize>,
}

/// What a stream record says about the outbox table.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum RowChange {
    /// A row to publish.
    NewRow(Row),
    /// The order of the rows that a transaction has added for FIFO destinations.
    Head(Head),
    /// An update of a row, a removal, a published row that was restored, or a row that the relay of another Region publishes.
    Ignored,
    /// A new row that the record does not contain or that lacks an attribute. It stays in the table, where the sweeper
    /// publishes or reports it.
    Unreadable(String),
}

#[derive(Deserialize)]
struct Batch<'a> {
    #[serde(borrow, rename = "Records")]
    records: Vec<Lenient<RecordJson<'a>>>,
}

#[derive(Default)]
struct RecordJson<'a> {
    source: Option<Cow<'a, str>>,
    event_name: Option<Cow<'a, str>>,
    region: Option<Cow<'a, str>>,
    dynamodb: ChangeJson<'a>,
}

#[derive(Default)]
struct ChangeJson<'a> {
    sequence_number: Option<Cow<'a, str>>,
    new_image: Image<'a>,
}

/// The string and number attributes of an item.
#[derive(Default)]
struct Image<'a>(Vec<(String, AttributeJson<'a>)>);

/// An attribute such as `{"S": "text"}`.
#[derive(Default)]
struct AttributeJson<'a> {
    string: Option<Cow<'a, str>>,
    number: Option<Cow<'a, str>>,
}

impl<'de: 'a, 'a> FromFields<'de> for RecordJson<'a> {
    fn read_field<A: MapAccess<'de>>(&mut self, name: &str, fields: &mut A) -> Result<bool, A::Error> {
        match name {
            // SNS writes it with a capital.
            "eventSource" | "EventSource" => self.source = json::next_text(fields)?,
            "eventName" => self.event_name = json::next_text(fields)?,
            "awsRegion" => self.region = json::next_text(fields)?,
            "dynamodb" => Lenient(self.dynamodb) = fields.next_value()?,
            _ => return Ok(false),
        }
        Ok(true)
    }
}

impl<'de: 'a, 'a> FromFields<'de> for ChangeJson<'a> {
    fn read_field<A: MapAccess<'de>>(&mut self, name: &str, fields: &mut A) -> Result<bool, A::Error> {
        match name {
            "SequenceNumber" => self.sequence_number = json::next_text(fields)?.filter(|id| !id.is_empty()),
            "NewImage" => Lenient(self.new_image) = fields.next_value()?,
            _ => return Ok(false),
        }
        Ok(true)
    }
}

impl<'de: 'a, 'a> FromFields<'de> for Image<'a> {
    fn read_field<A: MapAccess<'de>>(&mut self, name: &str, fields: &mut A) -> Result<bool, A::Error> {
        let Lenient(attribute) = fields.next_value()?;
        self.0.push((name.to_owned(), attribute));
        Ok(true)
    }
}

impl<'de: 'a, 'a> FromFields<'de> for AttributeJson<'a> {
    fn read_field<A: MapAccess<'de>>(&mut self, name: &str, fields: &mut A) -> Result<bool, A::Error> {
        match name {
            "S" => self.string = json::next_text(fields)?,
            "N" => self.number = json::next_text(fields)?,
            _ => return Ok(false),
        }
        Ok(true)
    }
}

impl<'a> Image<'a> {
    fn attribute(&self, name: &str) -> Option<&AttributeJson<'a>> {
        self.0.iter().find(|(found, _)| found == name).map(|(_, attribute)| attribute)
    }
}

impl Attributes for Image<'_> {
    fn string(&self, name: &str) -> Option<Cow<'_, str>> {
        self.attribute(name)?.string.as_deref().map(Cow::Borrowed)
    }

    fn number_text(&self, name: &str) -> Option<Cow<'_, str>> {
        self.attribute(name)?.number.as_deref().map(Cow::Borrowed)
    }
}

/// Parses the event of an invocation, which must be an object with the list `Records`.
pub(super) fn parse_stream(event: &str) -> Result<Vec<StreamRecord>, InvocationError> {
    let not_a_batch = |error| format!("{}; the relay needs {NEEDED_SOURCE}", redacted_message(&error));
    let Batch { records } = json::object(event).map_err(not_a_batch).map_err(InvocationError::NotABatch)?;
    // Success would acknowledge them, and a queue would then delete its messages.
    let mut sources = records.iter().filter_map(|Lenient(record)| record.source.as_deref());
    if let Some(found) = sources.find(|source| *source != "aws:dynamodb") {
        return Err(InvocationError::WrongSource { found: found.to_owned(), needed: NEEDED_SOURCE });
    }
    Ok(records
        .into_iter()
        .map(|Lenient(record)| StreamRecord {
            change: change(&record),
            sequence_number: record.dynamodb.sequence_number.map(Cow::into_owned),
        })
        .collect())
}

fn change(record: &RecordJson<'_>) -> RowChange {
    let (name, image) = (record.event_name.as_deref(), &record.dynamodb.new_image);
    if matches!(name, Some("INSERT" | "MODIFY")) && Head::is(image) {
        let is_elsewhere =
            |head: &Head| head.region.as_deref().zip(record.region.as_deref()).is_some_and(|(its, here)| its != here);
        return match Head::read(image) {
            Ok(head) if is_elsewhere(&head) => RowChange::Ignored,
            Ok(head) => RowChange::Head(head),
            Err(name) => RowChange::Unreadable(format!("the head of an aggregate has no valid {name:?}")),
        };
    }
    if name != Some("INSERT") {
        return RowChange::Ignored;
    }
    if image.0.is_empty() {
        return RowChange::Unreadable(
            "the record has no NewImage; set the table's StreamViewType to NEW_IMAGE".to_owned(),
        );
    }
    if Row::published_at(image).is_some() {
        return RowChange::Ignored;
    }
    match Row::read(image) {
        Ok(row) if row.is_of_other_region(record.region.as_deref()) => RowChange::Ignored,
        Ok(row) => RowChange::NewRow(row),
        Err(name) => RowChange::Unreadable(format!("the row has no valid {name:?}; correct or delete it")),
    }
}
