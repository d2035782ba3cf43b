//! Finds the events without an inbox row whose order matters.
//!
//! Nothing says when such an event was committed, or when it was redone. So its time proves nothing, and only the other writes of
//! its item count.

use std::collections::BTreeMap;

use super::Lost;
use crate::dynamodb::Footprint;
use crate::inbox::Written;

pub(super) fn find<'a>(events: &[&'a Lost]) -> Vec<&'a Lost> {
    // How many writes of each kind each item has.
    let mut items = BTreeMap::<Written, BTreeMap<&Footprint, usize>>::new();
    for event in events {
        for write in &event.answer.items {
            *items.entry(write.as_read()).or_default().entry(used_by(event)).or_default() += 1;
        }
    }
    let order_matters = |event: &&Lost| {
        let own = used_by(event);
        let keys = event.answer.items.iter().flat_map(|write| [write.as_read(), write.of_any_item()]);
        keys.filter_map(|key| items.get_key_value(&key)).any(|(key, writes)| {
            let is_of_another = |kind: &Footprint, count: usize| kind != own || count > 1 || key.item().is_none();
            writes.iter().any(|(kind, count)| is_of_another(kind, *count) && own.collides_with(kind))
        })
    };
    events.iter().copied().filter(|event| !event.answer.has_row && !event.is_settled()).filter(order_matters).collect()
}

/// Without a row, nothing says whether the item had refused the event before, and any other write can change that.
fn used_by(event @ Lost { answer, .. }: &Lost) -> &Footprint {
    let can_be_refused = answer.has_condition || answer.error.is_some() || event.footprint() == Footprint::INSERT;
    if can_be_refused && !answer.has_row { Footprint::WHOLE_ITEM } else { event.footprint() }
}
