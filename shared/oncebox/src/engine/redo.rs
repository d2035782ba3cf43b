//! Writes receipts, and applies an event once more if a restore has lost its writes.
//!
//! The inbox is not restored, so its rows still say what has left the system. A redo is an ordinary delivery with three
//! differences: its commit replaces the row, it emits nothing and changes no timer, and the handler's result must fit the
//! receipt. Otherwise the event [waits](Wait) until an operator has made a [`Decision`]. `call/redo.rs` has the part of calls.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use aws_sdk_dynamodb::types::TransactWriteItem;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Committer, Delivery, MAX_INVOCATION, Verdict, id_reused};
use crate::dynamodb::Item;
use crate::inbox::{CallReceipt, InboxKey, Loss, Receipt, TransactionFailure, whole_seconds};
use crate::outbox::Outgoing;
use crate::telemetry::redacted_message;

/// The lost commits that a receipt keeps, so that its row stays within one write unit.
const MAX_EARLIER: usize = 3;
/// How often a message from the queue is delivered before its other result counts. It may have overtaken a lost event.
const DELIVERIES_OUT_OF_ORDER: u32 = 8;

/// The error of [`Wait::NoReceipt`] for an event without a row.
const NO_ROW: &str = "the Change sets or cancels a timer, and no inbox row says whether it has done so before the restore; \
    if the event is still in the queue, resume the consumer when nothing else waits; otherwise commit only its write by \
    adding --accept to: oncebox replay --restore --event ID";

/// Why a lost event is not redone without an operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Wait {
    /// The restored tables may have its writes.
    Edge,
    /// The handler's result does not fit the receipt.
    Differs,
    /// The handler emits or changes a timer, and the row does not say what it did before.
    NoReceipt,
    /// Its call cannot be repeated.
    Response,
}

/// What an operator has found out about a waiting event.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
#[serde(default)]
pub struct Decision {
    /// The tables have the event's writes, or the operator has corrected them.
    pub is_done: bool,
    /// The tables lack its writes.
    pub is_lost: bool,
    /// The handler's writes are right, whatever the receipt says.
    pub accepts: bool,
    /// Status and body of the provider's response.
    #[debug("{:?}", response.as_ref().map(|(status, _)| status))]
    pub response: Option<(u16, String)>,
}

/// What a delivery knows about its receipt before the commit.
#[derive(Debug, Default)]
pub(crate) struct ReceiptNotes {
    redo: OnceLock<Box<Redo>>,
    pub(crate) call: OnceLock<Box<CallReceipt>>,
    /// Set if the event comes from `oncebox replay --restore`, which keeps the first order. A queue does not.
    pub(crate) decision: OnceLock<Box<Decision>>,
    /// Whether the item of an upsert has a newer version, which makes the write needless in any order.
    pub(super) is_superseded: AtomicBool,
    /// Whether DynamoDB or a provider has failed, which no other event can change.
    pub(crate) has_met_outage: AtomicBool,
}

#[derive(Debug)]
pub(crate) struct Redo {
    pub(crate) loss: Loss,
    pub(crate) decision: Decision,
}

impl Wait {
    fn error(self) -> &'static str {
        match self {
            Self::Edge => {
                "the event was committed at an edge of RESTORE_SPAN, so the restored tables may have its writes; look at \
                 them, and add --lost or --done to: oncebox replay --restore --event ID"
            }
            Self::Differs => {
                "the handler now writes nothing, or emits, schedules or calls something else than before the restore; \
                 correct the data that it reads, or add --accept or --done to: oncebox replay --restore --event ID"
            }
            Self::NoReceipt => {
                "the inbox row has no receipt, so it is unknown whether the handler emitted and scheduled the same before \
                 the restore; add --accept or --done to: oncebox replay --restore --event ID"
            }
            Self::Response => {
                "the call was carried out before the restore, and no key fetches its response again; ask the provider, and \
                 add --status and --body to: oncebox replay --restore --event ID"
            }
        }
    }

    pub(crate) fn verdict(self, delivery: &Delivery<'_>) -> Verdict {
        let can_pass = self == Self::Differs && delivery.receive_count < DELIVERIES_OUT_OF_ORDER;
        if can_pass { Verdict::Transient(self.error().to_owned()) } else { Verdict::Permanent(self.error().to_owned()) }
    }

    pub(crate) fn of(verdict: &Verdict) -> Option<Self> {
        let all = [Self::Edge, Self::Differs, Self::NoReceipt, Self::Response];
        let mut errors = all.into_iter().map(|wait| (wait, wait.error())).chain([(Self::NoReceipt, NO_ROW)]);
        errors.find(|(_, error)| verdict.error() == Some(*error)).map(|(wait, _)| wait)
    }
}

