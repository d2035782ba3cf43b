//! Which parts of AWS's error messages are free of the request's values.
//!
//! Validation errors can quote items, signature errors quote credentials, and a refused mail names its address, so only known wordings are shown. DynamoDB's
//! wordings were compared with the responses that the project paritysuite/dynamodb-conformance recorded in 2026.

/// Parts of the error codes whose messages name only limits, tables and keys of KMS.
const HARMLESS_CODES: [&str; 6] =
    ["Throttl", "ThroughputExceeded", "RequestLimitExceeded", "TooManyRequests", "KMS", "Kms"];
/// Parts of the error codes of a denied permission.
const DENIALS: [&str; 2] = ["AccessDenied", "AuthorizationError"];
/// The words before the resource of a denial, which can be data: the key of an object, a mail address or a phone number.
const RESOURCE: &str = " on resource";
/// The services whose resources are parts of a deployment.
const DEPLOYED: [&str; 12] = [
    "cloudformation",
    "cloudwatch",
    "dynamodb",
    "events",
    "iam",
    "kms",
    "lambda",
    "logs",
    "scheduler",
    "secretsmanager",
    "sns",
    "sqs",
];

/// What DynamoDB puts before a reason, depending on the operation and the Region. After "2 validation errors detected", the
/// second reason could be anything.
const INTRODUCTIONS: &[&str] = &[
    "1 validation error detected: ",
    "ExpressionAttributeValues contains invalid value: ",
    "One or more parameter values were invalid: ",
    "One or more parameter values are not valid. ",
];

/// The beginnings of reasons that name only attributes, placeholders, types, sizes and parts of a deployment, up to a [quote](QUOTES).
const KNOWN_REASONS: &[&str] = &[
    "A value specified for a secondary index key",
    "An number set",
    "An operand in the update expression",
    "An string set",
    "Attempting to store more than 38",
    "Binary sets should not be empty",
    "Cannot update attribute",
    "Event bus ",
    "Function not found",
    "Invalid ConditionExpression",
    "Invalid FilterExpression",
    "Invalid KeyConditionExpression",
    "Invalid ProjectionExpression",
    "Invalid UpdateExpression",
    "Item size",
    "KMS ",
    "Missing the key",
    "Nesting Levels have exceeded",
    "Number overflow",
    "Number underflow",
    "Query condition missed key schema element",
    "Requested resource not found",
    "Secrets Manager can't find",
    "Supplied AttributeValue",
    "The AttributeValue for a key attribute",
    "The conditional request failed",
    "The document path provided",
    "The parameter cannot be converted to a numeric value",
    "The provided expression",
    "The provided key element",
    "The specified log group does not exist",
    "The specified queue does not exist",
    "The table does not have the specified index",
    "Topic does not exist",
    "Transaction cancelled, please refer",
    "Transaction is ongoing",
    "Transaction request cannot include multiple operations",
    "Type mismatch for",
    "Value at '",
    "Value provided in ExpressionAttribute",
];

/// The words after which a known reason quotes values.
const QUOTES: [&str; 4] = ["numeric value", "lowerBound", "lower bound operand", "supported limits"];

/// Returns cause and remedy if a code says that the credentials no longer work. Some services add `Exception` to these codes.
pub(super) fn about_credentials(code: &str) -> Option<&'static str> {
    macro_rules! with_remedy {
        ($cause:literal) => {
            concat!(
                $cause,
                "; sign in again, for example with `aws login`, and use that profile instead of exported keys"
            )
        };
    }
    match code.trim_end_matches("Exception") {
        "ExpiredToken" | "TokenRefreshRequired" => Some(with_remedy!("the credentials have expired")),
        "RequestExpired" => Some(with_remedy!("the credentials have expired, unless this machine's clock is wrong")),
        "InvalidClientTokenId" | "UnrecognizedClient" => {
            Some(with_remedy!("the credentials are invalid or have expired"))
        }
        _ => None,
    }
}

