//! The transaction of one event, as it waits for its turn.

use aws_sdk_dynamodb::types::TransactWriteItem;
use jiff::Timestamp;

use super::losses::Change;
use crate::dynamodb::database::pace::{Lane, hash};
use crate::dynamodb::guard::{Seen, Sources, View};
use crate::dynamodb::store::item_id::{Address, ItemId, table_of};
use crate::dynamodb::table::Intent;

/// The position of the inbox row among the actions of an event.
pub(crate) const INBOX_ROW: usize = 0;
/// The position at which the handler's writes begin. Events, timers and the end of a call follow them.
pub(crate) const FIRST_WRITE: usize = INBOX_ROW + 1;

type RestartTimers = Box<dyn Fn(&mut [TransactWriteItem], Timestamp) + Send + Sync>;
/// Returns the one action that has the effect of an earlier and a later one, if there is such an action.
type Join = fn(&TransactWriteItem, &TransactWriteItem) -> Option<TransactWriteItem>;

/// It is always in a box, because it passes through many futures and collections.
#[derive(Default)]
pub(crate) struct PendingCommit {
    /// As they are sent alone.
    pub(super) actions: Vec<TransactWriteItem>,
    /// One for each action.
    pub(super) intents: Vec<Intent>,
    /// What the handler has read.
    pub(super) seen: Seen,
    pub(super) sources: Sources,
    /// A put without a known key usually creates an item, so it takes turns only after a conflict.
    pub(super) lanes: Vec<Lane>,
    /// A hash that is the same for all deliveries of an event, if the commit has the effects of a handler.
    pub(super) event: Option<u64>,
    /// How many of the actions after the inbox key are the handler's writes.
    pub(super) writes: usize,
    /// With how many commits it can share a transaction, including itself. Effects have no limit until a transaction fails.
    pub(super) max_group: usize,
    /// Whether DynamoDB has found no fault with those of its actions that do not fold.
    pub(super) is_validated: bool,
    /// Whether DynamoDB has shown that an item is no longer as its handler has read it.
    pub(super) is_disproved: bool,
    /// What has made its own guards false in the transaction that has just failed.
    pub(super) lost_to: Vec<Change>,
    /// Gives its inbox row the epoch microseconds at which it is sent, if that is later than it was built.
    pub(crate) set_time: Option<fn(&mut TransactWriteItem, i64)>,
    /// Lets its timers among the actions of a transaction count from the time at which that is sent.
    pub(crate) restart_timers: Option<RestartTimers>,
    /// Joins its heads with those of the earlier members of a group.
    pub(super) join: Option<Join>,
    /// Gives the outbox rows of a shared transaction the order of its joined heads.
    pub(crate) number_rows: Option<fn(&mut [TransactWriteItem])>,
}

pub(super) fn has_condition(action: &TransactWriteItem) -> bool {
    action.condition_check.is_some()
        || action.put.as_ref().is_some_and(|put| put.condition_expression.is_some())
        || action.update.as_ref().is_some_and(|update| update.condition_expression.is_some())
        || action.delete.as_ref().is_some_and(|delete| delete.condition_expression.is_some())
}

impl PendingCommit {
    /// Creates a commit that has a transaction of its own.
    pub(crate) fn new(actions: Vec<TransactWriteItem>) -> Box<Self> {
        let intents = actions.iter().map(Intent::of).collect();
        Box::new(Self::with(actions, intents))
    }

