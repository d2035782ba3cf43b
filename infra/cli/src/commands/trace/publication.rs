//! How an event left its producer.

use std::collections::BTreeSet;

use oncebox::operations::StoredEvent;

use super::search::Lead;
use super::story::{Step, What};
use crate::aws::Aws;
use crate::deployment::connections::{Connections, Outbox};
use crate::deployment::subscriptions::Reach;
use crate::deployment::system::{Setting, System};
use crate::monitoring::logs::{self, FailedAttempt};
use crate::shell::{Command, Suggest};
use crate::tables::outbox::Row;
use crate::text::{Text, text};
use crate::wording::{self, count};

const NOT_SWEPT: &str = "cannot find the event, because its row lacks the attribute pending";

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

    let (detail, next) = match connections.outbox(table).filter(|outbox| !outbox.is_selected) {
        Some(outbox) => (accepted_by(event), advice_for_unselected(selected, connections, outbox, row)),
        None => find_cause(aws, system, row).await,
    };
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

/// Returns whether the sweeper can find the row.
fn is_swept(system: &System, row: &Row) -> bool {
    row.has_pending || system.keep_days(&row.table) == 0
}

/// Returns what to do about an unpublished event of an outbox outside the selection, if a selected consumer waits for it.
fn advice_for_unselected(selected: &System, connections: &Connections, outbox: &Outbox, row: &Row) -> Vec<Text> {
    let Row { table, event, .. } = row;
    let is_awaited = selected.consumers().any(|consumer| connections.reach(consumer, outbox, event) != Reach::Refused);
    let sweep = if is_swept(&connections.publishing, row) { "retries the event every minute" } else { NOT_SWEPT };
    let advice = is_awaited.then(|| text!("the sweeper of {table} {sweep}; if it stays, tell its owner"));
    advice.into_iter().collect()
}

/// Searches the publishers' logs and routes for the reason why an event is unpublished. Returns the detail and the advice.
async fn find_cause(aws: &Aws, system: &System, row: &Row) -> (String, Vec<Text>) {
    let Row { table, event, .. } = row;
    let (mut attempts, mut searches) = (Vec::new(), BTreeSet::new());
    for publisher in
        system.functions.iter().filter(|one| one.is_publisher() && one.setting(Setting::OutboxTable) == Some(table))
    {
        attempts.extend(logs::failed_attempts(aws, publisher, &event.event_id, 0..=i64::MAX).await);
        searches.insert(Command::read_log(&publisher.log_group, "10m").option("filter-pattern", "error"));
    }

    let mut detail = accepted_by(event);
    if let Some(FailedAttempt { at, error, .. }) = attempts.iter().max() {
        let (attempts, at) = (count(attempts.len(), "failed attempt"), wording::time(*at));
        detail = format!("{detail}; {attempts}, the last one at {at}: {error}");
    }

    let mut next = advice_for_selected(system, row);
    // Events with the same error share a log line, which has only one of their ids.
    if attempts.is_empty() {
        let routes = system.routes(table);
        if routes.all().next().is_some() && routes.destinations(&event.route, &event.event_type).is_empty() {
            detail = format!("{detail}; there is no route {:?} in ROUTES", event.route);
        } else {
            next.extend(searches.into_iter().map(Text::from));
        }
    }
    (detail, next)
}

/// Returns what to do about an unpublished event of a selected outbox, whatever the cause is.
fn advice_for_selected(system: &System, row: &Row) -> Vec<Text> {
    let mut next = if is_swept(system, row) {
        vec!["the sweeper retries the event every minute; fix the cause, and if there is none, look for it:".into()]
    } else {
        vec![
            text!(
                "the sweeper {NOT_SWEPT}; unless its work was done another way, let an administrator copy pk to that attribute"
            ),
            "if the event then stays, fix the cause, and if there is none, look for it:".into(),
        ]
    };
    next.push(Suggest::Doctor.within(&system.scope).into());
    next
}
