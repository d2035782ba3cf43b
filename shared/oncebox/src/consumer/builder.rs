use std::num::NonZeroU32;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde::de::DeserializeOwned;

use super::apply::Processor;
use super::batch::Inner;
use super::handler::sealed::IntoWork;
use super::handler::{ErrorAdapter, Handlers, TryHandler, TypedHandler};
use super::schedule::retry_delay;
use super::unhandled::Unhandled;
use super::{Config, Consumer, Handler, Queue};
use crate::decode::{Decoder, Decoders};
use crate::dynamodb::Database;
use crate::effect::UpsertNext;
use crate::engine::Committer;
use crate::event::{Envelope, Event};
use crate::inbox::{InboxTable, InboxWindowTooShort, Retention, days};
use crate::outbox::Outbox;
use crate::quarantine::table::Quarantine;

/// Builds a [`Consumer`].
#[derive(derive_more::Debug)]
#[debug("Builder({:?})", inner.processor.committer.consumer)]
#[must_use]
pub struct Builder<S = ()> {
    inner: Inner<S>,
    needs_inbox: bool,
    forgets: bool,
    needs_on_unhandled: bool,
    needs_provider: bool,
    can_call: bool,
    duplicate_handler: Option<BuildError>,
    queue: Option<Arc<dyn Queue>>,
}

/// A consumer that cannot work, which is reported at startup instead of with the first message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BuildError {
    /// The name cannot be part of a stored key.
    #[error("the consumer name {name:?} {problem}")]
    InvalidName {
        /// The name.
        name: String,
        /// What is wrong with it.
        problem: &'static str,
    },
    /// No handler was added.
    #[error("consumer {0:?} has no handler; add one with .on(…)")]
    NoHandler(String),
    /// Two handlers have the same event type and schema version.
    #[error("consumer {consumer:?} has two handlers for event type {event_type:?} with schema version {version}")]
    DuplicateHandler {
        /// The consumer.
        consumer: String,
        /// The event type.
        event_type: &'static str,
        /// The schema version.
        version: u32,
    },
    /// A handler returns [`Effects`](crate::effect::Effects) or an HTTP call, which need an inbox table.
    #[error("consumer {0:?} needs an inbox table; set it with .inbox(…)")]
    NoInbox(String),
    /// A handler returns an HTTP call, which needs a provider.
    #[error("consumer {0:?} has a handler that returns HttpCall, but no provider; set it with .http(…)")]
    NoProvider(String),
    /// The providers cannot be told apart, or there is not exactly one table of pending calls.
    #[error("consumer {consumer:?} {problem}")]
    Calls {
        /// The consumer.
        consumer: String,
        /// What is wrong, and how to correct it.
        problem: String,
    },
    /// A handler returns [`UpsertNext`], and events without a handler would leave gaps in the sequence.
    #[error(
        "consumer {0:?} has a handler that returns Upsert::next, so it must also advance the item for events without a \
         handler; otherwise later events would wait for them; add .on_unhandled(|event| event.sequence.map(|sequence| \
         Upsert::next(…)))"
    )]
    NoOnUnhandled(String),
    /// A decoder could not read any message.
    #[error("consumer {consumer:?}: {problem}")]
    Decoder {
        /// The consumer.
        consumer: String,
        /// Which decoder it is, and what it needs.
        problem: String,
    },
    /// The retry window, the queue's retention and its `maxReceiveCount` do not fit.
    #[error("consumer {consumer:?}: {problem}")]
    RetryWindow {
        /// The consumer.
        consumer: String,
        /// What does not fit, and the values that do.
        problem: String,
    },
    /// An event could be redelivered after its inbox key has expired.
    #[error("consumer {consumer:?}: the inbox window {window}")]
    InboxWindow {
        /// The consumer.
        consumer: String,
        /// The parts of the sum.
        window: InboxWindowTooShort,
    },
    /// The builder of the first release got its state after a handler.
    #[doc(hidden)]
    #[error("consumer {0:?} got its state after a handler; call .state(…) before .on(…)")]
    LateState(String),
}

