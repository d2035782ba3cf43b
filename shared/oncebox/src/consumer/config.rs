use std::num::NonZeroU32;
use std::str::FromStr;
use std::time::Duration;

use crate::config::Reader;
use crate::inbox::spans::Spans;
use crate::inbox::{InboxTable, RaisedWindow, Retention};

/// How long a failing message is retried unless the settings or the builder say otherwise.
pub const DEFAULT_RETRY_HOURS: u16 = 48;

/// The settings of a consumer function, read from environment variables.
///
/// # Examples
/// ```
/// use oncebox::config::Reader;
/// use oncebox::consumer::Config;
///
/// let mut reader = Reader::new(|name| match name {
///     "INBOX_TABLE" | "QUARANTINE_TABLE" => Some("x".to_owned()),
///     "MAX_RECEIVE_COUNT" => Some("0".to_owned()),
///     _ => None,
/// });
/// let config = Config::read(&mut reader);
/// assert!(reader.finish(config).is_err_and(|error| error.to_string().contains("MAX_RECEIVE_COUNT")));
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Config {
    /// `INBOX_TABLE`. A consumer whose handlers return only single writes does not need it.
    pub inbox_table: Option<String>,
    /// Has the attribute names that [`InboxTable::read`] reads.
    inbox_attributes: InboxTable,
    /// `QUARANTINE_TABLE`.
    pub quarantine_table: String,
    /// `TIMERS_TABLE`, in which the consumer checks that the timer of an event was not cancelled.
    pub(super) timers_table: Option<String>,
    /// `MAX_RECEIVE_COUNT`, if it is set, as in the queue's redrive policy.
    pub max_receive_count: Option<NonZeroU32>,
    /// See [`Retention`] for its settings.
    pub retention: Retention,
    /// `INBOX_WINDOW_RAISED`.
    pub(super) raised_window: Option<RaisedWindow>,
    /// `RESTORE_SPAN`.
    pub(super) restore_spans: Option<Spans>,
    /// `RETRY_HOURS`, default 48: how long a failing message is retried before it is quarantined.
    pub retry_window: Duration,
    /// `CIRCUIT_BREAKER`, if it is set.
    pub(super) circuit_breaker: Option<bool>,
    /// The time between two calls that follows from `CALLS_PER_SECOND`.
    pub(super) call_interval: Option<Duration>,
}

impl Config {
    /// Reads the settings of a consumer with an inbox table.
    #[must_use]
    pub fn read(reader: &mut Reader) -> Self {
        let inbox = InboxTable::read(reader);
        Self::read_rest(reader, Some(inbox))
    }

    /// Reads the settings, of which only `QUARANTINE_TABLE` is required. The handlers decide whether an inbox is missing.
    pub(crate) fn read_what_is_set(reader: &mut Reader) -> Self {
        let inbox = reader.is_set("INBOX_TABLE").then(|| InboxTable::read(reader));
        Self::read_rest(reader, inbox)
    }

    pub(super) fn inbox(&self) -> Option<InboxTable> {
        self.inbox_table.as_deref().map(|name| self.inbox_attributes.with_name(name))
    }

    /// Reads the settings of a consumer without an inbox table.
    #[must_use]
    pub fn without_inbox(reader: &mut Reader) -> Self {
        Self::read_rest(reader, None)
    }

    fn read_rest(reader: &mut Reader, inbox: Option<InboxTable>) -> Self {
        Self {
            inbox_table: inbox.as_ref().map(|inbox| inbox.name().to_owned()),
            inbox_attributes: inbox.unwrap_or_else(|| InboxTable::new("")),
            quarantine_table: reader.string("QUARANTINE_TABLE"),
            timers_table: reader.optional("TIMERS_TABLE"),
            max_receive_count: reader.optional("MAX_RECEIVE_COUNT"),
            retention: Retention::read(reader),
            circuit_breaker: reader.optional("CIRCUIT_BREAKER"),
            call_interval: reader.optional("CALLS_PER_SECOND").map(|CallInterval(interval)| interval),
            retry_window: Duration::from_secs(3600 * u64::from(reader.parse_or("RETRY_HOURS", DEFAULT_RETRY_HOURS))),
            raised_window: reader.optional("INBOX_WINDOW_RAISED"),
            restore_spans: reader.optional("RESTORE_SPAN"),
        }
    }
}

/// The time between two calls, which is written as calls per second.
pub(super) struct CallInterval(pub(super) Duration);

impl CallInterval {
    /// With a lower rate, most invocations could make no call, and would only use up the receives of their messages.
    const LOWEST_RATE: f64 = 0.1;

    pub(super) fn of_rate(rate: f64) -> Result<Self, &'static str> {
        if rate.is_finite() && rate >= Self::LOWEST_RATE {
            Ok(Self(Duration::from_secs_f64(rate.recip())))
        } else {
            Err("use a number from 0.1, such as 0.5 or 20, without a unit")
        }
    }
}

impl FromStr for CallInterval {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::of_rate(text.parse().unwrap_or(f64::NAN))
    }
}
