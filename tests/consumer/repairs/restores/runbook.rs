//! The remedies of docs/how-to/restore.md for lost webhooks, edited events and the edge of a second restore.

use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

use oncebox::operations::restore::{Lost, Spans, Wait};
use serde_json::{Value, json};

use super::shop::{Shop, TIMEOUT, event, wait};
use super::{done, lost};

async fn in_no_outbox(shop: &Shop) -> Vec<String> {
    let spans: Spans = format!("{}/{}", shop.spans[0].0, shop.spans[0].1).parse().unwrap();
    let missing = shop.find().await.without_message(&shop.database, &shop.inbox, "shop", (&spans, TIMEOUT)).await;
    Vec::from_iter(missing.unwrap())
}

/// The restore loses a webhook and a kept event, which each add 1 to an empty stock. Two sales wait in the queue.
async fn with_lost_webhook() -> (Shop, String, [String; 2]) {
    let mut shop = Shop::new();
    shop.set("stock", 0);
    let backup = shop.backup().await;
    shop.configure = |builder| {
        builder.on_type("Restock", async |_: oncebox::event::Message<Value>| {
            let stock = oncebox::dynamodb::Table::new("data", ["id"]).item("stock").or_create();
            anyhow::Ok(oncebox::effect::Effects::new().apply(stock.add("n", 1)))
        })
    };
    shop.send("Restock", "webhook").await;
    let webhook = shop.kept.remove(0);
    shop.send("Restock", "kept").await;
    shop.restore(&backup).await;
    assert_eq!(in_no_outbox(&shop).await, ["/test#webhook"]);
    (shop, webhook, ["first", "second"].map(|id| event("Sell", id, json!({}))))
}

#[tokio::test(start_paused = true)]
async fn a_waiting_sale_is_lost_if_the_consumer_is_resumed_for_a_webhook() {
    let (shop, _, [sale, _]) = with_lost_webhook().await;
    assert_eq!(shop.deliver(&sale, 1).await, "stale");
}

#[tokio::test(start_paused = true)]
async fn a_webhook_that_is_booked_by_hand_counts_once_if_the_span_is_removed_before_the_resume() {
    for (removes_span, stock) in [(true, 0), (false, 1)] {
        let (mut shop, webhook, sales) = with_lost_webhook().await;
        shop.set("stock", shop.n("stock") + 1);
        assert_eq!(shop.redo().await, []);
        if removes_span {
            shop.spans.clear();
        }

        for sale in sales {
            assert_eq!(shop.deliver(&sale, 1).await, "applied");
        }
        shop.deliver(&webhook, 1).await;
        assert_eq!(shop.n("stock"), stock);
    }
}

#[tokio::test(start_paused = true)]
async fn an_edited_event_returns_once_if_its_edit_and_its_redrive_are_repeated() {
    let mut shop = Shop::new();
    shop.configure = |builder| {
        builder.on_type("Restock", async |amount: oncebox::event::Message<u8>| {
            let stock = oncebox::dynamodb::Table::new("data", ["id"]).item("stock").or_create();
            anyhow::Ok(oncebox::effect::Effects::new().apply(stock.add("n", *amount)))
        })
    };
    let backup = shop.backup().await;
    let (original, edited) = (event("Restock", "e", json!("five")), event("Restock", "e", json!(5)));
    assert_eq!((shop.send_body(original.clone()).await, shop.deliver(&edited, 1).await), ("malformed", "applied"));
    shop.restore(&backup).await;
    assert_eq!(in_no_outbox(&shop).await, ["/test#e"]);

    shop.deliver(&original, 1).await;
    assert_eq!(shop.n("stock"), 0);
    assert_eq!([shop.deliver(&edited, 1).await, shop.deliver(&edited, 1).await], ["applied", "duplicate"]);
    assert_eq!((shop.n("stock"), in_no_outbox(&shop).await), (5, vec![]));
}

/// Returns the plan's parts that the page reads, as `oncebox replay --restore --dry-run --json` prints them.
async fn plan(shop: &Shop) -> Value {
    let entry = |Lost { answer, .. }: &Lost| {
        let reason = if answer.wait == Some(Wait::Edge) { "edge" } else { "behind" };
        json!({"event_id": answer.id, "reason": reason, "committed_at": answer.at.as_millisecond()})
    };
    let waiting = Vec::from_iter(shop.find().await.forecast().iter().map(entry));
    json!({"tables": [{"backup_at": shop.spans.last().unwrap().0.as_millisecond()}], "waiting": waiting})
}

/// One credit is committed just before the time of the second backup, and one just after it. The first restore has redone both,
/// so their commits now have a much later time. `first_to_decide` selects the events that the operator looks up.
async fn restore_again(first_to_decide: impl Fn(&Value) -> Vec<String>) -> i64 {
    let mut shop = Shop::new();
    let early = shop.backup().await;
    shop.send("Book", "in the backup").await;
    wait(Duration::from_secs(9)).await;
    let second = shop.backup_now();
    wait(Duration::from_secs(3)).await;
    shop.send("Book", "lost").await;
    shop.restore(&early).await;
    assert_eq!(shop.redo().await, []);
    shop.restore(&second).await;

    for id in first_to_decide(&plan(&shop).await).iter().filter(|id| *id == "in the backup") {
        shop.decide(id, done()).await;
    }
    // These are `--done --until` and `--lost`.
    shop.find().await.run(&shop, |event| (event.answer.at < second.0).then(done)).await.unwrap();
    assert!(shop.find().await.run(&shop, |_| Some(lost())).await.unwrap().is_empty());
    shop.n("booked")
}

#[tokio::test(start_paused = true)]
async fn a_second_restore_books_once_only_if_the_late_commits_at_its_edge_are_looked_up_first() {
    let late_commits = |plan: &Value| {
        let backup = plan["tables"][0]["backup_at"].as_i64().unwrap();
        let is_late =
            |event: &&Value| event["reason"] == "edge" && event["committed_at"].as_i64() > Some(backup + 5000);
        let events = plan["waiting"].as_array().unwrap().iter().filter(is_late);
        events.map(|event| event["event_id"].as_str().unwrap().to_owned()).collect()
    };
    assert_eq!((restore_again(|_| Vec::new()).await, restore_again(late_commits).await), (3, 2));
}

#[tokio::test(start_paused = true)]
#[ignore = "it needs jq; `make check-repairs` runs it"]
async fn the_jq_command_of_the_page_lists_the_late_commits_at_the_edge() {
    let page = include_str!("../../../../docs/how-to/restore.md");
    let command = page.split("```").find_map(|block| block.strip_prefix("sh\n").filter(|code| code.contains("5000")));
    let with_jq = |plan: &Value| {
        let script = command.unwrap().replace("plan.json", "-");
        let mut jq =
            Command::new("sh").args(["-c", &script]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        jq.stdin.take().unwrap().write_all(plan.to_string().as_bytes()).unwrap();
        let output = jq.wait_with_output().unwrap().stdout;
        let events = serde_json::Deserializer::from_slice(&output).into_iter::<Value>();
        events.map(|event| event.unwrap()["event_id"].as_str().unwrap().to_owned()).collect()
    };
    assert_eq!(restore_again(with_jq).await, 2);
}
