//! Decides whether the filter of a stream lets new rows through. What only the row decides counts as a match.

use serde_json::json;

use crate::aws::pattern::{Dialect, Message};

/// The fields that the record of every new row has, with any value. It has no `OldImage` and no `userIdentity`.
const VARYING: [&str; 10] = [
    "eventID",
    "eventVersion",
    "eventSourceARN",
    "awsRegion",
    "dynamodb.Keys",
    "dynamodb.NewImage",
    "dynamodb.SequenceNumber",
    "dynamodb.SizeBytes",
    "dynamodb.StreamViewType",
    "dynamodb.ApproximateCreationDateTime",
];

/// Returns whether one of the patterns can match the record of a new row, or there is no pattern.
pub(super) fn passes_inserts(patterns: &[String]) -> bool {
    // Lambda filters with the patterns of EventBridge.
    let insert =
        Message::new(Dialect::EventBridge, json!({"eventName": "INSERT", "eventSource": "aws:dynamodb"}), &VARYING);
    let passes = |text: &String| serde_json::from_str(text).ok().is_none_or(|one| insert.matches(&one) != Some(false));
    patterns.is_empty() || patterns.iter().any(passes)
}
