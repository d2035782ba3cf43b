//! How commands ask consumers about many events: several at a time, with the result of one at a time.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use oncebox_testing::{item, text};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::support::fake::{Answer, Call, FakeAws};
use crate::support::rows::quarantined;
use crate::support::shop::{Loss, Shop};
use crate::support::tool::Run;

const RECONCILE: &[&str] = &["reconcile", "--until", "2100-01-01", "--limit", "1000"];
const FORECAST: &[&str] = &["replay", "--dry-run"];
const SEARCH: &[&str] = &["replay", "--restore", "--dry-run"];
const ORDERS: usize = 48;
/// The kept events of [`shop`] that `c0` has not applied.
const NOT_APPLIED: usize = 15;
/// The maximum of a table that has none.
const UNLIMITED: i64 = -1;
/// For how long an answer waits for invocations that a correct tool sends.
const GIVE_UP: Duration = Duration::from_secs(20);
/// For how long it waits for invocations that a correct tool does not send.
const LINGER: Duration = Duration::from_millis(200);

#[derive(Debug, Clone, Copy)]
enum Lambda {
    /// Holds this many invocations, and answers the last one first.
    Reverses(usize),
    /// Throttles each invocation beside another one.
    AdmitsOne,
    /// Holds the first invocation until it has answered this many others.
    HoldsFirst(usize),
}

#[derive(Debug, Clone, Copy, Default)]
struct Load {
    admitted: usize,
    throttled: usize,
    running: usize,
    peak: usize,
    /// How many of the held invocations are answered.
    released: usize,
    /// How many were admitted before the first was answered.
    ahead: usize,
}

impl Lambda {
    fn admit(self, load: &watch::Sender<Load>, answer: &mut Answer) {
        let mut place = 0;
        load.send_modify(|load| {
            answer.is_too_many = matches!(self, Self::AdmitsOne) && load.running > 0;
            if answer.is_too_many {
                load.throttled += 1;
            } else {
                (place, load.admitted, load.running) = (load.admitted, load.admitted + 1, load.running + 1);
                load.peak = load.peak.max(load.running);
            }
        });
        if !answer.is_too_many {
            answer.after = Some(Box::pin(self.run(load.clone(), place)));
        }
    }

    async fn run(self, load: watch::Sender<Load>, place: usize) {
        let is_held = place == 0 || matches!(self, Self::Reverses(count) if place < count);
        if is_held {
            let is_due = |load: &Load| match self {
                Self::Reverses(count) => load.admitted >= count && load.released == count - 1 - place,
                Self::AdmitsOne => load.throttled > 0,
                Self::HoldsFirst(others) => load.admitted > others,
            };
            drop(tokio::time::timeout(GIVE_UP, load.subscribe().wait_for(is_due)).await);
            if load.borrow().released == 0 {
                tokio::time::sleep(LINGER).await;
            }
        }
        load.send_modify(|load| {
            (load.running, load.released) = (load.running - 1, load.released + usize::from(is_held));
            if place == 0 {
                load.ahead = load.admitted;
            }
        });
    }
}

/// Returns a restored shop with many events that are not applied, and with messages in quarantine.
fn shop() -> Arc<Shop> {
    let shop = Shop::new(ORDERS);
    shop.restore();
    for (number, consumer) in (0..ORDERS).step_by(2).zip(["c0", "c0", "c1"].into_iter().cycle()) {
        shop.tables.delete("inbox", &item([("pk", text(format!("{consumer}#api#{}", shop.order(number).event)))]));
        shop.tables.put("quarantine", quarantined(consumer, number));
    }
    shop
}

/// Answers with small pages. A restore has lost all events at the same time, so only the order of the search sorts them.
fn script(shop: &Shop, call: &Call, answer: &mut Answer) {
    let mut input = call.input.clone();
    if call.is("Scan", "outbox") || call.is("Scan", "quarantine") {
        input["Limit"] = json!(3);
    }
    // The shop has inbox rows for two consumers, so further ones answer as the second.
    let name = (2..10).fold(call.name.clone(), |name, number| name.replace(&format!("/c{number}/"), "/c1/"));
    shop.answer(&Call { name, input, form: call.form.clone() }, answer);

    let lost = |(position, message): (usize, &Value)| {
        let id = match message.as_str() {
            Some(body) => serde_json::from_str::<Value>(body).unwrap()["id"].take(),
            None => message.get("messageId")?.clone(),
        };
        Some(json!({
            "position": [position, 0], "key": id, "id": id, "event_type": "T", "aggregate": id, "wait": "edge", "items": [],
            "at": Timestamp::UNIX_EPOCH, "first_at": Timestamp::UNIX_EPOCH, "has_row": true, "is_outage": false,
        }))
    };
    if let Some(messages) = call.input["find_lost"].as_array() {
        answer.output = json!({"Ok": Value::from_iter(messages.iter().enumerate().filter_map(lost))});
    }
}

