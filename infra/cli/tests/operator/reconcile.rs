//! `oncebox reconcile` with consumers that answer late or never.

use std::time::Duration;

use serde_json::json;

use crate::support::fake::{FakeAws, page_of};
use crate::support::rows::kept;
use crate::support::tool::Run;

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_slow_nor_a_failed_dry_run_means_not_applied() {
    let aws = FakeAws::start(2, |call, answer| {
        answer.is_denied = call.name.contains("c1/invocations");
        if call.is("Scan", "outbox") {
            answer.output = page_of([kept("Order#1", "api#placed", None)]);
        } else if call.name.contains("c0/invocations") {
            // Longer than a function waits for AWS.
            answer.delay = Duration::from_millis(5200);
            answer.output = json!({"dry_run": [{"verdict": "duplicate"}]});
        }
    })
    .await;
    let (status, found) = aws.json(&["reconcile"]);
    assert_eq!((status, &found["consumers"]["c0"]["applied"]), (3, &json!(1)), "{found}");
    assert_eq!([&found["consumers"]["c1"]["missing"], &found["consumers"]["c1"]["unknown"]], [0, 1]);
    assert!(found["unread"][0].as_str().unwrap().starts_with("c1 did not say"), "{found}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_fails_in_the_dry_run_is_unknown_and_listed_with_its_error() {
    let aws = FakeAws::start(1, |call, answer| {
        if call.is("Scan", "outbox") {
            answer.output = page_of([kept("Order#1", "api#placed", None)]);
        } else if call.name.contains("/invocations") {
            answer.output = json!({"dry_run": [{"verdict": "transient", "error": "not charged yet"}]});
        }
    })
    .await;
    let (status, found) = aws.json(&["reconcile"]);
    assert_eq!([&found["consumers"]["c0"]["missing"], &found["consumers"]["c0"]["unknown"]], [0, 1]);
    assert_eq!((status, &found["differences"][0]["state"]), (1, &json!("transient not charged yet")), "{found}");
}
