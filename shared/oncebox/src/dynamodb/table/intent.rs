//! What the commit knows about an action of the user, and what its failure means.
//!
//! Two failures are not the user's. A false guard means that the handler must run again. And DynamoDB cannot add to `NULL`,
//! which is how `None` is stored, so such an addition is sent again as a `SET`, on the condition that the attribute is still
//! `NULL`. DynamoDB does not say why an action is invalid, so a *probe* fetches the item first: the same write, on the
//! condition that the item does not exist. The write then goes once more in any case, because another writer can have replaced
//! the `NULL` since.
//!
//! In a similar way, DynamoDB cannot order a decimal that is stored as a string. The condition is then false and returns the
//! item. If the comparison is true for its string, the write is sent again, on the condition that the string is unchanged.

use std::sync::{Arc, Mutex};

use aws_sdk_dynamodb::types::{AttributeValue, TransactWriteItem};

use super::condition::comparison::Condition;
use super::condition::ordering::Orderings;
use super::existence::Existence;
use super::expression::too_many_conditions;
use super::list::last_rows::ParentWrite;
use super::value::attribute::number_text;
use super::write::{Edit, Operation, Parts};
use crate::dynamodb::guard::Guard;
use crate::dynamodb::store::item_id::{Address, ItemId, table_of};
use crate::dynamodb::store::limits::{MAX_BYTES, action_bytes};
use crate::dynamodb::store::schema::Schema;
use crate::dynamodb::store::{CancelCode, CancelReason, Item, WriteError};
use crate::support::mistakes::{Mistake, Stop};
use crate::support::sync::lock;

/// What is known about one action of the user.
#[derive(Default)]
pub(crate) struct Intent {
    /// `None` for the SDK's put of an item that was not read.
    pub(crate) item: Option<ItemId>,
    pub(crate) guard: Option<Guard>,
    /// Whether the action may write an item that was read, but has no guard.
    pub(super) lacks_guard: bool,
    pub(crate) typed: Option<Typed>,
    pub(super) orderings: Orderings,
    /// `None` if the action has no ordering.
    pub(crate) finding: Option<Finding>,
    pub(crate) consequence: Consequence,
    pub(crate) existence: Existence,
    /// The put for which an update is sent. Receipts describe the put, as stored ones do.
    pub(crate) put: Option<Box<TransactWriteItem>>,
    /// Whether the action replaces every earlier change of its item, as that of a timer or a head does.
    pub(super) is_replacement: bool,
    /// Whether a checked table has added the action.
    pub(crate) is_added_check: bool,
    /// Set if the action also names the rows of its commit.
    pub(super) parent: Option<Box<ParentWrite>>,
}

/// What a false condition of an action does to its event. A later variant outranks an earlier one.
#[derive(Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Consequence {
    Dropped,
    #[default]
    Repeated,
    Quarantined,
}

/// The mistake that an item has shown when the action's condition was last false for it. The planner finds it outside of the
/// event's scope, so it waits here.
#[derive(Default, Clone)]
pub(crate) struct Finding(Arc<Mutex<Option<Stop>>>);

impl Finding {
    /// Reports it in the current scope, because that false condition is final.
    pub(crate) fn report(&self) {
        lock(&self.0).take().into_iter().for_each(Stop::put_back);
    }
}

/// The write of a [`Table`](super::Table).
pub(crate) struct Typed {
    pub(super) table: Arc<Schema>,
    pub(super) parts: Parts,
    /// The attributes to which it adds, and which were `NULL` when the item was last seen.
    nulls: Vec<String>,
    probe: Probe,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Probe {
    NotSent,
    /// The action is a probe, which fetches a copy on which conditions can fold.
    ForCopy,
    /// The action is a probe, which shows why an addition was invalid.
    ForCause,
    Sent,
    /// The probe has shown no cause. The item would become too large, or another writer has replaced a `NULL`.
    FoundNoCause,
}

/// What follows from the failure of an action. A later variant outranks an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Review {
    /// The reason stands.
    Final,
    /// The action has changed, and must be sent again.
    Resend,
    /// Its guard is false.
    Outdated,
}

impl Intent {
    /// Returns the intent of an action that has no guard and does not fold.
    pub(crate) fn of(action: &TransactWriteItem) -> Self {
        Self { item: Address::of(action).and_then(Address::id), ..Self::default() }
    }

    /// Returns the intent of an action that replaces its whole item. One with a condition does not fold, because a later change would replace it.
    pub(crate) fn replacement(item: ItemId, has_condition: bool) -> Self {
        Self { item: Some(item), is_replacement: !has_condition, ..Self::default() }
    }

    pub(super) fn with_orderings(orderings: Orderings) -> Self {
        Self { finding: (!orderings.is_empty()).then(Finding::default), orderings, ..Self::default() }
    }

