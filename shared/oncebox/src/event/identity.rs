//! What identifies an event, and the hashes that tables and message services need.

use std::borrow::Cow;

use jiff::Timestamp;
use sha2::{Digest, Sha256};
use uuid::{Uuid, Variant};

/// Longest key in bytes, because DynamoDB's partition key of at most 2048 bytes also holds an owner.
const MAX_KEY: usize = 512;
/// Epoch seconds of the years 2021 to 2099. The first draft of version 7 is from 2021.
const VERSION_7_TIMES: std::ops::Range<u64> = 1_609_459_200..4_102_444_800;

/// Returns the key of the event with this source and id, which [`Envelope::key`](super::Envelope::key) describes.
#[must_use]
pub fn event_key(source: &str, id: &str) -> String {
    bounded_key([&escape_hash_sign(source), "#", id].concat())
}

/// Returns when the event with this id was created, if the id is a UUID of version 7.
///
/// Other ids of 128 bits, such as those of MassTransit, can have a 7 in the same place by chance. Their variant or their
/// time shows that.
#[must_use]
pub fn event_time(id: &str) -> Option<Timestamp> {
    let id = Uuid::try_parse(id).ok().filter(|id| id.get_version_num() == 7 && id.get_variant() == Variant::RFC4122)?;
    let (seconds, nanos) = Some(id.get_timestamp()?.to_unix()).filter(|time| VERSION_7_TIMES.contains(&time.0))?;
    Timestamp::new(i64::try_from(seconds).ok()?, nanos.cast_signed()).ok()
}

/// Escapes `#` and `%`, so that the first `#` of a key separates its parts.
pub(crate) fn escape_hash_sign(text: &str) -> Cow<'_, str> {
    if text.contains(['#', '%']) {
        Cow::Owned(text.replace('%', "%25").replace('#', "%23"))
    } else {
        Cow::Borrowed(text)
    }
}

/// Returns `key`, or its hash if it is too long for a table's key.
pub(crate) fn bounded_key(key: String) -> String {
    if key.len() <= MAX_KEY { key } else { format!("sha256:{}", sha256_hex(&key)) }
}

/// Returns `text` if it has at most `max` bytes and only visible ASCII characters, as message groups require;
/// otherwise its hash.
pub(crate) fn visible_ascii_or_hash(text: &str, max: usize) -> String {
    if text.len() <= max && text.bytes().all(|byte| byte.is_ascii_graphic()) {
        text.to_owned()
    } else {
        sha256_hex(text)
    }
}

pub(crate) fn sha256_hex(bytes: &(impl AsRef<[u8]> + ?Sized)) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// Returns the first 16 bytes of SHA-256, in which two of a billion lists are the same with a probability below 10^-20.
pub(crate) fn short_hash(texts: [&str; 3]) -> [u8; 16] {
    // UTF-8 does not have this byte.
    let hash = Sha256::digest(texts.map(str::as_bytes).join(&0xFF));
    hash.first_chunk().copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    #[test]
    fn an_id_of_version_7_has_the_time_of_the_event() {
        let time = event_time("01a3185c-5000-7000-8000-000000000001").unwrap();
        assert_eq!(time.as_millisecond(), 0x01a3_185c_5000);
        assert_eq!(event_time("42"), None);
    }

    #[test]
    fn an_id_is_unique_within_its_source() {
        let parts = ["a", "b", "a#", "#", "#b", "a#b", "b#c", "%", "%23", "a%23b", "a%2523b", "", "a##b", "c"];
        let mut keys = HashMap::new();
        for (source, id) in parts.iter().flat_map(|source| parts.map(|id| (source, id))) {
            if let Some(other) = keys.insert(event_key(source, id), (source, id)) {
                panic!("{other:?} and {:?} have the same key", (source, id));
            }
        }
        let long = "x".repeat(600);
        assert_ne!(event_key(&format!("{long}#a"), "b"), event_key(&long, "a#b"));
    }
}
