//! Recognises a mistyped name, where a name that nothing uses can also be right.

/// Returns whether `name` differs from `other`, but only by its case, or by one wrong, missing or swapped character. Another digit is
/// no slip, because it names another version.
pub(crate) fn is_slip(name: &str, other: &str) -> bool {
    let slips = strsim::osa_distance(&name.to_ascii_lowercase(), &other.to_ascii_lowercase());
    let digits = |name: &str| String::from_iter(name.chars().filter(char::is_ascii_digit));
    name != other && slips <= 1 && digits(name) == digits(other)
}
