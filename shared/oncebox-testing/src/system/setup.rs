//! What every run of a system starts with.

use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use oncebox::consumer::{Consumer, InvocationError, RecordResult};
use oncebox::time::Deadline;

use super::subscription::Subscription;
use crate::kit::Kit;

#[derive(Debug)]
pub(super) struct Setup {
    /// Each run starts with a copy of its tables and settings.
    pub(super) given: Kit,
    pub(super) consumers: Vec<Rc<Deployment>>,
    pub(super) timeout: Duration,
}

/// A consumer function with its queue.
pub(super) struct Deployment {
    pub(super) start: Start,
    pub(super) subscription: Subscription,
}

pub(super) type Start = Box<dyn Fn(&Kit) -> Result<Rc<dyn Process>, String>>;

/// Returns what starts a process of the consumer that `build` creates.
pub(super) fn starter<S: Clone + Send + Sync + 'static, E: fmt::Display>(
    build: impl Fn(&Kit) -> Result<Consumer<S>, E> + 'static,
) -> Start {
    Box::new(move |kit| Ok(Rc::new(kit.providers.building(|| build(kit)).map_err(|error| error.to_string())?)))
}

/// A running [`Consumer`], whatever its state is.
pub(super) trait Process {
    fn name(&self) -> &str;

    fn handles(&self, event_type: &str) -> bool;

    fn lacks_handler(&self, event_type: &str) -> bool;

    fn types_of_outboxes(&self) -> Vec<&'static str>;

    fn process<'a>(&'a self, event: &'a str, deadline: Deadline) -> LocalBoxFuture<'a, BatchResult>;
}

pub(super) type BatchResult = Result<Vec<RecordResult>, InvocationError>;

impl<S: Clone + Send + Sync + 'static> Process for Consumer<S> {
    fn name(&self) -> &str {
        Consumer::name(self)
    }

    fn handles(&self, event_type: &str) -> bool {
        Consumer::handles(self, event_type)
    }

    fn lacks_handler(&self, event_type: &str) -> bool {
        Consumer::lacks_handler(self, event_type)
    }

    fn types_of_outboxes(&self) -> Vec<&'static str> {
        Consumer::types_of_outboxes(self)
    }

    fn process<'a>(&'a self, event: &'a str, deadline: Deadline) -> LocalBoxFuture<'a, BatchResult> {
        Box::pin(Consumer::process(self, event, deadline))
    }
}

impl fmt::Debug for Deployment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.subscription.fmt(f)
    }
}
