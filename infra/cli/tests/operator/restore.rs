//! `docs/how-to/restore.md`, step by step, for an API and two consumers. The emulator restores a table only to the present, so
//! the test does that at the time of the backup.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use aws_sdk_dynamodb::types::PointInTimeRecoverySpecification;
use oncebox::dynamodb::Item;
use oncebox::time::{Clock, SystemClock};
use oncebox_testing::{item, number, text};
use oncebox_tests::{CLIENT, Stack, http_event};
use serde_json::{Value, json};

use crate::support::aws::{aws_config, copy_table, set_variable};
use crate::support::rows::put;
use crate::support::tool::{Run, Tool};

/// The tables that the API, billing and inventory write, with their keys and their names in the template.
const TABLES: [(&str, &str, &str); 4] = [
    ("accounts", "account_id", "AccountsTable"),
    ("charges", "order_id", "ChargesTable"),
    ("stock", "sku", "StockTable"),
    ("orders", "order_id", "OrdersTable"),
];
const CONSUMERS: [&str; 2] = ["billing", "inventory"];
/// Longer than the part of the edge that follows a backup.
const PAST_THE_EDGE: Duration = Duration::from_secs(6);

fn restored(table: &str) -> String {
    format!("{table}-restored")
}

async fn read_tables(stack: &Stack, name: impl Fn(&str) -> String) -> Vec<Vec<Item>> {
    let mut tables = Vec::new();
    for (table, key, _) in TABLES {
        let mut items = stack.dynamo.scan().table_name(name(table)).send().await.unwrap().items.unwrap();
        items.sort_by_key(|item| item[key].as_s().unwrap().clone());
        tables.push(items);
    }
    tables
}

/// Changes the template as the page says, and deploys it.
fn deploy(stack: &Stack, span: &str) {
    let mut script = Command::new("python3");
    script.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../local/deploy_restored.py"));
    script.args([stack.aws_variables()[0].1, span]);
    script.args(TABLES.map(|(table, _, resource)| format!("--table={resource}={}", restored(table))));
    script.args(["OrderApi", "Billing", "Inventory"].map(|function| format!("--function={function}Function")));
    assert!(script.status().unwrap().success());
}

/// Waits until this many orders have their mail, which is their last step.
async fn wait_for_orders(stack: &Stack, orders: usize) {
    let are_done = async || {
        let rows = stack.items("inbox").await;
        let of = |prefix: &str| rows.iter().filter(|row| row["pk"].as_s().unwrap().starts_with(prefix)).count();
        of("notification#") == orders && of("billing#") == orders
    };
    stack.wait_for("the orders", are_done).await;
}

/// Returns the events and the timers, and the requests that both providers have received.
async fn sent(stack: &Stack) -> (BTreeSet<String>, usize, Vec<usize>) {
    let events = stack.items("outbox").await.iter().map(|row| row["sk"].as_s().unwrap().clone()).collect();
    let mut requests = Vec::new();
    for provider in ["payment", "mail"] {
        let ledger = reqwest::get(format!("{}/ledger", stack.name(["providers", provider]))).await.unwrap();
        requests.push(ledger.json::<Value>().await.unwrap()["requests"].as_array().unwrap().len());
    }
    (events, stack.items("timers").await.len(), requests)
}

/// Makes it look as if the first commit of an event had stored other values.
async fn change_first_writes(stack: &Stack, consumer: &str, event: &str) {
    let is_its_row = |row: &Item| row["pk"].as_s().is_ok_and(|pk| pk.starts_with(consumer) && pk.ends_with(event));
    let mut row = stack.items("inbox").await.into_iter().find(is_its_row).unwrap();
    let mut receipt: Value = row["oncebox_receipt"].as_s().unwrap().parse().unwrap();
    // 0 is the checksum of no writes.
    receipt["wrote"] = json!(1);
    row.insert("oncebox_receipt".to_owned(), text(receipt.to_string()));
    put(stack, "inbox", row).await;
}

