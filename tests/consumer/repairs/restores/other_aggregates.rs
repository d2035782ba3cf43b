//! Events of different aggregates share items. One that waits must find these items as they were in its first run.

use std::time::Duration;

use futures::future::Either;
use oncebox::consumer::HandlerError;
use oncebox::dynamodb::Table;
use oncebox::effect::{Change, Effects, Insert, OnConditionFailed, Reads, Upsert};
use oncebox::event::Message;
use oncebox::operations::StoredEvent;
use oncebox::operations::restore::{LostWrite, Wait};
use oncebox::outbox::{Outbox, Transaction};
use oncebox_testing::{item, number, text};
use oncebox_tests::Paid;
use serde::Deserialize;
use serde_json::json;

use super::shop::{Shop, TIMEOUT, wait};
use super::{accept, done, lost, waiting};

/// A verb, the item that it reads, the item that it writes, and a number.
type Step = (String, String, String, i64);

#[derive(Deserialize)]
struct Row {
    n: i64,
}

async fn run_step(event: Message<Step>, reads: Reads) -> Result<Effects, HandlerError> {
    let ((verb, from, to, n), data) = (&*event, Table::new("data", ["id"]));
    let row: Option<Row> = match verb.as_str() {
        "set" => return Ok(Effects::new().apply(data.item(to).set("n", n).or_create())),
        "add" => return Ok(Effects::new().apply(data.item(to).add("n", n).or_create())),
        "draw" => {
            let invoice = Paid { account: fastrand::u64(..).to_string() };
            return Ok(Effects::new().apply(data.item(to).set("invoice", &invoice.account).or_create()).emit(invoice));
        }
        "list" => reads.all(data.unchecked().list(from)).await?.pop(),
        _ => reads.get_item(&data, from).await?,
    };
    let Some(row) = row else { return Err(HandlerError::transient("the item is missing")) };
    if verb == "sell" {
        return Ok(if row.n == 0 {
            Effects::new()
        } else {
            Effects::new().apply(data.item(to).subtract("n", n).or_create())
        });
    }
    let effects = Effects::new().apply(data.item(to).add("n", row.n).or_create());
    Ok(if verb == "emit" { effects.emit(Paid { account: row.n.to_string() }) } else { effects })
}

async fn change(event: Message<Step>) -> Result<Change, HandlerError> {
    let (verb, _, to, n) = &*event;
    let change = Change::once("data", item([("id", text(to))]));
    Ok(match verb.as_str() {
        "Change::set" => change.set("n", number(*n)),
        "Change::sell" => {
            change.add("n", number(-n)).only_if("n >= :n", [(":n", number(*n))], OnConditionFailed::Stale)
        }
        _ => change.add("n", number(*n)),
    })
}

async fn project(event: Message<Step>) -> Result<Either<Insert, Upsert>, HandlerError> {
    let (verb, _, to, n) = &*event;
    let version = event.now().as_second().unsigned_abs();
    Ok(match verb.as_str() {
        "Projection::insert" => Either::Left(Insert::once("data", ["id"], item([("id", text(to)), ("n", number(*n))]))),
        _ => Either::Right(Upsert::if_newer("data", item([("id", text(to))]), version).set("n", number(*n))),
    })
}

fn shop() -> Shop {
    let mut shop = Shop::new();
    shop.configure =
        |builder| builder.on_type("Step", run_step).on_type("ChangeStep", change).on_type("ProjectionStep", project);
    shop
}

