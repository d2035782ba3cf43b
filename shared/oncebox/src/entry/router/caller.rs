//! The identity of an API's caller as AWS has verified it, without anything that the caller only claims.
//!
//! It is part of stored idempotency keys, so its form must not change.

use std::collections::HashMap;

use serde_json::Value;

use crate::event::escape_hash_sign;

/// The identity of every caller of a route without an authorizer.
const ANONYMOUS: &str = "anonymous";

/// What the ARN contains with which all users of CloudFront, or of a Cognito identity pool, reach a function URL.
const SHARED_ROLES: [&str; 2] = [":assumed-role/OriginAccessControlRole/", "/CognitoIdentityCredentials"];

/// The principals that AWS's samples of a Lambda authorizer return for every user.
const SAMPLE_PRINCIPALS: [&str; 4] = ["lambda:user", "lambda:me", "lambda:abcdef", "lambda:user|a1b2c3d4"];

/// What is known about the sender of a request.
#[derive(Clone)]
pub(super) struct Peer {
    /// Whose idempotency keys the request uses, or `None` if an authorizer names nobody.
    scope: Option<String>,
    /// `None` if all users share the identity.
    id: Option<String>,
    claims: HashMap<String, String>,
}

impl Peer {
    /// Reads a `requestContext` of payload format 1.0 or 2.0.
    pub(super) fn of(context: &Value) -> Self {
        let scope = identity(context);
        let arns = ["/authorizer/iam/userArn", "/identity/userArn"].map(|pointer| context.pointer(pointer)?.as_str());
        let has_shared_role = arns.into_iter().flatten().any(|arn| SHARED_ROLES.iter().any(|role| arn.contains(role)));
        let id = scope.clone().filter(|scope| scope != ANONYMOUS && !(has_shared_role && scope.starts_with("iam:")));
        let parents = ["/authorizer/jwt/claims", "/authorizer/claims", "/authorizer/lambda", "/authorizer"];
        let claims = parents.into_iter().find_map(|parent| context.pointer(parent)?.as_object()).into_iter().flatten();
        let claims = claims.filter(|(_, value)| !value.is_null());
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        Self { scope, id, claims: claims.map(|(name, value)| (name.clone(), text(value))).collect() }
    }

    /// Names a sender whom the application has authenticated. The prefix keeps its keys apart from an authorizer's.
    pub(super) fn named(id: String) -> Self {
        Self { scope: Some(format!("app:{id}")), id: Some(id), claims: HashMap::new() }
    }

    pub(super) fn scope(&self) -> Result<&str, &'static str> {
        self.scope.as_deref().ok_or(
            "the authorizer does not name the caller: a JWT needs iss and sub, and a Lambda authorizer must return \
             principalId in its context",
        )
    }

    pub(super) fn id(&self) -> Option<&str> {
        self.id.as_deref()
    }

    /// Returns whether different people can have this identity, so that only the application's own login tells them apart.
    pub(super) fn can_be_shared(&self) -> bool {
        // A proxy or a front end presents one key, certificate, role or IAM user for all of its users.
        let is_shared = |scope: &str| {
            ["key:", "mtls:", "iam:"].iter().any(|kind| scope.starts_with(kind)) || SAMPLE_PRINCIPALS.contains(&scope)
        };
        self.id.is_none() || self.scope.as_deref().is_some_and(is_shared)
    }

    /// Returns whether AWS has verified the request's signature.
    pub(super) fn has_signed(&self) -> bool {
        self.scope.as_deref().is_some_and(|scope| scope.starts_with("iam:"))
    }

    pub(super) fn claim(&self, name: &str) -> Option<&str> {
        self.claims.get(name).map(String::as_str)
    }
}

/// Returns the identity in a `requestContext` of payload format 1.0 or 2.0, or `None` if an authorizer names nobody.
fn identity(context: &Value) -> Option<String> {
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
    let role = resource(arn).strip_prefix("assumed-role/").filter(|role| role.contains('/'));
    role.and(arn.rsplit_once('/')).map_or(arn, |(role, _)| role)
}

/// Returns the last part of an ARN. Only its beginning tells a role, because the path of a user can look like one.
fn resource(arn: &str) -> &str {
    arn.splitn(6, ':').nth(5).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Peer, identity};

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
            (
                json!({"identity": {"userArn": "a:b:c::1:user/x:assumed-role/y/z"}}),
                Some("iam:a:b:c::1:user/x:assumed-role/y/z"),
            ),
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

    #[test]
    fn an_identity_that_people_share_is_no_caller_but_keeps_its_stored_keys() {
        for role in ["pool/CognitoIdentityCredentials", "OriginAccessControlRole/OriginAccessSession"] {
            let arn = format!("arn:aws:sts::1:assumed-role/{role}");
            let sender = Peer::of(&json!({"authorizer": {"iam": {"userArn": arn, "cognitoIdentity": null}}}));
            assert_eq!((sender.id(), sender.scope()), (None, Ok(&*format!("iam:{}", arn.rsplit_once('/').unwrap().0))));
            let user = json!({"authorizer": {"iam": {"userArn": arn, "cognitoIdentity": {"identityId": "u"}}}});
            assert_eq!(Peer::of(&user).id(), Some("cognito:u"));
        }
    }
}
