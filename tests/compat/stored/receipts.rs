//! A restore redoes what earlier versions have committed, and finds no difference.
//!
//! `frozen/receipts-format-7.json.gz` is the result of `commit_all` for `SHOP` with the library of ad1d397c. These handlers ran there
//! too, but without the calls of `unchecked` and `guarded_by` in `Shop::new`, which are the steps of the changelog.
//! `frozen/receipts-format-8.json.gz` is the result for `PUTS` with the library of 4fd153f5.

use std::time::Duration;

use oncebox::consumer::Consumer;
use oncebox::dynamodb::Database;
use oncebox::operations::restore::{self, Answers, Consumers, Restore};
use oncebox::prelude::*;
use oncebox::time::Deadline;
use oncebox_testing::{MemoryStore, SqsBatch, database};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::scenarios::{Tables, from_stored, run};

const MINUTE: Duration = Duration::from_secs(60);
/// The clock of both versions starts at the time of the backup.
const BACKUP: &str = "2027-01-15T08:00:00Z";
const RESTORED: &str = "2027-01-15T09:00:00Z";

/// The items of a backup, and the events after it.
#[derive(Clone, Copy)]
struct History {
    items: fn() -> Vec<Value>,
    /// The type and the subject of each event, in the order of their commits.
    events: &'static [(&'static str, &'static str)],
}

const SHOP: History = History { items: items_of_shop, events: &EVENTS_OF_SHOP };

/// Version 0.2.0 has stored the `None` of these puts, respelled their time, and replaced the item of a `Value`.
const PUTS: History = History {
    items: || {
        let cart = |id| json!({"id": id, "at": "2027-01-10T09:30:00.000Z", "totals": {"cents": 0}, "note": "x"});
        vec![cart("struct"), cart("value")]
    },
    events: &[
        ("Fill", "struct"),
        ("FillValue", "value"),
        ("Fill", "struct"),
        ("FillValue", "value"),
        ("Fill", "value"),
    ],
};

const EVENTS_OF_SHOP: [(&str, &str); 14] = [
    ("Deposit", "account"),
    ("Deposit", "account"),
    ("Deposit", "account with a note"),
    ("Deposit", "account with a note"),
    ("Delete", "product"),
    ("Delete", "product"),
    ("Join", "red"),
    ("Archive", "red"),
    ("Archive", "blue"),
    ("Join", "blue"),
    ("Order", "first order"),
    ("Reprice", "price"),
    ("Order", "second order"),
    ("Report", "report"),
];

fn items_of_shop() -> Vec<Value> {
    vec![
        json!({"id": "account", "cents": 10, "owner": "ann"}),
        json!({"id": "account with a note", "cents": 20, "owner": "ann", "note": "of another program"}),
        json!({"id": "product", "version": 3, "name": "Pan", "category": "kitchen", "tags": ["steel"]}),
        json!({"id": "red", "changes": 7}),
        json!({"id": "blue"}),
        json!({"id": "price", "n": 300, "currency": "EUR"}),
        json!({"id": "stock", "n": 5}),
    ]
}

#[derive(Serialize, Deserialize)]
struct Done {
    id: String,
    result: Value,
}
oncebox::event!(Done = "Done", aggregate "Item", id id);

#[derive(Serialize, Deserialize)]
struct Account {
    id: String,
    cents: u64,
    owner: String,
}

#[derive(Serialize, Deserialize)]
struct Cart {
    id: String,
    at: jiff::Timestamp,
    coupon: Option<String>,
    totals: std::collections::BTreeMap<String, u64>,
}