    /// Looks for a mistake in the item for which the condition of `action` is false.
    pub(crate) fn examine(&self, action: &TransactWriteItem, item: Option<&Item>) {
        let (Some(finding), Some(address)) = (&self.finding, Address::of(action)) else { return };
        // Otherwise a missing item is retried or refused, as its author may want.
        let drops_event = self.consequence == Consequence::Dropped;
        let check = || (drops_event || item.is_some()).then(|| self.orderings.check(address.table, item, drops_event));
        *lock(&finding.0) = Stop::catch(check).1;
    }

    pub(crate) fn can_fold(&self) -> bool {
        let can_be_shared = self.parent.as_ref().is_none_or(|parent| parent.can_be_shared(self.guard.as_ref()));
        self.is_replacement || can_be_shared && self.typed.as_ref().is_some_and(Typed::can_fold)
    }

    /// Returns whether it has a guard or a condition of its author. Either outranks a missing item.
    pub(crate) fn has_conditions(&self) -> bool {
        self.guard.is_some()
            || self.existence != Existence::Required && self.typed.as_ref().is_some_and(Typed::has_conditions)
    }

    /// Returns the reason of an action whose condition is false for `item`, if only its missing item is the cause.
    pub(crate) fn missing_item(&self, action: &TransactWriteItem, item: Option<&Item>) -> Option<CancelReason> {
        let is_missing = item.is_none() && self.existence != Existence::Open;
        is_missing.then(|| CancelReason::missing_item(table_of(action).unwrap_or_default()))
    }

    /// Returns the position of the author's write for whose sake the library has added this write of a parent.
    pub(crate) fn added_for(&self) -> Option<usize> {
        self.parent.as_ref()?.added_for
    }

    /// Returns whether the guard is more than that the item exists, which seldom changes.
    pub(crate) fn guards_values(&self) -> bool {
        self.guard.as_ref().is_some_and(|guard| guard.exists != Some(true) || !guard.attributes.is_empty())
    }

    /// Returns whether the write could fold if its item were known.
    pub(crate) fn needs_probe(&self) -> bool {
        self.guard.is_none() && self.can_fold() && self.typed.as_ref().is_some_and(Typed::needs_copy)
    }

    pub(crate) fn is_probe(&self) -> bool {
        self.typed.as_ref().is_some_and(Typed::is_probe)
    }

    /// Returns whether DynamoDB has found the write invalid, and its probe has not shown why.
    pub(crate) fn may_be_invalid(&self) -> bool {
        self.typed.as_ref().is_some_and(|write| write.probe == Probe::FoundNoCause)
    }

    /// Lets an invalid addition be probed again.
    pub(crate) fn allow_probe(&mut self) {
        self.typed.iter_mut().filter(|typed| !typed.is_probe()).for_each(|typed| typed.probe = Probe::NotSent);
    }

    /// Returns whether the write adds to an attribute of `item` that is neither a number nor `NULL`.
    pub(crate) fn adds_to_other_type(&self, item: Option<&Item>) -> bool {
        let edits = self.typed.iter().flat_map(|write| write.parts.edits());
        let additions = edits.filter(|(_, edit)| matches!(edit, Edit::Add { .. }));
        additions.filter_map(|(name, _)| item?.get(name)).any(|value| !can_add_to(value))
    }

    /// Turns `action` into a probe, and returns whether that was possible.
    pub(crate) fn probe(&mut self, action: &mut TransactWriteItem) -> bool {
        self.typed.iter_mut().for_each(|typed| typed.probe = Probe::ForCopy);
        self.rebuild(action) == Review::Resend
    }

    /// Adds the guards to the user's actions, which begin at position `first`, and reports those that are missing. Of a guard
    /// that does not fit, the part for the attributes that the action changes may fit.
    pub(super) fn add_guards(intents: &mut [Self], actions: &mut [TransactWriteItem], first: usize) {
        if intents.iter().all(|intent| intent.guard.is_none() && !intent.lacks_guard) {
            return;
        }
        let mut room = MAX_BYTES.saturating_sub(actions.iter().map(action_bytes).sum());
        let mut add = |guard: &Guard, action: &mut TransactWriteItem| {
            room.checked_sub(guard.bytes()).filter(|_| guard.add_to(action)).map(|left| room = left).is_some()
        };
        for (intent, action) in intents.iter_mut().zip(actions.iter_mut().skip(first)) {
            let cause = match &mut intent.guard {
                Some(guard) => {
                    if add(guard, action) {
                        continue;
                    }
                    guard.narrow_to(action);
                    if !add(guard, action) {
                        intent.guard = None;
                    }
                    "what was read has more than about 140 attributes, or takes the transaction over 4 MB"
                }
                None if intent.lacks_guard => "only one of read and write names the table by its ARN",
                None => continue,
            };
            let table = Address::of(action).map_or("", |address| address.table);
            Mistake::GuardDropped.report(format_args!(
                "a write is not guarded against every change of its item in {table}, because {cause}"
            ));
        }
    }

