//! Finds the events of an entity in outbox, quarantine and logs.

use std::collections::BTreeSet;

use oncebox::event::Envelope;
use oncebox::operations::{Quarantine, Summary, event_time};

use crate::aws::Aws;
use crate::aws::gaps::Weight;
use crate::deployment::system::System;
use crate::failure::Failure;
use crate::monitoring::logs::{self, FailedAttempt};
use crate::progress;
use crate::shell::Suggest;
use crate::tables::outbox::{MAX_ROWS, MAX_SCANNED, Row, cause_of, id_of};
use crate::tables::quarantined;

/// What is known about an event before its consumers are asked.
#[derive(Debug, Default)]
pub(super) struct Lead {
    pub(super) id: String,
    /// Source and id. Logs and causes have only the id.
    pub(super) key: Option<String>,
    /// How commands name the event.
    pub(super) target: String,
    pub(super) event_type: String,
    pub(super) aggregate: String,
    /// The type of the entity, if only a message in quarantine tells it.
    pub(super) aggregate_type: String,
    pub(super) caused_by: Option<String>,
    pub(super) row: Option<Row>,
    pub(super) quarantined: Vec<Summary>,
    /// Whether there may be no such event.
    pub(super) is_guess: bool,
}

impl Lead {
    /// Takes `text` for the id or the key of an event.
    pub(super) fn guess(text: &str) -> Self {
        Self { id: text.to_owned(), target: text.to_owned(), is_guess: true, ..Self::default() }
    }

    pub(super) fn of_row(row: Row) -> Self {
        let event = &row.event;
        Self {
            id: id_of(event),
            key: event.key.clone(),
            target: id_of(event),
            event_type: event.event_type.clone(),
            aggregate: event.aggregate.clone(),
            caused_by: cause_of(&event.body),
            row: Some(row),
            ..Self::default()
        }
    }

    fn of_entry(system: &System, entry: Summary) -> Self {
        Self {
            id: entry.event_key.as_deref().map_or(&*entry.message_id, id_in).to_owned(),
            key: entry.event_key.clone(),
            target: quarantined::id(system, &entry),
            event_type: entry.event_type.clone(),
            aggregate: entry.aggregate_id.clone(),
            quarantined: vec![entry],
            ..Self::default()
        }
    }

    fn of_attempt(FailedAttempt { event_id, event_type, aggregate_id, .. }: FailedAttempt) -> Self {
        Self { target: event_id.clone(), id: event_id, event_type, aggregate: aggregate_id, ..Self::default() }
    }

    /// Returns when the event was written, in epoch milliseconds.
    pub(super) fn written_at(&self) -> Option<i64> {
        let stored = self.row.as_ref().map(|row| row.event.created_at).filter(|at| *at > 0);
        stored.or_else(|| event_time(&self.id).map(|time| time.as_millisecond()))
    }

    fn is(&self, other: &Self) -> bool {
        match (&self.key, &other.key) {
            (Some(own), Some(other)) => own == other,
            _ => self.id == other.id,
        }
    }
}

/// Returns the id in the key of an event.
pub(super) fn id_in(key: &str) -> &str {
    key.split_once('#').map_or(key, |(_, id)| id)
}

