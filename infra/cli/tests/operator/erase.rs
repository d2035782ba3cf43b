//! `oncebox erase`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use aws_sdk_dynamodb::types::AttributeValue;
use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::IntoResponse;
use lambda_runtime::{Context, LambdaEvent, Service};
use oncebox::call::{CallError, ClientCall, OnUnknown};
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::decode;
use oncebox::dynamodb::{Database, DynamoStore};
use oncebox::effect::Effects;
use oncebox::event::{Envelope, Message};
use oncebox::operations::Quarantine;
use oncebox::quarantine::{QuarantinedMessage, Reason};
use oncebox::time::Deadline;
use oncebox_testing::{SqsBatch, item, number, text};
use oncebox_tests::{Paid, Stack};
use serde_json::{Value, json};

use crate::support::account::{Account, Change, DAY, Event, now, topic};
use crate::support::aws::serve;
use crate::support::fake::{FakeAws, page_of};
use crate::support::rows::{event, kept, put, quarantined, timer};
use crate::support::tool::{Run, Tool};

/// Is in the payload of the entity, and nowhere else.
const SECRET: &str = "ada@example.com";

/// A consumer in this process with the name and the tables of `notification`. It never learns the result of its calls, and
/// reads lists of `[id, entity, account]`.
fn consumer(stack: &Stack, calls: Arc<AtomicUsize>) -> Consumer {
    let send = move |_: Message<Paid>| {
        let calls = Arc::clone(&calls);
        let lost = move || {
            calls.fetch_add(1, Ordering::SeqCst);
            async { Err::<String, _>(CallError::unknown("the response was lost")) }
        };
        let call = ClientCall::not_idempotent("ses", OnUnknown::Quarantine, lost);
        async move { Ok::<_, HandlerError>(call.then(|_, _| async { Ok(Effects::new()) })) }
    };
    let lists = decode::with(|message| {
        let list: Vec<[String; 3]> = serde_json::from_str(message.body())?;
        let events = list.into_iter().enumerate().map(|(position, [id, entity, account])| {
            let id = if id == "position" { position.to_string() } else { id };
            let mut event = Envelope::new("order-api", id, "Paid", &json!({"account": account})).unwrap();
            (event.aggregate_type, event.aggregate_id) = ("Order".to_owned(), entity);
            event
        });
        Ok(Vec::from_iter(events))
    });
    let table = |name| stack.name(["tables", name]);
    let consumer = Consumer::new("notification", database(stack)).inbox(table("inbox")).quarantine(table("quarantine"));
    consumer.pending_calls(table("pending-calls")).circuit_breaker(false).decode(lists).on(send).build().unwrap()
}

fn database(stack: &Stack) -> Database {
    Database::new(DynamoStore::new(stack.dynamo.clone()))
}

fn deadline(stack: &Stack) -> Deadline {
    Deadline::after(database(stack).now(), Duration::from_secs(300))
}

async fn deliver(stack: &Stack, consumer: &Consumer, message_id: &str, body: &Value, receives: u32) -> &'static str {
    let queue = stack.name(["queues", "notification"]).rsplit('/').next().unwrap();
    let batch = SqsBatch::standard(queue).record(message_id, &body.to_string()).to_json();
    let mut batch: Value = serde_json::from_str(&batch.replace("eu-central-1", "us-east-1")).unwrap();
    batch["Records"][0]["attributes"]["ApproximateReceiveCount"] = json!(receives.to_string());
    consumer.process(&batch.to_string(), deadline(stack)).await.unwrap()[0].verdict.name()
}

fn paid(id: &str, kind: &str, entity: &str, account: &str) -> Value {
    json!({"specversion": "1.0", "id": id, "source": "order-api", "type": "Paid", "aggregatetype": kind,
        "subject": entity, "data": {"account": account}})
}

/// Forwards requests to the emulator, but invokes `consumer` for the function, and denies transactions once `writes` are used up.
async fn proxy(stack: &Stack, consumer: Consumer, writes: Arc<AtomicUsize>) -> String {
    let emulator = stack.aws_variables()[0].1.to_owned();
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let forward = move |method: Method, uri: Uri, headers: HeaderMap, body: Bytes| async move {
        if uri.path().ends_with("notification/invocations") {
            let request = LambdaEvent::new(serde_json::from_slice(&body).unwrap(), Context::default());
            return json!(consumer.into_service().call(request).await.unwrap()).to_string().into_response();
        }
        let is_write = headers.get("x-amz-target").is_some_and(|name| name.as_bytes().ends_with(b"TransactWriteItems"));
        if is_write && writes.try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1)).is_err() {
            return (StatusCode::BAD_REQUEST, r#"{"__type": "AccessDeniedException"}"#).into_response();
        }
        let response =
            client.request(method, format!("{emulator}{uri}")).headers(headers).body(body).send().await.unwrap();
        (response.status(), response.headers().clone(), response.bytes().await.unwrap()).into_response()
    };
    serve(Router::new().fallback(forward)).await
}

