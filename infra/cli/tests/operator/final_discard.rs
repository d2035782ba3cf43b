//! `oncebox quarantine discard --final`, with real consumers, and with scripted ones for failures between its steps.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use oncebox::dynamodb::Item;
use oncebox::operations::final_discard::{Cause, Refusal};
use oncebox_testing::{item, number, text};
use oncebox_tests::{Behaviour, ProviderServer, Stack};
use serde_json::{Value, json};

use crate::support::aws::patient_stack;
use crate::support::fake::{Answer, Call, FakeAws};
use crate::support::rows::{create_account, create_stock, put, quarantined, write};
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

/// Returns the arguments of the printed command with this flag.
fn advised<'a>(advice: &'a str, flag: &str) -> Vec<&'a str> {
    let line = advice.lines().find(|line| line.contains(flag)).unwrap();
    line.split_whitespace().skip(1).collect()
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
    an_event_is_discarded_at_one_consumer_at_a_time(&stack, &tool).await;
    a_plain_discard_never_counts_as_final(&stack, &tool).await;
    a_call_is_named_before_the_question(&stack, &tool, &mail).await;
    an_applied_or_edited_message_stays(&stack, &tool).await;
    every_answer_about_an_edited_message_that_fails_again_leads_to_steps_that_work(&stack, &tool).await;
    assert_eq!(stack.take_denials(), [""; 0]);
}

async fn the_advised_command_stops_a_copy_and_can_be_repeated(stack: &Stack, tool: &Tool<'_>) {
    reject_order(stack, "booked").await;
    let unasked = tool.run(&["quarantine", "discard", "booked", "--final"]);
    let question = String::from_utf8(unasked.stderr).unwrap();
    assert!(question.contains("cannot be undone") && question.contains("cancels no timer"), "{question}");
    assert!(tool.text(&advised(&question, "--body")).contains("amount_cents"));
    assert_eq!(discard(tool, &["booked", "--dry-run"]).0, 0);
    assert!(stack.item("inbox", ["pk", "billing#order-api#booked"]).await.is_empty());

    let advice = tool.text(&["quarantine", "list"]);
    let saved = tool.text(&advised(advice.split_once("quarantine discard").unwrap().0, "--body"));
    assert!(serde_json::from_str::<Value>(&saved).unwrap()["messages"][0]["body"].to_string().contains("amount_cents"));
    let command = [advised(&advice, "--final"), vec!["--yes"]].concat();
    let (status, done) = tool.json(&command);
    assert_eq!((status, &done["done"], &done["warnings"]), (0, &json!(1), &json!({})), "{done}");
    assert!(stack.items("quarantine").await.iter().any(|row| row["action"] == text("discard")));

    send_copy(tool, "booked", "billing").await;
    assert!(!is_charged(stack, "booked").await && messages(tool) == 0);
    for (status, done) in [tool.json(&command), discard(tool, &["booked"]), discard(tool, &["order-api#booked"])] {
        assert!(status == 0 && done["warnings"].to_string().contains("already has a final discard"), "{done}");
    }
    for (targets, status) in [(&["booked", "retried"][..], 1), (&["retried"], 2)] {
        let output = tool.run(&[&["quarantine", "discard", "--final", "--yes"], targets].concat());
        assert!(output.status.code() == Some(status) && format!("{output:?}").contains("do not apply it by hand yet"));
    }
}

async fn an_event_is_discarded_at_one_consumer_at_a_time(stack: &Stack, tool: &Tool<'_>) {
    let event = json!({
        "specversion": "1.0", "id": "both", "source": "order-api", "type": "OrderPlaced", "subject": "order-both",
        "aggregatetype": "Order", "sequence": "1",
        "data": {"order_id": "order-both", "account_id": "both", "sku": "pen", "quantity": 1, "amount_cents": 100}
    });
    let send_to_billing = async || {
        let message = stack.sqs.send_message().queue_url(stack.name(["queues", "billing"]));
        message.message_body(event.to_string()).send().await.unwrap();
        stack.wait_for_empty_queue("billing").await;
    };
    send_to_billing().await;
    wait_for_row(stack, "both", "billing quarantined").await;
    create_account(stack, "both").await;

    // As if inventory had rejected the event too.
    let is_message = |row: &Item| row["pk"] == text("billing#order-api#both");
    let mut row = stack.items("quarantine").await.into_iter().find(is_message).unwrap();
    let queue = stack.name(["queues", "inventory"]);
    let queue = format!("arn:aws:sqs:us-east-1:000000000000:{}", queue.rsplit('/').next().unwrap());
    row.extend(item([
        ("pk", text("inventory#order-api#both")),
        ("owner", text("inventory")),
        ("received_from", text(queue)),
    ]));
    put(stack, "quarantine", row).await;

    for flags in ["--yes", "--final --yes"] {
        let refused = tool.paste("oncebox quarantine discard both", flags);
        assert!(
            refused.status.code() == Some(2) && format!("{refused:?}").contains("oncebox trace both"),
            "{refused:?}"
        );
    }
    assert_eq!(messages(tool), 2);

    let advice = tool.text(&["trace", "both"]);
    for step in ["discard both --consumer billing --final", "redrive both --consumer inventory"] {
        assert_eq!(tool.json(&[advised(&advice, step), vec!["--yes"]].concat()).1["done"], 1, "{step}");
    }
    wait_for_row(stack, "both", "inventory applied").await;
    send_to_billing().await;
    assert!(!is_charged(stack, "both").await && messages(tool) == 0);
}

