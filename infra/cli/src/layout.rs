//! Fits sentences to the terminal. A command is never broken, so that it can be copied as one line.
//!
//! Output that goes to a file or a pipe is not wrapped, so that scripts can search it.

use comfy_table::Table;

use crate::shell::is_command;
use crate::wording::printable;

/// Deep in a tree or on a narrow terminal, a line still gets this many characters.
const MIN_TEXT: usize = 20;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Layout {
    /// The columns of the terminal, if there is one.
    pub(crate) width: Option<u16>,
}

impl Layout {
    pub(crate) fn of_stdout() -> Self {
        Self { width: Table::new().width().filter(|width| *width > 0) }
    }

    pub(crate) fn of_stderr() -> Self {
        Self { width: Table::new().use_stderr().width().filter(|width| *width > 0) }
    }

    /// Wraps a text, and indents its further lines. Other people's text thus cannot pass for a heading or a command of this tool.
    pub(crate) fn paragraph(self, text: &str) -> String {
        let (indent, text) = text.split_at(text.len() - text.trim_start().len());
        self.wrap(indent, &format!("{indent}  "), text)
    }

    /// Wraps a text whose first line begins with `first`, and each other line with `further`. If the text needs several lines,
    /// each of its clauses begins one, which separates a finding from its remedy.
    pub(crate) fn wrap(self, first: &str, further: &str, text: &str) -> String {
        let room =
            |prefix: &str| self.width.map_or(usize::MAX, usize::from).saturating_sub(length(prefix)).max(MIN_TEXT);
        if is_command(text) || length(text) <= room(first) {
            return format!("{first}{text}");
        }

        let (mut lines, mut prefix, mut line) = (Vec::new(), first, String::new());
        for piece in pieces(text) {
            let is_full = length(&line) + length(piece.trim_end()) > room(prefix);
            let is_break = is_full || line.ends_with("; ") || is_command(piece.trim_end());
            if is_break && !line.is_empty() && !piece.trim().is_empty() {
                lines.push(format!("{prefix}{}", std::mem::take(&mut line).trim_end()));
                prefix = further;
            }
            line += piece;
        }
        lines.push(format!("{prefix}{line}"));
        lines.join("\n")
    }
}

/// Returns a note, a question or an error as the terminal shows it.
pub(crate) fn for_stderr(text: &str) -> String {
    Layout::of_stderr().paragraph(&printable(text))
}

/// Splits a text after its spaces, except within a command. A command stands in backticks, or ends the text after a colon.
pub(crate) fn pieces(text: &str) -> Vec<&str> {
    let (mut pieces, mut rest) = (Vec::<&str>::new(), text);
    while !rest.is_empty() {
        let unbroken = match rest.strip_prefix('`') {
            Some(quoted) if is_command(quoted) => quoted.find('`').map_or(0, |end| end + 1),
            None if is_command(rest) && pieces.last().is_none_or(|word| word.ends_with(": ")) => rest.len(),
            _ => 0,
        };
        let space = rest.match_indices(' ').map(|(at, _)| at).find(|at| *at >= unbroken);
        let (piece, after) = rest.split_at(space.map_or(rest.len(), |at| at + 1));
        pieces.push(piece);
        rest = after;
    }
    pieces
}

pub(crate) fn length(text: &str) -> usize {
    text.chars().count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentences_wrap_and_commands_do_not() {
        for (text, expected) in [
            ("it fits; so it stays", "it fits; so it stays"),
            ("  the queue has äöü waiting messages", "  the queue has äöü\n    waiting messages"),
            ("it is gone; create it again", "it is gone;\n  create it again"),
            ("  oncebox trace 'a; b' --stack shop", "  oncebox trace 'a; b' --stack shop"),
            ("see: oncebox trace 'a; b' --stack shop", "see:\n  oncebox trace 'a; b' --stack shop"),
            ("run `oncebox status --stack shop`, and wait", "run\n  `oncebox status --stack shop`,\n  and wait"),
            ("no consumer with oncebox was found", "no consumer with oncebox\n  was found"),
        ] {
            assert_eq!(Layout { width: Some(24) }.paragraph(text), expected);
            assert_eq!(Layout { width: None }.paragraph(text), text);
        }
    }
}