async fn places_with(stack: &Stack, part: &str) -> Vec<&'static str> {
    let mut places = Vec::new();
    for table in ["timers", "outbox", "quarantine", "pending-calls"] {
        let has_part = |value: &AttributeValue| value.as_s().is_ok_and(|text| text.contains(part));
        if stack.items(table).await.iter().any(|row| row.values().any(has_part)) {
            places.push(table);
        }
    }
    places
}

fn listed(report: &Value, list: &str) -> Vec<String> {
    let name = |one: &Value| format!("{}: {}", one["place"], one["id"]).replace('"', "");
    let mut names: Vec<String> = report[list].as_array().unwrap().iter().map(name).collect();
    names.sort();
    names
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entity_is_erased_step_by_step_and_no_call_is_repeated() {
    let stack = Stack::start(&["--parameter", "OutboxKeepDays=7"]).unwrap();
    stack.enable_event_sources("outbox-relay", false).await.unwrap();
    let (calls, writes) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let consumer = consumer(&stack, Arc::clone(&calls));
    let endpoint = Some(("AWS_ENDPOINT_URL", proxy(&stack, consumer.clone(), Arc::clone(&writes)).await));
    let tool = Tool { endpoint, ..Tool::new(&stack, "erase") };
    for (aggregate, id, body) in
        [("Order#ada", "old", SECRET), ("Order#adam", "other", "adam's"), ("Cart#ada", "cart", "cart's")]
    {
        for (table, mut row) in [
            ("outbox", kept(aggregate, &format!("order-api#{id}"), None)),
            ("timers", timer(aggregate, "unpaid", 3600)),
        ] {
            // As in the row of a fired timer, the event's id is not the sort key.
            row.insert("body".to_owned(), text(paid(&format!("{id}-event"), "Order", "ada", body).to_string()));
            put(&stack, table, row).await;
        }
    }
    let single = paid("single", "Order", "ada", SECRET);
    let mixed = json!([["first", "adam", "first's"], ["second", "ada", SECRET], ["third", "eve", "third's"]]);
    for (id, body) in [("m-1", &single), ("m-2", &mixed), ("m-3", &paid("twin", "Cart", "ada", "cart's"))] {
        assert_eq!(deliver(&stack, &consumer, id, body, 1).await, "unknown");
    }
    // Its body needs several rows.
    let large = paid("large", "Order", "ada", &SECRET.repeat(30_000)).to_string();
    let mut rejected =
        QuarantinedMessage::new(stack.name(["functions", "outbox-relay"]), Reason::Permanent, "too large", large);
    (rejected.event_key, rejected.destinations) = (Some("order-api#large".to_owned()), vec!["topic".to_owned()]);
    Quarantine::new(database(&stack), stack.name(["tables", "quarantine"]))
        .add(&rejected, deadline(&stack))
        .await
        .unwrap();
    put(&stack, "inbox", item([("pk", text("billing#order-api#old"))])).await;

    let ambiguous = tool.run(&["erase", "ada", "--yes"]);
    assert!(String::from_utf8_lossy(&ambiguous.stderr).contains("one of Cart#ada, Order#ada"), "{ambiguous:?}");
    assert_eq!(tool.run(&["erase", "Order#ada"]).status.code(), Some(2), "nobody can answer the question");
    writes.store(1, Ordering::SeqCst);
    let (status, plan) = tool.json(&["erase", "Order#ada", "--dry-run"]);
    let relay = format!("quarantine of {}: large", rejected.owner);
    let expected = [
        "outbox: old-event",
        "quarantine of notification: first",
        "quarantine of notification: single",
        &relay,
        "timers: unpaid",
    ];
    assert_eq!(listed(&plan, "erased"), expected, "{plan}");
    assert_eq!((status, listed(&plan, "left")), (1, vec!["quarantine of notification: twin".to_owned()]));
    assert!(plan.to_string().contains("never published to topic") && !plan.to_string().contains(SECRET), "{plan}");
    assert_eq!(writes.load(Ordering::SeqCst), 1, "the dry run has written");

    // Each run has one write, so the next one starts from every state that a crash can leave.
    let mut runs = 0;
    while !places_with(&stack, SECRET).await.is_empty() {
        writes.store(1, Ordering::SeqCst);
        let (_, report) = tool.json(&["erase", "Order#ada", "--yes"]);
        runs += 1;
        assert!(runs < 20 && (runs >= 7 || report["left"].to_string().contains("AccessDenied")), "{runs}: {report}");
    }
    assert!(runs >= 7, "five items and two calls need more than {runs} writes");
    assert_eq!(places_with(&stack, "adam's").await, ["timers", "outbox"]);
    assert_eq!(places_with(&stack, "cart's").await, ["timers", "outbox", "quarantine"]);
    assert_eq!(places_with(&stack, r#"[["first","adam","first's"],["third","eve","third's"]]"#).await, ["quarantine"]);
    assert!(!stack.item("inbox", ["pk", "billing#order-api#old"]).await.is_empty());
    for (id, is_erased) in [("single", true), ("second", true), ("first", false), ("twin", false)] {
        let call = stack.item("pending-calls", ["pk", &format!("notification#order-api#{id}")]).await;
        assert_eq!((call.contains_key("discarded_at"), call.contains_key("body")), (is_erased, !is_erased), "{id}");
    }
    assert_eq!(tool.json(&["erase", "Order#ada", "--yes"]).1["erased"], json!([]));
    let story = tool.text(&["trace", "Order#ada"]);
    assert!(story.contains("erase Order#ada") && story.contains("arn:"), "{story}");

    // The queue delivers the same messages again, and then a copy.
    let sent = calls.load(Ordering::SeqCst);
    for (id, body) in [("m-1", &single), ("m-2", &mixed)] {
        assert_eq!(deliver(&stack, &consumer, id, body, 2).await, "already_quarantined");
    }
    assert_eq!(
        deliver(&stack, &consumer, "m-4", &json!([["second", "ada", SECRET], ["single", "ada", SECRET]]), 1).await,
        "permanent"
    );
    assert_eq!(calls.load(Ordering::SeqCst), sent);
    writes.store(usize::MAX, Ordering::SeqCst);
    assert_eq!(
        listed(&tool.json(&["erase", "Order#ada", "--yes"]).1, "erased"),
        ["quarantine of notification: second"]
    );
    assert_eq!(places_with(&stack, SECRET).await, [""; 0]);

    // Without its first event, the second one would get another id, and be called again.
    let numbered = json!([["position", "bob", "bob's"], ["position", "eve", "eve's"]]);
    assert_eq!(deliver(&stack, &consumer, "m-5", &numbered, 1).await, "unknown");
    let (status, report) = tool.json(&["erase", "bob", "--yes"]);
    assert!(status == 1 && report["left"].to_string().contains("without changing the others"), "{report}");
    assert_eq!(places_with(&stack, &numbered.to_string()).await, ["quarantine"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_erased_is_named() {
    let aws = FakeAws::start(1, |call, answer| {
        let message = |number, attributes: &[(&str, &str)]| {
            let mut row = quarantined("c0", number);
            row.insert("owner".to_owned(), text("c0"));
            row.extend(attributes.iter().map(|(name, value)| ((*name).to_owned(), text(*value))));
            row
        };
        let several = "later ones may have failed too, so do not discard it, but correct or remove this event and redrive the rest";
        let messages = [
            message(1, &[("body", "{broken 7}")]),
            message(2, &[("body", "17 and 71")]),
            message(3, &[("aggregate_id", "7")]),
            message(4, &[("detail", several)]),
        ];
        if let Some(settings) = answer.output.pointer_mut("/Functions/0/Environment/Variables") {
            settings["PENDING_CALLS_TABLE"] = json!("calls");
            settings["TIMERS_TABLE"] = json!("timers");
        } else if call.is("Query", "outbox") {
            let unset = event(7).into_iter().chain(item([("sk", text("unset")), ("published_at", text(""))])).collect();
            answer.output = page_of([kept("Order#7", "api#kept", None), event(7), unset]);
        } else if call.is("Scan", "quarantine") {
            answer.output = page_of(messages);
        } else if call.is("GetItem", "quarantine") {
            let row = messages.into_iter().find(|row| *row["pk"].as_s().unwrap() == call.input["Key"]["pk"]["S"]);
            answer.output = json!({"Item": page_of(row)["Items"][0]});
        } else if call.is("Scan", "calls") {
            answer.output = page_of([7, 8].map(|order| item([("pk", text(format!("c0#api#e{order}"))), ("path", text(format!("/orders/{order}")))])));
        } else if call.name.ends_with("/invocations") {
            // As a consumer of an earlier release.
            answer.output = json!({"dry_run": [{"verdict": "applied"}]});
        } else if call.form.contains("GetCallerIdentity") {
            answer.output = json!("<GetCallerIdentityResponse><GetCallerIdentityResult><Arn>arn:me</Arn></GetCallerIdentityResult></GetCallerIdentityResponse>");
        }
        // As the operator's policy of an earlier release.
        answer.is_denied = call.name == "TransactWriteItems" || call.is("Query", "timers");
    })
    .await;
    let (status, report) = aws.json(&["erase", "Order#7", "--yes"]);
    assert_eq!((status, &report["erased"]), (3, &json!([])), "{report}");
    assert!(report["unread"].to_string().contains("could not read the timers"), "{report}");
    let left = report["left"].as_array().unwrap();
    let expected = [
        ("event-7", "not published yet"),
        ("unset", "not published yet"),
        ("order-api#1", "contains the id"),
        ("order-api#3", "erase '#7'"),
        ("order-api#4", "unknown which are the entity's"),
        ("api#e7", "still needs the call"),
        ("kept", "dynamodb:DeleteItem"),
    ];
    assert_eq!(left.len(), expected.len(), "{report}");
    for (one, (id, reason)) in left.iter().zip(expected) {
        assert!(one["id"] == id && one["note"].as_str().unwrap().contains(reason), "{one}");
    }
    let told = aws.text(&["erase", "Order#7", "--yes"]);
    for text in
        ["Erased 0 items", "AccessDeniedException", "your own tables", "dead-letter queues", "stream", "backups"]
    {
        assert!(told.contains(text), "{text}: {told}");
    }
}

/// An order with a kept event, a timer for tomorrow, and the timer `again`, which has fired a minute ago.
fn order_with_a_fired_timer() -> Account {
    let mut account = Account::default();
    account.add_outbox("shop");
    account.add_consumer("shop", "search");
    account.subscribe("shop-search", &topic("shop"));
    account.set("shop-search", "TIMERS_TABLE", "timers");
    account.set("shop-search", "EVENT_SOURCE", "api");
    account.publish("shop", &Event::new("e-1", "o-1"));

    let mut fired = item([("pk", text("Order#o-1")), ("sk", text("Reminded#again")), ("event_type", text("Reminded"))]);
    fired.extend(item([("fired_id", text("event-again")), ("fired_at", number(now() - 60_000))]));
    account.put("timers", fired);
    account.put("timers", timer("Order#o-1", "tomorrow", 86_400));
    account
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_waits_for_a_timer_that_can_still_send_a_deletion() {
    fn replace_timer(account: &mut Account, seconds: i64) {
        let mut waiting = timer("Order#o-1", "again", 0);
        waiting.insert("due_at".to_owned(), number(now() + 1000 * seconds));
        account.tables.get_mut("timers").unwrap()[0] = waiting;
    }
    fn fire_earlier(account: &mut Account) {
        account.tables.get_mut("timers").unwrap()[0].insert("fired_at".to_owned(), number(now() - 3 * DAY));
    }
    let (applied, due) =
        (Some("search has applied the event of the fired timer again"), Some("the timer again, due at"));
    let cases: [(Change, Option<&str>); 11] = [
        (|account| replace_timer(account, -3600), due),
        (|account| replace_timer(account, 50), due),
        (|account| replace_timer(account, 600), None),
        (|_| {}, applied),
        (|account| account.apply("shop-search", "event-again", now()), None),
        (|account| account.put("timers", item([("pk", text("#claim#event-again")), ("sk", text("claim"))])), None),
        (|account| account.links[0].filter = Some(r#"{"type": ["OrderPlaced"]}"#.to_owned()), None),
        (|account| drop(account.handlers.insert("shop-search".to_owned(), vec!["OrderPlaced"])), None),
        (|account| account.denied.push("ListSubscriptions".to_owned()), applied),
        (fire_earlier, None),
        (
            |account| {
                fire_earlier(account);
                account.set("shop-search", "RETRY_HOURS", "96");
            },
            applied,
        ),
    ];
    for (number, (change, wait)) in cases.into_iter().enumerate() {
        let mut account = order_with_a_fired_timer();
        change(&mut account);
        let (before, aws) = (account.tables.clone(), account.serve().await);
        if let Some(wait) = wait {
            let (status, told) = aws.tell("erase Order#o-1 --yes");
            let words = Vec::from_iter(told.split_whitespace()).join(" ");
            assert!(status != 0 && words.contains(&format!("Wait until {wait}")), "case {number}: {told}");
            assert!(aws.account().tables == before, "case {number} has changed a table");
            let cancel = told.lines().find(|line| line.trim().starts_with("oncebox timers cancel")).unwrap();
            assert!(aws.paste(cancel, "--yes").status.success(), "case {number}: {cancel}");
        }
        let (status, told) = aws.tell("erase Order#o-1 --yes");
        assert_eq!(status, 0, "case {number}: {told}");
        assert!(aws.account().tables["timers"].iter().all(|row| row["sk"] == text("claim")), "case {number}");
    }
}
