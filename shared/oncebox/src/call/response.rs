use serde::de::{DeserializeOwned, IgnoredAny};

use crate::effect::error::HandlerError;
use crate::event::lenient;
use crate::event::shape::{self, Mismatch};
use crate::support::mistakes::Mistake;

/// Bytes of the values of all headers that are kept.
const MAX_HEADER_BYTES: usize = 8 * 1024;
/// Headers that are kept.
const MAX_HEADERS: usize = 8;

/// The response of a provider. For a call through a client, the status is 200 and the body is the output as JSON.
#[derive(Clone, PartialEq, Eq)]
pub struct Response {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
    pub(crate) truncated: bool,
    /// The body of the request. It is not stored with the response.
    pub(crate) request_body: Vec<u8>,
    pub(crate) kept: KeptHeaders,
    pub(crate) debug_body: DebugBody,
}

impl std::fmt::Debug for Response {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let body = match self.debug_body {
            DebugBody::Length => format!("<{} bytes>", self.body.len()).into(),
            DebugBody::Text => String::from_utf8_lossy(&self.body),
        };
        formatter
            .debug_struct("Response")
            .field("status", &self.status)
            .field("headers", &format_args!("<{} headers>", self.headers.len()))
            .field("body", &format_args!("{body}"))
            .field("truncated", &self.truncated)
            .field("request_body", &format_args!("<{} bytes>", self.request_body.len()))
            .finish_non_exhaustive()
    }
}

/// How `Debug` shows a body. It is no part of a response's value.
#[derive(Clone, Copy, Eq)]
pub(crate) enum DebugBody {
    /// A provider's response can reach a log.
    Length,
    Text,
}

impl PartialEq for DebugBody {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// The names of the headers that calls keep, in lower case. They are no part of a response's value.
#[derive(Clone, Default, Eq)]
pub(crate) struct KeptHeaders {
    /// The names whose headers the response has, if the provider has sent them. They are stored with it. They are unknown
    /// for an operator's response and before stored format 8, and such a response passes as it is.
    pub(super) stored: Option<Vec<String>>,
    /// The names that the handler's call keeps today, once the response goes to the user's code.
    pub(super) wanted: Option<Vec<String>>,
}

impl KeptHeaders {
    fn lacks(&self, name: &str) -> bool {
        self.stored.as_ref().is_some_and(|stored| !stored.iter().any(|stored| stored.eq_ignore_ascii_case(name)))
    }
}

impl PartialEq for KeptHeaders {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Response {
    /// Creates a response, for transports, tests, and operators who know what the provider did.
    #[must_use]
    pub fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
        Self {
            status,
            headers: Vec::new(),
            body: body.into(),
            truncated: false,
            request_body: Vec::new(),
            kept: KeptHeaders::default(),
            debug_body: DebugBody::Length,
        }
    }

    /// Creates the response that a test gets from its own function, whose `Debug` shows the body.
    #[doc(hidden)]
    pub fn for_test(status: u16, body: impl Into<Vec<u8>>) -> Self {
        Self { debug_body: DebugBody::Text, ..Self::new(status, body) }
    }

    /// Adds a header.
    #[must_use]
    pub fn with_header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.headers.push((name.into().to_ascii_lowercase(), value.into()));
        self
    }

    /// Marks the body as incomplete.
    #[must_use]
    pub fn truncated(mut self) -> Self {
        self.truncated = true;
        self
    }

    /// Returns the HTTP status.
    #[must_use]
    pub fn status(&self) -> u16 {
        self.status
    }

