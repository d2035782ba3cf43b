//! `oncebox timers`, and timers in the other commands.

use oncebox_testing::text;
use oncebox_tests::Stack;
use serde_json::{Value, json};

use crate::support::fake::{FUNCTION, FakeAws, page_of};
use crate::support::rows::{put, put_all, timer};
use crate::support::site::Site;
use crate::support::tool::{Run, Tool};

fn names(report: &Value) -> Vec<&str> {
    report["timers"].as_array().unwrap().iter().map(|timer| timer["name"].as_str().unwrap()).collect()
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
        stack.items("timers").await.len() == 1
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

    // The page has shown a timer that was rescheduled since.
    let site = Site::open(&tool, &["ui", "--allow-writes"]).await;
    let cancel = site.form("/timers", "timer").await + "&verb=cancel";
    let mut rescheduled = timer("Order#o-2", "other", 7200);
    rescheduled.insert("event_id".to_owned(), text("newer"));
    put(&stack, "timers", rescheduled).await;
    let (_, refused) = site.post("/timer", &cancel, &site.origin).await;
    assert!(refused.contains("rescheduled in the meantime") && stack.items("timers").await.len() == 1, "{refused}");
    let read_only = Site::open(&tool, &["ui"]).await;
    assert_eq!(read_only.post("/timer", "entity=o-2&event=newer&verb=cancel", &read_only.origin).await.0, 403);
    assert!(!read_only.read_until("/timers", "</html>").await.0.contains("Fire now"));

    let many = (0..230).map(|number| timer(&format!("Order#{number}"), "many", 100_000 + number));
    put_all(&stack.dynamo, stack.name(["tables", "timers"]), many).await;
    let (_, list) = tool.json(&["timers", "list", "--limit", "1000"]);
    assert_eq!((names(&list).len(), &list["has_more"]), (231, &json!(false)));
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
