//! Decides whether the filter of a stream lets new rows and heads through. What only the row decides counts as a match.

use oncebox::operations::names::HEAD_KEY;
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

/// Returns the pattern that lets the heads of all aggregates through.
pub(super) fn heads_pattern() -> String {
    r#"{"eventName":["INSERT","MODIFY"],"dynamodb":{"Keys":{"sk":{"S":["KEY"]}}}}"#.replace("KEY", HEAD_KEY)
}

/// Returns whether one of the patterns can match the record of a new row, or there is no pattern.
pub(super) fn passes_inserts(patterns: &[String]) -> bool {
    // Lambda filters with the patterns of EventBridge.
    let insert =
        Message::new(Dialect::EventBridge, json!({"eventName": "INSERT", "eventSource": "aws:dynamodb"}), &VARYING);
    // A row can have any key, so the pattern of the heads would match too.
    patterns.is_empty() || patterns.iter().any(|pattern| !pattern.contains(HEAD_KEY) && can_match(pattern, &insert))
}

/// Returns whether the patterns can match the first and every later record of a head, which lacks the attributes of a row.
pub(super) fn passes_heads(patterns: &[String]) -> bool {
    let is_known = |path: &&str| matches!(*path, "dynamodb.Keys" | "dynamodb.NewImage");
    let attributes =
        ["pk", "rows", "region", "published_at", "expires_at"].map(|name| format!("dynamodb.NewImage.{name}"));
    let varying = VARYING.into_iter().filter(|path| !is_known(path)).chain(["dynamodb.Keys.pk"]);
    let varying = Vec::from_iter(varying.chain(attributes.iter().map(String::as_str)));
    ["INSERT", "MODIFY"].into_iter().all(|name| {
        let key = json!({"sk": {"S": HEAD_KEY}});
        let record =
            json!({"eventName": name, "eventSource": "aws:dynamodb", "dynamodb": {"Keys": key, "NewImage": key}});
        let head = Message::new(Dialect::EventBridge, record, &varying);
        patterns.is_empty() || patterns.iter().any(|pattern| can_match(pattern, &head))
    })
}

fn can_match(pattern: &str, record: &Message) -> bool {
    serde_json::from_str(pattern).ok().is_none_or(|pattern| record.matches(&pattern) != Some(false))
}