/// Finds events by the id of their entity, or by an id whose source is unknown. Each event appears once. `publishing` has the
/// routes, which name the types of entities. For `TYPE#ID`, this also returns the types that have the id in quarantine.
pub(super) async fn find(
    aws: &Aws,
    system: &System,
    publishing: &System,
    text: &str,
    rows: Vec<Row>,
) -> (Vec<Lead>, BTreeSet<String>) {
    let Some((kind, id)) = text.split_once('#') else {
        return (find_id(aws, system, text, rows).await, BTreeSet::new());
    };
    let has_type = rows.iter().any(|row| row.event.aggregate == text) || publishing.aggregate_types().contains(kind);
    if !has_type {
        let leads = find_id(aws, system, text, rows.clone()).await;
        if leads.iter().any(|lead| lead.row.as_ref().is_none_or(|row| row.is_of(text))) {
            return (leads, BTreeSet::new());
        }
    }

    let leads = find_id(aws, system, id, rows).await;
    let typed = leads.iter().filter(|lead| lead.aggregate == id && !lead.aggregate_type.is_empty());
    let types = typed.map(|lead| lead.aggregate_type.clone()).collect();
    if has_type {
        return (leads, types);
    }
    // No route need name the type of an entity, least of all that of another service's.
    let is_of_entity =
        |lead: &Lead| lead.row.is_some() || lead.aggregate == id && ["", kind].contains(&&*lead.aggregate_type);
    let (of_entity, others): (Vec<_>, Vec<_>) = leads.into_iter().partition(is_of_entity);
    if !of_entity.is_empty() {
        return (of_entity, types);
    }
    // The text can also be the key of an event that only a log knows, which has no sources.
    let logged = others.into_iter().filter(|lead| lead.id == id && lead.key.is_none());
    (logged.map(|lead| Lead { key: Some(text.to_owned()), target: text.to_owned(), ..lead }).collect(), types)
}

async fn find_id(aws: &Aws, system: &System, id: &str, rows: Vec<Row>) -> Vec<Lead> {
    let mut leads: Vec<Lead> = rows.into_iter().map(Lead::of_row).collect();
    // Every message without an entity would match.
    if id.is_empty() {
        return leads;
    }
    let (quarantined, failed) = futures::join!(in_quarantine(aws, system, id), in_logs(aws, system, id));
    for lead in aws.gaps.note(quarantined).into_iter().flatten().chain(failed) {
        if let Some(known) = leads.iter_mut().find(|known| known.is(&lead)) {
            known.quarantined.extend(lead.quarantined);
        } else if leads.len() < 2 * MAX_ROWS {
            leads.push(lead);
        } else {
            aws.gaps.add_expected(format!("only {} events are shown, although more have failed", leads.len()));
        }
    }
    leads
}

async fn in_quarantine(aws: &Aws, system: &System, id: &str) -> Result<Vec<Lead>, Failure> {
    let (mut found, mut entries) = (0, Vec::new());
    let read = quarantined::read(aws, system, None, MAX_SCANNED, |table, entry| {
        if entry.aggregate_id == id || entry.event_key.as_deref().map(id_in) == Some(id) {
            found += 1;
            entries.extend((found <= MAX_ROWS).then(|| (table.to_owned(), entry)));
        }
    });
    if !read.await? {
        let gap = "the quarantine is too large for a trace, so it can have more messages whose events are in no outbox";
        let list = Suggest::ListQuarantine.within(&system.scope).option("contains", id);
        aws.gaps.add_capped(gap.to_owned(), Weight::Doubt, list);
    }

    let mut leads = Vec::new();
    for (table, summary) in entries {
        let entry = Quarantine::new(aws.database.clone(), table).load(&summary.key).await;
        let entry = aws.gaps.note(entry.map_err(Failure::from)).flatten();
        let event = entry.and_then(|entry| Envelope::parse(&entry.message.body).ok());
        let (aggregate_type, caused_by) =
            event.map(|one| (one.aggregate_type, one.cause.causation_id)).unwrap_or_default();
        leads.push(Lead { aggregate_type, caused_by, ..Lead::of_entry(system, summary) });
    }
    if found > MAX_ROWS {
        aws.gaps.add_expected(format!("only {MAX_ROWS} of {found} messages in quarantine are shown"));
    }
    Ok(leads)
}

/// Searches the logs of all functions for an event or an entity.
pub(super) async fn in_logs(aws: &Aws, system: &System, id: &str) -> Vec<Lead> {
    let progress = progress::reading("logs");
    let mut leads = Vec::new();
    for function in &system.functions {
        let attempts = logs::failed_attempts(aws, function, id, 0..=i64::MAX).await;
        let mut seen = BTreeSet::new();
        leads.extend(attempts.into_iter().rev().filter(|one| seen.insert(one.event_id.clone())).map(Lead::of_attempt));
        progress.inc(1);
    }
    progress.finish_and_clear();
    leads
}