#[derive(Deserialize)]
struct Product {
    version: u64,
    name: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Team {
    is_archived: bool,
    #[allow(dead_code, reason = "the sample of 0.1.16 has it")]
    changes: u64,
}

#[derive(Serialize, Deserialize)]
struct Member {
    team_id: String,
    name: String,
}

#[derive(Deserialize)]
struct Number {
    n: u64,
}

#[derive(Clone)]
struct Shop {
    items: Table,
    unchecked: Table,
    members: Table,
}

impl Shop {
    fn new() -> Self {
        let items = Table::new("items", ["id"]);
        let members = Table::new("members", ["team_id", "name"]).guarded_by(&items, "changes");
        Self { unchecked: items.unchecked(), items, members }
    }
}

/// Each event also emits what its handler has decided by, so that another result would wait for an operator.
async fn handle(event: Message<(String, String)>, reads: Reads) -> Result<Effects, HandlerError> {
    let (Shop { items, unchecked, members }, (kind, id)) = (Shop::new(), &*event);
    let done = |result: Value| Effects::new().emit(Done { id: id.clone(), result });
    Ok(match kind.as_str() {
        "Deposit" => {
            let mut account: Account = reads.get_item(&items, id).await?.unwrap();
            account.cents += 5;
            done(json!(account.cents)).apply(items.put(&account))
        }
        "Fill" => {
            let mut cart: Cart = reads.get_item(&items, id).await?.unwrap();
            cart.totals.values_mut().for_each(|total| *total += 5);
            done(json!(cart.totals)).apply(items.put(&cart))
        }
        "FillValue" => {
            let mut cart: Value = reads.get_item(&unchecked, id).await?.unwrap();
            cart["totals"]["cents"] = json!(cart["totals"]["cents"].as_u64().unwrap() + 7);
            done(cart["totals"].clone()).apply(items.put(&cart))
        }
        // The catalog's tombstone.
        "Delete" => match reads.get_item(&items, id).await?.unwrap() {
            Product { name: None, .. } => done(json!("gone")),
            Product { version, .. } => {
                let tombstone = items.item(id).set("version", version + 1).remove("name").remove("category");
                done(json!(version + 1)).apply(tombstone.remove("tags"))
            }
        },
        "Join" if reads.get_item::<Team>(&items, id).await?.unwrap_or_default().is_archived => done(json!("archived")),
        "Join" => {
            let member = Member { team_id: id.clone(), name: "ann".into() };
            done(json!("joined")).apply(members.insert(&member)).apply(items.item(id).add("changes", 1))
        }
        "Archive" => {
            let _: Option<Team> = reads.get_item(&items, id).await?;
            let count = reads.all::<Member>(members.list(id)).await?.len();
            if count > 0 { done(json!(count)) } else { done(json!(0)).apply(items.item(id).set("is_archived", true)) }
        }
        // The price now gets a check, and the stock stays without one.
        "Order" => {
            let price: Number = reads.get_item(&items, "price").await?.unwrap();
            let stock: Number = reads.get_item(&unchecked, "stock").await?.unwrap();
            let take = items.item("stock").subtract("n", 1).leaving_at_least(0);
            done(json!([price.n, stock.n])).apply(items.item(id).set("cents", price.n).or_create()).apply(take)
        }
        "Reprice" => done(json!(null)).apply(items.item(id).set("n", 400).or_create()),
        _ => {
            let price: Value = reads.get_item(&unchecked, "price").await?.unwrap();
            let accounts = reads.all::<Account>(unchecked.list("ann").index("by_owner", ["owner"])).await?;
            let cents: u64 = accounts.iter().map(|account| account.cents).sum();
            done(json!([price["n"], cents])).apply(items.item(id).set("cents", cents).or_create())
        }
    })
}

fn body(history: History, position: usize) -> String {
    let data = history.events[position];
    json!({
        "specversion": "1.0", "id": format!("e-{position}"), "source": "/shop", "type": "Step", "time": BACKUP,
        "aggregatetype": "Item", "subject": data.1, "data": data,
    })
    .to_string()
}

struct System {
    memory: MemoryStore,
    database: Database,
}

impl Consumers for System {
    type Error = String;

    async fn ask(&self, _: &str, request: &restore::Request) -> Answers {
        self.consumer(true).answer_restore(request, Deadline::after(self.database.now(), MINUTE)).await
    }
}

impl System {
    fn of_backup(history: History) -> Self {
        let memory = MemoryStore::new().table("items", ["id"]).index("items", "by_owner", ["owner"]);
        let memory = memory.table("members", ["team_id", "name"]);
        (history.items)().into_iter().for_each(|item| memory.put_value("items", item));
        Self { database: database(memory.clone()), memory }
    }

