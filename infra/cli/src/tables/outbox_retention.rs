//! How far back an outbox reaches, as its setting and the rows that were read show it.

use oncebox::dynamodb::Item;
use oncebox::operations::StoredEvent;
use serde::Serialize;

use crate::deployment::connections::Outbox;
use crate::deployment::system::DAY_MILLIS;
use crate::wording::{self, count};

/// The ages of the rows that were read.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub(crate) struct Ages {
    /// When the oldest selected event was written, in epoch milliseconds.
    oldest_written_at: Option<i64>,
    /// The fewest days between the publication of a row and its expiry. A later change of the setting does not move that expiry.
    shortest_lifetime_days: Option<u32>,
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct OutboxRetention {
    outbox: String,
    /// Today's setting.
    keep_days: u32,
    #[serde(flatten)]
    ages: Ages,
}

impl Ages {
    pub(super) fn add(&mut self, row: &Item, event: &StoredEvent, is_selected: bool) {
        // The row of another program can have no time.
        let written_at = Some(event.created_at).filter(|at| is_selected && *at > 0);
        self.oldest_written_at = self.oldest_written_at.into_iter().chain(written_at).min();
        self.shortest_lifetime_days = self.shortest_lifetime_days.into_iter().chain(lifetime_days(row, event)).min();
    }
}

/// Rounds to whole days, because the expiry is in seconds, and the publication in milliseconds.
fn lifetime_days(row: &Item, event: &StoredEvent) -> Option<u32> {
    let expires_at: i64 = row.get("expires_at")?.as_n().ok()?.parse().ok()?;
    let millis = expires_at.checked_mul(1000)?.checked_sub(event.published_at?)?;
    u32::try_from(millis.saturating_add(DAY_MILLIS / 2) / DAY_MILLIS).ok()
}

impl OutboxRetention {
    pub(crate) fn new(outbox: &Outbox, ages: Ages) -> Self {
        Self { outbox: outbox.table.clone(), keep_days: outbox.keep_days, ages }
    }

    /// Returns the age from which an event can be gone.
    pub(crate) fn days(&self) -> u32 {
        self.ages.shortest_lifetime_days.map_or(self.keep_days, |days| days.min(self.keep_days))
    }

    /// Completes "the outbox".
    pub(crate) fn keeps(&self) -> String {
        let [set, seen] = [self.keep_days, self.days()].map(|days| count(days as usize, "day"));
        if self.days() < self.keep_days {
            format!("keeps new events for {set}, but some only for {seen}")
        } else {
            format!("keeps events for {set}")
        }
    }

    pub(crate) fn describe(&self) -> String {
        let oldest = self.ages.oldest_written_at.map(wording::time);
        let oldest = oldest.map(|at| format!(" The oldest selected event was written at {at} UTC."));
        format!("The outbox {} {}.{}", self.outbox, self.keeps(), oldest.unwrap_or_default())
    }
}
