//! Attribute values as DynamoDB stores them.

use aws_sdk_dynamodb::types::AttributeValue;
use bigdecimal::BigDecimal;
use oncebox::dynamodb::Item;

use super::rejection::Rejection;

/// Levels of lists and maps in an item, from "Nested attribute depth" in the DynamoDB quotas.
const MAX_DEPTH: usize = 32;
/// Source: DynamoDB quotas, "Items".
pub(super) const MAX_ITEM_BYTES: usize = 400 * 1024;
/// Source: DynamoDB data types, "Number".
const MAX_DIGITS: u64 = 38;

/// Checks an item and writes its numbers and sets in one form, so that equal items are `==`.
pub(super) fn normalize_item(item: &Item) -> Result<Item, Rejection> {
    normalize_fields(item, 1)
}

fn normalize_fields(fields: &Item, depth: usize) -> Result<Item, Rejection> {
    if fields.contains_key("") {
        return Err(Rejection::invalid("an attribute name is empty"));
    }
    // Unlike a new map, a clone hashes no name again.
    let mut normal = fields.clone();
    for value in normal.values_mut().filter(|value| depth > MAX_DEPTH || !is_normal_scalar(value)) {
        *value = normalize(value, depth)?;
    }
    Ok(normal)
}

/// Recognises most values without a `BigDecimal`, which is slow without optimisation.
fn is_normal_scalar(value: &AttributeValue) -> bool {
    match value {
        AttributeValue::S(_) | AttributeValue::Bool(_) => true,
        AttributeValue::N(text) => !text.starts_with(['0', '+']) && text.parse::<u64>().is_ok(),
        _ => false,
    }
}

/// Checks a value at a level of nesting, and writes its numbers and sets in one form.
pub(super) fn normalize(value: &AttributeValue, depth: usize) -> Result<AttributeValue, Rejection> {
    if depth > MAX_DEPTH {
        return Err(Rejection::invalid("the nesting levels have exceeded the supported limit"));
    }
    Ok(match value {
        AttributeValue::N(text) => AttributeValue::N(number(text)?.to_plain_string()),
        AttributeValue::Ss(members) => AttributeValue::Ss(set(members.clone())?),
        AttributeValue::Ns(members) => {
            let numbers = members.iter().map(|text| Ok(number(text)?.to_plain_string()));
            AttributeValue::Ns(set(numbers.collect::<Result<_, Rejection>>()?)?)
        }
        AttributeValue::Bs(members) => AttributeValue::Bs(set(members.clone())?),
        AttributeValue::L(values) => {
            AttributeValue::L(values.iter().map(|value| normalize(value, depth + 1)).collect::<Result<_, _>>()?)
        }
        AttributeValue::M(fields) => AttributeValue::M(normalize_fields(fields, depth + 1)?),
        AttributeValue::Null(false) => return Err(Rejection::invalid("NULL must have the value true")),
        other => other.clone(),
    })
}

/// Sorts the members of a set, and rejects empty sets and duplicates as DynamoDB does.
fn set<T: AsRef<[u8]>>(mut members: Vec<T>) -> Result<Vec<T>, Rejection> {
    members.sort_by(|one, other| one.as_ref().cmp(other.as_ref()));
    if members.is_empty() || members.windows(2).any(|pair| matches!(pair, [a, b] if a.as_ref() == b.as_ref())) {
        return Err(Rejection::invalid("a set is empty or contains duplicates"));
    }
    Ok(members)
}

pub(super) fn number(text: &str) -> Result<BigDecimal, Rejection> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let digits = mantissa.strip_prefix(['+', '-']).unwrap_or(mantissa);
    // BigDecimal also accepts underscores, signs after the point, and exponents that need too much memory.
    let is_plain = digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') && exponent.parse::<i16>().is_ok();
    match text.parse::<BigDecimal>() {
        Ok(number) if is_plain && number.normalized().digits() <= MAX_DIGITS => in_range(number.normalized()),
        _ => Err(Rejection::invalid(format!("{text:?} is not a number with at most {MAX_DIGITS} digits"))),
    }
}

/// Writes the result of an addition, with at most 38 digits because DynamoDB does not document whether it rounds.
pub(super) fn sum(number: BigDecimal) -> Result<AttributeValue, Rejection> {
    let number = in_range(number.normalized())?;
    if number.digits() > MAX_DIGITS {
        return Err(Rejection::unsupported("arithmetic whose result has more than 38 digits"));
    }
    Ok(AttributeValue::N(number.to_plain_string()))
}

fn in_range(number: BigDecimal) -> Result<BigDecimal, Rejection> {
    match number.order_of_magnitude() {
        -130..=125 => Ok(number),
        _ => Err(Rejection::invalid("the magnitude of a number is outside of 1E-130 to 9.99E+125")),
    }
}

/// Returns the name of the type, as in `attribute_type`.
pub(super) fn type_name(value: &AttributeValue) -> &'static str {
    match value {
        AttributeValue::S(_) => "S",
        AttributeValue::N(_) => "N",
        AttributeValue::B(_) => "B",
        AttributeValue::Ss(_) => "SS",
        AttributeValue::Ns(_) => "NS",
        AttributeValue::Bs(_) => "BS",
        AttributeValue::L(_) => "L",
        AttributeValue::M(_) => "M",
        AttributeValue::Bool(_) => "BOOL",
        _ => "NULL",
    }
}

