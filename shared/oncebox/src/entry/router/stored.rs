//! Converts between a response and its stored form.
//!
//! The body is stored bare, as earlier versions store it, so that each can answer a request that the other has committed.

use axum::body::{Body, Bytes};
use axum::http::header::CONTENT_TYPE;
use axum::http::response::Parts;
use axum::http::{HeaderName, HeaderValue, Method, StatusCode};
use axum::response::Response;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};

use crate::inbox::StoredResponse;

/// The header that marks the answer to a repeated request.
const REPLAYED: HeaderName = HeaderName::from_static("idempotent-replayed");

/// Everything of a response except its body. It is stored, so fields can be added but not changed.
#[derive(Serialize, Deserialize)]
struct Head {
    status: u16,
    /// Each character of a value is one byte.
    headers: Vec<(String, String)>,
    /// Whether the body is not UTF-8, and therefore stored in base64.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    base64: bool,
}

pub(super) fn store(parts: &Parts, body: &Bytes) -> Result<StoredResponse, serde_json::Error> {
    let text = |value: &HeaderValue| value.as_bytes().iter().copied().map(char::from).collect();
    let headers = parts.headers.iter().map(|(name, value)| (name.to_string(), text(value))).collect();
    let utf8 = str::from_utf8(body).ok();
    let head = Head { status: parts.status.as_u16(), headers, base64: utf8.is_none() };
    let body = utf8.map_or_else(|| BASE64_STANDARD.encode(body), str::to_owned);
    Ok(StoredResponse { body, head: Some(serde_json::to_string(&head)?) })
}

/// Returns the first response to a request, marked as a replay.
pub(super) fn replay(stored: StoredResponse, method: &Method) -> Result<Response, crate::Error> {
    let mut response = open(stored, method)?;
    response.headers_mut().insert(REPLAYED, HeaderValue::from_static("true"));
    Ok(response)
}

/// Returns a stored response. One without a head, which earlier versions stored, gets the status and the type that they sent.
pub(super) fn open(stored: StoredResponse, method: &Method) -> Result<Response, crate::Error> {
    let head = match &stored.head {
        Some(head) => serde_json::from_str(head)?,
        None => Head {
            status: if method == Method::POST { 201 } else { 200 },
            headers: vec![(CONTENT_TYPE.to_string(), "application/json".to_owned())],
            base64: false,
        },
    };
    let body = if head.base64 { BASE64_STANDARD.decode(stored.body)? } else { stored.body.into_bytes() };
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = StatusCode::from_u16(head.status)?;
    for (name, value) in head.headers {
        let bytes = value.chars().map(u8::try_from).collect::<Result<Vec<u8>, _>>()?;
        response.headers_mut().append(HeaderName::try_from(name)?, HeaderValue::from_bytes(&bytes)?);
    }
    Ok(response)
}
