use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use jiff::Timestamp;
use oncebox::dynamodb::{Database, Store};
use oncebox::time::{Clock, Deadline, IdGenerator};
use tokio::runtime::Handle;
use tokio::time::Instant;
use uuid::Uuid;

/// 2027-01-15T08:00:00Z.
const START: Timestamp = Timestamp::constant(1_800_000_000, 0);

/// Creates a database on `store` with a [`PausedClock`] and [`CountedIds`].
///
/// Clone it for everything in the test, because a second database would generate the same ids again.
///
/// # Examples
/// ```
/// use oncebox::outbox::Outbox;
/// use oncebox_testing::{MemoryStore, database};
///
/// let store = MemoryStore::new();
/// let outbox = Outbox::new(database(store.clone()), "outbox", "/test");
/// # drop(outbox);
/// assert!(store.items("outbox").is_empty());
/// ```
#[doc(hidden)]
pub fn database(store: impl Store) -> Database {
    Database::new(store).with_time(PausedClock::start(), CountedIds::default())
}

/// A clock that starts at 2027-01-15T08:00:00Z and follows tokio's time. In a paused runtime, it moves only when
/// something sleeps.
///
/// # Examples
/// ```
/// use std::time::Duration;
///
/// use oncebox::time::Clock;
/// use oncebox_testing::PausedClock;
///
/// # tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?.block_on(async {
/// let clock = PausedClock::start();
/// tokio::time::sleep(Duration::from_secs(5)).await;
/// assert_eq!(clock.now().to_string(), "2027-01-15T08:00:05Z");
/// # });
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Debug, Clone)]
#[doc(hidden)]
pub struct PausedClock {
    started: Instant,
    /// The runtime whose time this is, stored so that the clock can also be read outside of it.
    runtime: Arc<Mutex<Option<Handle>>>,
}

impl PausedClock {
    /// Starts a clock in the current runtime.
    #[must_use]
    pub fn start() -> Self {
        Self { started: Instant::now(), runtime: Arc::new(Mutex::new(Handle::try_current().ok())) }
    }

    /// Returns the deadline `millis` from now.
    #[must_use]
    pub fn deadline_in(&self, millis: u64) -> Deadline {
        Deadline::after(self.now(), Duration::from_millis(millis))
    }

    /// Makes this clock and its clones forget a runtime that has ended.
    pub(crate) fn leave_runtime(&self) {
        self.runtime.lock().unwrap_or_else(PoisonError::into_inner).take();
    }
}

impl Clock for PausedClock {
    fn now(&self) -> Timestamp {
        let runtime = self.runtime.lock().unwrap_or_else(PoisonError::into_inner);
        let _inside = runtime.as_ref().map(Handle::enter);
        // A test reads its clock many times for each request, and `checked_add` is slow without optimisation.
        let elapsed = self.started.elapsed();
        let seconds = START.as_second().saturating_add_unsigned(elapsed.as_secs());
        Timestamp::new(seconds, elapsed.subsec_nanos().cast_signed()).unwrap_or(Timestamp::MAX)
    }
}

/// Generates ids from a counter that clones share, so that they are the same in every run.
#[derive(Debug, Clone, Default)]
#[doc(hidden)]
pub struct CountedIds(Arc<AtomicU64>);

impl IdGenerator for CountedIds {
    fn generate(&self, now: Timestamp) -> Uuid {
        let number = self.0.fetch_add(1, Ordering::SeqCst) + 1;
        let [a, b, c, d, e, f, g, h] = number.to_be_bytes();
        let millis = u64::try_from(now.as_millisecond()).unwrap_or_default();
        uuid::Builder::from_unix_timestamp_millis(millis, &[0, 0, a, b, c, d, e, f, g, h]).into_uuid()
    }
}
