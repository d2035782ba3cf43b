//! Which inbox rows belong to writes that a restore has lost.
//!
//! A span begins at the time of the backup, and ends after the last commit to the replaced tables. A receipt says only
//! roughly when its transaction was committed, so each end of a span needs a rule:
//!
//! * Every commit of a deployment with the span marks its row with the span's end, and the span never loses such a row.
//!   A later row without the mark can have been committed to either set of tables.
//! * Near the beginning, no rule can tell whether the backup has the commit. If the time of the backup is inexact, the span
//!   states by how much, and that widens this edge.
//!
//! An operator decides in both uncertain cases.
//!
//! The span is a setting, so that it changes together with the tables' names. A deployment can still get the span without them.
//! Its marks are then wrong, which only the tool can see, because a function does not know all its tables.

use std::fmt::{self, Display};
use std::str::FromStr;
use std::time::Duration;

use aws_sdk_dynamodb::types::TransactWriteItem;
use jiff::{SignedDuration, Timestamp};

use super::layout::make_plain;
use super::receipt::{LostCommit, Receipt};
use super::row;
use crate::dynamodb::Item;
use crate::dynamodb::store::attributes::{Attributes, number};

const SECOND: i64 = 1_000_000;
/// How much a function's clock can differ from the time of a backup, which DynamoDB keeps to the second.
const CLOCK_ERROR: i64 = 5 * SECOND;
/// How long after the end of its invocation a request can still be committed.
const LATE_REQUEST: i64 = 10 * SECOND;

const FORM: &str = "write the time of the backup and a time after the consumer was paused, as in \
    \"2027-01-15T03:00:00Z/2027-01-15T09:30:00Z\", and separate several spans with commas";
const UNCERTAINTY_FORM: &str = "write by how much the time of the backup can be off, up to 24 hours, as in \
    \"2027-01-15T03:00:00Z+-60s/2027-01-15T09:30:00Z\"";
const MAX_UNCERTAINTY: Duration = Duration::from_hours(24);

/// The spans of time whose writes restores have lost (`RESTORE_SPAN`).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Spans(Vec<Span>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Span {
    from: Timestamp,
    until: Timestamp,
    /// How much earlier or later than `from` the state of an item in the backup can be.
    uncertainty: Duration,
}

/// A commit whose writes the restored tables lack, or may lack.
#[derive(Debug, Clone)]
pub(crate) struct Loss {
    pub(crate) commit: LostCommit,
    pub(crate) receipt: Option<Receipt>,
    pub(crate) is_certain: bool,
    /// What `Message::now` has returned to the handler of the event's first commit.
    pub(crate) first_now: Timestamp,
}

/// When a transaction was committed, compared with the time of a backup.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Side {
    Before,
    Near,
    After,
}

impl Side {
    fn of(at: i64, within: u32, span: &Span) -> Self {
        let error = CLOCK_ERROR + i64::from(whole_seconds(span.uncertainty)) * SECOND;
        let latest = at.saturating_add(i64::from(within) * SECOND + LATE_REQUEST + error);
        match span.from.as_microsecond() {
            backup if latest < backup => Self::Before,
            backup if at.saturating_sub(error) > backup => Self::After,
            _ => Self::Near,
        }
    }
}

impl Spans {
    pub(crate) fn add(&mut self, from: Timestamp, uncertainty: Duration, until: Timestamp) {
        self.0.push(Span { from, until, uncertainty });
        self.0.sort_unstable();
        self.0.dedup();
    }

