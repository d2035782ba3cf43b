//! The connection to the Lambda runtime, which consumers, relay and sweeper share.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::Once;
use std::time::Duration;

use futures::FutureExt;
use lambda_runtime::{Context, Diagnostic, LambdaEvent, service_fn};
use serde_json::value::RawValue;

use crate::dynamodb::Database;
use crate::dynamodb::store::place::note_function;
use crate::telemetry::IN_INVOCATION;
use crate::time::Deadline;

/// The deadline of an invocation whose context has none, as with `cargo lambda watch`.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// An invocation that failed, so that Lambda retries the whole batch, while what was committed stays committed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InvocationError {
    /// The event is not a batch of this function's source.
    #[error("the event is not a batch, because it has no valid list \"Records\": {0}")]
    NotABatch(String),
    /// The records come from another service than the function needs.
    #[error("the records come from {found}, but this function needs {needed}; change its event source")]
    WrongSource {
        /// The records' `eventSource`, such as `aws:sns`.
        found: String,
        /// The source that the function needs.
        needed: &'static str,
    },
    /// Failed records have no id, so they cannot be reported one by one.
    #[error(
        "{records} of {of} records failed or have no id to report them by, so the whole batch is retried; check the \
        event source"
    )]
    Unidentified {
        /// The number of these records.
        records: usize,
        /// The size of the batch.
        of: usize,
    },
    /// The invocation panicked outside of a handler. The message is left out, because it can quote an event.
    #[error("the invocation panicked; the log has the location")]
    Panicked,
}

/// The error types are stable, because alarms and dashboards use them.
impl From<InvocationError> for Diagnostic {
    fn from(error: InvocationError) -> Self {
        let error_type = match &error {
            InvocationError::NotABatch(_) | InvocationError::WrongSource { .. } => "Oncebox.NotABatch",
            InvocationError::Unidentified { .. } => "Oncebox.UnidentifiedRecords",
            InvocationError::Panicked => "Oncebox.Panic",
        };
        Self { error_type: error_type.to_owned(), error_message: error.to_string() }
    }
}

/// Handles invocations until the runtime stops.
pub(crate) async fn run<F, Fut, T, E>(database: &Database, handle: F) -> Result<(), lambda_runtime::Error>
where
    F: Fn(Box<RawValue>, Deadline) -> Fut,
    Fut: Future<Output = Result<T, E>>,
    T: serde::Serialize,
    E: Into<Diagnostic>,
{
    let handle = &handle;
    start();
    lambda_runtime::run(service_fn(move |event: LambdaEvent<Box<RawValue>>| async move {
        note_function(&event.context.invoked_function_arn);
        let result = invoke(handle(event.payload, deadline(&event.context, database))).await?;
        result.map_err(Into::<Diagnostic>::into)
    }))
    .await
}

/// Runs `handle` for every invocation, with the text of its event. The runtime would first read all of its JSON once more.
#[cfg(any(all(feature = "aws", feature = "consumer"), feature = "relay"))]
pub(crate) async fn run_on_text<Fut, T>(handle: impl Fn(String, Context) -> Fut) -> Result<(), lambda_runtime::Error>
where
    Fut: Future<Output = Result<T, InvocationError>>,
    T: serde::Serialize,
{
    use futures::TryFutureExt;
    use lambda_runtime::tower::util::MapRequestLayer;
    use lambda_runtime::{LambdaInvocation, Runtime, layers};

    // The runtime has one invocation at a time.
    let text = &std::cell::Cell::new(String::new());
    let take_text = MapRequestLayer::new(|mut invocation: LambdaInvocation| {
        // The runtime reports any other event as invalid.
        if let Ok(event) = str::from_utf8(&invocation.body) {
            text.set(event.to_owned());
            invocation.body = "null".into();
        }
        invocation
    });
    // The runtime logs an error before it converts it, and only the converted one has the stable type.
    let service = service_fn(|event: LambdaEvent<()>| handle(text.take(), event.context).err_into::<Diagnostic>());
    Runtime::new(service).layer(take_text).layer(layers::TracingLayer::new()).run().await
}

/// Prepares the process for its first invocation.
pub(crate) fn start() {
    static STARTED: Once = Once::new();
    if cfg!(panic = "abort") {
        STARTED.call_once(report_abort);
    }
}

fn report_abort() {
    const REMEDY: &str = "this function was built with panic=abort, so one panic fails the whole batch; set \
        panic = \"unwind\" under [profile.release] in the workspace's Cargo.toml, because cargo-lambda aborts by default";
    if tracing::event_enabled!(tracing::Level::WARN) {
        tracing::warn!("{REMEDY}");
    } else {
        eprintln!("{REMEDY}");
    }
}

pub(crate) fn deadline(context: &Context, database: &Database) -> Deadline {
    Deadline::from_context_millis(context.deadline, database.now(), DEFAULT_TIMEOUT)
}

/// Does the work of one invocation, and turns a panic into an error.
pub(crate) async fn invoke<T>(work: impl Future<Output = T>) -> Result<T, InvocationError> {
    AssertUnwindSafe(IN_INVOCATION.scope((), work)).catch_unwind().await.map_err(|panic| {
        drop_panic(panic);
        InvocationError::Panicked
    })
}

/// Frees the message of a caught panic. Any other payload is leaked, because dropping it could panic again.
pub(crate) fn drop_panic(payload: Box<dyn Any + Send>) {
    if !payload.is::<String>() && !payload.is::<&str>() {
        std::mem::forget(payload);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_message_of_a_panic_is_not_reported() {
        let panicked = invoke(async {
            if std::hint::black_box(true) {
                panic!("SECRET");
            }
        });
        let error = Diagnostic::from(panicked.await.unwrap_err());
        assert_eq!((error.error_type.as_str(), error.error_message.contains("SECRET")), ("Oncebox.Panic", false));
        assert_eq!(invoke(async { 7 }).await.unwrap(), 7);
    }
}