    /// Reviews the first actions of a failed transaction, which are those of `intents`.
    pub(crate) fn review_all(
        intents: &mut [Self],
        actions: &mut [TransactWriteItem],
        error: &mut WriteError,
    ) -> Review {
        let is_definite = error.is_definite();
        let WriteError::Cancelled(reasons) = error else { return Review::Final };
        let failures = intents.iter_mut().zip(actions).zip(reasons).filter(|_| is_definite);
        let review = failures.map(|((intent, action), reason)| intent.review(reason, action)).max();
        let review = review.unwrap_or(Review::Final);
        let false_ones = intents.iter().enumerate().filter(|(position, _)| error.condition_failed(*position));
        if review == Review::Final {
            false_ones.filter_map(|(_, intent)| intent.finding.as_ref()).for_each(Finding::report);
        }
        review
    }

    /// Decides what the failure of `action` means, and changes the action or the reason accordingly.
    pub(crate) fn review(&mut self, reason: &mut CancelReason, action: &mut TransactWriteItem) -> Review {
        let review = self.review_failure(reason, action);
        if (review, &reason.code) == (Review::Final, &CancelCode::ConditionalCheckFailed)
            && let Some(missing) = self.missing_item(action, reason.item.as_ref())
        {
            *reason = missing;
        }
        review
    }

    fn review_failure(&mut self, reason: &mut CancelReason, action: &mut TransactWriteItem) -> Review {
        if self.has_false_guard(reason) {
            return Review::Outdated;
        }
        let is_false = reason.code == CancelCode::ConditionalCheckFailed;
        if is_false {
            self.examine(action, reason.item.as_ref());
        }
        let Some(typed) = &mut self.typed else { return Review::Final };
        if reason.code == CancelCode::ValidationError && typed.probe == Probe::NotSent && typed.adds() {
            typed.probe = Probe::ForCause;
            return self.rebuild(action);
        }
        if !is_false {
            return Review::Final;
        }
        if let Some(mistake) = reason.item.as_ref().and_then(|item| typed.addition_to_other_type(item)) {
            *reason = CancelReason::mistake(&mistake);
            return Review::Final;
        }
        let has_news = typed.note_nulls(reason.item.as_ref()) | typed.note_decimals(reason.item.as_ref());
        // The failure of a probe is the user's only if the item is missing. The action then stays a probe, because another
        // action or member can still cause a repeat.
        let has_probed = typed.is_probe() && reason.item.is_some();
        if !has_news && !has_probed {
            return Review::Final;
        }
        typed.end_probe(has_news);
        self.rebuild(action)
    }

    /// Returns whether the action has failed because its item is no longer as it was read.
    pub(crate) fn has_false_guard(&self, reason: &CancelReason) -> bool {
        reason.code == CancelCode::ConditionalCheckFailed
            && reason.table_of_missing_item().is_none()
            && self.guard.as_ref().is_some_and(|guard| !guard.holds(reason.item.as_ref()))
    }

    /// Lets a false condition return the item, if that can show a mistake, or which condition was false.
    pub(super) fn ask_for_item(&self, action: &mut TransactWriteItem) {
        if self.finding.is_some() || self.existence == Existence::AlsoRequired {
            // Even an empty guard does that.
            Guard::new("").add_to(action);
        }
    }

    fn rebuild(&self, action: &mut TransactWriteItem) -> Review {
        let Some(Ok(mut new)) = self.typed.as_ref().map(Typed::action) else { return Review::Final };
        if self.guard.as_ref().is_some_and(|guard| !guard.add_to(&mut new)) {
            return Review::Final;
        }
        self.ask_for_item(&mut new);
        *action = *new;
        Review::Resend
    }
}

impl Typed {
    /// `item` is what the handler has read, if it has.
    pub(super) fn new(table: Arc<Schema>, parts: Parts, item: Option<&Item>) -> Self {
        let mut typed = Self { table, parts, nulls: Vec::new(), probe: Probe::NotSent };
        typed.note_nulls(item);
        typed.note_decimals(item);
        typed
    }

    /// Returns the action without its guard, and the write if the commit can still need it.
    pub(super) fn into_action(self) -> Result<(Box<TransactWriteItem>, Option<Self>), String> {
        if self.can_fold() || self.adds() || self.orders_decimal() {
            Ok((self.action()?, Some(self)))
        } else {
            Ok((self.parts.into_action(&self.table.name)?, None))
        }
    }

