//! `oncebox quarantine`.

use std::io::Write;
use std::process::{Command, Stdio};

use aws_sdk_dynamodb::primitives::Blob;
use aws_sdk_dynamodb::types::AttributeValue;
use futures::FutureExt;
use oncebox_testing::{item, number, text};
use oncebox_tests::{Behaviour, ProviderServer, Stack};
use serde_json::json;

use crate::support::aws::{aws_config, patient_stack, queue_name, unsubscribe};
use crate::support::rows::{create_account, create_stock, put, quarantined, write};
use crate::support::tool::{Run, Tool, wait_for};
use crate::{calls, pending_payments};

#[tokio::test(flavor = "multi_thread")]
async fn each_case_is_explained_and_repaired_with_two_commands() {
    let mail = ProviderServer::start().unwrap();
    mail.provider.behave([Behaviour::Cut { work: true }]);
    let stack = patient_stack(&["--parameter", &format!("MailUrl={}", mail.url())]);
    let tool = Tool::new(&stack, "cases");
    create_stock(&stack).await;
    create_account(&stack, "a-1").await;
    write(&stack, "OrderPlaced", "applied", "a-1").await;
    write(&stack, "OrderPlaced", "rejected", "a-2").await;
    write(&stack, "PaymentCaptured", "unknown", "a-1").await;

    wait_for(&tool, "applied", "billing applied").await;
    wait_for(&tool, "rejected", "billing quarantined").await;
    wait_for(&tool, "unknown", "notification quarantined").await;
    stack.wait_for("a trace without problems", async || tool.json(&["trace", "applied"]).0 == 0).await;
    let explained = tool.text(&["trace", "rejected"]);
    assert!(explained.contains("permanent: the account does not exist"), "{explained}");
    assert!(explained.contains("oncebox quarantine redrive rejected --consumer billing"), "{explained}");
    // The payment provider does not exist, so the next event of the order is retried.
    wait_for(&tool, "order-applied", "payment failed").await;
    // The status names the event that failed last, and the events of two orders take turns.
    let names_a_retried_event = async || {
        let (_, system) = tool.json(&["status"]);
        let payment = system["consumers"].as_array().unwrap().iter().find(|one| one["name"] == "payment").unwrap();
        payment["retrying"]["event_id"].as_str().is_some_and(|retried| {
            tool.text(&["status"]).contains(&format!("oncebox trace {retried}"))
                && tool.steps(retried).contains(&"payment failed".to_owned())
        })
    };
    stack.wait_for("a retried event in the status", names_a_retried_event).await;
    let (status, nothing) = tool.json(&["trace", "nonsense"]);
    assert_eq!((status, &nothing["steps"]), (1, &json!([])));
    let typo = tool.run(&["quarantine", "list", "--consumer", "biling"]);
    assert_eq!(typo.status.code(), Some(2), "{typo:?}");

    let (status, system) = tool.json(&["status"]);
    assert_eq!((status, &system["quarantine"]["billing"]), (1, &json!({"permanent": 1})));
    stack.wait_for("an empty outbox", async || tool.json(&["status"]).1["outboxes"][0]["unpublished"] == 0).await;

    // What arrives after the list was made is not sent.
    let (status, list) = tool.json(&["quarantine", "list", "--consumer", "billing"]);
    assert_eq!(status, 1);
    assert_eq!((&list["total"], &list["messages"][0]["id"]), (&json!(1), &json!("rejected")));
    write(&stack, "OrderPlaced", "later", "a-3").await;
    wait_for(&tool, "later", "billing quarantined").await;
    create_account(&stack, "a-2").await;
    let list = list["list"].as_str().unwrap();
    assert_eq!(tool.json(&["quarantine", "redrive", list, "--dry-run"]).1["selected"], 1);
    assert_eq!(tool.run(&["quarantine", "redrive", list]).status.code(), Some(2), "nobody can answer the question");
    assert_eq!(tool.json(&["quarantine", "redrive", list, "--yes"]).1["done"], 1);
    wait_for(&tool, "rejected", "billing applied").await;
    assert!(tool.steps("rejected").contains(&"billing redrive requested".to_owned()));
    let story = tool.text(&["trace", "order-rejected"]);
    assert!(story.contains("billing failed earlier  permanent: the account does not exist"), "{story}");
    assert!(story.contains("set OUTBOX_KEEP_DAYS"), "{story}");
    assert_eq!(tool.json(&["quarantine", "redrive", list, "--yes"]).1["skipped"], 1);
    assert!(tool.steps("later").contains(&"billing quarantined".to_owned()));

    // The producer sent the wrong account.
    let (_, shown) = tool.json(&["quarantine", "show", "later", "--body"]);
    assert!(tool.steps("later").contains(&"billing body read".to_owned()));
    let corrected = tool.state.join("corrected.json");
    std::fs::write(&corrected, shown["messages"][0]["body"].as_str().unwrap().replace("a-3", "a-1")).unwrap();
    let edit = ["quarantine", "edit", "later", "--yes", "--file", corrected.to_str().unwrap()];
    let (_, outdated) = tool.json(&["quarantine", "list", "--consumer", "billing"]);
    assert_eq!(tool.json(&[&edit[..], &["--dry-run"]].concat()).1["done"], 0);
    assert_eq!(tool.json(&edit).1["done"], 1);
    assert_eq!(tool.run(&edit[..3]).status.code(), Some(2), "there is no terminal for an editor");
    let (status, refused) = tool.json(&["quarantine", "redrive", outdated["list"].as_str().unwrap(), "--yes"]);
    assert_eq!((status, &refused["done"]), (1, &json!(0)), "{refused}");
    assert!(refused["failed"].to_string().contains("was edited"), "{refused}");
    assert_eq!(tool.json(&["quarantine", "redrive", "later", "--yes"]).1["done"], 1);
    wait_for(&tool, "later", "billing applied").await;
    assert!(tool.steps("later").contains(&"billing edit requested".to_owned()));
    write(&stack, "OrderPlaced", "unwanted", "a-4").await;
    wait_for(&tool, "unwanted", "billing quarantined").await;
    assert_eq!(tool.json(&["quarantine", "discard", "unwanted", "--yes"]).1["done"], 1);
    assert!(tool.steps("unwanted").contains(&"billing discarded".to_owned()));

    // A redrive alone would not help an unknown call.
    let (status, refused) = tool.json(&["quarantine", "redrive", "unknown", "--yes"]);
    assert_eq!((status, &refused["done"]), (1, &json!(0)));
    let shown = tool.text(&["quarantine", "show", "unknown"]);
    assert!(shown.contains("unknown") && !shown.contains("capture_id"), "{shown}");
    assert!(tool.text(&["quarantine", "show", "unknown", "--body"]).contains("capture_id"));
    assert_eq!(tool.json(&["quarantine", "resolve", "unknown", "--executed", "--dry-run"]).1["done"], 0);
    // A colleague has resolved the call, and the event is still in quarantine.
    let call = stack.dynamo.update_item().table_name(stack.name(["tables", "pending-calls"]));
    let call = call.key("pk", text("notification#order-api#unknown")).update_expression(
        "SET response_status = :status, response_headers = :headers, response_body = :body, response_truncated = :no",
    );
    let call = call
        .expression_attribute_values(":status", number(202))
        .expression_attribute_values(":no", AttributeValue::Bool(false));
    let call = call.expression_attribute_values(":headers", AttributeValue::L(Vec::new()));
    call.expression_attribute_values(":body", AttributeValue::B(Blob::new(""))).send().await.unwrap();
    let repeated = tool.run(&["quarantine", "resolve", "unknown", "--not-executed", "--yes"]);
    assert_eq!(repeated.status.code(), Some(2));
    assert!(String::from_utf8(repeated.stderr).unwrap().contains("carried out the call with status 202"));
    let erasing = tool.run(&["quarantine", "resolve", "unknown", "--executed", "--yes"]);
    assert!(String::from_utf8(erasing.stderr).unwrap().contains("oncebox quarantine redrive unknown"));
    let (status, resolved) = tool.json(&["quarantine", "redrive", "unknown", "--yes"]);
    assert_eq!((status, &resolved["done"]), (0, &json!(1)));
    wait_for(&tool, "unknown", "notification applied").await;
    assert_eq!(mail.provider.ledger().requests.len(), 1);
    assert_eq!(tool.json(&["quarantine", "list"]).1["total"], 0);

    let letter = stack.sqs.send_message().queue_url(stack.name(["dlqs", "billing"])).message_body("{}");
    letter.send().await.unwrap();
    let status = tool.text(&["status"]);
    assert!(status.contains("aws sqs start-message-move-task --source-arn arn:aws:sqs:"), "{status}");

    // Another program has written a row without a body.
    put(&stack, "outbox", item([("pk", text("Order#x")), ("sk", text("incomplete"))])).await;
    let status = tool.text(&["status"]);
    assert!(status.contains("the first one: Order#x incomplete"), "{status}");

    // No route leads to the queue of this event, because another system has sent it.
    unsubscribe(&aws_config(&stack).await, "Payment").await;
    let event = json!({
        "specversion": "1.0", "id": "foreign", "source": "/other", "type": "StockReserved", "subject": "order-1",
        "aggregatetype": "Order",
        "data": {"order_id": "order-1", "account_id": "a-1", "sku": "pen", "quantity": 1, "amount_cents": 100}
    });
    let message = stack.sqs.send_message().queue_url(stack.name(["queues", "payment"]));
    message.message_body(event.to_string()).send().await.unwrap();
    wait_for(&tool, "foreign", "payment failed").await;
}

