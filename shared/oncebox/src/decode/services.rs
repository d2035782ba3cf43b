//! What identifies the events of AWS services on an event bus.
//!
//! EventBridge's `id` does not, because a copy in another Region gets a new one. A hash of the event does not either,
//! because some services can send the same text for two changes within one second.

use serde_json::value::RawValue;

use super::field::follow;
use crate::event::{escape_hash_sign, lenient};

const BUCKET: &str = "/detail/bucket/name";
const KEY: &str = "/detail/object/key";

/// Returns the lists of fields that tell events of this type apart. The first complete list counts.
fn identifying_fields(source: &str, event_type: &str) -> &'static [&'static [&'static str]] {
    match (source, event_type) {
        _ if event_type.ends_with(" via CloudTrail") => &[&["/detail/eventID"]],
        ("aws.s3", "Object Created" | "Object Deleted") => {
            &[&[BUCKET, KEY, "/detail/object/sequencer"], &[BUCKET, KEY, "/detail/request-id", "/time"]]
        }
        ("aws.s3", _) => &[
            &[BUCKET, KEY, "/detail/object/version-id", "/detail/request-id", "/time"],
            &[BUCKET, KEY, "/detail/request-id", "/time"],
        ],
        ("aws.ecs", "ECS Task State Change") => &[&["/detail/taskArn", "/detail/version"]],
        ("aws.ec2", "EC2 Instance State-change Notification") => &[&["/detail/instance-id", "/detail/state", "/time"]],
        ("aws.states", "Step Functions Execution Status Change") => {
            &[&["/detail/executionArn", "/detail/status", "/time"]]
        }
        ("aws.cloudwatch", "CloudWatch Alarm State Change") => &[&["/resources/0", "/detail/state/timestamp"]],
        ("aws.events" | "aws.scheduler", "Scheduled Event") => &[&["/resources/0", "/time"]],
        _ => &[],
    }
}

/// Returns an id that all copies of the event have, if the service gives one. Inbox rows depend on its form.
pub(super) fn lasting_id(source: &str, event: &RawValue) -> Option<String> {
    let text = |pointer: &&str| {
        let text = escape_hash_sign(&lenient::text(&follow(event, pointer)?)?).into_owned();
        (!text.is_empty()).then_some(text)
    };
    let event_type = text(&"/detail-type")?;
    let values = |fields: &&[&str]| fields.iter().map(text).collect::<Option<Vec<_>>>();
    let values = identifying_fields(source, &event_type).iter().find_map(values)?;
    Some(format!("{event_type}#{}", values.join("#")))
}
