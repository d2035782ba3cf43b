//! How large a page of a list gets in the response of a function.

use aws_sdk_dynamodb::types::AttributeValue;

/// Bytes of a page in the response of a function. Lambda allows 6 MB, and base64 can add a third.
pub(super) const MAX_PAGE_BYTES: usize = 4 * 1024 * 1024;

/// Estimates the most bytes that attributes need as JSON in the response of a function, which escapes its body once more.
pub(super) fn response_bytes<'a>(attributes: impl IntoIterator<Item = (&'a String, &'a AttributeValue)>) -> usize {
    /// Escaped quotes or brackets, and a comma.
    const AROUND: usize = 5;
    fn text(text: &str) -> usize {
        let escaped = |byte| match byte {
            b'"' | b'\\' | b'\n' | b'\r' | b'\t' => r#"\\\""#.len(),
            ..b' ' => r"\\u0000".len(),
            _ => 1,
        };
        AROUND + text.bytes().map(escaped).sum::<usize>()
    }
    fn any(value: &AttributeValue) -> usize {
        let binary = |bytes: &[u8]| AROUND + bytes.len() * "255,".len();
        match value {
            AttributeValue::S(value) | AttributeValue::N(value) => text(value),
            AttributeValue::B(bytes) => binary(bytes.as_ref()),
            AttributeValue::Ss(values) | AttributeValue::Ns(values) => {
                AROUND + values.iter().map(|value| text(value)).sum::<usize>()
            }
            AttributeValue::Bs(values) => AROUND + values.iter().map(|bytes| binary(bytes.as_ref())).sum::<usize>(),
            AttributeValue::L(values) => AROUND + values.iter().map(any).sum::<usize>(),
            AttributeValue::M(members) => response_bytes(members),
            _ => "false,".len(),
        }
    }
    AROUND + attributes.into_iter().map(|(name, value)| text(name) + any(value)).sum::<usize>()
}