async fn a_plain_discard_never_counts_as_final(stack: &Stack, tool: &Tool<'_>) {
    reject_order(stack, "replayed").await;
    reject_order(stack, "matched").await;
    let list = tool.json(&["quarantine", "list"]).1["list"].take();
    let narrowed = |text| ["quarantine", "discard", list.as_str().unwrap(), "--contains", text, "--final", "--yes"];
    assert!(format!("{:?}", tool.run(&narrowed("no such text"))).contains("check --contains"));
    assert_eq!(tool.json(&narrowed("matched")).0, 0);
    assert_eq!(tool.json(&["quarantine", "discard", "replayed", "--yes"]).0, 0);
    assert_refused(discard(tool, &["replayed"]), "without a final discard");
    let (status, both) = discard(tool, &[list.as_str().unwrap()]);
    assert!(status == 1 && both["done"] == 1 && both["failed"].to_string().contains("without a final"), "{both}");

    // Both bodies are gone, and only the command that has finished can be repeated.
    let (status, repeated) = tool.json(&narrowed("matched"));
    assert!(status == 0 && repeated["done"] == 1, "{repeated}");
    assert_eq!(tool.run(&narrowed("replayed")).status.code(), Some(2));

    assert_refused(discard(tool, &["replayed"]), "`oncebox replay --event replayed --consumer billing");
    let [_, held] = [&["--event", "replayed"][..], &["--consumer", "billing"]].map(|selection| {
        let (status, held) = tool.json(&[&["replay", "--yes"], selection].concat());
        assert!(status == 1 && held["held_back"][0]["events"] == json!(["replayed"]), "{held}");
        held
    });
    stack.wait_for_empty_queue("billing").await;
    assert!(!is_charged(stack, "replayed").await);

    assert!(tool.paste(held["conditional"][0]["command"].as_str().unwrap(), "--yes").status.success());
    stack.wait_for_empty_queue("billing").await;
    assert!(is_charged(stack, "replayed").await);
    assert_refused(discard(tool, &["replayed"]), "has been applied");
}

