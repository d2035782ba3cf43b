//! The samples of "Keep a read model" that are not part of the catalog.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use axum::extract::{Path, State};
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Json, Router};
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, Subscription, System};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Clone)]
struct App {
    subscriptions: Table,
    billing: Billing,
}

/// A provider whose object changes after each fetch, until it has its last status.
#[derive(Clone, Default)]
struct Billing(Arc<Mutex<VecDeque<Option<&'static str>>>>);

impl Billing {
    async fn fetch_status(&self, _id: &str) -> Result<Option<String>, HandlerError> {
        let status = {
            let mut statuses = self.0.lock().unwrap();
            if statuses.len() > 1 { statuses.pop_front().unwrap() } else { statuses[0] }
        };
        tokio::task::yield_now().await;
        Ok(status.map(Into::into))
    }
}

#[derive(Serialize, Deserialize)]
struct PlanChanged {
    id: String,
}
oncebox::event!(PlanChanged = "PlanChanged", aggregate "Subscription", id id);

#[derive(Default, Deserialize)]
#[serde(default)]
struct Stored {
    fetches: u64,
}

async fn refresh(object: Message<PlanChanged>, reads: Reads, app: App) -> Result<Effects, HandlerError> {
    // Read first, and fetch afterwards.
    let stored: Stored = reads.get_item(&app.subscriptions, &object.id).await?.unwrap_or_default();
    let status = app.billing.fetch_status(&object.id).await?;

    let write = app.subscriptions.item(&object.id).set("fetches", stored.fetches + 1);
    Ok(Effects::new().apply(match status {
        Some(status) => write.set("status", status),
        None => write.remove("status"),
    }))
}

fn subscriptions(env: &Env, billing: Billing) -> impl Function {
    let app = App { subscriptions: env.table("SUBSCRIPTIONS_TABLE", ["id"]), billing };
    env.consumer("subscriptions", app).on(refresh)
}

/// The route of "Receive a signed webhook", without its signature.
async fn receive(commit: Commit, Json(notice): Json<Value>) -> Result<Response, ApiError> {
    let changed = PlanChanged::deserialize(&notice["data"]["object"])?;
    let commit = commit.key(String::deserialize(&notice["id"])?);
    Ok(commit
        .run(async move |_| Ok((Transaction::new().emit(PlanChanged { id: changed.id.clone() }), ())))
        .await)
}

fn webhook(env: &Env) -> impl Function {
    env.router("webhook", Router::new().route("/", post(receive)))
}

#[test]
fn a_fetch_that_was_overtaken_is_repeated() {
    // In the last two, the later fetch finds what the item already has.
    for (before, last) in [(Some("trial"), Some("active")), (Some("active"), Some("active")), (None, None)] {
        let (billing, mut given) = (Billing::default(), Given::new().strict().table("subscriptions", ["id"]));
        if let Some(status) = before {
            given = given.put("subscriptions", json!({ "id": "s-1", "status": status }));
        }
        let client = billing.clone();
        let system = given
            .system()
            .function(move |env| subscriptions(env, client.clone()), Subscription::all());
        system.crash_at_every_request().run(|run| {
            *billing.0.lock().unwrap() = [Some("incomplete"), last].into();
            for id in ["e-1", "e-2", "e-1"] {
                let notice = json!({ "id": id, "data": { "object": { "id": "s-1" } } });
                run.request(webhook, HttpRequest::post("/", notice));
            }
            run.settle();
            let item = run.item("subscriptions", "s-1");
            assert_eq!((item["status"].as_str(), item["fetches"].as_u64()), (last, Some(2)));
        });
    }
}

#[test]
fn a_fetch_takes_an_untidy_webhook_and_keeps_the_items_other_attributes() {
    let billing = Billing(Arc::new(Mutex::new([Some("")].into())));
    let given = Given::new().strict().table("subscriptions", ["id"]);
    let given = given.put("subscriptions", json!({ "id": "s-1", "status": null, "rate": 0.1 }));
    let system = given
        .system()
        .function(move |env| subscriptions(env, billing.clone()), Subscription::all());
    system.seeds([0]).run(|run| {
        let data = json!({ "object": { "id": "s-1", "customer": null, "metadata": { "note": "" } } });
        run.request(webhook, HttpRequest::post("/", json!({ "id": "e-1", "data": data })));
        run.settle();
        assert_eq!(
            run.items("subscriptions"),
            [json!({ "id": "s-1", "status": "", "rate": 0.1, "fetches": 1 })]
        );
    });
}

#[derive(Deserialize)]
struct Order {
    status: Option<String>,
    customer_id: Option<String>,
}

impl Order {
    fn is_deleted(&self) -> bool {
        self.status.is_none()
    }
}

#[derive(Deserialize)]
struct Customer {
    name: Option<String>,
}

async fn show(
    reads: Reads,
    State((orders, customers)): State<(Table, Table)>,
    Path(id): Path<String>,
) -> Result<Json<Value>, ApiError> {
    let order: Option<Order> = reads.get_item(&orders, &id).await?;
    let order = order.filter(|order| !order.is_deleted()).ok_or(ApiError::new(404, "no such order"))?;
    // The customer can be a guest or deleted, or its first event can still be on its way.
    let customer: Option<Customer> = match order.customer_id.filter(|id| !id.is_empty()) {
        Some(customer_id) => reads.get_item(&customers, customer_id).await?,
        None => None,
    };
    Ok(Json(json!({ "id": id, "customer": customer.and_then(|customer| customer.name) })))
}

fn api(env: &Env) -> impl Function {
    let tables = (env.table("ORDERS_TABLE", ["id"]), env.table("CUSTOMERS_TABLE", ["id"]));
    env.read_only_router(Router::new().route("/{id}", get(show)).with_state(tables))
}

fn with_order(order: Value) -> System {
    let given = Given::new().strict().table("orders", ["id"]).table("customers", ["id"]);
    given.put("orders", order).system().seeds([0])
}

#[test]
fn an_order_shows_the_current_holder_of_its_customers_id() {
    with_order(json!({ "id": "o-1", "status": "paid", "customer_id": "c-1" })).run(|run| {
        for (customer, shown) in [
            (json!({ "id": "other", "name": "Bob" }), None),
            (json!({ "id": "c-1", "name": "Ann" }), Some("Ann")),
            (json!({ "id": "c-1", "name": "Anna" }), Some("Anna")),
            (json!({ "id": "c-1", "version": 3 }), None),
            (json!({ "id": "c-1", "name": "Carl" }), Some("Carl")),
        ] {
            run.put("customers", customer);
            let order: Value = run.request(api, HttpRequest::get("/o-1")).json().unwrap();
            assert_eq!(order, json!({ "id": "o-1", "customer": shown }));
        }
    });
}

#[test]
fn a_guests_order_is_shown_and_a_deleted_order_is_not() {
    for (order, status) in [
        (json!({ "id": "o-1", "status": "paid" }), 200),
        (json!({ "id": "o-1", "status": "paid", "customer_id": null }), 200),
        (json!({ "id": "o-1", "status": "paid", "customer_id": "" }), 200),
        (json!({ "id": "o-1", "version": 2 }), 404),
        (json!({ "id": "o-1", "version": 2, "customer_id": "c-1" }), 404),
    ] {
        with_order(order).run(|run| assert_eq!(run.request(api, HttpRequest::get("/o-1")).status(), status));
    }
}
