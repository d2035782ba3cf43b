//! What `oncebox replay --restore` does with discarded events.

use std::sync::Arc;

use oncebox::time::{Clock, SystemClock};
use oncebox_testing::{item, number, text};
use serde_json::{Value, json};

use crate::support::fake::FakeAws;
use crate::support::shop::Shop;
use crate::support::tool::Run;

#[tokio::test(flavor = "multi_thread")]
async fn a_discarded_event_without_an_inbox_row_is_listed_and_not_redone() {
    for (has_row, actions, is_skipped) in [
        (false, ["redrive", "discard"], true),
        (false, ["discard", "redrive"], false),
        (true, ["read", "discard"], false),
    ] {
        let shop = Shop::new(10);
        shop.restore();
        let (event, served) = (shop.order(1).event, Arc::clone(&shop));
        for (at, action) in (0_i64..).zip(actions) {
            let mut record = item([("pk", text(format!("audit#c1#api#{event}"))), ("sk", text(at.to_string()))]);
            record.extend(item([("at", number(at)), ("user", text("operator")), ("action", text(action))]));
            shop.tables.put("quarantine", record);
        }
        let aws = FakeAws::start(2, move |call, answer| {
            served.answer(call, answer);
            if let Some(Value::Array(lost)) = answer.output.get_mut("Ok") {
                lost.iter_mut().for_each(|event| event["has_row"] = json!(has_row));
            }
        })
        .await;

        let (_, report) = aws.json(&["replay", "--restore", "--accept-losses", "--yes"]);
        let is_redone = |consumer| {
            let row = shop.tables.get("inbox", &item([("pk", text(format!("{consumer}#api#{event}")))]));
            row.unwrap().contains_key("oncebox_restore")
        };
        assert_eq!(["c0", "c1"].map(is_redone), [true, !is_skipped], "{actions:?}: {report}");
        assert_eq!(report["discarded"][0]["event_id"] == event, is_skipped, "{actions:?}: {report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_final_discards_of_the_span_are_listed() {
    let now = SystemClock.now().as_millisecond();
    let shop = Shop::new(10);
    shop.restore();
    for (id, minutes_ago) in [("in-the-span", 30), ("in-the-backup", 90)] {
        let at = now - minutes_ago * 60_000;
        let receipt = text(format!(r#"{{"at":{at}000,"within":30,"no_writes":true,"discarded":true}}"#));
        let mut row = item([("pk", text(format!("c1#api#{id}"))), ("content_hash", text("1:0"))]);
        row.extend(item([
            ("event_type", text("OrderPlaced")),
            ("processed_at", number(at)),
            ("oncebox_receipt", receipt),
        ]));
        shop.tables.put("inbox", row);
    }

    let printed = shop.serve().await.text(&["replay", "--restore", "--accept-losses", "--yes"]);
    assert_eq!(["in-the-span", "in-the-backup"].map(|id| printed.matches(id).count()), [1, 0], "{printed}");
    assert!(printed.contains("do that again in the restored tables"), "{printed}");
}