/// Returns the size of an item, as in "DynamoDB item sizes and formats" of the developer guide.
pub(super) fn item_bytes(item: &Item) -> usize {
    item.iter().map(|(name, value)| name.len() + value_bytes(value)).sum()
}

fn value_bytes(value: &AttributeValue) -> usize {
    match value {
        AttributeValue::S(text) => text.len(),
        AttributeValue::N(text) => number_bytes(text),
        AttributeValue::B(blob) => blob.as_ref().len(),
        AttributeValue::Ss(members) => members.iter().map(String::len).sum(),
        AttributeValue::Ns(members) => members.iter().map(|text| number_bytes(text)).sum(),
        AttributeValue::Bs(members) => members.iter().map(|blob| blob.as_ref().len()).sum(),
        AttributeValue::L(values) => 3 + values.iter().map(|value| 1 + value_bytes(value)).sum::<usize>(),
        AttributeValue::M(fields) => 3 + fields.len() + item_bytes(fields),
        _ => 1,
    }
}

/// One byte for two significant digits, one more, and one for a minus sign. The number is [normalized](normalize).
fn number_bytes(text: &str) -> usize {
    let significant = text.trim_matches(['0', '.', '-']);
    (significant.len() - usize::from(significant.contains('.'))).div_ceil(2) + 1 + usize::from(text.starts_with('-'))
}

/// Returns the name of an attribute of `expected` that the stored `item` does not have with the same value.
pub(crate) fn first_difference<'a>(item: &Item, expected: &'a Item) -> Option<&'a String> {
    let differs = |name: &String, value| match normalize(value, 1) {
        Ok(value) => item.get(name).is_none_or(|found| *found != value && without_binary(found) != value),
        Err(_invalid) => true,
    };
    expected.iter().filter(|(name, value)| differs(name, value)).map(|(name, _)| name).min()
}

pub(super) fn without_binary(value: &AttributeValue) -> AttributeValue {
    let list = |bytes: &[u8]| AttributeValue::L(bytes.iter().map(|byte| AttributeValue::N(byte.to_string())).collect());
    match value {
        AttributeValue::B(bytes) => list(bytes.as_ref()),
        AttributeValue::Bs(set) => AttributeValue::L(set.iter().map(|bytes| list(bytes.as_ref())).collect()),
        AttributeValue::L(values) => AttributeValue::L(values.iter().map(without_binary).collect()),
        AttributeValue::M(fields) => {
            AttributeValue::M(fields.iter().map(|(name, value)| (name.clone(), without_binary(value))).collect())
        }
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_numbers_have_one_form() {
        for (text, form) in [
            ("0", "0"),
            ("-0.00", "0"),
            ("007", "7"),
            ("+1.50", "1.5"),
            ("1e2", "100"),
            ("5.", "5"),
            (".5", "0.5"),
            ("-12.5E-3", "-0.0125"),
            ("12345678901234567890123456789012345678", "12345678901234567890123456789012345678"),
        ] {
            assert_eq!(number(text).unwrap().to_plain_string(), form, "{text}");
        }
    }

    #[test]
    fn invalid_numbers_are_rejected() {
        let too_long = "9".repeat(39);
        for text in ["", "-", ".", "e5", "1e", "1_000", " 1", "1 ", "NaN", "1.2.3", "++5", ".-5", "0x1", &too_long] {
            assert!(number(text).unwrap_err().to_string().contains("is not a number"), "{text}");
        }
        for text in ["1e126", "1e-131", "1e9223372036854775807"] {
            assert!(number(text).is_err(), "{text}");
        }
        assert!(number(&format!("{}E88", "9".repeat(38))).is_ok());
    }

    #[test]
    fn sums_are_exact_or_unsupported() {
        let add = |a: &str, b: &str| sum(number(a).unwrap() + number(b).unwrap());
        assert_eq!(add("0.1", "0.2"), Ok(AttributeValue::N("0.3".to_owned())));
        assert_eq!(add(&"9".repeat(38), "1"), Ok(AttributeValue::N(format!("1{}", "0".repeat(38)))));
        assert!(add(&"9".repeat(38), "0.1").unwrap_err().to_string().contains("38 digits"));
        assert!(add("9E125", "1E125").unwrap_err().to_string().contains("magnitude"));
    }

    #[test]
    fn sets_have_one_order_and_no_duplicates() {
        let set = |numbers: &[&str]| {
            normalize(&AttributeValue::Ns(numbers.iter().map(|text| (*text).to_owned()).collect()), 1)
        };
        assert_eq!(set(&["10", "1.0"]), set(&["1", "1e1"]));
        assert!(set(&["1", "1.0"]).is_err() && set(&[]).is_err());
    }

    #[test]
    fn values_nest_up_to_32_levels() {
        let nested =
            |levels: usize| (1..levels).fold(AttributeValue::Bool(true), |inner, _| AttributeValue::L(vec![inner]));
        assert!(normalize(&nested(32), 1).is_ok());
        assert!(normalize(&nested(33), 1).is_err());
    }
}
