use std::fmt::Display;

use aws_sdk_dynamodb::types::{TransactWriteItem, Update};

use super::due::Due;
use super::outgoing::Outgoing;
use crate::dynamodb::Write;
use crate::dynamodb::table::{Action, Actions};
use crate::event::{Emit, Event};

/// Writes and events that the consumer commits together with the inbox key, in one transaction.
///
/// A write comes from a [`Table`](crate::dynamodb::Table), or is one of the SDK's own actions. If its condition is false,
/// the handler runs again with new reads, unless a method that ends in `_or` gives that another meaning.
///
/// # Examples
/// ```no_run
/// use oncebox::prelude::*;
///
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Paid { account_id: String, cents: u64 }
/// # oncebox::event!(Paid = "Paid", aggregate "Account", id account_id);
/// async fn credit(event: Message<Paid>, accounts: Table) -> Result<Effects, HandlerError> {
///     let credit = accounts.item(&event.account_id).add("balance_cents", event.cents).if_exists();
///     Ok(Effects::new().apply_or(credit, OnConditionFailed::Permanent("no such account".into())))
/// }
/// ```
///
/// # Behind a repository trait
/// To keep business logic that calls a repository trait, implement the trait as a *unit of work*, which collects writes
/// instead of sending them:
///
/// 1. Give the implementation three fields: the handler's `Reads`, your `Table`, and a `Vec` of
///    `oncebox::dynamodb::Write`.
/// 2. Implement the trait's `load` method with `reads.get_item(&table, key)`. In its `save` method, push the update
///    `table.item(key)` to the `Vec` of writes, with a `.set(…)` for each field that is not a key. If `save` also
///    creates entities, add `.or_create()`.
/// 3. In the handler, create a new unit of work, and pass it to your business logic. Then return the collected writes
///    with `writes.into_iter().fold(Effects::new(), Effects::apply)`.
///
/// If your logic calls the repository's `save` without an earlier `load` of the item, the write has no guard, and
/// overwrites the item's values. Do not keep the repository with its collected writes in the consumer's state: a
/// handler can run several times, and each attempt must start without writes.
///
/// Nothing is written before the handler returns, so the repository's `load` does not see an earlier `save` of the same
/// handler. A transaction can also write each item only once. If your logic loads or saves an entity twice, let the
/// repository keep the saved entities in a map by their keys, and create one write for each entity at the end.
#[derive(Default, derive_more::Debug)]
#[must_use = "effects are committed only if the handler returns them"]
pub struct Effects {
    pub(crate) actions: Actions,
    /// One for each action.
    #[debug(skip)]
    pub(crate) on_condition_failed: Vec<OnConditionFailed>,
    pub(crate) outgoing: Outgoing,
    pub(crate) abandons_call: bool,
}

/// What the consumer does if the condition of an action is false.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnConditionFailed {
    /// Runs the handler again (the default), because it decided on an outdated read. After 3 false conditions, the
    /// message is retried.
    #[default]
    Rerun,
    /// Quarantines the event with this reason, because the condition will never be true. The reason is logged, so it
    /// must not contain payload.
    Permanent(String),
    /// Acknowledges the event without any write, because something newer has already been applied.
    ///
    /// That drops all its effects permanently, without an alarm. If the event can be early, such as a purchase that overtakes its stock,
    /// read the item, and return a transient error instead.
    Stale,
}

impl Effects {
    /// Creates an empty set of effects. If a handler returns it unchanged, only the inbox key is written, and the event
    /// counts as applied.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a write of a [`Table`](crate::dynamodb::Table). If it is invalid, the event is quarantined with the cause.
    pub fn apply(self, write: Write) -> Self {
        self.apply_or(write, OnConditionFailed::Rerun)
    }

    /// Adds a write of a table, and sets what happens if one of its conditions is false.
    ///
    /// If these are true for a missing item, as `if_ne` is, but the write [cannot create it](Write::or_create), the event is retried.
    pub fn apply_or(self, write: Write, on_condition_failed: OnConditionFailed) -> Self {
        self.push(Action::Typed(write), on_condition_failed)
    }

