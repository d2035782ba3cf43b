//! The hash of an event's content, which stays the same when a service parses the JSON and writes it again.

use std::borrow::Cow;

use serde_json::value::{RawValue, to_raw_value};
use sha2::{Digest, Sha256};

use super::members::{END, Members, OpenObject};
use crate::support::json::{self, Text};

/// Begins the hash of an object's members. UTF-8 has neither this byte nor the next.
const HASHED: u8 = 0xFC;
/// Begins the size and the members of an object that is shorter than its hash.
const SHORT: u8 = 0xFD;
const HASH_BYTES: usize = 32;

/// The canonical form of an event's data: decoded strings, exact numbers, and for each object a brace and the hash of its sorted
/// members. Short objects are hashed only by [`with_canonical`], because a list of them would grow elevenfold.
pub(super) struct Canonical(Vec<u8>);

impl Canonical {
    pub(super) fn of(data: &RawValue) -> Self {
        let mut canonical = Members::for_json(data.get());
        add_json(&mut canonical, data.get());
        Self(canonical.bytes)
    }

    /// Leaves out what changes in a whole EventBridge event when its producer retries.
    pub(super) fn of_bus_event(event: &RawValue) -> Self {
        let mut members = json::members(event.get());
        members.retain(|name, _| !matches!(name.as_str(), "id" | "time" | "replay-name"));
        let stable = to_raw_value(&members).ok().filter(|_| !members.is_empty());
        Self::of(stable.as_deref().unwrap_or(event))
    }

    /// Returns the hash of `attributes` and the data, in hexadecimal digits.
    pub(super) fn hash(&self, attributes: [&str; 3]) -> String {
        let add = |digest: Sha256, text| digest.chain_update(text).chain_update([END]);
        hex::encode(with_canonical(attributes.into_iter().fold(Sha256::new(), add), &self.0).finalize())
    }
}

/// Returns a hash of a JSON value that does not depend on its spelling.
#[cfg(feature = "aws")]
pub(crate) fn json_hash(json: &RawValue) -> String {
    hex::encode(with_canonical(Sha256::new(), &Canonical::of(json).0).finalize())
}

/// Adds the canonical form of a JSON value.
///
/// It does not call itself, because data can be nested deeper than the stack allows.
fn add_json(canonical: &mut Members, json: &str) {
    let mut objects = Vec::new();
    let mut rest = json;
    while let Some((token, after)) = next_token(rest) {
        rest = after;
        match token.as_bytes() {
            b"{" => objects.push(canonical.open()),
            b"}" => objects.pop().into_iter().for_each(|object| close(canonical, object)),
            b"[" | b"]" => canonical.bytes.extend_from_slice(token.as_bytes()),
            [b'"', ..] if after.trim_ascii_start().starts_with(':') => canonical.add_key(&decode(token)),
            [b'"', ..] => {
                canonical.bytes.push(b'"');
                add(&mut canonical.bytes, &decode(token));
            }
            b"true" | b"false" | b"null" => add(&mut canonical.bytes, token),
            // `exact_number` gives the same, but allocates three times.
            [.., b'1'..=b'9'] if token.bytes().all(|byte| byte.is_ascii_digit()) => {
                canonical.bytes.extend_from_slice(token.as_bytes());
                add(&mut canonical.bytes, "e0");
            }
            _ => add(&mut canonical.bytes, &exact_number(token).unwrap_or_else(|| token.to_owned())),
        }
    }
}

/// Replaces the members of an object by their hash, so that the time does not grow with the depth. Equal keys keep their order,
/// because the last one counts for most parsers.
fn close(canonical: &mut Members, object: OpenObject) {
    let mut form = [0; HASH_BYTES + 1];
    let form = match u8::try_from(canonical.size(object)) {
        Ok(size) if usize::from(size) < HASH_BYTES => {
            let bytes = [SHORT, size].into_iter().chain(canonical.sorted(object).flatten().copied());
            form.iter_mut().zip(bytes).for_each(|(place, byte)| *place = byte);
            form.get(..usize::from(size) + 2).unwrap_or_default()
        }
        _ => {
            let [mark, hash @ ..] = &mut form;
            *mark = HASHED;
            *hash = canonical.sorted(object).fold(Sha256::new(), with_canonical).finalize().into();
            &form
        }
    };
    canonical.close(object);
    canonical.bytes.extend_from_slice(form);
}

/// Adds a part of a canonical form to a hash. It calls itself only for a short object, which has few levels.
fn with_canonical(mut hash: Sha256, mut rest: &[u8]) -> Sha256 {
    loop {
        let plain = rest.iter().position(|byte| matches!(*byte, HASHED | SHORT)).unwrap_or(rest.len());
        let (plain, object) = rest.split_at(plain);
        hash.update(plain);
        let (members, after) = match object {
            [SHORT, size, after @ ..] => after.split_at_checked(usize::from(*size)),
            [_, after @ ..] => after.split_at_checked(HASH_BYTES),
            [] => return hash,
        }
        .unwrap_or_default();
        hash.update(b"{");
        if object.starts_with(&[SHORT]) {
            hash.update(with_canonical(Sha256::new(), members).finalize());
        } else {
            hash.update(members);
        }
        rest = after;
    }
}