/// These cases share a deployment, which takes longer than any of them. Each one begins with an empty quarantine.
#[tokio::test(flavor = "multi_thread")]
async fn unusual_messages_are_repaired_or_refused() {
    let stack = &patient_stack(&[]);
    let tool = &Tool::new(stack, "unusual");
    create_account(stack, "a-1").await;
    for case in [
        a_message_that_is_no_event_is_found_and_repaired(stack, tool).boxed_local(),
        a_forged_message_is_not_sent_to_another_consumer(stack, tool).boxed_local(),
        a_failed_message_stops_only_its_own_group(stack, tool).boxed_local(),
        what_arrives_after_the_question_is_not_removed(stack, tool).boxed_local(),
        a_message_of_stored_format_1_is_found_once(stack, tool).boxed_local(),
        calls::a_call_is_kept_until_its_last_message_is_discarded(stack, tool).boxed_local(),
        calls::the_output_of_a_resolved_call_reaches_its_effects(stack, tool).boxed_local(),
        calls::an_event_that_an_edit_removes_is_not_called_for_a_copy(stack, tool).boxed_local(),
        calls::a_message_with_several_events_is_discarded_only_by_its_own_id(stack, tool).boxed_local(),
        calls::an_event_can_be_edited_once_its_call_is_known_to_have_failed(stack, tool).boxed_local(),
        calls::the_advice_for_failed_effects_stops_a_copy_and_keeps_the_key(stack, tool).boxed_local(),
        calls::a_repeated_resolution_does_not_end_the_next_call(stack, tool).boxed_local(),
        calls::a_stored_refusal_is_sent_again(stack, tool).boxed_local(),
        calls::an_old_message_without_a_time_is_redriven_only_on_request(stack, tool).boxed_local(),
        calls::an_id_of_two_sources_resolves_neither_call(stack, tool).boxed_local(),
        pending_payments::the_printed_choice_books_a_pending_payment_without_a_second_capture(stack, tool)
            .boxed_local(),
        pending_payments::the_advice_for_a_header_that_was_not_kept_completes_the_call(stack, tool).boxed_local(),
        an_event_whose_destination_was_removed_is_sent_to_its_current_route(stack, tool).boxed_local(),
    ] {
        for mut row in stack.items("quarantine").await {
            row.retain(|name, _| name == "pk" || name == "sk");
            let delete = stack.dynamo.delete_item().table_name(stack.name(["tables", "quarantine"]));
            delete.set_key(Some(row)).send().await.unwrap();
        }
        case.await;
    }
}

