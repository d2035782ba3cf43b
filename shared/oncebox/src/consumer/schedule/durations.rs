//! Whether a record can still start.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use crate::support::sync::lock;

/// The longest time that a record of each event type took in this invocation.
#[derive(Debug, Default)]
pub(in crate::consumer) struct Durations(Mutex<BTreeMap<String, Duration>>);

impl Durations {
    /// Returns whether a record of this type will probably finish in time.
    pub(in crate::consumer) fn fits(&self, event_type: &str, remaining: Duration) -> bool {
        let durations = lock(&self.0);
        !remaining.is_zero() && durations.get(event_type).is_none_or(|longest| remaining >= *longest)
    }

    pub(in crate::consumer) fn add(&self, event_type: &str, duration: Duration) {
        let mut durations = lock(&self.0);
        match durations.get_mut(event_type) {
            Some(longest) => *longest = duration.max(*longest),
            None => drop(durations.insert(event_type.to_owned(), duration)),
        }
    }
}
