//! Up to which age an event without an inbox row is certainly new.
//!
//! A row expires after the window of the deployment that wrote it, which can be shorter than the present one. No row is
//! left to say so. Every row therefore lives for at least [`DEFAULT_WINDOW_DAYS`], and a consumer trusts a longer window
//! only if it is told since when it has had it.

use std::str::FromStr;
use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::TimeZone;

use super::retention::{DEFAULT_WINDOW_DAYS, days};

/// Says that every deployment after a day has had an inbox window of at least this length. It names the length, so that
/// it stays true if the window is raised again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RaisedWindow {
    pub(crate) days: u16,
    pub(crate) since: Timestamp,
}

impl RaisedWindow {
    pub(crate) const ALWAYS: Self = Self { days: u16::MAX, since: Timestamp::MIN };
}

impl FromStr for RaisedWindow {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let [days, "since", date] = *Vec::from_iter(text.split_whitespace()) else { return None };
            let end_of_day =
                TimeZone::UTC.to_timestamp(date.parse::<Date>().ok()?.tomorrow().ok()?.at(0, 0, 0, 0)).ok()?;
            Some(Self { days: days.parse().ok()?, since: end_of_day })
        };
        parse().ok_or(
            "write the days and the date of the deployment that increased the window, as in \"201 since 2027-01-15\"",
        )
    }
}

/// Returns how long an inbox row is kept with this window.
pub(crate) fn row_lifetime(window: Duration) -> Duration {
    window.max(days(DEFAULT_WINDOW_DAYS))
}

/// Returns for how many days the inbox certainly remembers an event of this time.
pub(crate) fn remembered_days(occurred_at: Timestamp, window: u16, raised: Option<RaisedWindow>) -> u16 {
    let raised = raised.filter(|raised| occurred_at >= raised.since).map_or(0, |raised| raised.days);
    window.min(raised.max(DEFAULT_WINDOW_DAYS))
}

/// Returns why an event may have been applied although it has no inbox row at the time `at`, if that is so.
pub(crate) fn too_old(
    occurred_at: Timestamp,
    at: Timestamp,
    window: u16,
    raised: Option<RaisedWindow>,
) -> Option<String> {
    // If the producer's clock is ahead, the event counts as new.
    let age = Duration::try_from(at.duration_since(occurred_at)).unwrap_or_default();
    let remembered = remembered_days(occurred_at, window, raised);
    if age < days(remembered) {
        return None;
    }
    let problem = format!(
        "the event is {} days old, but the inbox remembers only {remembered} days, so it may have been applied before; \
         save its body, discard it with --final, and check the data before you apply it by hand",
        age.as_secs() / 86_400
    );
    Some(if age < days(window) {
        format!("{problem}; the window of {window} days counts only for events after the date in INBOX_WINDOW_RAISED")
    } else {
        problem
    })
}
