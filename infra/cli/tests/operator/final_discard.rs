//! `oncebox quarantine discard --final`, with real consumers, and with scripted ones for failures between its steps.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use oncebox_testing::{item, number, text};
use oncebox_tests::{Behaviour, ProviderServer, Stack};
use serde_json::{Value, json};

use crate::support::aws::patient_stack;
use crate::support::fake::{Answer, Call, FakeAws};
use crate::support::rows::{create_account, create_stock, quarantined, write};
use crate::support::shop::{Loss, Shop};
use crate::support::site::Site;
use crate::support::tool::{Run, Tool, wait_for_row};

fn discard(tool: &impl Run, arguments: &[&str]) -> (i32, Value) {
    tool.json(&[&["quarantine", "discard", "--final", "--yes"], arguments].concat())
}

#[track_caller]
fn assert_refused((status, done): (i32, Value), cause: &str) {
    assert!(status == 1 && done["done"] == 0 && done["failed"].to_string().contains(cause), "{status} {done}");
}

fn messages(tool: &impl Run) -> Value {
    tool.json(&["quarantine", "list"]).1["total"].take()
}

async fn send_copy(tool: &Tool<'_>, event: &str, consumer: &str) {
    let replay = tool.run(&["replay", "--event", event, "--consumer", consumer, "--yes"]);
    assert!(replay.status.success(), "{replay:?}");
    tool.stack.wait_for_empty_queue(consumer).await;
}

/// Places an order for an account with the same id, which exists only after billing has rejected the order.
async fn reject_order(stack: &Stack, id: &str) {
    write(stack, "OrderPlaced", id, id).await;
    wait_for_row(stack, id, "billing quarantined").await;
    stack.wait_for_empty_queue("billing").await;
    create_account(stack, id).await;
}