impl Consumer {
    /// Starts to build a consumer.
    ///
    /// `name` begins the key of every inbox row, so a renamed consumer applies redelivered events again.
    #[allow(clippy::new_ret_no_self, reason = "a consumer needs handlers")]
    pub fn new(name: impl Into<String>, database: Database) -> Builder {
        Self::with_state(name, database, ())
    }

    /// Starts to build a consumer whose handlers can take `state` as third argument, usually an `Arc`.
    pub fn with_state<S: Clone + Send + Sync + 'static>(
        name: impl Into<String>,
        database: Database,
        state: S,
    ) -> Builder<S> {
        let retention = Retention::default();
        let committer = Committer {
            consumer: name.into(),
            database,
            inbox: None,
            inbox_window: retention.inbox_window(),
            items_only: false,
            measured_items: Arc::default(),
            outbox: None,
            #[cfg(feature = "fault-injection")]
            sabotage: crate::fault::Sabotage::default(),
        };
        let processor = Processor {
            committer,
            decoders: Decoders::default(),
            handlers: Handlers::new(),
            state,
            unhandled: Unhandled::default(),
            quarantine: None,
            retention,
            retry_window: Duration::from_secs(48 * 3600),
            last_delivery: None,
            max_receive_count: None,
            #[cfg(feature = "http")]
            calls: super::calls::Calls::default(),
        };
        Builder {
            inner: Inner {
                processor,
                concurrency: 64,
                response_time: Duration::from_millis(200),
                largest_batch: 0.into(),
                last_batch: Mutex::default(),
            },
            needs_inbox: false,
            forgets: false,
            needs_on_unhandled: false,
            needs_provider: false,
            can_call: false,
            duplicate_handler: None,
            queue: None,
        }
    }
}