    /// Returns why these spans cannot be those of restores.
    pub(crate) fn problem(&self) -> Option<&'static str> {
        if self.0.iter().any(|span| span.from >= span.until) {
            return Some("a span must end after it begins; write the time of the backup first");
        }
        let overlap = self.0.iter().zip(self.0.iter().skip(1)).any(|(earlier, later)| later.from < earlier.until);
        overlap.then_some("two spans overlap; keep an earlier restore's span only if it ends before the new backup")
    }

    /// Returns the beginning and the end of the latest span.
    #[must_use]
    pub fn latest(&self) -> Option<(Timestamp, Timestamp)> {
        self.0.last().map(|span| (span.from, span.until))
    }

    /// Returns these spans with a later end of the latest one, which then also loses the rows with its present mark.
    #[must_use]
    pub fn extended_to(&self, end: Timestamp) -> Self {
        let mut spans = self.clone();
        if let Some(latest) = spans.0.last_mut() {
            latest.until = latest.until.max(end);
        }
        spans
    }

    /// Returns each span alone, the earliest first.
    pub fn each(&self) -> impl Iterator<Item = Self> {
        self.0.iter().map(|span| Self(vec![*span]))
    }

    /// Returns the earliest time that each backup can have, and the end of its span.
    pub fn bounds(&self) -> impl Iterator<Item = (Timestamp, Timestamp)> {
        self.0.iter().map(|span| (span.from.checked_sub(span.uncertainty).unwrap_or(Timestamp::MIN), span.until))
    }

    /// Returns by how much the time of the latest backup can be off.
    #[must_use]
    pub fn uncertainty(&self) -> Duration {
        self.0.last().map(|span| span.uncertainty).unwrap_or_default()
    }

    /// Returns the end of the span that may have lost a commit without a row. It was built `at` and sent within `timeout`.
    #[must_use]
    pub fn end_of_loss(&self, at: Timestamp, timeout: Duration) -> Option<Timestamp> {
        let is_in_backup = |span| Side::of(at.as_microsecond(), whole_seconds(timeout), span) == Side::Before;
        self.0.iter().find(|span| at <= span.until && !is_in_backup(span)).map(|span| span.until)
    }

    /// Returns whether a commit is too near a backup to tell if the backup has it. It was built `at` and sent within `timeout`.
    pub(crate) fn is_at_edge(&self, at: Timestamp, timeout: Duration) -> bool {
        self.0.iter().any(|span| Side::of(at.as_microsecond(), whole_seconds(timeout), span) == Side::Near)
    }

    /// Returns what this deployment stores in `oncebox_restore`.
    pub(crate) fn mark(&self) -> Option<i64> {
        self.latest().map(|(_, until)| until.as_millisecond())
    }

    /// Adds the [`mark`](Self::mark) to the row that an action writes.
    pub(crate) fn marked(&self, mut action: TransactWriteItem) -> TransactWriteItem {
        if let Some((put, mark)) = action.put.as_mut().zip(self.mark()) {
            put.item.insert(row::RESTORE.to_owned(), number(mark));
        }
        action
    }

    /// Returns whether a deployment with the latest span has written the row.
    pub(crate) fn has_marked(&self, row: &Item) -> bool {
        row.number(row::RESTORE) >= self.mark()
    }

    /// Returns `None` if the tables have all that the row's transaction wrote. A row without a receipt has only the
    /// start of its invocation, which took at most `timeout`.
    pub(crate) fn loss(&self, row: &Item, timeout: Duration) -> Option<Loss> {
        self.covering(row, timeout).filter(|loss| !loss.receipt.as_ref().is_some_and(Receipt::has_nothing_to_lose))
    }

    /// Returns what [`loss`](Self::loss) would return if the row's transaction had written to the restored tables.
    pub(crate) fn covering(&self, row: &Item, timeout: Duration) -> Option<Loss> {
        // A row that names the first copy applies nothing, also if it has no receipt.
        let latest = self.mark().filter(|_| !row.contains_key(row::FIRST_KEY))?;
        let mut row = row.clone();
        make_plain(&mut row);
        let receipt = Receipt::read(&row);
        let (at, within) = match &receipt {
            Some(receipt) => (receipt.at, receipt.within),
            None => (row.number::<i64>(row::PROCESSED_AT)?.saturating_mul(1000), whole_seconds(timeout)),
        };
        let mark: Option<i64> = row.number(row::RESTORE);
        self.0.iter().find_map(|span| {
            let (until, is_later) = (span.until.as_millisecond(), at > span.until.as_microsecond());
            if mark >= Some(until) || (is_later && until < latest) {
                return None;
            }
            // The backup can be that of tables which an earlier restore has replaced, and have an earlier commit.
            let earlier = receipt.iter().flat_map(|receipt| &receipt.earlier);
            let earlier = earlier.filter(|commit| span.from.as_millisecond() < commit.until);
            let side = earlier.map(|one| self.side_of_lost(one, span)).fold(Side::of(at, within, span), Ord::min);
            (side != Side::Before).then(|| Loss {
                commit: LostCommit { at, within, until },
                receipt: receipt.clone(),
                is_certain: side == Side::After && !is_later,
                first_now: first_now(&row, receipt.as_ref()),
            })
        })
    }

    /// Returns whether the backup of `span` has a commit that was redone in other tables.
    ///
    /// The backup's own tables can lack it too, if an earlier span has lost it and that redo was not finished.
    fn side_of_lost(&self, commit: &LostCommit, span: &Span) -> Side {
        let LostCommit { at, within, .. } = *commit;
        let earlier = self.0.iter().filter(|earlier| earlier.until <= span.from && at < earlier.until.as_microsecond());
        let side_in = |earlier: &Span| {
            let can_be_later = at.saturating_add(i64::from(within) * SECOND) > earlier.until.as_microsecond();
            Side::of(at, within, earlier).min(if can_be_later { Side::Near } else { Side::After })
        };
        earlier.map(side_in).fold(Side::of(at, within, span), Ord::max)
    }
}

