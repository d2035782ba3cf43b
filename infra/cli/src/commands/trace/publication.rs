//! How an event left its producer.

use std::collections::BTreeSet;

use super::search::Lead;
use super::story::{Step, What};
use crate::deployment::aws::Aws;
use crate::deployment::connections::Connections;
use crate::deployment::logs::{self, FailedAttempt};
use crate::deployment::outbox::Row;
use crate::deployment::subscriptions::Reach;
use crate::deployment::system::{Setting, System};
use crate::shell::{Command, Suggest};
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
    let Some(Row { table, event, has_pending }) = &lead.row else {
        let is_own = |source: &str| system.functions.iter().any(|one| one.event_source() == Some(source));
        let detail = match source {
            _ if is_rejected => "but not accepted by every destination".to_owned(),
            Some(source) if !source.is_empty() && !is_own(source) => {
                format!("by {source}, which is the EVENT_SOURCE of no function here")
            }
            _ => "and published".to_owned(),
        };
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
    let mut detail = match event.accepted.as_slice() {
        [] => "no destination has accepted it yet".to_owned(),
        accepted => format!("accepted only by {}", accepted.join(", ")),
    };
    let is_swept = *has_pending || system.keep_days(table) == 0;
    if let Some(outbox) = connections.outbox(table).filter(|outbox| !outbox.is_selected) {
        let is_awaited =
            selected.consumers().any(|consumer| connections.reach(consumer, outbox, event) != Reach::Refused);
        let sweep = if is_swept { "retries the event every minute" } else { NOT_SWEPT };
        let advice = is_awaited.then(|| text!("the sweeper of {table} {sweep}; if it stays, tell its owner"));
        return vec![
            written,
            Step { next: advice.into_iter().collect(), ..Step::new(None, relay, What::NotPublished, detail) },
        ];
    }
    let (mut attempts, mut searches) = (Vec::new(), BTreeSet::new());
    for publisher in
        system.functions.iter().filter(|one| one.is_publisher() && one.setting(Setting::OutboxTable) == Some(table))
    {
        attempts.extend(logs::failed_attempts(aws, publisher, &event.event_id, 0..=i64::MAX).await);
        searches.insert(Command::read_log(&publisher.log_group, "10m").option("filter-pattern", "error"));
    }
    if let Some(FailedAttempt { at, error, .. }) = attempts.iter().max() {
        let (attempts, at) = (count(attempts.len(), "failed attempt"), wording::time(*at));
        detail = format!("{detail}; {attempts}, the last one at {at}: {error}");
    }
    let mut next = if is_swept {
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
    // Events with the same error share a log line, which has only one of their ids.
    if attempts.is_empty() {
        let routes = system.routes(table);
        if routes.all().next().is_some() && routes.destinations(&event.route, &event.event_type).is_empty() {
            detail = format!("{detail}; there is no route {:?} in ROUTES", event.route);
        } else {
            next.extend(searches.into_iter().map(Text::from));
        }
    }
    vec![written, Step { next, ..Step::new(None, relay, What::NotPublished, detail) }]
}
