//! Adds what still waits for an entity, and what people did to its timers and its payload.

use super::story::Trace;
use crate::aws::Aws;
use crate::commands::timers::{Shown, advice};
use crate::deployment::system::{Setting, System};
use crate::tables::audit;
use crate::tables::entity::{Entity, split};
use crate::tables::timers;

/// Timers in which an id without a type is searched.
const MAX_SCANNED: usize = 5000;
/// Bytes of the longest text that can be a key of both tables.
const MAX_KEY: usize = 2000;

pub(super) async fn add(aws: &Aws, system: &System, text: &str, trace: &mut Trace) {
    let Some(entity) = text.parse::<Entity>().ok().filter(|_| text.len() <= MAX_KEY) else { return };
    let kinds = trace.all().iter().map(|(event, _)| split(&event.timeline.aggregate).0.to_owned()).collect();
    let found = timers::of_entity(aws, system, &entity, MAX_SCANNED, &kinds).await;
    trace.timers = found.iter().map(|one| Shown::new(&one.timer, aws.database.now())).collect();
    trace.next.extend(advice(&trace.timers, &system.scope));
    for table in system.values(Setting::QuarantineTable) {
        trace.actions.extend(aws.gaps.note(audit::of_entity(aws, table, &entity.id).await).unwrap_or_default());
    }
}
