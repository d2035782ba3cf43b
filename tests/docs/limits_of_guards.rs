//! The races that neither guards nor checks prevent, each without and with the remedy that the manual states.

use std::time::Duration;

use oncebox::prelude::*;
use oncebox_testing::{Given, MemoryStore, SqsMessage, database};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

fn items() -> Table {
    Table::new("items", ["id"])
}

fn given(item: Value) -> Given {
    Given::new().table("items", ["id"]).put("items", item)
}

fn does(step: &str) -> SqsMessage {
    SqsMessage::json("Step", &json!(step).to_string())
}

fn stored(memory: &MemoryStore) -> Option<Value> {
    memory.value("items", "a")
}

#[derive(Deserialize)]
struct Counter {
    n: u64,
}

async fn count(reads: &Reads) -> Result<u64, HandlerError> {
    Ok(reads.get_item::<Counter>(&items(), "a").await?.unwrap().n)
}

#[test]
fn after_a_call_only_a_new_read_or_an_addition_keeps_another_writers_update() {
    async fn call(how: Message<String>, reads: Reads) -> Result<HttpCall, HandlerError> {
        let before = reads.get_item::<Counter>(&items().unchecked(), "a").await?.unwrap().n;
        let call = HttpCall::idempotent(Request::post("/mails").json(&before)?, Duration::from_hours(1));
        Ok(call.then(move |_, reads| {
            let (how, item) = (how.clone(), items().item("a"));
            async move {
                Ok(Effects::new().apply(match how.as_str() {
                    "read again" => item.set("n", count(&reads).await? + 1),
                    "add" => item.add("n", 1),
                    _ => item.set("n", before + 1),
                }))
            }
        }))
    }
    for (how, n) in [("set", 1), ("read again", 11), ("add", 11)] {
        given(json!({"id": "a", "n": 0}))
            .setting("MAIL_URL", "https://mail.test")
            .function(|env| env.consumer("mail", ()).http(env.provider("MAIL")).on_type("Step", call))
            // This is the transaction that stores the call, after the handler's read.
            .before_commit(|memory| memory.put_value("items", json!({"id": "a", "n": 10})))
            .when(does(how))
            .then_applied()
            .then_has("items", "a", json!({"n": n}));
    }
}

#[test]
fn in_an_unchecked_table_only_a_plain_struct_guards_an_attribute_that_is_missing() {
    #[derive(Deserialize)]
    struct Plain {
        balance: Option<u64>,
    }
    #[derive(Deserialize)]
    struct Flattened {
        #[serde(flatten)]
        fields: Plain,
    }
    #[derive(Deserialize)]
    #[serde(tag = "kind")]
    enum Tagged {
        Account { balance: Option<u64> },
    }
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Account { balance: Option<u64> },
    }
    async fn close_if_empty(shape: Message<String>, reads: Reads) -> Result<Effects, HandlerError> {
        let table = items().unchecked();
        let balance = match shape.as_str() {
            "plain" => reads.get_item::<Plain>(&table, "a").await?.unwrap().balance,
            "flattened" => reads.get_item::<Flattened>(&table, "a").await?.unwrap().fields.balance,
            "tagged" => reads.get_item(&table, "a").await?.and_then(|Tagged::Account { balance }| balance),
            "untagged" => reads.get_item(&table, "a").await?.and_then(|Untagged::Account { balance }| balance),
            _ => reads.get_item::<Value>(&table, "a").await?.unwrap()["balance"].as_u64(),
        };
        Ok(if balance.is_none() { Effects::new().apply(items().item("a").delete()) } else { Effects::new() })
    }
    for shape in ["plain", "flattened", "tagged", "untagged", "value"] {
        let scenario = given(json!({"id": "a", "kind": "Account"}))
            .function(|env| env.consumer("closing", ()).on_type("Step", close_if_empty))
            .before_commit(|memory| {
                memory.put_value("items", json!({"id": "a", "kind": "Account", "balance": 5}))
            })
            .when(does(shape))
            .then_applied();
        assert_eq!(stored(scenario.kit().memory()).is_some(), shape == "plain", "{shape}");
    }
}

/// While one handler books the free seat 2, others cancel a booking of seat 1, and book seat 2.
#[test]
fn only_a_number_that_grows_guards_the_content_of_a_list() {
    #[derive(Serialize, Deserialize)]
    struct Booking {
        show: String,
        user: String,
        seat: u8,
    }
    async fn book(_: Message<String>, reads: Reads) -> Result<Effects, HandlerError> {
        let bookings = Table::new("bookings", ["show", "user"]).guarded_by(&items(), "n");
        if reads.all::<Booking>(bookings.list("a")).await?.iter().any(|booking| booking.seat == 2) {
            return Ok(Effects::new());
        }
        let booking = Booking { show: "a".into(), user: "ann".into(), seat: 2 };
        Ok(Effects::new().apply(bookings.insert(&booking)).apply(items().item("a").add("n", 1)))
    }
    for (change_of_cancellation, holders) in [(-1, 2), (1, 1)] {
        let scenario = given(json!({"id": "a", "n": 1}))
            .table("bookings", ["show", "user"])
            .put("bookings", json!({"show": "a", "user": "bob", "seat": 1}))
            .function(|env| env.consumer("seats", ()).on_type("Step", book))
            .before_commit(move |memory| {
                memory.put_value("bookings", json!({"show": "a", "user": "bob", "seat": 2}));
                memory.put_value("items", json!({"id": "a", "n": 1 + change_of_cancellation + 1}));
            })
            .when(does("book"))
            .then_applied();
        let bookings: Vec<Booking> = scenario.kit().memory().values("bookings");
        assert_eq!(bookings.iter().filter(|booking| booking.seat == 2).count(), holders);
    }
}

