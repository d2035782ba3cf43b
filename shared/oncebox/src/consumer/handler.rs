use std::collections::BTreeMap;
use std::future::Future;
use std::marker::PhantomData;
use std::sync::Arc;

use futures::TryFutureExt;
use futures::future::{BoxFuture, Either};
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use crate::effect::error::{HandlerError, IntoHandlerError};
use crate::effect::{Change, ConditionalEffect, Effects, Insert, OnConditionFailed, Reads, Upsert, UpsertNext};
use crate::engine::Delivery;
use crate::event::{Malformed, Message, shape};
use crate::support::mistakes::Mistake;
#[cfg(feature = "http")]
use {super::calls::Call, crate::call::ClientCall, crate::http::HttpCall};

/// An async function that returns the effects of an event.
///
/// It takes the event, then [`Reads`] if it needs to read items, and then the consumer's state if it has one:
///
/// ```no_run
/// use oncebox::prelude::*;
///
/// # #[derive(serde::Serialize, serde::Deserialize)] struct OrderPlaced { order_id: String, sku: String, quantity: u32 }
/// # oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);
/// # #[derive(serde::Serialize, serde::Deserialize)] struct OrderShipped { order_id: String }
/// # oncebox::event!(OrderShipped = "OrderShipped", aggregate "Order", id order_id);
/// async fn reserve(event: Message<OrderPlaced>, reads: Reads, stock: Table) -> Result<Effects, HandlerError> {
///     Ok(Effects::new())
/// }
///
/// async fn ship(event: Message<OrderShipped>) -> Result<Effects, HandlerError> {
///     Ok(Effects::new())
/// }
///
/// pub fn inventory(env: &Env) -> impl Function {
///     env.consumer("inventory", env.table("STOCK_TABLE", ["sku"])).on(reserve).on(ship)
/// }
/// ```
///
/// A handler can run more than once for an event, so it must not change anything itself. With [`Reads`], it returns
/// [`Effects`] or (feature `http`) a call, which are committed with the inbox key. The other outputs store the event
/// in the item that they write. If a read chose that item, a repeated event could choose another one and be applied
/// twice.
///
/// `M` is inferred.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a handler",
    label = "not a handler of a consumer with the state `{S}`",
    note = "a handler is `async fn(Message<E>) -> Result<O, HandlerError>`, where E is an Event, and O is \
            Effects, Change, Insert, Upsert, UpsertNext, (feature `http`) HttpCall, ClientCall, or Either of two of them",
    note = "the handler's future must be `Send`: do not keep an `Rc`, a `RefCell` borrow or a `std::sync::MutexGuard` \
            across an `.await`",
    note = "add a handler with another error type, such as `anyhow::Error`, with `.try_on(handler)`",
    note = "after the event, it can take `Reads`, and then the consumer's state",
    note = "a handler with `Reads` returns Effects or a call, which recognise a repeated event whatever the handler \
            reads; any other output could apply it twice"
)]
pub trait Handler<E, S, M>: Send + Sync + 'static {
    /// What the function returns.
    type Output: HandlerOutput;

    /// Calls the function.
    fn call(
        &self,
        event: Message<E>,
        reads: Reads,
        state: S,
    ) -> impl Future<Output = Result<Self::Output, HandlerError>> + Send;
}

/// Like [`Handler`], but the function can return any error that implements [`IntoHandlerError`].
// `Handler` itself cannot allow this: the compiler could no longer infer the error type of `|_| async { Ok(…) }`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a handler",
    label = "not a handler of a consumer with the state `{S}`",
    note = "a handler is `async fn(Message<E>) -> Result<O, X>`, where O is a HandlerOutput such as Effects, and X is \
            HandlerError, anyhow::Error, a boxed error or a type that implements Error",
    note = "the handler's future must be `Send`: do not keep an `Rc`, a `RefCell` borrow or a `std::sync::MutexGuard` \
            across an `.await`",
    note = "after the event, it can take `Reads`, and then the consumer's state"
)]
pub trait TryHandler<E, S, M>: Send + Sync + 'static {
    /// What the function returns.
    type Output: HandlerOutput;

    /// Calls the function and converts its error.
    fn try_call(
        &self,
        event: Message<E>,
        reads: Reads,
        state: S,
    ) -> impl Future<Output = Result<Self::Output, HandlerError>> + Send;
}

/// Makes a [`Handler`] of a [`TryHandler`].
pub(super) struct ErrorAdapter<H>(pub(super) H);

