//! How format 1 identifies an event and its content.

use sha2::{Digest, Sha256};
use uuid::{Uuid, Variant};

use crate::dynamodb::Item;
use crate::dynamodb::store::attributes::{Attributes, strings};
use crate::event::{Envelope, bounded_key};

pub(super) const BODY_HASH: &str = "body_hash";
pub(super) const CONTENT_HASH: &str = "content_hash";

/// The hash of an event's type and of the exact bytes of its data.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BodyHash([u8; 32]);

impl BodyHash {
    pub(crate) fn of(event: &Envelope) -> Self {
        Self::new(&event.event_type, event.data.get())
    }

    pub(crate) fn new(event_type: &str, data: &str) -> Self {
        Self(Sha256::new().chain_update(event_type).chain_update([0]).chain_update(data).finalize().into())
    }

    /// Returns the hash as it is stored.
    pub(crate) fn hex(self) -> String {
        hex::encode(self.0)
    }

    /// Returns whether `item` has format 1 and was written by an event with other content.
    pub(crate) fn contradicts(self, item: &Item) -> bool {
        !item.contains_key(CONTENT_HASH) && item.string(BODY_HASH).is_some_and(|stored| stored != self.hex())
    }
}

/// Returns the id in its normal spelling if it is a UUID of RFC 9562, which is then the whole key of the event.
fn unique_id(id: &str) -> Option<String> {
    let id = Uuid::try_parse(id).ok()?;
    (id.get_variant() == Variant::RFC4122 && (1..=8).contains(&id.get_version_num())).then(|| id.to_string())
}

/// Converts the key that [`Envelope::key`] returns.
fn event_key(key: &str) -> String {
    key.split_once('#').and_then(|(_source, id)| unique_id(id)).unwrap_or_else(|| key.to_owned())
}

/// Returns whether the marker in an item names `event` in a way that only format 1 has.
pub(crate) fn is_key_of(marker: &str, event: &Envelope) -> bool {
    unique_id(&event.id).is_some_and(|id| id == marker)
}

/// Converts `{consumer}#{event key}` to the primary key of an inbox row or of a pending call.
pub(crate) fn row_key(pk: &str) -> Item {
    let (consumer, key) = pk.split_once('#').unwrap_or_default();
    strings([("pk", &event_key(key)), ("sk", consumer)])
}

/// Converts `{api}#{client}#{Idempotency-Key}` to the primary key of an idempotent request.
pub(super) fn request_key(pk: &str) -> Item {
    let (api, request) = pk.split_once('#').unwrap_or_default();
    strings([("pk", request), ("sk", &api.replace("%23", "#").replace("%25", "%"))])
}

/// Returns the partition key of an event in quarantine.
pub(crate) fn quarantine_key(owner: &str, key: &str) -> String {
    bounded_key(format!("{owner}#{}", event_key(key)))
}
