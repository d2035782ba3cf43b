//! Quarantined messages of a FIFO queue.

use std::sync::{Arc, Mutex};

use oncebox::dynamodb::Item;
use oncebox::time::{Clock, SystemClock};
use oncebox_testing::{item, number, text};
use serde_json::{Value, json};

use crate::support::fake::{FakeAws, item_of};
use crate::support::rows::{event, quarantined};
use crate::support::site::{Site, UNTOUCHED};
use crate::support::tables::Tables;
use crate::support::tool::Run;

const FIFO_QUEUE: &str = "arn:aws:sqs:us-east-1:1:c0.fifo";

/// The consumer `c0` with four events of one order in quarantine. The first one was redriven, and has failed again.
struct System {
    aws: FakeAws,
    tables: Arc<Tables>,
    /// The name of the queue and the id of the event, for each message.
    sent: Arc<Mutex<Vec<String>>>,
}

impl System {
    /// The events show their order in the field `ordered_by`.
    async fn start(ordered_by: &str, reads_fifo: bool) -> Self {
        let (tables, sent) = (Arc::new(Tables::default()), Arc::new(Mutex::new(Vec::new())));
        let now = SystemClock.now();
        for (position, failure) in [(1, 5), (2, 2), (3, 3), (4, 4)] {
            let mut body = json!({"specversion": "1.0", "id": format!("e{position}"), "source": "c0", "type": "OrderPlaced",
                "aggregatetype": "Order", "subject": "1", "time": now.to_string()});
            body[ordered_by] = match ordered_by {
                "time" => json!((now - jiff::SignedDuration::from_secs(10 - position)).to_string()),
                _ => json!(position.to_string()),
            };
            let at = now.as_millisecond() - 100 + failure;
            tables.put("quarantine", rejected(&body, at));
            tables.put("outbox", kept(&body, at));
        }

        let (rows, messages) = (Arc::clone(&tables), Arc::clone(&sent));
        let aws = FakeAws::start(1, move |call, answer| {
            rows.answer(call, answer);
            if let Some(Value::Array(mappings)) = answer.output.get_mut("EventSourceMappings").filter(|_| reads_fifo) {
                let mut fifo = mappings[0].clone();
                (fifo["UUID"], fifo["EventSourceArn"]) = (json!("fifo"), json!(FIFO_QUEUE));
                mappings.push(fifo);
            } else if call.name == "GetQueueUrl" {
                answer.output["QueueUrl"] =
                    json!(format!("http://127.0.0.1/1/{}", call.input["QueueName"].as_str().unwrap()));
            } else if call.name == "SendMessageBatch" {
                let queue = call.input["QueueUrl"].as_str().unwrap().rsplit('/').next().unwrap();
                let accept = |entry: &Value| {
                    let event: Value = serde_json::from_str(entry["MessageBody"].as_str().unwrap()).unwrap();
                    messages.lock().unwrap().push(format!("{queue} {}", event["id"].as_str().unwrap()));
                    json!({"Id": entry["Id"], "MessageId": "m"})
                };
                let accepted = Value::from_iter(call.input["Entries"].as_array().unwrap().iter().map(accept));
                answer.output = json!({"Successful": accepted, "Failed": []});
            } else if call.name == "TransactWriteItems" {
                let keys =
                    call.input["TransactItems"].as_array().unwrap().iter().filter_map(|one| one["Delete"].get("Key"));
                keys.for_each(|key| rows.delete("quarantine", &item_of(key)));
            } else if call.name.ends_with("/invocations") {
                let verdicts =
                    call.input["dry_run"].as_array().into_iter().flatten().map(|_| json!({"verdict": "applied"}));
                answer.output = json!({"dry_run": Value::from_iter(verdicts)});
            } else if call.form.starts_with("Action=GetCallerIdentity") {
                let result =
                    "<GetCallerIdentityResult><Arn>arn:aws:iam::1:user/operator</Arn></GetCallerIdentityResult>";
                answer.output = json!(format!("<GetCallerIdentityResponse>{result}</GetCallerIdentityResponse>"));
            }
        })
        .await;
        Self { aws, tables, sent }
    }

    fn list(&self) -> String {
        self.aws.json(&["quarantine", "list"]).1["list"].as_str().unwrap().to_owned()
    }

    fn sent(&self) -> String {
        self.sent.lock().unwrap().join(", ")
    }
}

fn rejected(body: &Value, at: i64) -> Item {
    let id = body["id"].as_str().unwrap();
    let mut row = quarantined("", usize::try_from(at).unwrap());
    row.extend(item([
        ("pk", text(format!("c0#c0#{id}"))),
        ("owner", text("c0")),
        ("received_from", text(FIFO_QUEUE)),
        ("event_key", text(format!("c0#{id}"))),
        ("aggregate_id", text("1")),
        ("message_group", text("Order#1")),
        ("body", text(body.to_string())),
    ]));
    row
}