async fn send(shop: &mut Shop, id: &str, aggregate: &str, step: (&str, &str, &str, i64)) {
    let kind = format!("{}Step", step.0.split_once("::").unwrap_or_default().0);
    let body = json!({"specversion": "1.0", "id": id, "source": "/test", "type": kind, "aggregatetype": "Account",
        "subject": aggregate, "time": shop.database.now(), "data": step});
    assert_eq!(shop.send_body(body.to_string()).await, "applied");
    wait(Duration::from_mins(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_price_and_a_count_do_not_pass_an_order_that_waits_for_a_lost_request() {
    let mut shop = shop();
    shop.set("price", 10);
    let backup = shop.backup().await;
    let api = Outbox::new(shop.database.clone(), "outbox", "/api");
    api.commit(Transaction::new().emit(Paid { account: "order".to_owned() })).await.unwrap();
    send(&mut shop, "billed", "order", ("copy", "price", "charge", 0)).await;
    send(&mut shop, "reserved", "order", ("add", "", "stock", -1)).await;
    send(&mut shop, "delivered", "lorry", ("add", "", "stock", 7)).await;
    send(&mut shop, "quoted", "offer", ("copy", "price", "quote", 0)).await;
    send(&mut shop, "priced", "list", ("set", "", "price", 99)).await;
    send(&mut shop, "counted", "shelf", ("set", "", "stock", 50)).await;
    shop.restore(&backup).await;

    let spans = format!("{}/{}", shop.spans[0].0, shop.spans[0].1).parse().unwrap();
    let emitted = StoredEvent::read(&shop.memory.items("outbox")[0]).unwrap();
    let mut restore = shop.find().await;
    restore.hold_behind(&LostWrite::of_event(&emitted, (&spans, TIMEOUT)));
    let left = restore.run(&shop, |_| None).await.unwrap();
    assert_eq!(Vec::from_iter(left.iter().map(|event| &event.answer.id)), ["billed", "reserved", "priced", "counted"]);
    assert_eq!((shop.redo().await, shop.n("charge"), shop.n("stock")), (vec![], 10, 50));
}

#[tokio::test(start_paused = true)]
async fn an_event_that_fails_without_showing_its_items_holds_back_all_later_ones() {
    let mut shop = shop();
    let backup = shop.backup().await;
    shop.set("parcel", 3);
    send(&mut shop, "delivered", "lorry", ("copy", "parcel", "stock", 0)).await;
    send(&mut shop, "counted", "shelf", ("set", "", "stock", 50)).await;
    shop.restore(&backup).await;
    assert_eq!(shop.redo().await, waiting([("delivered", None), ("counted", None)]));
    shop.set("parcel", 3);
    assert_eq!((shop.redo().await, shop.n("stock")), (vec![], 50));
}

#[tokio::test(start_paused = true)]
async fn the_neighbour_that_a_failed_event_lacks_also_passes_those_behind_it() {
    let mut shop = Shop { is_fifo: true, ..shop() };
    let backup = shop.backup().await;
    send(&mut shop, "priced", "list", ("set", "", "price", 10)).await;
    send(&mut shop, "first", "order", ("copy", "price", "charge", 0)).await;
    send(&mut shop, "second", "order", ("copy", "price", "charge", 0)).await;
    shop.shift_receipt("first", -64);
    shop.shift_receipt("second", -124);
    shop.restore(&backup).await;
    assert_eq!((shop.redo().await, shop.n("charge")), (vec![], 20));
}

#[tokio::test(start_paused = true)]
async fn slow_any_history_comes_back_with_a_decision_only_for_its_edge() {
    const ITEMS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
    const VERBS: [&str; 9] =
        ["set", "add", "add", "copy", "emit", "list", "Change::set", "Change::add", "Projection::upsert"];
    for seed in 0..100 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut shop = Shop { is_fifo: random.bool(), ..shop() };
        ITEMS.iter().for_each(|id| shop.set(id, 1));
        let backup = shop.backup_now();
        for number in 0..8 {
            let verb = random.choice(VERBS).unwrap();
            let step = (verb, random.choice(ITEMS).unwrap(), random.choice(ITEMS).unwrap(), random.i64(2..100));
            send(&mut shop, &format!("e{number}"), &random.u8(..5).to_string(), step).await;
        }
        let expected = ITEMS.map(|id| shop.n(id));
        shop.restore(&backup).await;
        let left = shop.find().await.run(&shop, |_| None).await.unwrap();
        assert_eq!(left.iter().filter(|event| event.behind.is_none()).count(), 1, "seed {seed}");
        assert_eq!((shop.decide("e0", lost()).await, ITEMS.map(|id| shop.n(id))), (vec![], expected), "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_restore_asks_again_if_its_backup_can_lack_a_correction() {
    for is_in_backup in [false, true] {
        let mut shop = shop();
        let backup = shop.backup().await;
        shop.set("parcel", 3);
        send(&mut shop, "delivered", "lorry", ("copy", "parcel", "stock", 0)).await;
        shop.restore(&backup).await;
        let before = shop.backup().await;
        shop.set("stock", 3);
        assert_eq!(shop.decide("delivered", done()).await, []);
        let after = shop.backup().await;
        shop.restore(if is_in_backup { &after } else { &before }).await;
        let expected = if is_in_backup { vec![] } else { waiting([("delivered", Some(Wait::Edge))]) };
        assert_eq!(shop.redo().await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_sale_whose_article_a_copy_has_taken_gets_the_next_one() {
    let mut shop = shop();
    shop.set("stock", 1);
    let backup = shop.backup().await;
    send(&mut shop, "first", "one", ("sell", "stock", "stock", 1)).await;
    send(&mut shop, "delivered", "lorry", ("add", "", "stock", 1)).await;
    send(&mut shop, "second", "two", ("sell", "stock", "stock", 1)).await;
    shop.restore(&backup).await;
    assert_eq!(shop.deliver(&shop.kept[2], 1).await, "applied");
    assert_eq!((shop.redo().await, shop.n("stock")), (vec![], 0));
}

#[tokio::test(start_paused = true)]
async fn an_event_is_not_redone_if_the_operators_writes_also_cure_its_handler() {
    for is_in_backup in [false, true] {
        let mut shop = shop();
        if is_in_backup {
            shop.set("credit", 0);
        }
        let backup = shop.backup().await;
        shop.set("credit", 100);
        send(&mut shop, "used", "order", ("sell", "credit", "credit", 30)).await;
        shop.restore(&backup).await;
        assert_eq!(shop.redo().await, waiting([("used", is_in_backup.then_some(Wait::Differs))]));
        shop.set("credit", 70);
        assert_eq!((shop.decide("used", done()).await, shop.n("credit")), (vec![], 70));
    }
}

#[tokio::test(start_paused = true)]
async fn no_kind_of_write_passes_another_if_their_order_matters() {
    const VERBS: [&str; 5] = ["set", "add", "Change::set", "Change::add", "Projection::upsert"];
    for first in VERBS.into_iter().chain(["Projection::insert"]) {
        for second in VERBS {
            let mut shop = shop();
            if first != "Projection::insert" {
                shop.set("stock", 1);
            }
            let backup = shop.backup_now();
            send(&mut shop, "edge", "one", (first, "", "stock", 10)).await;
            send(&mut shop, "later", "two", (second, "", "stock", 99)).await;
            let expected = shop.n("stock");
            shop.restore(&backup).await;
            let both_add = first.ends_with("add") && second.ends_with("add");
            assert_eq!(shop.redo().await.len(), if both_add { 1 } else { 2 }, "{first} {second}");
            assert_eq!((shop.decide("edge", lost()).await, shop.n("stock")), (vec![], expected), "{first} {second}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_that_writes_nothing_and_those_behind_it_keep_their_items() {
    let mut shop = shop();
    shop.set("price", 10);
    shop.set("credit", 0);
    let backup = shop.backup().await;
    shop.set("credit", 5);
    send(&mut shop, "used", "pen", ("sell", "credit", "credit", 1)).await;
    send(&mut shop, "priced", "pen", ("set", "", "price", 99)).await;
    send(&mut shop, "reserved", "pen", ("add", "", "stock", -1)).await;
    send(&mut shop, "billed", "order", ("copy", "price", "charge", 0)).await;
    send(&mut shop, "counted", "shelf", ("set", "", "stock", 50)).await;
    send(&mut shop, "renewed", "bank", ("set", "", "credit", 20)).await;
    shop.restore(&backup).await;
    assert_eq!(shop.redo().await.len(), 6);
    shop.set("credit", 5);
    assert_eq!((shop.redo().await, ["charge", "stock", "credit"].map(|id| shop.n(id))), (vec![], [99, 50, 20]));
}

#[tokio::test(start_paused = true)]
async fn a_sale_whose_floor_is_false_does_not_take_from_a_later_count() {
    let mut shop = shop();
    let backup = shop.backup().await;
    shop.set("stock", 5);
    shop.send("Sell", "sold").await;
    wait(Duration::from_mins(1)).await;
    send(&mut shop, "counted", "shelf", ("set", "", "stock", 50)).await;
    shop.restore(&backup).await;
    assert_eq!(shop.redo().await, waiting([("sold", Some(Wait::Differs)), ("counted", None)]));
    assert_eq!((shop.decide("sold", done()).await, shop.n("stock")), (vec![], 50));
}

#[tokio::test(start_paused = true)]
async fn a_neighbour_that_a_waiting_event_does_not_need_passes_none_behind_it() {
    for is_fifo in [false, true] {
        let mut shop = Shop { is_fifo, ..shop() };
        let backup = shop.backup().await;
        send(&mut shop, "invoiced", "order", ("draw", "", "invoice", 0)).await;
        send(&mut shop, "reserved", "order", ("add", "", "stock", -1)).await;
        send(&mut shop, "counted", "shelf", ("set", "", "stock", 50)).await;
        shop.shift_receipt("reserved", -60);
        shop.shift_receipt("counted", -120);
        shop.restore(&backup).await;
        assert_eq!((shop.decide("invoiced", accept()).await, shop.n("stock")), (vec![], 50));
    }
}

#[tokio::test(start_paused = true)]
async fn events_without_rows_keep_their_order_with_other_aggregates() {
    let mut shop = shop();
    shop.configure = |builder| builder.on_type("Step", run_step).on_type("ChangeStep", change).remember_in_items_only();
    shop.set("pens", 0);
    shop.set("ink", 5);
    let backup = shop.backup_now();
    send(&mut shop, "edge", "lorry", ("add", "", "pens", 3)).await;
    send(&mut shop, "sold", "order", ("Change::sell", "", "pens", 1)).await;
    send(&mut shop, "spilled", "lorry", ("Change::add", "", "ink", -1)).await;
    send(&mut shop, "counted", "shelf", ("set", "", "ink", 50)).await;
    shop.restore(&backup).await;
    shop.redo().await;
    assert_eq!((shop.decide("edge", lost()).await, shop.n("pens"), shop.n("ink")), (vec![], 2, 50));
}

#[tokio::test(start_paused = true)]
async fn a_call_that_differs_holds_back_all_later_events() {
    let mut shop = shop();
    let backup = shop.backup().await;
    shop.set("voids", 1);
    shop.send("Charge", "voided").await;
    wait(Duration::from_mins(1)).await;
    send(&mut shop, "counted", "shelf", ("set", "", "charged", 50)).await;
    shop.restore(&backup).await;
    assert_eq!(shop.redo().await, waiting([("voided", Some(Wait::Differs)), ("counted", None)]));
    shop.set("voids", 1);
    assert_eq!((shop.redo().await, shop.n("charged")), (vec![], 50));
}

#[tokio::test(start_paused = true)]
async fn swapped_events_at_the_edge_come_back_if_they_are_called_lost_together() {
    let mut shop = shop();
    shop.set("stock", 0);
    let backup = shop.backup_now();
    send(&mut shop, "delivered", "lorry", ("add", "", "stock", 5)).await;
    send(&mut shop, "sold", "order", ("sell", "stock", "stock", 1)).await;
    shop.shift_receipt("sold", -62);
    shop.restore(&backup).await;
    assert_eq!(
        shop.decide("sold", lost()).await,
        waiting([("sold", Some(Wait::Differs)), ("delivered", Some(Wait::Edge))])
    );
    assert_eq!((shop.find().await.run(&shop, |_| Some(lost())).await.unwrap().len(), shop.n("stock")), (0, 4));
}
