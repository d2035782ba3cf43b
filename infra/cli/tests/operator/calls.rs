//! `oncebox quarantine` for calls through a client. A test in `quarantine.rs` runs these cases.

use std::process::Output;
use std::time::Duration;

use oncebox::call::{CallError, ClientCall, OnUnknown};
use oncebox::consumer::{Builder, Consumer, HandlerError};
use oncebox::decode;
use oncebox::dynamodb::{Database, DynamoStore};
use oncebox::effect::Effects;
use oncebox::event::{Envelope, Message};
use oncebox::time::Deadline;
use oncebox_testing::{SqsBatch, item, number, text};
use oncebox_tests::{Paid, Stack};
use serde_json::json;

use crate::support::rows::put;
use crate::support::tool::{Run, Tool};

async fn send_mail(_: Message<Paid>) -> Result<ClientCall, HandlerError> {
    let lost = || async { Err::<String, _>(CallError::unknown("the response was lost")) };
    Ok(ClientCall::not_idempotent("ses", OnUnknown::Quarantine, lost).then(|response, _| async move {
        let is_sent = response.json::<String>()? == "mail-1";
        if is_sent { Ok(Effects::new()) } else { Err(HandlerError::permanent("refused")) }
    }))
}

async fn deliver(stack: &Stack, source: &str, id: &str) -> &'static str {
    let event = json!({"specversion": "1.0", "id": id, "source": source, "type": "Paid", "data": {"account": "a"}});
    deliver_body(stack, &event.to_string(), |consumer| consumer).await
}

/// Returns the verdict of a consumer in this process, which has the name and the tables of the function `notification`.
async fn deliver_body(stack: &Stack, body: &str, configure: fn(Builder) -> Builder) -> &'static str {
    let database = Database::new(DynamoStore::new(stack.dynamo.clone()));
    let table = |name| stack.name(["tables", name]);
    let consumer =
        Consumer::new("notification", database.clone()).inbox(table("inbox")).quarantine(table("quarantine"));
    let consumer = configure(consumer).pending_calls(table("pending-calls")).on(send_mail).build().unwrap();
    let queue = stack.name(["queues", "notification"]);
    let batch = SqsBatch::standard(queue.rsplit('/').next().unwrap())
        .record("m-1", body)
        .to_json()
        .replace("eu-central-1", "us-east-1");
    let deadline = Deadline::after(database.now(), Duration::from_secs(300));
    consumer.process(&batch, deadline).await.unwrap()[0].verdict.name()
}

async fn is_pending(stack: &Stack, key: &str) -> bool {
    !stack.item("pending-calls", ["pk", &format!("notification#{key}")]).await.is_empty()
}

/// Returns the command with this flag that the trace of an event prints.
fn printed(tool: &Tool<'_>, event: &str, flag: &str) -> String {
    let told = tool.text(&["trace", &format!("order-api#{event}")]);
    let line = told.lines().find(|line| line.trim().starts_with("oncebox ") && line.contains(flag));
    line.unwrap_or_else(|| panic!("{flag}: {told}")).to_owned()
}

#[track_caller]
fn assert_refused(output: &Output, cause: &str) {
    let error = Vec::from_iter(String::from_utf8_lossy(&output.stderr).split_whitespace()).join(" ");
    assert!(output.status.code() == Some(2) && error.contains(cause) && error.contains("oncebox "), "{output:?}");
}

