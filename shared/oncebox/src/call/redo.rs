//! The call of an event whose writes a restore has lost.
//!
//! The provider has carried it out, and only its response is needed. A request with the recorded key fetches that and does
//! nothing else, so it needs no pending call and no lease.

use super::execute::{Execution, Lease};
use super::operation::{are_other_closures, route};
use super::pending::PendingCall;
use super::plan::{CallResult, CallSender};
use super::response::Response;
use super::state::NextStep;
use crate::engine::{Obstacle, Verdict};
use crate::inbox::{CallReceipt, Loss, Receipt};

/// Where the response of a redo comes from.
pub(super) enum ResponseSource {
    /// The operator has stated it, or the call has no effects that could need it.
    Known(Response),
    /// The provider remembers the key.
    Provider,
}

impl PendingCall {
    /// Returns what the inbox row remembers of this call.
    pub(super) fn receipt(&self) -> CallReceipt {
        let provider = self.provider_name.as_ref().unwrap_or(&self.provider);
        let operation = match &self.operation {
            Some(name) => Receipt::hash(&[provider, name]),
            None => {
                let route = route(&self.request.path).unwrap_or_default();
                Receipt::hash(&[provider.as_str(), self.request.method.as_str(), route.as_str()])
            }
        };
        let place = [Some(&self.provider), self.url_hash.as_ref(), self.key_header.as_ref()];
        CallReceipt {
            operation,
            code: self.code.clone().filter(|_| self.operation.is_none()),
            key: self.sent_key().map(str::to_owned),
            place: Receipt::hash(&place.map(|part| part.map_or("", String::as_str))),
            started_at: self.started_at,
        }
    }
}

/// Compares two calls by the rules of [`operation`](super::operation).
fn is_same_operation(one: &CallReceipt, other: &CallReceipt) -> bool {
    one.operation == other.operation && !are_other_closures(one.code.as_deref(), other.code.as_deref())
}

impl Execution<'_> {
    /// Gets the response of the call again, and commits its effects.
    pub(super) async fn redo(&self, loss: &Loss, sender: impl CallSender) -> Result<Verdict, Verdict> {
        let (pending, source) = self.recorded_call(loss)?;
        let lease = Lease { pending, is_first: false, step: NextStep::Send };
        let response = match source {
            ResponseSource::Known(response) => response,
            ResponseSource::Provider => match self.send(&lease, sender).await {
                Ok(CallResult::Accepted(response)) => response,
                Ok(CallResult::Retry(problem) | CallResult::NotExecuted(problem))
                    if self.delivery.decided().response.is_none() =>
                {
                    return Err(Verdict::Transient(problem));
                }
                // A provider can refuse its key with another body, and the key can have expired by now.
                Ok(_) | Err(Verdict::Unknown(_)) => self.stated_response()?,
                Err(verdict) => return Err(verdict),
            },
        };
        Ok(self.commit(&lease, response).await?)
    }

    /// Returns the handler's call with the key of the receipt, or the verdict if the event must wait.
    pub(super) fn recorded_call(&self, loss: &Loss) -> Result<(PendingCall, ResponseSource), Verdict> {
        let mut call = self.new_call();
        let own = call.receipt();
        let recorded = loss.receipt.as_ref().and_then(|receipt| receipt.call.as_ref());
        let recorded = recorded.filter(|recorded| is_same_operation(recorded, &own));
        if loss.receipt.is_some() && recorded.is_none() && !self.delivery.decided().accepts {
            return Err(self.delivery.stop_at(Obstacle::OtherResult));
        }
        let recorded = recorded.filter(|recorded| recorded.place == own.place);
        match recorded.and_then(|recorded| Some((recorded.key.clone()?, recorded.started_at))) {
            Some(first) => (call.idempotency_key, call.started_at) = first,
            // The new key must never be sent, or recorded.
            None => call.key_header = None,
        }
        let now = self.committer.database.now();
        let is_remembered = call.key_header.is_some() && call.check_repeat(&self.operation(), now).is_ok();
        let source = match self.plan.closures.then {
            None => ResponseSource::Known(Response::new(200, "")),
            Some(_) if is_remembered => ResponseSource::Provider,
            Some(_) => ResponseSource::Known(self.stated_response()?),
        };
        Ok((call, source))
    }

    fn stated_response(&self) -> Result<Response, Verdict> {
        let stated = self.delivery.decided().response.as_ref();
        let (status, body) = stated.ok_or_else(|| self.delivery.stop_at(Obstacle::Response))?;
        let is_result = |response: &Response| {
            self.plan.accepts(response) && matches!(self.plan.checked(response.clone()), CallResult::Accepted(_))
        };
        Some(Response::new(*status, body.as_str())).filter(is_result).ok_or_else(|| {
            Verdict::Permanent(format!(
                "the handler does not accept the status {status} or the body; state the response that it got before the restore"
            ))
        })
    }
}
