use std::sync::Arc;
use std::time::Duration;

use super::firing::DEFAULT_LOOK_AHEAD;
use super::{Publisher, Relay, Sweeper};
use crate::config::Reader;
use crate::dynamodb::Database;
use crate::outbox::{Format, Routes};

/// The settings of a relay and its sweeper, read from environment variables.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Config {
    /// `AWS_LAMBDA_FUNCTION_NAME`, which Lambda sets: the name in metrics and in quarantine.
    pub name: Option<String>,
    /// `OUTBOX_TABLE`.
    pub outbox_table: String,
    /// `QUARANTINE_TABLE`.
    pub quarantine_table: String,
    /// `ROUTES`: a JSON object of lists of destinations.
    pub routes: Routes,
    /// `OUTBOX_KEEP_DAYS`, default 0: how long published rows are kept.
    pub keep_days: u16,
    /// `SWEEP_AFTER_SECONDS`, default 300: the age at which the sweeper publishes a row. 0 is only for a sweeper without a relay.
    pub sweep_after: Duration,
    /// `AWS_REGION`, which Lambda sets. The sweeper leaves rows of other Regions to the sweepers there.
    pub region: Option<String>,
    /// `OUTBOX_FORMAT`, which must be 10 for the function that fires timers. Relay and sweeper read every format.
    pub format: Format,
    /// `TIMERS_TABLE` if `SWEEP` is `timers`, and `TIMERS_LOOK_AHEAD_SECONDS`.
    timers: Option<(String, Duration)>,
}

impl Config {
    /// Reads the settings. With `SWEEP=timers`, the sweeper [fires the timers](Sweeper::fire_timers) of `TIMERS_TABLE`, and
    /// needs no `QUARANTINE_TABLE`. It then needs `ROUTES` only to keep the order of events that have a FIFO destination.
    #[must_use]
    pub fn read(reader: &mut Reader) -> Self {
        let timers = read_timers(reader);
        let publishes = timers.is_none();
        Self {
            name: reader.optional("AWS_LAMBDA_FUNCTION_NAME"),
            outbox_table: reader.string("OUTBOX_TABLE"),
            quarantine_table: if publishes { reader.string("QUARANTINE_TABLE") } else { String::new() },
            routes: if publishes { reader.parse("ROUTES") } else { reader.optional("ROUTES") }.unwrap_or_default(),
            keep_days: reader.parse_or("OUTBOX_KEEP_DAYS", 0),
            sweep_after: Duration::from_secs(reader.parse_or("SWEEP_AFTER_SECONDS", 300)),
            region: reader.optional("AWS_REGION"),
            format: Format::read(reader),
            timers,
        }
    }

    /// Checks `OUTBOX_FORMAT`, if the sweeper needs it.
    #[cfg(feature = "aws")]
    pub(crate) fn check_format(&self) -> Result<(), crate::outbox::FormatTooOld> {
        self.timers.as_ref().map_or(Ok(()), |_| self.format.check("fires timers"))
    }

    /// Returns the relay.
    #[must_use]
    pub fn relay(self, database: Database, publisher: Arc<dyn Publisher>) -> Relay {
        let relay = Relay::new(database, publisher, self.outbox_table, self.routes)
            .quarantine(self.quarantine_table)
            .keep_published(self.keep_days);
        if let Some(name) = self.name { relay.name(name) } else { relay }
    }

    /// Returns the sweeper.
    #[must_use]
    pub fn sweeper(self, database: Database, publisher: Arc<dyn Publisher>) -> Sweeper {
        let mut sweeper = Sweeper::new(database, publisher, self.outbox_table, self.routes)
            .quarantine(self.quarantine_table)
            .keep_published(self.keep_days)
            .sweep_after(self.sweep_after)
            .format(self.format);
        if let Some(name) = self.name {
            sweeper = sweeper.name(name);
        }
        if let Some((table, look_ahead)) = self.timers {
            sweeper = sweeper.fire_timers(table).look_ahead(look_ahead);
        }
        if let Some(region) = self.region { sweeper.region(region) } else { sweeper }
    }
}

fn read_timers(reader: &mut Reader) -> Option<(String, Duration)> {
    let sweep: String = reader.optional("SWEEP")?;
    if !sweep.eq_ignore_ascii_case("timers") {
        if !sweep.eq_ignore_ascii_case("outbox") {
            reader.report("SWEEP", "must be outbox or timers");
        }
        return None;
    }
    let look_ahead = reader.parse_or("TIMERS_LOOK_AHEAD_SECONDS", DEFAULT_LOOK_AHEAD.as_secs());
    Some((reader.string("TIMERS_TABLE"), Duration::from_secs(look_ahead)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_age_or_route_is_an_error_and_not_the_default() {
        let read = |sweep_after: &'static str, routes: &'static str| {
            let mut reader = Reader::new(move |name| match name {
                "OUTBOX_TABLE" | "QUARANTINE_TABLE" => Some(name.to_lowercase()),
                "ROUTES" => Some(routes.to_owned()),
                "SWEEP_AFTER_SECONDS" => Some(sweep_after.to_owned()),
                "AWS_LAMBDA_FUNCTION_NAME" => Some("sweeper".to_owned()),
                _ => None,
            });
            let config = Config::read(&mut reader);
            reader.finish(config).map_err(|error| error.to_string())
        };
        let routes = r#"{"Order": ["arn:aws:sns:eu-central-1:000000000000:orders"]}"#;
        let config = read("", routes).unwrap();
        assert_eq!((config.sweep_after.as_secs(), config.keep_days, &*config.outbox_table), (300, 0, "outbox_table"));
        assert_eq!(config.name.as_deref(), Some("sweeper"));
        assert_eq!(read("0", routes).unwrap().sweep_after, Duration::ZERO);
        assert!(read("5m", routes).unwrap_err().contains("SWEEP_AFTER_SECONDS is invalid"));
        assert!(
            read("", r#"{"Order": []}"#).unwrap_err().contains("ROUTES is invalid: route \"Order\" has no destination")
        );
    }
}