/// Returns the text of a string in quotation marks.
pub(super) fn decode(string: &str) -> Cow<'_, str> {
    if !string.bytes().any(|byte| byte == b'\\') {
        return Cow::Borrowed(string.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(string));
    }
    // A string without a decoded form, such as half of a surrogate pair, stays as it is.
    serde_json::from_str(string).map_or(Cow::Borrowed(string), |Text(text)| text)
}

fn add(canonical: &mut Vec<u8>, text: &str) {
    canonical.extend_from_slice(text.as_bytes());
    canonical.push(END);
}

/// Splits valid JSON after its first bracket, string, number or literal.
#[inline]
pub(super) fn next_token(json: &str) -> Option<(&str, &str)> {
    let json =
        json.get(json.bytes().position(|byte| !matches!(byte, b' ' | b'\n' | b'\r' | b'\t' | b',' | b':'))?..)?;
    let length = match json.bytes().next()? {
        b'{' | b'}' | b'[' | b']' => 1,
        b'"' => {
            let mut end = 1;
            loop {
                end += json.as_bytes().get(end..)?.iter().position(|byte| matches!(byte, b'"' | b'\\'))?;
                if json.as_bytes().get(end) == Some(&b'"') {
                    break end + 1;
                }
                end += 2;
            }
        }
        _ => {
            let is_end = |byte| matches!(byte, b' ' | b'\n' | b'\r' | b'\t' | b',' | b'}' | b']');
            json.bytes().position(is_end).unwrap_or(json.len())
        }
    };
    json.split_at_checked(length)
}

/// Returns the digits and the exponent, which are the same for `1250`, `1250.0` and `1.25e3`, or `None` if the exponent
/// is too large.
pub(super) fn exact_number(number: &str) -> Option<String> {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (sign, mantissa) = mantissa.strip_prefix('-').map_or(("", mantissa), |mantissa| ("-", mantissa));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all_digits = [whole, fraction].concat();
    let digits = all_digits.trim_end_matches('0');
    let zeros = i64::try_from(all_digits.len() - digits.len()).ok()?;
    let exponent =
        exponent.parse::<i64>().ok()?.checked_sub(i64::try_from(fraction.len()).ok()?)?.checked_add(zeros)?;
    let digits = digits.trim_start_matches('0');
    Some(if digits.is_empty() { "0".to_owned() } else { [sign, digits, "e", &exponent.to_string()].concat() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(data: &str) -> String {
        Canonical::of(serde_json::from_str(data).unwrap()).hash(["Paid", "Account", "a"])
    }

    #[test]
    fn rewritten_json_has_the_same_hash() {
        for (one, other) in [
            (r#"{"a":1,"b":{"c":[],"d":2}}"#, "\r\n{ \"b\" : {\"d\":2 ,\t\"c\":[ ]} , \"a\":1 }"),
            (r#""ü/\n\"\\""#, r#""\u00FC\/\u000a\u0022\\""#),
            (r#"{"ü":1}"#, r#"{"\u00fc":1}"#),
            ("1250", "1250.0"),
            ("1250", "1.25E+3"),
            ("-0.10", "-1e-1"),
            ("0", "-0.000e7"),
            ("123456789012345678901234567890", "123456789012345678901234567890.0"),
            ("1e99999999999999999999", "1e99999999999999999999"),
            (r#""\ud800""#, r#""\ud800""#),
        ] {
            assert_eq!(hash(one), hash(other), "{one} {other}");
        }
    }

    #[test]
    fn other_content_has_another_hash() {
        let values = [
            "null",
            "true",
            "false",
            "0",
            "1",
            "-1",
            "10",
            "0.1",
            "1e400",
            "1e401",
            "9007199254740992",
            "9007199254740993",
            r#""""#,
            r#""1""#,
            r#""null""#,
            r#""a""#,
            r#""a\"""#,
            "[]",
            "[[]]",
            "[[],[]]",
            "[1,2]",
            "[2,1]",
            "[12]",
            r#"["a","b"]"#,
            r#"["ab"]"#,
            "{}",
            "[{}]",
            r#"{"a":1}"#,
            r#"{"a":2}"#,
            r#"{"a":1,"a":2}"#,
            r#"{"a":2,"a":1}"#,
            r#"{"a":{"b":1}}"#,
            r#"{"a":{},"b":1}"#,
            r#"{"a":[1],"b":2}"#,
            r#"{"a":[1,2]}"#,
            r#"["a",1]"#,
            r#"{"":"a"}"#,
            r#"{"a":""}"#,
            r#"{"a":"b:1"}"#,
            r#"{"a:b":1}"#,
        ];
        let hashes: std::collections::HashSet<String> = values.iter().map(|value| hash(value)).collect();
        assert_eq!(hashes.len(), values.len());
        let data = Canonical::of(serde_json::from_str("{}").unwrap());
        assert_ne!(data.hash(["ab", "c", ""]), data.hash(["a", "bc", ""]));
    }

    /// A change of this hash needs another version.
    #[test]
    fn the_canonical_form_does_not_change() {
        assert_eq!(
            hash(r#"{"b":[1.5,"ü",null],"a":{}}"#),
            "b41468150576593e6a22bd47b2ac71fc37eb11e00f03a50881e59cc7ba3505b0"
        );
    }

    #[test]
    fn deeply_nested_data_does_not_overflow_the_stack() {
        let nested = |depth| format!("{}1{}", r#"{"b":[0,"#.repeat(depth), r#"],"a":0}"#.repeat(depth));
        assert_ne!(hash(&nested(20_000)), hash(&nested(20_001)));
    }
}
