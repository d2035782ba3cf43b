//! Commits with a key that the code has chosen, such as a month. A repeat gets the first result and no error, so a loop that used
//! one key for several commits would silently make only the first.

use crate::dynamodb::guard::Run;
use crate::inbox::{IdempotentRequest, StoredResponse};
use crate::support::mistakes::Mistake;

/// A request's use of such a key. Unless it is [kept](Self::keep), the request can try again with that key.
pub(super) struct KeyUse<'a>(Option<(&'a Run, String)>);

impl<'a> KeyUse<'a> {
    /// Returns `None` if the request has used the key already. A client's key is not tracked.
    pub(super) fn begin(request: &'a Run, key: Option<&IdempotentRequest>) -> Option<Self> {
        let key = key.and_then(IdempotentRequest::own_key);
        key.is_none_or(|key| request.mark_key(key, true)).then(|| Self(key.map(|key| (request, key.to_owned()))))
    }

    pub(super) fn is_of_own_key(&self) -> bool {
        self.0.is_some()
    }

    pub(super) fn keep(mut self) {
        self.0 = None;
    }
}

impl Drop for KeyUse<'_> {
    fn drop(&mut self) {
        if let Some((request, key)) = &self.0 {
            request.mark_key(key, false);
        }
    }
}

/// Returns the key with the ids of a commit's events as its response.
pub(super) fn with_event_ids(key: IdempotentRequest, event_ids: &[String]) -> IdempotentRequest {
    if !key.response.body.is_empty() {
        Mistake::ArgumentIgnored
            .report("a key of IdempotentRequest::once stores the commit's result, and not .response(…)");
    }
    let body = serde_json::Value::from(event_ids).to_string();
    key.stored(StoredResponse { body, head: None }, None).always_store_response()
}

/// Returns the ids that the first commit has stored. There are none if `run_idempotent` has stored its own response with this key.
pub(super) fn event_ids(first: &StoredResponse) -> Vec<String> {
    serde_json::from_str(&first.body).unwrap_or_default()
}
