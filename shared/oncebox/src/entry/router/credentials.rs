//! The headers and parameters by which an application's own login tells apart people who are one caller to oncebox.
//!
//! A stored response belongs to them. They are no part of the row's key, because a repeat with a refreshed token would then commit
//! again. Their hash is stored, so its form must not change.

use axum::http::header::COOKIE;
use axum::http::{HeaderMap, HeaderName};
use sha2::{Digest, Sha256};

use super::target::Parameter;
use crate::inbox::Credentials;
use crate::inbox::secrets::{is_password, is_secret};

/// Parts of the names of credentials that need not be secret elsewhere, such as `x-session-id` and `x-device-token`.
const OF_LOGINS: [&str; 4] = ["auth", "jwt", "session", "token"];
/// Parts of the names of the tokens against cross-site requests, which can change between two attempts.
const AGAINST_FORGERY: [&str; 4] = ["csrf", "xsrf", "antiforgery", "requestverification"];
/// Parts of the names of other headers that are new for each attempt.
const OF_ONE_ATTEMPT: [&str; 4] = ["captcha", "nonce", "signature", "timestamp"];
/// The headers and cookies that tools, analytics and proxies change between two attempts, and that are never a login. A cookie's
/// name ends with `=`, and `*` stands for any end.
const NO_LOGINS: [&str; 16] = [
    "postman-token",
    "x-amzn-lambda-*",
    "x-aws-waf-token",
    "aws-waf-token=",
    "AWSALB=",
    "AWSALBCORS=",
    "AWSALBTG=",
    "AWSALBTGCORS=",
    "__cf_bm=",
    "_cfuvid=",
    "cf_clearance=",
    "_fbp=",
    "_ga=",
    "_ga_*",
    "_gat=",
    "_gid=",
];

/// Returns the credentials of a request. The `key` salts their hash, so that two rows do not show a common sender.
/// If AWS has verified a signature, that and its session are left out.
pub(super) fn of(headers: &HeaderMap, query: &[Parameter], key: &str, is_signed: bool) -> Credentials {
    // A route with an identity of its own does not compare the query. Its passwords are never hashed.
    let is_token = |name: &str| is_secret(name) && !is_password(name) && !(is_signed && name.starts_with("X-Amz-"));
    let tokens = query.iter().filter(|(name, _)| is_token(&String::from_utf8_lossy(name)));
    let mut found = Vec::from_iter(tokens.map(|(name, value)| (name.as_slice(), value.as_slice())));
    for (name, value) in headers {
        let value = value.as_bytes().trim_ascii();
        if name == COOKIE {
            found.extend(cookies(value));
        } else if is_password(name.as_str()) || (is_credential(name) && has_scheme(value, b"basic ")) {
            return Credentials::Password;
        } else if is_credential(name) && !(is_signed && is_of_signature(name, value)) {
            found.push((name.as_str().as_bytes(), value));
        }
    }
    // The sort is stable, so the values of one name keep their order.
    found.sort_by_key(|&(name, _)| name);

    let all = hash(&found, key);
    found.retain(|(name, _)| !is_no_login(name));
    Credentials::Tokens { all, narrow: hash(&found, key) }
}

fn hash(credentials: &[(&[u8], &[u8])], key: &str) -> String {
    let mut hash = Sha256::new();
    for part in credentials.iter().copied().flat_map(<[_; 2]>::from).chain([key.as_bytes()]) {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    hex::encode(hash.finalize())
}

fn is_no_login(name: &[u8]) -> bool {
    NO_LOGINS.iter().any(|known| match known.strip_suffix('*') {
        Some(start) => name.starts_with(start.as_bytes()),
        None => name == known.as_bytes(),
    })
}

fn is_credential(name: &HeaderName) -> bool {
    let name = name.as_str();
    (is_secret(name) || has_part(name, OF_LOGINS))
        && !has_part(name, AGAINST_FORGERY)
        && !has_part(name, OF_ONE_ATTEMPT)
}

fn is_of_signature(name: &HeaderName, value: &[u8]) -> bool {
    name == "x-amz-security-token" || (name == "authorization" && has_scheme(value, b"aws4-"))
}

/// Returns each cookie that can be a session, and before it its name with `=`, which no header has.
fn cookies(header: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let cookies = header.split(|byte| *byte == b';').map(<[u8]>::trim_ascii);
    let named = cookies.filter_map(|cookie| Some((cookie.split_inclusive(|byte| *byte == b'=').next()?, cookie)));
    named.filter(|(name, _)| !has_part(&String::from_utf8_lossy(name).to_ascii_lowercase(), AGAINST_FORGERY))
}

fn has_part(name: &str, parts: [&str; 4]) -> bool {
    parts.iter().any(|part| name.contains(part))
}

fn has_scheme(value: &[u8], scheme: &[u8]) -> bool {
    value.get(..scheme.len()).is_some_and(|start| start.eq_ignore_ascii_case(scheme))
}
