//! An event that is too old to be recognised is not applied, and a new schema version has time to be deployed.

use std::time::Duration;

use oncebox::quarantine::Reason;
use oncebox_testing::{MemoryStore, SqsMessage};
use serde_json::{Value, json};

use crate::fixture::Does::Pay;
use crate::fixture::{RETRY_WINDOW, event_json, payment, payments};

const DAY: Duration = Duration::from_secs(86_400);

fn event_of_age(age: Duration) -> SqsMessage {
    payment("a", Pay).age(age)
}

#[test]
fn an_event_older_than_the_inbox_window_is_quarantined() {
    payments().when(event_of_age(89 * DAY)).then_applied();
    // The last one becomes too old before the invocation ends.
    for age in [90 * DAY, 900 * DAY, 90 * DAY - Duration::from_secs(5)] {
        payments().when(event_of_age(age)).then_quarantined(Reason::TooOld, "remembers only 90 days");
    }
}

/// Returns the days until the only inbox row expires.
fn days_to_expiry(memory: &MemoryStore, now: jiff::Timestamp) -> i64 {
    let expires_at: i64 = memory.items("inbox")[0]["expires_at"].as_n().unwrap().parse().unwrap();
    (expires_at - now.as_second()) / 86_400
}

#[test]
fn an_event_is_recognised_for_90_days_after_its_own_time() {
    let scenario = payments().when(event_of_age(Duration::ZERO)).then_applied();
    assert_eq!(days_to_expiry(scenario.kit().memory(), scenario.kit().database().now()), 90);

    // The clock of a producer can be ahead.
    let scenario = payments();
    let now = scenario.kit().database().now();
    let mut event: Value = serde_json::from_str(&event_json("1", "a", Pay)).unwrap();
    event["time"] = json!(now.checked_add(30 * DAY).unwrap().to_string());
    let scenario = scenario.when(SqsMessage::body(event.to_string())).then_applied();
    assert_eq!(days_to_expiry(scenario.kit().memory(), now), 120);
    scenario.wait(119 * DAY).republished().then_duplicate();
}

#[test]
fn an_unknown_schema_version_is_retried_until_its_handler_is_deployed() {
    let event = || event_of_age(DAY).schema_version(7);
    payments().when(event()).then_transient("version 7");
    payments().when(event().retried_for(RETRY_WINDOW)).then_quarantined(Reason::Exhausted, "version 7");
}