    /// Creates the commit of a handler's effects. The inbox key is the first action, and the writes of `intents` follow.
    /// Of the other actions, those that `timer` returns an id for change a timer.
    pub(crate) fn of_effects(
        actions: Vec<TransactWriteItem>,
        mut intents: Vec<Intent>,
        timer: impl Fn(Address<'_>) -> Option<ItemId>,
        seen: Seen,
        event_key: &str,
    ) -> Box<Self> {
        let writes = intents.len();
        let other = |action| match Address::of(action).and_then(&timer) {
            Some(row) => Intent::replacement(row, has_condition(action)),
            None => Intent::of(action),
        };
        // Only the receipt has needed these. Large values that wait for their turn would crowd the processor's caches.
        intents.iter_mut().for_each(|intent| intent.put = None);
        intents.insert(INBOX_ROW, Intent::default());
        intents.extend(actions.iter().skip(intents.len()).map(other));
        Box::new(Self {
            seen,
            event: Some(hash(event_key)),
            writes,
            max_group: usize::MAX,
            ..Self::with(actions, intents)
        })
    }

    /// Lets it take turns for the heads among its actions, for which `head` returns an id. In a group, a head replaces the
    /// earlier one, whose rows `join` keeps.
    pub(crate) fn share_heads(&mut self, head: impl Fn(Address<'_>) -> Option<ItemId>, join: Join) {
        for (intent, action) in self.intents.iter_mut().zip(&self.actions).skip(self.writes) {
            let Some(item) = Address::of(action).and_then(&head) else { continue };
            self.lanes.push(Lane::of(&item));
            (*intent, self.join) = (Intent::replacement(item, false), Some(join));
        }
    }

    pub(crate) fn actions(&self) -> &[TransactWriteItem] {
        &self.actions
    }

    fn with(actions: Vec<TransactWriteItem>, intents: Vec<Intent>) -> Self {
        let lanes = intents.iter().filter_map(|intent| intent.item.as_ref()).map(Lane::of).collect();
        Self { actions, intents, lanes, max_group: 1, ..Self::default() }
    }

    /// Forgets the reads of items that it has no action for, such as listed rows, unless a group can need them. The next handler of
    /// the batch then reuses their memory.
    pub(super) fn forget_other_reads(&mut self) {
        if !self.can_fold() {
            let has_action = |item: &ItemId| self.intents.iter().any(|intent| intent.item.as_ref() == Some(item));
            self.seen.sightings.retain(|read| has_action(&read.id));
        }
    }

    /// Returns the lane of the action at `position`.
    pub(super) fn lane(&self, position: usize) -> Option<Lane> {
        Some(match &self.intents.get(position)?.item {
            Some(item) => Lane::of(item),
            None => Lane::Puts(hash(table_of(self.actions.get(position)?))),
        })
    }

    /// Returns its lanes, and those of its puts, except for the inbox row.
    pub(super) fn targets(&self) -> Vec<Lane> {
        let puts = self.intents.iter().enumerate().skip(FIRST_WRITE).filter(|(_, intent)| intent.item.is_none());
        self.lanes.iter().copied().chain(puts.filter_map(|(position, _)| self.lane(position))).collect()
    }

    /// Returns the intent of its action for an item.
    pub(super) fn intent_of(&self, item: &ItemId) -> Option<&Intent> {
        self.intents.iter().find(|intent| intent.item.as_ref() == Some(item))
    }

    /// Returns the table of the first item that it has only read, and whose lane `counts`.
    pub(super) fn checked_table(&self, counts: impl Fn(Lane) -> bool) -> Option<&str> {
        let is_meant =
            |intent: &Intent| intent.is_added_check && intent.item.as_ref().map(Lane::of).is_some_and(&counts);
        table_of(self.actions.get(self.intents.iter().position(is_meant)?)?)
    }

    pub(super) fn shares_lane(&self, other: &Self) -> bool {
        self.lanes.iter().any(|lane| other.lanes.contains(lane))
    }

    /// Returns whether both write an item in a way that does not fold, so that no transaction can have both.
    pub(super) fn collides_with(&self, other: &Self) -> bool {
        self.intents.iter().any(|own| {
            let theirs = own.item.as_ref().and_then(|item| other.intent_of(item));
            theirs.is_some_and(|theirs| !own.can_fold() || !theirs.can_fold())
        })
    }

    /// Returns whether its handler waits for more than its reads, so that another run costs more than a transaction.
    pub(super) fn is_slow(&self) -> bool {
        self.sources == Sources::Unknown
    }

    /// Returns whether its handler can be slower than the writers of a value that it depends on.
    pub(super) fn can_lose_for_ever(&self) -> bool {
        self.is_slow() && self.guarded().next().is_some()
    }

    pub(super) fn can_fold(&self) -> bool {
        self.max_group > 1 && self.intents.iter().any(Intent::can_fold)
    }

    /// Returns the lanes of the items whose values it depends on.
    pub(super) fn guarded(&self) -> impl Iterator<Item = Lane> {
        // A map also shows that an item has no further attribute, which no guard can say.
        let has_seen_all = |intent: &Intent| {
            let mut sightings = self.seen.sightings.iter();
            intent.guard.is_some()
                && sightings.any(|seen| seen.view == View::All && Some(&seen.id) == intent.item.as_ref())
        };
        self.intents
            .iter()
            .filter(move |intent| intent.guards_values() || has_seen_all(intent))
            .filter_map(|intent| intent.item.as_ref())
            .map(Lane::of)
    }

    /// Returns the guarded attributes that have changed between two reads of its handler.
    pub(super) fn changes_between_reads(&self) -> Vec<Change> {
        let of_write = |(intent, action): (&Intent, &TransactWriteItem)| {
            let (guard, address) = (intent.guard.as_ref()?, Address::of(action)?);
            let read = self.seen.read_against(address, guard)?;
            Some(Change::against(address.table, guard, read.item.as_deref()))
        };
        self.intents.iter().zip(&self.actions).filter_map(of_write).flatten().collect()
    }

    /// Returns whether such a change of one of its items would make its guard false.
    pub(super) fn guards(&self, Change { table, attribute }: &Change) -> bool {
        let writes = self.intents.iter().zip(&self.actions).filter(|(_, action)| table_of(action) == Some(table));
        let mut guards = writes.filter_map(|(intent, _)| intent.guard.as_ref());
        guards.any(|guard| attribute.as_ref().is_none_or(|name| guard.attributes.contains_key(name)))
    }
}
