//! Questions on the terminal.

use std::io::{self, IsTerminal, Write};
use std::process::Command;

use crate::commands::operator::Operator;
use crate::commands::quarantine::body::read_body;
use crate::failure::Failure;
use crate::layout::for_stderr;
use crate::text::{Text, text};

/// The person at the terminal.
pub(crate) struct Prompt;

impl Operator for Prompt {
    fn tell(&self, text: &Text) {
        eprintln!("{}", for_stderr(text));
    }

    fn confirm(&self, question: &Text) -> Result<(), Failure> {
        if !io::stdin().is_terminal() {
            return Err(Failure::Usage(question.clone() + " Add --yes, because there is no terminal to ask"));
        }
        eprint!("{}", for_stderr(&(question.clone() + " [y/N] ")));
        let mut answer = String::new();
        io::stdin().read_line(&mut answer)?;
        if answer.trim().eq_ignore_ascii_case("y") || answer.trim().eq_ignore_ascii_case("yes") {
            Ok(())
        } else {
            Err(Failure::Declined)
        }
    }

    /// Opens a text in the program that `EDITOR` names, and returns what the user has saved.
    fn edit(&self, text: &str) -> Result<String, Failure> {
        if !io::stdin().is_terminal() {
            return Err(Failure::Usage(
                "state the new body with --file, because there is no terminal for an editor".into(),
            ));
        }
        // Only this user can read the file.
        let mut file = tempfile::Builder::new().prefix("oncebox-").suffix(".json").tempfile()?;
        file.write_all(text.as_bytes())?;
        let command = r#"${VISUAL:-${EDITOR:-vi}} "$1""#;
        let status = Command::new("sh").args(["-c", command, "sh"]).arg(file.path()).status()?;
        if !status.success() {
            return Err(Failure::Usage(text!("the editor failed with {status}, so nothing was done")));
        }
        // Some editors replace the file.
        read_body(file.path())
    }
}
