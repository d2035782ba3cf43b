//! The kept events that a replay or a comparison is about.

use std::fmt::{self, Display};
use std::str::FromStr;

use clap::Args;
use jiff::Timestamp;
use oncebox::operations::Selection;

use crate::aws::Aws;
use crate::deployment::system::{DAY_MILLIS, KEEP_EVENTS};
use crate::failure::Failure;
use crate::shell::Options;
use crate::tables::outbox_retention::OutboxRetention;
use crate::text::text;
use crate::wording;

/// Selects events in the outbox.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct Events {
    /// Only events of this entity
    #[arg(long, value_name = "TYPE#ID", value_parser = aggregate)]
    pub(crate) aggregate: Option<(String, String)>,
    /// Only this event
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    pub(crate) event: Option<String>,
    /// Only events of this type
    #[arg(long = "type", value_name = "EVENT_TYPE")]
    pub(crate) event_type: Option<String>,
    /// Only events that were written at this time or later; UTC unless it has an offset
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) from: Option<Timestamp>,
    /// Only events that were written before this time
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) until: Option<Timestamp>,
}

impl Events {
    /// Returns the options with which another command selects the same events.
    pub(crate) fn options(&self) -> Options {
        Options::NONE
            .with_each("aggregate", self.aggregate.as_ref().map(|(kind, id)| format!("{kind}#{id}")))
            .with_each("event", &self.event)
            .with_each("type", &self.event_type)
            .with_each("from", self.from)
            .with_each("until", self.until)
    }

    /// If the period reaches back beyond the kept days, returns when these begin, in epoch milliseconds, and the gap.
    /// Older rows stay selected, because DynamoDB takes days to delete them.
    pub(crate) fn expired(&self, aws: &Aws, retention: &OutboxRetention) -> Option<(i64, String)> {
        let kept_from = aws.database.now().as_millisecond() - i64::from(retention.days()) * DAY_MILLIS;
        self.from.or(self.until).filter(|earliest| earliest.as_millisecond() < kept_from)?;
        let gap = format!(
            "the outbox {}, so those before {} UTC can be gone; check that period in your own data",
            retention.keeps(),
            wording::time(kept_from)
        );
        Some((kept_from, gap))
    }
}

/// The events of one type that were written before a time.
#[derive(Debug, Clone)]
pub(crate) struct Skip {
    pub(crate) event_type: String,
    pub(crate) until: Timestamp,
}

impl Skip {
    pub(crate) fn covers(&self, event_type: &str, written_at: i64) -> bool {
        event_type == self.event_type && written_at < self.until.as_millisecond()
    }
}

impl FromStr for Skip {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (event_type, until) = text.rsplit_once('@').ok_or("write it as TYPE@TIME, such as OrderPaid@2026-12-17")?;
        Ok(Self { event_type: event_type.to_owned(), until: time(until)? })
    }
}

impl Display for Skip {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}@{}", self.event_type, self.until)
    }
}

pub(crate) fn aggregate(text: &str) -> Result<(String, String), &'static str> {
    let (kind, id) = text.split_once('#').ok_or("write it as TYPE#ID, such as Order#order-42")?;
    Ok((kind.to_owned(), id.to_owned()))
}

/// Reads a time with an offset, or in UTC as the tool prints it, or a day.
pub(crate) fn time(text: &str) -> Result<Timestamp, &'static str> {
    let text = text.trim().trim_end_matches("UTC").trim_end();
    let time = ["", "Z", "T00:00Z"].iter().find_map(|rest| format!("{text}{rest}").parse().ok());
    time.ok_or("write it as 2026-12-17 or '2026-12-17 03:00:00' in UTC, or as 2026-12-17T04:00:00+01:00")
}

pub(crate) fn selection(events: &Events) -> Selection {
    Selection {
        aggregate: events.aggregate.as_ref().map(|(kind, id)| format!("{kind}#{id}")),
        event_id: events.event.clone(),
        event_type: events.event_type.clone(),
        from: events.from,
        until: events.until,
        only_if: None,
    }
}

/// Returns the failure of a command whose outboxes keep no events.
pub(crate) fn nothing_kept() -> Failure {
    Failure::Failed(text!(
        "the outbox does not keep published events; {KEEP_EVENTS}, and set REPLAY_WINDOW_DAYS on every consumer"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_read_as_the_tool_prints_it() {
        assert_eq!(time(&crate::wording::time(17_075)).unwrap().as_millisecond(), 17_075);
        for text in ["1970-01-02", " 1970-01-02 00:00 UTC", "1970-01-02T00:00:00Z", "1970-01-02T01:00:00+01:00"] {
            assert_eq!(time(text).unwrap().as_second(), 86_400, "{text}");
        }
        assert!(time("06:55").is_err() && time("").is_err());
    }
}