async fn a_message_of_stored_format_1_is_found_once(stack: &Stack, tool: &Tool<'_>) {
    const ID: &str = "01940c1e-7a50-7000-8000-000000000042";
    let mut row = quarantined(&queue_name(stack), 1);
    row.extend(item([("pk", text(format!("billing#{ID}"))), ("event_key", text(ID))]));
    put(stack, "quarantine", row).await;
    assert_eq!(tool.steps(ID).iter().filter(|step| *step == "billing quarantined").count(), 1);
    assert_eq!(tool.json(&["quarantine", "discard", ID, "--yes"]).1["selected"], 1);
}

async fn a_message_that_is_no_event_is_found_and_repaired(stack: &Stack, tool: &Tool<'_>) {
    for body in ["not JSON", "neither is this"] {
        stack.sqs.send_message().queue_url(stack.name(["queues", "billing"])).message_body(body).send().await.unwrap();
    }
    let list = |filter: &[&str]| tool.json(&[&["quarantine", "list", "--consumer", "billing"], filter].concat()).1;
    stack.wait_for("two messages in quarantine", async || stack.items("quarantine").await.len() == 2).await;
    // A shell passes this for a variable that is not set.
    assert_eq!(tool.run(&["quarantine", "discard", "", "--yes"]).status.code(), Some(2));
    assert_eq!(list(&[])["total"], 2);
    let found = list(&["--contains", "not JSON"]);
    assert_eq!(found["total"], 1);
    assert_eq!(list(&["--error", "no such error"])["total"], 0);
    let id = found["messages"][0]["id"].as_str().unwrap();
    assert_eq!(tool.steps(id), ["billing quarantined"]);
    let explained = tool.text(&["trace", id]);
    assert!(explained.contains(&format!("oncebox quarantine edit {id} --consumer billing")), "{explained}");

    // Both are in the list, and one has the text.
    let all = list(&[])["list"].as_str().unwrap().to_owned();
    let discard = ["quarantine", "discard", &all, "--contains", "neither", "--yes"];
    assert_eq!(tool.json(&discard).1["done"], 1);
    assert_eq!(tool.steps(id), ["billing quarantined"]);

    let event = json!({
        "specversion": "1.0", "id": "repaired", "source": "order-api", "type": "OrderPlaced", "subject": "order-1",
        "aggregatetype": "Order",
        "data": {"order_id": "order-1", "account_id": "a-1", "sku": "pen", "quantity": 1, "amount_cents": 100}
    });
    let file = tool.state.join("event.json");
    std::fs::write(&file, "{bad").unwrap();
    let edited = tool.text(&["quarantine", "edit", id, "--yes", "--file", file.to_str().unwrap()]);
    assert!(edited.contains("not valid JSON"), "{edited}");
    let large = vec![b'x'; 1024 * 1024 + 1];
    for (body, cause) in
        [(&b""[..], "empty"), (b"\r\n", "empty"), (b"{\0}", "U+0000"), (b"Z\xfcrich", "UTF-8"), (&large, "shorten")]
    {
        std::fs::write(&file, body).unwrap();
        let refused = tool.run(&["quarantine", "edit", id, "--yes", "--file", file.to_str().unwrap()]);
        assert!(
            refused.status.code() == Some(2) && String::from_utf8_lossy(&refused.stderr).contains(cause),
            "{refused:?}"
        );
    }
    assert!(tool.text(&["quarantine", "show", id]).contains("4 bytes; --body"));
    std::fs::write(&file, format!("\u{feff}{event}")).unwrap();
    let (_, edited) = tool.json(&["quarantine", "edit", id, "--yes", "--file", file.to_str().unwrap()]);
    assert!(edited["done"] == 1 && edited["broken_json"] == 0, "{edited}");
    let as_powershell = Vec::from_iter(format!("\u{feff}{event}\r\n").encode_utf16().flat_map(u16::to_le_bytes));
    for same in [event.to_string().into_bytes(), as_powershell] {
        std::fs::write(&file, same).unwrap();
        let refused = tool.run(&["quarantine", "edit", id, "--yes", "--file", file.to_str().unwrap()]);
        assert!(String::from_utf8_lossy(&refused.stderr).contains("the same as before"), "{refused:?}");
    }
    let story = tool.text(&["trace", id]);
    assert!(story.contains("edited, not redriven") && !story.contains("quarantine edit"), "{story}");
    let redriven = tool.run(&["quarantine", "redrive", id, "mistyped", "--yes"]);
    let told = [redriven.stdout, redriven.stderr].concat();
    let told = String::from_utf8(told).unwrap();
    assert!(told.contains("redrive: 1 of 1 message") && told.contains("mistyped: no message in quarantine"), "{told}");
    wait_for(tool, "repaired", "billing applied").await;
    let story = tool.text(&["trace", id]);
    assert!(story.contains("oncebox trace 'order-api#repaired'") && story.contains("is not known"), "{story}");
    assert_eq!(story.matches("failed earlier").count(), 1, "{story}");
}

