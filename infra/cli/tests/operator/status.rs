//! `oncebox status`.

use oncebox_tests::Stack;
use serde_json::json;

use crate::support::fake::{FUNCTION, FakeAws};
use crate::support::site::Site;
use crate::support::tool::{Run, Tool};

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_cannot_start_is_named() {
    let stack = Stack::start(&["--env", "billing:INBOX_WINDOW_DAYS=1"]).unwrap();
    let tool = Tool::new(&stack, "status");
    let message = stack.sqs.send_message().queue_url(stack.name(["queues", "billing"]));
    let event = json!({"specversion": "1.0", "id": "1", "source": "shop", "type": "Other", "data": {}});
    message.message_body(event.to_string()).send().await.unwrap();
    stack.wait_for("the warning", async || tool.text(&["status"]).contains("billing cannot start")).await;
}

/// Only its owner can list the subscriptions of a topic.
#[tokio::test(flavor = "multi_thread")]
async fn a_topic_of_another_account_is_accepted() {
    let topic = "arn:aws:sns:us-east-1:111111111111:orders";
    let aws = FakeAws::start(1, move |call, answer| {
        answer.is_denied = call.form.contains("ListSubscriptionsByTopic") || call.input["QueueName"] == "orders";
        if let Some(relay) = answer.output.pointer_mut("/Functions/1/Environment/Variables") {
            relay["ROUTES"] = json!(json!({ "*": [topic] }).to_string());
        } else if let Some(relay) = answer.output.pointer_mut("/EventSourceMappings/1") {
            relay["DestinationConfig"] = json!({"OnFailure": {"Destination": topic}});
        } else if call.name.starts_with("/schedules") {
            answer.output = json!({"Schedules": [{"Target": {"Arn": format!("{FUNCTION}:sweeper")}}]});
        }
    })
    .await;
    assert_eq!(aws.json(&["status"]).0, 0, "{}", aws.text(&["status"]));
    let found = aws.json(&["doctor"]).1["findings"].to_string();
    assert!(found.contains("publisher-settings") && !found.contains("missing-topic"), "{found}");
}

