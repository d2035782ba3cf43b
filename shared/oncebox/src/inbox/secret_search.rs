//! Guesses whether a response has a secret, so that the inbox does not store it.
//!
//! Only names show a secret, and a client can choose them. A wrong guess therefore costs nothing but the replay. That is also why
//! this search is wider than those of calls and credentials.

use std::borrow::Cow;
use std::collections::HashSet;
use std::iter::successors;

use percent_encoding::percent_decode_str;

use super::secrets::{is_password, is_secret};
use crate::event::lenient;

/// The headers with credentials, which a body can also have as fields.
const HEADERS: [&str; 4] = ["authorization", "proxy-authorization", "cookie", "set-cookie"];
/// Parts of the names of an application's own headers for a login, such as `x-session-id`.
const IN_OWN_HEADERS: [&str; 3] = ["auth", "jwt", "session"];
/// How often JSON can be packed into a string of other JSON, or a link into a link.
const MAX_PACKING: usize = 3;

/// Returns whether a header, a field or a parameter with this name can have a secret.
pub(crate) fn names_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    is_secret(&name)
        || is_password(&name)
        || HEADERS.contains(&name.as_str())
        // The fields of a presigned POST allow an upload.
        || name == "x-amz-signature"
        || (name.starts_with("x-") && IN_OWN_HEADERS.iter().any(|part| name.contains(part)))
}

/// Returns whether a body or the value of a header can have a secret: in a field of JSON, in a form or in a link.
pub(crate) fn may_have_secret(text: &str) -> bool {
    search(text, MAX_PACKING) || has_secret_field(embedded_fields(text))
}

fn search(text: &str, packing: usize) -> bool {
    let is_in_parameters = |text: &str| has_secret_parameter(text) || has_link_with_password(text);
    has_secret_field(lenient::fields(text))
        || is_in_parameters(text)
        || successors(unescaped(text), |text| unescaped(text)).take(MAX_PACKING).any(|text| is_in_parameters(&text))
        || (packing > 0 && lenient::escaped_strings(text).any(|string| search(&string, packing - 1)))
}

/// Returns what looks like a field in a text that is no JSON: `"name": `, `name: "`, `name = ` and `<name>`.
fn embedded_fields(text: &str) -> impl Iterator<Item = (Cow<'_, str>, &str)> {
    let text = if text.starts_with(['{', '[']) { "" } else { text };
    text.match_indices([':', '=', '>']).filter_map(|(position, sign)| {
        let (before, value) = (text.get(..position)?, text.get(position + sign.len()..)?.trim_start());
        let name = last_name(before.strip_suffix(['"', '\'', ' ']).unwrap_or(before))?;
        // Without these signs, a sentence or a label such as `<b>Password:</b>` would count.
        let is_field = match sign {
            ":" => before.ends_with(['"', '\'']) || value.starts_with(['"', '\'']),
            "=" => before.ends_with(' '),
            _ => before.strip_suffix(name)?.ends_with(['<', ':']) && !value.starts_with('<'),
        };
        is_field.then(|| (name.into(), value))
    })
}

/// Decodes a link that is the parameter of another link, or whose equals signs a template has escaped for HTML.
fn unescaped(text: &str) -> Option<String> {
    let plain = text.contains(['%', '&']).then(|| percent_decode_str(text).decode_utf8_lossy())?;
    Some(plain.replace("&#x3D;", "=").replace("&#61;", "=")).filter(|plain| plain != text)
}

fn has_secret_field<'a>(mut fields: impl Iterator<Item = (Cow<'a, str>, &'a str)>) -> bool {
    // The rows of a long list repeat their names.
    let mut checked = HashSet::new();
    fields.any(|(name, value)| {
        let members = value.strip_prefix(['{', '[']).map(str::trim_start);
        let is_empty = members.is_some_and(|members| members.starts_with(['}', ']']))
            || ["\"\"", "null", "true", "false"].iter().any(|empty| value.starts_with(empty));
        // `api_keys` is a list of secrets, but `max_tokens` is a number.
        let singular = name.strip_suffix('s').filter(|_| members.is_some());
        !is_empty
            && checked.insert((name.clone(), members.is_some()))
            && (names_secret(&name) || singular.is_some_and(names_secret))
    })
}

/// Looks at each `name=value`, wherever it is.
fn has_secret_parameter(text: &str) -> bool {
    text.match_indices('=').filter_map(|(position, _)| text.split_at_checked(position)).any(|(before, after)| {
        let Some(name) = last_name(before) else { return false };
        let value = first_value(after);
        // HTML and multipart bodies name a field of a form like this.
        let name = if name == "name" && (after.starts_with("=\"") || before.ends_with(" name")) { value } else { name };
        // Whoever has the signature of a presigned URL can use it.
        let is_signature = name == "sig" || name.to_ascii_lowercase().ends_with("signature");
        !["", "true", "false"].contains(&value) && (is_signature || names_secret(name))
    })
}

/// Returns the name that ends the text, unless it is part of a path or of binary data.
fn last_name(text: &str) -> Option<&str> {
    let before = text.trim_end_matches(|char: char| char.is_alphanumeric() || "_-.[]".contains(char));
    let is_separator = |char: char| char != '/' && (char.is_ascii_punctuation() || char.is_whitespace());
    text.get(before.len()..).filter(|_| before.chars().next_back().is_none_or(is_separator))
}

/// Returns the value after the equals sign that begins the text.
fn first_value(text: &str) -> &str {
    let text = text.strip_prefix('=').unwrap_or(text);
    let text = text.strip_prefix(['"', '\'']).unwrap_or(text);
    text.split(|char: char| char.is_whitespace() || "&#;,=\"'\\<>}".contains(char)).next().unwrap_or_default()
}

/// Looks for a link such as `postgres://user:password@host`.
fn has_link_with_password(text: &str) -> bool {
    text.split("://").skip(1).any(|rest| {
        let authority = rest.split(|char: char| char.is_whitespace() || "/?#\"".contains(char)).next();
        authority.and_then(|authority| authority.rsplit_once('@')).is_some_and(|(user, _)| user.contains(':'))
    })
}

#[cfg(test)]
mod tests {
    use super::may_have_secret;

    #[test]
    fn a_secret_is_found_in_a_page_a_stream_and_a_presigned_post() {
        for text in [
            r#"<p>a 5" disk</p><script>x={"access_token": "a"}</script>"#,
            r#"data: {"token":"a"}"#,
            "<input type='hidden' name='id_token' value='a'>",
            "<input name=id_token value=a>",
            r#"<script>opener.postMessage({access_token: "a"})</script>"#,
            "<r><AccessToken>a</AccessToken></r>",
            "<sts:SessionToken>a</sts:SessionToken>",
            "aws_secret_access_key = a",
            r#"<a href="/r?a&#x3D;1&amp;token&#x3D;a">"#,
            r#"{"u":"/a?n=%2Fb%3Fn%3D%252Fc%253Ftoken%253Da"}"#,
            r#"{"fields":{"X-Amz-Signature":"a"}}"#,
        ] {
            assert!(may_have_secret(text), "{text}");
        }
        assert!(!may_have_secret(r#"data: {"total":5,"token":null} <input name='city'>"#));
        assert!(!may_have_secret("<b>Password:</b> <Token></Token> A new password: please choose one. 100%"));
    }
}
