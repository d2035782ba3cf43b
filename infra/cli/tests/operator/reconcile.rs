//! `oncebox reconcile` with consumers that answer late or never.

use std::time::Duration;

use lambda_runtime::{Context, LambdaEvent, Service};
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::effect::Effects;
use oncebox::event::Message;
use oncebox::time::{Clock, SystemClock};
use oncebox_testing::{MemoryStore, number};
use oncebox_tests::Paid;
use serde_json::value::to_raw_value;
use serde_json::{Value, json};

use crate::support::account::{Account, DAY, Event, now, time, topic};
use crate::support::fake::{FakeAws, page_of};
use crate::support::rows::{kept, recent};
use crate::support::shop::Shop;
use crate::support::tool::Run;

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_slow_nor_a_failed_dry_run_means_not_applied() {
    let aws = FakeAws::start(2, |call, answer| {
        answer.is_denied = call.name.contains("c1/invocations");
        if call.is("Scan", "outbox") {
            answer.output = page_of([recent("Order#1", "api#placed")]);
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
            answer.output = page_of([recent("Order#1", "api#placed")]);
        } else if call.name.contains("/invocations") {
            answer.output = json!({"dry_run": [{"verdict": "transient", "error": "not charged yet"}]});
        }
    })
    .await;
    let (status, found) = aws.json(&["reconcile"]);
    assert_eq!([&found["consumers"]["c0"]["missing"], &found["consumers"]["c0"]["unknown"]], [0, 1]);
    assert_eq!((status, &found["differences"][0]["state"]), (1, &json!("transient not charged yet")), "{found}");
}