impl ReceiptNotes {
    /// Returns when the event's first transaction was built, and when the one that the delivery redoes.
    pub(crate) fn lost_at(&self) -> Option<[Timestamp; 2]> {
        let Loss { commit, receipt, .. } = &self.redo.get()?.loss;
        let first = receipt.as_ref().and_then(|receipt| receipt.earlier.first()).unwrap_or(commit);
        Some([first.at, commit.at].map(|at| Timestamp::from_microsecond(at).unwrap_or_default()))
    }
}

impl Delivery<'_> {
    /// Returns what [`Committer::find_loss`] has found.
    pub(crate) fn redo(&self) -> Option<&Redo> {
        self.trace.receipt.redo.get().map(Box::as_ref)
    }

    /// Returns what the operator has decided, or `None` if the event does not come from `oncebox replay --restore`.
    pub(crate) fn decision(&self) -> Option<&Decision> {
        self.trace.receipt.decision.get().map(Box::as_ref)
    }
}

impl Committer {
    pub(crate) fn is_restored(&self) -> bool {
        self.restore_spans.latest().is_some()
    }

    /// Returns whether an inbox row does not prove that the tables have its writes.
    pub(super) fn may_be_lost(&self, row: &Item) -> bool {
        self.restore_spans.loss(row, MAX_INVOCATION).is_some()
    }

    /// Makes the delivery a redo if a restore has lost the event's commit. Returns the verdict if the event has a row that
    /// is not lost, or if the row cannot be read.
    pub(crate) async fn find_loss(&self, delivery: &Delivery<'_>) -> Result<(), Verdict> {
        let is_open = self.is_restored() && delivery.redo().is_none();
        let Some(key) = is_open.then(|| self.inbox_key(delivery.event, delivery.now)).flatten() else { return Ok(()) };
        let row = self.database.get(key.table(), key.item_key()).await;
        let Some(row) = row.map_err(|error| Verdict::Transient(redacted_message(&error)))? else { return Ok(()) };
        if key.compare(Some(&row)) == TransactionFailure::IdReused {
            return Err(id_reused());
        }
        let loss = self.restore_spans.loss(&row, delivery.deadline.remaining(delivery.now));
        let redo =
            Redo { loss: loss.ok_or(Verdict::Duplicate)?, decision: delivery.decision().cloned().unwrap_or_default() };
        delivery.trace.receipt.redo.get_or_init(|| Box::new(redo));
        Ok(())
    }

    /// Returns the verdict of an event whose handler must not run, in a deployment that may have a span.
    pub(crate) async fn admit(&self, delivery: &Delivery<'_>) -> Result<(), Verdict> {
        self.find_loss(delivery).await?;
        match delivery.redo() {
            Some(Redo { loss, decision }) if !loss.is_certain && !decision.is_lost => Err(Wait::Edge.verdict(delivery)),
            _ => Ok(()),
        }
    }

    /// Runs `apply` in a deployment with a span.
    pub(crate) async fn after_restore(&self, delivery: &Delivery<'_>, apply: impl Future<Output = Verdict>) -> Verdict {
        if let Err(verdict) = self.admit(delivery).await {
            return verdict;
        }
        match apply.await {
            // An item that has the event cancels the transaction, so the row would stay lost.
            Verdict::Duplicate => self.settle(delivery).await,
            verdict => verdict,
        }
    }

