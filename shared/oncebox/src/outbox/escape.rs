//! The values of message attributes for SNS.
//!
//! SNS reads each value as the inside of a JSON string. If one is not valid there, SNS accepts the message, and then drops it
//! for every subscription that filters by any attribute. It also refuses a request with a character above U+FFFF.

use std::borrow::Cow;

use serde_json::Value;

const MAX_CHARACTER: char = '\u{ffff}';

/// Escapes a value as JSON does, if SNS would drop or refuse it. A value that its producer has escaped stays as it is.
pub(crate) fn escaped_for_sns(value: &str) -> Cow<'_, str> {
    if is_valid(value) {
        return value.into();
    }
    let quoted = Value::from(value).to_string();
    let mut escaped = String::with_capacity(quoted.len());
    for character in quoted.get(1..quoted.len() - 1).unwrap_or_default().chars() {
        if character <= MAX_CHARACTER {
            escaped.push(character);
        } else {
            escaped.extend(character.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")));
        }
    }
    escaped.into()
}

fn is_valid(value: &str) -> bool {
    let is_plain = |character| matches!(character, ' '..=MAX_CHARACTER) && !matches!(character, '"' | '\\');
    if value.chars().all(is_plain) {
        return true;
    }
    value.chars().all(|character| character <= MAX_CHARACTER)
        && serde_json::from_str::<String>(&format!("\"{value}\"")).is_ok()
}
