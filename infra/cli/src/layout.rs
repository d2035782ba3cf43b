//! Fits sentences to the terminal. A command has a line of its own and is never broken, so that it can be pasted.
//!
//! Sentences that go to a file or a pipe are not wrapped, so that scripts can search them.

use comfy_table::Table;
use unicode_width::UnicodeWidthStr;

use crate::text::{Part, Text};

/// Deep in a tree or on a narrow terminal, a line still gets this many columns.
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
    pub(crate) fn paragraph(self, text: &Text) -> String {
        let mut pieces = pieces(text);
        let indent = " ".repeat(pieces.iter().take_while(|piece| piece.text == " ").count());
        self.fill(&indent, &format!("{indent}  "), &pieces.split_off(indent.len()))
    }

    /// Wraps a text whose first line begins with `first`, and each other line with `further`. If the text needs several lines,
    /// each of its clauses begins one, which separates a finding from its remedy.
    pub(crate) fn wrap(self, first: &str, further: &str, text: &Text) -> String {
        self.fill(first, further, &pieces(text))
    }

    fn fill(self, first: &str, further: &str, pieces: &[Piece]) -> String {
        let (mut filled, mut prefix) = (String::new(), first);
        for (index, run) in pieces.chunk_by(|one, next| !one.is_command && !next.is_command).enumerate() {
            if index > 0 {
                (filled, prefix) = (format!("{}\n", filled.trim_end()), further);
            }
            filled += &self.fill_run(prefix, further, run);
        }
        if pieces.is_empty() { first.to_owned() } else { filled }
    }

    /// Lays out one command, or the words between two commands.
    fn fill_run(self, first: &str, further: &str, pieces: &[Piece]) -> String {
        let room =
            |prefix: &str| self.width.map_or(usize::MAX, usize::from).saturating_sub(prefix.width()).max(MIN_TEXT);
        let text = String::from_iter(pieces.iter().map(|piece| piece.text.as_str()));
        if text.width() <= room(first) {
            return format!("{first}{text}");
        }

        let (mut lines, mut prefix, mut line) = (Vec::new(), first, String::new());
        for Piece { text: piece, .. } in pieces {
            let is_full = line.width() + piece.trim_end().width() > room(prefix);
            let is_break = is_full || line.ends_with("; ");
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
pub(crate) fn for_stderr(text: &Text) -> String {
    Layout::of_stderr().paragraph(text)
}

/// Returns the fewest columns to which a text can be wrapped.
pub(crate) fn least_width(text: &Text) -> usize {
    pieces(text).iter().map(|piece| piece.text.trim_end().width()).max().unwrap_or_default()
}

/// A word or a command, with the space after it.
struct Piece {
    text: String,
    is_command: bool,
}

/// Makes a text printable, and splits it where a line can end.
fn pieces(text: &Text) -> Vec<Piece> {
    let mut pieces = Vec::<Piece>::new();
    let mut add = |text: &str, is_command: bool| match pieces.last_mut() {
        // The end of the command's line replaces the punctuation.
        Some(last) if last.is_command && matches!(text, " " | ", " | "; ") => {}
        Some(last) if !last.text.ends_with(' ') && !last.is_command && !is_command => last.text += text,
        _ => pieces.push(Piece { text: text.to_owned(), is_command }),
    };
    for part in text.parts() {
        let shown = part.shown();
        match part {
            Part::Words(_) | Part::Caption(..) => shown.split_inclusive(' ').for_each(|word| add(word, false)),
            Part::Command(_) => add(&shown, true),
            Part::InBackticks(command) if command.has_values() => add(&command.line(), true),
            Part::InBackticks(_) | Part::Unbroken(_) => add(&shown, false),
        }
    }
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shell::{Options, Suggest};
    use crate::text::text;

    #[test]
    fn a_command_has_its_own_line_and_no_comment() {
        let status = || Suggest::Status.within(&Options::NONE);
        for layout in [Some(80), None].map(|width| Layout { width }) {
            assert_eq!(layout.paragraph(&(text!("see: ") + status())), "see:\n  oncebox status");
            assert_eq!(layout.paragraph(&status().which("shows why")), "this shows why:\n  oncebox status");
        }
        assert_eq!(serde_json::json!(status().which("shows why")), "oncebox status");
    }

    #[test]
    fn a_wide_character_takes_two_columns() {
        let text = text!("注文番号 注文番号 注文番号");
        assert_eq!(Layout { width: Some(20) }.paragraph(&text), "注文番号 注文番号\n  注文番号");
    }

    #[test]
    fn sentences_wrap_and_commands_do_not() {
        let trace = || Suggest::Trace.of("a`; b", &Options::NONE.with("stack", "shop"));
        for (text, expected) in [
            (text!("it fits; so it stays"), "it fits; so it stays"),
            (text!("  the queue has äöü waiting messages"), "  the queue has äöü\n    waiting messages"),
            (text!("it is gone; create it again"), "it is gone;\n  create it again"),
            (text!("  ") + trace(), "  oncebox trace 'a`; b' --stack shop"),
            (
                text!("run ") + trace().in_backticks() + ", and wait",
                "run\n  oncebox trace 'a`; b' --stack shop\n  and wait",
            ),
            (text!("error: aws said that this is no command"), "error: aws said that\n  this is no command"),
        ] {
            assert_eq!(Layout { width: Some(24) }.paragraph(&text), expected);
        }
        let sentence =
            text!("the queue has waiting messages; ") + Suggest::Status.within(&Options::NONE).in_backticks();
        assert_eq!(Layout { width: None }.paragraph(&sentence), sentence.to_string());
    }
}
