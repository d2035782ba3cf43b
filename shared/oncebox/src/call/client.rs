//! A call through any async client.

use std::any::TypeId;
use std::time::Duration;

use futures::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::error::CallError;
use super::pending::PendingCall;
use super::plan::{CallResult, CallSender, Idempotency, MAX_RESPONSE, OnUnknown, Plan, Target};
use super::request::Request;
use super::response::Response;
use super::sdk_requests::SentRequests;
use crate::dynamodb::guard::Run;
use crate::effect::error::HandlerError;
use crate::effect::{Effects, Reads};
use crate::engine::Verdict;
use crate::event::inspect;

/// Stored in place of the header of the idempotency key, which only the client knows.
const KEY_HEADER: &str = "(set by the client)";

/// Takes the stored input and the idempotency key.
type ClientFunction = Box<dyn FnOnce(Vec<u8>, String) -> BoxFuture<'static, Result<Response, CallError>> + Send>;

/// A call through your own client as the effect of an event. The consumer makes it after the handler has returned it,
/// and needs [`pending_calls`](crate::consumer::Builder::pending_calls) for that.
///
/// `provider` names the service for operators. A pending call is continued only under the same name.
///
/// # Examples
/// ```
/// use oncebox::call::{ClientCall, OnUnknown};
///
/// fn print_letter(config: &aws_config::SdkConfig, queue: String, text: String) -> ClientCall {
///     ClientCall::aws("printer", config, OnUnknown::Quarantine, |config| async move {
///         let request = aws_sdk_sqs::Client::new(&config).send_message().queue_url(queue).message_body(text);
///         Ok(request.send().await?.message_id)
///     })
/// }
/// ```
#[derive(derive_more::Debug)]
#[must_use = "the call is made only if the handler returns this"]
pub struct ClientCall {
    provider: String,
    pub(crate) plan: Plan,
    /// `None` if the input cannot be stored.
    #[debug(skip)]
    function: Option<ClientFunction>,
}

impl ClientCall {
    /// Calls a provider that honours an idempotency key, which it remembers for `key_lifetime`.
    ///
    /// `call` gets the input and the key of the first attempt, and must build its request from them alone. The input is
    /// stored as JSON of at most 128 KiB, so it must not contain credentials.
    ///
    /// The client can retry. Its error describes only its last request, so key and input stay after every [`CallError`].
    pub fn idempotent<I, F, Fut, O>(provider: impl Into<String>, key_lifetime: Duration, input: I, call: F) -> Self
    where
        I: Serialize + DeserializeOwned + Send,
        F: FnOnce(I, String) -> Fut + Send + 'static,
        Fut: Future<Output = Result<O, CallError>> + Send,
        O: Serialize,
    {
        let function: ClientFunction = Box::new(|stored, key| {
            Box::pin(async move {
                // The error of serde_json can quote the data.
                let input = serde_json::from_slice(&stored).map_err(|_| {
                    CallError::rejected("the stored input of the call does not have the handler's type")
                })?;
                call(input, key).await.map(response)
            })
        });
        let input = serde_json::to_vec(&input).ok().filter(|_| inspect::check_finite(&input).is_ok());
        let function = input.is_some().then_some(function);
        let idempotency = Idempotency::Key { header: KEY_HEADER.to_owned(), lifetime: key_lifetime };
        let mut plan = Plan::new(Request::through_client(input.unwrap_or_default()), idempotency);
        plan.closures.call = Some(TypeId::of::<F>());
        Self { provider: provider.into(), plan, function }
    }

    /// Calls a provider that does not know idempotency keys. After a crash or an unknown outcome, `on_unknown` decides.
    ///
    /// **Turn off the client's own retries**, which would repeat the call after a lost response. For an AWS SDK, use
    /// [`aws`](Self::aws), which also knows the errors that are safe to retry. With [`OnUnknown::Quarantine`], a client from `env.aws()`
    /// sends no request twice here either.
    pub fn not_idempotent<F, Fut, O>(provider: impl Into<String>, on_unknown: OnUnknown, call: F) -> Self
    where
        F: FnOnce() -> Fut + Send + 'static,
        Fut: Future<Output = Result<O, CallError>> + Send,
        O: Serialize,
    {
        let call = async move { call().await.map(response) };
        let function: ClientFunction = Box::new(move |_input, _key| match on_unknown {
            OnUnknown::Quarantine => Box::pin(SentRequests::watch(call)),
            OnUnknown::SendAgain => Box::pin(call),
        });
        let mut plan = Plan::new(Request::through_client(Vec::new()), Idempotency::None(on_unknown));
        plan.closures.call = Some(TypeId::of::<F>());
        Self { provider: provider.into(), plan, function: Some(function) }
    }

