//! Many bids for one lot of `examples/auction`, from its route to its winner.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use oncebox::event::{Envelope, Event};
use oncebox::operations::StoredEvent;
use serde_json::{Value, json};
use tokio::task::spawn_local;
use tokio::time::sleep;
use tower::ServiceExt;

use super::measurement::{BACKLOG_SECONDS, Measurement, Size, ratio};
use super::routes::{at_random_times, count};
use crate::auction::{self, LotClosed};
use crate::audit::since_start;
use crate::plan::{Capacity, Plan};
use crate::topology::Subscriber;
use crate::world::World;
use crate::{functions, lambda};

const CONSUMER: Subscriber = Subscriber::Statement;
/// How often Lambda reads a stream.
const RELAY_INTERVAL: Duration = Duration::from_millis(250);
/// From the last bid to the deadline, so that no clock refuses a bid.
const MARGIN: Duration = Duration::from_secs(5);
/// How often the function that fires timers runs before the lot must be closed.
const FIRINGS: usize = 3;

/// Returns how many bids are accepted and counted in a second, until the last one is counted.
pub(super) async fn rate(size: Size, per_second: u64) -> Measurement {
    let (measurement, _) = run(size, per_second).await;
    measurement
}

/// Returns the percentage of bids that get status 503.
pub(super) async fn unavailable_percent(size: Size, per_second: u64) -> Measurement {
    let (measurement, statuses) = run(size, per_second).await;
    let figure = ratio(100 * count(&statuses, StatusCode::SERVICE_UNAVAILABLE), statuses.len() as u64);
    Measurement { figure, ..measurement }
}

async fn run(size: Size, per_second: u64) -> (Measurement, Vec<StatusCode>) {
    let capacity = Some(Capacity { instances: 20, batch_size: 100 });
    let plan = Plan { capacity, batching_window: Duration::from_secs(1), is_auction: true, ..Plan::default() };
    let (world, seconds) = (Arc::new(World::new(plan, None, false)), size.length(BACKLOG_SECONDS, 1));
    let lot = json!({ "lot_id": "lot", "ends_at": world.time() + Duration::from_secs(seconds) + MARGIN });
    assert_eq!(send(Arc::clone(&world), "/lots", "lot".to_owned(), lot).await, StatusCode::CREATED);

    let tasks = [spawn_local(relay(Arc::clone(&world))), spawn_local(lambda::consume(Arc::clone(&world), CONSUMER))];
    // Each bid is the highest so far, so that each changes the lot.
    let bid = |number: u64| {
        let bid = json!({ "lot_id": "lot", "bidder": number.to_string(), "cents": number + 1 });
        send(Arc::clone(&world), "/bids", number.to_string(), bid)
    };
    let statuses = at_random_times(&world, per_second, seconds, bid).await;
    for _ in 0..FIRINGS {
        functions::fire_timers(&world).await;
        sleep(Duration::from_mins(1)).await;
    }
    tasks.iter().for_each(|task| task.abort());
    (audit(&world, &statuses), statuses)
}

async fn send(world: Arc<World>, path: &str, key: String, body: Value) -> StatusCode {
    let request = Request::post(path).header("idempotency-key", key).header("content-type", "application/json");
    let router = functions::auction_outbox(&world).router("auction-api", auction::routes(functions::auction_tables()));
    router.oneshot(request.body(Body::from(body.to_string())).unwrap()).await.unwrap().status()
}

/// Stands in for relay and topic, whose rates other scenarios measure.
async fn relay(world: Arc<World>) {
    let mut streamed = 0;
    loop {
        sleep(RELAY_INTERVAL).await;
        let records = world.tables.stream_after("outbox", streamed);
        streamed += records.len();
        for row in records.iter().filter_map(|record| StoredEvent::read(record.new_image.as_ref()?)) {
            if row.event_type != LotClosed::TYPE {
                world.queue(CONSUMER).send(&row.body.into(), "", "", world.now());
            }
        }
    }
}

/// The lot must count exactly the accepted bids, and close once, with the highest.
fn audit(world: &World, statuses: &[StatusCode]) -> Measurement {
    let accepted = count(statuses, StatusCode::ACCEPTED);
    let refused = statuses.len() as u64 - accepted - count(statuses, StatusCode::SERVICE_UNAVAILABLE);
    let counted = world.tables.value::<Value>("effects", "lot").unwrap()["bids"].as_u64().unwrap();

    let rows = world.tables.items("outbox").into_iter().filter_map(|row| StoredEvent::read(&row));
    let winners =
        Vec::from_iter(rows.filter(|row| row.event_type == LotClosed::TYPE).map(|row| {
            serde_json::from_str::<LotClosed>(Envelope::parse(&row.body).unwrap().data.get()).unwrap().winner
        }));
    let highest = statuses.iter().rposition(|status| *status == StatusCode::ACCEPTED).map(|number| number.to_string());

    let last_count = since_start(world, world.tables.stream("effects").last().unwrap().written_at);
    Measurement {
        figure: ratio(1000 * counted, last_count),
        calls_per_event: ratio(world.calls.load(Ordering::Relaxed), statuses.len() as u64),
        errors: (refused + counted.abs_diff(accepted)) as usize + usize::from(winners != [highest]),
    }
}