    fn consumer(&self, is_restored: bool) -> Consumer {
        let outbox = Outbox::new(self.database.clone(), "outbox", "/shop");
        let mut builder = Consumer::new("shop", self.database.clone()).inbox("inbox").outbox(outbox);
        if is_restored {
            builder = builder.restore_span(BACKUP.parse().unwrap(), RESTORED.parse().unwrap());
        }
        builder.on_type("Step", handle).build().unwrap()
    }

    fn tables(&self) -> Tables {
        ["inbox", "items", "members"].map(|table| (table, self.memory.items(table))).into()
    }
}

async fn commit_all(history: History) -> Tables {
    let system = System::of_backup(history);
    tokio::time::advance(10 * MINUTE).await;
    for (position, event) in history.events.iter().enumerate() {
        tokio::time::advance(MINUTE).await;
        let now = system.database.now();
        let batch = SqsBatch::standard("shop").record("m", &body(history, position)).sent_at(now).to_json();
        let results = system.consumer(false).process(&batch, Deadline::after(now, MINUTE)).await.unwrap();
        assert_eq!(results[0].verdict.name(), "applied", "{event:?}");
    }
    system.tables()
}

/// Redoes the events of these inbox rows on the backup. Returns the tables, and each event that waits or is listed.
async fn redo(history: History, committed: &Tables, change_backup: fn(&MemoryStore)) -> (Tables, Vec<String>) {
    let system = System::of_backup(history);
    change_backup(&system.memory);
    committed["inbox"].iter().for_each(|row| system.memory.put_item("inbox", row.clone()));
    tokio::time::advance(120 * MINUTE).await;

    let mut restore = Restore::default();
    restore
        .find(&system, ("shop", false), (0..history.events.len()).map(|position| json!(body(history, position))))
        .await
        .unwrap();
    let waiting = restore.redo(&system, |_| None).await.unwrap();
    let mut differences = Vec::from_iter(waiting.iter().map(|event| format!("{} waits", event.answer.id)));
    differences.extend(restore.doubts().iter().map(|(event, doubt)| format!("{}: {doubt:?}", event.answer.id)));
    assert!(system.memory.items("outbox").is_empty());
    (system.tables(), differences)
}

fn released() -> Tables {
    from_stored(crate::frozen("receipts-format-7"))
}

/// Version 0.1.16 has erased the attribute that the struct of a put lacks, and its parents name no rows.
fn data_without_note(mut tables: Tables) -> Tables {
    tables.remove("inbox");
    tables.values_mut().flatten().for_each(|item| item.retain(|name, _| name != "note" && name != "oncebox_last_rows"));
    tables
}

#[test]
fn the_commits_of_the_release_are_redone_without_a_difference() {
    let (redone, differences) = run(redo(SHOP, &released(), |_| {}));
    assert_eq!(differences, [""; 0]);
    assert_eq!(data_without_note(redone), data_without_note(released()));
}

#[test]
fn the_commits_of_today_have_the_same_results_and_are_redone_too() {
    let today = run(commit_all(SHOP));
    assert_eq!(run(redo(SHOP, &today, |_| {})).1, [""; 0]);
    assert_eq!(data_without_note(today), data_without_note(released()));
}

#[test]
fn a_redo_by_another_price_differs_from_the_receipt_of_the_release() {
    let (_, differences) =
        run(redo(SHOP, &released(), |backup| backup.put_value("items", json!({"id": "price", "n": 1}))));
    assert!(differences.contains(&"e-10 waits".to_owned()), "{differences:?}");
}

#[test]
fn the_puts_of_format_8_are_redone_without_a_difference() {
    let released = from_stored(crate::frozen("receipts-format-8"));
    let (redone, differences) = run(redo(PUTS, &released, |_| {}));
    assert_eq!(differences, [""; 0]);
    let totals = |tables: &Tables| Vec::from_iter(tables["items"].iter().map(|item| item["totals"].clone()));
    assert_eq!(totals(&redone), totals(&released));
    assert_eq!(redone["items"], run(commit_all(PUTS))["items"]);
    assert_ne!(redone["items"], released["items"]);
}
