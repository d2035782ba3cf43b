//! The scheme and the host of a request. `lambda_http` panics if they make no valid URL, so it never gets to see them.

use axum::http::header::HOST;
use axum::http::uri::{Authority, Parts, Scheme};
use axum::http::{HeaderName, HeaderValue};
use serde_json::{Value, json};

use super::problem::{ApiError, Kind};

const PROTOCOL: HeaderName = HeaderName::from_static("x-forwarded-proto");

/// Where the client has sent its request.
pub(super) struct RequestOrigin {
    headers: [(HeaderName, Option<String>); 2],
    /// Its path is not set.
    uri: Parts,
}

impl RequestOrigin {
    /// Replaces the origin in a Lambda event with a valid one.
    pub(super) fn take(event: &mut Value) -> Result<Self, ApiError> {
        let invalid = |detail: &str| ApiError::of(400, Kind::InvalidValue, detail);
        let (host, protocol) = (take_header(event, &HOST), take_header(event, &PROTOCOL));
        let mut uri = Parts::default();
        if let Some(host) = host.as_deref().or_else(|| event.pointer("/requestContext/domainName")?.as_str()) {
            let authority = Authority::try_from(host);
            uri.authority = Some(authority.map_err(|_| invalid("the header Host is not the name of a host"))?);
            // Each proxy can add its own protocol.
            let first = protocol.as_deref().and_then(|list| list.split(',').next());
            uri.scheme = Some(match first.unwrap_or("https").trim().to_ascii_lowercase().as_str() {
                "https" => Scheme::HTTPS,
                "http" => Scheme::HTTP,
                _ => return Err(invalid("the header X-Forwarded-Proto is neither https nor http")),
            });
        }
        match event.as_object_mut().map(|fields| fields.entry("headers").or_insert(Value::Null)) {
            Some(Value::Object(headers)) => drop(headers.insert(HOST.to_string(), "localhost".into())),
            Some(none) => *none = json!({ "host": "localhost" }),
            None => {}
        }
        Ok(Self { headers: [(HOST, host), (PROTOCOL, protocol)], uri })
    }

    /// Gives the converted request its origin back, with this path.
    pub(super) fn put_back(mut self, request: &mut lambda_http::Request, path: &str) -> Result<(), crate::Error> {
        for (name, value) in self.headers {
            request.headers_mut().remove(&name);
            if let Some(value) = value {
                request.headers_mut().insert(name, HeaderValue::from_bytes(value.as_bytes())?);
            }
        }
        let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
        self.uri.path_and_query = Some(format!("{path}{query}").try_into()?);
        *request.uri_mut() = self.uri.try_into()?;
        Ok(())
    }
}

/// Removes a header from both places that it can have in a Lambda event, and returns its value.
fn take_header(event: &mut Value, wanted: &HeaderName) -> Option<String> {
    let mut taken = None;
    for place in ["multiValueHeaders", "headers"] {
        let Some(headers) = event.get_mut(place).and_then(Value::as_object_mut) else { continue };
        headers.retain(|name, value| {
            let is_wanted = name.eq_ignore_ascii_case(wanted.as_str());
            if is_wanted {
                taken = value.as_str().or_else(|| value.get(0)?.as_str()).map(str::to_owned);
            }
            !is_wanted
        });
    }
    taken
}