/// Earlier releases store the time to the millisecond, and their redo replaces it. The first commit is then the nearest one.
fn first_now(row: &Item, receipt: Option<&Receipt>) -> Timestamp {
    let exact = || Timestamp::from_nanosecond(receipt?.now?.into()).ok();
    let first_commit = || Timestamp::from_microsecond(receipt?.earlier.first()?.at).ok();
    let processed_at = || Timestamp::from_millisecond(row.number(row::PROCESSED_AT)?).ok();
    exact().or_else(first_commit).or_else(processed_at).unwrap_or_default()
}

/// Rounds up.
pub(crate) fn whole_seconds(time: Duration) -> u32 {
    u32::try_from(time.as_millis().div_ceil(1000)).unwrap_or(u32::MAX)
}

/// Writes the value of `RESTORE_SPAN`.
impl Display for Spans {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |Span { from, until, uncertainty }: &Span| match whole_seconds(*uncertainty) {
            0 => format!("{from}/{until}"),
            seconds => format!("{from}+-{seconds}s/{until}"),
        };
        out.write_str(&Vec::from_iter(self.0.iter().map(text)).join(","))
    }
}

impl FromStr for Spans {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut spans = Self::default();
        let text = text.replace("+/-", "±").replace("+-", "±");
        for span in text.split([',', ';', '\n']).filter(|span| !span.trim().is_empty()) {
            let ends = ["/", "..", " until ", " to "].into_iter().find_map(|between| span.split_once(between));
            let (from, until) = ends.ok_or(FORM)?;
            let (from, off_by) = from.split_once('±').unwrap_or((from, "0"));
            let off_by = uncertainty(off_by).ok_or(UNCERTAINTY_FORM)?;
            spans.add(time(from).ok_or(FORM)?, off_by, time(until).ok_or(FORM)?);
        }
        spans.problem().map_or(Ok(spans), Err)
    }
}

/// Reads a time with an offset, or one in UTC. A day alone is too vague for a backup.
fn time(text: &str) -> Option<Timestamp> {
    let text = text.trim().trim_end_matches("UTC").trim_end();
    text.parse().or_else(|_| format!("{text}Z").parse()).ok()
}

/// Reads a duration such as `1m`, or a number of seconds.
fn uncertainty(text: &str) -> Option<Duration> {
    let with_unit = || Duration::try_from(text.trim().parse::<SignedDuration>().ok()?).ok();
    text.trim().parse().ok().map(Duration::from_secs).or_else(with_unit).filter(|time| *time <= MAX_UNCERTAINTY)
}
