//! However a handler reads, it sees the earlier events of its message, and those that share its item in its batch.
//!
//! The tables are unchecked, because most of these reads would otherwise stop the commit.

use std::collections::BTreeMap;
use std::time::Duration;

use oncebox::consumer::{Consumer, HandlerError};
use oncebox::decode;
use oncebox::dynamodb::{Database, Table};
use oncebox::effect::{Effects, Reads};
use oncebox::event::{Envelope, Message};
use oncebox::outbox::{Outbox, Transaction};
use oncebox_testing::{Given, Kit, MemoryStore, Operation, Scenario, SqsMessage, item, text};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, builder, given, paid, payment};

#[derive(Serialize, Deserialize)]
struct Flattened {
    id: String,
    #[serde(flatten)]
    rest: BTreeMap<String, Value>,
}

#[derive(Deserialize)]
struct Account {
    paid: usize,
}

fn accounts() -> Table {
    Table::new("accounts", ["id"]).unchecked()
}

fn seats() -> Table {
    Table::new("seats", ["show", "seat"]).unchecked()
}

/// Reads each word as an event.
fn words() -> decode::Decoder {
    decode::with(|message| {
        let event =
            |word: &str| Envelope::new("/test", word, "Payment", &Payment { account: word.to_owned(), handler: Pay });
        Ok(message.body().split(' ').map(event).collect::<Result<Vec<_>, _>>()?)
    })
}

/// Ten events as a batch, and as one message.
fn deliveries() -> [Vec<SqsMessage>; 2] {
    let names = || (0..10).map(|number| format!("e{number}"));
    [names().map(SqsMessage::body).collect(), vec![SqsMessage::body(Vec::from_iter(names()).join(" "))]]
}

fn transactions(scenario: &Scenario<Consumer>) -> usize {
    scenario.kit().store().calls().iter().filter(|call| call.operation == Operation::Transact).count()
}

#[test]
fn puts_that_each_add_an_attribute_keep_all_of_them() {
    let add = async |event: Message<Payment>, reads: Reads| {
        let mut account: Flattened = reads.get_item(&accounts(), "a").await?.unwrap();
        account.rest.insert(event.account.clone(), true.into());
        Ok::<_, HandlerError>(Effects::new().apply(accounts().folding().put(&account)))
    };
    for messages in deliveries() {
        let given = given();
        let scenario = given.consumer(|kit| builder(kit).decode(words()).on(add).build()).when_batch(messages);
        let scenario = scenario.then_item("accounts", ["a"], |account| assert_eq!(account.len(), 2 + 10));
        assert_eq!(transactions(&scenario), 1);
    }
}

#[test]
fn a_map_shows_the_attributes_that_earlier_additions_have_created() {
    let vote = async |event: Message<Payment>, reads: Reads| {
        let votes: BTreeMap<String, Value> = reads.get_item(&accounts(), "a").await?.unwrap();
        let add = accounts().item("a").add(&event.account, 1);
        Ok::<_, HandlerError>(if votes.len() < 2 + 3 { Effects::new().apply(add) } else { Effects::new() })
    };
    for messages in deliveries() {
        let scenario = given().consumer(|kit| builder(kit).decode(words()).on(vote).build()).when_batch(messages);
        scenario.then_applied().then_item("accounts", ["a"], |account| assert_eq!(account.len(), 2 + 3));
    }
}

#[test]
fn an_item_that_was_empty_is_not_deleted_after_a_neighbour_has_filled_it() {
    for table in [accounts(), accounts().folding()] {
        let handle = move |event: Message<Payment>, reads: Reads| {
            let table = table.clone();
            async move {
                let account: Flattened = reads.get_item(&table, "a").await?.unwrap();
                Ok::<_, HandlerError>(match event.account.as_str() {
                    "fill" => Effects::new().apply(table.item("a").set("note", 1)),
                    _ if account.rest.is_empty() => Effects::new().apply(table.item("a").delete()),
                    _ => Effects::new(),
                })
            }
        };
        given()
            .put("accounts", json!({"id": "a"}))
            .consumer(|kit| builder(kit).on(handle).build())
            .when_batch(["fill", "tidy"].map(|name| payment(name, Pay)))
            .then_has("accounts", "a", json!({"note": 1}));
    }
}

