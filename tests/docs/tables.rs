use jiff::Timestamp;
use oncebox::prelude::*;
use oncebox::quarantine::Reason;
use oncebox_testing::{Given, SqsMessage, Subscription};
use serde_json::json;

use crate::orders::OrderPlaced;

#[derive(Clone)]
struct App {
    accounts: Table,
    orders: Table,
    parcels: Table,
}

#[derive(serde::Deserialize)]
struct Account {
    address: Option<String>,
}

#[derive(serde::Serialize)]
struct Parcel {
    order_id: String,
    position: u32,
    address: String,
}

async fn ship(order: Message<OrderPlaced>, reads: Reads, app: App) -> Result<Effects, HandlerError> {
    let account: Account = reads.require(&app.accounts, &order.account_id).await?;
    let address = account.address.filter(|address| !address.is_empty());
    let address = address.ok_or(HandlerError::permanent("the account has no address"))?;
    let parcel = Parcel { order_id: order.order_id.clone(), position: 1, address };
    Ok(Effects::new()
        .apply(app.parcels.insert(&parcel))
        .apply(app.orders.item(&order.order_id).set("status", "shipped").if_eq("status", "paid"))
        .apply(app.accounts.item(&order.account_id).add("parcels", 1)))
}

async fn charge(order: Message<OrderPlaced>, accounts: Table) -> Result<Effects, HandlerError> {
    let account = accounts.item(&order.account_id).if_some("name");
    let debit = account.subtract("balance_cents", order.amount_cents);
    Ok(Effects::new().apply_or(debit, OnConditionFailed::Permanent("the account does not exist".into())))
}

#[derive(serde::Deserialize)]
struct Activity {
    seen_at: Option<Timestamp>,
}

async fn note(order: Message<OrderPlaced>, reads: Reads, accounts: Table) -> Result<Effects, HandlerError> {
    let found: Option<Activity> = reads.get_item(&accounts, &order.account_id).await?;
    let time = order.occurred_at();
    if found.and_then(|activity| activity.seen_at) >= time {
        return Ok(Effects::new());
    }
    Ok(Effects::new().apply(accounts.item(&order.account_id).set("seen_at", time)))
}

#[test]
fn the_newest_time_is_kept_also_for_a_new_item() {
    let order = OrderPlaced { order_id: "o-1".into(), account_id: "a-1".into(), amount_cents: 1 };
    let placed = |seconds| SqsMessage::new(&order).age(std::time::Duration::from_secs(seconds));
    let wire = |env: &Env| env.consumer("activity", env.table("ACCOUNTS_TABLE", ["account_id"])).on(note);
    let mut scenario = Given::new().strict().table("accounts", ["account_id"]).function(wire);
    let mut times = Vec::new();
    for age in [20, 10, 30] {
        scenario = scenario.when(placed(age)).then_applied();
        times.push(scenario.kit().memory().value::<Activity>("accounts", "a-1").unwrap().seen_at.unwrap());
    }
    assert!(times[0] < times[1] && times[1] == times[2], "{times:?}");
}

fn shipping(env: &Env) -> impl Function {
    let (accounts, orders) =
        (env.table("ACCOUNTS_TABLE", ["account_id"]), env.table("ORDERS_TABLE", ["order_id"]));
    let parcels = env.table("PARCELS_TABLE", ["order_id", "position"]);
    env.consumer("shipping", App { accounts, orders, parcels }).on(ship)
}

fn given() -> Given {
    Given::new()
        .strict()
        .table("accounts", ["account_id"])
        .table("orders", ["order_id"])
        .table("parcels", ["order_id", "position"])
}

#[test]
fn each_paid_order_is_shipped_once() {
    let given = given()
        .put("accounts", json!({ "account_id": "a-1", "address": "Main Street 1" }))
        .put("orders", json!({ "order_id": "o-1", "status": "paid" }))
        .put("orders", json!({ "order_id": "o-2", "status": "paid" }));
    given.system().function(shipping, Subscription::all()).run(|shop| {
        for id in ["o-1", "o-2"] {
            shop.publish(&OrderPlaced { order_id: id.into(), account_id: "a-1".into(), amount_cents: 1 });
        }
        shop.settle();
        assert_eq!(shop.item("accounts", "a-1")["parcels"], 2);
        assert_eq!(shop.items("parcels").len(), 2);
    });
}

fn order_of(account: &str) -> OrderPlaced {
    OrderPlaced { order_id: "o-1".into(), account_id: account.into(), amount_cents: 1 }
}

#[test]
fn no_parcel_goes_to_an_account_without_an_address() {
    given()
        .put("accounts", json!({ "account_id": "deleted", "version": 2 }))
        .put("accounts", json!({ "account_id": "null", "address": null }))
        .put("accounts", json!({ "account_id": "empty", "address": "" }))
        .put("orders", json!({ "order_id": "o-1", "status": "paid" }))
        .function(shipping)
        .when_batch(&["deleted", "null", "empty"].map(order_of))
        .then_verdicts(["permanent"; 3])
        .when(&order_of("unknown"))
        .then_transient("does not exist")
        .then_nothing_written();
}

#[test]
fn a_tombstone_is_not_charged() {
    given()
        .put("accounts", json!({ "account_id": "deleted", "version": 2 }))
        .put("accounts", json!({ "account_id": "new", "name": "", "balance_cents": null }))
        .function(|env| env.consumer("charges", env.table("ACCOUNTS_TABLE", ["account_id"])).on(charge))
        .when(&order_of("deleted"))
        .then_quarantined(Reason::Permanent, "does not exist")
        .when(&order_of("new"))
        .then_has("accounts", "new", json!({ "balance_cents": -1 }));
}
