//! Reads the new body of a message, and checks it, because an edit keeps no copy of the old one.

use std::fs;
use std::path::Path;

use oncebox::quarantine::QuarantinedMessage;
use serde::de::IgnoredAny;

use crate::failure::Failure;
use crate::refusal::Refusal;
use crate::text::text;

/// The largest message with its attributes that any queue accepts. Source: `SendMessage` in the SQS API reference.
const MAX_BYTES: usize = 1024 * 1024;

/// Reads the file with a new body. It is in UTF-8, or in the encoding that its byte order mark names.
pub(crate) fn read_body(file: &Path) -> Result<String, Failure> {
    let bytes = fs::read(file).map_err(|error| Failure::Usage(text!("could not read {}: {error}", file.display())))?;
    let (body, _, has_errors) = encoding_rs::UTF_8.decode(&bytes);
    if has_errors {
        return Err(Failure::Usage(text!("the new body is neither UTF-8 nor UTF-16; save it as UTF-8")));
    }
    Ok(body.into_owned())
}

/// Refuses an edited message that is blank, or that no redrive could send.
pub(super) fn check(QuarantinedMessage { body, attributes, .. }: &QuarantinedMessage) -> Result<(), Failure> {
    let refuse = |problem| Err(Refusal::new(problem).into());
    if body.trim().is_empty() {
        return refuse(text!("the new body is empty; to remove the message, discard it"));
    }

    let values = attributes.iter().map(|(name, one)| (format!("attribute {name}"), &one.value));
    for (part, value) in values.chain([("new body".to_owned(), body)]) {
        if let Some(code) = value.chars().find(|char| !is_accepted(*char)).map(u32::from) {
            return refuse(text!(
                "the {part} contains the character U+{code:04X}, which SQS rejects; remove it, or escape it in JSON as \\u{code:04x}"
            ));
        }
    }

    let sizes = attributes.iter().map(|(name, one)| name.len() + one.data_type.len() + one.value.len());
    let bytes = body.len() + sizes.sum::<usize>();
    if bytes > MAX_BYTES {
        return refuse(text!("the message would have {bytes} bytes, and SQS accepts {MAX_BYTES}; shorten its body"));
    }
    Ok(())
}

fn is_accepted(char: char) -> bool {
    matches!(char, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..)
}

/// Returns line and column of the mistake in a body that seems meant as JSON. A decoder can also accept other text.
pub(super) fn json_mistake(old: &str, new: &str) -> Option<(usize, usize)> {
    // A stored body can begin with a byte order mark, which consumers ignore.
    let [old, new] = [old, new].map(|body| body.trim_start_matches('\u{feff}'));
    let is_meant = [old, new].iter().any(|body| body.trim_start().starts_with(['{', '[']));
    let error = serde_json::from_str::<IgnoredAny>(new).err().filter(|_| is_meant)?;
    Some((error.line(), error.column()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_meant_as_json_can_be_broken() {
        assert_eq!(json_mistake("garbage", "\n{bad"), Some((2, 2)));
        assert!(json_mistake("{}", r#""a": 1}"#).is_some());
        assert_eq!([json_mistake("{bad", "{}"), json_mistake("a;1", "a;2")], [None, None]);
        assert_eq!(json_mistake("\u{feff}{bad", "\u{feff}{}"), None);
    }
}
