//! Which member holds which lane, and what has happened to the items.

use std::collections::BTreeMap;

use tokio::time::Instant;

use crate::dynamodb::database::pace::Lane;

/// Identifies a member. Earlier events have lower ids.
pub(super) type Id = usize;
/// Counts the requests and changes that the invocation knows of, to tell whether a run began or ended before one. It also
/// identifies groups.
pub(super) type Tick = u64;

#[derive(Default)]
pub(super) struct Lanes(BTreeMap<Lane, LaneState>);

#[derive(Default, Clone, Copy)]
pub(super) struct LaneState {
    pub(super) holder: Option<Id>,
    /// When its item has last changed.
    pub(super) changed: Tick,
    /// When this invocation has last written its item, or may have.
    pub(super) written: Tick,
    /// When the transaction was sent that has last returned its item.
    pub(super) asked: Tick,
    /// When a member first had to wait for it.
    pub(super) busy_since: Option<Instant>,
    /// Whether it has just refused every attempt of a transaction.
    pub(super) is_overloaded: bool,
    /// Whether a member has given up waiting for it.
    pub(super) is_cut: bool,
    /// Whether its last transaction had a false guard.
    pub(super) was_outdated: bool,
}

impl Lanes {
    pub(super) fn get(&self, lane: Lane) -> LaneState {
        self.0.get(&lane).copied().unwrap_or_default()
    }

    pub(super) fn get_mut(&mut self, lane: Lane) -> &mut LaneState {
        self.0.entry(lane).or_default()
    }

    /// Gives lanes to a member, and adds them to those that it has `held`.
    pub(super) fn hold(&mut self, id: Id, lanes: &[Lane], held: &mut Vec<Lane>) {
        held.extend(lanes.iter().filter(|lane| self.get_mut(**lane).holder.replace(id) != Some(id)));
    }

    pub(super) fn release(&mut self, held: &mut Vec<Lane>) {
        held.drain(..).for_each(|lane| self.get_mut(lane).holder = None);
    }
}
