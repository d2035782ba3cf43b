//! Events without a handler whose item of `Upsert::next` lacks an earlier event.
//!
//! Such an event has no inbox row and no effect, so the operator has nothing to decide about it.

use std::collections::BTreeMap;

use super::Lost;

/// Removes those whose aggregate has no other event to redo. They are still in their queue, like the event that their item lacks.
pub(super) fn remove_queued(events: &mut Vec<Lost>) {
    let causes = causes(events);
    events.retain(|event| !event.answer.is_skip_after_gap || causes.contains_key(&event.entity()));
}

/// Clears their errors in a forecast. Either an earlier redo closes the gap, or they are still in their queue.
pub(super) fn expect_success(events: &mut [Lost]) {
    for skip in events.iter_mut().filter(|event| event.answer.is_skip_after_gap) {
        skip.answer.error = None;
    }
}

/// Puts them behind the first other event of their aggregate.
pub(super) fn put_behind(events: &mut [Lost]) {
    let causes = causes(events);
    for skip in events.iter_mut().filter(|event| event.answer.is_skip_after_gap && event.behind.is_none()) {
        skip.behind = causes.get(&skip.entity()).cloned();
    }
}

/// Returns the id of the first event of each aggregate that can close a gap.
fn causes(events: &[Lost]) -> BTreeMap<String, String> {
    let mut first = BTreeMap::new();
    for event in events.iter().filter(|event| !event.answer.is_skip_after_gap) {
        first.entry(event.entity()).or_insert_with(|| event.answer.id.clone());
    }
    first
}