impl<E, S, M, H: TryHandler<E, S, M>> Handler<E, S, ErrorAdapter<M>> for ErrorAdapter<H> {
    type Output = H::Output;

    fn call(
        &self,
        event: Message<E>,
        reads: Reads,
        state: S,
    ) -> impl Future<Output = Result<H::Output, HandlerError>> + Send {
        self.0.try_call(event, reads, state)
    }
}

/// Implements [`Handler`] and [`TryHandler`] for functions that take these arguments after the event. The marker keeps
/// the implementations apart.
macro_rules! handler {
    ($marker:ty, $output:path, |$reads:ident, $state:ident| ($($argument:ident: $type:ty),*)) => {
        impl<E, S, F, Fut, O> Handler<E, S, $marker> for F
        where
            F: Fn(Message<E>, $($type),*) -> Fut + Send + Sync + 'static,
            Fut: Future<Output = Result<O, HandlerError>> + Send,
            O: $output,
        {
            type Output = O;

            #[allow(unused_variables, reason = "not every function takes all arguments")]
            fn call(
                &self,
                event: Message<E>,
                $reads: Reads,
                $state: S,
            ) -> impl Future<Output = Result<O, HandlerError>> + Send {
                self(event, $($argument),*)
            }
        }

        impl<E, S, F, Fut, O, X, M> TryHandler<E, S, ($marker, M)> for F
        where
            F: Fn(Message<E>, $($type),*) -> Fut + Send + Sync + 'static,
            Fut: Future<Output = Result<O, X>> + Send,
            O: $output,
            X: IntoHandlerError<M>,
        {
            type Output = O;

            #[allow(unused_variables, reason = "not every function takes all arguments")]
            fn try_call(
                &self,
                event: Message<E>,
                $reads: Reads,
                $state: S,
            ) -> impl Future<Output = Result<O, HandlerError>> + Send {
                self(event, $($argument),*).map_err(X::into_handler_error)
            }
        }
    };
}

handler!(fn(E), HandlerOutput, |reads, state| ());
handler!(fn(E, Reads), sealed::WithInboxKey, |reads, state| (reads: Reads));
handler!(fn(E) -> Option<S>, HandlerOutput, |reads, state| (state: S));
handler!(fn(E, Reads) -> Option<S>, sealed::WithInboxKey, |reads, state| (reads: Reads, state: S));

/// What a handler can return: [`Effects`], [`Change`], [`Insert`], [`Upsert`], [`UpsertNext`], or (feature `http`)
/// `HttpCall` or `ClientCall`. With [`Either`], it decides between two of them. With an `Option` of a call, `None` records
/// the event without any effect.
///
/// You cannot implement this trait, because the consumer must recognise a duplicate of every effect.
pub trait HandlerOutput: sealed::IntoWork + Send + 'static {}

pub(super) mod sealed {
    /// What the consumer needs to know about a type that handlers return.
    pub trait IntoWork {
        const NEEDS_INBOX: bool = false;
        /// Whether an applied event is forgotten after the inbox window.
        const FORGETS: bool = Self::NEEDS_INBOX;
        const NEEDS_ON_UNHANDLED: bool = false;
        const NEEDS_PROVIDER: bool = false;
        const CAN_CALL: bool = Self::NEEDS_PROVIDER;

        fn into_work(self) -> super::Work;
    }

    /// An output that is always committed with the inbox key, so that a handler can decide by what it reads.
    pub trait WithInboxKey: super::HandlerOutput {}
}

#[derive(Debug)]
pub enum Work {
    /// A transaction with the inbox key.
    Transaction(Effects),
    Write(SingleWrite),
    Change(Box<Change>),
    #[cfg(feature = "http")]
    Call(Box<Call>),
    /// The effects of a handler that could have returned a call.
    #[cfg(feature = "http")]
    InsteadOfCall(Effects),
}

impl Work {
    /// Returns whether it can become a transaction that checks what the handler has read.
    pub(super) fn is_effects(&self) -> bool {
        match self {
            Self::Transaction(_) => true,
            Self::Write(_) | Self::Change(_) => false,
            #[cfg(feature = "http")]
            Self::InsteadOfCall(_) => true,
            #[cfg(feature = "http")]
            Self::Call(call) => call.plan().is_withdrawn(),
        }
    }

