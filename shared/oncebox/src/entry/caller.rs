//! The identity of an API's caller as AWS has verified it, without anything that the caller only claims.
//!
//! It is part of stored idempotency keys, so its form must not change.

use serde_json::Value;

use crate::event::escape_hash_sign;

/// The identity of every caller of a route without an authorizer.
const ANONYMOUS: &str = "anonymous";

/// Returns the identity in a `requestContext` of payload format 1.0 or 2.0, or `None` if an authorizer names nobody.
pub(super) fn identity(context: &Value) -> Option<String> {
    let text = |pointer: &str| context.pointer(pointer)?.as_str().filter(|text| !text.trim().is_empty());
    let first = |pointers: [&str; 2]| pointers.into_iter().find_map(text);
    // A subject is unique only within its issuer.
    let issued = |method: &str, parents: [&str; 2], issuer: &str, subject: &str| {
        parents.into_iter().find_map(|parent| {
            let (issuer, subject) = (text(&format!("{parent}/{issuer}"))?, text(&format!("{parent}/{subject}"))?);
            Some(format!("{method}:{}#{subject}", escape_hash_sign(issuer)))
        })
    };
    // All users of an identity pool share one role, and therefore one ARN.
    if let Some(user) = first(["/authorizer/iam/cognitoIdentity/identityId", "/identity/cognitoIdentityId"]) {
        return Some(format!("cognito:{user}"));
    }
    if let Some(arn) = first(["/authorizer/iam/userArn", "/identity/userArn"]) {
        return Some(format!("iam:{}", without_session(arn)));
    }
    if let Some(token) = issued("jwt", ["/authorizer/jwt/claims", "/authorizer/claims"], "iss", "sub") {
        return Some(token);
    }
    if let Some(principal) = first(["/authorizer/lambda/principalId", "/authorizer/principalId"]) {
        return Some(format!("lambda:{principal}"));
    }
    // Format 1.0 has `{"claims": null, "scopes": null}` without an authorizer.
    let authorizer = context.get("authorizer").and_then(Value::as_object);
    if authorizer.is_some_and(|fields| fields.iter().any(|(name, value)| name == "lambda" || !value.is_null())) {
        return None;
    }
    issued("mtls", ["/authentication/clientCert", "/identity/clientCert"], "issuerDN", "subjectDN")
        .or_else(|| text("/identity/apiKeyId").map(|key| format!("key:{key}")))
        .or_else(|| Some(ANONYMOUS.to_owned()))
}

/// Removes the session name from the ARN of an assumed role, because it changes when the caller restarts.
fn without_session(arn: &str) -> &str {
    let role = arn.split_once(":assumed-role/").filter(|(_, role)| role.contains('/'));
    role.and(arn.rsplit_once('/')).map_or(arn, |(role, _)| role)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::identity;

    #[test]
    fn each_authorizer_has_its_own_identities_in_both_payload_formats() {
        let (role, claims) = ("arn:aws:sts::1:assumed-role/shop/session-7", json!({"iss": "idp", "sub": "ann"}));
        let certificate = json!({"clientCert": {"issuerDN": "ca", "subjectDN": "ann"}});
        let pool = json!({"userArn": role, "cognitoIdentity": {"identityId": "u"}});
        for (context, expected) in [
            (json!({}), Some("anonymous")),
            (json!({"authorizer": {"claims": null, "scopes": null}}), Some("anonymous")),
            (json!({"authorizer": {"jwt": {"claims": claims}}}), Some("jwt:idp#ann")),
            (json!({"authorizer": {"claims": claims}}), Some("jwt:idp#ann")),
            (json!({"authorizer": {"iam": {"userArn": role}}}), Some("iam:arn:aws:sts::1:assumed-role/shop")),
            (json!({"identity": {"userArn": "arn:aws:iam::1:user/a/b"}}), Some("iam:arn:aws:iam::1:user/a/b")),
            (json!({"authorizer": {"iam": pool}}), Some("cognito:u")),
            (json!({"authorizer": {"lambda": {"principalId": "ann"}}}), Some("lambda:ann")),
            (json!({"authorizer": {"principalId": "ann"}}), Some("lambda:ann")),
            (json!({"authentication": certificate}), Some("mtls:ca#ann")),
            (json!({"identity": {"apiKeyId": "k"}}), Some("key:k")),
            (json!({"authorizer": {"lambda": null}}), None),
            (json!({"authorizer": {"lambda": {"user": "ann"}}}), None),
            (json!({"authorizer": {"jwt": {"claims": {"iss": "idp", "sub": " "}}}}), None),
        ] {
            assert_eq!(identity(&context).as_deref(), expected, "{context}");
        }
    }
}
