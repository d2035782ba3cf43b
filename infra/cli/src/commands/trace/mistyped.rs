//! What a trace says about a `TYPE#ID` that no row has.
//!
//! Logs and the records of operators have only an entity's id. With a mistyped type, they alone would make up the story, and
//! that part of it would read as if all were well.

use std::collections::BTreeSet;

use super::story::Trace;
use crate::aws::Aws;
use crate::deployment::system::System;
use crate::shell::Suggest;
use crate::tables::entity::Entity;
use crate::tables::entity_types::Types;
use crate::tables::outbox::Search;
use crate::text::text;

/// Bytes of the longest text that can be a key of outbox and timers.
const MAX_KEY: usize = 1900;

/// Removes a story that belongs to another type with the same id, and names the types that exist.
pub(super) async fn check(aws: &Aws, system: &System, outbox: &Search<'_>, trace: &mut Trace) {
    let text = trace.searched.clone();
    let Some(Entity { kind: Some(kind), id }) = text.parse().ok().filter(|_| text.len() <= MAX_KEY) else { return };
    let is_found = outbox.has_event()
        || outbox.has_entity()
        || trace.searched_event().is_some()
        || !trace.timers.is_empty()
        || trace.quarantined_types.contains(&kind)
        // An id can contain `#` too.
        || trace.all().iter().any(|(event, _)| event.timeline.aggregate == text);
    if is_found {
        return;
    }

    let types = Types::read(aws, system, outbox.types.union(&trace.quarantined_types).cloned().collect()).await;
    let mut others = types.with_id(&id).await;
    others.extend(trace.quarantined_types.iter().chain(&outbox.types_with_id).cloned());
    others.retain(|other| *other != kind && !other.is_empty());
    // An entity of a real type can fail before any table has it, and share its id with another one.
    let is_real = types.names.contains(&kind);
    let is_kept = others.is_empty() || is_real && trace.has_problem();
    if !is_kept {
        *trace = Trace::new(&text, Vec::new());
    }

    trace.same_id = others.iter().map(|other| format!("{other}#{id}")).collect();
    let to_trace = trace.same_id.iter().map(|entity| Suggest::Trace.of(entity, &system.scope));
    trace.next.extend(to_trace.map(|command| command.which("shows another entity with that id")));
    if trace.is_empty() && !is_real && !types.names.is_empty() {
        trace
            .limits
            .push(text!("No entity with the type {kind:?} was found. These types exist: {}.", list(&types.names)));
    }
}

fn list(names: &BTreeSet<String>) -> String {
    const MAX_NAMED: usize = 20;
    let named = Vec::from_iter(names.iter().take(MAX_NAMED).map(String::as_str)).join(", ");
    if names.len() > MAX_NAMED { named + ", …" } else { named }
}
