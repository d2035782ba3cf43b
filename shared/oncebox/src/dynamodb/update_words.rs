//! The words of an update expression.

/// Returns the clause that a word begins, in capitals. The names of clauses are reserved, so no attribute has one.
pub(crate) fn clause_of(word: &str) -> Option<&'static str> {
    ["SET", "ADD", "REMOVE", "DELETE"].into_iter().find(|clause| word.eq_ignore_ascii_case(clause))
}

pub(crate) fn is_in_word(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '#' | ':' | '_')
}

/// Returns the keywords, functions, names and placeholders.
pub(crate) fn words(expression: &str) -> impl Iterator<Item = &str> {
    expression.split(|letter| !is_in_word(letter)).filter(|word| !word.is_empty())
}
