//! Lets a task that a Lambda function has spawned commit for its request.
//!
//! Such a task has no current run. But a function serves one invocation at a time, so the task belongs to that one.

use std::sync::{Arc, Mutex};

use super::Run;
use crate::support::sync::lock;

/// The runs of the requests that a function is serving.
#[derive(Debug, Default, Clone)]
pub(crate) struct Invocations(Arc<Mutex<Vec<Run>>>);

/// Counts a request as being served, until it ends or is cancelled.
pub(crate) struct Invocation(Invocations, Run);

impl Invocations {
    pub(crate) fn begin(&self, request: &Run) -> Invocation {
        lock(&self.0).push(request.clone());
        Invocation(self.clone(), request.clone())
    }

    /// Returns the request to which a commit belongs, or a new one if it has none.
    pub(crate) fn before_commit(&self) -> Run {
        let only = || if let [request] = lock(&self.0).as_slice() { Some(request.clone()) } else { None };
        Run::current().or_else(only).filter(Run::is_of_request).unwrap_or_else(Run::of_request)
    }
}

impl Drop for Invocation {
    fn drop(&mut self) {
        let Self(Invocations(requests), own) = self;
        lock(requests).retain(|request| !Arc::ptr_eq(&request.0, &own.0));
    }
}
