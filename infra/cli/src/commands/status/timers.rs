//! How many timers wait, and whether they are late.

use std::time::Duration;

use oncebox::operations::Timers;
use serde::Serialize;

use super::concern::Concern;
use crate::aws::Aws;
use crate::failure::Failure;
use crate::shell::{Options, Suggest};
use crate::tables::entity::text;
use crate::tables::reader::Reader;
use crate::tables::timers::{MAX_DELAY, USUAL_DELAY};
use crate::wording::{self, at_least, count};

/// Timers that are counted. Millions can wait in a healthy system, and the page asks every few seconds.
const MAX_TIMERS: usize = 1000;
/// The state of a table whose timers do not fire.
pub(crate) const LATE_TIMERS: &str = "late timers";

#[derive(Debug, Default, Serialize)]
pub(crate) struct Figures {
    pub(crate) table: String,
    pub(crate) waiting: usize,
    /// Those that should have fired by now.
    pub(crate) late: usize,
    /// Whether the table has more timers than were counted.
    pub(crate) has_more: bool,
    /// When the first timer is due, in epoch milliseconds, how long ago that was, and its entity.
    pub(crate) next_due_at: Option<i64>,
    pub(crate) late_seconds: u64,
    pub(crate) next_aggregate: Option<String>,
}

pub(super) async fn read(aws: &Aws, table: &str) -> Result<Figures, Failure> {
    let unread = || Failure::of(format!("read the timers in {table}"));
    let (mut timers, mut reader) = (Vec::new(), Reader::scan(aws, table).index(Some("due")).max_rows(MAX_TIMERS));
    while let Some(rows) = reader.next().await.map_err(unread())? {
        timers.extend(rows.iter().map(|row| {
            let due_at = row.get("due_at").and_then(|value| value.as_n().ok()?.parse().ok());
            (due_at.unwrap_or(0_i64), text(row, "pk").to_owned())
        }));
    }
    let mut next = timers.iter().min().cloned();
    if !reader.is_complete() {
        let page = Timers::new(aws.database.clone(), table).list(None, 1).await.map_err(unread())?;
        next = page.timers.into_iter().map(|timer| (timer.due_at, timer.aggregate)).chain(next).min();
    }
    let delay = |due_at: i64| wording::age(due_at.max(0), aws.database.now());
    let (next_due_at, next_aggregate) = next.unzip();
    let longest = next_due_at.map(delay).unwrap_or_default();
    let late = timers.iter().filter(|(due_at, _)| delay(*due_at) > USUAL_DELAY).count();
    Ok(Figures {
        table: table.to_owned(),
        waiting: timers.len(),
        late: late.max(usize::from(longest > USUAL_DELAY)),
        has_more: !reader.is_complete(),
        next_due_at,
        late_seconds: longest.as_secs(),
        next_aggregate,
    })
}

impl Figures {
    /// Formats a number of timers, which is a lower bound if not all were counted.
    pub(crate) fn count(&self, timers: usize) -> String {
        format!("{}{}", at_least(self.has_more), count(timers, "timer"))
    }

    pub(super) fn concern(&self, scope: &Options) -> Option<Concern> {
        let (aggregate, delay) = (self.next_aggregate.as_ref()?, Duration::from_secs(self.late_seconds));
        (self.late > 0).then(|| Concern {
            needs_person: delay > MAX_DELAY,
            parts: vec![self.table.clone()],
            state: LATE_TIMERS,
            finding: format!("{} late, that of {aggregate} by {}", self.count(self.late), wording::duration(delay))
                .into(),
            event_id: None,
            next: vec![Suggest::ListTimers.within(scope).which("shows the late timers")],
        })
    }
}
