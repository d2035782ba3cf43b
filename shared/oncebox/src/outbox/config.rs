use super::{Destination, Format, Outbox, Routes};
use crate::config::Reader;
use crate::dynamodb::Database;
use crate::inbox::InboxTable;
use crate::inbox::spans::Spans;

/// The settings of a producer, read from environment variables.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Config {
    /// `OUTBOX_TABLE`.
    pub table: String,
    /// `EVENT_SOURCE`: the CloudEvents `source` of the events, such as `/shop/order-api`.
    pub source: String,
    /// `ROUTES`, as for the relay, so that an event that it could not publish fails the commit.
    pub routes: Routes,
    /// `OUTBOX_FORMAT`, which must be 10 for timers and FIFO destinations.
    pub format: Format,
    /// `PUBLISH_DIRECTLY`, default `off`: whether the producer publishes its events itself, right after the commit.
    pub publish_directly: bool,
    /// `OUTBOX_KEEP_DAYS`, default 0, as for the relay: how long published rows are kept.
    pub keep_days: u16,
    /// `INBOX_TABLE`, which only idempotent transactions need.
    inbox: Option<InboxTable>,
    /// `TIMERS_TABLE`, which only timers need.
    timers: Option<String>,
    /// `RESTORE_SPAN`.
    restore_spans: Spans,
}

impl Config {
    /// Reads the settings. If `INBOX_TABLE` is set, the outbox can commit [idempotent](super::Transaction::idempotent)
    /// transactions. If `TIMERS_TABLE` is set, it can [schedule](super::Transaction::schedule) events.
    #[must_use]
    pub fn read(reader: &mut Reader) -> Self {
        Self::read_with_source(reader, None)
    }

    /// Reads the settings, of which `EVENT_SOURCE` is optional if there is a `default_source`.
    pub(crate) fn read_with_source(reader: &mut Reader, default_source: Option<&str>) -> Self {
        let config = Self {
            table: reader.string("OUTBOX_TABLE"),
            source: match default_source {
                Some(source) => reader.parse_or("EVENT_SOURCE", source.to_owned()),
                None => reader.string("EVENT_SOURCE"),
            },
            routes: reader.parse("ROUTES").unwrap_or_default(),
            format: Format::read(reader),
            publish_directly: reader.switch("PUBLISH_DIRECTLY", false),
            keep_days: reader.parse_or("OUTBOX_KEEP_DAYS", 0),
            inbox: reader.is_set("INBOX_TABLE").then(|| InboxTable::read(reader)),
            timers: reader.optional("TIMERS_TABLE"),
            restore_spans: reader.optional("RESTORE_SPAN").unwrap_or_default(),
        };
        if config.publish_directly && !reader.has_problem("ROUTES") && config.routes.all().all(Destination::is_fifo) {
            reader.report(
                "PUBLISH_DIRECTLY",
                "is on, but ROUTES has only FIFO destinations, to which the relay publishes",
            );
        }
        config
    }

    /// Checks `OUTBOX_FORMAT`, if these settings need it.
    #[cfg(all(feature = "aws", any(feature = "consumer", feature = "relay")))]
    pub(crate) fn check_format(&self) -> Result<(), super::FormatTooOld> {
        let timers = self.timers.as_ref().map(|_| "has an outbox and TIMERS_TABLE");
        let fifo = self.routes.all().any(Destination::is_fifo).then_some("has a FIFO destination in ROUTES");
        timers.or(fifo).map_or(Ok(()), |what| self.format.check(what))
    }

    /// Returns the outbox.
    #[must_use]
    pub fn outbox(&self, database: Database) -> Outbox {
        if self.publish_directly {
            tracing::warn!(
                "PUBLISH_DIRECTLY is on, but this function leaves its events to the relay; to publish them itself, it must \
                 use outbox::Config::outbox_with_publisher"
            );
        }
        self.new_outbox(database)
    }

    pub(crate) fn new_outbox(&self, database: Database) -> Outbox {
        let mut outbox = Outbox::new(database, self.table.as_str(), self.source.as_str())
            .routes(self.routes.clone())
            .format(self.format);
        outbox.timers = self.timers.as_deref().map(Into::into);
        outbox.restore_spans = self.restore_spans.clone();
        match self.inbox.clone() {
            Some(inbox) => outbox.inbox_in(inbox),
            None => outbox,
        }
    }
}
