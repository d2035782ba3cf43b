//! Decides whether two requests with one key are the same: they have the same method, path, query and body.
//!
//! | Part | Counts | Does not count |
//! |---|---|---|
//! | path | the text by which axum chooses a route | stage and base path |
//! | query | every decoded parameter, and the order of the values of one name | the order of different names |
//! | JSON object or array | its members, strings and exact numbers | spaces, escapes, the order of members, `2.0` for `2` |
//! | multipart body | its parts | the boundary |
//! | any other body | its bytes | |
//!
//! The hash is stored, so its form must not change. It does not depend on a [password](super::passwords).

use std::sync::Arc;

use axum::body::Bytes;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::passwords;
use super::request::json_text;
use super::target::RequestTarget;
use crate::event::{json_hash, sha256_hex};
use crate::inbox::{IdempotencyKey, IdempotentRequest, RequestHashes};

/// The parts of a request that are compared with those of the first request with its key.
pub(super) struct Content {
    pub(super) method: String,
    pub(super) target: RequestTarget,
    pub(super) content_type: String,
    pub(super) body: Bytes,
}

impl Content {
    pub(super) fn request(self: &Arc<Self>, api: &str, client: &str, key: &IdempotencyKey) -> IdempotentRequest {
        let Some(rest) = self.without_passwords() else {
            return IdempotentRequest::of_hashes(api, client, key, self.hashes());
        };
        // Stored rows have this second round, which tells the request from one that simply has no password.
        let stored = sha256_hex(&rest.exact_hash());
        let hashes =
            RequestHashes { stored, up_to_format_5: Some(Arc::new(move || sha256_hex(&rest.format_5_hash()))) };
        IdempotentRequest::of_hashes(api, client, key, hashes).with_password(self.hashes())
    }

    /// Returns `None` if the request has no password.
    fn without_passwords(&self) -> Option<Self> {
        let whole = self.body.as_ref();
        let is_form = self.content_type.to_ascii_lowercase().contains("x-www-form-urlencoded");
        // Many clients send JSON with another content type.
        let body = passwords::out_of_json(whole).or_else(|| match boundary(&self.content_type) {
            Some(boundary) => passwords::out_of_multipart(whole, boundary),
            None => passwords::out_of_form(is_form.then_some(whole)?),
        });
        let target = passwords::out_of_query(&self.target);
        (body.is_some() || target.is_some()).then(|| Self {
            method: self.method.clone(),
            target: target.unwrap_or_else(|| self.target.clone()),
            content_type: self.content_type.clone(),
            body: body.map_or_else(|| self.body.clone(), Bytes::from),
        })
    }

    fn hashes(self: &Arc<Self>) -> RequestHashes {
        let content = Arc::clone(self);
        RequestHashes { stored: self.exact_hash(), up_to_format_5: Some(Arc::new(move || content.format_5_hash())) }
    }

    /// Hashes a JSON list of method, path, query and body. That depends on the gateway, and loses repeated parameters and digits.
    fn format_5_hash(&self) -> String {
        let head = [json!(self.method), self.target.sent_path.clone(), self.target.sent_query.clone()];
        let body = match json_text(&self.body).and_then(|text| serde_json::from_str(text).ok()) {
            Some(json) => vec![json],
            None => vec![Value::Null, sha256_hex(&self.body).into()],
        };
        let mut all = Value::from_iter(head.into_iter().chain(body));
        all.sort_all_objects();
        sha256_hex(&all.to_string())
    }

    fn exact_hash(&self) -> String {
        let json: Option<&RawValue> = json_text(&self.body).and_then(|text| serde_json::from_str(text).ok());
        let mut hash = Sha256::new();
        // With kind and length, no two lists of parts have the same bytes.
        let mut add = |kind: u8, part: &[u8]| {
            hash.update([kind]);
            hash.update((part.len() as u64).to_be_bytes());
            hash.update(part);
        };
        add(b'm', self.method.as_bytes());
        // The path is not decoded. `/%61` misses the route `/a` and its login, and status 404 would then become a replay.
        add(b'/', self.target.path.as_bytes());
        let mut query = Vec::from_iter(&self.target.query);
        // The sort is stable, so the values of one name keep their order.
        query.sort_by_key(|&(name, _)| name);
        for (name, value) in query {
            add(b'&', name);
            add(b'=', value);
        }
        let body = self.body.as_ref();
        // A text such as `1.10` is JSON too, but a route that reads it as text tells it from `1.1`.
        if let Some(json) = json.filter(|json| json.get().starts_with(['{', '['])) {
            add(b'j', json_hash(json).as_bytes());
        } else if let Some(boundary) = boundary(&self.content_type) {
            add(b'p', &multipart_hash(body, boundary));
        } else {
            add(b'b', body);
        }
        hex::encode(hash.finalize())
    }
}

/// Returns the boundary of a multipart content type, which a client draws anew for each attempt.
fn boundary(content_type: &str) -> Option<&str> {
    let (kind, parameters) = content_type.split_once(';')?;
    let is_multipart = kind.trim().to_ascii_lowercase().starts_with("multipart/");
    let mut parameters = parameters.split(';').filter_map(|parameter| parameter.split_once('='));
    let (_, boundary) = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("boundary"))?;
    Some(boundary.trim().trim_matches('"')).filter(|boundary| is_multipart && !boundary.is_empty())
}

/// Hashes the lines of a multipart body, and of a line with the boundary only what follows it.
fn multipart_hash(body: &[u8], boundary: &str) -> Vec<u8> {
    let mut hash = Sha256::new();
    for line in body.split_inclusive(|byte| *byte == b'\n') {
        let rest = line.strip_prefix(b"--").and_then(|line| line.strip_prefix(boundary.as_bytes()));
        let rest = rest.filter(|rest| matches!(rest.trim_ascii_end(), b"" | b"--"));
        hash.update([u8::from(rest.is_some())]);
        hash.update(rest.unwrap_or(line));
    }
    hash.finalize().to_vec()
}
