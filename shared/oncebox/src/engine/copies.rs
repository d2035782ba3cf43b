//! Gives one key to the copies of an event that arrive with different ids of EventBridge.
//!
//! Stored inbox rows, pending calls and markers have EventBridge's id, so that stays the key. Before its
//! handler runs, the first copy writes its key into an inbox row whose own key is the id that the service gave the event.
//! Later copies find that row, and continue under the first key. The row applies nothing, so a crash after it is harmless.
//!
//! A second key in every transaction would instead double the rows of inbox and pending calls, and `Insert` has room
//! for only one key.
//!
//! Stored rows can also have a later copy's own key. A row without writes is only a *pointer*, and says nothing about the event.

use std::sync::Arc;

use super::{Committer, Delivery, MessageAction, Verdict};
use crate::dynamodb::Item;
use crate::dynamodb::store::attributes::{Attributes, string};
use crate::event::{BusCopy, Envelope};
use crate::inbox::row::FIRST_KEY;
use crate::inbox::{InboxKey, Receipt};

/// What the inbox says about one copy.
enum Standing {
    /// It runs under its own key.
    Own,
    /// It runs under the first key. `is_lost` says that it has a row of its own, which a restore would list as lost.
    Later { is_lost: bool },
    /// A stored row says that it was applied under its own key.
    Applied,
}

impl Committer {
    /// Runs `apply` under the key of the event's first copy.
    pub(crate) async fn as_first_copy(&self, delivery: &Delivery<'_>, apply: impl Future<Output = Verdict>) -> Verdict {
        let Some((copy, claim)) = self.claim_key(delivery) else { return apply.await };
        let own_key = self.key_with_id(&delivery.event.id, delivery);
        let standing = match self.claim(&claim, delivery).await {
            Ok(first) => self.follow(copy, first, delivery).await,
            Err(verdict) => Err(verdict),
        };
        let (verdict, pointer, replaces) = match standing {
            Ok(Standing::Own | Standing::Later { is_lost: false }) => return apply.await,
            Ok(Standing::Later { is_lost: true }) => (apply.await, own_key, true),
            Ok(Standing::Applied) => (Verdict::Duplicate, self.inbox_key(delivery.event, delivery.now), false),
            Err(verdict) => return verdict,
        };
        // The pointer replaces the lost row, or keeps the first copy from being applied too.
        let mark = self.restore_spans.mark().filter(|_| replaces);
        if let Some(key) = pointer.filter(|_| matches!(verdict.action(), MessageAction::Acknowledge))
            && let Ok(put) = key.put_with(Some(&Receipt::without_writes()), mark, replaces)
        {
            drop(self.database.transact(&[put], delivery.deadline.halfway(self.database.now())).await);
        }
        verdict
    }

    /// Gives the event the key that a delivery would give it, without writing anything.
    pub(crate) async fn find_first_copy(&self, delivery: &Delivery<'_>) -> Result<(), Verdict> {
        let Some((copy, claim)) = self.claim_key(delivery) else { return Ok(()) };
        let row = self.database.get(claim.table(), claim.item_key()).await.map_err(|error| Verdict::failed(&error))?;
        match self.follow(copy, row.as_ref().and_then(first_key), delivery).await? {
            Standing::Own | Standing::Later { .. } => Ok(()),
            Standing::Applied => Err(Verdict::Duplicate),
        }
    }

    /// Fails as a duplicate if a message was applied as the CloudEvent `former`, before a decoder claimed such messages.
    pub(crate) async fn check_not_applied_as(&self, former: Envelope, delivery: &Delivery<'_>) -> Result<(), Verdict> {
        let Some(key) = self.inbox_key(&former.into(), delivery.now) else { return Ok(()) };
        let row = self.database.get(key.table(), key.item_key()).await.map_err(|error| Verdict::failed(&error))?;
        row.filter(|row| !self.may_be_lost(row)).map_or(Ok(()), |_| Err(Verdict::Duplicate))
    }

    fn claim_key<'a>(&self, delivery: &Delivery<'a>) -> Option<(&'a BusCopy, InboxKey)> {
        let copy = delivery.event.origin.bus_copy.as_deref()?;
        Some((copy, self.key_with_id(&copy.lasting_id, delivery)?))
    }

    fn key_with_id(&self, id: &str, delivery: &Delivery<'_>) -> Option<InboxKey> {
        let mut event = Envelope::clone(delivery.event);
        (event.id, event.origin.bus_copy) = (id.to_owned(), None);
        self.inbox_key(&event.into(), delivery.now)
    }

    /// Stores the key of this copy, or returns the one that is stored.
    async fn claim(&self, claim: &InboxKey, delivery: &Delivery<'_>) -> Result<Option<String>, Verdict> {
        let action = claim.put_with(Some(&Receipt::without_writes()), None, false);
        let mut action = action.map_err(|error| Verdict::Permanent(error.to_string()))?;
        action.put.iter_mut().for_each(|put| put.item.extend([(FIRST_KEY.to_owned(), string(delivery.event.key()))]));
        let Err(error) = self.database.transact(&[action], delivery.deadline).await else { return Ok(None) };
        error.item(0).and_then(first_key).map(Some).ok_or_else(|| Verdict::failed(&error))
    }

    /// Gives the event the key `first`, unless it must be redone under its own.
    async fn follow(
        &self,
        copy: &BusCopy,
        first: Option<String>,
        delivery: &Delivery<'_>,
    ) -> Result<Standing, Verdict> {
        let Some(first) = first.filter(|first| *first != delivery.event.key()) else { return Ok(Standing::Own) };
        let standing = match self.applying_row(delivery.event, delivery).await? {
            None => Standing::Later { is_lost: false },
            Some(row) if !self.may_be_lost(&row) => Standing::Applied,
            // A pointer without a receipt looks like any other row. Only one of the two rows may be redone.
            Some(_) => {
                let mut event = Envelope::clone(delivery.event);
                event.origin.bus_copy.iter_mut().for_each(|copy| copy.first_key = first.clone().into());
                if self.applying_row(&event.into(), delivery).await?.is_none() {
                    return Ok(Standing::Own);
                }
                Standing::Later { is_lost: true }
            }
        };
        copy.first_key.get_or_init(|| first);
        Ok(standing)
    }

    /// Returns the event's inbox row, unless that is a pointer.
    async fn applying_row(&self, event: &Arc<Envelope>, delivery: &Delivery<'_>) -> Result<Option<Item>, Verdict> {
        let row = self.read_row(event, delivery.now).await?;
        Ok(row.filter(|row| Receipt::read(row) != Some(Receipt::without_writes())))
    }
}

fn first_key(row: &Item) -> Option<String> {
    row.string(FIRST_KEY).map(String::from)
}
