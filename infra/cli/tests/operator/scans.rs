//! How commands read whole tables: filters, segments and retries.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use aws_sdk_dynamodb::types::AttributeValue;
use jiff::Timestamp;
use oncebox::dynamodb::Item;
use oncebox_testing::{item, number, text};
use serde_json::{Value, json};

use crate::support::fake::{Answer, Call, FakeAws};
use crate::support::rows::{kept, number_of, quarantined};
use crate::support::shop::{Loss, Shop};
use crate::support::tables::Tables;
use crate::support::tool::Run;

/// Returns a time in January 2021, such as `05T12:00:00`, in epoch milliseconds.
fn january(time: &str) -> i64 {
    format!("2021-01-{time}Z").parse::<Timestamp>().unwrap().as_millisecond()
}

/// Returns the same call with another value for one parameter.
fn with(call: &Call, name: &str, value: Value) -> Call {
    let mut input = call.input.clone();
    input[name] = value;
    Call { name: call.name.clone(), input, form: call.form.clone() }
}

/// Runs a command with and without the filters of its scans, and returns its report, which must be the same.
async fn with_and_without_filters(
    script: impl Fn(&Call, &mut Answer) + Clone + Send + Sync + 'static,
    command: &[&str],
) -> Value {
    let mut runs = Vec::new();
    for has_filters in [true, false] {
        let (script, rows) = (script.clone(), Arc::new(AtomicUsize::new(0)));
        let counted = Arc::clone(&rows);
        let aws = FakeAws::start(2, move |call, answer| {
            let unfiltered = with(call, "FilterExpression", Value::Null);
            script(if has_filters { call } else { &unfiltered }, answer);
            counted.fetch_add(answer.output["Items"].as_array().map_or(0, Vec::len), Ordering::Relaxed);
        });
        let (status, mut report) = aws.await.json(command);
        // These depend on the present time.
        (report["kept_from"], report["unread"]) = Default::default();
        runs.push(((status, report), rows.load(Ordering::Relaxed)));
    }
    let [(report, rows), (expected, all_rows)] = runs.try_into().unwrap();
    assert_eq!(report, expected, "{command:?}");
    assert!(rows < all_rows, "{command:?} has filtered nothing");
    report.1
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filter_hides_no_selected_event() {
    let (tables, noon) = (Arc::new(Tables::default()), january("05T12:00:00"));
    let fraction = |millis| AttributeValue::N(format!("{millis}.5"));
    // Each event has occurred at noon, which counts if its row has no valid time.
    let times = [
        ("first", Some(number(january("05T00:00:00")))),
        ("last", Some(fraction(january("06T00:00:00") - 1))),
        ("undated", None),
        ("seconds", Some(number(noon / 1000))),
        ("micros", Some(number(noon * 1000))),
        ("text", Some(text("yesterday"))),
        (r"a\/b", Some(number(noon))),
        ("early", Some(number(january("05T00:00:00") - 1))),
        ("earlier", Some(fraction(january("04T00:00:00")))),
        ("late", Some(number(january("06T00:00:00")))),
        ("later", Some(number(january("07T00:00:00")))),
    ];
    for (place, (id, created_at)) in times.into_iter().enumerate() {
        let mut row = kept(&format!("Order#{place}"), &format!("api#row-{place}"), None);
        let body =
            format!(r#"{{"specversion":"1.0","id":"{id}","source":"api","type":"T","time":"2021-01-05T12:00:00Z"}}"#);
        row.remove("created_at");
        row.extend(created_at.map(|time| ("created_at".to_owned(), time)));
        row.extend(item([("body", text(body)), ("event_type", text(format!("Type{}", place % 2)))]));
        tables.put("outbox", row);
    }

    let script = move |call: &Call, answer: &mut Answer| tables.answer(call, answer);
    for (flag, value, events) in [
        ("--from", "2021-01-05", 7),
        ("--from", "1999-01-01", 9),
        ("--type", "Type0", 5),
        ("--event", "undated", 1),
        ("--event", "row-2", 1),
        ("--event", "a/b", 1),
    ] {
        let command = ["replay", "--dry-run", "--until", "2021-01-06", flag, value];
        let report = with_and_without_filters(script.clone(), &command).await;
        // Most are older than the inbox window.
        let held = report["held_back"][0]["events"].as_array().map_or(0, Vec::len) as u64;
        assert_eq!(report["events"].as_u64().unwrap() + held, events, "{value}: {report}");
    }
    assert_eq!(with_and_without_filters(script, &["erase", "1", "--dry-run"]).await["erased"][0]["id"], "last");
}

/// Returns inbox rows without their keys. The names of those that the two spans have lost begin with `lost`.
fn inbox_rows() -> Vec<(&'static str, Item)> {
    let processed = |time| ("processed_at", number(january(time)));
    let receipt = |time| ("oncebox_receipt", text(format!(r#"{{"at":{}000,"within":900}}"#, january(time))));
    let spaced = ("oncebox_receipt", text(format!(r#"{{"at": {}000, "within": 9}}"#, january("20T12:00:00"))));
    let mark = |time| ("oncebox_restore", number(january(time)));
    vec![
        ("old", item([processed("01T00:00:00"), receipt("01T00:00:00")])),
        ("between", item([processed("15T00:00:00"), receipt("15T00:00:00"), mark("11T00:00:00")])),
        ("new", item([processed("22T00:00:00"), receipt("22T00:00:00"), mark("21T00:00:00")])),
        ("lost-after-the-span", item([processed("25T00:00:00"), mark("11T00:00:00")])),
        ("lost-at-the-edge", item([processed("19T17:45:00"), receipt("19T17:45:00"), mark("11T00:00:00")])),
        ("lost-earlier", item([processed("10T12:00:00"), receipt("10T12:00:00")])),
        ("lost-prefixed", item([("oncebox_processed_at", number(january("20T12:00:00")))])),
        ("lost-redo", item([processed("01T00:00:00"), receipt("20T12:00:00"), mark("11T00:00:00")])),
        ("lost-with-spaces", item([processed("01T00:00:00"), spaced])),
        ("lost-without-receipt", item([processed("20T12:00:00")])),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filter_hides_no_lost_row_of_any_layout_or_span() {
    const SPANS: &str = "2021-01-10T00:00:00Z/2021-01-11T00:00:00Z,2021-01-20T00:00:00Z+-6h/2021-01-21T00:00:00Z";
    let shop = Shop::new(1);
    let put = |pk: &str, sk: &str, mut row: Item| {
        row.extend(item([("pk", text(pk)), ("sk", text(sk)), ("PK", text(pk)), ("SK", text(sk))]));
        shop.tables.put("inbox", row);
    };
    let mut expected = Vec::new();
    for (name, mut row) in inbox_rows() {
        put(&format!("c0#{name}"), "INBOX", row.clone());
        put(&format!("c1#{name}"), "INBOX#spread", row.clone());
        put(&format!("c1#item-of-the-user-{name}"), "PROFILE", row.clone());
        put(&format!("format-1-{name}"), "c0", row.clone());
        // The redo of an event has left the row of an earlier layout as it was.
        put("c1#redone", &format!("INBOX#{name}"), row.clone());
        row.insert("oncebox_response".to_owned(), text("{}"));
        put(&format!("api#{name}"), "INBOX", row);
        expected.extend(["api", "c0", "c1"].map(|writer| json!([writer, name]).to_string()));
    }
    expected.retain(|loss| loss.contains("lost"));
    expected.sort();

    let script = move |call: &Call, answer: &mut Answer| {
        shop.answer(call, answer);
        for function in answer.output.get_mut("Functions").and_then(Value::as_array_mut).into_iter().flatten() {
            for (name, value) in [("RESTORE_SPAN", SPANS), ("INBOX_PARTITION_KEY", "PK"), ("INBOX_SORT_KEY", "SK")] {
                function["Environment"]["Variables"][name] = json!(value);
            }
        }
    };
    let report = with_and_without_filters(script, &["replay", "--restore", "--dry-run"]).await;
    let losses = report["losses"].as_array().unwrap().iter();
    let mut found = Vec::from_iter(losses.map(|loss| json!([loss["writer"], loss["key"]]).to_string()));
    found.sort();
    assert_eq!(found, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_pass_over_the_inbox_serves_all_functions_of_a_restore() {
    let shop = Shop::new(10);
    shop.restore();
    let (_, report) = shop.serve().await.json(&["replay", "--restore", "--dry-run"]);
    assert_eq!(report["without_message"].as_array().unwrap().len(), 2, "{report}");
    assert_eq!(shop.tables.take_usage()["inbox"].scanned_rows, shop.tables.count("inbox"));
}

#[tokio::test(flavor = "multi_thread")]
async fn segments_read_each_row_once_whatever_is_known_about_the_size() {
    for (bytes, mode, warm, expected, cost) in [
        (Some(4_096_000_000_u64), "PAY_PER_REQUEST", Some(12_000), 4, "about 1000000 read units, and at least 2 min"),
        (Some(4_096_000_000), "PAY_PER_REQUEST", Some(50_000), 8, "at least 83 s"),
        (Some(4_096_000_000), "PROVISIONED", Some(12_000), 2, "at least 8 min"),
        (Some(0), "PAY_PER_REQUEST", None, 4, ""),
        (None, "PAY_PER_REQUEST", None, 4, ""),
    ] {
        let (shop, segments) = (Shop::new(40), Arc::new(AtomicUsize::new(0)));
        let counted = Arc::clone(&segments);
        let aws = FakeAws::start(2, move |call, answer| {
            shop.answer(&with(call, "Limit", json!(3)), answer);
            if call.name == "DescribeTable" {
                (answer.output["Table"]["TableSizeBytes"], answer.is_denied) = (json!(bytes), bytes.is_none());
                answer.output["Table"]["ProvisionedThroughput"]["ReadCapacityUnits"] = json!(4000);
                answer.output["Table"]["BillingModeSummary"]["BillingMode"] = json!(mode);
                answer.output["Table"]["WarmThroughput"]["ReadUnitsPerSecond"] = json!(warm);
            } else if call.input["Segment"].is_number() && call.input["ExclusiveStartKey"].is_null() {
                counted.fetch_add(1, Ordering::Relaxed);
            }
        });
        let output = aws.await.run(&["reconcile", "--json"]);
        assert!(output.status.success() && String::from_utf8_lossy(&output.stderr).contains(cost), "{output:?}");
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!((&report["written"], segments.load(Ordering::Relaxed)), (&json!(40), expected));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_outlasts_throttling_and_empty_pages() {
    let (shop, reads) = (Shop::new(5), AtomicUsize::new(0));
    let order = shop.plant(Loss::OfAll);
    let aws = FakeAws::start(2, move |call, answer| {
        shop.answer(&with(call, "Limit", json!(2)), answer);
        if call.is("GetItem", "outbox") || call.is("Scan", "outbox") && call.input["Segment"].is_null() {
            answer.is_throttled = reads.fetch_add(1, Ordering::Relaxed) % 4 < 3;
        }
    })
    .await;
    for key in [&[][..], &["--aggregate", &order.entity]] {
        let (status, report) = aws.json(&[&["replay", "--yes", "--event", &order.event], key].concat());
        assert_eq!((status, &report["published"]), (0, &json!(1)), "{report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_of_one_row_gets_more_attempts_than_the_sdk_would_make() {
    let (shop, reads) = (Shop::new(5), Arc::new(AtomicUsize::new(0)));
    let (order, counted) = (shop.plant(Loss::OfAll), Arc::clone(&reads));
    let aws = FakeAws::start(2, move |call, answer| {
        shop.answer(call, answer);
        answer.is_throttled = call.is("GetItem", "outbox") && counted.fetch_add(1, Ordering::Relaxed) < 6;
    });
    let (status, report) = aws.await.json(&["replay", "--yes", "--event", &order.event, "--aggregate", &order.entity]);
    assert_eq!((status, &report["published"]), (0, &json!(1)), "{report}");
    assert!(reads.load(Ordering::Relaxed) > 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_that_fails_slowly_is_read_again() {
    let (shop, scans) = (Shop::new(3), AtomicUsize::new(0));
    let order = shop.order(1);
    let aws = FakeAws::start(2, move |call, answer| {
        shop.answer(call, answer);
        if call.is("Scan", "outbox") && scans.fetch_add(1, Ordering::Relaxed) == 0 {
            (answer.is_throttled, answer.delay) = (true, Duration::from_secs(3));
        }
    });
    let (status, trace) = aws.await.json(&["trace", &order.event]);
    assert_eq!((status, &trace["unread"]), (0, &json!([])), "{trace}");
}

#[tokio::test(flavor = "multi_thread")]
async fn erase_reads_whole_bodies_without_a_request_for_each_message() {
    let (tables, mut large) =
        (Tables::default().with("quarantine", 50, |n| vec![quarantined("c0", n)]), quarantined("c0", 7));
    large.remove("body");
    large.insert("body_parts".to_owned(), number(2));
    for (sk, part) in [("hash#000", "about cust"), ("hash#001", "omer")] {
        tables.put("quarantine", item([("pk", large["pk"].clone()), ("sk", text(sk)), ("body", text(part))]));
    }
    tables.put("quarantine", large);
    let aws = FakeAws::start(1, move |call, answer| {
        tables.answer(call, answer);
        answer.is_denied = call.name == "GetItem" && call.input["Key"]["sk"]["S"] == "hash";
    });
    let (status, report) = aws.await.json(&["erase", "Customer#customer", "--dry-run"]);
    assert_eq!((status, &report["left"][0]["id"]), (1, &json!("order-api#7")), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn many_replaced_upserts_wait_in_a_file_and_still_count() {
    let shop = Shop::new(3);
    shop.restore();
    let aws = FakeAws::start(1, move |call, answer| {
        shop.answer(call, answer);
        let written = |id: usize, item: usize, role: &str, redone: Value| {
            json!({
                "position": [0, 0], "key": id.to_string(), "id": id.to_string(), "event_type": "T", "aggregate": "Order#1",
                "at": Timestamp::UNIX_EPOCH, "first_at": Timestamp::UNIX_EPOCH, "has_row": role == "lost", "is_outage": false,
                "is_committed": true, "role": role, "items": [item * 2], "redone": redone,
            })
        };
        if call.input["find_lost"].is_array() {
            let upserts = (1..1100).map(|id| written(id, id, "replaced", Value::Null));
            let by_hand = [500, 5000].map(|item| written(item * 10, item, "lost", json!({"settled": true, "by_hand": true})));
            answer.output = json!({"Ok": Value::from_iter(upserts.chain(by_hand))});
        }
    })
    .await;
    let command = ["replay", "--restore", "--dry-run"];
    let listed = &aws.json(&command).1["to_compare"];
    assert_eq!((&listed[0]["event_id"], &listed[1]), (&json!("5000"), &Value::Null), "{listed}");

    let folder = tempfile::tempdir().unwrap();
    let output = aws.command(&command).env("TMPDIR", folder.path().join("missing")).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("TMPDIR"), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_asks_all_consumers_at_the_same_time() {
    let shop = Shop::new(3);
    shop.restore();
    let aws = FakeAws::start(2, move |call, answer| {
        shop.answer(call, answer);
        answer.is_denied = call.name.ends_with("c1/invocations");
        if call.name.ends_with("c0/invocations") {
            answer.delay = Duration::from_hours(1);
        }
    });
    let output = aws.await.run(&["replay", "--restore", "--dry-run"]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("invoke the function c1"), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_in_bodies_lists_by_the_last_failure() {
    let tables = Tables::default().with("quarantine", 9, |place| {
        let mut row = quarantined("c0", place);
        row.insert("last_failed_at".into(), number_of(9 - place));
        vec![row]
    });
    let aws = FakeAws::start(1, move |call, answer| tables.answer(&with(call, "Limit", json!(2)), answer)).await;
    let (_, list) = aws.json(&["quarantine", "list", "--contains", "xxx", "--limit", "3"]);
    let times = list["messages"].as_array().unwrap().iter().map(|message| &message["last_failed_at"]);
    assert_eq!(Vec::from_iter(times), [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn little_capacity_leaves_pages_large_enough_to_order_an_aggregate() {
    let shop = Shop::new(1);
    let aws = FakeAws::start(2, move |call, answer| {
        shop.answer(call, answer);
        if call.name == "DescribeTable" {
            answer.output = json!({"Table": {"ProvisionedThroughput": {"ReadCapacityUnits": 5}}});
        }
        answer.is_denied = call.is("Scan", "outbox") && call.input["Limit"] != 200;
    });
    assert_eq!(aws.await.json(&["replay", "--consumer", "c0", "--yes"]).1["published"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_steps_of_a_replay_share_their_page() {
    let shop = Shop::new(15);
    let (_, report) = shop.serve().await.json(&["replay", "--consumer", "c0", "--rate", "5", "--yes"]);
    assert_eq!(report["published"], 15, "{report}");
    assert_eq!(shop.tables.take_usage()["outbox"].scanned_rows, 2 * 15, "the forecast and the replay");
}