/// Returns what the library answers if the deadline ends a dry run.
async fn answer_after_deadline() -> Value {
    let database = oncebox_testing::database(MemoryStore::new().table("inbox", ["pk"]));
    let never_ends = |_: Message<Paid>| std::future::pending::<Result<Effects, HandlerError>>();
    let consumer = Consumer::new("billing", database.clone()).inbox("inbox").on(never_ends).build().unwrap();
    let event = json!({"specversion": "1.0", "id": "1", "source": "api", "type": "Paid", "data": {"account": "a"}});

    let mut context = Context::default();
    context.deadline = database.now().as_millisecond().try_into().unwrap();
    let request = LambdaEvent::new(to_raw_value(&json!({"dry_run": [event.to_string()]})).unwrap(), context);
    json!(consumer.into_service().call(request).await.unwrap())["dry_run"][0].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_that_runs_out_of_time_is_repeated_in_parts_or_named_as_unread() {
    let mut late = answer_after_deadline().await;
    late["error"] = json!("in other words");
    let aws = FakeAws::start(4, move |call, answer| {
        if call.is("Scan", "outbox") {
            answer.output = page_of((0..9).map(|number| recent("Order#1", &format!("api#{number}"))));
        } else if let Some(events) = call.input["dry_run"].as_array().map(Vec::len) {
            let is = |names: [&str; 2]| names.iter().any(|name| call.name.contains(name));

            answer.output = if is(["c0", "c1"]) && events <= 2 {
                json!({"dry_run": vec![json!({"verdict": "duplicate"}); events]})
            } else if is(["c0", "c2"]) {
                json!({"errorType": "Sandbox.Timedout"})
            } else {
                json!({"dry_run": vec![&late; events]})
            };
        }
    })
    .await;
    let (status, found) = aws.json(&["reconcile"]);
    assert_eq!((status, &found["differences_total"]), (3, &json!(0)), "{found}");
    for (consumer, state) in [("c0", "applied"), ("c1", "applied"), ("c2", "unknown"), ("c3", "unknown")] {
        assert_eq!(found["consumers"][consumer][state], 9, "{found}");
    }
    for report in [found, aws.json(&["replay", "--dry-run"]).1] {
        assert_eq!(report["unread"].to_string().matches("ran out of time").count(), 2, "{report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_period_and_an_empty_selection_are_named() {
    let aws = FakeAws::start(1, |_, _| {}).await;
    let told = aws.text(&["reconcile", "--type", "Typo", "--from", "2020-12-25 06:55:17.075"]);
    for expected in ["From 2020-12-25 06:55:17.075 until", "last minute", "nothing was compared"] {
        assert!(told.contains(expected), "{told}");
    }
    assert!(!aws.text(&["reconcile", "--until", "2021-01-01"]).contains("last minute"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_of_the_last_minute_is_not_called_expired() {
    let aws = FakeAws::start(1, |call, answer| {
        if call.is("Scan", "outbox") {
            let mut row = kept("Order#1", "api#young", None);
            row.insert("created_at".into(), number(SystemClock.now().as_millisecond()));
            answer.output = page_of([row]);
        }
    })
    .await;
    for (id, cause) in [("young", "last minute"), ("other", "expired")] {
        let (status, found) = aws.json(&["reconcile", "--event", id]);
        assert!(status == 3 && found["written"] == 0 && found["unread"].to_string().contains(cause), "{found}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_aggregate_without_kept_events_is_not_confirmed_but_a_quiet_period_is() {
    let shop = Shop::new(3);
    let (aws, order) = (shop.serve().await, shop.order(1));
    for narrowing in [&[][..], &["--from", "2100-01-01"], &["--type", "OrderPlaced"]] {
        let (status, found) =
            aws.json(&[&["reconcile", "--aggregate", &order.entity.to_lowercase()], narrowing].concat());
        assert!(status == 3 && found["unread"].to_string().contains("has no kept event"), "{found}");
    }
    // No consumer handles that type, so it can be mistyped.
    for (narrowing, expected, written) in
        [(["--from", "2100-01-01"], 0, 0), (["--type", "Other"], 3, 0), (["--event", &order.event], 0, 1)]
    {
        let (status, found) = aws.json(&[&["reconcile", "--aggregate", &order.entity][..], &narrowing].concat());
        assert_eq!((status, &found["written"]), (expected, &json!(written)), "{found}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn raising_the_kept_days_does_not_make_an_earlier_period_complete() {
    let oldest = now() - 5 * DAY;
    for (lifetime, days_ago, expected) in [(7, 11, 3), (7, 6, 0), (365, 11, 0)] {
        let mut account = Account::default();
        account.add_outbox("shop");
        account.add_consumer("shop", "billing");
        account.subscribe("shop-billing", &topic("shop"));
        account.set("shop-relay", "OUTBOX_KEEP_DAYS", "365");
        for (id, written_at, days) in [("a", now() - DAY, 365), ("b", oldest, lifetime), ("c", now() - DAY, 365)] {
            let mut row = Event { written_at, ..Event::new(id, id) }.row();
            row.insert("expires_at".into(), number((written_at + days * DAY) / 1000));
            account.put("shop-outbox", row);
            account.apply("shop-billing", id, now());
        }
        let (aws, from) = (account.serve().await, time(now() - days_ago * DAY));

        let (status, comparison) = aws.ask(&format!("reconcile --from {from}"));
        let (_, replay) = aws.ask(&format!("replay --dry-run --from {from}"));
        assert_eq!((status, replay["kept_from"].is_i64()), (expected, expected == 3), "{comparison}");
        let kept = json!({
            "outbox": "shop-outbox", "keep_days": 365, "oldest_written_at": oldest, "shortest_lifetime_days": lifetime
        });
        assert_eq!([&comparison["kept"][0], &replay["kept"]], [&kept; 2]);

        for (status, told) in ["reconcile", "replay --dry-run"].map(|command| aws.tell(command)) {
            assert!(status == 0 && told.contains("for 365 days") && told.contains(&time(oldest)[..10]), "{told}");
            assert_eq!(told.contains("only for 7 days"), lifetime == 7, "{told}");
        }
    }
}
