//! The metrics of consumer and relay, in CloudWatch's embedded metric format.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use oncebox::relay::{PublishError, Relay};
use oncebox_testing::{MemoryPublisher, MemoryStore, PausedClock, SqsMessage, database};
use oncebox_tests::Capture;
use serde_json::{Value, json};

use crate::fixture::Does::{FailPermanently, FailTemporarily, Pay, PaySlowly};
use crate::fixture::{given, payment, payment_consumer, payments};

/// Checks the rules of the format, and returns the dimension's value and the values of each metric.
fn read(line: &Value) -> (String, BTreeMap<&str, Vec<f64>>) {
    assert!(line.to_string().len() <= 256 * 1024 && line["_aws"]["Timestamp"].is_u64());
    let [directive] = &line["_aws"]["CloudWatchMetrics"].as_array().unwrap()[..] else { panic!("{line}") };
    assert!(directive["Namespace"].is_string());
    let dimension = line[directive["Dimensions"][0][0].as_str().unwrap()].as_str().unwrap();
    assert!((1..=1024).contains(&dimension.len()) && dimension.is_ascii(), "{dimension:?}");
    let metrics = directive["Metrics"].as_array().unwrap();
    assert!(metrics.len() <= 100);
    let metrics = metrics.iter().map(|metric| {
        assert!(["Count", "Milliseconds"].contains(&metric["Unit"].as_str().unwrap()), "{metric}");
        let name = metric["Name"].as_str().unwrap();
        let values = line[name].as_array().cloned().unwrap_or_else(|| vec![line[name].clone()]);
        assert!((1..=100).contains(&values.len()), "{name}");
        (name, values.iter().map(|value| value.as_f64().unwrap()).collect())
    });
    (dimension.to_owned(), metrics.collect())
}

#[test]
fn every_verdict_is_counted_even_without_logs() {
    let (logs, _guard) = Capture::start("off");
    let applied = || payment("a", PaySlowly).id("1").age(Duration::from_millis(250));
    let in_group = |group, does| payment("b", does).group(group);
    given()
        .fifo()
        .consumer(payment_consumer)
        .when_batch([
            applied(),
            applied(),
            in_group("B", FailTemporarily),
            in_group("B", Pay),
            in_group("C", FailPermanently),
            SqsMessage::json("Other", "{}").group("D"),
            SqsMessage::body("").group("E"),
            in_group("F", Pay).age(Duration::from_secs(100 * 86_400)),
        ])
        .then_retried([2, 3]);
    let [line] = &logs.with_message("batch done")[..] else { panic!("{}", logs.text()) };
    let (dimension, mut metrics) = read(line);
    assert_eq!(dimension, "payments");
    assert_eq!(metrics.remove("Receives").unwrap(), [1.0; 8]);
    assert_eq!(metrics.remove("HandlerTime").unwrap(), [100.0, 100.0]);
    assert_eq!(metrics.remove("EventToCommitTime").unwrap(), [350.0]);
    // A verdict that did not occur has no metric.
    let counts: Vec<_> = metrics.into_iter().map(|(name, values)| (name, values[0])).collect();
    let once = ["Applied", "Duplicate", "HeldBack", "Malformed", "Permanent", "TooOld", "Transient", "Unhandled"];
    let mut expected: Vec<_> =
        once.map(|name| (name, 1.0)).into_iter().chain([("BatchSize", 8.0), ("Quarantined", 3.0)]).collect();
    expected.sort_by_key(|(name, _)| *name);
    assert_eq!(counts, expected);
}

#[test]
fn a_large_batch_has_several_lines() {
    let (logs, _guard) = Capture::start("off");
    payments().when_batch((0..250).map(|_| payment("a", Pay))).then_applied();
    let lines = logs.with_message("batch done");
    let metrics: Vec<_> = lines.iter().map(|line| read(line).1).collect();
    let values = |name| -> Vec<usize> { metrics.iter().filter_map(|line| Some(line.get(name)?.len())).collect() };
    assert_eq!((values("Receives"), values("Applied")), (vec![100, 100, 50], vec![1]));
}

#[tokio::test(start_paused = true)]
async fn the_relay_counts_what_it_published() {
    const SECRET: &str = "4111-SECRET-1111";
    let (logs, _guard) = Capture::start("info");
    let publisher = MemoryPublisher::default();
    publisher.fail("e2", PublishError::Retryable("throttled".into()), 1_000);
    let destinations = ["arn:aws:sns:eu-central-1:1:t", "https://sqs.eu-central-1.amazonaws.com/1/q"];
    let routes = json!({ "Order": destinations }).to_string().parse().unwrap();
    let database = database(MemoryStore::new());
    let created_at = (database.now().as_millisecond() - 120).to_string();
    let relay = Relay::new(database, Arc::new(publisher.clone()), "outbox", routes);
    let insert = |id: u32| {
        let row = json!({"pk": {"S": "Order#o"}, "sk": {"S": format!("e{id}")}, "body": {"S": SECRET}, "route": {"S": "Order"},
            "event_type": {"S": "Charged"}, "created_at": {"N": created_at}});
        json!({"eventName": "INSERT", "dynamodb": {"SequenceNumber": id.to_string(), "NewImage": row}})
    };
    let removed = json!({"eventName": "REMOVE", "dynamodb": {"SequenceNumber": "9", "Keys": {}}});
    let event = json!({ "Records": [insert(1), insert(2), insert(3), removed] }).to_string();
    relay.handle(&event, PausedClock::start().deadline_in(600)).await.unwrap();

    let line = logs.with_message("relay done").remove(0);
    let (dimension, metrics) = read(&line);
    assert_eq!(dimension, "outbox-relay");
    for (name, expected) in [("BatchSize", 4.0), ("Ignored", 1.0), ("Published", 2.0), ("LeftToSweeper", 1.0)] {
        assert_eq!(metrics[name], [expected], "{name}");
    }
    assert!(metrics["PublishLag"].len() == 2 && metrics["PublishLag"].iter().all(|lag| *lag >= 120.0));
    let lines = logs.with_message("destination done");
    let of_destinations: Vec<_> = lines.iter().map(read).collect();
    let requests: Vec<f64> = of_destinations.iter().map(|(_, metrics)| metrics["PublishRequests"][0]).collect();
    assert_eq!(metrics["PublishRequests"], [requests.iter().sum::<f64>()]);
    let names: Vec<&str> = of_destinations.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, destinations);
    assert!(!logs.text().contains(SECRET) && !format!("{:?}", publisher.accepted()).contains(SECRET));
}
