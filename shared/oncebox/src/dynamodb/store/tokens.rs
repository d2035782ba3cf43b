//! Splits the text of an expression into its words and signs, and checks it against DynamoDB's limits.

/// Bytes in one expression (DynamoDB quotas, "Expression parameters").
pub(crate) const MAX_EXPRESSION: usize = 4096;
/// Operators and functions in one expression (the same page).
pub(crate) const MAX_OPERATORS: usize = 300;

/// Returns whether a condition is within DynamoDB's limits for its length and its operators.
pub(crate) fn condition_fits(condition: &str) -> bool {
    // An operator needs at least one byte, so a short condition needs no count.
    condition.len() <= MAX_OPERATORS || condition.len() <= MAX_EXPRESSION && operators(condition) <= MAX_OPERATORS
}

/// Counts comparators, keywords and functions. `BETWEEN` with its `AND` is one operator, and so is `IN` with its list.
fn operators(condition: &str) -> usize {
    let tokens = tokens(condition);
    let is_operator = |(token, next): &(&&str, &&str)| {
        let is_function = token.starts_with(char::is_alphabetic) && **next == "(";
        is_function || token.starts_with(is_comparator) || is_keyword(token, &["and", "or", "not"])
    };
    tokens.iter().zip(tokens.iter().skip(1)).filter(is_operator).count()
}

/// Returns whether a character can be part of a name, a placeholder or a keyword.
pub(crate) fn is_word(char: char) -> bool {
    char.is_ascii_alphanumeric() || matches!(char, '#' | ':' | '_')
}

fn is_comparator(char: char) -> bool {
    "<=>".contains(char)
}

/// Returns whether a token is one of these keywords, which have no case.
pub(crate) fn is_keyword(token: &str, keywords: &[&str]) -> bool {
    keywords.iter().any(|keyword| token.eq_ignore_ascii_case(keyword))
}

/// Returns the clause of an update that a word begins, in capitals. The names of clauses are reserved, so no attribute has one.
pub(crate) fn clause_of(word: &str) -> Option<&'static str> {
    ["SET", "ADD", "REMOVE", "DELETE"].into_iter().find(|clause| word.eq_ignore_ascii_case(clause))
}

/// Returns the keywords, functions, names and placeholders.
pub(crate) fn words(expression: &str) -> impl Iterator<Item = &str> {
    expression.split(|char| !is_word(char)).filter(|word| !word.is_empty())
}

/// Returns the words, the comparators and every other sign.
pub(crate) fn tokens(mut text: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    loop {
        text = text.trim_start();
        let Some(first) = text.chars().next() else { return tokens };
        let length = match [is_word, is_comparator].into_iter().find(|is_kind| is_kind(first)) {
            Some(is_kind) => text.find(|char| !is_kind(char)).unwrap_or(text.len()),
            None => first.len_utf8(),
        };
        let (token, rest) = text.split_at(length);
        tokens.push(token);
        text = rest;
    }
}