async fn a_forged_message_is_not_sent_to_another_consumer(stack: &Stack, tool: &Tool<'_>) {
    let billing = queue_name(stack);
    let forged = |name: &str, changes: &[(&str, AttributeValue)]| {
        let mut row = quarantined(&billing, 1);
        let key = text(format!("order-api#{name}"));
        row.extend([("pk".to_owned(), text(format!("inventory#order-api#{name}"))), ("event_key".to_owned(), key)]);
        row.extend(changes.iter().map(|(name, value)| ((*name).to_owned(), value.clone())));
        row
    };
    // A function can write any row whose key begins with its name.
    put(stack, "quarantine", forged("other-owner", &[])).await;
    put(stack, "quarantine", forged("other-queue", &[("owner", text("inventory"))])).await;
    let topic = AttributeValue::L(vec![text(stack.name(["topics", "orders"]))]);
    let outbox = text(stack.name(["tables", "outbox"]));
    let destination = [("owner", text("inventory")), ("received_from", outbox), ("destinations", topic)];
    put(stack, "quarantine", forged("destination", &destination)).await;
    for (event, error) in [
        ("other-owner", "its key belongs to another function"),
        ("other-queue", "which inventory does not read"),
        ("destination", "which inventory does not publish"),
    ] {
        let (status, refused) = tool.json(&["quarantine", "redrive", event, "--yes"]);
        assert_eq!((status, &refused["done"]), (1, &json!(0)), "{event}: {refused}");
        assert!(refused["failed"].to_string().contains(error), "{event}: {refused}");
        assert_eq!(tool.json(&["quarantine", "discard", event, "--yes"]).1["done"], 1);
    }
}