    /// Returns whether its effects forget a pending call, and reports a condition that would drop them.
    pub(super) fn abandons_call(&self) -> bool {
        let effects = match self {
            Self::Transaction(effects) => effects,
            Self::Write(_) | Self::Change(_) => return false,
            #[cfg(feature = "http")]
            Self::InsteadOfCall(effects) => effects,
            #[cfg(feature = "http")]
            Self::Call(_) => return false,
        };
        if effects.abandons_call && effects.on_condition_failed.contains(&OnConditionFailed::Stale) {
            Mistake::ArgumentIgnored.report(
                "effects with .abandon_call() have a write with OnConditionFailed::Stale, which would forget the call without them; \
                 read the item, and decide in the handler",
            );
        }
        effects.abandons_call
    }

    /// Reports that the handler has read a checked table, if this work writes later and cannot check that read.
    pub(super) fn report_read(&self, table: &str) {
        match self {
            Self::Transaction(_) => {}
            Self::Write(_) | Self::Change(_) => Mistake::UncheckedRead.report(format_args!(
                "the handler reads from table {table:?}, but its effect on a single item cannot check that; take Reads, and \
                 return Effects"
            )),
            #[cfg(feature = "http")]
            Self::Call(call) if call.plan().has_then() => Mistake::ReadBeforeCall.report(format_args!(
                "the handler reads from table {table:?} and returns a call with .then(…), so two events can both call for what \
                 they have read"
            )),
            #[cfg(feature = "http")]
            Self::Call(_) | Self::InsteadOfCall(_) => {}
        }
    }
}

/// A single conditional write, which only the consumer can use.
#[derive(Debug)]
pub struct SingleWrite(pub(super) Box<dyn ConditionalEffect>);

impl HandlerOutput for Effects {}

impl sealed::WithInboxKey for Effects {}

impl sealed::IntoWork for Effects {
    const NEEDS_INBOX: bool = true;

    fn into_work(self) -> Work {
        Work::Transaction(self)
    }
}

impl HandlerOutput for Change {}

impl sealed::IntoWork for Change {
    const FORGETS: bool = true;

    fn into_work(self) -> Work {
        Work::Change(Box::new(self))
    }
}

impl HandlerOutput for Insert {}

impl sealed::IntoWork for Insert {
    fn into_work(self) -> Work {
        Work::Write(SingleWrite(Box::new(self)))
    }
}

impl HandlerOutput for Upsert {}

impl sealed::IntoWork for Upsert {
    fn into_work(self) -> Work {
        Work::Write(SingleWrite(Box::new(self)))
    }
}

impl HandlerOutput for UpsertNext {}

impl sealed::IntoWork for UpsertNext {
    const NEEDS_ON_UNHANDLED: bool = true;

    fn into_work(self) -> Work {
        Work::Write(SingleWrite(Box::new(self)))
    }
}

#[cfg(feature = "http")]
impl HandlerOutput for HttpCall {}

#[cfg(feature = "http")]
impl sealed::WithInboxKey for HttpCall {}

#[cfg(feature = "http")]
impl sealed::IntoWork for HttpCall {
    const NEEDS_INBOX: bool = true;
    const NEEDS_PROVIDER: bool = true;

    fn into_work(self) -> Work {
        Work::Call(Box::new(Call::Http(self)))
    }
}

#[cfg(feature = "http")]
impl HandlerOutput for ClientCall {}

#[cfg(feature = "http")]
impl sealed::WithInboxKey for ClientCall {}

#[cfg(feature = "http")]
impl sealed::IntoWork for ClientCall {
    const NEEDS_INBOX: bool = true;
    const CAN_CALL: bool = true;

    fn into_work(self) -> Work {
        Work::Call(Box::new(Call::Client(self)))
    }
}

impl<A: sealed::WithInboxKey> HandlerOutput for Option<A> {}

impl<A: sealed::WithInboxKey> sealed::WithInboxKey for Option<A> {}

impl<A: sealed::WithInboxKey> sealed::IntoWork for Option<A> {
    const NEEDS_INBOX: bool = true;
    const NEEDS_PROVIDER: bool = A::NEEDS_PROVIDER;
    const CAN_CALL: bool = A::CAN_CALL;

    fn into_work(self) -> Work {
        self.map_or_else(|| Either::Right(Effects::new()), Either::Left).into_work()
    }
}

impl<A: sealed::WithInboxKey, B: sealed::WithInboxKey> sealed::WithInboxKey for Either<A, B> {}

impl<A: HandlerOutput, B: HandlerOutput> HandlerOutput for Either<A, B> {}

