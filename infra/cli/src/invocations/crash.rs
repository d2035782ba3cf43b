//! Tells the errors of Lambda itself from those that a function's code returns.

use serde::Deserialize;

/// The response of a function that failed.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct FunctionError {
    pub(crate) error_type: String,
    error_message: String,
}

/// How a function has ended before it could answer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Crash {
    TimedOut,
    Exited,
}

impl FunctionError {
    pub(crate) fn crash(&self) -> Option<Crash> {
        if self.error_type == "Sandbox.Timedout" || self.error_message.contains("Task timed out") {
            Some(Crash::TimedOut)
        } else {
            ["Runtime.", "Sandbox."].iter().any(|kind| self.error_type.starts_with(kind)).then_some(Crash::Exited)
        }
    }
}