#[tokio::test]
async fn outside_of_an_event_or_request_only_the_reads_of_the_closure_are_checked() {
    for (is_inside, copy) in [(false, 1), (true, 2)] {
        let memory = MemoryStore::new().table("items", ["id"]);
        memory.put_value("items", json!({"id": "a", "n": 1}));
        let outbox = Outbox::new(database(memory.clone()), "outbox", "/test");
        let outside = count(&Reads::new(database(memory.clone()))).await.unwrap();
        let decide = async |reads: Reads| {
            let n = if is_inside { count(&reads).await? } else { outside };
            memory.put_value("items", json!({"id": "a", "n": 2}));
            Ok::<_, Error>((Transaction::new().apply(items().item("copy").set("n", n).or_create()), ()))
        };
        outbox.run(decide).await.unwrap();
        assert_eq!(memory.value::<Value>("items", "copy").unwrap()["n"], copy);
    }
}

#[test]
fn an_item_from_an_index_is_collected_once_if_its_second_read_decides() {
    #[derive(Deserialize)]
    struct Invoice {
        id: String,
        status: String,
    }
    async fn collect(_: Message<String>, reads: Reads) -> Result<Effects, HandlerError> {
        let mut effects = Effects::new();
        for found in reads
            .all::<Invoice>(items().unchecked().list("open").index("by_status", ["status"]))
            .await?
        {
            let invoice: Option<Invoice> = reads.get_item(&items(), &found.id).await?;
            if invoice.is_some_and(|invoice| invoice.status == "open") {
                effects = effects.apply(items().item(found.id).set("status", "collected").add("n", 1));
            }
        }
        Ok(effects)
    }
    let given = given(json!({"id": "a", "status": "open"}))
        .index("items", "by_status", ["status"])
        .strict();
    given
        .system()
        .function(|env| env.consumer("invoices", ()).on_type("Step", collect), ["Step"])
        .run(|run| {
            (0..2).for_each(|_| run.publish(does("collect")));
            run.settle();
            assert_eq!(run.item("items", "a")["n"], 1);
        });
}

/// A mapper such as PynamoDB loads an item, and saves all of it on the condition that its version is unchanged.
#[tokio::test]
async fn a_mapper_that_locks_by_a_version_notices_only_writes_that_raise_it() {
    #[derive(Serialize, Deserialize)]
    struct Account {
        id: String,
        n: u64,
        version: u64,
    }
    for (how, is_kept) in [("forgets the version", false), ("update", true), ("put", true)] {
        let memory = MemoryStore::new().table("items", ["id"]);
        memory.put_value("items", json!({"id": "a", "n": 0, "version": 1}));
        let outbox = Outbox::new(database(memory.clone()), "outbox", "/test");
        let loaded: Account = memory.value("items", "a").unwrap();

        let ours = async |reads: Reads| {
            let Account { id, n, version } = reads.get_item(&items(), "a").await?.unwrap();
            let write = match how {
                "update" => items().item(id).set("n", n + 1).add("version", 1),
                "put" => items().put(Account { id, n: n + 1, version: version + 1 }),
                _ => items().item(id).set("n", n + 1),
            };
            Ok::<_, Error>((Transaction::new().apply(write), ()))
        };
        outbox.run(ours).await.unwrap();
        let save = items().replace(Account { version: 2, ..loaded }).if_eq("version", 1);
        let is_refused = outbox.commit(Transaction::new().apply(save)).await.is_err();
        assert_eq!((is_refused, stored(&memory).unwrap()["n"] == 1), (is_kept, is_kept), "{how}");
    }
}

/// Another program has stored both flags as numbers.
#[tokio::test]
async fn a_condition_takes_a_stored_1_for_true() {
    let memory = MemoryStore::new().table("items", ["id"]);
    memory.put_value("items", json!({"id": "a", "active": 1, "blocked": 1}));
    let outbox = Outbox::new(database(memory), "outbox", "/test");
    let holds = async |write| outbox.commit(Transaction::new().apply(write)).await.is_ok();
    let item = || items().item("a").add("n", 1);

    assert_eq!(
        [holds(item().if_eq("active", true)).await, holds(item().if_ne("blocked", true)).await],
        [true, false]
    );
    assert_eq!(
        [holds(item().if_eq("active", 1)).await, holds(item().if_ne("blocked", 1)).await],
        [true, false]
    );
}
