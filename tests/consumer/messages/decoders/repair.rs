//! Dry runs, quarantine, edits, redrives and pending calls of decoded messages.

use std::sync::Arc;

use lambda_runtime::{Context, LambdaEvent, Service};
use oncebox::consumer::Consumer;
use oncebox::decode::attribute;
use oncebox::dynamodb::Database;
use oncebox::event::{Message, MessageAttribute};
use oncebox::http::{HttpCall, OnUnknown, Provider, Request, Response};
use oncebox::operations::{Entry, PendingCallError, PendingCalls, Quarantine, Replay, Resolution};
use oncebox::quarantine::Reason;
use oncebox::time::Deadline;
use oncebox_testing::{MemoryPublisher, MemoryStore, PausedClock, ScriptedTransport, SqsBatch, database};
use serde_json::value::to_raw_value;
use serde_json::{Value, json};

use super::{plain, plain_decoder};
use crate::fixture::Does::{FailPermanently, Pay};
use crate::fixture::{Does, Function};

const QUEUE: &str = "https://sqs.eu-central-1.amazonaws.com/000000000000/q";

fn function() -> Function {
    Function::with(|builder| builder.decode(plain_decoder().id(attribute("id")).subject("/account")))
}

fn batch(handler: Does) -> SqsBatch {
    SqsBatch::standard("q").record("m-1", &plain("1", handler).to_string()).message_attribute("id", "e-1")
}

fn deadline() -> Deadline {
    PausedClock::start().deadline_in(60_000)
}

async fn only_entry(database: &Database) -> (Quarantine, Entry) {
    let quarantine = Quarantine::new(database.clone(), "quarantine");
    let [summary] = quarantine.summaries(None, None).await.unwrap().entries.try_into().unwrap();
    let entry = quarantine.load(&summary.key).await.unwrap().unwrap();
    (quarantine, entry)
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_takes_message_attributes() {
    let function = function();
    function.invoke(&batch(Pay).to_json()).await.unwrap();
    let body = plain("1", Pay).to_string();
    let with_id = |id| json!({"body": body, "messageAttributes": {"id": {"stringValue": id}}});
    let request = to_raw_value(&json!({"dry_run": [with_id("e-1"), with_id("e-2"), body]})).unwrap();
    let response = function.consumer.clone().into_service().call(LambdaEvent::new(request, Context::default()));
    let response = json!(response.await.unwrap());
    assert_eq!([0, 1, 2].map(|index| &response["dry_run"][index]["verdict"]), ["duplicate", "applied", "malformed"]);
    assert_eq!(function.paid("a"), 1);
}

#[tokio::test(start_paused = true)]
async fn copies_share_one_entry_with_the_decoded_identity() {
    let function = function();
    for attempt in ["1", "2"] {
        function.invoke(&batch(FailPermanently).message_attribute("attempt", attempt).to_json()).await.unwrap();
    }
    let (_, Entry { message, .. }) = only_entry(&function.database).await;
    assert_eq!(
        [message.event_key.unwrap(), message.event_type, message.aggregate_id],
        ["/payments#e-1", "Payment", "a"]
    );
    assert_eq!(message.body, plain("1", FailPermanently).to_string());
}

#[tokio::test(start_paused = true)]
async fn an_edited_message_is_redriven_with_its_attributes_of_any_size() {
    for bytes in [1, 20_000, 900_000] {
        let (function, note) = (function(), "\"".repeat(bytes));
        function.invoke(&batch(FailPermanently).message_attribute("note", &note).to_json()).await.unwrap();
        let (quarantine, entry) = only_entry(&function.database).await;
        let mut edited = entry.message.clone();
        edited.body = plain("1", Pay).to_string();
        quarantine.replace(&entry, &edited, deadline()).await.unwrap();

        let (publisher, routes) = (Arc::new(MemoryPublisher::default()), json!({"*": [QUEUE]}).to_string());
        let replay = Replay::new(function.database.clone(), publisher.clone(), "outbox", routes.parse().unwrap());
        let (_, entry) = only_entry(&function.database).await;
        replay.redrive(&quarantine, &entry, &QUEUE.parse().unwrap(), deadline()).await.unwrap();

        let (_, sent) = publisher.accepted().remove(0);
        let expected =
            [("id", "e-1"), ("note", &note)].map(|(name, value)| (name.into(), MessageAttribute::string(value)));
        assert_eq!((sent.body, sent.original_attributes), (edited.body, Some(expected.into())));
        assert!(function.memory.items("quarantine").iter().all(|row| row.contains_key("closed_at")), "{bytes}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_with_an_unknown_outcome_is_resolved_without_the_decoder() {
    async fn mail(_: Message<Value>) -> anyhow::Result<HttpCall> {
        Ok(HttpCall::not_idempotent(Request::post("/mails"), OnUnknown::Quarantine))
    }
    let (database, transport) = (database(MemoryStore::new()), Arc::new(ScriptedTransport::default()));
    transport.on_send(Response::new(500, ""));
    let consumer = Consumer::new("mail", database.clone()).inbox("inbox").quarantine("quarantine");
    let provider = Provider::new("pending-calls", "https://mail.test", transport.clone()).unwrap();
    let consumer = consumer.http(provider).decode(plain_decoder()).on_type("Payment", mail).build().unwrap();
    let soon = || Deadline::after(database.now(), std::time::Duration::from_secs(60));
    consumer.process(&batch(Pay).to_json(), soon()).await.unwrap();
    tokio::time::sleep(std::time::Duration::from_secs(600)).await;

    let (_, Entry { mut message, .. }) = only_entry(&database).await;
    assert_eq!(message.reason, Reason::Unknown);
    let calls = PendingCalls::new(database.clone(), "pending-calls");
    let call = calls.find(&message).await.unwrap();
    (message.reason, message.decoded_hash) = (Reason::Permanent, Some("1:other".to_owned()));
    assert!(matches!(calls.find(&message).await, Err(PendingCallError::OtherEvent)));
    calls.resolve(&call, Resolution::Executed(Response::new(200, "")), soon()).await.unwrap();

    let results = consumer.process(&batch(Pay).to_json(), soon()).await.unwrap();
    assert_eq!((results[0].verdict.name(), transport.requests().len()), ("applied", 1));
}