    /// Returns whether the status is 200 to 299.
    #[must_use]
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Returns a header that [`HttpCall::keep_headers`](crate::http::HttpCall::keep_headers) names.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.report_lacking(name);
        let mut headers = self.headers.iter();
        headers.find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
    }

    /// Returns all such headers, with names in lower case.
    pub fn headers(&self) -> impl Iterator<Item = (&str, &str)> {
        match self.kept.wanted.as_deref() {
            Some([]) if self.kept.stored.as_ref().is_some_and(Vec::is_empty) => {
                Mistake::HeaderNotKept.report("the code reads the headers of a response, but its call keeps none");
            }
            wanted => wanted.into_iter().flatten().for_each(|name| self.report_lacking(name)),
        }
        self.headers.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    fn report_lacking(&self, name: &str) {
        if self.kept.wanted.is_some() && self.kept.lacks(name) {
            Mistake::HeaderNotKept
                .report(format_args!("the code reads the header {name:?}, which was not kept of the response"));
        }
    }

    /// Returns the body, up to the limit of [`HttpCall::max_response_bytes`](crate::http::HttpCall::max_response_bytes).
    #[must_use]
    pub fn body(&self) -> &[u8] {
        if self.truncated && self.kept.wanted.is_some() {
            Mistake::BodyCut.report(format_args!("the code reads a body that was cut after {} bytes", self.body.len()));
        }
        &self.body
    }

    /// Returns the body of the request that was sent. A retry repeats the first request, even if the handler has read other
    /// values in the meantime. It is empty for a `ClientCall` that is not idempotent, which stores no input.
    #[must_use]
    pub fn request_body(&self) -> &[u8] {
        &self.request_body
    }

    /// Adds the body of the request that was sent.
    pub(crate) fn answering(self, request_body: &[u8]) -> Self {
        Self { request_body: request_body.to_vec(), ..self }
    }

    /// Parses the body as JSON. As in an event, it can have a byte order mark, and an integer can be `250.0`.
    ///
    /// # Errors
    /// Returns a permanent error if the body is incomplete or does not have the shape of `T`. The error names the field,
    /// and quotes no value.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, HandlerError> {
        let body = self.body();
        let parsed = if self.truncated {
            Err(format!("is longer than {} bytes", body.len()))
        } else {
            serde_json::from_slice(body).or_else(|_| parse_leniently(body))
        };
        parsed.map_err(|problem| HandlerError::permanent(format!("the provider's response {problem}")))
    }

    /// Removes the bytes of the body that the call does not need.
    pub(crate) fn limit_body(mut self, max_body: usize) -> Self {
        if self.body.len() > max_body {
            self.body.truncate(max_body);
            self.truncated = true;
        }
        self
    }

    /// Removes the headers that the call does not need, and those that do not fit. Notes the names of the others.
    pub(crate) fn limit_headers(mut self, keep_headers: &[String]) -> Self {
        self.headers.retain(|(name, _)| keep_headers.contains(name));
        // A long header must not displace one that needs only its share.
        let mut by_length = Vec::from_iter(self.headers.iter().map(|(_, value)| value.len()).enumerate());
        by_length.sort_by_key(|(_, bytes)| (MAX_HEADER_BYTES / MAX_HEADERS).max(*bytes));
        let mut free = MAX_HEADER_BYTES;
        let fitting = by_length.into_iter().take(MAX_HEADERS).map_while(|(position, bytes)| {
            free = free.checked_sub(bytes)?;
            Some(position)
        });
        let fitting = Vec::from_iter(fitting);

        let mut names = keep_headers.to_vec();
        for (position, header) in std::mem::take(&mut self.headers).into_iter().enumerate() {
            if fitting.contains(&position) {
                self.headers.push(header);
            } else {
                names.retain(|name| *name != header.0);
            }
        }
        self.kept.stored = Some(names);
        self
    }

    /// Returns whether a call with these limits wants more than was kept of this response.
    pub(super) fn has_less_than(&self, keep_headers: &[String], max_body: usize) -> bool {
        keep_headers.iter().any(|name| self.kept.lacks(name)) || (self.truncated && self.body.len() < max_body)
    }
}

/// Parses a body that serde has refused, or says what is wrong with it.
fn parse_leniently<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    let text =
        str::from_utf8(body).map_err(|_| "is not UTF-8 text; if it is compressed or encoded, decode `body()`")?;
    let text = lenient::without_bom(text);
    if text.trim().is_empty() {
        return Err("is empty".to_owned());
    }
    // An error of syntax quotes nothing.
    serde_json::from_str::<IgnoredAny>(text).map_err(|error| format!("is not JSON: {error}"))?;

    shape::read(text).map_err(|Mismatch { error, cause }| {
        let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
        format!("does not have the expected shape (line {}, column {}){cause}", error.line(), error.column())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_limited_to_what_the_call_needs() {
        let response = Response::new(201, "0123456789").with_header("Location", "/1").with_header("Set-Cookie", "x");
        let kept = response.clone().limit_body(10).limit_headers(&["location".to_owned()]);
        assert_eq!((kept.header("LOCATION"), kept.header("set-cookie")), (Some("/1"), None));
        assert!(!kept.truncated);
        let short = response.limit_body(4);
        assert_eq!((short.body(), short.truncated), (&b"0123"[..], true));
        assert!(short.json::<u32>().is_err_and(|error| error.is_permanent()));
    }

    #[test]
    fn debug_output_and_errors_have_no_payload() {
        let response = Response::new(200, r#"{"card":"secret"}"#).with_header("x", "secret");
        assert!(!format!("{response:?}").contains("secret"));
        assert!(!response.json::<Vec<u8>>().unwrap_err().to_string().contains("secret"));
    }
}
