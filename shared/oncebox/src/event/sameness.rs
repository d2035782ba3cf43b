//! Tells a copy of an event from another event with the same id, by a stored hash.
//!
//! The hash covers what a decoder has read, and a deployment can change the decoder while hashes are stored. Two things
//! keep a copy a copy then:
//!
//! * The hash of a decoded event has its subject apart from the rest, together with the place where it was found. Two
//!   subjects are compared only if they come from the same place.
//! * Before an event counts as another one, the hash is compared with the other ways to read its message.
//!
//! | Form | Event |
//! |---|---|
//! | `1:{hash}` | Any other |
//! | `1s:{hash without the subject}:{place}:{start of the hash}` | Decoded, with a subject |
//! | `1e:…`, `1es:…` | The same for data that is a whole EventBridge event |
//!
//! A release takes a hash whose version it does not know for that of a copy.

use serde_json::value::RawValue;

use super::content::{Canonical, next_token};
use super::{Envelope, Origin, lenient, sha256_hex};
use crate::support::json;

/// Hexadecimal digits that are kept of the hash with the subject.
const SUBJECT_DIGITS: usize = 32;
/// Hexadecimal digits that are kept of the hash of a place.
const PLACE_DIGITS: usize = 8;
/// How many values of a message are tried as the subject that an earlier decoder has read.
const MAX_FORMER_SUBJECTS: usize = 200;

impl Envelope {
    /// Returns a hash of event type, aggregate and data, which tells this event apart from another one with the same
    /// key.
    ///
    /// It does not depend on how the JSON is written, because services on the way can change white space, escapes, the
    /// order of keys and the form of numbers.
    #[must_use]
    pub fn content_hash(&self) -> String {
        self.hash_of(&self.canonical(&self.data), &self.aggregate_id)
    }

    /// Returns whether a stored content hash shows that another event has the same key.
    pub(crate) fn contradicts(&self, stored: &str) -> bool {
        let data = self.canonical(&self.data);
        let fits = |data: &Canonical, subject: &str| !is_other_content(stored, &self.hash_of(data, subject));
        !(fits(&data, &self.aggregate_id)
            || self.former_data().into_iter().any(|data| fits(&self.canonical(data), &self.aggregate_id))
            || self.former_subjects().iter().any(|subject| fits_earlier_release(stored, self, &data, subject)))
    }

    /// Returns whether a decoder of the user has read the event, so that a deployment can add or remove its subject.
    pub(crate) fn is_decoded(&self) -> bool {
        self.origin.subject_place.is_some()
    }

    fn canonical(&self, data: &RawValue) -> Canonical {
        if self.origin.is_bus_event { Canonical::of_bus_event(data) } else { Canonical::of(data) }
    }

    fn hashed_type(&self) -> &str {
        self.origin.first_type.as_ref().unwrap_or(&self.event_type)
    }

    fn hash_of(&self, data: &Canonical, subject: &str) -> String {
        let version = if self.origin.is_bus_event { "1e" } else { "1" };
        let whole = data.hash([self.hashed_type(), &self.aggregate_type, subject]);
        let stated = [self.aggregate_type.as_str(), subject].map(|part| !part.is_empty());
        match self.origin.subject_place.as_ref().filter(|_| stated.contains(&true)) {
            None => [version, ":", &whole].concat(),
            Some(place) => {
                let place = sha256_hex(&format!("{place} {} {}", stated[0], stated[1]));
                let rest = data.hash([self.hashed_type(), "", ""]);
                format!("{version}s:{rest}:{place:.PLACE_DIGITS$}:{whole:.SUBJECT_DIGITS$}")
            }
        }
    }

    /// Returns what else can have been the data, such as the whole message before its decoder named a part.
    fn former_data(&self) -> Vec<&RawValue> {
        let Origin { other_form, body, .. } = &self.origin;
        let mut former: Vec<&RawValue> = other_form.iter().chain(body).map(Box::as_ref).collect();
        if self.is_decoded() && body.is_none() {
            former.extend(json::members(self.data.get()).into_values());
        }
        former
    }

    /// Returns the values that a decoder can have read as the subject before it lost that field.
    fn former_subjects(&self) -> Vec<String> {
        let mut subjects = Vec::new();
        if self.is_decoded() && self.aggregate_id.is_empty() {
            let mut rest = self.origin.body.as_ref().unwrap_or(&self.data).get();
            while let Some((token, after)) = next_token(rest).filter(|_| subjects.len() < MAX_FORMER_SUBJECTS) {
                rest = after;
                let value = lenient::json(token).filter(|_| !after.trim_start().starts_with(':'));
                subjects.extend(value.and_then(lenient::text).map(String::from));
            }
        }
        subjects
    }
}

/// Returns whether `stored` is the hash with `subject` in the form that does not keep the subject apart.
fn fits_earlier_release(stored: &str, event: &Envelope, data: &Canonical, subject: &str) -> bool {
    Stored::parse(stored).is_some_and(|stored| stored.hash == data.hash([event.hashed_type(), "", subject]))
}

struct Stored<'a> {
    /// The version without the `s`.
    version: &'a str,
    hash: &'a str,
    /// The place, and the start of the hash that includes the subject.
    subject: Option<(&'a str, &'a str)>,
}

impl<'a> Stored<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (version, rest) = text.split_once(':')?;
        let Some(version) = version.strip_suffix('s') else { return Some(Self { version, hash: rest, subject: None }) };
        let (hash, subject) = rest.split_once(':')?;
        Some(Self { version, hash, subject: Some(subject.split_once(':')?) })
    }
}

/// Returns whether two hashes show that their events differ. Hashes of different versions show nothing.
pub(crate) fn is_other_content(stored: &str, own: &str) -> bool {
    let (one, other) = match (Stored::parse(stored), Stored::parse(own)) {
        (Some(one), Some(other)) if one.version == other.version => (one, other),
        (None, None) => return stored != own,
        _ => return false,
    };
    let differs = one.hash != other.hash;
    match (one.subject, other.subject) {
        (None, None) => differs,
        (Some((_, whole)), None) => differs && !other.hash.starts_with(whole),
        (None, Some((_, whole))) => differs && !one.hash.starts_with(whole),
        (Some(one), Some(other)) => differs || (one.0 == other.0 && one.1 != other.1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_of_different_versions_are_not_compared() {
        assert!(is_other_content("1:a", "1:b"));
        for stored in ["1:b", "2:a", "2s:a:p:a", "1e:a", "1s:a", "a", ""] {
            assert!(!is_other_content(stored, "1:b"), "{stored}");
        }
    }

    /// A change of this hash needs another version.
    #[test]
    fn the_hash_with_a_subject_does_not_change() {
        let mut event = Envelope::new("/shop", "1", "Paid", &250).unwrap();
        let without_subject = event.content_hash();
        event.aggregate_id = "a".to_owned();
        let whole = event.content_hash();
        event.origin.subject_place = Some("/account".to_owned());
        assert_eq!(event.content_hash(), format!("1s:{}:25b0d185:{}", &without_subject[2..], &whole[2..34]));
    }
}
