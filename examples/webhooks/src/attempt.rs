//! A pending delivery has exactly one `AttemptDue` under way. Each commit here either ends the
//! delivery or emits its next `AttemptDue`, so no other code needs to find or cancel one.

use crate::events::{AttemptDue, EndpointDisabled};
use crate::request::{Answer, send, sign};
use crate::tables::{Attempt, Delivery, Endpoint, Outcome, Status, Tables};
use jiff::Timestamp;
use oncebox::{call::ClientCall, dynamodb::Database, http::Transport, prelude::*};
use std::{sync::Arc, time::Duration};

/// The pause after each failed attempt, in minutes. The last one repeats.
const PAUSES: [u64; 6] = [1, 5, 30, 120, 300, 720];
/// How long a delivery is retried, and how long an endpoint may fail.
const THREE_DAYS: Duration = Duration::from_hours(72);
/// How long an endpoint must fail without any success before new deliveries take turns.
const GRACE: Duration = Duration::from_secs(5);
/// The time between two turns.
const TURN: Duration = Duration::from_mins(1);
/// The longest wait for a turn, and so the longest that a backlog remains after an outage.
const LONGEST_WAIT: Duration = Duration::from_hours(6);

#[derive(Clone)]
pub struct App {
    pub tables: Tables,
    pub transport: Arc<dyn Transport>,
    pub database: Database,
}

pub async fn attempt(
    due: Message<AttemptDue>,
    reads: Reads,
    app: App,
) -> Result<Either<ClientCall, Effects>, HandlerError> {
    // A crash may have left a call. A receiver expects repeats, so we can forget that call.
    let no_call = |effects: Effects| Ok(Either::Right(effects.abandon_call()));
    let (tables, now) = (app.tables, due.now());
    let Some((delivery, endpoint)) = load(&due, &reads, &tables).await? else {
        return no_call(Effects::new());
    };
    let Some(endpoint) = endpoint.filter(|endpoint| endpoint.is_enabled) else {
        return no_call(tables.end(delivery, Status::Cancelled, now));
    };
    if due.number == 0 && !due.has_turn && has_failed_for(&endpoint, GRACE, now) {
        return no_call(take_turns(&delivery, endpoint, now, &tables));
    }

    let request = sign(&endpoint.target, &delivery.webhook, now)?;
    let call = ClientCall::not_idempotent("webhooks", OnUnknown::SendAgain, async move || {
        Ok(send(&*app.transport, request, now).await)
    });
    Ok(Either::Left(call.then(async move |response, reads| {
        let Some((delivery, endpoint)) = load(&due, &reads, &tables).await? else {
            return Ok(Effects::new());
        };
        let answer = response.json()?;
        Ok(record(answer, delivery, endpoint, reads.now(), &tables))
    })))
}

/// Returns nothing if this attempt is already recorded, as when its event is redone.
async fn load(
    due: &AttemptDue,
    reads: &Reads,
    tables: &Tables,
) -> Result<Option<(Delivery, Option<Endpoint>)>, HandlerError> {
    let (id, key) = (&due.endpoint_id, (&due.endpoint_id, &due.delivery_id));
    let delivery: Delivery = reads.require(&tables.deliveries.unchecked(), key).await?;
    if delivery.status != Status::Pending || delivery.attempts.len() != due.number {
        return Ok(None);
    }
    let endpoint = tables.endpoint(reads, &delivery.customer_id, id).await?;
    Ok(Some((delivery, endpoint)))
}

/// Lets one new delivery a minute call a failing endpoint, whose timeouts would otherwise fill
/// the consumer. Each other one waits as long again as it has waited.
fn take_turns(new: &Delivery, mut endpoint: Endpoint, now: Timestamp, tables: &Tables) -> Effects {
    let mut due = new.next_attempt();
    if endpoint.next_turn_at > Some(now) {
        let wait = between(new.created_at, now).clamp(TURN, LONGEST_WAIT);
        return Effects::new().emit_at(spread(wait), due);
    }
    endpoint.next_turn_at = Some(now + TURN);
    due.has_turn = true;
    let claim = tables.endpoints.put(&endpoint);
    Effects::new().apply(claim).emit(due)
}

fn record(
    Answer { outcome, pause }: Answer,
    mut delivery: Delivery,
    endpoint: Option<Endpoint>,
    now: Timestamp,
    tables: &Tables,
) -> Effects {
    delivery.attempts.push(Attempt { at: now, outcome });
    let time_left = between(now, delivery.attempts[0].at + THREE_DAYS);
    let endpoint = endpoint.filter(|endpoint| endpoint.is_enabled);
    let status = match outcome {
        Outcome::Status(200..300) => Status::Delivered,
        Outcome::Status(410) => Status::Failed,
        _ if time_left.is_zero() => Status::Failed,
        _ if endpoint.is_none() => Status::Cancelled,
        _ => Status::Pending,
    };
    let health = endpoint.map(|endpoint| track(endpoint, &status, outcome, now, tables));
    let effects = health.unwrap_or_default();
    if status != Status::Pending {
        return effects.and(tables.end(delivery, status, now));
    }

    let minutes = PAUSES[delivery.attempts.len().min(PAUSES.len()) - 1];
    let pause = spread(Duration::from_mins(minutes)).max(pause);
    let effects = effects.apply(tables.deliveries.put(&delivery));
    effects.emit_at(pause.min(time_left), delivery.next_attempt())
}

/// Writes the endpoint only if it begins to fail, recovers, or must be disabled.
fn track(
    mut endpoint: Endpoint,
    status: &Status,
    outcome: Outcome,
    now: Timestamp,
    tables: &Tables,
) -> Effects {
    let is_gone = outcome == Outcome::Status(410);
    let mut effects = Effects::new();
    match (status, endpoint.failing_since) {
        (Status::Failed, _) if is_gone || has_failed_for(&endpoint, THREE_DAYS, now) => {
            endpoint.is_enabled = false;
            effects = effects.emit(EndpointDisabled {
                customer_id: endpoint.customer_id.clone(),
                endpoint_id: endpoint.endpoint_id.clone(),
                is_gone,
            });
        }
        (Status::Delivered, Some(_)) => endpoint.failing_since = None,
        (Status::Pending | Status::Failed, None) => endpoint.failing_since = Some(now),
        _ => return effects,
    }
    effects.apply(tables.endpoints.put(&endpoint))
}

fn has_failed_for(endpoint: &Endpoint, time: Duration, now: Timestamp) -> bool {
    let since = endpoint.failing_since;
    since.is_some_and(|since| since + time <= now)
}

fn between(from: Timestamp, to: Timestamp) -> Duration {
    to.duration_since(from).try_into().unwrap_or_default()
}

/// Shortens a pause at random, so that the deliveries of one burst do not return together.
fn spread(pause: Duration) -> Duration {
    pause.mul_f64(1.0 - fastrand::f64() / 4.0)
}
