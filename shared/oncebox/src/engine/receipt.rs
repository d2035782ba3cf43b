//! Writes the inbox row of a commit with its receipt. Every event passes here, and [`redo`](super::redo) only after a restore.

use aws_sdk_dynamodb::types::TransactWriteItem;

use super::fingerprint::Fingerprint;
use super::{Committer, Delivery, Verdict};
use crate::dynamodb::guard::Seen;
use crate::dynamodb::table::Intent;
use crate::effect::Outgoing;
use crate::inbox::{CallReceipt, InboxKey, Receipt, checksum, whole_seconds};

impl Committer {
    /// Returns the checksums of a handler's writes for their receipt. After a restore, it also notes their items.
    pub(super) fn note_writes(
        &self,
        writes: &[TransactWriteItem],
        intents: &[Intent],
        seen: &Seen,
        outgoing: &Outgoing,
        delivery: &Delivery<'_>,
    ) -> Option<Fingerprint> {
        let writes =
            &Vec::from_iter(writes.iter().zip(intents).map(|(sent, intent)| intent.put.as_deref().unwrap_or(sent)));
        if self.is_restored() {
            delivery.notes.note_items(writes, intents, seen);
        }
        Fingerprint::of_actions(writes, seen, !outgoing.is_empty())
    }

    /// Returns the action that writes the inbox row with its receipt. In a redo, it also empties `outgoing`.
    pub(super) fn inbox_put(
        &self,
        key: &InboxKey,
        fingerprint: Option<Fingerprint>,
        outgoing: &mut Outgoing,
        delivery: &Delivery<'_>,
    ) -> Result<TransactWriteItem, Verdict> {
        let (now, event) = (self.database.now(), delivery.event);
        let contents = outgoing.contents();
        let mut receipt = Receipt {
            at: now.as_microsecond(),
            within: whole_seconds(delivery.deadline.remaining(now)),
            now: delivery.handler_time().as_nanosecond().try_into().ok(),
            of: (!event.aggregate_id.is_empty()).then(|| checksum(&[&event.aggregate_type, "#", &event.aggregate_id])),
            no_writes: fingerprint.is_none(),
            wrote: fingerprint.map(|run| run.wrote),
            changed: fingerprint.filter(|run| run.changed != run.wrote).map(|run| run.changed),
            saw: fingerprint.and_then(|run| run.saw),
            sent: (!outgoing.is_empty()).then(|| Receipt::hash(&outgoing.names())),
            data: (!contents.is_empty()).then(|| Receipt::hash(&contents)),
            unordered: outgoing.unordered_contents(),
            call: delivery.notes.call.get().map(|call| CallReceipt::clone(call)),
            ..Receipt::default()
        };
        if self.is_restored() {
            delivery.amend_after_restore(&mut receipt, outgoing)?;
        }
        key.put_with(Some(&receipt), self.restore_spans.mark(), delivery.loss().is_some())
            .map_err(|error| Verdict::Permanent(error.to_string()))
    }
}
