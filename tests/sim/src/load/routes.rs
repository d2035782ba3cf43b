//! Many requests that all read one item.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::routing::post;
use futures::future::join_all;
use oncebox::prelude::{Commit, Reads, Table, Transaction};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::task::spawn_local;
use tokio::time::sleep;
use tower::ServiceExt;

use super::measurement::{BACKLOG_SECONDS, Measurement, Size, ratio, world};
use crate::events::{BalanceMoved, Fact, Poison};
use crate::functions;
use crate::plan::Capacity;
use crate::world::World;

const FIRST_PRICE: u64 = 100;

/// What a route reads before it inserts an order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    Unchecked,
    Checked,
    /// It also raises the price.
    Writes,
    /// It also lists rows whose parent is the price, and inserts one.
    Lists,
    /// It reads without a check, and emits an event of one aggregate to a FIFO topic.
    EmitsInOrder,
}

#[derive(Deserialize)]
struct Price {
    cents: u64,
}

/// Returns how many requests commit in a second, if each of so many clients sends one after the other.
pub(super) async fn rate(kind: Route, size: Size, clients: u64) -> Measurement {
    let (world, end) = (without_consumers(), 1000 * size.length(BACKLOG_SECONDS, 2));
    let client = |client: u64| {
        let world = Arc::clone(&world);
        spawn_local(async move {
            let mut statuses = Vec::new();
            while world.now() < end {
                statuses.push(send(Arc::clone(&world), kind, format!("{client}-{}", statuses.len())).await);
            }
            statuses
        })
    };
    let statuses = Vec::from_iter(join_all((0..clients).map(client)).await.into_iter().flat_map(Result::unwrap));
    measurement(&world, &statuses, ratio(1000 * count(&statuses, StatusCode::OK), world.now()))
}

/// Returns the percentage of requests that get status 503, if they arrive at this rate and at random times.
pub(super) async fn unavailable_percent(kind: Route, size: Size, per_second: u64) -> Measurement {
    let world = without_consumers();
    let request = |number: u64| send(Arc::clone(&world), kind, number.to_string());
    let statuses = at_random_times(&world, per_second, size.length(60, 2), request).await;
    let percent = ratio(100 * count(&statuses, StatusCode::SERVICE_UNAVAILABLE), statuses.len() as u64);

    let measurement = measurement(&world, &statuses, percent);
    let raises = if kind == Route::Writes { count(&statuses, StatusCode::OK) } else { 0 };
    let Price { cents } = world.tables.value("effects", "price").unwrap();
    Measurement { errors: measurement.errors + cents.abs_diff(FIRST_PRICE + raises) as usize, ..measurement }
}

/// Sends requests as a Poisson process does: none waits for another. Returns their statuses, in the order of their numbers.
pub(super) async fn at_random_times<F: Future<Output = StatusCode> + 'static>(
    world: &World,
    per_second: u64,
    seconds: u64,
    request: impl Fn(u64) -> F,
) -> Vec<StatusCode> {
    let (mut requests, mut time) = (Vec::new(), world.now() as f64);
    for number in 0..per_second * seconds {
        time -= (1.0 - fastrand::f64()).ln() * 1000.0 / per_second as f64;
        if time as u64 > world.now() {
            sleep(Duration::from_millis(time as u64 - world.now())).await;
        }
        requests.push(spawn_local(request(number)));
    }
    join_all(requests).await.into_iter().map(Result::unwrap).collect()
}

fn without_consumers() -> Arc<World> {
    let world = world(Capacity { instances: 0, batch_size: 0 }, Vec::new());
    world.tables.put_value("effects", json!({ "id": "price", "cents": FIRST_PRICE }));
    world
}

/// Sends a request to a route that reads the price, and inserts an order.
async fn send(world: Arc<World>, kind: Route, key: String) -> StatusCode {
    let request = Request::post("/").header("idempotency-key", &key).body(Body::empty()).unwrap();
    let route = move |commit: Commit| async move {
        let prices = Table::new("effects", ["id"]);
        let prices = if matches!(kind, Route::Unchecked | Route::EmitsInOrder) { prices.unchecked() } else { prices };
        let decide = async |reads: Reads| {
            let Price { cents } = reads.get_item(&prices, "price").await?.unwrap();
            let mut writes =
                Transaction::new().apply(Table::new("orders", ["id"]).insert(json!({ "id": key, "cents": cents })));
            if kind == Route::Writes {
                writes = writes.apply(prices.item("price").set("cents", cents + 1));
            }
            if kind == Route::Lists {
                let rows = Table::new("listed", ["id", "line"]).guarded_by(&prices, "changes");
                reads.all::<IgnoredAny>(rows.list("price").begins_with(&key)).await?;
                writes = writes.apply(rows.insert(json!({ "id": "price", "line": key })));
            }
            if kind == Route::EmitsInOrder {
                let fact = Fact { name: key.clone(), account: "a1".to_owned(), cents, poison: Poison::None };
                writes = writes.emit(BalanceMoved(fact));
            }
            Ok((writes, ()))
        };
        commit.run(decide).await
    };
    let router = functions::outbox(&world).router("orders", Router::new().route("/", post(route)));
    router.oneshot(request).await.unwrap().status()
}

pub(super) fn count(statuses: &[StatusCode], status: StatusCode) -> u64 {
    statuses.iter().filter(|each| **each == status).count() as u64
}

/// Each request must have its order, or have got status 503.
fn measurement(world: &World, statuses: &[StatusCode], figure: f64) -> Measurement {
    let (requests, committed) = (statuses.len() as u64, count(statuses, StatusCode::OK));
    let others = requests - committed - count(statuses, StatusCode::SERVICE_UNAVAILABLE);
    Measurement {
        figure,
        calls_per_event: ratio(world.calls.load(Ordering::Relaxed), requests),
        errors: others as usize + world.tables.items("orders").len().abs_diff(committed as usize),
    }
}