/// Returns the results of a report, such as `billing: 2 redo`.
fn results(report: &Value) -> BTreeSet<String> {
    let line = |one: &Value| format!("{}: {} {}", one["consumer"], one["events"], one["result"]).replace('"', "");
    report["forecasts"].as_array().unwrap().iter().map(line).collect()
}

/// Returns one field of each entry of a list.
fn column<'a>(list: &'a Value, field: &str) -> Vec<&'a str> {
    list.as_array().unwrap().iter().filter_map(|entry| entry[field].as_str()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_brings_back_the_writes_names_what_is_lost_and_repeats_nothing() {
    let before_the_stack = SystemClock.now();
    let stack = Stack::start(&["--providers", "--parameter", "OutboxKeepDays=7"]).unwrap();
    let tool = Tool::new(&stack, "restore");
    let lambda = aws_sdk_lambda::Client::new(&aws_config(&stack).await);
    let (api, old) = (stack.name(["functions", "order-api"]), |table: &str| stack.name(["tables", table]).to_owned());
    let set_span = async |function, span: &str| {
        set_variable(&lambda, stack.name(["functions", function]), "RESTORE_SPAN", span).await;
    };
    let error = |arguments: &[&str]| String::from_utf8(tool.run(arguments).stderr).unwrap();
    let owner = ("owned_by", text(format!("iam:{CLIENT}")));
    put(&stack, "accounts", item([("account_id", text("a-1")), owner, ("balance_cents", number(10_000))])).await;
    put(&stack, "stock", item([("sku", text("pen")), ("price_cents", number(500)), ("available", number(10))])).await;
    let order = json!({"account_id": "a-1", "sku": "pen", "quantity": 1, "price_cents": 500}).to_string();
    let [in_backup, lost, new] = [(); 3].map(|()| http_event("POST", "/orders", &order));
    let post = async |request: &Value| stack.request(request).await.unwrap()["statusCode"].clone();

    assert_eq!(post(&in_backup).await, 201);
    wait_for_orders(&stack, 1).await;
    // On a busy machine, that order takes so long that a backup at its end would not have it at the edge.
    let rows = stack.items("inbox").await;
    let is_restored = |row: &&Item| CONSUMERS.iter().any(|name| row["pk"].as_s().unwrap().starts_with(name));
    let last_commit = rows.iter().filter(is_restored).map(|row| row["processed_at"].as_n().unwrap().parse().unwrap());
    let from = jiff::Timestamp::from_millisecond(last_commit.max().unwrap()).unwrap();
    tokio::time::sleep(PAST_THE_EDGE).await;
    for (table, ..) in TABLES {
        copy_table(&stack, &old(table), &restored(table)).await;
    }
    assert_eq!(post(&lost).await, 201);
    wait_for_orders(&stack, 2).await;
    let (tables, backup) = (read_tables(&stack, old).await, read_tables(&stack, restored).await);
    let sent_before = sent(&stack).await;

    for consumer in CONSUMERS {
        assert_eq!(tool.json(&["pause", consumer, "--yes"]).1["is_enabled"], false);
    }
    lambda.put_function_concurrency().function_name(api).reserved_concurrent_executions(0).send().await.unwrap();
    assert!(error(&["replay", "--restore"]).contains("no consumer has the setting RESTORE_SPAN"));
    set_span("billing", &format!("{before_the_stack}/{}", SystemClock.now())).await;
    assert!(error(&["replay", "--restore"]).contains("set INBOX_TABLE to the table from before the restore"));
    let span = format!("{from}/{}", SystemClock.now());
    let assert_refused = async |flags: &[&str], problem: &str| {
        let before = stack.items("quarantine").await;
        let refused = tool.run(&[&["replay", "--restore", "--lost", "--accept-losses", "--yes"], flags].concat());
        let told = String::from_utf8(refused.stdout).unwrap();
        assert!(refused.status.code() == Some(1) && told.contains(problem), "{told}");
        assert!(read_tables(&stack, old).await == tables && read_tables(&stack, restored).await == backup);
        assert_eq!(stack.items("quarantine").await, before);
        told
    };
    // The operator forgets the names of the new tables.
    set_span("billing", &span).await;
    for flags in [&[][..], &["--consumer", "billing"]] {
        let told = assert_refused(flags, "deploy it with the names of the restored tables").await;
        let (remedy, only_if) = told.split_once("Only if").unwrap();
        assert!(!remedy.contains("--in-place") && only_if.contains("--in-place"), "{told}");
    }
    let (status, replayed) = tool.json(&["replay", "--consumer", "billing", "--yes"]);
    assert!(status == 1 && replayed["held_back"][0]["reason"] == "lost_in_restore", "{replayed}");
    assert!(replayed["conditional"][0]["command"].as_str().unwrap().starts_with("oncebox replay --restore"));
    deploy(&stack, &span);
    set_span("order-projection", &span).await;
    assert_refused(&[], "order-projection uses tables that are older than the backup").await;
    let (_, named) = tool.json(&["replay", "--restore", "--dry-run", "--event", "none"]);
    assert!(named["problems"].to_string().contains("so a redo would write twice"), "{named}");
    assert!(named["warnings"].to_string().contains("the selection has no lost event"), "{named}");
    assert_eq!(named["tables"][0]["backup_at"], from.as_millisecond());
    set_span("order-projection", "").await;

    let resumed = tool.run(&["resume", "billing", "--yes"]);
    let told = String::from_utf8(resumed.stderr).unwrap();
    assert!(resumed.status.code() == Some(2) && told.contains("First finish the redo"), "{told}");
    assert!(tool.text(&["status"]).contains("billing was paused"));
    stack.enable_event_sources("inventory", true).await.unwrap();
    let told = assert_refused(&[], "inventory is not paused").await;
    assert!(told.split_once("Only if").unwrap().1.contains("--out-of-order"), "{told}");
    let (_, allowed) = tool.json(&["replay", "--restore", "--dry-run", "--out-of-order"]);
    assert_eq!(allowed["problems"], json!([]));
    assert!(tool.paste(told[told.find("oncebox pause").unwrap()..].lines().next().unwrap(), "--yes").status.success());
    assert_eq!(tool.text(&["status"]).matches("replay --restore --dry-run").count(), 1);

    let (status, forecast) = tool.json(&["replay", "--restore", "--dry-run"]);
    let expected = ["billing: 1 edge", "billing: 1 behind", "inventory: 1 edge", "inventory: 1 behind"];
    assert_eq!((status, results(&forecast)), (1, expected.map(String::from).into()), "{forecast}");
    let key = lost["headers"]["idempotency-key"].as_str().unwrap();
    assert!(column(&forecast["losses"], "key").iter().any(|lost| lost.ends_with(key)), "{forecast}");
    let certain = forecast["losses"].as_array().unwrap().iter().filter(|loss| loss["is_at_edge"] == false);
    assert_eq!(certain.count(), 2, "the lost request and its write: {forecast}");
    let printed = tool.text(&["replay", "--restore", "--dry-run"]);
    assert!(printed.find("--accept-losses") < printed.find("add --lost or --done"), "{printed}");
    assert!(printed.contains("inventory writes stock-restored"), "{printed}");
    for part in
        ["charges-restored", "the table stock-restored has no backups", "add --lost or --done", "--accept-losses"]
    {
        assert!(printed.contains(part), "{printed}");
    }
    for (table, ..) in TABLES {
        let on = PointInTimeRecoverySpecification::builder().point_in_time_recovery_enabled(true).build().unwrap();
        let backups = stack.dynamo.update_continuous_backups().table_name(restored(table));
        backups.point_in_time_recovery_specification(on).send().await.unwrap();
    }
    let (status, held) = tool.json(&["replay", "--restore", "--yes"]);
    assert_eq!((status, &held["redone"]), (1, &json!(0)), "{held}");
    assert!(!held["warnings"].to_string().contains("-restored has no backups"), "{held}");
    let of_both = *column(&held["waiting"], "event_id").last().unwrap();
    for event in [column(&held["waiting"], "event_id")[0], of_both] {
        let trace = tool.json(&["trace", event]).1.to_string();
        assert!(trace.matches("whether it is still lost").count() >= CONSUMERS.len(), "{trace}");
    }
    let refusal = error(&["replay", "--restore", "--event", of_both, "--done", "--yes"]);
    assert!(refusal.contains("--consumer billing or --consumer inventory"), "{refusal}");
    assert_eq!(read_tables(&stack, restored).await, backup);

    // Only the API writes the orders, so the operator copies those that the command has named.
    for aggregate in column(&held["losses"], "aggregate") {
        let order = stack.item("orders", ["order_id", aggregate.strip_prefix("Order#").unwrap()]).await;
        stack.dynamo.put_item().table_name(restored("orders")).set_item(Some(order)).send().await.unwrap();
    }
    let (status, redone) = tool.json(&["replay", "--restore", "--accept-losses", "--yes"]);
    // Both orders read the stock, but they only add to the account.
    let reasons = vec!["edge", "edge", "behind"];
    assert_eq!((status, &redone["redone"], column(&redone["waiting"], "reason")), (1, &json!(1), reasons));
    let at_edge = column(&redone["waiting"], "event_id")[0];
    assert!(error(&["replay", "--restore", "--event", at_edge, "--yes"]).contains("redoes all lost events"));
    assert_eq!(redone["to_compare"], json!([]));
    change_first_writes(&stack, "inventory", of_both).await;
    let finished = tool.run(&["replay", "--restore", "--event", at_edge, "--done", "--yes"]);
    let printed = String::from_utf8_lossy(&finished.stdout);
    assert!(finished.status.success() && printed.contains("oncebox resume billing"), "{printed}");
    assert!(!printed.contains("--with-span"), "{printed}");
    assert!(printed.contains("other writes (1 event)") && printed.contains(of_both), "{printed}");
    for advice in ["if you have corrected it, keep them", "wrote nothing are not redone", "stay wrong"] {
        assert!(printed.contains(advice), "{printed}");
    }
    assert!(printed.contains("tell the clients of the lost requests"), "{printed}");
    assert!(printed.contains(&format!("if you have stopped {api}")), "{printed}");
    let again = tool.json(&["replay", "--restore", "--dry-run"]).1;
    assert_eq!(column(&again["to_compare"], "event_id"), [of_both]);
    let trace = tool.json(&["trace", of_both]).1["steps"].to_string();
    assert_eq!(trace.matches("redone after a restore").count(), CONSUMERS.len(), "{trace}");

    // The operator moves the span's end, or goes back to the same backup and forgets the new names.
    let redone = read_tables(&stack, restored).await;
    set_span("billing", &format!("{from}/{}", SystemClock.now())).await;
    let (status, refused) = tool.json(&["replay", "--restore", "--lost", "--accept-losses", "--yes"]);
    assert!(status == 1 && refused["problems"].to_string().contains("move it back"), "{refused}");
    assert_eq!(read_tables(&stack, restored).await, redone);
    set_span("billing", &span).await;

    // Copies of all events wait in the queues.
    assert_eq!(tool.json(&["replay", "--yes"]).0, 0);
    for consumer in CONSUMERS {
        let resume = printed.lines().find(|line| line.contains(&format!("oncebox resume {consumer}"))).unwrap();
        assert!(tool.paste(resume, "--yes").status.success(), "{resume}");
        stack.wait_for_empty_queue(consumer).await;
    }
    lambda.delete_function_concurrency().function_name(api).send().await.unwrap();
    assert_eq!(post(&lost).await, 410);
    assert_eq!((read_tables(&stack, restored).await, sent(&stack).await), (tables, sent_before));
    assert_eq!((post(&new).await, post(&new).await), (json!(201), json!(201)));
    assert_eq!(tool.json(&["replay", "--restore", "--dry-run"]).0, 0);
    assert_eq!(stack.items("quarantine").await.iter().filter(|row| row.contains_key("owner")).count(), 0);
}