/// A floor lets `take` commit with a read that is older than the write of `mark`, which does not fold.
#[test]
fn a_map_is_not_read_from_a_copy_that_is_older_than_a_write_of_the_batch() {
    let handle = async |event: Message<Payment>, reads: Reads| {
        let table = accounts().folding();
        let write = match event.account.as_str() {
            "mark" => accounts().item("a").set("mark", true),
            "take" => {
                reads.get_item::<Account>(&table, "a").await?;
                table.item("a").add("paid", 1).leaving_at_least(0)
            }
            _ => table.put(reads.get_item::<Flattened>(&table, "a").await?.unwrap()),
        };
        Ok::<_, HandlerError>(Effects::new().apply(write))
    };
    given()
        .consumer(|kit| builder(kit).on(handle).build())
        .when_batch(["mark", "take", "put"].map(|name| payment(name, Pay)))
        .then_has("accounts", "a", json!({"mark": true, "paid": 1}));
}

#[test]
fn a_map_is_not_put_back_while_a_neighbour_adds_an_attribute_in_another_transaction() {
    let handle = async |event: Message<Payment>, reads: Reads| {
        let count = Effects::new().apply(accounts().item("a").add("paid", 1));
        Ok::<_, HandlerError>(match event.account.as_str() {
            "mark" => Effects::new().apply(accounts().item("b").set("mark", true)),
            "count" => count,
            _ => count.apply(accounts().put(reads.get_item::<Flattened>(&accounts(), "b").await?.unwrap())),
        })
    };
    given()
        .consumer(|kit| builder(kit).on(handle).build())
        .when_batch(["mark", "count", "put"].map(|name| payment(name, Pay)))
        .then_applied()
        .then_has("accounts", "b", json!({"mark": true}));
}

/// A way to find out how many seats are booked.
#[derive(Debug, Clone, Copy)]
enum Way {
    List,
    Scan,
    AllOfIndex,
    PageOfIndex,
    ScanOfIndex,
    Outbox,
    /// The outbox, while a read through `Reads` is open.
    OutboxBesideReads,
    RunOfOutbox,
    Database,
    Store,
    KeptReads,
    OwnClient,
}

#[derive(Clone)]
struct Clients {
    outbox: Outbox,
    database: Database,
    memory: MemoryStore,
}

impl Way {
    async fn count(self, reads: &Reads, clients: &Clients) -> Result<usize, HandlerError> {
        let (accounts, Clients { outbox, database, memory }) = (accounts(), clients);
        let by_hall = || seats().list("hall").index("by_hall", ["hall"]);
        let key = || item([("id", text("a"))]);
        let paid_of = |item: Option<oncebox::dynamodb::Item>| item.unwrap()["paid"].as_n().unwrap().parse().unwrap();
        Ok(match self {
            Self::List => reads.all::<Value>(seats().list("show")).await?.len(),
            Self::Scan => reads.all::<Value>(seats().scan()).await?.len(),
            Self::AllOfIndex => reads.all::<Value>(by_hall()).await?.len(),
            Self::PageOfIndex => reads.page::<Value>(by_hall()).await?.items.len(),
            Self::ScanOfIndex => reads.all::<Value>(seats().scan().index("by_hall", ["hall"])).await?.len(),
            Self::Outbox => outbox.get_item::<Account>(&accounts, "a").await?.unwrap().paid,
            Self::OutboxBesideReads => {
                let other = reads.get_item::<Account>(&accounts, "b");
                futures::join!(other, outbox.get_item::<Account>(&accounts, "a")).1?.unwrap().paid
            }
            Self::RunOfOutbox => {
                let read = |reads: Reads| async move {
                    let account: Option<Account> = reads.get_item(&self::accounts(), "a").await?;
                    Ok::<_, HandlerError>((Transaction::new(), account.unwrap().paid))
                };
                outbox.run(read).await?
            }
            Self::Database => paid_of(database.get("accounts", key()).await?),
            Self::Store => paid_of(database.store().get("accounts", key()).await?),
            Self::KeptReads => paid_of(Reads::new(database.clone()).get(&accounts, key()).await?),
            Self::OwnClient => {
                tokio::time::sleep(Duration::from_millis(1)).await;
                paid_of(memory.item("accounts", ["a"]))
            }
        })
    }

