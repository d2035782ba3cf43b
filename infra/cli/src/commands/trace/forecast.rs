//! Who will publish a row that is still in the outbox, and when.

use std::time::Duration;

use jiff::Timestamp;
use oncebox::outbox::Destination;
use oncebox::relay::{Order, RELAY_WAIT};

use crate::deployment::system::{Function, Setting, System};
use crate::tables::outbox::Row;
use crate::wording;

const DEFAULT_SWEEP_AFTER: Duration = Duration::from_mins(5);
const EVERY_MINUTE: &str = "the sweeper retries the event every minute";
const NOT_SWEPT: &str = "the sweeper cannot find the event, because its row lacks the attribute pending";

pub(super) enum Forecast {
    NotSwept,
    /// Only the relay knows its order, so the sweeper leaves it alone until this time, in epoch milliseconds.
    WaitsForRelay {
        until: i64,
    },
    /// The sweeper begins at this time, or has begun. `order` is `None` if no FIFO destination lacks the row.
    Swept {
        from: Option<i64>,
        order: Option<Order>,
    },
}

impl Forecast {
    pub(super) fn of(system: &System, row: &Row, now: Timestamp) -> Self {
        let Row { table, event, .. } = row;
        if !row.has_pending && system.keep_days(table) > 0 {
            return Self::NotSwept;
        }
        let routes = system.routes(table);
        let lacks = |to: &Destination| to.is_fifo() && !event.accepted.iter().any(|address| address == to.address());
        let order = routes.destinations(&event.route, &event.event_type).iter().any(lacks).then_some(event.order);

        let sweep_after = sweep_after(system, table);
        let time_at =
            |age: Duration| event.created_at.saturating_add(i64::try_from(age.as_millis()).unwrap_or(i64::MAX));
        let if_ahead = |age| Some(time_at(age)).filter(|time| *time > now.as_millisecond());
        match (order, if_ahead(RELAY_WAIT)) {
            (Some(Order::AwaitsRelay), Some(until)) if !sweep_after.is_zero() => Self::WaitsForRelay { until },
            (None, _) if row.was_tried => Self::Swept { from: None, order },
            _ => Self::Swept { from: if_ahead(sweep_after), order },
        }
    }

    pub(super) fn text(&self) -> String {
        let (from, order) = match self {
            Self::NotSwept => return NOT_SWEPT.to_owned(),
            Self::WaitsForRelay { until } => {
                return format!(
                    "the event waits for the relay, because only the stream has its order; the sweeper sends it to no FIFO \
                     destination until {} UTC",
                    wording::time(*until)
                );
            }
            Self::Swept { from, order } => (from, order),
        };
        let start = from.map(|from| format!(" from {} UTC", wording::time(from))).unwrap_or_default();
        let order = match order {
            None => "",
            Some(Order::ReceivedHead | Order::HeadPosition | Order::RecordPosition) => {
                ", in the order that the relay has stored, and the later events of its entity wait for it"
            }
            Some(Order::AwaitsRelay) => " without waiting for the relay, so only a sequence keeps its order",
            Some(Order::Passed) => "; the relay has passed it, so later events can overtake it",
            Some(Order::Sequence) => ", in the order of the sequences, unless the relay is first",
            Some(Order::Arrival) => ", in the order of the event ids, unless the relay is first",
        };
        format!("{EVERY_MINUTE}{start}{order}")
    }
}

/// Returns the age at which the table's sweeper publishes a row.
fn sweep_after(system: &System, table: &str) -> Duration {
    let may_sweep = |one: &&Function| {
        one.setting(Setting::OutboxTable) == Some(table) && one.mappings.is_empty() && !one.fires_timers()
    };
    let settings = system.functions.iter().filter(may_sweep).filter_map(|one| one.setting(Setting::SweepAfterSeconds));
    settings.filter_map(|seconds| seconds.parse().ok()).min().map_or(DEFAULT_SWEEP_AFTER, Duration::from_secs)
}
