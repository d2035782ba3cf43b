//! Which parts of AWS's error messages are free of the request's values.
//!
//! Validation errors can quote items, and signature errors quote credentials, so only known wordings are shown. DynamoDB's
//! wordings were compared with the responses that the project paritysuite/dynamodb-conformance recorded in 2026.

/// Parts of the error codes whose messages can quote the request.
const QUOTING_CODES: [&str; 6] = ["Validation", "Serialization", "Invalid", "Malformed", "Signature", "Token"];

/// What DynamoDB puts before a reason, depending on the operation and the Region. After "2 validation errors detected", the
/// second reason could be anything.
const INTRODUCTIONS: &[&str] = &[
    "1 validation error detected: ",
    "ExpressionAttributeValues contains invalid value: ",
    "One or more parameter values were invalid: ",
    "One or more parameter values are not valid. ",
];

/// The beginnings of reasons that name only attributes, placeholders, types, sizes and keys of KMS, up to a [quote](QUOTES).
const KNOWN_REASONS: &[&str] = &[
    "A value specified for a secondary index key",
    "An number set",
    "An operand in the update expression",
    "An string set",
    "Attempting to store more than 38",
    "Binary sets should not be empty",
    "Cannot update attribute",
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
    "Supplied AttributeValue",
    "The AttributeValue for a key attribute",
    "The document path provided",
    "The parameter cannot be converted to a numeric value",
    "The provided expression",
    "The provided key element",
    "The table does not have the specified index",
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
    if !QUOTING_CODES.iter().any(|part| code.contains(part)) {
        return Some(message);
    }
    let reason =
        INTRODUCTIONS.iter().fold(message, |rest, introduction| rest.strip_prefix(introduction).unwrap_or(rest));
    if !KNOWN_REASONS.iter().any(|known| reason.starts_with(known)) {
        return None;
    }
    let quote = QUOTES.iter().filter_map(|words| Some(message.find(words)? + words.len())).min();
    message.get(..quote.unwrap_or(message.len()))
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
