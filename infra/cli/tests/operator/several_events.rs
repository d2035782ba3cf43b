//! The answers about a decoded message of another system, from the log and the rows that the library has written for it.

use std::time::Duration;

use oncebox::consumer::Consumer;
use oncebox::decode;
use oncebox::dynamodb::Database;
use oncebox::event::Envelope;
use oncebox::prelude::*;
use oncebox::time::Deadline;
use oncebox_testing::{MemoryStore, SqsBatch, item, number, text};
use oncebox_tests::Capture;
use serde_json::{Value, json};

use crate::support::account::{Account, Served, now, queue};
use crate::support::site::Site;

const SALES: &str = "s1 s2 s3 s4";
const GARBAGE: &str = "no event";
const REJECTED: [&str; 2] = ["s2", "s4"];

async fn book(sale: Message<Value>) -> Result<Effects, HandlerError> {
    if sale["is_rejected"] == true { Err(HandlerError::permanent("the till is closed")) } else { Ok(Effects::new()) }
}

fn sale(id: &str) -> Envelope {
    let data = json!({"is_rejected": REJECTED.contains(&id)});
    let event = json!({"specversion": "1.0", "id": id, "source": "/tills", "type": "Sold", "data": data});
    Envelope::parse(&event.to_string()).unwrap()
}

