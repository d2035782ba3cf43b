//! A handler of any Lambda event, with an outbox.

use std::any::type_name;
use std::sync::Arc;

use futures::FutureExt;
use lambda_runtime::Diagnostic;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::function::{Invoke, function};
use super::{Env, Function};
use crate::dynamodb::Database;
use crate::dynamodb::guard::Run;
use crate::event::shape::{self, Mismatch};
use crate::outbox::Outbox;
use crate::telemetry::redacted_message;
use crate::{Error, lambda};

#[derive(derive_more::Debug)]
#[debug("Producer")]
struct Producer {
    database: Database,
    invoke: Invoke,
}

function!(Producer, |this| this.run(), super::Wired::Producer(this.invoke));

impl Producer {
    fn new(database: Database, invoke: Invoke) -> Self {
        let function = database.clone();
        let invoke: Invoke = Arc::new(move |event| {
            let (database, response) = (function.clone(), invoke(event));
            Box::pin(async move {
                let request = Run::of_invocation();
                let _invocation = database.invocations.begin(&request);
                database.reporting(request.enter(response)).await
            })
        });
        Self { database, invoke }
    }

    async fn run(self) -> Result<(), Error> {
        lambda::run(&self.database, |event, _| (self.invoke)(event.get()).map(|result| result.map_err(failed))).await
    }
}

pub(super) fn failed(error: Error) -> Diagnostic {
    Diagnostic { error_type: "Oncebox.ProducerFailed".to_owned(), error_message: redacted_message(&*error) }
}

impl Env {
    /// Returns a producer that calls `handler` with each Lambda event, the [`Outbox`] and `state`.
    ///
    /// Lambda and callers retry an invocation, so each commit needs a [key](crate::inbox::IdempotentRequest::once), or must be
    /// [safe to repeat](crate::outbox::Transaction::safe_to_repeat).
    ///
    /// It needs `OUTBOX_TABLE`, `ROUTES` and `EVENT_SOURCE`, and for keys `INBOX_TABLE`. An error fails the invocation, with the message of [`redacted_message`].
    ///
    /// # Examples
    /// ```no_run
    /// use oncebox::prelude::*;
    ///
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct OrderPlaced { order_id: String }
    /// # oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);
    /// async fn place(order: OrderPlaced, outbox: Outbox, orders: Table) -> Result<(), Error> {
    ///     // The insert fails if the id is taken, so a retry writes nothing.
    ///     outbox.commit(Transaction::new().apply(orders.insert(&order)).emit(order).safe_to_repeat()).await?;
    ///     Ok(())
    /// }
    ///
    /// oncebox::run(|env| env.producer(env.table("ORDERS_TABLE", ["order_id"]), place))
    /// ```
    pub fn producer<S, H, E, Fut, R, X>(&self, state: S, handler: H) -> impl Function + use<S, H, E, Fut, R, X>
    where
        S: Clone + Send + Sync + 'static,
        H: Fn(E, Outbox, S) -> Fut + Send + Sync + 'static,
        E: DeserializeOwned,
        Fut: Future<Output = Result<R, X>> + Send + 'static,
        R: Serialize,
        X: Into<Error>,
    {
        let outbox = self.outbox();
        let invoke: Invoke = Arc::new(move |event| {
            let response = shape::read(event).map(|event| handler(event, outbox.clone(), state.clone()));
            Box::pin(async move {
                let response = response.map_err(|Mismatch { error, cause }| {
                    let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
                    format!("the Lambda event does not fit {}: {}{cause}", type_name::<E>(), without_payload(&error))
                })?;
                Ok(serde_json::to_value(response.await.map_err(Into::into)?)?)
            })
        });
        Producer::new(self.database(), invoke)
    }
}

/// The name of a missing field comes from the code, but any other message can quote the event.
fn without_payload(error: &serde_json::Error) -> String {
    Some(error.to_string()).filter(|text| text.starts_with("missing field")).unwrap_or_else(|| redacted_message(error))
}
