use std::fmt::Display;

use aws_sdk_dynamodb::types::{TransactWriteItem, Update};

use super::Due;
use crate::dynamodb::Write;
use crate::dynamodb::guard::Run;
use crate::dynamodb::table::{Action, Actions};
#[cfg(feature = "consumer")]
use crate::effect::Effects;
use crate::effect::Outgoing;
use crate::event::{Emit, Event};
use crate::inbox::IdempotentRequest;
use crate::support::mistakes::Mistake;

/// Business writes and the events that announce them, of which [`Outbox::commit`](super::Outbox::commit) writes all or
/// none.
///
/// DynamoDB allows at most 100 actions and 4 MB in one transaction, and only one action per item.
#[derive(Default, derive_more::Debug)]
#[must_use = "a transaction does nothing until Outbox::commit"]
pub struct Transaction {
    pub(super) actions: Actions,
    pub(super) outgoing: Outgoing,
    pub(super) request: Option<IdempotentRequest>,
    /// The commit reports that, because a transaction can be built outside of any request.
    pub(super) has_second_key: bool,
    /// The commit reports that too, unless the mistake is allowed.
    pub(super) abandons_call: bool,
    pub(super) is_safe_to_repeat: bool,
    /// Whether the inbox row stores the ids of the emitted events, so that a repeat with `IdempotentRequest::once` can return them.
    pub(super) stores_result: bool,
}

impl Transaction {
    /// Creates an empty transaction.
    pub fn new() -> Self {
        Self::default()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.actions.is_empty() && self.outgoing.is_empty() && self.request.is_none() && !self.abandons_call
    }

    /// Reports a key in a transaction that a closure has returned.
    pub(crate) fn report_own_key(&self) {
        if self.request.is_some() {
            Mistake::KeyInClosure.report("the closure of a commit calls Transaction::idempotent");
        }
    }

    /// Returns whether a repeat of its request would commit it again, and could do harm.
    pub(super) fn can_write_twice(&self) -> bool {
        !self.is_empty() && self.request.is_none() && !self.is_safe_to_repeat
    }

    /// Reports a transaction that a retry of its request or invocation would commit again.
    pub(super) fn report_missing_key(&self, request: &Run) {
        if request.is_of_route() && self.can_write_twice() {
            Mistake::CommitWithoutKey.report(
                "a route or a layer calls outbox.commit or outbox.run, which would commit again if the client repeats its request",
            );
        } else if request.is_of_invocation() && self.can_write_twice() {
            Mistake::CommitWithoutKey
                .report("env.producer commits without a key, so a retry of its invocation would commit again");
        }
    }

    /// Adds the key that the caller of a closure has.
    pub(crate) fn with_key(self, request: IdempotentRequest) -> Self {
        Self { request: Some(request), ..self }
    }

    /// Adds a write of a [`Table`](crate::dynamodb::Table). If it is invalid, the commit fails with
    /// [`CommitError::Invalid`](super::CommitError::Invalid).
    pub fn apply(mut self, write: Write) -> Self {
        self.actions.push(Action::Typed(write));
        self
    }

    /// Adds an update that you have built with the SDK, for what a table cannot express: nested attributes, `OR` and list
    /// functions.
    pub fn update(self, update: Update) -> Self {
        self.write(TransactWriteItem::builder().update(update).build())
    }

    /// Adds an event, which the relay publishes after the commit. Pass an [`Emit`] to set a sequence, a route or extensions.
    pub fn emit(mut self, event: impl Into<Emit>) -> Self {
        self.outgoing.events.push(event.into());
        self
    }

    /// Emits `event` when it is [due](Due), or with this commit if that time has passed. The outbox needs a
    /// [timers table](super::Outbox::timers).
    ///
    /// Each call adds a timer, so like [`emit`](Self::emit), it is not [safe to repeat](Self::safe_to_repeat). The timer's name is the
    /// id of its event, so only an operator can move or cancel it. A timer that repeats needs [`schedule`](Self::schedule).
    ///
    /// The event's `time` is the due time. It has no `sequence`, which would be outdated by then.
    pub fn emit_at(mut self, due: impl Into<Due>, event: impl Into<Emit>) -> Self {
        self.outgoing.emit_at(due.into(), event.into());
        self
    }

    /// Sets a timer that you can move and [cancel](Self::cancel). It fires like that of [`emit_at`](Self::emit_at).
    ///
    /// The event's aggregate, its type and `name` identify the timer. **Setting it again drops its earlier event**, even one that has
    /// fired and waits in a queue. A transaction that gives one timer two times or two events is blocked. Of a schedule and a
    /// cancel, the last one counts.
    pub fn schedule(mut self, name: impl Into<String>, due: impl Into<Due>, event: impl Into<Emit>) -> Self {
        self.outgoing.schedule(name.into(), due.into(), event.into());
        self
    }

    /// Cancels the timer `name` for the event `E` of an aggregate, if there is one.
    ///
    /// That also drops an event which the timer has already fired, unless a consumer has committed effects or stored a call for it.
    pub fn cancel<E: Event>(mut self, aggregate_id: impl Display, name: impl Into<String>) -> Self {
        self.outgoing.cancel::<E>(aggregate_id, name.into());
        self
    }

    /// Makes the transaction idempotent: the same request of the same client is committed once. A repeat fails with
    /// [`CommitError::AlreadyCommitted`](super::CommitError::AlreadyCommitted), which has the first response. With a key of
    /// [`IdempotentRequest::once`], it succeeds instead. The outbox needs an [inbox table](super::Outbox::inbox).
    ///
    /// This is for [`Outbox::commit`](super::Outbox::commit). A closure could reject a repeat before it returns the key, so its
    /// transaction is blocked. Pass the key to [`Outbox::run_idempotent`](super::Outbox::run_idempotent) instead.
    pub fn idempotent(mut self, request: IdempotentRequest) -> Self {
        self.has_second_key |= self.request.replace(request).is_some();
        self
    }

    /// States that it does no harm to commit the transaction again, as for the renewal of a session. An `insert` of an id from the
    /// input is safe too, because it fails every repeat while its item exists.
    ///
    /// A route or a layer can then pass it to [`Outbox::commit`](super::Outbox::commit) or [`Outbox::run`](super::Outbox::run), which
    /// ignore the `Idempotency-Key`. It is committed for each repeat of the request, also with HEAD. In `Env::producer`, it needs
    /// no key.
    pub fn safe_to_repeat(self) -> Self {
        Self { is_safe_to_repeat: true, ..self }
    }

    /// Adds an action that your code has built for `TransactWriteItems`.
    pub fn write(mut self, action: TransactWriteItem) -> Self {
        self.actions.push(Action::Sdk(Box::new(action)));
        self
    }
}

/// Lets a route commit what a function returns for a handler too. Every false condition fails the commit, whatever
/// [`apply_or`](Effects::apply_or) says.
#[cfg(feature = "consumer")]
impl From<Effects> for Transaction {
    fn from(Effects { actions, outgoing, abandons_call, .. }: Effects) -> Self {
        let abandons_call = abandons_call && !Mistake::ArgumentIgnored.is_allowed();
        Self { actions, outgoing, abandons_call, ..Self::default() }
    }
}