async fn a_call_is_named_before_the_question(stack: &Stack, tool: &Tool<'_>, mail: &ProviderServer) {
    mail.provider.behave([Behaviour::Cut { work: true }]);
    write(stack, "PaymentCaptured", "mailed", "a-1").await;
    wait_for_row(stack, "mailed", "notification quarantined").await;
    stack.wait_for_empty_queue("notification").await;

    // As if the provider took a key.
    let mut call = stack.item("pending-calls", ["pk", "notification#order-api#mailed"]).await;
    let key = call["idempotency_key"].as_s().unwrap().clone();
    assert!(!discard(tool, &["mailed", "--dry-run"]).1.to_string().contains(&key));
    call.insert("key_header".to_owned(), text("idempotency-key"));
    put(stack, "pending-calls", call).await;

    let site = Site::open(tool, &["ui", "--allow-writes"]).await;
    let form = &site.form("/message?event=mailed&consumer=notification", "act").await;
    let terminal = String::from_utf8(tool.run(&["quarantine", "discard", "mailed", "--final"]).stderr).unwrap();
    for shown in [terminal, site.post("/final-discard", form, &site.origin).await.1] {
        let before_question = shown.split_once("cannot be undone").unwrap_or_default().0;
        assert!(before_question.contains("may have been carried out") && before_question.contains(&key), "{shown}");
    }
    assert_eq!(messages(tool), 1);

    let (_, page) = site.post("/final-discard", &format!("{form}&confirmed=true"), &site.origin).await;
    assert!(page.contains("The discard is final"), "{page}");
    send_copy(tool, "mailed", "notification").await;
    let ledger: Value = reqwest::get(format!("{}/ledger", mail.url())).await.unwrap().json().await.unwrap();
    assert!(ledger["requests"].as_array().unwrap().len() == 1 && messages(tool) == 0, "{ledger}");
    let repeated = discard(tool, &["mailed"]).1["warnings"].to_string();
    assert!(repeated.contains("may have carried out") && repeated.contains(&key), "{repeated}");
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

async fn every_answer_about_an_edited_message_that_fails_again_leads_to_steps_that_work(
    stack: &Stack,
    tool: &Tool<'_>,
) {
    const STEPS: &str = "docs/operations.md#a-final-discard-is-refused";
    write(stack, "OrderPlaced", "again", "again").await;
    wait_for_row(stack, "again", "billing quarantined").await;
    stack.wait_for_empty_queue("billing").await;
    assert_eq!(tool.json(&["quarantine", "edit", "again", "--attribute", "tenant=a", "--yes"]).0, 0);
    // A redrive ends with status 1 if the consumer rejects the message before the command is done.
    stack.enable_event_sources("billing", false).await.unwrap();
    assert_eq!(tool.json(&["quarantine", "redrive", "again", "--yes"]).0, 0);
    stack.enable_event_sources("billing", true).await.unwrap();
    stack.wait_for_empty_queue("billing").await;

    let advice = tool.text(&["trace", "again"]);
    assert!(advice.contains(STEPS), "{advice}");
    assert_refused(discard(tool, &["again"]), STEPS);
    let plain = tool.run(&["quarantine", "discard", "again", "--dry-run"]);
    assert!(String::from_utf8_lossy(&plain.stderr).contains(STEPS), "{plain:?}");

    assert_eq!(tool.json(&["quarantine", "discard", "again", "--yes"]).1["done"], 1);
    create_account(stack, "again").await;
    let replay = tool.run(&["replay", "--missing", "--event", "again", "--consumer", "billing", "--yes"]);
    assert_ne!(replay.status.code(), Some(2), "{replay:?}");
    stack.wait_for_empty_queue("billing").await;
    assert!(!is_charged(stack, "again").await);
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

fn rejected(id: usize) -> Item {
    let mut row = quarantined("c1", id);
    row.extend(item([("pk", text(format!("c1#order-api#{id}"))), ("owner", text("c1"))]));
    row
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
        (json!({"errorType": "Sandbox.Timedout"}), "may have been recorded; repeat the command"),
        (json!({"batchItemFailures": []}), "it is outdated"),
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
    for (runtime, cause, limit) in [("python3.13", "in another language", 0), ("provided.al2023", "it is outdated", 8)]
    {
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
            shop.tables.put("quarantine", rejected(id));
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

#[tokio::test(flavor = "multi_thread")]
async fn each_of_several_messages_is_named_with_its_own_outcome() {
    let (shop, aws, _) = scripted(|call, answer| {
        answer.is_denied = is_removal(call);
        match call.input["final_discard"]["event_key"].as_str().filter(|_| is_commit(call)) {
            Some("order-api#0") => answer.output = json!({"Err": Refusal::from(Cause::Applied)}),
            Some("order-api#1") => answer.output = json!({"Err": Refusal::from(Cause::Unavailable)}),
            Some("order-api#2") => answer.output = json!({"errorType": "Sandbox.Timedout"}),
            _ => {}
        }
    })
    .await;
    (0..4).for_each(|id| shop.tables.put("quarantine", rejected(id)));

    let (_, done) = discard(&aws, &["0", "1", "2", "3"]);
    let outcomes @ [refused, unconfirmed, recorded] = ["is refused", "may have been recorded", "is discarded"];
    for (id, expected) in [refused, unconfirmed, unconfirmed, recorded].into_iter().enumerate() {
        let mut warnings = done["warnings"].as_object().unwrap().iter();
        let (warning, _) = warnings.find(|(_, events)| **events == json!([format!("order-api#{id}")])).unwrap();
        assert!(outcomes.iter().all(|outcome| warning.contains(outcome) == (*outcome == expected)), "{warning}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_names_no_sequence_gets_the_same_advice() {
    let (_, aws, event) = scripted(|_, answer| {
        if let Some(event) = answer.output.pointer_mut("/Ok/events/0") {
            event["blocks_successors"] = json!(true);
        }
    })
    .await;
    let warnings = discard(&aws, &[&event]).1["warnings"].to_string();
    assert!(warnings.contains("wait for this one") && warnings.contains("#book-a-sequence"), "{warnings}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_shows_its_bodies_and_counts_those_that_are_gone() {
    let (shop, aws, _) = scripted(|_, _| {}).await;
    (0..2).for_each(|id| shop.tables.put("quarantine", rejected(id)));
    let list = aws.json(&["quarantine", "list"]).1["list"].take();
    shop.tables.delete("quarantine", &rejected(0));

    let (_, shown) = aws.json(&["quarantine", "show", list.as_str().unwrap(), "--body"]);
    let is_read = |message: &&Value| message["body"].is_string() && message["history"][0]["name"] == "read";
    assert_eq!(shown["messages"].as_array().unwrap().iter().filter(is_read).count(), 2, "{shown}");
    assert!(shown["unread"].to_string().contains("not shown: 1 message"), "{shown}");
    assert_eq!(aws.run(&["quarantine", "show", list.as_str().unwrap(), "--consumer", "c0"]).status.code(), Some(2));
}