async fn an_event_whose_destination_was_removed_is_sent_to_its_current_route(stack: &Stack, tool: &Tool<'_>) {
    let relay = stack.name(["functions", "outbox-relay"]);
    let body = json!({
        "specversion": "1.0", "id": "moved", "source": "order-api", "type": "OrderPlaced", "subject": "order-1",
        "aggregatetype": "Order",
        "data": {"order_id": "order-1", "account_id": "a-1", "sku": "pen", "quantity": 1, "amount_cents": 100}
    });
    let mut row = quarantined("", 1);
    let changes = [
        ("pk", text(format!("{relay}#order-api#moved"))),
        ("event_key", text("order-api#moved")),
        ("owner", text(relay)),
        ("received_from", text(stack.name(["tables", "outbox"]))),
        ("destinations", AttributeValue::L(vec![text("arn:aws:sns:us-east-1:000000000000:removed")])),
        ("body", text(body.to_string())),
    ];
    row.extend(changes.map(|(name, value)| (name.to_owned(), value)));
    put(stack, "quarantine", row).await;
    assert!(tool.text(&["trace", "moved"]).contains("but not accepted by every destination"));

    let (status, refused) = tool.json(&["quarantine", "redrive", "moved", "--yes"]);
    assert_eq!((status, &refused["done"]), (1, &json!(0)));
    let topic = stack.name(["topics", "orders"]);
    let advice = format!("to send it to {topic}, where such events go now, redrive it with --current-route");
    assert!(refused["failed"].to_string().contains(&advice), "{refused}");
    let (status, sent) = tool.json(&["quarantine", "redrive", "moved", "--current-route", "--yes"]);
    assert_eq!((status, &sent["done"]), (0, &json!(1)), "{sent}");
    wait_for(tool, "moved", "billing applied").await;
}