impl<S: Clone + Send + Sync + 'static> Builder<S> {
    /// Adds the handler for the event type `E`, which can have one handler for each schema version.
    pub fn on<E, M, H>(self, handler: H) -> Self
    where
        E: Event,
        M: 'static,
        H: Handler<E, S, M>,
    {
        self.add_handler(E::TYPE, E::SCHEMA_VERSION, handler)
    }

    /// Adds a handler as [`on`](Self::on) does, which can return `anyhow::Result`, a boxed error or your own error type.
    /// Its errors are retried, unless a [`Permanent`](super::Permanent) caused them.
    pub fn try_on<E: Event, M: 'static>(self, handler: impl TryHandler<E, S, M>) -> Self {
        self.on_type_version(E::TYPE, E::SCHEMA_VERSION, handler)
    }

    /// Adds the handler for the event type with this name, whose data `E` needs only `Deserialize`. It can return any
    /// error, as with [`try_on`](Self::try_on).
    pub fn on_type<E, M: 'static>(self, event_type: &'static str, handler: impl TryHandler<E, S, M>) -> Self
    where
        E: DeserializeOwned + Send + Sync + 'static,
    {
        self.on_type_version(event_type, 1, handler)
    }

    /// Adds a handler as [`on_type`](Self::on_type) does, for another schema version than 1.
    pub fn on_type_version<E, M: 'static>(
        self,
        event_type: &'static str,
        version: u32,
        handler: impl TryHandler<E, S, M>,
    ) -> Self
    where
        E: DeserializeOwned + Send + Sync + 'static,
    {
        self.add_handler::<E, ErrorAdapter<M>, _>(event_type, version, ErrorAdapter(handler))
    }

    fn add_handler<E, M, H>(mut self, event_type: &'static str, version: u32, handler: H) -> Self
    where
        E: DeserializeOwned + Send + Sync + 'static,
        M: 'static,
        H: Handler<E, S, M>,
    {
        self.needs_inbox |= <H::Output as IntoWork>::NEEDS_INBOX;
        self.forgets |= <H::Output as IntoWork>::FORGETS;
        self.needs_on_unhandled |= <H::Output as IntoWork>::NEEDS_ON_UNHANDLED;
        self.needs_provider |= <H::Output as IntoWork>::NEEDS_PROVIDER;
        self.can_call |= <H::Output as IntoWork>::CAN_CALL;
        let versions = self.inner.processor.handlers.entry(event_type).or_default();
        if versions.insert(version, Box::new(TypedHandler::<E, M, H>::new(handler))).is_some() {
            let consumer = self.inner.processor.committer.consumer.clone();
            self.duplicate_handler = Some(BuildError::DuplicateHandler { consumer, event_type, version });
        }
        self
    }

    /// Adds a [decoder](crate::decode) for messages that are not CloudEvents. Decoders are tried in the order of these calls.
    pub fn decode(mut self, decoder: impl Into<Decoder>) -> Self {
        self.inner.processor.decoders.0.push(decoder.into());
        self
    }

    /// Applies the settings of a consumer function.
    pub fn config(self, config: &Config) -> Self {
        let mut builder = self
            .quarantine(config.quarantine_table.as_str())
            .retention(config.retention)
            .retry_window(config.retry_window);
        match config.inbox() {
            Some(table) => builder = builder.inbox_in(table),
            None => builder.inner.processor.committer.inbox = None,
        }
        builder.inner.processor.max_receive_count = config.max_receive_count;
        builder
    }

    /// Sets the inbox table.
    pub fn inbox(self, table: impl Into<String>) -> Self {
        self.inbox_in(InboxTable::new(table.into()))
    }

    /// Sets an inbox table that has its own key and TTL names, such as the table of your data. If the
    /// [settings](Self::config) name the same table, the attribute names of both apply.
    pub fn inbox_in(mut self, table: InboxTable) -> Self {
        let inbox = &mut self.inner.processor.committer.inbox;
        *inbox = Some(match inbox.take() {
            Some(earlier) if earlier.name() == table.name() => table.or(earlier),
            _ => table,
        });
        self
    }

    /// Writes no inbox row for [`Change`](crate::effect::Change), [`Insert`](crate::effect::Insert) and
    /// [`Upsert`](crate::effect::Upsert), which then need one write unit instead of four. A consumer without an inbox always
    /// works this way. One with an inbox still reads it, for the events that it applied earlier.
    ///
    /// Only the item then remembers an event, so a copy is applied again unless all of this holds:
    /// * The handler keeps its kind of effect and its item, also in every version to which you could roll back. Before you
    ///   change either, remove this call and wait for the inbox window.
    /// * Other code only updates the item. It does not replace or delete it.
    /// * No copy of an event loses or changes its `subject` or `aggregatetype`.
    ///
    /// The function's role must allow `UpdateItem` or `PutItem` outside of a transaction. A `Change` is quarantined when
    /// its item has grown to 200 KB, which takes about 12,000 events within the inbox window.
    pub fn remember_in_items_only(mut self) -> Self {
        self.inner.processor.committer.items_only = true;
        self
    }

    /// Sets the quarantine table, without which messages that cannot succeed are retried and end in the dead-letter
    /// queue.
    pub fn quarantine(mut self, table: impl Into<Arc<str>>) -> Self {
        self.inner.processor.quarantine = Some(Quarantine::new(self.inner.processor.committer.database.clone(), table));
        self
    }

    /// Sets the outbox, which handlers need to emit events.
    pub fn outbox(mut self, outbox: Outbox) -> Self {
        self.inner.processor.committer.outbox = Some(outbox);
        self
    }

    /// Adds a provider, which handlers need to return an [`HttpCall`](crate::http::HttpCall). If there are several, all
    /// but one need a [name](crate::http::Provider::named).
    #[cfg(feature = "http")]
    pub fn http(mut self, provider: crate::http::Provider) -> Self {
        self.inner.processor.calls.add(provider);
        self
    }

    /// Sets the table of pending calls (string key `pk`, no TTL), which handlers need to return a
    /// [`ClientCall`](crate::call::ClientCall). An HTTP provider names it too.
    #[cfg(feature = "http")]
    pub fn pending_calls(mut self, table: impl Into<Arc<str>>) -> Self {
        self.inner.processor.calls.table = Some(table.into());
        self
    }

    /// Sets the client of the queue, for tests and other runtimes. [`serve`](super::serve) uses SQS.
    pub fn queue(mut self, queue: Arc<dyn Queue>) -> Self {
        self.queue = Some(queue);
        self
    }

    /// Sets how long a failing message is retried before it is quarantined. Default 48 hours.
    pub fn retry_window(mut self, window: Duration) -> Self {
        self.inner.processor.retry_window = window;
        self
    }

    /// Sets the `maxReceiveCount` of the queue's redrive policy. [`build`](Self::build) fails if it does not fit the
    /// retry window: with too few deliveries, messages move to the dead-letter queue too early.
    pub fn max_receive_count(mut self, count: NonZeroU32) -> Self {
        self.inner.processor.max_receive_count = Some(count);
        self
    }

    /// Quarantines a message that fails in this delivery, also within the retry window.
    pub(crate) fn last_delivery(mut self, count: NonZeroU32) -> Self {
        self.inner.processor.last_delivery = Some(count.get());
        self
    }

    pub(crate) fn response_time(mut self, time: Duration) -> Self {
        self.inner.response_time = time;
        self
    }

    /// Sets how long messages and inbox keys are kept; [`build`](Self::build) fails if the inbox window is too short.
    pub fn retention(mut self, retention: Retention) -> Self {
        self.inner.processor.retention = retention;
        self.inner.processor.committer.inbox_window = retention.inbox_window();
        self
    }

    /// Sets how many records are processed at the same time (default: 64).
    pub fn concurrency(mut self, records: usize) -> Self {
        self.inner.concurrency = records.max(1);
        self
    }

    /// Retries an event whose type has no handler, and quarantines it in the end, unless you [`ignore`](Self::ignore) the type.
    ///
    /// Without this, such an event is logged and acknowledged. It is then lost if its type is misspelt, or if you have rolled
    /// back the version that handles it.
    pub fn retry_unhandled(self) -> Self {
        self.ignore([])
    }

    /// Acknowledges events of these types, and [retries](Self::retry_unhandled) every other type that has no handler.
    pub fn ignore<'a>(mut self, event_types: impl IntoIterator<Item = &'a str>) -> Self {
        let ignored = self.inner.processor.unhandled.ignored.get_or_insert_default();
        ignored.extend(event_types.into_iter().map(str::to_owned));
        self
    }

    /// Sets the item, if any, that an event without a handler advances. Handlers that return [`UpsertNext`] need this.
    ///
    /// The item records the types that it has skipped. If you add a handler later, a replay of a skipped event is
    /// quarantined, because it can no longer be applied in order.
    ///
    /// # Examples
    /// ```
    /// # use std::borrow::Cow;
    /// # use aws_sdk_dynamodb::types::AttributeValue;
    /// # use oncebox::consumer::{BuildError, Consumer, HandlerError};
    /// # use oncebox::dynamodb::{Database, Item};
    /// # use oncebox::effect::{Upsert, UpsertNext};
    /// # use oncebox::event::{Event, Message};
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Credited { account_id: String, cents: u64 }
    /// # impl Event for Credited {
    /// #     const TYPE: &'static str = "Credited";
    /// #     const AGGREGATE_TYPE: &'static str = "Account";
    /// #     fn aggregate_id(&self) -> Cow<'_, str> { Cow::Borrowed(&self.account_id) }
    /// # }
    /// fn next(account: &str, sequence: u64) -> UpsertNext {
    ///     let key = Item::from([("account_id".to_owned(), AttributeValue::S(account.to_owned()))]);
    ///     Upsert::next("balances", key, sequence)
    /// }
    ///
    /// async fn credited(event: Message<Credited>) -> Result<UpsertNext, HandlerError> {
    ///     let sequence = event.sequence().ok_or_else(|| HandlerError::permanent("the event has no sequence"))?;
    ///     Ok(next(&event.account_id, sequence).add("cents", AttributeValue::N(event.cents.to_string())))
    /// }
    ///
    /// # fn build(database: Database) -> Result<(), BuildError> {
    /// Consumer::new("balances", database)
    ///     .on(credited)
    ///     .on_unhandled(|event| event.sequence.map(|sequence| next(&event.aggregate_id, sequence)))
    ///     .build()?;
    /// # Ok(()) }
    /// ```
    pub fn on_unhandled<F>(mut self, next: F) -> Self
    where
        F: Fn(&Envelope) -> Option<UpsertNext> + Send + Sync + 'static,
    {
        self.inner.processor.unhandled.advance = Some(Box::new(next));
        self
    }

    /// Breaks the consumer on purpose, to show that the demo's audit finds it.
    #[cfg(feature = "fault-injection")]
    pub fn sabotage(mut self, sabotage: crate::fault::Sabotage) -> Self {
        self.inner.processor.committer.sabotage = sabotage;
        self
    }

    /// Builds the consumer.
    ///
    /// # Errors
    /// Returns [`BuildError`] if the consumer could not work.
    pub fn build(mut self) -> Result<Consumer<S>, BuildError> {
        let consumer = self.inner.processor.committer.consumer.clone();
        if let Some(problem) = name_problem(&consumer) {
            return Err(BuildError::InvalidName { name: consumer, problem });
        }
        if let Some(error) = self.duplicate_handler {
            return Err(error);
        }
        if self.inner.processor.handlers.is_empty() {
            return Err(BuildError::NoHandler(consumer));
        }
        if let Some(problem) = self.inner.processor.decoders.problem() {
            return Err(BuildError::Decoder { consumer, problem });
        }
        if let Some(count) = self.inner.processor.max_receive_count {
            let Processor { retry_window, retention, .. } = &self.inner.processor;
            retry_delay::check_receive_count(*retry_window, days(retention.queue), count.get())
                .map_err(|problem| BuildError::RetryWindow { consumer: consumer.clone(), problem })?;
        }
        if self.needs_inbox && self.inner.processor.committer.inbox.is_none() {
            return Err(BuildError::NoInbox(consumer));
        }
        if self.forgets {
            self.inner
                .processor
                .retention
                .check()
                .map_err(|window| BuildError::InboxWindow { consumer: consumer.clone(), window })?;
        }
        #[cfg(feature = "http")]
        if self.needs_provider && self.inner.processor.calls.providers.is_empty() {
            return Err(BuildError::NoProvider(consumer));
        }
        #[cfg(feature = "http")]
        if let Err(problem) = self.inner.processor.calls.finish(self.can_call) {
            return Err(BuildError::Calls { consumer, problem });
        }
        if self.needs_on_unhandled && self.inner.processor.unhandled.advance.is_none() {
            return Err(BuildError::NoOnUnhandled(consumer));
        }
        if self.inner.processor.committer.outbox.is_some() {
            self.inner.processor.decoders.warn_of_uninherited_extensions();
        }
        self.inner.processor.open_tables();
        Ok(Consumer { inner: Arc::new(self.inner), queue: self.queue })
    }
}

/// The name is part of partition keys, in which `#` separates it from the event.
fn name_problem(name: &str) -> Option<&'static str> {
    if name.is_empty() {
        Some("is empty")
    } else if name.contains('#') {
        Some("contains '#', which separates it from the event in stored keys")
    } else if name.len() > 255 {
        Some("is longer than 255 bytes")
    } else if name.chars().any(char::is_control) {
        Some("contains a control character")
    } else {
        None
    }
}
