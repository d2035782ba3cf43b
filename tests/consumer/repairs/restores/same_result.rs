//! A redo stores what the first commit has stored, or waits.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use oncebox::config::Reader;
use oncebox::consumer::{Config, HandlerError};
use oncebox::dynamodb::Table;
use oncebox::effect::{Effects, Reads};
use oncebox::event::Message;
use oncebox::operations::restore::{Spans, Wait};
use oncebox_testing::text;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::shop::{DAY, Shop, event, wait};
use super::{accept, done, lost, waiting};

#[derive(Serialize, Deserialize)]
struct Noted {
    id: String,
    values: HashMap<String, String>,
}
oncebox::event!(Noted = "Noted", aggregate "Note", id id);

#[derive(Serialize, Deserialize)]
struct Tagged {
    id: String,
    ranking: Vec<u64>,
    tags: Vec<HashMap<String, Option<HashSet<String>>>>,
}
oncebox::event!(Tagged = "Tagged", aggregate "Note", id id);

fn data() -> Table {
    Table::new("data", ["id"])
}

/// Each map has its own order of members.
fn noted(value: impl ToString) -> Noted {
    Noted { id: "n".into(), values: (0..8).map(|name| (name.to_string(), value.to_string())).collect() }
}

async fn open_cart(cart: Message<Value>) -> Result<Effects, HandlerError> {
    let deadline = cart.now() + DAY;
    let store = data().item("cart").set("deadline", deadline.to_string()).or_create();
    Ok(Effects::new().apply(store).schedule("close", deadline, noted(deadline)))
}

async fn invoice(order: Message<Value>) -> Result<Effects, HandlerError> {
    let number = fastrand::u64(..).to_string();
    let effects = Effects::new().apply(data().item("invoice").set("number", number.clone()).or_create());
    Ok(if order["timer"] == true {
        effects.schedule("remind", DAY, noted(number))
    } else {
        effects.emit(noted(number))
    })
}

async fn tag(order: Message<Value>) -> Result<Effects, HandlerError> {
    let mut ranking = Vec::from_iter(0..30);
    let mut names = Vec::from_iter((0..20).map(|name| format!("[\"{name}\"]")));
    match order["draws"].as_str() {
        Some("order") => fastrand::shuffle(&mut ranking),
        Some("member") => names.push(fastrand::u64(..).to_string()),
        _ => {}
    }
    let set = |skipped: usize| (skipped.to_string(), Some(names.iter().skip(skipped).cloned().collect()));
    let tagged = || Tagged { id: "n".into(), ranking: ranking.clone(), tags: vec![[0, 5, 30].map(set).into()] };
    Ok(Effects::new()
        .apply(data().item("tags").set("ranking", format!("{ranking:?}")).or_create())
        .emit(tagged())
        .schedule("again", DAY, tagged()))
}

/// Emits what is left.
async fn take(_: Message<Value>, reads: Reads) -> Result<Effects, HandlerError> {
    let stock: Option<HashMap<String, Value>> = reads.get_item(&data().unchecked(), "stock").await?;
    Ok(Effects::new().apply(data().item("stock").subtract("n", 1).or_create()).emit(noted(&stock.unwrap()["n"])))
}

async fn fill(_: Message<Value>) -> Result<Effects, HandlerError> {
    Ok(Effects::new().apply(data().item("stock").add("n", 10).or_create()))
}

fn shop() -> Shop {
    let mut shop = Shop::new();
    shop.configure = |builder| {
        let builder = builder.on_type("Cart", open_cart).on_type("Invoice", invoice).on_type("Tag", tag);
        builder.on_type("Take", take).on_type("TakeToo", take).on_type("Fill", fill)
    };
    shop
}

/// Gives the receipts the form of the release that had no time, aggregate and data in them.
fn downgrade(shop: &Shop) {
    shop.change_rows(|row| {
        let mut receipt: Value = serde_json::from_str(row["oncebox_receipt"].as_s().unwrap()).unwrap();
        receipt.as_object_mut().unwrap().retain(|name, _| {
            ["at", "within", "no_writes", "empty_redo", "sent", "call", "earlier"].contains(&name.as_str())
        });
        row.insert("oncebox_receipt".to_owned(), text(receipt.to_string()));
    });
}

