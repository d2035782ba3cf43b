//! What the tool says if a table is larger than it reads.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use oncebox_testing::text;
use serde_json::{Value, json};

use crate::support::fake::{Call, FakeAws};
use crate::support::rows::{event, quarantined};
use crate::support::shop::{Loss, Shop};
use crate::support::site::Site;
use crate::support::tool::Run;

/// Enough pages for every cap.
const ROWS: usize = 110;

/// Serves a shop whose queues are never empty, and whose rows are so large that a page of a scan has only one.
async fn busy_shop(orders: usize) -> (Arc<Shop>, FakeAws) {
    let shop = Shop::new(orders);
    let served = Arc::clone(&shop);
    let aws = FakeAws::start(2, move |call, answer| {
        let mut input = call.input.clone();
        if call.name == "Scan" {
            input["Limit"] = json!(1);
        } else if call.name == "GetQueueAttributes" {
            answer.output = json!({"Attributes": {"ApproximateNumberOfMessagesNotVisible": "3"}});
        }
        served.answer(&Call { name: call.name.clone(), input, form: call.form.clone() }, answer);
    });
    (shop, aws.await)
}

/// Returns the arguments of the commands with this name that a report suggests.
fn suggested<'a>(report: &'a Value, name: &str) -> Vec<Vec<&'a str>> {
    let lines = report["next"].as_array().unwrap().iter().filter_map(|line| line.as_str()?.strip_prefix("oncebox "));
    lines
        .filter(|line| line.starts_with(name))
        .map(|line| line.split(' ').map(|word| word.trim_matches('\'')).collect())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_printed_commands_lead_from_the_id_of_a_lost_event_to_its_repair() {
    let (shop, aws) = busy_shop(ROWS).await;
    for order in [Loss::OfOne, Loss::OfAll].map(|loss| shop.plant(loss)) {
        let (status, trace) = aws.json(&["trace", &order.event]);
        assert!(status == 3 && !trace.to_string().contains("Check the id"), "{trace}");
        assert!(!aws.text(&["trace", &order.event]).contains("ENTITY_ID"));
        let (status, found) = aws.json(&suggested(&trace, "reconcile")[0]);
        assert_eq!((status, &found["differences"][0]["aggregate"]), (1, &json!(order.entity)));

        shop.tables.take_usage();
        for replay in suggested(&found, "replay") {
            assert_eq!(aws.json(&[&replay[..], &["--yes"]].concat()).1["published"], 1);
        }
        assert_eq!(shop.tables.take_usage()["outbox"].scans, 0);
        let (status, trace) = aws.json(&["trace", &order.event]);
        assert_eq!((status, &trace["unread"]), (0, &json!([])), "{trace}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_warns_of_an_event_that_it_could_not_look_for() {
    let (shop, aws) = busy_shop(ROWS).await;
    let event = shop.plant(Loss::OfAll).event;
    let (page, _) = Site::open(&aws, &["ui"]).await.read_until(&format!("/trace?event={event}"), "</html>").await;
    assert!(page.contains(&format!("oncebox reconcile --event {event}")) && !page.contains("No problem"), "{page}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entity_is_judged_by_its_own_events() {
    let (shop, aws) = busy_shop(ROWS).await;
    let (status, trace) = aws.json(&["trace", &shop.order(1).entity]);
    assert_eq!((status, &trace["unread"]), (0, &json!([])), "{trace}");
    assert!(trace["limits"].to_string().contains("other entities were not followed"), "{trace}");

    let lost = shop.plant(Loss::OfOne);
    let (status, trace) = aws.json(&["trace", &lost.entity]);
    let replay = vec!["replay", "--missing", "--consumer", "c1", "--aggregate", &lost.entity];
    assert_eq!((status, suggested(&trace, "replay")), (1, vec![replay]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_in_quarantine_leads_to_the_row_of_its_event() {
    let (shop, aws) = busy_shop(ROWS).await;
    let order = shop.plant(Loss::Quarantined);
    let (status, trace) = aws.json(&["trace", &order.event]);
    assert_eq!((status, &trace["aggregate"]), (1, &json!(order.entity)), "{trace}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entity_with_more_events_than_are_shown_is_not_called_healthy() {
    let (shop, aws) = busy_shop(51).await;
    for order in (0..51).map(|number| shop.order(number)) {
        let key = oncebox_testing::item([("pk", text(order.entity)), ("sk", text(order.event))]);
        let mut row = shop.tables.get("outbox", &key).unwrap();
        row.insert("pk".into(), text("Account#1"));
        shop.tables.put("outbox", row);
    }
    let (status, trace) = aws.json(&["trace", "Account#1"]);
    assert_eq!((status, suggested(&trace, "reconcile")), (3, vec![vec!["reconcile", "--aggregate", "Account#1"]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn more_losses_than_are_listed_get_one_replay_of_their_period() {
    // Applied orders are then older than the lost ones.
    let (shop, aws) = busy_shop(11).await;
    shop.plant(Loss::OfOne);
    shop.plant(Loss::OfAll);
    let (_, found) = aws.json(&["reconcile", "--limit", "1"]);
    let replays = suggested(&found, "replay");
    assert_eq!([replays[0][4], replays[1][4]], ["--aggregate", "--from"]);
    for replay in replays {
        aws.json(&[&replay[..], &["--yes"]].concat());
    }
    assert_eq!(aws.json(&["reconcile"]).0, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_outbox_no_longer_keeps_is_not_called_complete() {
    let (_, aws) = busy_shop(1).await;
    for (command, expected) in [(&["reconcile"][..], 3), (&["replay", "--dry-run"], 0)] {
        let (status, report) = aws.json(&[command, &["--from", "2020-01-01"]].concat());
        assert!(status == expected && report["kept_from"].is_i64(), "{report}");
        assert!(report["unread"].to_string().contains("keeps events for 7 days"), "{report}");
    }
    assert_eq!(aws.json(&["reconcile", "--from", "2100-01-01"]).0, 0);
    assert_eq!(aws.json(&["reconcile", "--event", "expired"]).0, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_an_incident_counts_are_lower_bounds_and_hide_no_consumer() {
    let (shop, aws) = busy_shop(ROWS).await;
    for number in 0..ROWS {
        shop.tables.put("quarantine", quarantined("c0", number));
        shop.tables.put("outbox", event(number).into_iter().chain([("pending".into(), text("Order"))]).collect());
    }
    shop.plant(Loss::Quarantined);
    let (status, found) = aws.json(&["status"]);
    assert_eq!((status, &found["quarantine"]["c1"]), (1, &json!({"permanent": 1})), "{found}");
    for expected in ["at least 26 messages", "at least 25 events unpublished", "oncebox trace 'Order#0'"] {
        assert!(found["concerns"].to_string().contains(expected), "{found}");
    }
    Site::open(&aws, &["ui"]).await.read_until("/quarantine", "at least 25 messages").await;
    assert_eq!(aws.json(&["quarantine", "list"]).1["total"], ROWS + 1);
    assert_eq!(aws.json(&["quarantine", "list", "--contains", "amount_cents"]).1["total"], 1);

    let (status, trace) = aws.json(&["trace", &shop.order(1).entity]);
    assert_eq!((status, suggested(&trace, "quarantine list").len()), (3, 1), "{trace}");
    let before = shop.requests.load(Ordering::Relaxed);
    assert_eq!(aws.json(&suggested(&trace, "quarantine list")[0]).0, 0);
    assert!(shop.requests.load(Ordering::Relaxed) - before < 2 * ROWS, "the pages have the bodies");

    let before = shop.requests.load(Ordering::Relaxed);
    aws.run(&["quarantine", "redrive", "sent-1", "sent-2", "sent-3", "--yes"]);
    assert!(shop.requests.load(Ordering::Relaxed) - before < 3 * ROWS, "the ids share one scan");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entity_in_an_outbox_that_is_known_to_be_large_needs_no_scan() {
    let (shop, aws) = busy_shop(50_000).await;
    let (status, trace) = aws.json(&["trace", &shop.plant(Loss::OfOne).entity]);
    assert_eq!((status, shop.tables.take_usage()["outbox"].scans), (1, 0), "{trace}");
}
