//! Recognises a mistyped name, where a name that nothing uses can also be right.

/// A name can have one more slip for each so many characters.
const CHARACTERS_PER_SLIP: usize = 12;

/// Returns whether `name` differs from `other`, but only by its case, or by a wrong, missing or swapped character.
pub(crate) fn is_slip(name: &str, other: &str) -> bool {
    let slips = strsim::osa_distance(&name.to_ascii_lowercase(), &other.to_ascii_lowercase());
    name != other && slips <= 1 + name.len().min(other.len()) / CHARACTERS_PER_SLIP
}
