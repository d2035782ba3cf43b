//! The manual's payment gets an answer that is not final. A test in `quarantine.rs` runs these cases.

use std::sync::Arc;

use oncebox::consumer::{Builder, Consumer};
use oncebox::dynamodb::{Database, DynamoStore};
use oncebox::http::Provider;
use oncebox::time::Deadline;
use oncebox_testing::{ScriptedTransport, SqsBatch, item, text};
use oncebox_tests::Stack;
use serde_json::json;

use crate::support::rows::put;
use crate::support::tool::{Run, Tool};

include!("../../../../tests/docs/first_call_sample.rs");

/// In single quotes, a shell would remove the apostrophes and expand the variable.
const FINAL_BODY: &str = "{\"status\": \"succeeded\", \"payer\": \"O'Neil-$HOME-D'Arcy\"}\n";
const CAUTION: &str = "never for a pending response";

#[derive(serde::Serialize, serde::Deserialize)]
struct OrderPlaced {
    order_id: String,
}
oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);

/// Returns the verdict of the manual's consumer, which runs in this process with the name and the tables of `notification`.
async fn deliver(stack: &Stack, bank: &ScriptedTransport, order: &str) -> &'static str {
    deliver_to(stack, bank, order, |consumer| consumer.on(capture)).await
}

async fn deliver_to(
    stack: &Stack,
    bank: &ScriptedTransport,
    order: &str,
    add_handler: impl FnOnce(Builder<Table>) -> Builder<Table>,
) -> &'static str {
    let database = Database::new(DynamoStore::new(stack.dynamo.clone()));
    let table = |name| stack.name(["tables", name]);
    let consumer = Consumer::with_state("notification", database.clone(), Table::new(table("orders"), ["order_id"]));
    let provider = Provider::new(table("pending-calls"), "https://bank.test", Arc::new(bank.clone())).unwrap();
    let consumer = add_handler(consumer.inbox(table("inbox")).quarantine(table("quarantine")).http(provider));

    let event = json!({"specversion": "1.0", "id": order, "source": "shop", "type": "OrderPlaced", "data": {"order_id": order}});
    let queue = stack.name(["queues", "notification"]);
    let batch = SqsBatch::standard(queue.rsplit('/').next().unwrap()).record("m-1", &event.to_string());
    let batch = batch.to_json().replace("eu-central-1", "us-east-1");
    let deadline = Deadline::after(database.now(), Duration::from_secs(300));
    consumer.build().unwrap().process(&batch, deadline).await.unwrap()[0].verdict.name()
}