/// Delivers one message with these ids, and returns the log. The table `quarantine` exists.
async fn deliver(memory: &MemoryStore, ids: &str, quarantine: &str, receive_count: u32) -> Vec<Value> {
    let database = Database::new(memory.clone());
    let deadline = Deadline::after(database.now(), Duration::from_secs(300));
    let mut consumer = Consumer::new("billing", database).inbox("inbox").quarantine(quarantine);
    if ids != GARBAGE {
        consumer = consumer.decode(decode::with(|message| Ok(Vec::from_iter(message.body().split(' ').map(sale)))));
    }
    let (log, _guard) = Capture::start("info");
    let batch = SqsBatch::standard("shop-billing").record("m-1", ids).receive_count(receive_count).to_json();
    consumer.on_type("Sold", book).build().unwrap().process(&batch, deadline).await.unwrap();
    log.text().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn busy_consumer(log: Vec<Value>) -> Account {
    let mut account = Account::default();
    account.add_consumer("shop", "billing");
    (account.log, account.in_flight) = (log, 1);
    account
}

/// Delivers one message with these ids to a busy consumer.
async fn delivered(ids: &str) -> Served {
    let memory = MemoryStore::new();
    let mut account = busy_consumer(deliver(&memory, ids, "quarantine", 1).await);
    for mut row in memory.items("quarantine") {
        // The fake serves only strings and numbers.
        row.retain(|_, value| value.is_s() || value.is_n());
        row.insert("received_from".into(), text(queue("shop-billing")));
        account.put("shop-quarantine", row);
    }
    let unfinished = REJECTED.map(|id| json!({"key": format!("/tills#{id}"), "id": id}));
    account.discard_answer = Some(json!({"Ok": {"events": unfinished, "finished": 2}}));
    account.serve().await
}

/// Leaves the tables as a final discard does.
fn discard_finally(account: &mut Account) {
    account.tables.remove("shop-quarantine");
    let receipt = json!({"at": now() * 1000, "within": 1, "no_writes": true, "discarded": true}).to_string();
    for key in REJECTED.map(|id| text(format!("billing#/tills#{id}"))) {
        account.put(
            "shop-inbox",
            item([("pk", key), ("processed_at", number(now())), ("oncebox_receipt", text(&receipt))]),
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_event_is_not_called_retried_and_its_trace_leads_to_the_message() {
    let aws = delivered(SALES).await;
    for command in ["trace s4", "trace /tills#s4", "status"] {
        let (status, told) = aws.tell(command);
        assert!(status == 1 && !told.contains("retrie"), "{command}: {told}");
        let list = told.lines().find_map(|line| line.trim().strip_prefix("oncebox ")).unwrap();
        assert_eq!(aws.ask(list).1["messages"][0]["id"], "/tills#s2", "{told}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_cannot_be_quarantined_is_called_retried_until_it_is_quarantined() {
    for (ids, named) in [("s2", "s2"), (SALES, "s4"), (GARBAGE, "m-1")] {
        let memory = MemoryStore::new();
        let log = deliver(&memory, ids, "no-such-table", 1).await;
        assert!(log.iter().any(|line| line["message_quarantined"] == false), "{log:?}");
        let error = log.iter().rfind(|line| line["message"] == "record failed").unwrap()["error"].clone();
        let aws = busy_consumer(log).serve().await;

        let retrying = &aws.ask("status").1["consumers"][0]["retrying"];
        assert_eq!((&retrying["event_id"], &retrying["error"]), (&json!(named), &error));
        let (_, told) = aws.tell("status");
        assert!(told.contains("billing could not write its quarantine table") && !told.contains("Nothing"), "{told}");
        assert!(told.contains("no-such-table"), "{told}");
        let (_, story) = aws.tell(told.lines().find_map(|line| line.trim().strip_prefix("oncebox ")).unwrap());
        let finding = if ids == SALES { "not known what became" } else { "so far; it was not quarantined" };
        assert!(story.contains(finding), "{story}");

        let repaired = deliver(&memory, ids, "quarantine", 2).await;
        assert_eq!(repaired.iter().any(|line| line["message_quarantined"] == true), ids == SALES);
        aws.account().log.extend(repaired);
        let (_, told) = aws.tell("status");
        assert!(!told.contains("retrie") && !told.contains("could not write"), "{told}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newer_retry_does_not_hide_a_message_that_cannot_be_quarantined() {
    let mut log = deliver(&MemoryStore::new(), "s2", "no-such-table", 1).await;
    log.push(json!({"message": "record failed", "quarantined": false, "error": "down", "spans": [{"event_id": "s9"}]}));
    let (_, told) = busy_consumer(log).serve().await.tell("status");
    assert!(told.contains("billing could not write its quarantine table"), "{told}");
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_final_discard_a_trace_asks_for_the_source() {
    for ids in [SALES, "s2"] {
        let aws = delivered(ids).await;
        discard_finally(&mut aws.account());
        let (_, told) = aws.tell("trace s2");
        assert!(told.contains("not known") && told.contains("SOURCE#ID") && !told.contains("retrie"), "{told}");
        let (status, told) = aws.tell("trace /tills#s2");
        assert!(status == 0 && told.contains("billing discarded"), "{told}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_final_discard_shows_people_the_sources_and_json_only_the_ids() {
    let (aws, command) = (delivered(SALES).await, "quarantine discard m-1 --final --dry-run");
    let (_, told) = aws.tell(command);
    assert!(told.contains("2 events: /tills#s2, /tills#s4"), "{told}");
    assert_eq!(aws.ask(command).1["warnings"].as_object().unwrap().values().next(), Some(&json!(REJECTED)));

    let site = Site::open(&aws, &["ui", "--allow-writes"]).await;
    let form = site.form("/message?event=s2&consumer=billing", "act").await;
    let (_, page) = site.post("/final-discard", &form, &site.origin).await;
    assert!(page.contains(">/tills#s4</a>"), "{page}");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_discard_of_several_events_says_what_it_covers_and_nothing_forbids_it() {
    let (several, single) = (delivered(SALES).await, delivered("s2").await);
    for (command, discards) in
        [("trace s2", 2), ("quarantine list", 2), ("quarantine discard m-1", 1), ("quarantine show s2", 0)]
    {
        let (_, told) = several.tell(command);
        assert!(
            told.matches("all unfinished events").count() == discards && !told.contains("do not discard"),
            "{told}"
        );
        assert!(!single.tell(command).1.contains("all unfinished events"), "{command}");
    }
    assert!(several.ask("quarantine show s2").1["messages"][0]["detail"].to_string().contains("do not discard it"));
}
