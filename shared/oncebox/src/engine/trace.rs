//! The tracing span of a record, and what is measured while it is processed.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use jiff::Timestamp;
use tokio::time::Instant;
use tracing::Span;

use crate::dynamodb::Database;
use crate::effect::Gap;
use crate::effect::error::HandlerError;
use crate::event::{Envelope, TraceContext};
use crate::telemetry::SPANS;
use crate::time::Deadline;

#[derive(Debug)]
pub(crate) struct RecordTrace {
    /// A child of the producer's span. Emitted events carry it.
    pub(crate) context: TraceContext,
    pub(crate) span: Span,
    occurred_at: Option<Timestamp>,
    handler_micros: AtomicU64,
    commit_micros: AtomicU64,
    call_repeated: AtomicBool,
    call_abandoned: AtomicBool,
    circuit_open: AtomicBool,
    /// Epoch milliseconds before which the message must not be retried.
    retry_at: AtomicI64,
    /// Set if the event waits for earlier ones.
    pub(crate) gap: OnceLock<Gap>,
    /// The delay of [`HandlerError::retry_after`].
    pub(crate) asked_delay: OnceLock<Duration>,
}

/// The measured times of a record, in microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sample {
    pub(crate) handler: u64,
    pub(crate) commit: u64,
    /// The time since the event occurred.
    pub(crate) age: Option<u64>,
    /// Whether an HTTP call was sent again although the first one may have been carried out.
    pub(crate) call_repeated: bool,
    /// Whether the handler has abandoned a call that may have been carried out.
    pub(crate) call_abandoned: bool,
    /// Whether the circuit breaker held the call back.
    pub(crate) circuit_open: bool,
}

/// Adds the time until it is dropped, even if a panic or the deadline stops the work.
pub(crate) struct Stopwatch<'a> {
    total: &'a AtomicU64,
    start: Instant,
}

impl RecordTrace {
    pub(crate) fn start(
        consumer: &str,
        database: &Database,
        event: Option<&Envelope>,
        message_id: Option<&str>,
        receive_count: u32,
    ) -> Self {
        let producer = event.and_then(|event| TraceContext::parse(event.cause.traceparent.as_deref()?));
        let context = TraceContext::new_span(producer.as_ref(), database.new_id());
        // OpenTelemetry chooses the ids after the span exists.
        let known = cfg!(not(feature = "opentelemetry")).then_some(&context);
        let span = tracing::info_span!(
            target: SPANS,
            "record",
            consumer,
            // Only a message that is no event needs it.
            message_id = message_id.filter(|_| event.is_none()),
            event_id = event.map(|event| event.id.as_str()),
            event_type = event.map(|event| event.event_type.as_str()),
            aggregate_id = event.map(|event| event.aggregate_id.as_str()),
            receive_count,
            trace_id = known.map(TraceContext::trace_id),
            span_id = known.map(TraceContext::span_id),
            otel.kind = tracing::field::Empty,
        );
        #[cfg(feature = "opentelemetry")]
        let context = TraceContext::connect(&span, producer.as_ref()).unwrap_or(context);
        if known.is_none() {
            span.record("trace_id", context.trace_id()).record("span_id", context.span_id());
        }
        Self {
            context,
            span,
            occurred_at: event.and_then(Envelope::age_counts_from),
            handler_micros: AtomicU64::new(0),
            commit_micros: AtomicU64::new(0),
            call_repeated: AtomicBool::new(false),
            call_abandoned: AtomicBool::new(false),
            circuit_open: AtomicBool::new(false),
            retry_at: AtomicI64::new(i64::MIN),
            asked_delay: OnceLock::new(),
            gap: OnceLock::new(),
        }
    }

    pub(crate) fn time_handler(&self) -> Stopwatch<'_> {
        Stopwatch { total: &self.handler_micros, start: Instant::now() }
    }

    pub(crate) fn time_commit(&self) -> Stopwatch<'_> {
        Stopwatch { total: &self.commit_micros, start: Instant::now() }
    }

    pub(crate) fn retry_at(&self, time: Timestamp) {
        self.retry_at.fetch_max(time.as_millisecond(), Ordering::Relaxed);
    }

    /// Takes the delay of [`HandlerError::retry_after`].
    pub(crate) fn note_error(&self, error: &HandlerError, now: Timestamp) {
        error.cause.delay().into_iter().for_each(|delay| self.note_delay(delay, now));
    }

    /// Takes the delay that the user's code has asked for.
    pub(crate) fn note_delay(&self, delay: Duration, now: Timestamp) {
        self.asked_delay.get_or_init(|| delay);
        self.retry_at(Deadline::after(now, delay).instant());
    }

    pub(crate) fn call_abandoned(&self) {
        self.call_abandoned.store(true, Ordering::Relaxed);
    }

    pub(crate) fn call_repeated(&self) {
        self.call_repeated.store(true, Ordering::Relaxed);
    }

    pub(crate) fn circuit_open(&self) {
        self.circuit_open.store(true, Ordering::Relaxed);
    }

    /// Returns how long a retry must wait at least.
    pub(crate) fn min_retry_delay(&self, now: Timestamp) -> Duration {
        let millis = self.retry_at.load(Ordering::Relaxed).saturating_sub(now.as_millisecond());
        Duration::from_millis(u64::try_from(millis).unwrap_or_default())
    }

    pub(crate) fn sample(&self, now: Timestamp) -> Sample {
        let age = self.occurred_at.and_then(|time| Duration::try_from(now.duration_since(time)).ok());
        Sample {
            handler: self.handler_micros.load(Ordering::Relaxed),
            commit: self.commit_micros.load(Ordering::Relaxed),
            age: age.map(micros),
            call_repeated: self.call_repeated.load(Ordering::Relaxed),
            call_abandoned: self.call_abandoned.load(Ordering::Relaxed),
            circuit_open: self.circuit_open.load(Ordering::Relaxed),
        }
    }
}

impl Drop for Stopwatch<'_> {
    fn drop(&mut self) {
        self.total.fetch_add(micros(self.start.elapsed()), Ordering::Relaxed);
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