    /// Adds an update that you have built with the SDK, for what a table cannot express: nested attributes, `OR` and list
    /// functions.
    pub fn update(self, update: Update) -> Self {
        self.write(TransactWriteItem::builder().update(update).build())
    }

    /// Adds an event, which inherits trace and correlation from the event that the handler received. The consumer
    /// needs the environment variables `OUTBOX_TABLE` and `ROUTES`, and `dynamodb:PutItem` on the outbox.
    pub fn emit(mut self, event: impl Into<Emit>) -> Self {
        self.outgoing.events.push(event.into());
        self
    }

    /// Emits `event` when it is [due](Due), as [`Transaction::emit_at`](crate::outbox::Transaction::emit_at) does. The event
    /// inherits like one that is [emitted](Self::emit). The consumer needs an outbox with a timers table.
    pub fn emit_at(mut self, due: impl Into<Due>, event: impl Into<Emit>) -> Self {
        self.outgoing.emit_at(due.into(), event.into());
        self
    }

    /// Sets a timer that you can move and cancel, as [`Transaction::schedule`](crate::outbox::Transaction::schedule) does.
    ///
    /// A timer's handler never changes a newer timer. If the handler or its `.then` sets or cancels the timer of its own event, and
    /// another commit has set or cancelled that timer since it fired, the other effects commit without that change.
    pub fn schedule(mut self, name: impl Into<String>, due: impl Into<Due>, event: impl Into<Emit>) -> Self {
        self.outgoing.schedule(name.into(), due.into(), event.into());
        self
    }

    /// Cancels the timer `name` for the event `E` of an aggregate, if there is one.
    ///
    /// That also drops an event which the timer has already fired, unless a consumer has committed effects or stored a call for it.
    /// Like [`schedule`](Self::schedule), a timer's own handler leaves a newer timer of that name alone.
    pub fn cancel<E: Event>(mut self, aggregate_id: impl Display, name: impl Into<String>) -> Self {
        self.outgoing.cancel::<E>(aggregate_id, name.into());
        self
    }

    /// Forgets the call that an earlier delivery of this event has begun, such as an email that is out of date. These effects commit
    /// instead of those of its `then`, and its stored request is deleted. Without such a call, they commit like any others.
    ///
    /// **The provider may have carried out that call.** To undo a call, such as a charge, use its `withdraw_if` instead. Without either
    /// method, a handler that no longer returns such a call has its event quarantined.
    ///
    /// In `then`, this does nothing. In a producer, or beside [`OnConditionFailed::Stale`], the commit is blocked.
    pub fn abandon_call(mut self) -> Self {
        self.abandons_call = true;
        self
    }

    /// Adds an action that your code has built for `TransactWriteItems`. Several can be collected into effects.
    pub fn write(self, action: TransactWriteItem) -> Self {
        self.write_or(action, OnConditionFailed::Rerun)
    }

    /// Adds an action, and sets what happens if its condition is false.
    pub fn write_or(self, action: TransactWriteItem, on_condition_failed: OnConditionFailed) -> Self {
        self.push(Action::Sdk(Box::new(action)), on_condition_failed)
    }

    /// Adds the writes, events and timers of `other`. Each write keeps what its false condition means.
    ///
    /// A function that returns `Effects` can so serve several handlers. A route converts them with `Transaction::from`.
    pub fn and(mut self, other: Self) -> Self {
        self.actions.extend(other.actions);
        self.on_condition_failed.extend(other.on_condition_failed);
        self.outgoing.extend(other.outgoing);
        self.abandons_call |= other.abandons_call;
        self
    }

    fn push(mut self, action: Action, on_condition_failed: OnConditionFailed) -> Self {
        self.actions.push(action);
        self.on_condition_failed.push(on_condition_failed);
        self
    }
}

impl FromIterator<TransactWriteItem> for Effects {
    fn from_iter<I: IntoIterator<Item = TransactWriteItem>>(actions: I) -> Self {
        actions.into_iter().fold(Self::new(), Self::write)
    }
}
