use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;

use super::apply::Processor;
use super::draft::{DEFAULT_RETRY_WINDOW, Draft};
use super::handler::sealed::IntoWork;
use super::handler::{ErrorAdapter, TryHandler, TypedHandler};
use super::{BuildError, Config, Consumer, Handler, Queue};
use crate::decode::Decoder;
use crate::dynamodb::Database;
use crate::effect::UpsertNext;
use crate::event::{Envelope, Event};
use crate::inbox::{InboxTable, Retention};
use crate::outbox::Outbox;
use crate::quarantine::table::Quarantine;
use crate::support::mistakes::Mistake;

/// Adds handlers and options to a consumer. `Env::consumer` returns it, and your wiring function returns it as it is.
///
/// Most consumers need only [`on`](Self::on) and [`ignore`](Self::ignore). `Env` has already applied the settings, so the
/// methods that name tables, and [`build`](Self::build), are for a `main` with its own runtime.
#[derive(derive_more::Debug)]
#[debug("Builder({:?})", draft.inner.processor.committer.consumer)]
#[must_use]
pub struct Builder<S = ()> {
    draft: Draft,
    state: Arc<S>,
}

impl Consumer {
    /// Starts to build a consumer without settings, for a `main` with its own runtime. Otherwise, use `Env::consumer`.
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
        Builder { draft: Draft::new(name.into(), database), state: Arc::new(state) }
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
    // If `on` accepted every error type, the compiler could not infer that of `|_| async { Ok(Effects::new()) }`.
    pub fn try_on<E: Event, M: 'static>(self, handler: impl TryHandler<E, S, M>) -> Self {
        self.on_type_version(E::TYPE, E::SCHEMA_VERSION, handler)
    }

    /// Adds the handler for the event type with this name, whose data `E` needs only `Deserialize`. It can return any
    /// error, as with [`try_on`](Self::try_on).
    // The name comes from no trait, so that `E` can be a type of another crate, or have several names.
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
        self.draft.needs_inbox |= <H::Output as IntoWork>::NEEDS_INBOX;
        self.draft.forgets |= <H::Output as IntoWork>::FORGETS;
        self.draft.needs_on_unhandled |= <H::Output as IntoWork>::NEEDS_ON_UNHANDLED;
        self.draft.needs_provider |= <H::Output as IntoWork>::NEEDS_PROVIDER;
        self.draft.can_call |= <H::Output as IntoWork>::CAN_CALL;
        let handler = TypedHandler::<E, S, M, H>::new(handler, Arc::clone(&self.state));
        self.draft.add_handler(event_type, version, Box::new(handler));
        self
    }

    /// Adds a [decoder](crate::decode) for messages that are not CloudEvents.
    ///
    /// Decoders with a condition are tried first. Apart from that, they are tried in the order of these calls.
    pub fn decode(mut self, decoder: impl Into<Decoder>) -> Self {
        let decoder: Decoder = decoder.into();
        self.draft.early_mistakes.extend(self.draft.stop_of(|| decoder.report_contradiction()));
        self.draft.inner.processor.decoders.0.push(decoder);
        self
    }

    /// Applies the settings of a consumer function. Call it before the other setters: it replaces the tables, the
    /// retention, the retry window and the receive count, and the consumer does not start if one had another value.
    pub fn config(mut self, config: &Config) -> Self {
        let report = |setter| {
            Mistake::SettingIgnored.report(format_args!(
                "the environment variables replace the value of .{setter}(…); to keep it, call .{setter}(…) after .config(…)"
            ));
        };
        self.draft.early_mistakes.extend(self.draft.stop_of(|| self.replaced_by(config).for_each(report)));
        let mut builder = self
            .quarantine(config.quarantine_table.as_str())
            .retention(config.retention)
            .retry_window(config.retry_window);
        match config.inbox() {
            Some(table) => builder = builder.inbox_in(table),
            None => builder.draft.inner.processor.committer.inbox = None,
        }
        if let Some(table) = &config.timers_table {
            builder = builder.timers(table.as_str());
        }
        builder.draft.inner.processor.max_receive_count = config.max_receive_count;
        #[cfg(feature = "http")]
        builder.draft.inner.processor.calls.configure(config);
        builder.draft.inner.processor.raised_window =
            config.raised_window.or(builder.draft.inner.processor.raised_window);
        if let Some(spans) = &config.restore_spans {
            builder.draft.inner.processor.committer.restore_spans = spans.clone();
        }
        builder
    }

    /// Returns the setters whose values `config` changes. Keeping them would change what deployed programs do.
    fn replaced_by(&self, config: &Config) -> impl Iterator<Item = &'static str> {
        let Processor { committer, quarantine, retention, retry_window, max_receive_count, .. } =
            &self.draft.inner.processor;
        let setters = [
            (
                "inbox",
                committer.inbox.as_ref().is_some_and(|inbox| Some(inbox.name()) != config.inbox_table.as_deref()),
            ),
            ("quarantine", quarantine.as_ref().is_some_and(|quarantine| *quarantine.table != config.quarantine_table)),
            ("retention", ![Retention::default(), config.retention].contains(retention)),
            ("retry_window", ![DEFAULT_RETRY_WINDOW, config.retry_window].contains(retry_window)),
            ("max_receive_count", ![None, config.max_receive_count].contains(max_receive_count)),
        ];
        setters.into_iter().filter_map(|(setter, is_replaced)| is_replaced.then_some(setter))
    }

    /// Uses no inbox table, even if the settings name one. The handlers can then return only single writes, under the
    /// preconditions of [`remember_in_items_only`](Self::remember_in_items_only).
    pub fn without_inbox(mut self) -> Self {
        self.draft.inner.processor.committer.inbox = None;
        self.draft.is_without_inbox = true;
        self
    }

    /// Sets the inbox table.
    pub fn inbox(self, table: impl Into<String>) -> Self {
        self.inbox_in(InboxTable::new(table.into()))
    }

    /// Sets an inbox table that has its own key and TTL names, such as the table of your data. If the
    /// [environment variables](Self::config) name the same table, the attribute names of both apply.
    pub fn inbox_in(mut self, table: InboxTable) -> Self {
        let inbox = &mut self.draft.inner.processor.committer.inbox;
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
    ///   change either, remove this call and wait for the inbox window. You may switch only between `Upsert::if_newer` and
    ///   `Upsert::next`, because they recognise each other's record of applied events.
    /// * Other code only updates the item. It does not replace or delete it, or remove the attributes that record its events.
    /// * No copy of an event loses or changes its `subject` or `aggregatetype`.
    /// * If a consumer that returns `Change` has an inbox window below the default, you never increase that window.
    ///
    /// The function's role must allow `UpdateItem` or `PutItem` outside of a transaction. A `Change` is quarantined when
    /// its item has grown to 200 KB, which takes about 12,000 events within the inbox window.
    ///
    /// Without inbox rows, the consumer and the CLI also know less:
    /// * A `Change` skips a different event with the same source, id and aggregate as a duplicate, instead of
    ///   quarantining it.
    /// * The event of a timer is applied even if the timer was cancelled after it had fired.
    /// * If the handler rejects a copy of an applied event, the copy is quarantined.
    /// * A duplicate counts as `Applied` if the response to its write is lost. Its effect still happens once.
    /// * `oncebox trace` cannot show when an event was applied. It can only ask the consumer whether it was, which
    ///   needs a kept event and `dynamodb:GetItem` on your table.
    /// * `oncebox status` can show an error for 17 minutes after its event was applied.
    /// * `oncebox quarantine discard --final` is rejected, because it relies on the inbox row.
    /// * After a restore, the consumer gets every kept event that its items lack.
    ///
    /// Without inbox rows, the redo after a restore has these limits:
    /// * The events run with the present time, in the order in which they occurred. Their values are not compared.
    /// * A `Change` emits its events again, with their first ids. If it comes from the queue, it also changes its
    ///   timers again.
    /// * An item that other code deletes or replaces forgets its events, so each `oncebox replay --restore` applies
    ///   them again.
    /// * Without any inbox, only the item of a `Change` can remember `--done`. That item must exist, and the handler
    ///   must not fail.
    ///
    /// # Turn inbox rows off or on
    /// Turn inbox rows off in steps, so that the consumer still recognises duplicates:
    ///
    /// 1. Deploy a handler that returns a single-item effect, still with inbox rows.
    /// 2. When you no longer need to roll back to the old handler, add `remember_in_items_only()`.
    /// 3. One inbox window later, replace it with `without_inbox()`, which also saves one read of the inbox per event.
    ///
    /// To turn them on again, deploy the unchanged handler in a consumer that writes inbox rows. One inbox window later,
    /// the handler may return another kind of effect.
    pub fn remember_in_items_only(mut self) -> Self {
        self.draft.inner.processor.committer.items_only = true;
        self
    }

    /// Sets the quarantine table, without which messages that cannot succeed are retried and end in the dead-letter
    /// queue.
    pub fn quarantine(mut self, table: impl Into<Arc<str>>) -> Self {
        self.draft.inner.processor.quarantine =
            Some(Quarantine::new(self.draft.inner.processor.committer.database.clone(), table));
        self
    }

    /// Sets the outbox, which handlers need to emit events.
    pub fn outbox(mut self, outbox: Outbox) -> Self {
        self.draft.inner.processor.committer.outbox = Some(outbox);
        self
    }

    /// Sets the timers table (default: that of the [outbox](Self::outbox)). Without one, the consumer also applies the event of a
    /// timer that was cancelled after it had fired.
    ///
    /// If you call [`Consumer::handle`] from a runtime of your own, pass the table's ARN. The consumer otherwise does not know its
    /// account, and cannot tell its table from one with the same name in another account.
    pub fn timers(mut self, table: impl Into<Arc<str>>) -> Self {
        self.draft.inner.processor.committer.timers = Some(table.into());
        self
    }

    /// Adds a provider, which handlers need to return an [`HttpCall`](crate::http::HttpCall). If there are several, all
    /// but one need a [name](crate::http::Provider::named).
    #[cfg(feature = "http")]
    pub fn http(mut self, provider: crate::http::Provider) -> Self {
        self.draft.inner.processor.calls.add(provider);
        self
    }

    /// Sets the table of pending calls (string key `pk`, no TTL), which handlers need to return a
    /// [`ClientCall`](crate::call::ClientCall). An HTTP provider names it too.
    #[cfg(feature = "http")]
    pub fn pending_calls(mut self, table: impl Into<Arc<str>>) -> Self {
        self.draft.inner.processor.calls.table = Some(table.into());
        self
    }

    /// Turns the circuit breakers on or off (default: on). Each process has one for each provider.
    ///
    /// A breaker opens after 3 to 24 failed calls in a row. It needs more of them if the provider has recently failed
    /// only a share of its calls. Events are then retried without a request until a single probe gets an answer.
    #[cfg(feature = "http")]
    pub fn circuit_breaker(mut self, is_on: bool) -> Self {
        self.draft.inner.processor.calls.gates.is_breaker_off = !is_on;
        self
    }

    /// Limits the calls that **one process** starts in a second, for each provider (default: no limit, at least 0.1).
    /// Divide the provider's limit by the number of instances that the function can have. All providers get the same rate.
    ///
    /// A call waits for its turn. If the invocation has too little time for that, its message is delivered again.
    #[cfg(feature = "http")]
    pub fn calls_per_second(mut self, rate: f64) -> Self {
        self.draft.inner.processor.calls.limit_rate(rate);
        self
    }

    /// Sets the client of the queue, for tests and other runtimes. [`serve`](super::serve) uses SQS.
    pub fn queue(mut self, queue: Arc<dyn Queue>) -> Self {
        self.draft.queue = Some(queue);
        self
    }

    /// Sets how long a failing message is retried before it is quarantined. Default 48 hours.
    pub fn retry_window(mut self, window: Duration) -> Self {
        self.draft.inner.processor.retry_window = window;
        self
    }

    /// Sets the `maxReceiveCount` of the queue's redrive policy. [`build`](Self::build) fails if it does not fit the
    /// retry window: with too few deliveries, messages move to the dead-letter queue too early.
    pub fn max_receive_count(mut self, count: NonZeroU32) -> Self {
        self.draft.inner.processor.max_receive_count = Some(count);
        self
    }

    /// Sets how long messages and inbox keys are kept; [`build`](Self::build) fails if the inbox window is too short.
    pub fn retention(mut self, retention: Retention) -> Self {
        self.draft.inner.processor.retention = retention;
        self.draft.inner.processor.committer.inbox_window = retention.inbox_window();
        self
    }

    /// States that every deployment of this consumer from `since` on has had an inbox window of at least `days`
    /// (`INBOX_WINDOW_RAISED`).
    ///
    /// Without this, an event that is older than 90 days and has no inbox row is quarantined even if the window is longer,
    /// because a deployment with a shorter window may have applied it.
    pub fn inbox_window_raised(mut self, days: u16, since: jiff::Timestamp) -> Self {
        self.draft.inner.processor.raised_window = Some(crate::inbox::RaisedWindow { days, since });
        self
    }

    /// States that the handlers' tables are a backup from the time `from`, and that the last commit to the tables which it
    /// replaces was before `until` (`RESTORE_SPAN`). Call it once for each restore.
    ///
    /// The consumer then redoes the writes of the events that it committed in between, but emits nothing and changes no
    /// timer. It repeats a call only with its first key. The inbox must not be restored.
    pub fn restore_span(self, from: jiff::Timestamp, until: jiff::Timestamp) -> Self {
        self.inexact_restore_span(from, Duration::ZERO, until)
    }

    /// States a [restore](Self::restore_span) whose backup can be `uncertainty` earlier or later than `from`. For an on-demand
    /// backup, that is one minute. The events that were committed in this time wait for an operator.
    pub fn inexact_restore_span(
        mut self,
        from: jiff::Timestamp,
        uncertainty: Duration,
        until: jiff::Timestamp,
    ) -> Self {
        self.draft.inner.processor.committer.restore_spans.add(from, uncertainty, until);
        self
    }

    /// Sets how many records are processed at the same time (default: 64).
    ///
    /// With quick requests, more gain little, because the CPU is the limit. With slow requests and large batches, 128 is
    /// faster. But each record in progress needs its own connection, which costs time after a cold start.
    pub fn concurrency(mut self, records: usize) -> Self {
        self.draft.inner.concurrency = records.max(1);
        self
    }

    /// Logs and acknowledges every event whose type has no handler. Such an event is lost if its type is misspelt, or if you
    /// have rolled back the version that handles it, so prefer [`ignore`](Self::ignore).
    pub fn acknowledge_unhandled(mut self) -> Self {
        self.draft.inner.processor.unhandled.ignored = None;
        self
    }

    /// Acknowledges events of these types, and retries every other type that has no handler, as it does by default.
    pub fn ignore<'a>(mut self, event_types: impl IntoIterator<Item = &'a str>) -> Self {
        let ignored = self.draft.inner.processor.unhandled.ignored.get_or_insert_default();
        ignored.extend(event_types.into_iter().map(str::to_owned));
        self
    }

    /// Sets the item, if any, that an event without a handler advances. Handlers that return [`UpsertNext`] need this.
    /// Without [`acknowledge_unhandled`](Self::acknowledge_unhandled), it applies to the [ignored](Self::ignore) types.
    ///
    /// The item records the types that it has skipped. If you add a handler later, a replay of a skipped event is
    /// quarantined, because it can no longer be applied in order.
    ///
    /// # Examples
    /// ```no_run
    /// use aws_sdk_dynamodb::types::AttributeValue;
    /// use oncebox::dynamodb::Item;
    /// use oncebox::effect::{Upsert, UpsertNext};
    /// use oncebox::prelude::*;
    ///
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Credited { account_id: String, cents: u64 }
    /// # oncebox::event!(Credited = "Credited", aggregate "Account", id account_id);
    /// fn next(table: &Table, account: &str, sequence: u64) -> UpsertNext {
    ///     let key = Item::from([("account_id".to_owned(), AttributeValue::S(account.to_owned()))]);
    ///     Upsert::next(table.name(), key, sequence)
    /// }
    ///
    /// async fn credited(event: Message<Credited>, table: Table) -> Result<UpsertNext, HandlerError> {
    ///     let sequence = event.sequence().ok_or_else(|| HandlerError::permanent("the event has no sequence"))?;
    ///     Ok(next(&table, &event.account_id, sequence).add("cents", AttributeValue::N(event.cents.to_string())))
    /// }
    ///
    /// pub fn balances(env: &Env) -> impl Function {
    ///     let table = env.table("BALANCES_TABLE", ["account_id"]);
    ///     env.consumer("balances", table.clone()).on(credited).ignore(["Renamed", "OrderPlaced"]).on_unhandled(move |event| {
    ///         // An order can have the id of an account, but has its own sequences.
    ///         let sequence = event.sequence.filter(|_| event.aggregate_type == Credited::AGGREGATE_TYPE)?;
    ///         Some(next(&table, &event.aggregate_id, sequence))
    ///     })
    /// }
    /// ```
    pub fn on_unhandled<F>(mut self, next: F) -> Self
    where
        F: Fn(&Envelope) -> Option<UpsertNext> + Send + Sync + 'static,
    {
        self.draft.inner.processor.unhandled.advance = Some(Box::new(next));
        self
    }

    /// Breaks the consumer on purpose, to show that the demo's audit finds it.
    #[cfg(feature = "fault-injection")]
    pub fn sabotage(mut self, sabotage: crate::support::fault::Sabotage) -> Self {
        self.draft.inner.processor.committer.sabotage = sabotage;
        self
    }

    /// Builds the consumer.
    ///
    /// # Errors
    /// Returns [`BuildError`] if the consumer could not work.
    pub fn build(mut self) -> Result<Consumer<S>, BuildError> {
        self.draft.check()?;
        Ok(self.draft.finish())
    }

    pub(crate) fn into_draft(self) -> Draft {
        self.draft
    }
}

impl Builder {
    /// Returns the same builder with a state. It must not have a handler yet.
    pub(crate) fn with_state<S>(self, state: S) -> Builder<S> {
        Builder { draft: self.draft, state: Arc::new(state) }
    }
}
