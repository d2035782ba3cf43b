//! Tells a wrong pointer from an optional field that a message really lacks.
//!
//! Many producers leave out a tenant or a version in some messages. A missing field is therefore reported only if the message
//! has a value under almost the same name. That stops the event only if the name is in the same place, and differs in case or
//! separators, because a guest's `user_ip` is no typo of `user_id`. The search stays out of the nested data, where a `version` is that of an entity.

use serde_json::value::RawValue;

use super::field::follow;
use super::message::RawMessage;
use crate::event::body::event_bus_detail;
use crate::event::lenient;
use crate::support::json;

/// Where producers put what describes a message, besides the top level.
const HEADERS: [&str; 4] = ["meta", "metadata", "header", "headers"];
/// Letters in a row that a typo can change, add or swap.
const MAX_DIFFERENT: usize = 2;
/// Letters that two similar names share at least, so that `time` is not taken for `type`.
const MIN_SHARED: usize = 3;

/// Returns the name of a value that `is_meant`. It looks into the object at `parent`, the producer's top level, the usual
/// [`HEADERS`] and the message attributes.
///
/// `is_meant` receives the pointer of the object, which a message attribute lacks, and the value's name and text.
pub(super) fn find_name(
    root: &RawValue,
    parent: Option<&str>,
    message: &RawMessage<'_>,
    is_meant: impl Fn(Option<&str>, &str, &str) -> bool,
) -> Option<String> {
    let top = if event_bus_detail(root.get()).is_some() { "/detail" } else { "" };
    // Following a pointer parses the message, which a search for the name mostly avoids.
    let headers: Vec<_> =
        HEADERS.iter().filter(|name| root.get().contains(**name)).map(|name| format!("{top}/{name}")).collect();
    let has_meant_text =
        |object: Option<&str>, name: &str, text: &str| !text.trim().is_empty() && is_meant(object, name, text);
    let mut objects = headers.iter().map(String::as_str).chain(parent.filter(|parent| *parent != top)).chain([top]);
    let field = objects.find_map(|object| {
        json::members(follow(root, object)?.get())
            .into_iter()
            .find_map(|(name, value)| has_meant_text(Some(object), &name, &lenient::text(value)?).then_some(name))
    });
    field.or_else(|| Some(message.attributes().find(|(name, text)| has_meant_text(None, name, text))?.0.to_owned()))
}

/// Returns whether two names differ only by a typo, by capitals or by separators.
pub(super) fn is_similar(one: &str, other: &str) -> bool {
    let (one, other) = (letters(one), letters(other));
    let start = one.iter().zip(&other).take_while(|(a, b)| a == b).count();
    let end = one.iter().skip(start).rev().zip(other.iter().skip(start).rev()).take_while(|(a, b)| a == b).count();
    let different = one.len().max(other.len()) - start - end;
    different == 0 || (different <= MAX_DIFFERENT && start + end >= MIN_SHARED)
}

/// Returns whether two names differ only by capitals or by separators.
pub(super) fn is_respelled(one: &str, other: &str) -> bool {
    letters(one) == letters(other)
}

/// Returns whether producers use this name only for a schema version.
pub(super) fn names_version(name: &str) -> bool {
    let name: String = letters(name).into_iter().collect();
    ["schemaversion", "eventversion", "dataversion", "messageversion"].contains(&name.as_str())
}

/// Returns whether this name can be that of a schema version, or that of an entity's version.
pub(super) fn is_bare_version(name: &str) -> bool {
    ["v", "ver", "version"].contains(&String::from_iter(letters(name)).as_str())
}

fn letters(name: &str) -> Vec<char> {
    name.chars().filter(|char| char.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_similar_if_a_typo_explains_the_difference() {
        for (one, other) in [("verison", "version"), ("tennant", "tenant"), ("tenant", "Tenant-Id"), ("v", "V")] {
            assert!(is_similar(one, other) && is_similar(other, one), "{one}");
        }
        for (one, other) in [("time", "type"), ("time", "item"), ("userId", "orderId"), ("id", "paid"), ("", "a")] {
            assert!(!is_similar(one, other) && !is_similar(other, one), "{one}");
        }
    }
}
