//! Tells a timer that repeats from an endless loop.
//!
//! An event counts in `hops` how many handlers in a row have caused it, and the consumer ends a chain that is too long. A timer
//! that repeats is a chain too. After an outage, it runs as fast as a loop, but its due times advance, so it will catch up.
//!
//! | The timer | Its hops |
//! |---|---|
//! | advances, and waits | 0 |
//! | advances, and is overdue | those of the chain's last overdue timer, so that due times which go back and forth still add up |
//! | does not advance | one more than its cause |

use jiff::{SignedDuration, Timestamp};

use crate::event::{Cause, Emit, Envelope};
use crate::outbox::Due;

/// How much later than the previous one a due time must be.
const MIN_ADVANCE: SignedDuration = SignedDuration::from_secs(1);
/// The same for a timer without a delay, whose time advances only because its cause was slow.
const MIN_PAUSE: SignedDuration = SignedDuration::from_mins(1);

/// The extension with due time and hops of the chain's last overdue timer. Emitted events inherit it, because the next timer
/// can be set by the handler of one of them.
const LAST_OVERDUE: &str = "timerchain";

/// Returns the event of a timer that the handler of `handled` sets, with its hops and what it inherits.
pub(crate) fn continue_chain(event: Emit, due: Due, handled: &Envelope, cause: &Cause, now: Timestamp) -> Emit {
    let inherit = |hops| event.inherit(cause, &handled.extensions, hops);
    let one_more = handled.hops.saturating_add(1);
    let occurred_at = handled.occurred_at().ok().flatten().map_or(now, |time| time.min(now));
    let time = match due.time(now) {
        Ok(Some(time)) => time,
        Ok(None) if now.duration_since(occurred_at) < MIN_PAUSE => return inherit(one_more),
        // The commit reports an invalid time.
        Ok(None) | Err(_) => return inherit(0),
    };
    let (previous, previous_hops) = last_overdue(handled).unwrap_or((occurred_at, handled.hops));
    let advances = time.duration_since(previous) >= MIN_ADVANCE;
    if time > now {
        return inherit(if advances { 0 } else { one_more }).without_extension(LAST_OVERDUE);
    }
    let hops = if advances { previous_hops.min(handled.hops) } else { one_more };
    inherit(hops).extension(LAST_OVERDUE, format!("{time} {hops}"))
}

fn last_overdue(event: &Envelope) -> Option<(Timestamp, u64)> {
    let (time, hops) = event.extensions.get(LAST_OVERDUE)?.split_once(' ')?;
    Some((time.parse().ok()?, hops.parse().ok()?))
}
