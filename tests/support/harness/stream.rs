use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::dynamodb::Item;
use oncebox_testing::StreamRecord;
use serde_json::{Value, json};

/// Returns a stream record as Lambda sends it, for items that have only strings and numbers.
#[must_use]
pub fn stream_record(record: &StreamRecord) -> Value {
    let mut change = json!({ "SequenceNumber": record.sequence, "Keys": stream_image(&record.keys) });
    if let (Some(item), Some(change)) = (&record.new_image, change.as_object_mut()) {
        change.insert("NewImage".to_owned(), stream_image(item));
    }
    json!({ "eventName": record.change.event_name(), "awsRegion": "eu-central-1", "dynamodb": change })
}

/// Returns an item as it is in a stream record.
#[must_use]
pub fn stream_image(item: &Item) -> Value {
    let attribute = |value: &AttributeValue| match value {
        AttributeValue::S(text) => json!({ "S": text }),
        AttributeValue::N(number) => json!({ "N": number }),
        _ => Value::Null,
    };
    item.iter().map(|(name, value)| (name.clone(), attribute(value))).collect::<serde_json::Map<_, _>>().into()
}
