//! What a trace must say if the outbox was too large to scan.

use super::search::id_in;
use super::story::{Event, Trace, What};
use crate::aws::Aws;
use crate::aws::gaps::Weight;
use crate::deployment::connections::{Connections, Outbox};
use crate::deployment::system::System;
use crate::shell::Suggest;
use crate::tables::outbox::Search;
use crate::text::text;

/// Names what the cap can have hidden, and returns whether that includes the row of the searched event.
pub(super) fn note(
    aws: &Aws,
    system: &System,
    connections: &Connections,
    outbox: &Search<'_>,
    trace: &mut Trace,
) -> bool {
    let searched = trace.searched_event();
    let capped = outbox.capped.iter().filter_map(|table| connections.outbox(table));
    let (own, mut others): (Vec<_>, Vec<_>) = capped.partition(|one| one.is_selected);
    others.retain(|one| searched.is_none_or(|event| can_hide_loss(system, connections, one, event)));
    let capped = Vec::from_iter(own.iter().chain(&others).map(|one| one.table.as_str()));
    if capped.is_empty() || outbox.has_event() {
        return false;
    }
    let (text, scope) = (trace.searched.clone(), &system.scope);
    let too_large = format!("the outbox {} is too large for a trace", capped.join(" and "));

    let ids = if let Some(event) = trace.searched_event().filter(|_| !outbox.has_entity()) {
        // Only with the row can a consumer say whether it needs the event.
        let is_open = !others.is_empty() || event.timeline.steps.iter().any(|step| step.what == What::NoRecord);
        if is_open { vec![&*event.id] } else { Vec::new() }
    } else if outbox.has_entity() || outbox.is_by_key() {
        trace.omits_other_entities = true;
        let [status, reconcile] = [Suggest::Status, Suggest::Reconcile].map(|kind| kind.within(scope).in_backticks());
        let limit = text!("The outbox is large, so other entities were not followed; ");
        trace.limits.push(limit + status + " and " + reconcile + " check them.");
        if !outbox.is_by_key() {
            aws.gaps.add_expected(format!("{too_large}, so another type can have this id too; TYPE#ID is exact"));
        }
        Vec::new()
    } else if connections.publishing.event_keys(id_in(&text)).contains(&text) {
        vec![id_in(&text)]
    } else {
        // What precedes a `#` is an unknown source, or a part of the id.
        vec![id_in(&text), &text]
    };

    for id in &ids {
        let gap = format!("{too_large}, so it is not known whether an event {id} was lost");
        aws.gaps.add_capped(gap, Weight::Failure, Suggest::Reconcile.within(scope).option("event", id));
    }
    !ids.is_empty()
}

/// Returns whether an event without a row can be of another service's outbox, and lost on its way to a selected consumer.
fn can_hide_loss(system: &System, connections: &Connections, outbox: &Outbox, event: &Event) -> bool {
    let (destinations, steps) = (Vec::from_iter(outbox.routes.all().cloned()), &event.timeline.steps);
    let mut waiting =
        system.consumers().filter(|one| !steps.iter().any(|step| step.who == one.owner() && step.what.is_final()));
    let is_own =
        |key: &str| connections.outboxes.iter().any(|one| one.is_selected && one.has_source_of(key) == Some(true));
    event.key.as_deref().is_none_or(|key| outbox.has_source_of(key).unwrap_or_else(|| !is_own(key)))
        && waiting.any(|one| {
            connections.subscriptions.reaches_with_type(one, &destinations, &event.timeline.event_type, "")
                != Some(false)
        })
}