/// Runs a command on an inbox with this maximum of read units, and returns its status and report, and the load on Lambda.
async fn run(shop: &Arc<Shop>, consumers: usize, units: i64, lambda: Lambda, command: &[&str]) -> ((i32, Value), Load) {
    let (shop, (load, seen)) = (Arc::clone(shop), watch::channel(Load::default()));
    let aws = FakeAws::start(consumers, move |call, answer| {
        script(&shop, call, answer);
        if call.is("DescribeTable", "inbox") {
            answer.output["Table"]["OnDemandThroughput"] = json!({"MaxReadRequestUnits": units});
        } else if call.name.ends_with("/invocations") {
            lambda.admit(&load, answer);
        }
    });
    let report = aws.await.json(command);
    (report, *seen.borrow())
}

/// Checks that a report does not depend on how the consumers are asked. Returns that of a system with one consumer.
async fn same_as_one_at_a_time(command: &[&str]) -> Value {
    let (shop, mut reports) = (shop(), Vec::new());
    for (consumers, at_once) in [(1, 6), (2, 6), (7, 7)] {
        let (expected, load) = run(&shop, consumers, 1000, Lambda::Reverses(consumers), command).await;
        assert_eq!(load.peak, consumers, "an inbox with little capacity leaves one invocation for each consumer");
        assert_eq!(expected.1["unread"], json!([]));

        let (report, load) = run(&shop, consumers, UNLIMITED, Lambda::Reverses(at_once), command).await;
        assert_eq!((&report, load.peak), (&expected, at_once));

        let (report, load) = run(&shop, consumers, UNLIMITED, Lambda::AdmitsOne, command).await;
        assert_eq!(report, expected);
        assert!((1..at_once + load.admitted / 5).contains(&load.throttled), "{load:?}");
        reports.push(expected.1);
    }
    reports.swap_remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn reconcile_has_the_result_of_one_invocation_at_a_time() {
    assert_eq!(same_as_one_at_a_time(RECONCILE).await["differences"].as_array().unwrap().len(), NOT_APPLIED);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forecast_has_the_result_of_one_invocation_at_a_time() {
    assert_eq!(same_as_one_at_a_time(FORECAST).await["forecasts"][0]["events"], NOT_APPLIED);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_search_of_a_restore_has_the_result_of_one_invocation_at_a_time() {
    let kept_and_quarantined = ORDERS - 1 + ORDERS / 2;
    assert_eq!(same_as_one_at_a_time(SEARCH).await["waiting"].as_array().unwrap().len(), kept_and_quarantined);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_does_not_say_what_its_events_write_is_not_restored() {
    let shop = shop();
    let aws = FakeAws::start(1, move |call, answer| {
        script(&shop, call, answer);
        for lost in answer.output.get_mut("Ok").and_then(Value::as_array_mut).into_iter().flatten() {
            lost.as_object_mut().unwrap().remove("items");
        }
    });
    let refused = aws.await.run(&["replay", "--restore", "--yes"]);
    let error = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && error.contains("`items`; deploy it with the present release"), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_invocations_leave_half_of_the_capacity_of_the_inbox() {
    assert_eq!(run(&shop(), 1, 6000, Lambda::Reverses(3), RECONCILE).await.1.peak, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_few_answers_wait_in_memory_behind_a_slow_one() {
    let shop = Shop::new(150);
    shop.restore();
    for command in [RECONCILE, FORECAST, SEARCH] {
        let (_, load) = run(&shop, 1, UNLIMITED, Lambda::HoldsFirst(6), command).await;
        assert!(load.admitted >= 50 && (7..=16).contains(&load.ahead), "{command:?}: {load:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invocation_that_keeps_failing_does_not_hide_a_loss() {
    let shop = Shop::new(ORDERS);
    shop.restore();
    let lost = shop.plant(Loss::OfOne).event;
    let mut systems = Vec::new();
    for is_throttled in [true, false] {
        let (shop, lost) = (Arc::clone(&shop), lost.clone());
        let aws = FakeAws::start(2, move |call, answer| {
            script(&shop, call, answer);
            if call.name.ends_with("c1/invocations") {
                answer.is_too_many = is_throttled;
                if call.form.contains(&lost) {
                    answer.output = json!({"errorType": "Runtime.ExitError"});
                }
            }
        });
        systems.push((aws.await, if is_throttled { "TooManyRequests" } else { "crashed" }));
    }

    // The commands mostly wait, so they run side by side.
    std::thread::scope(|threads| {
        for (aws, cause) in &systems {
            threads.spawn(move || {
                let (status, report) = aws.json(RECONCILE);
                assert_eq!((status, &report["consumers"]["c1"]["unknown"]), (3, &json!(1)), "{report}");
                assert_eq!(report["consumers"]["c0"]["applied"], ORDERS - 1, "{report}");
                assert!(report["unread"].to_string().contains(cause), "{report}");
            });
            threads.spawn(move || {
                let (_, report) = aws.json(FORECAST);
                assert!(report["forecasts"].to_string().contains("no_answer"), "{report}");
                assert!(report["unread"].to_string().contains(cause), "{report}");
            });
            threads.spawn(move || {
                let output = aws.run(SEARCH);
                assert_eq!((output.status.code(), &*output.stdout), (Some(3), &b""[..]), "{output:?}");
                assert!(String::from_utf8_lossy(&output.stderr).contains(cause), "{output:?}");
            });
        }
    });
}