/// Returns the beginning of a service's message that cannot quote values of the request, if there is one. A message about
/// the credentials is replaced.
pub(crate) fn without_values<'a>(code: &str, message: &'a str) -> Option<&'a str> {
    if let Some(explanation) = about_credentials(code) {
        return Some(explanation);
    }
    let has = |parts: &[&str]| parts.iter().any(|part| code.contains(part));
    if has(&HARMLESS_CODES) {
        return Some(message);
    }
    if has(&DENIALS) {
        return Some(without_data_as_resource(message));
    }
    let reason =
        INTRODUCTIONS.iter().fold(message, |rest, introduction| rest.strip_prefix(introduction).unwrap_or(rest));
    if !KNOWN_REASONS.iter().any(|known| reason.starts_with(known)) {
        return None;
    }
    let quote = QUOTES.iter().filter_map(|words| Some(message.find(words)? + words.len())).min();
    message.get(..quote.unwrap_or(message.len()))
}

fn without_data_as_resource(denial: &str) -> &str {
    let Some((action, resource)) = denial.split_once(RESOURCE) else { return denial };
    let service = resource.split_once("arn:").and_then(|(_, arn)| arn.split(':').nth(1));
    if service.is_some_and(|service| DEPLOYED.contains(&service)) { denial } else { action }
}

#[cfg(test)]
mod tests {
    use super::without_values;

    #[test]
    fn known_reasons_are_shown_after_any_introduction() {
        for message in [
            "1 validation error detected: Invalid UpdateExpression: The expression can not be empty;",
            "1 validation error detected: One or more parameter values were invalid: Missing the key id in the item",
            "One or more parameter values were invalid: Type mismatch for key id expected: S actual: N",
            "Item size to update has exceeded the maximum allowed size",
        ] {
            assert_eq!(without_values("ValidationException", message), Some(message));
        }
    }

    #[test]
    fn a_denial_names_its_resource_unless_that_can_be_data() {
        const ACTION: &str = "User: arn:aws:sts::1:x is not authorized to perform: a:B";
        for (resource, is_shown) in [
            ("arn:aws:dynamodb:eu-central-1:1:table/orders because no policy allows it", true),
            ("arn:aws:ses:eu-central-1:1:identity/ann@example.com", false),
            (r#""arn:aws:s3:::invoices/ann.pdf""#, false),
            ("+15550100", false),
        ] {
            let denial = format!("{ACTION} on resource: {resource}");
            assert_eq!(without_values("AccessDenied", &denial), Some(if is_shown { &denial } else { ACTION }));
        }
    }

    #[test]
    fn expired_credentials_get_a_remedy_instead_of_the_message() {
        for code in ["ExpiredToken", "ExpiredTokenException", "RequestExpired", "InvalidClientTokenId"] {
            let shown = without_values(code, "The token SECRET is expired").unwrap();
            assert!(shown.contains("sign in again") && !shown.contains("SECRET"), "{shown}");
        }
        assert_eq!(without_values("ExpiredNextTokenException", "SECRET"), None);
    }

    #[test]
    fn quoted_values_are_never_shown() {
        for (message, is_known) in [
            ("The parameter cannot be converted to a numeric value: SECRET", true),
            (
                "Invalid ConditionExpression: The BETWEEN operator …; lower bound operand: AttributeValue: {S:SECRET}",
                true,
            ),
            ("Nesting Levels have exceeded supported limits under root.SECRET", true),
            (
                "One or more parameter values were invalid: Input collection [SECRET, SECRET] contains duplicates.",
                false,
            ),
            ("1 validation error detected: Value 'Item size SECRET' at 'key' failed to satisfy constraint", false),
            ("2 validation errors detected: Invalid UpdateExpression: …; Value 'SECRET' at 'key'", false),
        ] {
            let shown = without_values("ValidationException", message);
            assert_eq!(shown.is_some(), is_known, "{message}");
            assert!(!shown.unwrap_or_default().contains("SECRET"), "{message}");
        }
    }
}