async fn a_failed_message_stops_only_its_own_group(stack: &Stack, tool: &Tool<'_>) {
    // No consumer reads this queue, so each redrive fails.
    for (number, group) in [(1, "a"), (2, "a"), (3, "b"), (4, "a")] {
        let mut row = quarantined("orders.fifo", number);
        row.insert("message_group".to_owned(), text(group));
        put(stack, "quarantine", row).await;
    }
    let (_, list) = tool.json(&["quarantine", "list"]);
    let (_, done) = tool.json(&["quarantine", "redrive", list["list"].as_str().unwrap(), "--yes"]);
    let failed = done["failed"].as_object().unwrap();
    let with = |text: &str| failed.iter().find(|(error, _)| error.contains(text)).map(|(_, messages)| messages);
    assert_eq!(with("which billing does not read"), Some(&json!(2)), "{done}");
    assert_eq!(with("an earlier message of the same message group"), Some(&json!(2)), "{done}");
}

/// The question is asked on a terminal, which Python provides.
async fn what_arrives_after_the_question_is_not_removed(stack: &Stack, tool: &Tool<'_>) {
    let queue = queue_name(stack);
    put(stack, "quarantine", quarantined(&queue, 1)).await;
    let discard = tool.command(&["quarantine", "discard", "1"]);
    let mut terminal = Command::new("python3");
    terminal
        .args(["-c", "import pty, sys; pty.spawn(sys.argv[1:])"])
        .arg(discard.get_program())
        .args(discard.get_args());
    terminal.env_clear().envs(discard.get_envs().filter_map(|(name, value)| Some((name, value?))));
    terminal.envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    let mut terminal = terminal.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (mut output, mut shown) = (terminal.stdout.take().unwrap(), Vec::new());
    while !shown.ends_with(b"[y/N] ") {
        let mut byte = [0];
        std::io::Read::read_exact(&mut output, &mut byte).unwrap();
        shown.extend(byte);
    }
    // Another event with the same id.
    let mut late = quarantined(&queue, 1);
    late.insert("sk".to_owned(), text("late"));
    put(stack, "quarantine", late).await;
    terminal.stdin.take().unwrap().write_all(b"y\n").unwrap();
    std::io::Read::read_to_end(&mut output, &mut shown).unwrap();
    terminal.wait().unwrap();
    assert!(String::from_utf8_lossy(&shown).contains("discard: 1 of 1 message"), "{}", String::from_utf8_lossy(&shown));
    assert_eq!(tool.json(&["quarantine", "list"]).1["total"], 1);
}
