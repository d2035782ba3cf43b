//! How an event left its producer.

use std::collections::BTreeSet;
use std::time::Duration;

use oncebox::operations::StoredEvent;
use oncebox::outbox::Routes;
use oncebox::relay::Order;

use super::forecast::Forecast;
use super::search::Lead;
use super::story::{Step, What};
use crate::aws::Aws;
use crate::deployment::connections::{Connections, Outbox};
use crate::deployment::subscriptions::Reach;
use crate::deployment::system::{Function, Setting, System};
use crate::monitoring::logs::{self, FailedAttempt};
use crate::shell::{Command, Suggest};
use crate::tables::outbox::Row;
use crate::text::{Text, text};
use crate::wording::{self, count};

/// How long a relay that works can take, with a cold start and the first poll of a new shard.
const USUAL_DELAY: Duration = Duration::from_secs(60);
const RELEASE: &str = "docs/operations.md#release-events-that-wait-for-the-relay";

/// Returns when the event was written and published. `is_rejected` says that its publisher has quarantined it.
pub(super) async fn steps(
    aws: &Aws,
    selected: &System,
    connections: &Connections,
    lead: &Lead,
    is_rejected: bool,
) -> Vec<Step> {
    let system = &connections.publishing;
    let source = lead.key.as_deref().and_then(|key| key.split_once('#')).map(|(source, _)| source);
    let Some(row @ Row { table, event, .. }) = &lead.row else {
        let detail = detail_without_row(system, source, is_rejected);
        return vec![Step::new(lead.written_at(), "producer", What::Written, detail)];
    };

    let written = Step::new(lead.written_at(), source.unwrap_or("producer"), What::Written, "");
    let mut relays = system.relays(table);
    let relay = match (relays.next(), relays.next()) {
        (Some(only), None) => &only.name,
        _ => "relay",
    };
    if event.published_at.is_some() {
        return vec![written, Step::new(event.published_at, relay, What::Published, "")];
    }

    let unselected = connections.outbox(table).filter(|outbox| !outbox.is_selected);
    let attempts = if unselected.is_none() { failed_attempts(aws, system, row).await } else { Vec::new() };
    let causes = causes(system, row, &attempts);
    let is_held = row.was_tried || matches!(event.order, Order::HeadPosition | Order::RecordPosition);
    if causes.is_empty() && !is_held && wording::age(event.created_at, aws.database.now()) < USUAL_DELAY {
        return vec![written, Step::new(None, relay, What::BeingPublished, "")];
    }

    let forecast = Forecast::of(system, row, aws.database.now());
    let next = match unselected {
        Some(outbox) => advice_for_unselected(selected, connections, outbox, row, &forecast),
        // Events with the same error share a log line, which has only one of their ids.
        None if attempts.is_empty() && is_routed(system, row) => {
            [advice(system, &forecast), log_searches(system, row)].concat()
        }
        None => advice(system, &forecast),
    };
    let detail = [vec![accepted_by(event)], causes].concat().join("; ");
    vec![written, Step { next, ..Step::new(None, relay, What::NotPublished, detail) }]
}

/// Says what is known about the publication of an event whose row was not found.
fn detail_without_row(system: &System, source: Option<&str>, is_rejected: bool) -> String {
    let is_own = |source: &str| system.functions.iter().any(|one| one.event_source() == Some(source));
    match source {
        _ if is_rejected => "but not accepted by every destination".to_owned(),
        Some(source) if !source.is_empty() && !is_own(source) => {
            format!("by {source}, which is the EVENT_SOURCE of no function here")
        }
        _ => "and published".to_owned(),
    }
}

/// Says which destinations have accepted an unpublished event.
fn accepted_by(event: &StoredEvent) -> String {
    match event.accepted.as_slice() {
        [] => "no destination has accepted it yet".to_owned(),
        accepted => format!("accepted only by {}", accepted.join(", ")),
    }
}

fn is_routed(system: &System, Row { table, event, .. }: &Row) -> bool {
    let routes = system.routes(table);
    routes.all().next().is_none() || !routes.destinations(&event.route, &event.event_type).is_empty()
}

fn publishers<'a>(system: &'a System, row: &'a Row) -> impl Iterator<Item = &'a Function> {
    system.functions.iter().filter(|one| one.is_publisher() && one.setting(Setting::OutboxTable) == Some(&row.table))
}

async fn failed_attempts(aws: &Aws, system: &System, row: &Row) -> Vec<FailedAttempt> {
    let mut attempts = Vec::new();
    for publisher in publishers(system, row) {
        attempts.extend(logs::failed_attempts(aws, publisher, &row.event.event_id, 0..=i64::MAX).await);
    }
    attempts
}

fn log_searches(system: &System, row: &Row) -> Vec<Text> {
    let search = |one: &Function| Command::read_log(&one.log_group, "10m").option("filter-pattern", "error");
    BTreeSet::from_iter(publishers(system, row).map(search)).into_iter().map(Text::from).collect()
}

/// Returns what the logs, the routes and the mappings of the event's relays say about an unpublished event.
fn causes(system: &System, row: &Row, attempts: &[FailedAttempt]) -> Vec<String> {
    let (Row { table, event, .. }, mut causes) = (row, Vec::new());
    if let Some(FailedAttempt { at, error, .. }) = attempts.iter().max() {
        let (attempts, at) = (count(attempts.len(), "failed attempt"), wording::time(*at));
        causes.push(format!("{attempts}, the last one at {at}: {error}"));
    } else if !is_routed(system, row) {
        causes.push(format!("there is no route {:?} in ROUTES", event.route));
    }

    let has_route = |relay: &&Function| {
        let routes = relay.setting(Setting::Routes).and_then(|routes| routes.parse::<Routes>().ok());
        routes.is_some_and(|routes| !routes.destinations(&event.route, &event.event_type).is_empty())
    };
    for Function { name, mappings, .. } in system.relays(table).filter(has_route) {
        for mapping in mappings.iter().filter(|mapping| mapping.reads_table(table)) {
            if mapping.is_disabled() {
                causes.push(format!("the event source mapping of {name} is disabled"));
            } else if let Some(problem) = &mapping.problem {
                causes.push(format!("the event source mapping of {name} reports {problem:?}"));
            }
        }
    }
    causes
}

/// Returns what to do about an unpublished event of an outbox outside the selection, if a selected consumer waits for it.
fn advice_for_unselected(
    selected: &System,
    connections: &Connections,
    outbox: &Outbox,
    Row { table, event, .. }: &Row,
    forecast: &Forecast,
) -> Vec<Text> {
    let is_awaited = selected.consumers().any(|consumer| connections.reach(consumer, outbox, event) != Reach::Refused);
    Vec::from_iter(is_awaited.then(|| text!("in the outbox {table}, {}; if it stays, tell its owner", forecast.text())))
}

/// Returns what to do about an unpublished event of a selected outbox, whatever the cause is.
fn advice(system: &System, forecast: &Forecast) -> Vec<Text> {
    let what = forecast.text();
    let mut next = match forecast {
        Forecast::NotSwept => vec![
            text!("{what}; unless its work was done another way, let an administrator copy pk to that attribute"),
            "if the event then stays, fix the cause, and if there is none, look for it:".into(),
        ],
        Forecast::WaitsForRelay { .. } => vec![
            text!("{what}; only if the relay cannot be repaired, see {RELEASE}"),
            "repair the relay, and if its fault is not known, look for it:".into(),
        ],
        Forecast::Swept { .. } => vec![text!("{what}; fix the cause, and if there is none, look for it:")],
    };
    next.push(Suggest::Doctor.within(&system.scope).into());
    next
}
