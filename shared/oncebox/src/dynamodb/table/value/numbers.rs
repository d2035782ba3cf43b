//! Which numbers DynamoDB can store.

use bigdecimal::BigDecimal;

/// Significant digits of a number (DynamoDB quotas, "Number").
const MAX_DIGITS: u64 = 38;
/// The powers of ten that the first digit of a number can have.
const MAGNITUDES: std::ops::RangeInclusive<i128> = -130..=125;

/// Returns the number in its shortest form, if DynamoDB can store it exactly.
pub(super) fn storable(number: &BigDecimal) -> Result<BigDecimal, String> {
    let number = number.normalized();
    let magnitude = i128::from(number.digits()) - i128::from(number.fractional_digit_count()) - 1;
    if number.digits() > MAX_DIGITS || !MAGNITUDES.contains(&magnitude) {
        return Err(format!(
            "has a number that DynamoDB cannot store exactly; it allows {MAX_DIGITS} digits, from 1e-130 to below \
             1e126, so round the number or store it as a string"
        ));
    }
    Ok(number)
}
