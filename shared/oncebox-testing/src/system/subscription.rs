use std::time::Duration;

/// The queue of a consumer in a [`System`](super::System), and the events that it receives from the topic.
///
/// [`Subscription::all`] is the default of the templates. For a consumer with a filter, an array of event types converts to
/// [`Subscription::to`]. A test fails if a committed event misses its handler because of that list.
#[derive(Debug, Clone)]
#[must_use = "pass the subscription to System::consumer"]
pub struct Subscription {
    /// `None` receives every type.
    event_types: Option<Vec<String>>,
    pub(super) delay: Duration,
    pub(super) is_fifo: bool,
}

impl Subscription {
    /// Receives the events of these types. The test fails for a type that nobody publishes or handles, unless the consumer ignores it.
    pub fn to<'a>(event_types: impl IntoIterator<Item = &'a str>) -> Self {
        Self { event_types: Some(event_types.into_iter().map(str::to_owned).collect()), ..Self::all() }
    }

    /// Receives every event.
    pub fn all() -> Self {
        Self { event_types: None, delay: Duration::ZERO, is_fifo: false }
    }

    /// Receives only what the test [sends](super::Run::send) to the queue, such as webhooks.
    pub fn none() -> Self {
        Self::to([])
    }

    /// Delays every message, as the queue's `DelaySeconds` does.
    pub fn delay(self, delay: Duration) -> Self {
        Self { delay, ..self }
    }

    /// Makes the queue a FIFO queue, which keeps the order of each aggregate's events.
    pub fn fifo(self) -> Self {
        Self { is_fifo: true, ..self }
    }

    pub(super) fn listed_types(&self) -> &[String] {
        self.event_types.as_deref().unwrap_or_default()
    }

    pub(super) fn accepts(&self, event_type: &str) -> bool {
        self.event_types.as_ref().is_none_or(|types| types.iter().any(|accepted| accepted == event_type))
    }
}

impl<const N: usize> From<[&str; N]> for Subscription {
    fn from(event_types: [&str; N]) -> Self {
        Self::to(event_types)
    }
}