#[tokio::test(flavor = "multi_thread")]
async fn whatever_cannot_be_read_is_named_instead_of_all_is_well() {
    for (denied, named, expected) in [
        ("nothing", "", 0),
        ("GetMetricData", "the metrics", 3),
        ("FilterLogEvents", "the log /aws/lambda/c0", 0),
        ("GetQueueAttributes", "the queue arn:aws:sqs:us-east-1:1:c0", 3),
        ("outbox", "the outbox", 3),
        ("quarantine", "the quarantine", 3),
    ] {
        let aws = FakeAws::start(1, move |call, answer| {
            answer.is_denied = call.name.ends_with(denied) || call.is("Scan", denied);
            if call.name == "GetQueueAttributes" {
                answer.output = json!({"Attributes": {"ApproximateNumberOfMessages": "1"}});
            }
        })
        .await;
        let ((status, json), told) = (aws.json(&["status"]), aws.text(&["status"]));
        assert_eq!((status, told.contains("Nothing needs a person")), (expected, named.is_empty()), "{told}");
        assert!(told.contains(named) && json["unread"].to_string().contains(named), "{told}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_cannot_be_read_fails_the_command_whatever_else_it_finds() {
    let aws = FakeAws::start(1, |call, answer| {
        answer.is_denied = call.input["TableName"] == "quarantine";
        if let Some(state) = answer.output.pointer_mut("/EventSourceMappings/0/State") {
            *state = json!("Disabled");
        }
    })
    .await;
    let (status, found) = aws.json(&["status"]);
    assert_eq!((status, &found["concerns"][0]["state"]), (3, &json!("paused")));
    assert_eq!(aws.json(&["trace", "order-1"]).0, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_was_applied_or_quarantined_since_is_not_called_retried() {
    for (oldest, state, expected) in
        [("applied", "Enabled", None), ("open", "Enabled", Some("open")), ("open", "Disabled", Some("open"))]
    {
        let aws = FakeAws::start(1, move |call, answer| {
            let line = |(at, id, quarantined): (i64, &str, bool)| {
                let line = json!({"error": "503", "event_id": id, "quarantined": quarantined});
                json!({"timestamp": at, "message": line.to_string()})
            };
            if call.name == "GetQueueAttributes" {
                answer.output = json!({"Attributes": {"ApproximateNumberOfMessages": "1"}});
            } else if call.name == "FilterLogEvents" {
                let lines = [(1, oldest, false), (2, "applied", false), (3, "bad", false), (4, "bad", true)];
                answer.output = json!({"events": lines.map(line)});
            } else if call.form.contains("c0#c0#applied") {
                answer.output = json!({"Item": {"processed_at": {"N": "5"}}});
            } else if let Some(mapping) = answer.output.pointer_mut("/EventSourceMappings/0") {
                mapping["State"] = json!(state);
            }
        })
        .await;
        let (_, found) = aws.json(&["status"]);
        assert_eq!(found["consumers"][0]["retrying"]["event_id"].as_str(), expected, "{found}");
        assert_eq!(found["concerns"].to_string().contains("retries"), expected.is_some() && state == "Enabled");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_circuit_breaker_is_a_warning_in_text_json_and_page() {
    let aws = FakeAws::start(1, |call, answer| {
        answer.cbor = call.metric("CircuitOpen", 42.0);
        if call.name == "GetQueueAttributes" {
            answer.output = json!({"Attributes": {"ApproximateNumberOfMessagesNotVisible": "7"}});
        }
    })
    .await;
    let (status, found) = aws.json(&["status"]);
    assert_eq!((status, &found["consumers"][0]["circuit_open"]), (0, &json!(42)), "{found}");
    assert_eq!(found["concerns"][0]["state"], "circuit open");
    let warning = "a circuit breaker of c0 held a call back 42 times in the last 5 minutes";
    assert!(aws.text(&["status"]).contains(warning));
    let (shown, _) = Site::open(&aws, &["ui"]).await.read_until("/live", "Throughput").await;
    assert!(shown.contains(warning) && shown.contains("circuit open"), "{shown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reported_mistake_is_named_with_its_function() {
    let aws = FakeAws::start(2, |call, answer| {
        answer.cbor = call.metric("Mistakes", 3.0);
        if call.name == "FilterLogEvents" && call.input["logGroupName"] == "/aws/lambda/c1" {
            let line = json!({"mistake": "guard-dropped", "message": "a write has no guard"});
            answer.output = json!({"events": [{"timestamp": 1, "message": line.to_string()}]});
        }
    })
    .await;
    let (status, found) = aws.json(&["status"]);
    let named = json!([{"function": "c1", "mistake": "guard-dropped", "message": "a write has no guard"}]);
    assert_eq!((status, &found["mistakes"]), (1, &named), "{found}");
    assert!(aws.text(&["status"]).contains("c1 reported the mistake guard-dropped"));
}

/// An earlier release, or another function of the namespace, has written the metric.
#[tokio::test(flavor = "multi_thread")]
async fn a_warning_of_a_function_keeps_the_exit_status_and_hides_no_mistake() {
    for (counted, expected) in [("guard-keeps-failing", 0), ("unchecked-read", 1)] {
        let aws = FakeAws::start(1, move |call, answer| {
            answer.cbor = call.metric("Mistakes", 3.0);
            if call.name == "FilterLogEvents" {
                let line = match call.input["filterPattern"].as_str() {
                    Some(r#""mistakes reported""#) => json!({"mistake": counted, "Mistakes": 3}),
                    _ => json!({"mistake": "guard-keeps-failing", "message": "an event is retried again and again"}),
                };
                answer.output = json!({"events": [{"timestamp": 1, "message": line.to_string()}]});
            }
        })
        .await;
        let (status, found) = aws.json(&["status"]);
        assert_eq!((status, &found["mistakes"][0]["mistake"]), (expected, &json!("guard-keeps-failing")), "{found}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_is_too_large_to_name_a_mistake_gives_no_answer() {
    let aws = FakeAws::start(1, |call, answer| {
        answer.cbor = call.metric("Mistakes", 3.0);
        if call.input["filterPattern"] == r#""mistake""# {
            let page: u32 = call.input["nextToken"].as_str().map_or(0, |token| token.parse().unwrap());
            answer.output = json!({"events": [], "nextToken": (page + 1).to_string()});
        }
    })
    .await;
    let (status, found) = aws.json(&["status"]);
    assert!(status == 3 && found["unread"].to_string().contains("only its first 500 pages"), "{found}");
}