    /// Returns the action without its guard, or the mistake that prevents it.
    fn action(&self) -> Result<Box<TransactWriteItem>, String> {
        let mut parts = self.parts.clone();
        let is_probe = self.is_probe();
        let mut assumed = Guard { exists: is_probe.then_some(false), ..Guard::new(&self.table.partition_key) };
        let mut has_floor = false;
        for (name, edit) in parts.edits_mut() {
            let Edit::Add { amount, floor, .. } = edit else { continue };
            has_floor |= floor.is_some();
            // A floor that is false for 0 is false for `NULL` too.
            if self.nulls.contains(name) && floor.as_ref().is_none_or(|floor| *floor <= *amount) {
                assumed.keep(name, Some(&Arc::new([(name.clone(), AttributeValue::Null(true))].into())));
                *edit = Edit::Set(AttributeValue::N(number_text(amount)?));
            }
        }
        let mut action = parts.into_action(&self.table.name)?;
        // Even an empty guard returns the item, which shows whether a floor has met `NULL`.
        let needs_item = has_floor || is_probe || !assumed.attributes.is_empty() || self.orders_decimal();
        if needs_item && !assumed.add_to(&mut action) { Err(too_many_conditions()) } else { Ok(action) }
    }

    fn orders_decimal(&self) -> bool {
        self.parts.conditions.iter().any(|(_, condition)| matches!(condition, Condition::Decimal { .. }))
    }

    /// Notes the strings of `item` for which the comparison with a decimal is true, and returns whether one is new.
    fn note_decimals(&mut self, item: Option<&Item>) -> bool {
        let mut has_news = false;
        for (name, condition) in &mut self.parts.conditions {
            if !matches!(condition, Condition::Decimal { .. }) {
                continue;
            }
            let stored =
                item.and_then(|item| item.get(name)).filter(|value| value.is_s() && condition.holds(Some(value)));
            if let Condition::Decimal { text, .. } = condition
                && stored.is_some_and(|stored| text.as_ref() != Some(stored))
            {
                (*text, has_news) = (stored.cloned(), true);
            }
        }
        has_news
    }

    fn adds(&self) -> bool {
        self.parts.edits().iter().any(|(_, edit)| matches!(edit, Edit::Add { .. }))
    }

    /// Explains the failure of the write, if it adds to an attribute of `item` that is neither a number nor `NULL`.
    fn addition_to_other_type(&self, item: &Item) -> Option<String> {
        let was_invalid = self.probe == Probe::ForCause;
        self.parts.edits().iter().find_map(|(name, edit)| {
            // A floor is false for any other type, so DynamoDB does not get to the addition.
            let is_cause = matches!(edit, Edit::Add { floor, .. } if was_invalid || floor.is_some());
            let value = item.get(name).filter(|value| is_cause && !can_add_to(value))?;
            let (kind, remedy) = if value.is_s() {
                ("a string, which is how insert, put and set store a decimal type", "read the item, add in Rust and put it")
            } else {
                ("no number", "add to another attribute")
            };
            Some(format!(
                "a write to table {:?} adds to {name:?}, but the item has {kind}; {remedy}, or store a number there, for \
                 example with AttributeValue::N",
                self.table.name
            ))
        })
    }

    /// Notes which of the added attributes are `NULL`, and returns whether that is news.
    fn note_nulls(&mut self, item: Option<&Item>) -> bool {
        let is_null = |name| item.and_then(|item| item.get(name)).is_some_and(AttributeValue::is_null);
        let edits = self.parts.edits().iter().filter(|(name, edit)| matches!(edit, Edit::Add { .. }) && is_null(name));
        let nulls: Vec<_> = edits.map(|(name, _)| name.clone()).collect();
        std::mem::replace(&mut self.nulls, nulls) != self.nulls
    }

    fn is_probe(&self) -> bool {
        matches!(self.probe, Probe::ForCopy | Probe::ForCause)
    }

    fn end_probe(&mut self, has_news: bool) {
        self.probe = match self.probe {
            Probe::ForCause if !has_news => Probe::FoundNoCause,
            Probe::ForCause | Probe::ForCopy => Probe::Sent,
            ended @ (Probe::NotSent | Probe::Sent | Probe::FoundNoCause) => ended,
        };
    }
}

impl Parts {
    pub(super) fn edits(&self) -> &[(String, Edit)] {
        if let Operation::Update(edits) = &self.operation { edits } else { &[] }
    }

    fn edits_mut(&mut self) -> &mut [(String, Edit)] {
        if let Operation::Update(edits) = &mut self.operation { edits } else { &mut [] }
    }
}

/// A typed addition counts `NULL` as 0.
fn can_add_to(value: &AttributeValue) -> bool {
    value.is_n() || value.is_null()
}
