//! A mistyped type never reads as if all were well.

use serde_json::json;

use crate::support::account::{Account, Change, Event, now, topic};
use crate::support::rows::timer;
use crate::support::site::Site;
use crate::support::tool::Run;

const BILLING: &str = "shop-billing";
const MISTYPED: [&str; 4] = ["order#o-1", "Oder#o-1", "Orders#o-1", "Order #o-1"];

/// Returns a shop whose order has failed once, which only the log has, and has then been applied.
fn shop() -> Account {
    let mut account = Account::default();
    account.add_outbox("shop");
    account.add_consumer("shop", "billing");
    account.subscribe(BILLING, &topic("shop"));
    account.set(BILLING, "EVENT_SOURCE", "api");
    account.set(BILLING, "TIMERS_TABLE", "timers");
    account.log.push(json!({"error": "down", "spans": [{"event_id": "e-1", "aggregate_id": "o-1"}]}));
    account.apply(BILLING, "e-1", now());
    account
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trace_shows_no_part_of_a_story_and_names_the_right_entity() {
    let problems: [Change; 4] = [
        |account| account.quarantine(BILLING, &Event::new("e-2", "o-1"), BILLING),
        |account| account.publish("shop", &Event::new("e-2", "o-1")),
        |account| account.put("timers", timer("Order#o-1", "late", -3600)),
        |account| {
            account.route("shop", json!({"Order": [topic("shop")]}));
            ["e-1", "e-2"].into_iter().for_each(|id| account.publish("shop", &Event::new(id, "o-1")));
            account.quarantine(BILLING, &Event::new("e-2", "o-1"), BILLING);
        },
    ];
    for problem in problems {
        let mut account = shop();
        problem(&mut account);
        let aws = account.serve().await;
        let site = Site::open(&aws, &["ui"]).await;
        let (status, right) = aws.json(&["trace", "Order#o-1"]);
        assert!(status == 1 && right["same_id"].is_null(), "{right}");

        for text in MISTYPED {
            let (status, trace) = aws.json(&["trace", text]);
            assert_eq!((status, &trace["story"], &trace["same_id"]), (1, &json!([]), &json!(["Order#o-1"])), "{trace}");
            assert_eq!(trace["next"], json!(["oncebox trace 'Order#o-1'"]));

            let nothing = format!("Nothing was found for {text}");
            let address = format!("/trace?event={}", text.replace('#', "%23").replace(' ', "+"));
            let (page, _) = site.read_until(&address, "</html>").await;
            assert!(page.contains(r#"href="trace?event=Order%23o-1""#), "{page}");
            for shown in [aws.text(&["trace", text]), page] {
                assert!(shown.contains(&nothing) && shown.contains("These types exist: Order."), "{shown}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entity_that_only_a_log_has_is_still_found_with_its_type() {
    let aws = shop().serve().await;
    assert_eq!(aws.ask("trace Order#o-1").1["story"][0]["event_id"], "e-1");
}

#[tokio::test(flavor = "multi_thread")]
async fn timers_erase_and_reconcile_do_not_call_a_mistyped_selection_empty() {
    let mut account = shop();
    account.publish("shop", &Event::new("e-1", "o-1"));
    account.put("timers", timer("Order#o-1", "unpaid", 3600));
    account.handlers.insert(BILLING.into(), vec!["OrderPlaced", "OrderPaid"]);
    let aws = account.serve().await;
    for (command, hint) in [
        ("timers list order#o-1", "Order#o-1 exists"),
        ("erase order#o-1 --yes", "Order#o-1 exists"),
        ("reconcile --type orderplaced", "no consumer lists a handler"),
    ] {
        let (status, told) = aws.tell(command);
        assert!(status == 3 && told.contains(hint), "{command}: {status} {told}");
    }
    for command in ["timers list Order#o-2", "erase Order#o-2 --yes", "reconcile --type OrderPaid"] {
        let (status, told) = aws.tell(command);
        assert_eq!(status, 0, "{command}: {told}");
    }
}