async fn is_charged(stack: &Stack, account: &str) -> bool {
    stack.item("accounts", ["account_id", account]).await["balance_cents"] != number(10_000)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_final_discard_stops_every_copy_or_leaves_the_message() {
    let mail = ProviderServer::start().unwrap();
    let mail_url = format!("MailUrl={}", mail.url());
    let stack = patient_stack(&["--parameter", &mail_url, "--parameter", "OutboxKeepDays=7"]);
    let tool = Tool::new(&stack, "final-discard");
    create_stock(&stack).await;

    the_advised_command_stops_a_copy_and_can_be_repeated(&stack, &tool).await;
    a_plain_discard_never_counts_as_final(&stack, &tool).await;
    a_call_is_named_before_the_question(&stack, &tool, &mail).await;
    an_applied_or_edited_message_stays(&stack, &tool).await;
    assert_eq!(stack.take_denials(), [""; 0]);
}

async fn the_advised_command_stops_a_copy_and_can_be_repeated(stack: &Stack, tool: &Tool<'_>) {
    reject_order(stack, "booked").await;
    let unasked = tool.run(&["quarantine", "discard", "booked", "--final"]);
    assert!(String::from_utf8_lossy(&unasked.stderr).contains("cannot be undone"), "{unasked:?}");
    assert_eq!(discard(tool, &["booked", "--dry-run"]).0, 0);
    assert!(stack.item("inbox", ["pk", "billing#order-api#booked"]).await.is_empty());

    let advice = tool.text(&["quarantine", "list"]);
    let command = advice.lines().find(|line| line.contains("--final")).unwrap().split('#').next().unwrap();
    let command = Vec::from_iter(command.split_whitespace().skip(1).chain(["--yes"]));
    let (status, done) = tool.json(&command);
    assert_eq!((status, &done["done"], &done["warnings"]), (0, &json!(1), &json!({})), "{done}");
    assert_eq!(stack.items("quarantine").await[0]["action"], text("discard"));

    send_copy(tool, "booked", "billing").await;
    assert!(!is_charged(stack, "booked").await && messages(tool) == 0);
    for (status, done) in [tool.json(&command), discard(tool, &["booked"]), discard(tool, &["order-api#booked"])] {
        assert!(status == 0 && done["warnings"].to_string().contains("already has a final discard"), "{done}");
    }
    assert_eq!(discard(tool, &["booked", "mistyped"]).0, 1);
}

async fn a_plain_discard_never_counts_as_final(stack: &Stack, tool: &Tool<'_>) {
    reject_order(stack, "replayed").await;
    let list = tool.json(&["quarantine", "list"]).1["list"].take();
    assert_eq!(tool.json(&["quarantine", "discard", "replayed", "--yes"]).0, 0);
    for target in ["replayed", list.as_str().unwrap()] {
        assert_refused(discard(tool, &[target]), "without a final discard");
    }

    assert_refused(discard(tool, &["replayed"]), "`oncebox replay --event replayed --consumer billing");
    send_copy(tool, "replayed", "billing").await;
    assert!(is_charged(stack, "replayed").await);
    assert_refused(discard(tool, &["replayed"]), "has been applied");
}

async fn a_call_is_named_before_the_question(stack: &Stack, tool: &Tool<'_>, mail: &ProviderServer) {
    mail.provider.behave([Behaviour::Cut { work: true }]);
    write(stack, "PaymentCaptured", "mailed", "a-1").await;
    wait_for_row(stack, "mailed", "notification quarantined").await;
    stack.wait_for_empty_queue("notification").await;

    let site = Site::open(tool, &["ui", "--allow-writes"]).await;
    let form = "target=mailed&consumer=notification";
    let terminal = String::from_utf8(tool.run(&["quarantine", "discard", "mailed", "--final"]).stderr).unwrap();
    for shown in [terminal, site.post("/final-discard", form, &site.origin).await.1] {
        let before_question = shown.split_once("cannot be undone").unwrap_or_default().0;
        assert!(before_question.contains("may have been carried out"), "{shown}");
    }
    assert_eq!(messages(tool), 1);

    let (_, page) = site.post("/final-discard", &format!("{form}&confirmed=true"), &site.origin).await;
    assert!(page.contains("The discard is final"), "{page}");
    send_copy(tool, "mailed", "notification").await;
    let ledger: Value = reqwest::get(format!("{}/ledger", mail.url())).await.unwrap().json().await.unwrap();
    assert!(ledger["requests"].as_array().unwrap().len() == 1 && messages(tool) == 0, "{ledger}");
    assert!(discard(tool, &["mailed"]).1["warnings"].to_string().contains("may have carried out"));
}

async fn an_applied_or_edited_message_stays(stack: &Stack, tool: &Tool<'_>) {
    reject_order(stack, "applied").await;
    send_copy(tool, "applied", "billing").await;
    assert_refused(discard(tool, &["applied", "--dry-run"]), "has been applied");
    assert_refused(discard(tool, &["applied"]), "has been applied");

    reject_order(stack, "edited").await;
    assert_eq!(tool.json(&["quarantine", "edit", "edited", "--attribute", "tenant=a", "--yes"]).0, 0);
    assert_refused(discard(tool, &["edited"]), "was edited");
    assert_eq!(messages(tool), 2);

    reject_order(stack, "third").await;
    let (status, done) = discard(tool, &["applied", "edited", "third"]);
    let named = Value::from_iter(done["warnings"].as_object().unwrap().values().cloned());
    assert_eq!((status, &done["done"], named), (1, &json!(1), json!([["applied"], ["edited"]])), "{done}");
}

/// Serves a shop whose consumers accept each final discard, unless `script` changes their answer. Returns an event in quarantine.
async fn scripted(script: impl Fn(&Call, &mut Answer) + Send + Sync + 'static) -> (Arc<Shop>, FakeAws, String) {
    let shop = Shop::new(10);
    let (event, served) = (shop.plant(Loss::Quarantined).event, Arc::clone(&shop));
    let aws = FakeAws::start(2, move |call, answer| {
        match call.input["final_discard"]["event_key"].as_str() {
            Some(key) => answer.output = json!({"Ok": {"events": [{"key": key, "id": key}], "finished": 0}}),
            None => served.answer(call, answer),
        }
        script(call, answer);
    });
    (shop, aws.await, event)
}

fn is_commit(call: &Call) -> bool {
    call.input["final_discard"]["commit"] == true
}

fn is_removal(call: &Call) -> bool {
    matches!(&*call.name, "DeleteItem" | "TransactWriteItems")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_is_not_confirmed_removes_and_records_nothing() {
    for (response, cause) in [
        (json!({"Err": {"cause": "applied", "error": "a copy was faster"}}), "a copy was faster"),
        (json!({"errorType": "Sandbox.Timedout"}), "repeat the command"),
        (json!({"batchItemFailures": []}), "releases before 0.1.7"),
    ] {
        let removals = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&removals);
        let (shop, aws, event) = scripted(move |call, answer| {
            counted.fetch_add(is_removal(call).into(), Ordering::SeqCst);
            if is_commit(call) {
                answer.output = response.clone();
            }
        })
        .await;
        assert_refused(discard(&aws, &[&event]), cause);
        assert_eq!((shop.tables.count("quarantine"), removals.load(Ordering::SeqCst)), (1, 0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_after_the_preview_is_named_and_a_failed_removal_can_be_repeated() {
    let is_first = AtomicBool::new(true);
    let (_, aws, event) = scripted(move |call, answer| {
        answer.is_denied = is_removal(call) && is_first.swap(false, Ordering::SeqCst);
        if is_commit(call) {
            answer.output["Ok"]["events"][0]["call"] = json!({"provider": "bank", "was_executed": true});
        }
    })
    .await;
    assert_refused(discard(&aws, &[&event]), "the event is discarded, but");

    let repeated = aws.run(&["quarantine", "discard", &event, "--final", "--yes"]);
    let warnings = String::from_utf8_lossy(&repeated.stderr).matches("call to bank was carried out").count();
    assert!(repeated.status.success() && warnings == 1, "{repeated:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_cannot_discard_finally_is_not_crashed_by_every_message() {
    for (runtime, cause, limit) in [("python3.13", "in another language", 0), ("provided.al2023", "before 0.1.7", 8)] {
        let invocations = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&invocations);
        let (shop, aws, _) = scripted(move |call, answer| {
            if let Some(function) = answer.output.pointer_mut("/Functions/1") {
                function["Runtime"] = json!(runtime);
            } else if call.input["final_discard"].is_object() {
                counted.fetch_add(1, Ordering::SeqCst);
                answer.output = json!({"errorType": "NotABatch"});
            }
        })
        .await;
        for id in 0..40 {
            let mut row = quarantined("c1", id);
            row.extend(item([("pk", text(format!("c1#order-api#{id}"))), ("owner", text("c1"))]));
            shop.tables.put("quarantine", row);
        }
        let list = aws.json(&["quarantine", "list"]).1["list"].take();
        assert_refused(discard(&aws, &[list.as_str().unwrap()]), cause);
        assert!(invocations.load(Ordering::SeqCst) <= limit);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_of_one_stage_discards_nothing_in_another() {
    let is_other_stage = AtomicBool::new(false);
    let (_, aws, _) = scripted(move |_, answer| {
        if let Some(table) = answer.output.pointer_mut("/Functions/1/Environment/Variables/QUARANTINE_TABLE")
            && is_other_stage.swap(true, Ordering::SeqCst)
        {
            *table = json!("other-quarantine");
        }
    })
    .await;
    let list = aws.json(&["quarantine", "list"]).1["list"].take();
    assert_refused(discard(&aws, &[list.as_str().unwrap()]), "select the message's stage");
}