    /// Names the operation, such as `capture`. A pending call is continued only by a call with the same name, so the
    /// effects of one operation are never committed for another.
    ///
    /// Without a name, the closures identify the operation, but only until the next deployment. Set one if a handler can
    /// choose between operations of one provider, or if a later version might.
    pub fn operation(mut self, name: impl Into<String>) -> Self {
        self.plan.operation = Some(name.into());
        self
    }

    /// Sets the effects of the call's output (default: none), which are committed together with the inbox key.
    ///
    /// A handler that reads and returns a call with `then` is blocked, because two events that read one balance would both pay it
    /// out. Let one handler change the item and emit an event, and build the call from that event alone. That is rule 3 of the
    /// manual's five rules.
    ///
    /// That handler can still read an [unchecked](crate::dynamodb::Table::unchecked) table for data that decides nothing, such as an
    /// address, or to [withdraw](Self::withdraw_if) its call. Such a read can be out of date, and guards no write of `then`. So read the
    /// item again with the `Reads` that `then` gets.
    ///
    /// [`Response::json`] returns the output, which can have 128 KiB as JSON, and [`Response::request_body`] has the
    /// stored input of an idempotent call. A clone of `then` can run again, so it must only return effects.
    pub fn then<F, Fut>(mut self, then: F) -> Self
    where
        F: FnOnce(Response, Reads) -> Fut + Clone + Send + Sync + 'static,
        Fut: Future<Output = Result<Effects, HandlerError>> + Send + 'static,
    {
        self.plan.set_then(then);
        self
    }

    /// Withdraws the call if `is_unwanted`, as [`HttpCall::withdraw_if`](crate::http::HttpCall::withdraw_if) does. A call that may have
    /// been made is finished with its stored input, so that [`then`](Self::then) can undo it.
    pub fn withdraw_if(mut self, is_unwanted: bool) -> Self {
        self.plan.withdraw_if(is_unwanted);
        self
    }

    /// Sets the timeout of one attempt (default: 10 s, at least 3 s), after which its outcome is unknown.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.plan.set_timeout(timeout);
        self
    }

    /// Returns what the protocol needs, or the verdict of a call that can never be made.
    pub(crate) fn into_parts(self) -> Result<(Plan, Target, impl CallSender), Verdict> {
        let not_json = || Verdict::Permanent("the input of the call cannot be written as JSON, such as NaN".to_owned());
        let function = self.function.ok_or_else(not_json)?;
        self.plan.request.check_body().map_err(Verdict::Permanent)?;
        Ok((self.plan, Target { address: self.provider.clone(), name: Some(self.provider), url: None }, function))
    }
}

/// The call was carried out, so an output that cannot be stored is an error only for effects that read it.
fn response(output: impl Serialize) -> Response {
    Response::new(200, serde_json::to_vec(&output).unwrap_or_default()).limit_body(MAX_RESPONSE).limit_headers(&[])
}

impl CallSender for ClientFunction {
    async fn send(self, plan: &Plan, pending: &PendingCall, timeout: Duration) -> CallResult {
        let call = self(pending.request.body.clone(), pending.idempotency_key.clone());
        // The closure can commit, and what other events of its batch have read must not stop that.
        let call = if plan.has_then() { Run::of_call() } else { Run::of_request() }.enter(call);
        match tokio::time::timeout(timeout, call).await {
            Ok(Ok(response)) => CallResult::Accepted(response),
            Ok(Err(error)) => plan.failed(error),
            Err(_elapsed) => plan.unknown(format!("the call timed out after {} ms", timeout.as_millis())),
        }
    }
}