    /// Books a seat below a limit of 3. With `reads_parent`, the handler first reads the item that every booking changes.
    fn book(self, reads_parent: bool, messages: Vec<SqsMessage>) {
        let given: Given = given().table("seats", ["show", "seat"]).index("seats", "by_hall", ["hall"]);
        let consumer = |kit: &Kit| {
            let clients = Clients { outbox: kit.outbox(), database: kit.database(), memory: kit.memory().clone() };
            let book = move |event: Message<Payment>, reads: Reads| {
                let clients = clients.clone();
                async move {
                    if reads_parent {
                        reads.get_item::<Account>(&accounts(), "a").await?;
                    }
                    if self.count(&reads, &clients).await? >= 3 {
                        return Ok::<_, HandlerError>(Effects::new());
                    }
                    let seat = json!({"show": "show", "seat": event.account, "hall": "hall"});
                    Ok(Effects::new().apply(accounts().item("a").add("paid", 1)).apply(seats().replace(seat)))
                }
            };
            builder(kit).decode(words()).on(book).build()
        };
        let scenario = given.consumer(consumer).when_batch(messages).then_applied();
        assert_eq!(scenario.kit().memory().items("seats").len(), 3, "{self:?}");
        scenario.then_item("accounts", ["a"], paid(3));
    }
}

const WAYS: [Way; 12] = [
    Way::List,
    Way::Scan,
    Way::AllOfIndex,
    Way::PageOfIndex,
    Way::ScanOfIndex,
    Way::Outbox,
    Way::OutboxBesideReads,
    Way::RunOfOutbox,
    Way::Database,
    Way::Store,
    Way::KeptReads,
    Way::OwnClient,
];

#[test]
fn every_way_to_read_shows_the_earlier_events_of_a_message() {
    for way in WAYS {
        let [_, message] = deliveries();
        way.book(false, message);
    }
}

#[test]
fn every_way_to_read_shows_the_events_that_have_changed_the_parent() {
    for way in WAYS {
        deliveries().into_iter().for_each(|messages| way.book(true, messages));
    }
}

#[test]
fn a_list_of_another_table_does_not_prevent_folding() {
    let handle = async |_: Message<Payment>, reads: Reads| {
        reads.get_item::<Account>(&accounts(), "a").await?;
        reads.all::<Value>(seats().list("hall").index("by_hall", ["hall"])).await?;
        Ok::<_, HandlerError>(Effects::new().apply(accounts().item("a").add("paid", 1)))
    };
    for messages in deliveries() {
        let given = given().table("seats", ["show", "seat"]).index("seats", "by_hall", ["hall"]);
        let scenario = given.consumer(|kit| builder(kit).decode(words()).on(handle).build()).when_batch(messages);
        assert_eq!(transactions(&scenario.then_item("accounts", ["a"], paid(10))), 1);
    }
}

/// After the third event, the account would have enough for the second.
#[test]
fn an_event_does_not_pass_a_refused_one_of_its_message() {
    let book = async |event: Message<Payment>| {
        let change = accounts().item("a").add("paid", &event.account).leaving_at_least(0);
        Ok::<_, HandlerError>(Effects::new().apply(change))
    };
    given()
        .consumer(|kit| builder(kit).decode(words()).on(book).build())
        .when(SqsMessage::body("5 -10 7"))
        .then_retried([0])
        .then_item("accounts", ["a"], paid(12));
}

#[test]
fn an_event_of_a_fifo_message_does_not_pass_one_whose_commit_fails() {
    let book = async |event: Message<Payment>| {
        let change = accounts().item("a").add("paid", &event.account).leaving_at_least(0);
        Ok::<_, HandlerError>(Effects::new().apply(change))
    };
    given()
        .fifo()
        .consumer(|kit| builder(kit).decode(words()).on(book).build())
        .when(SqsMessage::body("5 -10 7"))
        .then_retried([0])
        .then_item("accounts", ["a"], paid(5));
}