fn kept(body: &Value, at: i64) -> Item {
    let mut row = event(1);
    row.extend(item([
        ("sk", text(body["id"].as_str().unwrap())),
        ("body", text(body.to_string())),
        ("created_at", number(at)),
        ("published_at", number(at)),
    ]));
    row
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_is_redriven_in_the_order_of_its_events() {
    for ordered_by in ["sequence", "time"] {
        let system = System::start(ordered_by, true).await;
        let (status, done) = system.aws.json(&["quarantine", "redrive", &system.list(), "--yes"]);
        assert_eq!((status, &*system.sent()), (0, "c0.fifo e1, c0.fifo e2, c0.fifo e3, c0.fifo e4"), "{done}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_is_not_sent_after_a_later_one_of_the_same_command() {
    let system = System::start("sequence", true).await;
    let (status, done) = system.aws.json(&["quarantine", "redrive", "e2", "e1", "--yes"]);
    assert_eq!((status, &*system.sent()), (1, "c0.fifo e2"), "{done}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_whose_event_is_not_kept_is_held_back_on_the_page_too() {
    let system = System::start("sequence", true).await;
    system.tables.delete("outbox", &item([("pk", text("Order#1")), ("sk", text("e1"))]));
    let (status, done) = system.aws.json(&["quarantine", "redrive", "e1", "--yes"]);
    assert!(status == 1 && done["failed"].to_string().contains("no outbox keeps this event"), "{done}");

    let site = Site::open(&system.aws, &["ui", "--allow-writes"]).await;
    let form = site.form("/message?event=e1&consumer=c0", "act").await + "&verb=redrive";
    let (_, page) = site.post("/act", &form, &site.origin).await;
    assert!(page.contains("held back") && page.contains("--out-of-order"), "{page}");
    assert_eq!(system.sent(), "");
    assert!(system.aws.paste(done["conditional"][0]["command"].as_str().unwrap(), "--yes").status.success());
    assert_eq!(system.sent(), "c0.fifo e1");
}

#[tokio::test(flavor = "multi_thread")]
async fn later_events_wait_for_one_that_was_edited_after_the_list_was_saved() {
    let system = System::start("sequence", true).await;
    let (list, key) = (system.list(), item([("pk", text("c0#c0#e1")), ("sk", text("hash"))]));
    let mut edited = system.tables.get("quarantine", &key).unwrap();
    edited.insert("sk".to_owned(), text("edited"));
    system.tables.delete("quarantine", &key);
    system.tables.put("quarantine", edited);
    let (status, done) = system.aws.json(&["quarantine", "redrive", &list, "--yes"]);
    assert_eq!((status, &*system.sent()), (1, ""), "{done}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_counts_a_consumer_with_two_queues_once_and_redrives_in_order() {
    let system = System::start("sequence", true).await;
    let site = Site::open(&system.aws, &["ui", "--allow-writes"]).await;
    let (page, _) = site.read_until("/live", "c0 (FIFO)").await;
    assert_eq!((page.matches("4 permanent</a>").count(), page.matches("<dt>applied</dt>").count()), (1, 1), "{page}");

    let form = format!("{}&verb=redrive&{UNTOUCHED}", site.select("/quarantine", &["e1", "e2", "e3", "e4"]).await);
    let (status, done) = site.post("/selection", &form, &site.origin).await;
    assert_eq!((status, &*system.sent()), (200, "c0.fifo e1, c0.fifo e2, c0.fifo e3, c0.fifo e4"), "{done}");
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_switch_back_the_refused_redrive_names_commands_that_repair_the_message() {
    let system = System::start("sequence", false).await;
    let (status, refused) = system.aws.json(&["quarantine", "redrive", &system.list(), "--yes"]);
    assert_eq!((status, &*system.sent()), (1, ""), "{refused}");
    let error = refused["failed"].as_object().unwrap().keys().find(|error| error.contains("does not read")).unwrap();
    for command in error.split('`').filter_map(|part| part.strip_prefix("oncebox ")) {
        let words: Vec<&str> = command.split(' ').map(|word| word.trim_matches('\'')).chain(["--yes"]).collect();
        let output = system.aws.run(&words);
        assert!(output.status.success(), "{command}: {output:?}");
    }
    assert_eq!(system.sent(), "c0 e1");
    assert_eq!(system.aws.json(&["quarantine", "list"]).1["total"], 3);
}