impl<A: sealed::IntoWork, B: sealed::IntoWork> sealed::IntoWork for Either<A, B> {
    const NEEDS_INBOX: bool = A::NEEDS_INBOX || B::NEEDS_INBOX;
    const FORGETS: bool = A::FORGETS || B::FORGETS;
    const NEEDS_ON_UNHANDLED: bool = A::NEEDS_ON_UNHANDLED || B::NEEDS_ON_UNHANDLED;
    const NEEDS_PROVIDER: bool = A::NEEDS_PROVIDER || B::NEEDS_PROVIDER;
    const CAN_CALL: bool = A::CAN_CALL || B::CAN_CALL;

    fn into_work(self) -> Work {
        let work = match self {
            Self::Left(one) => one.into_work(),
            Self::Right(other) => other.into_work(),
        };
        match work {
            #[cfg(feature = "http")]
            Work::Transaction(effects) if Self::CAN_CALL => Work::InsteadOfCall(effects),
            work => work,
        }
    }
}

/// The handlers of a consumer, by event type and schema version.
pub(super) type Handlers = BTreeMap<&'static str, BTreeMap<u32, Box<dyn AnyHandler>>>;

/// A handler for any event type. It has the consumer's state, so that no other code depends on that type.
pub(super) trait AnyHandler: Send + Sync {
    /// Returns whether an applied event is forgotten after the inbox window.
    fn forgets(&self) -> bool;

    /// Returns whether the handler can return `UpsertNext`, which waits for earlier events.
    fn is_ordered(&self) -> bool;

    /// Returns whether `data` has the shape of the handler's event type.
    fn accepts(&self, data: &RawValue) -> bool;

    /// Parses the event's data, or returns [`Malformed`] if it does not have the shape of the handler's event type.
    fn prepare(&self, delivery: &Delivery<'_>) -> Result<Box<dyn PreparedHandler + '_>, Malformed>;
}

/// A handler with its event, which can run more than once.
pub(super) trait PreparedHandler: Send + Sync {
    fn run(&self, reads: Reads) -> BoxFuture<'_, Result<Work, HandlerError>>;

    /// Returns whether the handler can return something that always has an inbox row.
    fn needs_inbox(&self) -> bool;
}

/// Implements [`AnyHandler`] for the handler `H` of event type `E`.
pub(super) struct TypedHandler<E, S, M, H> {
    handler: H,
    state: Arc<S>,
    types: PhantomData<fn(E, M)>,
}

struct TypedEvent<'a, E, S, M, H> {
    typed: &'a TypedHandler<E, S, M, H>,
    message: Message<E>,
}

impl<E, S, M, H> TypedHandler<E, S, M, H> {
    pub(super) fn new(handler: H, state: Arc<S>) -> Self {
        Self { handler, state, types: PhantomData }
    }
}

impl<E, S, M, H> AnyHandler for TypedHandler<E, S, M, H>
where
    E: DeserializeOwned + Send + Sync + 'static,
    S: Clone + Send + Sync + 'static,
    M: 'static,
    H: Handler<E, S, M>,
{
    fn forgets(&self) -> bool {
        <H::Output as sealed::IntoWork>::FORGETS
    }

    fn is_ordered(&self) -> bool {
        <H::Output as sealed::IntoWork>::NEEDS_ON_UNHANDLED
    }

    fn accepts(&self, data: &RawValue) -> bool {
        serde_json::from_str::<E>(data.get()).is_ok()
    }

    fn prepare(&self, delivery: &Delivery<'_>) -> Result<Box<dyn PreparedHandler + '_>, Malformed> {
        let data: E = shape::parse(delivery.event)?;
        let message = Message::new(data, Arc::clone(delivery.event), delivery.handler_time(), delivery.receive_count);
        Ok(Box::new(TypedEvent { typed: self, message }))
    }
}

impl<E, S, M, H> PreparedHandler for TypedEvent<'_, E, S, M, H>
where
    E: Send + Sync + 'static,
    S: Clone + Send + Sync + 'static,
    M: 'static,
    H: Handler<E, S, M>,
{
    fn run(&self, reads: Reads) -> BoxFuture<'_, Result<Work, HandlerError>> {
        let output = self.typed.handler.call(self.message.clone(), reads, S::clone(&self.typed.state));
        Box::pin(async move { output.await.map(sealed::IntoWork::into_work) })
    }

    fn needs_inbox(&self) -> bool {
        <H::Output as sealed::IntoWork>::NEEDS_INBOX
    }
}
