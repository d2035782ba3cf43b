//! `oncebox timers`, and timers in the other commands.

use aws_sdk_dynamodb::types::AttributeValue;
use oncebox_testing::{item, number, text};
use oncebox_tests::Stack;
use serde_json::{Value, json};

use crate::support::account::{Account, Change, DAY, Event, now};
use crate::support::aws::patient_stack;
use crate::support::fake::{FUNCTION, FakeAws, page_of};
use crate::support::rows::{create_account, put, put_all, timer};
use crate::support::site::Site;
use crate::support::tool::{Run, Tool, wait_for};

fn names(report: &Value) -> Vec<&str> {
    report["timers"].as_array().unwrap().iter().map(|timer| timer["name"].as_str().unwrap()).collect()
}

async fn waiting(stack: &Stack) -> usize {
    stack.items("timers").await.iter().filter(|row| row.contains_key("due_at")).count()
}

/// `billing` emits nothing. It quarantines the refund of an order that is refunded already.
#[tokio::test(flavor = "multi_thread")]
async fn an_operator_cancels_a_fired_timer_until_its_event_is_claimed() {
    let stack = patient_stack(&["--parameter", "OutboxKeepDays=7"]);
    let tool = Tool::new(&stack, "fired-timers");
    create_account(&stack, "a-1").await;
    for (id, is_refunded) in [("claimed", false), ("dropped", true), ("erased", true)] {
        let order = format!("order-{id}");
        let charge = [("order_id", text(&order)), ("account_id", text("a-1")), ("amount_cents", number(100))];
        let mut charge = item(charge);
        charge.insert("refunded".to_owned(), AttributeValue::Bool(is_refunded));
        put(&stack, "charges", charge).await;

        let data = json!({"order_id": order, "account_id": "a-1", "sku": "pen", "quantity": 1, "amount_cents": 100, "reason": "out_of_stock"});
        let body = json!({"specversion": "1.0", "id": id, "source": "order-api", "type": "StockRejected", "aggregatetype": "Order",
            "subject": order, "sequence": "2", "data": data});
        let mut row = timer(&format!("Order#{order}"), "refund", -1);
        row.extend(item([("sk", text("StockRejected#refund")), ("event_type", text("StockRejected"))]));
        row.extend(item([("event_id", text(id)), ("body", text(body.to_string()))]));
        put(&stack, "timers", row).await;
    }
    stack.invoke("outbox-timers", &json!({})).await.unwrap();
    wait_for(&tool, "claimed", "billing applied").await;
    wait_for(&tool, "dropped", "billing quarantined").await;
    wait_for(&tool, "erased", "billing quarantined").await;
    assert_eq!(names(&tool.json(&["timers", "list", "order-dropped"]).1), [""; 0]);

    let is_cancelled = |id| tool.json(&["quarantine", "show", id]).1["messages"][0]["is_cancelled"].clone();
    assert_eq!(is_cancelled("dropped"), false);
    for (order, is_claimed) in [("Order#order-claimed", true), ("Order#order-dropped", false)] {
        let (status, changed) = tool.json(&["timers", "cancel", order, "--yes"]);
        assert_eq!((status, &changed["is_claimed"]), (0, &json!(is_claimed)), "{changed}");
    }
    assert_eq!([is_cancelled("dropped"), is_cancelled("erased")], [true, false]);
    let site = Site::open(&tool, &["ui"]).await;
    let (page, _) = site.read_until("/message?event=dropped&consumer=billing", "</html>").await;
    assert!(page.contains("A redrive drops the event"), "{page}");

    assert_eq!(tool.json(&["quarantine", "redrive", "dropped", "--consumer", "billing", "--yes"]).1["done"], 1);
    wait_for(&tool, "dropped", "billing cancelled").await;
    assert!(tool.text(&["trace", "dropped"]).contains("its timer was cancelled or moved"));
    assert_eq!(stack.items("accounts").await[0]["balance_cents"], number(10_100));

    // No consumer has applied the event, so the erasure needs the cancel that it prints.
    let refused = String::from_utf8(tool.run(&["erase", "Order#order-erased", "--yes"]).stderr).unwrap();
    let cancel = refused.lines().find(|line| line.trim().starts_with("oncebox timers cancel")).unwrap();
    assert!(tool.paste(cancel, "--yes").status.success(), "{refused}");
    assert!(tool.run(&["erase", "Order#order-erased", "--yes"]).status.success());
    let rows = stack.items("timers").await;
    assert_eq!(Vec::from_iter(rows.iter().map(|row| &row["pk"])), [&text("#claim#claimed")]);
    let (status, report) = tool.json(&["reconcile", "--until", "2100-01-01"]);
    assert_eq!((status, &report["consumers"]["billing"]["applied"]), (0, &json!(1)), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_lists_fires_and_cancels_timers() {
    let stack = Stack::start(&["--parameter", "OutboxKeepDays=7"]).unwrap();
    let tool = Tool::new(&stack, "timers");
    for (entity, name, hours) in
        [("Order#o-1", "reminder", 30), ("Order#o-1", "unpaid", 10), ("Order#o-2", "other", 20)]
    {
        put(&stack, "timers", timer(entity, name, hours * 3600)).await;
    }
    let (status, list) = tool.json(&["timers", "list", "--limit", "2"]);
    assert_eq!((status, names(&list), &list["has_more"]), (0, vec!["unpaid", "other"], &json!(true)));
    assert_eq!(names(&tool.json(&["timers", "list", "o-1"]).1), ["unpaid", "reminder"]);
    let (status, story) = tool.json(&["trace", "o-1"]);
    assert_eq!((status, names(&story)), (0, vec!["unpaid", "reminder"]));
    assert!(tool.text(&["status"]).contains("Timers: 3 timers waiting"));
    assert!(
        !list.to_string().contains("specversion") && !tool.text(&["timers", "show", "o-1"]).contains("specversion")
    );
    assert!(tool.text(&["timers", "show", "Order#o-1", "unpaid", "--body"]).contains("specversion"));

    for (arguments, error) in [
        (&["o-1", "--yes"][..], "'Order#o-1' unpaid --type Reminded, 'Order#o-1' reminder"),
        (&["o-1", "unpaid"], "Add --yes"),
        (&["o-1", "unpaid", "--type", "Other", "--yes"], "no such timer"),
    ] {
        let refused = tool.run(&[&["timers", "cancel"], arguments].concat());
        assert!(
            refused.status.code() == Some(2) && String::from_utf8_lossy(&refused.stderr).contains(error),
            "{refused:?}"
        );
    }
    assert_eq!(tool.json(&["timers", "cancel", "o-2", "--dry-run"]).1["is_dry_run"], true);
    assert_eq!(stack.items("timers").await.len(), 3);
    assert_eq!(tool.json(&["timers", "cancel", "o-1", "reminder", "--yes"]).0, 0);
    assert_eq!(tool.json(&["timers", "fire", "o-1", "--yes"]).0, 0);
    let has_fired = async || {
        stack.invoke("outbox-timers", &json!({})).await.unwrap();
        waiting(&stack).await == 1
    };
    stack.wait_for("the timer's event", has_fired).await;
    let (_, story) = tool.json(&["trace", "Order#o-1"]);
    assert_eq!((&story["event_type"], names(&story)), (&json!("Reminded"), vec![]), "{story}");
    let actions: Vec<&Value> = story["actions"].as_array().unwrap().iter().map(|action| &action["name"]).collect();
    let expected = [("read", "unpaid"), ("cancel", "reminder"), ("fire", "unpaid")];
    assert_eq!(
        json!(actions),
        json!(expected.map(|(verb, name)| format!("timers {verb} 'Order#o-1' {name} --type Reminded")))
    );
    let states = Vec::from_iter(story["actions"].as_array().unwrap().iter().map(|action| &action["timer"]));
    assert_eq!(states, ["fired", "cancelled", "fired"]);

    // The page has shown a timer that was rescheduled since.
    let site = Site::open(&tool, &["ui", "--allow-writes"]).await;
    let cancel = site.form("/timers", "timer").await + "&verb=cancel";
    let mut rescheduled = timer("Order#o-2", "other", 7200);
    rescheduled.insert("event_id".to_owned(), text("newer"));
    put(&stack, "timers", rescheduled).await;
    let (_, refused) = site.post("/timer", &cancel, &site.origin).await;
    assert!(refused.contains("rescheduled in the meantime") && waiting(&stack).await == 1, "{refused}");
    let read_only = Site::open(&tool, &["ui"]).await;
    assert_eq!(read_only.post("/timer", "entity=o-2&event=newer&verb=cancel", &read_only.origin).await.0, 403);
    assert!(!read_only.read_until("/timers", "</html>").await.0.contains("Fire now"));

    let many = (0..230).map(|number| timer(&format!("Order#{number}"), "many", 100_000 + number));
    put_all(&stack.dynamo, stack.name(["tables", "timers"]), many).await;
    let (_, list) = tool.json(&["timers", "list", "--limit", "1000"]);
    assert_eq!((names(&list).len(), &list["has_more"]), (231, &json!(false)));
}

/// Returns the state that the story gives to a timer which an operator has fired, after `then` has changed the account.
async fn state_after_firing(searched: &str, then: fn(&mut Account)) -> Value {
    let mut account = Account::default();
    account.add_outbox("shop");
    account.add_consumer("shop", "billing");
    account.set("shop-billing", "TIMERS_TABLE", "timers");
    account.put("timers", timer("Order#o-1", "unpaid", 3600));
    let aws = account.serve().await;
    assert_eq!(aws.ask("timers fire Order#o-1 --yes").0, 0);

    aws.account().tables.remove("timers");
    then(&mut aws.account());
    let (_, story) = aws.ask(&format!("trace {searched}"));
    assert_eq!(story["actions"][0]["name"], "timers fire 'Order#o-1' unpaid --type Reminded", "{story}");
    story["actions"][0]["timer"].clone()
}

/// Adds the timer's event to the outbox, with the extension of stored format 10 if it `can_be_cancelled`.
fn keep_event(account: &mut Account, can_be_cancelled: bool) {
    let mut row = Event::new("event-unpaid", "o-1").row();
    let mut body: Value = serde_json::from_str(row["body"].as_s().unwrap()).unwrap();
    if can_be_cancelled {
        let key = ["Order#o-1", "Reminded#unpaid"];
        let fired = json!({"id": "event-unpaid", "table": ["", "", "timers"], "key": key, "expires": now()});
        body["firedtimer"] = json!(fired.to_string());
    }
    row.insert("body".to_owned(), text(body.to_string()));
    account.put("shop-outbox", row);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_story_calls_a_timer_cancelled_only_if_the_tables_prove_it() {
    let cases: [(&str, Change, Value); 8] = [
        ("o-1", |_| {}, json!("cancelled")),
        ("Order#o-1", |account| keep_event(account, true), json!("cancelled")),
        ("Order#o-1", |account| keep_event(account, false), json!("fired")),
        (
            "Order#o-1",
            |account| account.put("timers", item([("pk", text("#claim#event-unpaid")), ("sk", text("claim"))])),
            json!("fired"),
        ),
        (
            "Order#o-1",
            |account| {
                let mut later = timer("Order#o-1", "unpaid", 7200);
                later.insert("event_id".to_owned(), text("later"));
                account.put("timers", later);
            },
            json!("set_again"),
        ),
        ("Invoice#o-1", |account| account.put("timers", timer("Invoice#o-1", "other", 3600)), Value::Null),
        (
            "Order#o-1",
            |account| {
                _ = account.tables.get_mut("shop-quarantine").unwrap()[0]
                    .insert("at".to_owned(), number(now() - 91 * DAY))
            },
            Value::Null,
        ),
        (
            "Order#o-1",
            |account| {
                let format_9 = json!({"SWEEP": "timers", "TIMERS_TABLE": "timers", "OUTBOX_TABLE": "shop-outbox"});
                account.functions.insert("shop-timers".to_owned(), format_9);
            },
            Value::Null,
        ),
    ];
    for (case, (searched, then, expected)) in cases.into_iter().enumerate() {
        assert_eq!(state_after_firing(searched, then).await, expected, "case {case}");
    }
}

/// Returns a system whose only timer was due this many seconds ago, in a table that never ends if `is_large`.
async fn with_timer(late: i64, is_large: bool) -> FakeAws {
    FakeAws::start(1, move |call, answer| {
        let row = timer("Order#o-1", "unpaid", -late);
        let values = &call.input["ExpressionAttributeValues"];
        let is_asked = |value: &Value| *value == json!({"N": "0"}) || *value == json!({"S": "Order#o-1"});
        if let Some(settings) = answer.output.pointer_mut("/Functions/0/Environment/Variables") {
            settings["TIMERS_TABLE"] = json!("timers");
        } else if call.is("Scan", "timers") && is_large {
            answer.output = page_of([timer("Order#o-2", "later", 3600)]);
            answer.output["LastEvaluatedKey"] = json!({"pk": {"S": "Order#o-2"}});
        } else if call.is("Scan", "timers")
            || call.is("Query", "timers") && values.as_object().unwrap().values().any(is_asked)
        {
            answer.output = page_of([row]);
        } else if call.is("GetItem", "timers") {
            answer.output = json!({"Item": page_of([row])["Items"][0]});
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_timer_needs_a_person_also_in_a_table_that_is_too_large_to_count() {
    for (late, is_large, expected) in [(-3600, false, 0), (3600, false, 1), (3600, true, 1)] {
        let aws = with_timer(late, is_large).await;
        let (status, health) = aws.json(&["status"]);
        let figures = &health["timers"][0];
        assert_eq!(
            (status, &figures["late"], &figures["has_more"]),
            (expected, &json!(expected), &json!(is_large)),
            "{health}"
        );
        for command in [&["timers", "list"][..], &["trace", "Order#o-1"]] {
            let (status, report) = aws.json(command);
            assert_eq!((status, names(&report)), (expected, vec!["unpaid"]), "{report}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_function_that_fires_timers_is_not_taken_for_the_sweeper() {
    let aws = FakeAws::start(1, |call, answer| {
        if let Some(settings) = answer.output.pointer_mut("/Functions/2/Environment/Variables") {
            (settings["SWEEP"], settings["TIMERS_TABLE"]) = (json!("timers"), json!("timers"));
        } else if call.name.starts_with("/schedules") {
            answer.output = json!({"Schedules": [{"Target": {"Arn": format!("{FUNCTION}:sweeper")}}]});
        }
    })
    .await;
    let told = aws.text(&["doctor"]);
    let found =
        ["[sweeper]", "[timers-alarm]", "[timers-schedule]", "[timers-function]"].map(|check| told.contains(check));
    assert_eq!(found, [true, true, false, false], "{told}");
}
