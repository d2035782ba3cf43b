//! Decides whether the event of a timer takes effect, or whether a cancel or a new due time has come first.
//!
//! The consumer reads the timer's [fired row](crate::outbox::timer::fired) before the handler runs:
//!
//! | It finds | The event is | Its commit |
//! |---|---|---|
//! | the event's id in the row | open | *claims* it if it has effects: checks that the row still has the id, and puts the mark |
//! | otherwise the mark, or its own stored call | claimed | is like any other, but sets or cancels the timer only if its row still has the id |
//! | neither | cancelled | has only the inbox row, and checks that the id, the mark and the call are missing |
//!
//! The first claim and a cancel both need the row, so DynamoDB orders them. After a claim, every consumer finds the mark. After a
//! cancel, no claim can succeed. So the consumers that have effects all apply the event, or none does.
//!
//! A plain read can miss a write that DynamoDB is still applying, so the reads only choose the commit. If its check is false, the
//! consumer reads again. A call claims its event when it is stored, because it cannot be taken back. A redo neither claims nor checks.

use std::sync::Arc;

use aws_sdk_dynamodb::error::BuildError;
use aws_sdk_dynamodb::types::TransactWriteItem;

use super::Verdict;
use crate::dynamodb::Item;
use crate::dynamodb::store::Address;
use crate::effect::Outgoing;
use crate::outbox::timer::fired::{Condition, FiredTimer};

/// What a delivery knows about the timer that has fired its event.
#[derive(Debug, Clone)]
pub(crate) struct Claim {
    pub(super) timer: FiredTimer,
    pub(super) table: Arc<str>,
    /// The table and the key of the call that this consumer can have stored for the event.
    pub(super) call: Option<(Arc<str>, Item)>,
    /// Whether the consumer can drop the event. Without an inbox row, nothing would remember that.
    pub(super) can_drop: bool,
    pub(super) standing: Standing,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    Open,
    /// The event is applied whatever happens to the timer.
    Claimed(Series),
    Cancelled,
}

/// What has become of the timer since it fired a claimed event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Series {
    /// The row still has the event's id.
    Continues,
    Cancelled,
    /// Another commit has set the timer.
    Replaced,
}

/// What a commit does with the timer of its own event.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OwnChange {
    None,
    Changed,
    /// It would set or cancel the timer, although another commit has done that since the timer fired.
    LeftOut {
        is_schedule: bool,
    },
}

impl Claim {
    /// Returns what `outgoing` does with this timer, and removes a change that would undo a cancel or change a newer timer.
    pub(super) fn own_change(&self, outgoing: &mut Outgoing) -> OwnChange {
        let key = self.timer.row_key();
        let Some(at) = outgoing.timers.iter().position(|change| change.key.item() == key) else {
            return OwnChange::None;
        };
        match self.standing {
            Standing::Claimed(Series::Cancelled | Series::Replaced) => {
                OwnChange::LeftOut { is_schedule: outgoing.timers.remove(at).scheduled.is_some() }
            }
            Standing::Open | Standing::Claimed(Series::Continues) | Standing::Cancelled => OwnChange::Changed,
        }
    }

    /// Makes a commit with effects depend on the timer. `actions` has the commit's changes of timers.
    pub(crate) fn protect(&self, actions: &mut Vec<TransactWriteItem>, change: OwnChange) -> Result<(), Verdict> {
        let condition = match (self.standing, change) {
            (Standing::Open, OwnChange::None) if !self.can_drop => return Ok(()),
            (Standing::Open, _) | (_, OwnChange::Changed) => self.timer.row_has_id(),
            (_, OwnChange::LeftOut { .. }) => self.timer.row_lacks_id(),
            (_, OwnChange::None) => return Ok(()),
        };

        // DynamoDB allows one action for each item, so a change of the row has the condition itself.
        match self.position_of_row(actions).and_then(|position| actions.get_mut(position)) {
            Some(change) => condition.add_to(change),
            None => actions.push(condition.check(&self.table, self.timer.row_key()).map_err(not_built)?),
        }
        if self.standing == Standing::Open {
            actions.push(self.timer.put_mark(&self.table).map_err(not_built)?);
        }
        Ok(())
    }

    /// Returns the position of the action that checks or changes the timer's row.
    pub(super) fn position_of_row(&self, actions: &[TransactWriteItem]) -> Option<usize> {
        let key = self.timer.row_key();
        let row = Address { table: &self.table, attributes: &key, is_key: true };
        actions.iter().position(|action| Address::of(action).is_some_and(|other| other.may_be_same(row)))
    }

    /// Returns the checks of the commit that drops the event.
    pub(super) fn checks_of_cancel(&self) -> Result<Vec<TransactWriteItem>, BuildError> {
        let row = self.timer.row_lacks_id().check(&self.table, self.timer.row_key());
        let mark = Condition::IS_MISSING.check(&self.table, self.timer.mark_key());
        let call = self.call.as_ref().map(|(table, key)| Condition::IS_MISSING.check(table, key.clone()));
        [row, mark].into_iter().chain(call).collect()
    }
}

pub(super) fn not_built(error: BuildError) -> Verdict {
    Verdict::Permanent(error.to_string())
}
