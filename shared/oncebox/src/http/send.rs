//! Sends the request of a pending call to its provider.

use std::time::Duration;

use percent_encoding::percent_decode_str;
use reqwest::Url;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

use super::call::retry_after;
use super::{HttpCall, Provider, TransportError};
use crate::call::pending::PendingCall;
use crate::call::{CallResult, CallSender, Idempotency, Plan};
use crate::dynamodb::Database;
use crate::effect::error::HandlerError;
use crate::engine::{RecordTrace, Verdict};
use crate::support::mistakes::Mistake;
use crate::time::Deadline;

pub(crate) struct HttpSender<'a> {
    call: &'a HttpCall,
    provider: &'a Provider,
    database: &'a Database,
    trace: &'a RecordTrace,
    credentials: HeaderMap,
    secret_query: Vec<(&'static str, String)>,
}

impl<'a> HttpSender<'a> {
    /// Returns the sender, or why the request can never be sent.
    pub(crate) fn new(
        call: &'a HttpCall,
        provider: &'a Provider,
        database: &'a Database,
        trace: &'a RecordTrace,
    ) -> Result<Self, String> {
        // A withdrawn call sends only the stored request, and the data for a new one can have been erased.
        if !call.plan.is_withdrawn() {
            let request = call.plan.request.build(&provider.url)?;
            call.plan.request.report_secrets(&request);
            report_own_key(&call.plan, request.headers());
        }
        call.report_unreachable_statuses();
        Ok(Self { call, provider, database, trace, credentials: HeaderMap::new(), secret_query: Vec::new() })
    }

    fn request(&self, plan: &Plan, pending: &PendingCall) -> Result<reqwest::Request, String> {
        let mut request = pending.request.build(&self.provider.url)?;
        request.headers_mut().extend(self.credentials.clone());
        for (name, value) in &self.secret_query {
            set_parameter(request.url_mut(), name, value);
        }
        if let Idempotency::Key { header, .. } = &plan.idempotency {
            let name = HeaderName::try_from(header).map_err(|_| format!("the header name {header:?} is invalid"))?;
            let key = HeaderValue::try_from(&pending.idempotency_key).map_err(|error| error.to_string())?;
            request.headers_mut().insert(name, key);
        }
        Ok(request)
    }
}

/// Reports a header that the generated idempotency key would replace.
fn report_own_key(plan: &Plan, headers: &HeaderMap) {
    if let Idempotency::Key { header, .. } = &plan.idempotency
        && headers.contains_key(header)
    {
        Mistake::CallSettingIgnored.report(format_args!(
            "the generated idempotency key replaces your own header {header}; remove that header, and keep .key_header(…)"
        ));
    }
}

/// Sets a parameter of the query, and keeps the bytes of the others. A call that is pending can have an older value.
fn set_parameter(url: &mut Url, name: &str, value: &str) {
    let is_other = |pair: &&str| percent_decode_str(pair.split('=').next().unwrap_or(pair)).ne(name.bytes());
    let others = url.query().map(|query| Vec::from_iter(query.split('&').filter(is_other)).join("&"));
    url.set_query(others.as_deref());
    url.query_pairs_mut().append_pair(name, value);
}

impl CallSender for HttpSender<'_> {
    async fn authorize(&mut self) -> Result<(), Verdict> {
        let note = |error: &HandlerError| self.trace.note_error(error, self.database.now());
        if let Some(credentials) = &self.provider.credentials {
            self.credentials = credentials().await.inspect_err(note)?;
            report_own_key(&self.call.plan, &self.credentials);
        }
        for (name, value) in &self.provider.secret_query {
            self.secret_query.push((name, value().await.inspect_err(note)?));
        }
        Ok(())
    }

    async fn send(self, plan: &Plan, pending: &PendingCall, timeout: Duration) -> CallResult {
        let mut request = match self.request(plan, pending) {
            Ok(request) => request,
            Err(problem) => return CallResult::Rejected(problem),
        };
        *request.timeout_mut() = Some(timeout);
        let sent = self.provider.transport.send(request, plan.max_response);
        let result = tokio::time::timeout(timeout, sent)
            .await
            .unwrap_or_else(|elapsed| Err(TransportError::ResponseLost(elapsed.into())));
        let now = self.database.now();
        let delay = result.as_ref().ok().and_then(|response| retry_after(response, now));

        let result = result.map(|response| response.limit_body(plan.max_response).answering(&pending.request.body));
        let refusal = result.as_ref().ok().filter(|response| !plan.accepts(response));
        let reason = refusal.and_then(|response| self.provider.reason_of(response));
        let result = self.call.interpret(result.map(|response| response.limit_headers(&plan.keep_headers)), reason);

        if let (Some(delay), CallResult::Retry(_) | CallResult::NotExecuted(_)) = (delay, &result) {
            self.trace.retry_at(Deadline::after(now, delay).instant());
        }
        result
    }
}
