//! Removes the passwords from a request before it is hashed, because a reader of the inbox could test guesses against that hash.
//!
//! Each function returns `None` if it finds no password. An empty value, `null` and a flag are none.

use percent_encoding::percent_decode;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::target::RequestTarget;
use crate::event::lenient;
use crate::inbox::secrets::is_password;

pub(super) fn out_of_query(target: &RequestTarget) -> Option<RequestTarget> {
    let has_name = |name: &[u8]| is_password(&String::from_utf8_lossy(name));
    target.query.iter().find(|(name, value)| !value.is_empty() && has_name(name))?;

    let mut target = target.clone();
    target.query.retain(|(name, _)| !has_name(name));
    if let Some(sent) = target.sent_query.as_object_mut() {
        sent.retain(|name, _| !is_password(name));
    }
    Some(target)
}

pub(super) fn out_of_json(body: &[u8]) -> Option<Vec<u8>> {
    let json = str::from_utf8(body).ok()?;
    // What is left of the text always ends where the text ends, so a length is a position.
    let (mut kept, mut rest) = (String::new(), json);
    for (name, value) in lenient::fields(json) {
        let has_content = !["\"\"", "null", "true", "false"].iter().any(|empty| value.starts_with(empty));
        if value.len() <= rest.len() && has_content && is_password(&name) {
            let password = <&RawValue>::deserialize(&mut serde_json::Deserializer::from_str(value));
            if kept.is_empty() {
                // `null` is longer than a digit, and a buffer that grows would double.
                kept.reserve(json.len() + json.len() / 2);
            }
            kept.extend([rest.get(..rest.len() - value.len())?, "null"]);
            rest = password.ok().and_then(|password| value.strip_prefix(password.get())).unwrap_or_default();
        }
    }
    (!kept.is_empty()).then(|| (kept + rest).into_bytes())
}

pub(super) fn out_of_form(body: &[u8]) -> Option<Vec<u8>> {
    let has_password = |field: &&[u8]| {
        let mut parts = field.splitn(2, |byte| *byte == b'=');
        let name = percent_decode(parts.next().unwrap_or_default()).decode_utf8_lossy();
        parts.next().is_some_and(|value| !value.is_empty()) && is_password(&name)
    };
    let fields = || body.split(|byte| *byte == b'&');
    fields().find(has_password)?;

    let mut kept = Vec::with_capacity(body.len());
    for field in fields().filter(|field| !has_password(field)) {
        kept.extend_from_slice(field);
        kept.push(b'&');
    }
    kept.pop();
    Some(kept)
}

pub(super) fn out_of_multipart(body: &[u8], boundary: &str) -> Option<Vec<u8>> {
    let (mut kept, mut has_password) = (Vec::with_capacity(body.len()), false);
    let (mut is_in_head, mut is_in_password) = (false, false);
    for line in body.split_inclusive(|byte| *byte == b'\n') {
        if line.strip_prefix(b"--").is_some_and(|rest| rest.starts_with(boundary.as_bytes())) {
            (is_in_head, is_in_password) = (true, false);
        } else if is_in_head {
            is_in_head = !line.trim_ascii().is_empty();
            is_in_password |= names_password(&String::from_utf8_lossy(line));
        } else if is_in_password {
            has_password |= !line.trim_ascii().is_empty();
            continue;
        }
        kept.extend_from_slice(line);
    }
    has_password.then_some(kept)
}

/// Returns whether a header of a part is like `Content-Disposition: form-data; name="password"`.
fn names_password(header: &str) -> bool {
    header.split(';').filter_map(|parameter| parameter.trim().strip_prefix("name=")).any(is_password)
}
