//! A response that can have a secret is sent, but the inbox gets a 409 in its place.
//!
//! That 409 is stored like any other response.

use axum::http::header::{CONTENT_TYPE, LOCATION, SET_COOKIE};
use axum::http::response::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::IntoResponse;
use serde_json::json;

use super::problem::{Kind, NOT_STORED};
use super::stored;
use crate::inbox::{StoredResponse, may_have_secret, names_secret};

/// Returns the part of a response that can have a secret. It quotes no name, because a client can have chosen that.
pub(super) fn suspect(headers: &HeaderMap, body: &[u8]) -> Option<&'static str> {
    let in_headers = headers.iter().find_map(|(name, value)| {
        if name == SET_COOKIE {
            return has_value(value).then_some("a cookie");
        }
        let is_named = !value.is_empty() && names_secret(name.as_str());
        (is_named || may_have_secret(&String::from_utf8_lossy(value.as_bytes()))).then_some("a header")
    });
    in_headers.or_else(|| may_have_secret(&String::from_utf8_lossy(body)).then_some("the body"))
}

/// A cookie without a value only deletes another.
fn has_value(cookie: &HeaderValue) -> bool {
    let pair = cookie.as_bytes().split(|byte| *byte == b';').next().unwrap_or_default();
    pair.splitn(2, |byte| *byte == b'=').nth(1).is_none_or(|value| !value.trim_ascii().is_empty())
}

/// Returns what the repeats of a request get instead of its `first` response. A confirmed secret can be anywhere, even in a path.
pub(super) fn replacement(first: &Parts, is_confirmed: bool) -> Result<StoredResponse, serde_json::Error> {
    let status = StatusCode::CONFLICT;
    let mut problem = json!({
        "type": Kind::ResponseNotStored.uri(),
        "status": status.as_u16(),
        "detail": NOT_STORED,
        "first_status": first.status.as_u16(),
    });
    let location = first.headers.get(LOCATION).and_then(|url| path_of(url.to_str().ok()?)).filter(|_| !is_confirmed);
    if let (Some(fields), Some(path)) = (problem.as_object_mut(), location) {
        fields.insert("location".to_owned(), path.into());
    }

    let (parts, _) = (status, [(CONTENT_TYPE, "application/problem+json")]).into_response().into_parts();
    stored::store(&parts, &problem.to_string().into())
}

/// Returns the path of a URL, without the parameters that follow a semicolon.
fn path_of(url: &str) -> Option<&str> {
    let url = url.split(['?', '#']).next()?;
    let path = match url.split_once("//") {
        Some((scheme, rest)) if !scheme.contains('/') => rest.get(rest.find('/')?..)?,
        _ => url,
    };
    path.split(';').next().filter(|path| !path.is_empty() && !may_have_secret(path))
}