#[tokio::test(start_paused = true)]
async fn a_stored_deadline_comes_back_in_every_redo() {
    for is_from_queue in [false, true] {
        let mut shop = shop();
        let start = shop.database.now();
        let clock = Nanoseconds(start, tokio::time::Instant::now());
        shop.database = shop.database.clone().with_time(clock, oncebox_testing::CountedIds::default());
        let backup = shop.backup().await;
        shop.send("Cart", "cart").await;
        let (items, sent) = (shop.memory.items("data"), shop.sent());
        for _ in 0..3 {
            shop.restore(&backup).await;
            assert_eq!(shop.forecast().await, waiting([("cart", None)]));
            if is_from_queue {
                assert_eq!(shop.consumer().dry_run([&*shop.kept[0]], shop.deadline()).await[0].name(), "applied");
                assert_eq!(shop.deliver(&shop.kept[0], 1).await, "applied");
            }
            assert_eq!(shop.redo().await, []);
            assert_eq!((shop.memory.items("data"), shop.sent()), (items.clone(), sent));
        }
    }
}

/// A clock whose times no millisecond or microsecond can hold.
#[derive(Debug)]
struct Nanoseconds(jiff::Timestamp, tokio::time::Instant);

impl oncebox::time::Clock for Nanoseconds {
    fn now(&self) -> jiff::Timestamp {
        self.0 + self.1.elapsed() + Duration::from_nanos(123_457)
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_emits_a_new_id_waits() {
    for has_timer in [false, true] {
        let mut shop = shop();
        let backup = shop.backup().await;
        shop.send_body(event("Invoice", "invoice", json!({"timer": has_timer}))).await;
        let sent = shop.sent();
        for decision in [done(), accept()] {
            shop.restore(&backup).await;
            assert_eq!(shop.redo().await, waiting([("invoice", Some(Wait::Differs))]));
            assert_eq!((shop.deliver(&shop.kept[0], 8).await, shop.memory.items("data")), ("permanent", vec![]));
            assert_eq!(shop.decide("invoice", decision.clone()).await, []);
            assert_eq!((shop.memory.items("data").len(), shop.sent()), (decision.accepts.into(), sent));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_order_of_a_set_is_no_difference_but_that_of_a_stored_list_is() {
    for (draws, waits) in [("nothing", 0), ("member", 1), ("order", 1)] {
        let mut shop = shop();
        let backup = shop.backup().await;
        shop.send_body(event("Tag", "tag", json!({"draws": draws}))).await;
        shop.restore(&backup).await;
        assert_eq!((shop.redo().await.len(), shop.memory.items("data").len()), (waits, 1 - waits), "{draws}");
    }
}

#[tokio::test(start_paused = true)]
async fn receipts_without_time_and_data_still_allow_a_redo() {
    let mut shop = shop();
    let backup = shop.backup().await;
    shop.send("Cart", "cart").await;
    shop.send("Invoice", "invoice").await;
    let cart = shop.memory.item("data", ["cart"]);
    downgrade(&shop);
    shop.restore(&backup).await;
    assert_eq!(shop.redo().await, []);
    assert_eq!((shop.memory.item("data", ["cart"]), shop.memory.items("data").len()), (cart, 2));
}

#[tokio::test(start_paused = true)]
async fn data_that_depends_on_a_shared_item_needs_nobody_if_clocks_change_the_order() {
    let mut shop = shop();
    shop.set("stock", 5);
    let backup = shop.backup().await;
    for (kind, id) in [("Take", "a"), ("TakeToo", "b"), ("Take", "c")] {
        shop.send(kind, id).await;
    }
    wait(Duration::from_mins(1)).await;
    shop.send("Fill", "fill").await;
    shop.send("Take", "d").await;
    shop.shift_receipt("a", 5);
    shop.shift_receipt("b", 3);
    shop.restore(&backup).await;
    assert_eq!((shop.redo().await, shop.n("stock")), (vec![], 11));
}

#[tokio::test(start_paused = true)]
async fn later_writes_of_its_item_wait_for_an_event_that_lacks_one_at_the_edge() {
    let mut shop = shop();
    shop.set("stock", 5);
    let backup = shop.backup_now();
    shop.send("Fill", "edge").await;
    wait(Duration::from_mins(1)).await;
    shop.send("Take", "take").await;
    shop.send("Change", "change").await;
    shop.restore(&backup).await;
    assert_eq!(shop.redo().await.len(), 3);
    assert_eq!((shop.decide("edge", lost()).await, shop.n("stock")), (vec![], 15));
}

#[tokio::test(start_paused = true)]
async fn every_commit_that_an_inexact_backup_may_have_waits() {
    // The backup has the state of 55 seconds before or after its stated time.
    for true_time in [1, 3] {
        let mut shop = shop();
        let mut backups = Vec::new();
        shop.send("Fill", "before").await;
        wait(Duration::from_mins(3)).await;
        let stated = shop.database.now() + Duration::from_secs(58);
        for (id, pause) in [("1", 0), ("2", 100), ("3", 0)] {
            shop.send("Fill", id).await;
            backups.push(shop.backup_now());
            wait(Duration::from_secs(pause)).await;
        }
        wait(Duration::from_mins(1)).await;
        shop.send("Book", "after").await;
        shop.restore(&backups[true_time - 1]).await;
        let span = (stated, std::mem::take(&mut shop.spans)[0].1);
        let inexact = Inexact { shop: &shop, span };
        assert_eq!(inexact.run(|_| None).await, ["1", "2", "3"]);
        assert_eq!(inexact.run(|id| Some(if id <= true_time { done() } else { lost() })).await, [""; 0]);
        assert_eq!((shop.n("stock"), shop.n("booked")), (40, 1));
    }
}

struct Inexact<'a> {
    shop: &'a Shop,
    span: (jiff::Timestamp, jiff::Timestamp),
}

impl Inexact<'_> {
    async fn run(&self, decide: impl Fn(usize) -> Option<oncebox::operations::restore::Decision>) -> Vec<String> {
        let mut restore = oncebox::operations::restore::Restore::default();
        restore.find(self, ("shop", false), self.shop.kept.iter().map(|body| json!(body))).await.unwrap();
        let left = restore.run(self, |event| decide(event.answer.id.parse().ok()?)).await.unwrap();
        left.into_iter().map(|event| event.answer.id).collect()
    }
}

impl oncebox::operations::restore::Consumers for Inexact<'_> {
    type Error = String;

    async fn ask(
        &self,
        _: &str,
        request: &oncebox::operations::restore::Request,
    ) -> oncebox::operations::restore::Answers {
        let builder = self.shop.builder("shop").inexact_restore_span(self.span.0, Duration::from_mins(1), self.span.1);
        builder.build().unwrap().answer_restore(request, self.shop.deadline()).await
    }
}

#[test]
fn the_uncertainty_is_read_as_people_write_it() {
    let span = |uncertainty: &str| format!("2027-01-15T03:00:00Z{uncertainty}/2027-01-15T09:30:00Z");
    let clean: Spans = span("+-60s").parse().unwrap();
    assert_eq!(
        (clean.uncertainty(), clean.latest()),
        (Duration::from_mins(1), span("").parse::<Spans>().unwrap().latest())
    );
    for uncertainty in ["±1m", " +/- 60 ", " ± 1 minute"] {
        assert_eq!(span(uncertainty).parse(), Ok(clean.clone()), "{uncertainty}");
    }
    for uncertainty in ["+-", "+--5s", "+-soon", "+-25h"] {
        let span = span(uncertainty);
        let mut reader = Reader::new(move |name| (name == "RESTORE_SPAN").then(|| span.clone()));
        let config = Config::without_inbox(&mut reader);
        assert!(reader.finish(config).unwrap_err().to_string().contains("can be off"), "{uncertainty}");
    }
}