    /// Notes in a lost row that the tables have its writes. The row keeps its time, because a later restore compares that
    /// with its own backup.
    pub(crate) async fn settle(&self, delivery: &Delivery<'_>) -> Verdict {
        let key = self.inbox_key(delivery.event, delivery.now);
        let Some((key, Redo { loss, .. })) = key.zip(delivery.redo()) else { return Verdict::Duplicate };
        let put =
            key.processed_at(loss.commit.at / 1000).put_with(loss.receipt.as_ref(), self.restore_spans.mark(), true);
        let put = match put {
            Ok(put) => put,
            Err(error) => return Verdict::Permanent(error.to_string()),
        };
        match self.database.transact(&[put], delivery.deadline).await {
            Err(error) if !error.condition_failed(0) => Verdict::Transient(redacted_message(&error)),
            _ => Verdict::Duplicate,
        }
    }

    /// Keeps `oncebox replay --restore` from changing the timers of a `Change` without an inbox row a second time. That could
    /// replace or cancel a later timer, or revive one that has ended. Its events are harmless, because they keep their ids.
    pub(crate) fn spare_timers(&self, outgoing: &mut Outgoing, delivery: &Delivery<'_>) -> Result<(), Verdict> {
        let is_open = delivery.redo().is_none() && !outgoing.timers.is_empty();
        let Some(decision) = delivery.decision().filter(|_| is_open) else { return Ok(()) };
        match delivery.event.age_counts_from().zip(self.restore_spans.latest()) {
            Some((occurred_at, (_, until))) if occurred_at > until => {}
            _ if decision.accepts => outgoing.timers.clear(),
            _ => return Err(Verdict::Permanent(NO_ROW.to_owned())),
        }
        Ok(())
    }

    /// Returns the action that writes the inbox row with its receipt. In a redo, it also empties `outgoing`, because those
    /// events and timers exist already.
    pub(super) fn inbox_put(
        &self,
        key: &InboxKey,
        has_writes: bool,
        outgoing: &mut Outgoing,
        delivery: &Delivery<'_>,
    ) -> Result<TransactWriteItem, Verdict> {
        let now = self.database.now();
        let mut receipt = Receipt {
            at: now.as_microsecond(),
            within: whole_seconds(delivery.deadline.remaining(now)),
            no_writes: !has_writes,
            empty_redo: false,
            sent: (!outgoing.is_empty()).then(|| Receipt::hash(&outgoing.names())),
            call: delivery.trace.receipt.call.get().map(|call| CallReceipt::clone(call)),
            earlier: Vec::new(),
        };
        if let Some(Redo { loss, decision }) = delivery.redo() {
            // If the row does not say that the event has had writes, only its first order shows that it needs none.
            let may_be_empty = loss.receipt.as_ref().is_none_or(|old| old.empty_redo) && delivery.decision().is_some();
            let is_superseded = delivery.trace.receipt.is_superseded.load(Ordering::Relaxed);
            let wait = match &loss.receipt {
                _ if !has_writes && !may_be_empty && !is_superseded => Some(Wait::Differs),
                Some(old) if old.sent != receipt.sent || old.call.is_some() != receipt.call.is_some() => {
                    Some(Wait::Differs)
                }
                Some(_) => None,
                None => receipt.sent.is_some().then_some(Wait::NoReceipt),
            };
            if let Some(wait) = wait.filter(|_| !decision.accepts) {
                return Err(wait.verdict(delivery));
            }
            *outgoing = Outgoing::default();
            // The event has had writes, and can need them again after a restore to an earlier time.
            (receipt.no_writes, receipt.empty_redo) = (false, !has_writes);
            receipt.earlier = loss.receipt.iter().flat_map(|old| old.earlier.clone()).chain([loss.commit]).collect();
            if receipt.earlier.len() > MAX_EARLIER {
                // The first one stays, because it has the event's place in the order.
                receipt.earlier.remove(1);
            }
        }
        key.put_with(Some(&receipt), self.restore_spans.mark(), delivery.redo().is_some())
            .map_err(|error| Verdict::Permanent(error.to_string()))
    }
}
