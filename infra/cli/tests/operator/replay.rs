//! `oncebox replay` and `oncebox reconcile`.

use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use aws_sdk_sqs::types::QueueAttributeName;
use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use oncebox::dynamodb::Item;
use oncebox_testing::{item, number, text};
use oncebox_tests::Stack;
use serde_json::{Value, json};

use crate::support::aws::{patient_stack, queue_name, serve};
use crate::support::fake::page_of;
use crate::support::rows::{create_account, create_stock, put_all, quarantined, recent, write, write_with};
use crate::support::tool::{Run, Tool, wait_for};

/// Returns what a replay would do, such as `["billing: 2 new"]`.
fn forecast(tool: &Tool<'_>, replay: &[&str]) -> Vec<String> {
    let (_, replayed) = tool.json(&[replay, &["--dry-run"]].concat());
    assert_eq!(replayed["published"], 0);
    let forecasts = replayed["forecasts"].as_array().unwrap().iter();
    let mut forecasts: Vec<String> = forecasts
        .map(|one| format!("{}: {} {}", one["consumer"], one["events"], one["result"]).replace('"', ""))
        .collect();
    forecasts.sort();
    forecasts
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_does_what_its_dry_run_says() {
    let stack = patient_stack(&["--parameter", "OutboxKeepDays=7"]);
    let tool = Tool::new(&stack, "replay");
    create_stock(&stack).await;
    create_account(&stack, "a-1").await;
    let start = Instant::now();
    write(&stack, "OrderPlaced", "first", "a-1").await;
    // The inbox has forgotten what happened to such an old event.
    write_with(&stack, "OrderPlaced", "old", "a-1", Some("2020-01-01T00:00:00Z")).await;
    wait_for(&tool, "first", "billing applied").await;
    wait_for(&tool, "old", "billing quarantined").await;

    // A message is lost while the consumer is paused.
    assert_eq!(tool.json(&["pause", "billing", "--dry-run"]).1["is_enabled"], true);
    assert_eq!(tool.run(&["pause", "billing"]).status.code(), Some(2), "nobody can answer the question");
    assert_eq!(tool.json(&["pause", "billing", "--yes"]).1["is_enabled"], false);
    assert!(tool.text(&["status"]).contains("billing was paused by arn:"));
    write(&stack, "OrderPlaced", "lost", "a-1").await;
    wait_for(&tool, "lost", "billing paused").await;
    stack.sqs.purge_queue().queue_url(stack.name(["queues", "billing"])).send().await.unwrap();
    assert_eq!(tool.json(&["resume", "billing", "--yes"]).1["is_enabled"], true);

    // The stock is reserved for both other orders, so their first state is no longer the newest.
    let every_consumer = ["replay", "--type", "OrderPlaced"];
    let expected = [
        "billing: 1 duplicate",
        "billing: 1 new",
        "billing: 1 too_old",
        "inventory: 1 too_old",
        "inventory: 2 duplicate",
        "order-projection: 1 duplicate",
        "order-projection: 2 stale",
    ];
    stack.wait_for(&format!("{expected:?}"), async || forecast(&tool, &every_consumer) == expected).await;
    let compared = tool.json(&["reconcile"]).1["written"].take();
    assert!(compared == 0 || start.elapsed().as_secs() >= 59, "for a minute, the events can still be on their way");
    let reconcile = ["reconcile", "--type", "OrderPlaced", "--until", "2100-01-01T00:00:00Z"];
    let (status, comparison) = tool.json(&reconcile);
    assert_eq!((status, &comparison["written"], &comparison["published"]), (1, &json!(3), &json!(3)));
    let counts = |received, applied, quarantined, missing| json!({"received": received, "applied": applied, "quarantined": quarantined, "missing": missing});
    assert_eq!(comparison["consumers"]["billing"], counts(3, 1, 1, 1));
    assert_eq!(comparison["consumers"]["order-projection"], counts(3, 3, 0, 0));

    // The subscription of billing delivers no reservations, so a replay does not send them either.
    let only_billing = ["replay", "--consumer", "billing"];
    assert_eq!(forecast(&tool, &only_billing), expected[..3]);
    let (status, replayed) = tool.json(&[&only_billing[..], &["--yes"]].concat());
    assert_eq!((status, &replayed["events"], &replayed["published"]), (0, &json!(3), &json!(3)));
    wait_for(&tool, "lost", "billing applied").await;
    assert_eq!(tool.json(&reconcile).1["consumers"]["billing"], counts(3, 2, 1, 0));
    let (_, next) = tool.json(&[&every_consumer[..], &["--dry-run"]].concat());
    let earlier = &next["earlier"][0];
    assert!(earlier["name"].as_str().unwrap().starts_with("oncebox replay --until"), "{earlier}");
    assert!(earlier["user"].as_str().unwrap().starts_with("arn:aws:"), "{earlier}");

    // A projection that has lost an item gets it back, and the others stay as they are.
    let status_of = async |order: &str| stack.item("order-status", ["order_id", order]).await;
    let before = status_of("order-first").await;
    let lost = stack.dynamo.delete_item().table_name(stack.name(["tables", "order-status"]));
    lost.key("order_id", text("order-old")).send().await.unwrap();
    let expected = ["billing: 1 too_old", "billing: 2 duplicate", "inventory: 1 too_old", "inventory: 2 duplicate"];
    let projected = ["order-projection: 1 new", "order-projection: 2 stale"];
    assert_eq!(forecast(&tool, &every_consumer), [&expected[..], &projected].concat());
    assert_eq!(tool.json(&[&every_consumer[..], &["--yes"]].concat()).1["published"], 3);
    stack.wait_for("the lost item", async || !status_of("order-old").await.is_empty()).await;
    assert_eq!(status_of("order-first").await, before);
    assert_eq!(stack.item("accounts", ["account_id", "a-1"]).await["balance_cents"], number(9_800));
}

#[tokio::test(flavor = "multi_thread")]
async fn redrive_and_replay_are_paced_and_continue_after_an_interruption() {
    const MESSAGES: usize = 150;
    let stack = Stack::start(&["--parameter", "OutboxKeepDays=7"]).unwrap();
    let tool = Tool::new(&stack, "interruption");
    // The messages stay in the queue, where they can be counted.
    for function in ["billing", "outbox-relay"] {
        stack.enable_event_sources(function, false).await.unwrap();
    }
    let rows = (0..MESSAGES).map(|number| quarantined(&queue_name(&stack), number));
    put_all(&stack.dynamo, stack.name(["tables", "quarantine"]), rows).await;
    let list = tool.json(&["quarantine", "list"]).1["list"].as_str().unwrap().to_owned();

    let visible = QueueAttributeName::ApproximateNumberOfMessages;
    let sent = async || -> usize {
        let queue = stack.sqs.get_queue_attributes().queue_url(stack.name(["queues", "billing"]));
        let found = queue.attribute_names(visible.clone()).send().await.unwrap();
        found.attributes.unwrap()[&visible].parse().unwrap()
    };
    let interrupt = async |arguments: &[&str]| -> Value {
        let (start, before) = (Instant::now(), sent().await);
        let arguments = [arguments, &["--yes", "--json", "--rate", "10"]].concat();
        let command = tool.command(&arguments).stdout(Stdio::piped()).spawn().unwrap();
        stack.wait_for("the first messages", async || sent().await > before).await;
        assert!(Command::new("kill").args(["-INT", &command.id().to_string()]).status().unwrap().success());
        let output = command.wait_with_output().unwrap();
        assert_eq!(output.status.code(), Some(130));
        let most = MESSAGES.min(8 + start.elapsed().as_millis() as usize / 100);
        assert!(sent().await - before < most, "{} messages in {:?}", sent().await - before, start.elapsed());
        serde_json::from_slice(&output.stdout).unwrap()
    };

    let redrive = ["quarantine", "redrive", &list];
    let first = interrupt(&redrive).await;
    assert_eq!(first["done"], sent().await);
    let (status, second) = tool.json(&[&redrive[..], &["--yes", "--rate", "1000"]].concat());
    assert_eq!((status, &second["skipped"]), (0, &first["done"]));
    assert_eq!(sent().await, MESSAGES);

    put_all(&stack.dynamo, stack.name(["tables", "outbox"]), (0..MESSAGES).map(earlier_order)).await;
    let first = interrupt(&["replay", "--catch-up", "--consumer", "billing"]).await;
    assert_eq!(first["published"], sent().await - MESSAGES);
    let next = first["next"].as_str().unwrap().replace("--rate 10", "--rate 1000 --yes");
    let next = Command::new("sh")
        .args(["-c", &next.replace("oncebox", env!("CARGO_BIN_EXE_oncebox"))])
        .env_clear()
        .envs(tool.command(&[]).get_envs().filter_map(|(name, value)| Some((name, value?))))
        .output()
        .unwrap();
    assert!(next.status.success(), "{next:?}");
    assert_eq!(sent().await, 2 * MESSAGES);

    // The forecast reads both pages, and then the replay only the first one.
    let dynamo = serve(Router::new().fallback(two_pages).with_state(Arc::default())).await;
    let broken = Tool { endpoint: Some(("AWS_ENDPOINT_URL_DYNAMODB", dynamo)), ..Tool::new(&stack, "interruption") };
    let failed = broken.run(&["replay", "--catch-up", "--consumer", "billing", "--yes"]);
    let error = String::from_utf8(failed.stderr).unwrap();
    assert_eq!(failed.status.code(), Some(3), "{error}");
    assert!(error.contains("after 1 event had been published") && error.contains("--after"), "{error}");
}

/// A DynamoDB with published events on each of two pages, whose fourth scan fails.
async fn two_pages(State(scans): State<Arc<AtomicUsize>>, headers: HeaderMap, body: String) -> (StatusCode, String) {
    if !headers["x-amz-target"].to_str().unwrap().ends_with(".Scan") || body.to_lowercase().contains("quarantine") {
        return (StatusCode::OK, "{}".to_owned());
    }
    // A replay holds back the last aggregate of a page, because it can continue on the next one.
    let mut page = page_of([0, 1].map(earlier_order));
    match scans.fetch_add(1, Ordering::SeqCst) {
        0 | 2 => page["LastEvaluatedKey"] = json!({"pk": {"S": "Order#1"}, "sk": {"S": "event-1"}}),
        1 => {}
        _ => return (StatusCode::BAD_REQUEST, r#"{"__type": "AccessDeniedException"}"#.to_owned()),
    }
    (StatusCode::OK, page.to_string())
}

/// Returns a published event from before the stack.
fn earlier_order(number: usize) -> Item {
    let mut row = recent(&format!("Order#{number}"), &format!("order-api#event-{number}"));
    let body = row["body"].as_s().unwrap().replace("Changed", "OrderPlaced");
    row.extend(item([("event_type", text("OrderPlaced")), ("body", text(body))]));
    row
}
