//! Mistakes that the exploration must find. Each is added from outside, by changing what the library gets or has stored.

use aws_sdk_dynamodb::types::TransactWriteItem;
use oncebox_testing::text;

use crate::network::Fault;
use crate::operator::Repair;
use crate::process::Task;
use crate::restore::RECEIPT;
use crate::world::{PENDING_CALLS, World, is_discard, string};

/// A mistake that the exploration must find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// A discard deletes the pending call.
    DiscardForgetsCall,
    /// A call is deleted with its key when the last attempt of its client did nothing.
    ThrottlingForgetsKey,
    /// The messages of a FIFO group are sorted by the counters of different entities.
    SortsUnrelatedCounters,
    /// A longer inbox window is assumed to hold for older rows too.
    TrustsRaisedWindow,
    /// A restore takes the inbox back too, with its receipts.
    RestoresInbox,
    /// A run fires a timer without the condition on its event id.
    FiresWithoutCondition,
    /// A consumer drops the event of a timer by its reads alone.
    UncheckedDrop,
    /// No other consumer finds the mark of a claim.
    NoMark,
    /// A handler sets its timer again even if that was cancelled.
    BlindRepeat,
    /// A handler sets its timer again even if another commit has set it.
    ReplacesNewer,
    /// A handler cancels its timer even if another commit has set it.
    CancelsNewer,
    /// A withdrawn call is stored again although its row has ended.
    WithdrawnStartsAnew,
    /// The effects that abandon a call depend on neither the inbox nor that call.
    AbandonsBlindly,
    /// A fired row keeps the attributes by which a run recognises a waiting one.
    FiredRowWaits,
    /// A commit has neither guards nor checks for what its handler has read.
    NoGuards,
    /// A read that no commit can check stops nothing.
    NoStops,
    /// A final discard writes no inbox row.
    FinalDiscardWithoutRow,
    /// A final discard reads the inbox, and then writes its row without a condition.
    FinalDiscardWithoutCondition,
    /// A final discard reads the pending call, but its transaction does not depend on it.
    FinalDiscardIgnoresCall,
    /// The tool removes the message before it asks the function.
    FinalDiscardRemovesFirst,
    /// The receipt of a final discard looks like that of a commit with writes.
    FinalDiscardClaimsWrites,
}

impl Mutant {
    /// Changes the transaction of a final discard.
    pub(crate) fn weaken(self, actions: &mut Vec<TransactWriteItem>) {
        let Some(row) = actions[0].put.as_mut().filter(|put| is_discard(&put.item)) else { return };
        match self {
            Self::FinalDiscardWithoutCondition => {
                row.condition_expression = None;
                (row.expression_attribute_names, row.expression_attribute_values) = (None, None);
            }
            Self::FinalDiscardIgnoresCall => actions.truncate(1),
            Self::FinalDiscardClaimsWrites => {
                let receipt = string(&row.item, RECEIPT).unwrap().replace("true", "false");
                row.item.insert(RECEIPT.to_owned(), text(receipt));
            }
            _ => {}
        }
    }

    /// Changes the rows that a process has left.
    pub(crate) fn corrupt(self, task: &Task<'_>, faults: &[(usize, Fault)], world: &mut World) {
        let forgets_call = match self {
            Self::DiscardForgetsCall => matches!(task, Task::Repair(Repair::Discard, ..)),
            Self::ThrottlingForgetsKey => faults.iter().any(|(_, fault)| *fault == Fault::RetryThrottled),
            Self::FinalDiscardWithoutRow => return world.rows.retain(|(_, row)| !is_discard(row)),
            Self::RestoresInbox => false,
            // These change settings or requests instead.
            Self::SortsUnrelatedCounters
            | Self::TrustsRaisedWindow
            | Self::FiresWithoutCondition
            | Self::UncheckedDrop
            | Self::NoMark
            | Self::BlindRepeat
            | Self::ReplacesNewer
            | Self::CancelsNewer
            | Self::WithdrawnStartsAnew
            | Self::AbandonsBlindly
            | Self::FiredRowWaits
            | Self::NoGuards
            | Self::NoStops
            | Self::FinalDiscardWithoutCondition
            | Self::FinalDiscardIgnoresCall
            | Self::FinalDiscardRemovesFirst
            | Self::FinalDiscardClaimsWrites => false,
        };
        world.rows.retain(|(table, _)| !forgets_call || *table != PENDING_CALLS);
    }
}