pub(crate) async fn the_printed_choice_books_a_pending_payment_without_a_second_capture(
    stack: &Stack,
    tool: &Tool<'_>,
) {
    for (order, status, body) in [("pending", 200, r#"{"status": "pending"}"#), ("empty", 202, "")] {
        put(stack, "orders", item([("order_id", text(order))])).await;
        let bank = ScriptedTransport::default();
        bank.always(move |_| Response::new(status, body));
        assert_eq!(deliver(stack, &bank, order).await, "permanent");

        let shown = tool.text(&["trace", order]);
        let choices = Vec::from_iter(shown.lines().filter(|line| line.contains("oncebox quarantine resolve")));
        let (choice, offers_refusal) = (choices[0], !body.is_empty());
        assert!(choice.contains(&format!("--executed --status {status} ")), "{shown}");
        let read = shown.lines().find(|line| line.ends_with("--body")).unwrap();
        let printed = String::from_utf8(tool.paste(read, "").stdout).unwrap();
        let (_, response) = printed.split_once("STORED RESPONSE").unwrap();
        assert!(response.contains(&status.to_string()) && response.contains(body), "{printed}");
        let message =
            |flags: &[&str]| tool.json(&[&["quarantine", "show", order], flags].concat()).1["messages"][0].take();
        assert_eq!((&message(&[])["response"], &message(&[])["history"][0]["name"]), (&json!(null), &json!("read")));
        assert_eq!(message(&["--body"])["response"], json!({"status": status, "headers": [], "body": body}));

        let json = tool.json(&["trace", order]).1.to_string();
        assert!(!json.contains("--executed"), "{json}");
        let not_executed = tool.run(&["quarantine", "resolve", order, "--not-executed", "--yes"]);
        for told in [&shown, &json, &String::from_utf8(not_executed.stderr).unwrap()] {
            let words = Vec::from_iter(told.split_whitespace()).join(" ");
            assert_eq!([words.contains("--refused"), words.contains(CAUTION)], [offers_refusal; 2], "{told}");
        }

        let call = async || stack.item("pending-calls", ["pk", &format!("notification#shop#{order}")]).await;
        let stored = call().await;
        for answer in ["--executed"].into_iter().chain(body.is_empty().then_some("--refused")) {
            let refused = tool.run(&["quarantine", "resolve", order, answer, "--yes"]);
            assert!(
                refused.status.code() == Some(2) && format!("{refused:?}").contains("nothing was done"),
                "{refused:?}"
            );
        }
        for flags in ["", "--yes"] {
            let unchanged = tool.paste(choice, flags);
            let error = String::from_utf8_lossy(&unchanged.stderr);
            assert!(unchanged.status.code() == Some(2) && error.contains("required for '--file"), "{unchanged:?}");
        }
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("final.json");
        let with_file = |flags| tool.paste(&format!("{choice} '{}'", file.display()), flags);
        for (content, flags, problem) in [
            (None, "--yes", "could not read"),
            (Some(""), "--yes", "empty"),
            (Some("\u{feff} \r\n"), "--yes", "empty"),
            (Some(&"x".repeat(128 * 1024 + 1)), "--yes", "131072"),
            (Some(FINAL_BODY), "--yes --header https://bank.test/1", "a colon"),
            (Some(FINAL_BODY), "--yes --body {}", "cannot be used with"),
        ] {
            content.into_iter().for_each(|content| std::fs::write(&file, content).unwrap());
            let refused = with_file(flags);
            let error = String::from_utf8_lossy(&refused.stderr);
            assert!(refused.status.code() == Some(2) && error.contains(problem), "{refused:?}");
        }
        assert!(stored.contains_key("response_body") && call().await == stored);

        let as_powershell = Vec::from_iter(format!("\u{feff}{FINAL_BODY}").encode_utf16().flat_map(u16::to_le_bytes));
        std::fs::write(&file, if order == "empty" { as_powershell } else { FINAL_BODY.into() }).unwrap();
        let completed = with_file("--yes --header Location:https://bank.test/1");
        assert!(completed.status.success(), "{completed:?}");
        assert_eq!(call().await["response_body"].as_b().unwrap().as_ref(), FINAL_BODY.as_bytes());
        assert_eq!(call().await["response_headers"].as_l().unwrap(), &[text("location"), text("https://bank.test/1")]);
        assert!(stored.contains_key("response_kept_headers") && !call().await.contains_key("response_kept_headers"));
        assert_eq!([deliver(stack, &bank, order).await, deliver(stack, &bank, order).await], ["applied", "duplicate"]);
        assert_eq!(stack.item("orders", ["order_id", order]).await["payment"], text("captured"));
        assert_eq!(bank.requests().len(), 1);
    }
}

pub(crate) async fn the_advice_for_a_header_that_was_not_kept_completes_the_call(stack: &Stack, tool: &Tool<'_>) {
    const ORDER: &str = "without-header";
    let bank = ScriptedTransport::default();
    bank.always(|_| Response::new(201, "").with_header("location", "/receipts/1"));
    let deliver = async |kept: Option<&'static str>| {
        let handler = move |_: Message<OrderPlaced>, orders: Table| async move {
            let call = HttpCall::not_idempotent(Request::post("/receipts"), OnUnknown::Quarantine).keep_headers(kept);
            Ok::<_, HandlerError>(call.then(move |response, _| {
                let write =
                    orders.item(ORDER).set("receipt", response.header("location").unwrap_or("none")).or_create();
                async { Ok(Effects::new().apply(write)) }
            }))
        };
        deliver_to(stack, &bank, ORDER, |consumer| consumer.on(handler)).await
    };
    assert_eq!([deliver(None).await, deliver(Some("location")).await], ["transient", "permanent"]);

    let shown = tool.json(&["quarantine", "show", ORDER]).1.to_string();
    let advice =
        shown.split_once("whole response with: oncebox ").unwrap().1.split_once(", and add --header").unwrap().0;
    let command = advice.replace("EVENT", ORDER);
    let arguments = Vec::from_iter(command.split(' ').chain(["--header", "location: /receipts/1", "--yes"]));
    let resolved = tool.run(&arguments);
    assert!(resolved.status.success(), "{resolved:?}");

    assert_eq!(deliver(Some("location")).await, "applied");
    assert_eq!(stack.item("orders", ["order_id", ORDER]).await["receipt"], text("/receipts/1"));
    assert_eq!(bank.requests().len(), 1);
}
