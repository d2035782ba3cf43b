//! `oncebox trace`.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use oncebox_testing::{item, text};
use serde_json::{Value, json};

use crate::support::account::{Account, Event, topic};
use crate::support::aws::serve;
use crate::support::fake::{Call, FakeAws, page_of};
use crate::support::rows::{kept, number_of, quarantined, recent};
use crate::support::tool::Run;

/// CloudWatch Logs accepts few searches per second, and one log can belong to another team.
#[tokio::test(flavor = "multi_thread")]
async fn logs_are_read_one_after_the_other_and_an_unreadable_one_is_noted() {
    async fn logs(State([running, most]): State<[Arc<AtomicUsize>; 2]>, body: String) -> (StatusCode, &'static str) {
        most.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
        tokio::time::sleep(Duration::from_millis(20)).await;
        running.fetch_sub(1, Ordering::SeqCst);
        if body.contains("lambda/c1") {
            (StatusCode::BAD_REQUEST, r#"{"__type": "AccessDeniedException"}"#)
        } else {
            (StatusCode::OK, r#"{"events": []}"#)
        }
    }
    let aws = FakeAws::start(3, |_, _| {}).await;
    let counters: [Arc<AtomicUsize>; 2] = Default::default();
    let endpoint = serve(Router::new().fallback(logs).with_state(counters.clone())).await;
    let output = aws
        .command(&["trace", "order-1", "--json"])
        .env("AWS_ENDPOINT_URL_CLOUDWATCH_LOGS", endpoint)
        .output()
        .unwrap();
    let (status, trace) = (output.status.code().unwrap(), serde_json::from_slice::<Value>(&output.stdout).unwrap());
    assert_eq!((status, trace["notes"].as_array().unwrap().len()), (1, 1), "{trace}");
    assert!(trace["notes"][0].as_str().unwrap().contains("lambda/c1"), "{trace}");
    assert_eq!(counters[1].load(Ordering::SeqCst), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unpublished_event_without_a_log_line_of_its_own_leads_to_its_cause() {
    for (route, expected) in [("Other", r#"there is no route "Order""#), ("*", "aws logs tail /aws/lambda/sweeper")] {
        let aws = FakeAws::start(1, move |call, answer| {
            answer.output = answer.output.to_string().replace('*', route).parse().unwrap();
            if call.input["TableName"] == "outbox" && call.name != "DescribeTable" {
                let mut row = kept("Order#1", "api#placed", None);
                row.remove("published_at");
                answer.output = page_of([row]);
            }
        })
        .await;
        let told = aws.text(&["trace", "placed"]);
        assert!(told.contains(expected), "{told}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_row_that_the_sweeper_finds_is_said_to_be_retried() {
    for (days, has_pending, is_found) in [("7", true, true), ("7", false, false), ("0", false, true)] {
        let aws = FakeAws::start(1, move |call, answer| {
            let setting = |days: &str| format!(r#""OUTBOX_KEEP_DAYS":"{days}""#);
            answer.output = answer.output.to_string().replace(&setting("7"), &setting(days)).parse().unwrap();
            let is_read = call.input["TableName"] == "outbox" && call.name != "DescribeTable";
            if is_read && (has_pending || call.input["IndexName"].is_null()) {
                let mut row = kept("Order#1", "api#placed", None);
                row.insert("published_at".to_owned(), number_of(0));
                row.extend(has_pending.then(|| ("pending".to_owned(), text("Order#1"))));
                answer.output = page_of([row]);
            }
        })
        .await;
        for searched in ["placed", "Order#1"] {
            let told = aws.text(&["trace", searched]);
            let advice = ["the sweeper retries", "lacks the attribute pending"].map(|words| told.contains(words));
            assert_eq!(advice, [is_found, !is_found], "{told}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_in_a_deleted_queue_gets_no_replay_under_next() {
    let aws = FakeAws::start(2, |call, answer| {
        if call.is("Scan", "outbox") {
            answer.output = page_of([recent("Order#1", "api#placed")]);
        } else if call.input["QueueName"] == "c1" {
            answer.output = json!({});
        }
    })
    .await;
    let told = aws.text(&["trace", "placed"]);
    assert!(told.contains("oncebox replay --missing --consumer c0 --aggregate 'Order#1'"), "{told}");
    let (_, next) = told.split_once("Next:\n").unwrap();
    assert!(
        next.starts_with("  c1 is not connected: its queue c1 does not exist") && !next.contains("--consumer c1"),
        "{told}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_in_a_shared_log_group_belongs_to_the_consumer_that_it_names() {
    let aws = FakeAws::start(2, |call, answer| {
        if let Some(Value::Array(functions)) = answer.output.get_mut("Functions") {
            for (function, name) in functions.iter_mut().zip(["billing", "mail"]) {
                function["LoggingConfig"] = json!({"LogGroup": "shared"});
                function["Environment"]["Variables"]["CONSUMER_NAME"] = json!(name);
            }
        } else if call.input["logGroupName"] == "shared" {
            let line = json!({"error": "down", "spans": [{"event_id": "e-1", "consumer": "mail"}]});
            answer.output = json!({"events": [{"timestamp": 1, "message": line.to_string()}]});
        }
    })
    .await;
    assert_eq!(aws.steps("e-1"), ["producer written", "mail failed", "billing no record"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_id_is_found_among_many_sources_with_few_requests() {
    let requests = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&requests);
    let aws = FakeAws::start(50, move |call, answer| {
        counted.fetch_add(["GetItem", "BatchGetItem", "Query", "Scan"].contains(&&*call.name).into(), Ordering::SeqCst);
        let asks = |pk: &str| call.form.contains(&format!("\"{pk}\""));
        let (applied, throttled, discarded) = ("c1#c42#e-1", "c2#c42#e-1", "audit#c3#c42#e-1");
        if call.name == "BatchGetItem" && asks(applied) {
            answer.output["Responses"]["inbox"] = json!([{"pk": {"S": applied}}]);
        } else if call.name == "BatchGetItem" && asks(throttled) {
            answer.output["UnprocessedKeys"] = json!({"inbox": {"Keys": [{"pk": {"S": throttled}}]}});
        } else if call.is("GetItem", "inbox") && (asks(applied) || asks(throttled)) {
            answer.output = json!({"Item": {"processed_at": {"N": "1"}, "event_type": {"S": "Changed"}}});
        } else if call.is("Scan", "quarantine") && call.input["IndexName"].is_null() || asks(discarded) {
            let row =
                [("pk", text(discarded)), ("at", number_of(2)), ("user", text("me")), ("action", text("discard"))];
            answer.output = page_of([item(row)]);
        }
    })
    .await;
    assert_eq!(aws.steps("e-1")[1..4], ["c1 applied", "c2 applied", "c3 discarded"]);
    assert_eq!(aws.run(&["quarantine", "show", "e-1"]).status.code(), Some(2));
    assert!(requests.load(Ordering::SeqCst) < 70, "{requests:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_its_row_an_event_is_not_expected_at_a_consumer_that_ignores_it() {
    let mut account = Account::default();
    account.add_outbox("shop");
    for name in ["billing", "mail", "stock", "tenant"] {
        account.add_consumer("shop", name);
        let filter = (name == "tenant").then(|| r#"{"data": {"tenant": ["other"]}}"#.to_owned());
        account.subscribe(&format!("shop-{name}"), &topic("shop")).filter = filter;
    }
    account.handlers.extend([("shop-mail".into(), vec!["OrderPaid"]), ("shop-stock".into(), vec!["OrderPlaced"])]);
    account.quarantine("shop-billing", &Event::new("e-1", "o-1"), "shop-billing");

    let (_, told) = account.serve().await.tell("trace o-1");
    let unrecorded = Vec::from_iter(
        told.lines().filter_map(|line| Some(line.split_once("─ ")?.1)).filter(|line| line.contains("no record")),
    );
    let [stock, tenant] = unrecorded[..] else { panic!("{told}") };
    assert!(
        stock.starts_with("stock no record  no inbox row; it is not known whether api sends it such events"),
        "{told}"
    );
    assert!(tenant.starts_with("tenant no record  it may not receive this event; its type is not enough"), "{told}");
}

/// Returns a page of a log with one failure of an event of `order-1`.
fn failure(call: &Call, event_id: &str, error: &str) -> Value {
    let line = json!({"error": error, "spans": [{"event_id": event_id, "aggregate_id": "order-1"}]});
    json!({"events": [{"timestamp": call.input["endTime"], "message": line.to_string()}]})
}

#[tokio::test(flavor = "multi_thread")]
async fn the_story_of_an_entity_is_a_tree_that_follows_causes_into_other_entities() {
    let aws = FakeAws::start(2, |call, answer| {
        let invoice = kept("Invoice#7", "c0#invoiced", Some("placed"));
        if let Some(settings) = answer.output.pointer_mut("/Functions/1/Environment/Variables") {
            settings["INBOX_WINDOW_DAYS"] = json!("36500");
        } else if call.is("Scan", "outbox") {
            answer.output =
                page_of([invoice, kept("Order#order-1", "api#placed", None), kept("Order#2", "api#other", None)]);
        } else if call.is("Query", "outbox") {
            answer.output = page_of([invoice, kept("Invoice#7", "c0#unrelated", None)]);
        } else if call.is("GetItem", "inbox") && call.input["Key"]["pk"]["S"] != "c1#c0#invoiced" {
            answer.output = json!({"Item": {"processed_at": {"N": "1600000000100"}}});
        } else if call.name.contains("/invocations") {
            answer.output = json!({"dry_run": [{"verdict": "applied"}]});
        }
    })
    .await;
    let told = aws.text(&["trace", "order-1"]);
    let expected = "\
TIME (UTC)
                         Changed  placed  Order#order-1
2020-09-13 12:26:40.000  ├─ api written
2020-09-13 12:26:40.050  ├─ relay published
2020-09-13 12:26:40.100  ├─ c0 applied
                         │  └─ Changed  invoiced  Invoice#7
2020-09-13 12:26:40.000  │     ├─ c0 written
2020-09-13 12:26:40.050  │     ├─ relay published
2020-09-13 12:26:40.100  │     ├─ c0 applied
                         │     └─ c1 no record  ◀ STOPPED HERE
                         │          not applied;";
    assert!(told.starts_with(expected) && told.contains("--consumer c1 --aggregate 'Invoice#7'"), "{told}");
    assert!(!told.contains("unrelated") && !told.contains("other"), "{told}");
    assert_eq!(aws.text(&["trace", "Order#order-1"]), told);
    assert_eq!(aws.text(&["trace", " order-1\n"]), told);
    let (status, trace) = aws.json(&["trace", "order-1"]);
    assert_eq!((status, &trace["story"][0]["caused"][0]["emitted_by"]), (1, &json!("c0")));
    assert!(aws.text(&["trace", "2"]).contains("1 event, applied by every consumer."));
    assert!(aws.text(&["trace", "placed"]).contains("oncebox trace 'Order#order-1'"));
    assert_eq!(aws.json(&["trace", "placed"]).0, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entity_is_found_in_an_outbox_that_is_too_large_to_scan() {
    let aws = FakeAws::start(1, |call, answer| {
        if call.is("Scan", "outbox") && call.input["IndexName"].is_null() {
            answer.output = page_of([kept("Order#2", "api#other", None)]);
            answer.output["LastEvaluatedKey"] = json!({"pk": {"S": "more"}});
        } else if call.is("Query", "outbox") && call.form.contains("Order#order-1") {
            answer.output = page_of([kept("Order#order-1", "api#placed", None)]);
        }
    })
    .await;
    let (_, trace) = aws.json(&["trace", "order-1"]);
    assert!(trace["event_id"] == "placed" && trace["unread"].to_string().contains("too large"), "{trace}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_is_found_after_many_pages_of_a_log_and_an_endless_log_is_named() {
    for (pages, expected) in [(60, "c0 failed"), (usize::MAX, "the log /aws/lambda/c0 is too large")] {
        let aws = FakeAws::start(1, move |call, answer| {
            if call.input["logGroupName"] == "/aws/lambda/c0" {
                let page: usize = call.input["nextToken"].as_str().map_or(0, |token| token.parse().unwrap());
                answer.output = if page < pages {
                    json!({"nextToken": (page + 1).to_string()})
                } else {
                    failure(call, "e-1", "down")
                };
            }
        })
        .await;
        let told = aws.text(&["trace", "order-1"]);
        assert!(told.contains(expected) && !told.contains("Nothing was found"), "{told}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_of_another_system_appears_once_and_its_text_stays_text() {
    const ID: &str = "a'\"$(echo b)\u{1b}[2J\u{9b}";
    let aws = FakeAws::start(1, |call, answer| {
        let mut row = quarantined("c0", 1);
        row.extend(item([("owner", text("c0")), ("event_key", text(format!("/shop#{ID}"))), ("detail", text(ID))]));
        if call.is("Scan", "quarantine") || call.is("Query", "quarantine") && call.form.contains("\"c0#/shop#") {
            answer.output = page_of([row]);
        } else if call.input["logGroupName"] == "/aws/lambda/c0" {
            answer.output = failure(call, ID, ID);
        }
    })
    .await;
    assert_eq!(aws.json(&["trace", "order-1"]).1["story"].as_array().unwrap().len(), 1);
    let (told, json) = (aws.text(&["trace", "order-1"]), aws.text(&["trace", "order-1", "--json"]));
    assert!(!format!("{told}{json}").contains(['\u{1b}', '\u{9b}']), "{told:?}");
    let suggested = told.lines().find(|line| line.contains("oncebox quarantine redrive")).unwrap();
    let script = format!("oncebox() {{ printf %s \"$3\"; }}; {suggested}");
    assert_eq!(Command::new("bash").args(["-c", &script]).output().unwrap().stdout, format!("/shop#{ID}").as_bytes());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistyped_id_does_not_sound_healthy() {
    let told = FakeAws::start(1, |_, _| {}).await.text(&["trace", "01a2"]);
    assert!(told.starts_with("Nothing was found for 01a2.\nCheck the id"), "{told}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entity_without_events_can_be_older_than_the_kept_days() {
    let aws = FakeAws::start(1, |_, _| {}).await;
    for searched in ["Order#order-1", "order-1"] {
        let told = aws.text(&["trace", searched]);
        assert!(told.contains("The outbox outbox keeps events for 7 days"), "{told}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_webhook_and_the_events_that_it_caused_are_one_story() {
    let aws = FakeAws::start(1, |call, answer| {
        if let Some(settings) = answer.output.pointer_mut("/Functions/0/Environment/Variables") {
            settings["CONSUMED_SOURCES"] = json!("/paylane");
        } else if call.is("Scan", "outbox") || call.is("Query", "outbox") {
            answer.output = page_of([kept("Order#order-1", "c0#paid", Some("evt_1"))]);
        } else if call.name == "BatchGetItem" {
            answer.is_denied = true;
        } else if ["c0#/paylane#evt_1", "c0#c0#paid"].iter().any(|key| call.input["Key"]["pk"]["S"] == *key) {
            answer.output = json!({"Item": {"processed_at": {"N": "1600000000000"}}});
        }
    })
    .await;
    for searched in ["evt_1", "/paylane#evt_1", "order-1"] {
        let (status, trace) = aws.json(&["trace", searched]);
        let webhook = &trace["story"][0];
        assert!(status == 0 && webhook["event_id"].as_str().unwrap().ends_with("evt_1"), "{trace}");
        assert_eq!(webhook["caused"][0]["event_id"], "paid", "{trace}");
    }
    assert_eq!(aws.steps("evt_1"), ["producer written", "c0 applied"]);
    let detail = aws.json(&["trace", "evt_1"]).1["steps"][0]["detail"].take();
    assert_eq!(detail, "by /paylane, which is the EVENT_SOURCE of no function here");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outbox_that_keeps_nothing_names_the_switch_of_the_template() {
    let aws = FakeAws::start(1, |_, answer| {
        if let Some(settings) = answer.output.pointer_mut("/Functions/1/Environment/Variables") {
            settings["OUTBOX_KEEP_DAYS"] = json!("0");
        }
    })
    .await;
    assert!(aws.text(&["trace", "order-1"]).contains("set KeepDays"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_is_shown_for_one_consumer() {
    let aws = FakeAws::start(2, |call, answer| {
        let Some(owner) =
            ["c0", "c1"].into_iter().find(|owner| call.form.contains(&format!("\"{owner}#order-api#1\"")))
        else {
            return;
        };
        let mut row = quarantined(owner, 1);
        row.insert("owner".into(), text(owner));
        row.insert("pk".into(), text(format!("{owner}#order-api#1")));
        answer.is_denied = call.name == "BatchGetItem";
        answer.output = page_of([row]);
        answer.output["Item"] = answer.output["Items"][0].clone();
    })
    .await;
    let (_, shown) = aws.json(&["quarantine", "show", "order-api#1", "--consumer", "c1"]);
    assert_eq!(shown["messages"].as_array().unwrap().iter().map(|one| &one["consumer"]).collect::<Vec<_>>(), ["c1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fired_timer_is_followed_by_the_id_of_its_event() {
    let aws = FakeAws::start(1, |call, answer| {
        if call.is("Scan", "outbox") || call.is("Query", "outbox") {
            let mut fired = kept("Order#order-1", "c0#overdue", None);
            fired.insert("sk".into(), text("row-1"));
            let released = kept("Stock#pen", "c0#released", Some("overdue"));
            answer.output = page_of([fired, released]);
        }
    })
    .await;
    for searched in ["overdue", "row-1", "order-1"] {
        let (_, trace) = aws.json(&["trace", searched]);
        assert_eq!(trace["story"][0]["event_id"], "overdue", "{trace}");
        assert!(searched != "order-1" || trace["story"][0]["caused"][0]["event_id"] == "released", "{trace}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_typo_in_a_rule_is_named_although_no_route_has_a_filter() {
    let aws = FakeAws::start(1, |call, answer| {
        let rule = json!({"ArnEquals": {"aws:SourceArn": "arn:aws:events:us-east-1:1:rule/platform/orders"}});
        let policy = json!({"Statement": [{"Effect": "Allow", "Condition": rule}]});
        let pattern = json!({"detail-type": ["OrderCreate"]});
        answer.output = match call.name.as_str() {
            "GetQueueAttributes" => json!({"Attributes": {"Policy": policy.to_string()}}),
            "ListRuleNamesByTarget" => json!({"RuleNames": ["orders"]}),
            "DescribeRule" => json!({"Name": "orders", "State": "ENABLED", "EventPattern": pattern.to_string()}),
            "ListTargetsByRule" => json!({"Targets": [{"Id": "c0", "Arn": "arn:aws:sqs:us-east-1:1:c0"}]}),
            _ if call.input["list_handlers"] == true => {
                json!({"handlers": ["OrderCreated"], "ignored": [], "retries_others": false, "has_decoders": false})
            }
            _ => return,
        };
    })
    .await;
    let (_, trace) = aws.json(&["trace", "order-1"]);
    assert_eq!(trace["warnings"][0]["event_type"], "OrderCreate", "{trace}");
}