pub(crate) async fn the_output_of_a_resolved_call_reaches_its_effects(stack: &Stack, tool: &Tool<'_>) {
    assert_eq!(deliver(stack, "order-api", "42").await, "unknown");
    let advice = tool.json(&["trace", "order-api#42"]).1["next"].to_string();
    assert!(advice.contains("search by the event's data") && !advice.contains("key"), "{advice}");
    let file = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("event-with-another-id.json");
    std::fs::write(&file, r#"{"specversion":"1.0","id":"43","source":"order-api","type":"Paid","data":{}}"#).unwrap();
    let edited = tool.run(&["quarantine", "edit", "42", "--file", file.to_str().unwrap(), "--yes"]);
    assert!(String::from_utf8_lossy(&edited.stderr).contains("cannot be edited"), "{edited:?}");
    let tried = tool.run(&["quarantine", "redrive", "42", "--dry-run"]);
    assert!(String::from_utf8_lossy(&tried.stderr).contains("oncebox quarantine resolve"), "{tried:?}");
    let (status, resolved) =
        tool.json(&["quarantine", "resolve", "42", "--executed", "--body", r#""mail-1""#, "--yes"]);
    assert_eq!((status, resolved["done"].as_u64()), (0, Some(1)), "{resolved}");
    assert_eq!(deliver(stack, "order-api", "42").await, "applied");
}

pub(crate) async fn an_event_can_be_edited_once_its_call_is_known_to_have_failed(stack: &Stack, tool: &Tool<'_>) {
    assert_eq!(deliver(stack, "order-api", "wrong").await, "unknown");
    let file = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("event-with-corrected-data.json");
    std::fs::write(&file, r#"{"specversion":"1.0","id":"wrong","source":"order-api","type":"Paid","data":{}}"#)
        .unwrap();
    let edit = || tool.run(&["quarantine", "edit", "wrong", "--file", file.to_str().unwrap(), "--yes"]);
    let refused = edit();
    assert!(String::from_utf8_lossy(&refused.stderr).contains("Z --not-executed --no-redrive"), "{refused:?}");
    assert_eq!(tool.json(&["quarantine", "resolve", "wrong", "--not-executed", "--no-redrive", "--yes"]).1["done"], 1);
    assert!(!is_pending(stack, "order-api#wrong").await);
    assert!(edit().status.success());
    assert_eq!(tool.json(&["quarantine", "discard", "wrong", "--yes"]).1["done"], 1);
}

pub(crate) async fn a_stored_refusal_is_sent_again(stack: &Stack, tool: &Tool<'_>) {
    let resolve =
        |answer: &[&str]| tool.run(&[&["quarantine", "resolve", "refusal", "--no-redrive", "--yes"], answer].concat());
    assert_eq!(deliver(stack, "order-api", "refusal").await, "unknown");
    assert_refused(&resolve(&["--refused"]), "no stored response");
    assert!(resolve(&["--executed", "--body", r#""no""#]).status.success());
    assert_eq!(deliver(stack, "order-api", "refusal").await, "permanent");
    let refusal = printed(tool, "refusal", "--refused");
    assert_refused(&tool.paste(&refusal.replace("--refused", "--not-executed"), "--yes"), "use --refused");
    assert_refused(&tool.paste(&refusal.replace("--refused", "--executed"), "--yes"), "the call has a response");
    assert!(tool.paste(&refusal, "--no-redrive --yes").status.success());
    assert!(tool.json(&["trace", "order-api#refusal"]).1["steps"].to_string().contains("resolved as refused"));
    // The response to the new request is lost.
    assert_eq!(deliver(stack, "order-api", "refusal").await, "unknown");

    // A response that is not final is replaced, without another request.
    assert_eq!(deliver(stack, "order-api", "open").await, "unknown");
    assert!(tool.paste(&printed(tool, "open", "--executed"), "--no-redrive --yes").status.success());
    assert_eq!(deliver(stack, "order-api", "open").await, "permanent");
    let replace = printed(tool, "open", "--file").replace("--file", r#"--body '"mail-1"'"#);
    assert!(tool.paste(&replace, "--no-redrive --yes").status.success());
    assert_eq!(deliver(stack, "order-api", "open").await, "applied");
    assert_eq!(tool.json(&["quarantine", "discard", "open", "--yes"]).1["done"], 1);
}

pub(crate) async fn a_repeated_resolution_does_not_end_the_next_call(stack: &Stack, tool: &Tool<'_>) {
    assert_eq!(deliver(stack, "order-api", "again").await, "unknown");
    let first = printed(tool, "again", "--not-executed");
    assert!(tool.paste(&first, "--no-redrive --yes").status.success());

    // The new call is carried out, and its response is lost too.
    assert_eq!(deliver(stack, "order-api", "again").await, "unknown");
    let rows = async || (stack.items("pending-calls").await, stack.items("quarantine").await);
    let before = rows().await;
    for flags in ["--yes", "--dry-run"] {
        assert_refused(&tool.paste(&first, flags), "does not wait for the call of");
        for answer in ["--not-executed", "--executed"] {
            assert_refused(&tool.paste(&format!("oncebox quarantine resolve again {answer}"), flags), "names no call");
        }
    }
    assert!(rows().await == before);

    let second = printed(tool, "again", "--executed") + r#" --body '"mail-1"'"#;
    assert!(tool.paste(&second, "--no-redrive --yes").status.success());
    for verdict in ["applied", "duplicate"] {
        assert_eq!(deliver(stack, "order-api", "again").await, verdict);
    }
}

pub(crate) async fn the_advice_for_failed_effects_stops_a_copy_and_keeps_the_key(stack: &Stack, tool: &Tool<'_>) {
    assert_eq!(deliver(stack, "order-api", "by-hand").await, "unknown");
    tool.json(&["quarantine", "resolve", "by-hand", "--executed", "--body", r#""no""#, "--no-redrive", "--yes"]);
    assert_eq!(deliver(stack, "order-api", "by-hand").await, "permanent");
    let mut call = stack.item("pending-calls", ["pk", "notification#order-api#by-hand"]).await;
    call.extend(item([("key_header", text("Idempotency-Key")), ("idempotency_key", text("key-1"))]));
    put(stack, "pending-calls", call).await;

    let (_, trace) = tool.json(&["trace", "order-api#by-hand"]);
    assert!(!trace["next"].to_string().contains("oncebox quarantine discard"), "{trace}");
    for (field, flags) in [("save_body", ""), ("command", "--yes")] {
        let output = tool.paste(trace["discards"][0][field].as_str().unwrap(), flags);
        assert!(output.status.success(), "{output:?}");
    }
    assert_eq!(deliver(stack, "order-api", "by-hand").await, "duplicate");
    assert!(tool.text(&["trace", "order-api#by-hand"]).contains("discard; sent with the idempotency key key-1"));
}

pub(crate) async fn an_old_message_without_a_time_is_redriven_only_on_request(stack: &Stack, tool: &Tool<'_>) {
    assert_eq!(deliver(stack, "order-api", "undated").await, "unknown");
    let mut row = stack.items("quarantine").await.remove(0);
    row.insert("undated_since".to_owned(), number(1_600_000_000_000_i64));
    put(stack, "quarantine", row).await;
    let refused = tool.run(&["quarantine", "resolve", "undated", "--not-executed", "--yes"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("--ignore-age"), "{refused:?}");
    assert_eq!(tool.json(&["quarantine", "redrive", "undated", "--yes"]).1["done"], 0);
    assert_eq!(tool.json(&["quarantine", "redrive", "undated", "--ignore-age", "--yes"]).1["done"], 1);
}

pub(crate) async fn an_id_of_two_sources_resolves_neither_call(stack: &Stack, tool: &Tool<'_>) {
    for source in ["order-api", "payment"] {
        assert_eq!(deliver(stack, source, "twin").await, "unknown");
    }
    let resolve = |event| tool.run(&["quarantine", "resolve", event, "--not-executed", "--yes"]);
    let refused = resolve("twin");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("type SOURCE#ID"), "{refused:?}");
    assert!(resolve("payment#twin").status.success());
    assert!(is_pending(stack, "order-api#twin").await && !is_pending(stack, "payment#twin").await);
}

pub(crate) async fn a_call_is_kept_until_its_last_message_is_discarded(stack: &Stack, tool: &Tool<'_>) {
    assert_eq!(deliver(stack, "order-api", "copied").await, "unknown");
    let mut row = stack.items("quarantine").await.remove(0);
    for copy in ["m-2", "m-3"] {
        row.extend(item([("sk", text(copy)), ("message_id", text(copy))]));
        put(stack, "quarantine", row.clone()).await;
    }
    for (target, messages, is_kept) in [("m-1", 1, true), ("copied", 2, false)] {
        assert_eq!(tool.json(&["quarantine", "discard", target, "--yes", "--rate", "1000"]).1["done"], messages);
        let call = stack.item("pending-calls", ["pk", "notification#order-api#copied"]).await;
        assert_eq!((call.contains_key("body"), call.contains_key("discarded_at")), (is_kept, !is_kept), "{target}");
    }
    assert_eq!(deliver(stack, "order-api", "copied").await, "permanent");
    assert!(tool.json(&["trace", "order-api#copied"]).1["next"].to_string().contains("remove it too"));
    assert_eq!(tool.json(&["quarantine", "discard", "copied", "--yes"]).1["done"], 1);
}

fn with_lists(consumer: Builder) -> Builder {
    consumer.decode(decode::with(|message| {
        let event = |id| Envelope::new("order-api", id, "Paid", &json!({"account": "a"}));
        Ok(message.body().split(',').map(event).collect::<Result<Vec<_>, _>>()?)
    }))
}

pub(crate) async fn an_event_that_an_edit_removes_is_not_called_for_a_copy(stack: &Stack, tool: &Tool<'_>) {
    assert_eq!(deliver_body(stack, "first,second", with_lists).await, "unknown");
    let file = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("message-without-its-first-event");
    std::fs::write(&file, "second").unwrap();
    assert_eq!(tool.json(&["quarantine", "edit", "first", "--file", file.to_str().unwrap(), "--yes"]).1["done"], 1);
    assert_eq!(tool.json(&["quarantine", "redrive", "first", "--yes"]).1["done"], 1);
    assert_eq!(deliver_body(stack, "first", with_lists).await, "permanent");
    assert_eq!(deliver_body(stack, "second", with_lists).await, "unknown");
}

pub(crate) async fn a_message_with_several_events_is_discarded_only_by_its_own_id(stack: &Stack, tool: &Tool<'_>) {
    assert_eq!(deliver_body(stack, "one,other", with_lists).await, "unknown");
    let before = stack.items("quarantine").await;
    let [_, refused] = ["--final --yes", "--yes"].map(|flags| {
        let refused = tool.paste("oncebox quarantine discard order-api#one --consumer notification", flags);
        assert_refused(&refused, "only one event of the message m-1");
        String::from_utf8(refused.stderr).unwrap()
    });
    assert!(stack.items("quarantine").await == before);
    assert!(printed(tool, "one", "--final").contains("discard m-1 "));

    let commands = Vec::from_iter(refused.lines().map(str::trim).filter(|line| line.starts_with("oncebox ")));
    let [save, discard] = commands[..] else { panic!("{refused}") };
    assert!(String::from_utf8_lossy(&tool.paste(save, "").stdout).contains("one,other"), "{refused}");
    assert!(tool.paste(discard, "--yes").status.success());
    assert_eq!(tool.json(&["quarantine", "list"]).1["total"], 0);
}
