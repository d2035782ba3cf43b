//! The names that say "secret", for headers, the parameters of a query and the fields of JSON.
//!
//! The end of a name says what its value is, so `new_password` is a secret and `password_changed_at` is not. Case and
//! separators do not count, so `DD-API-KEY`, `api_key` and `apiKey` end alike.

/// What a password's name ends with, whatever comes before.
const PASSWORDS: [&str; 5] = ["password", "passwd", "passphrase", "passcode", "pwd"];
/// What the name of any other secret ends with.
const SECRETS: [&str; 2] = ["secret", "jwt"];
/// The whole names of secrets whose ends are harmless elsewhere, as in `payment_authorization`.
const LOGINS: [&str; 2] = ["xauth", "xauthorization"];
/// The kinds of keys that are secret. Most other keys identify something, as `Idempotency-Key` does.
const SECRET_KEYS: [&str; 12] = [
    "access",
    "api",
    "app",
    "application",
    "auth",
    "encryption",
    "functions",
    "master",
    "private",
    "secret",
    "signing",
    "subscription",
];
/// The kinds of tokens that are no secret: a place in a list, a key for idempotency, or the name of a card or a device.
const PUBLIC_TOKENS: [&str; 16] = [
    "card",
    "client",
    "continuation",
    "cursor",
    "delta",
    "device",
    "idempotency",
    "next",
    "page",
    "pagination",
    "payment",
    "prev",
    "previous",
    "request",
    "skip",
    "sync",
];

/// Returns whether `name` says that its value is a secret.
pub(crate) fn is_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace(|char: char| !char.is_alphanumeric(), "");
    let ends_with = |text: &str, ends: &[&str]| ends.iter().any(|end| text.ends_with(end));
    ends_with(&name, &PASSWORDS)
        || ends_with(&name, &SECRETS)
        || LOGINS.contains(&name.as_str())
        || name.strip_suffix("key").is_some_and(|kind| ends_with(kind, &SECRET_KEYS))
        || name.strip_suffix("token").is_some_and(|kind| !ends_with(kind, &PUBLIC_TOKENS))
}

/// Returns whether a parameter of a URL or a form has a secret. A flag such as `include_token=true` has none.
#[cfg(feature = "http")]
pub(crate) fn is_secret_parameter(name: &str, value: &str) -> bool {
    is_secret(name) && !["", "true", "false"].contains(&value)
}

/// Returns whether `name` says that its value is a secret that a person has chosen, so that its hash can confirm a guess.
pub(crate) fn is_password(name: &str) -> bool {
    /// What forms append if they have several fields for passwords.
    const ROLES: [&str; 12] = [
        "",
        "again",
        "check",
        "confirm",
        "confirmation",
        "confirmed",
        "current",
        "new",
        "old",
        "repeat",
        "retype",
        "verify",
    ];

    // Each of these names has "pa", "pi" or "pw", and a large body has a million other names.
    let letters = || name.bytes().filter(u8::is_ascii_alphabetic).map(|letter| letter.to_ascii_lowercase());
    if !name.bytes().any(|byte| byte.eq_ignore_ascii_case(&b'p'))
        || !letters().zip(letters().skip(1)).any(|pair| matches!(pair, (b'p', b'a' | b'i' | b'w')))
    {
        return false;
    }
    let name = name.to_ascii_lowercase().replace(|char: char| !char.is_alphabetic(), "");
    let mut stems = ROLES.iter().filter_map(|role| name.strip_suffix(role));
    let is_short = |stem: &str| ROLES.iter().any(|role| matches!(stem.strip_prefix(role), Some("pass" | "pin")));
    stems.any(|stem| is_short(stem) || PASSWORDS.iter().any(|end| stem.ends_with(end)))
}

#[cfg(test)]
mod tests {
    use super::{is_password, is_secret};

    #[test]
    fn a_password_can_have_its_role_at_either_end_of_its_name() {
        for name in "password new_password passwordConfirmation password2 user[password] PIN pass".split(' ') {
            assert!(is_password(name), "{name}");
        }
        for name in "old_pin confirm_pin newPass password_retype".split(' ') {
            assert!(is_password(name), "{name}");
        }
        for name in "password_changed_at password_hint boarding_pass spin new access_token".split(' ') {
            assert!(!is_password(name), "{name}");
        }
    }

    #[test]
    fn the_end_of_a_name_says_whether_it_is_a_secret() {
        let secrets = "x-api-key DD-API-KEY api_key apiKey Ocp-Apim-Subscription-Key token access_token PRIVATE-TOKEN \
                       x-amz-security-token x-session-token client_secret password newPassword user[password] \
                       X-Authorization X-Auth jwt passcode";
        for name in secrets.split(' ') {
            assert!(is_secret(name), "{name}");
        }
        let others = "page_token nextPageToken ClientToken Idempotency-Key key sort_key password_changed_at token_type \
                      max_tokens api_key_id secretary $skiptoken previous_token";
        for name in others.split(' ') {
            assert!(!is_secret(name), "{name}");
        }
    }
}
