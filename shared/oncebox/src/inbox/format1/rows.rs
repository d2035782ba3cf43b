//! Gives rows of format 1 the attributes of today's format, after they were read.

use super::identity::{BODY_HASH, BodyHash, CONTENT_HASH};
use crate::dynamodb::Item;
use crate::dynamodb::store::attributes::{Attributes, string};
use crate::event::{Envelope, sha256_hex};
use crate::inbox::row::RESPONSE;

/// Only a pending call of format 1 has it.
const URL: &str = "url";
/// The attributes of a pending call that have another name today.
const RENAMED_IN_CALL: [(&str, &str); 5] = [
    ("heard", "last_error"),
    ("reply_status", "response_status"),
    ("reply_headers", "response_headers"),
    ("reply_body", "response_body"),
    ("reply_truncated", "response_truncated"),
];
/// Bytes of the longest event key that was sent as the idempotency key.
const MAX_IDEMPOTENCY_KEY: usize = 255;

/// What a pending call of format 1 has instead of a path and a content hash.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
pub(crate) struct StoredCall {
    #[debug(skip)]
    pub(crate) url: String,
    body_hash: String,
}

impl StoredCall {
    /// Returns `None` for a row of today's format.
    pub(crate) fn read(row: &Item) -> Option<Self> {
        Some(Self { url: row.string(URL)?.into_owned(), body_hash: row.string(BODY_HASH)?.into_owned() })
    }

    /// Returns the attributes of request and response that only format 1 has.
    pub(crate) fn payload() -> impl Iterator<Item = &'static str> {
        RENAMED_IN_CALL.into_iter().map(|(name, _)| name).chain([URL])
    }

    pub(crate) fn is_of_other_content(&self, event: &Envelope) -> bool {
        self.body_hash != BodyHash::of(event).hex()
    }
}

/// Converts a row of the inbox or of the pending calls, which was asked for with today's partition key `pk`.
pub(super) fn upgrade(row: &mut Item, pk: &str) {
    if row.contains_key(RESPONSE) {
        copy(row, [(BODY_HASH, CONTENT_HASH)]);
    }
    if let Some(call) = StoredCall::read(row) {
        upgrade_call(row, &call.url);
    }
    row.insert("pk".to_owned(), string(pk));
    row.remove("sk");
}

fn upgrade_call(row: &mut Item, url: &str) {
    let event_key = row.string("pk").unwrap_or_default().into_owned();
    let fits_header = event_key.len() <= MAX_IDEMPOTENCY_KEY && event_key.bytes().all(|byte| byte.is_ascii_graphic());
    let idempotency_key = if fits_header { event_key } else { sha256_hex(&event_key) };
    // The first two slashes follow the scheme.
    let (provider, path) = url.split_at(url.match_indices(['/', '?']).nth(2).map_or(url.len(), |(at, _)| at));
    let added = [("idempotency_key", &*idempotency_key), ("provider", provider), ("path", path), (CONTENT_HASH, "")];
    row.extend(added.map(|(name, value)| (name.to_owned(), string(value))));
    copy(row, RENAMED_IN_CALL);
}

/// Converts a row of the quarantine table, or returns it unchanged if it has today's format.
pub(crate) fn upgrade_quarantined(mut row: Item) -> Item {
    if !row.contains_key("received_from") {
        copy(&mut row, [("source", "received_from"), ("attempts", "receive_count")]);
        let event = row.string("body").and_then(|body| Envelope::from_message_body(&body).ok());
        if let (Some(event), Some(key)) = (event, row.get_mut("event_key")) {
            *key = string(event.key());
        }
    }
    row
}

/// Copies attributes to other names. An existing value stays, because a later update has written it.
pub(super) fn copy<const N: usize>(row: &mut Item, names: [(&str, &str); N]) {
    for (from, to) in names {
        if let Some(value) = row.get(from).cloned() {
            row.entry(to.to_owned()).or_insert(value);
        }
    }
}
