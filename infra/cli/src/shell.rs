//! Commands that the tool suggests.

use crate::wording::is_unprintable;

/// Returns a command for one event, which the tool suggests. `--` must precede an id that begins with a hyphen.
pub(crate) fn command(name: &str, event: &str, options: &str) -> String {
    let id = quoted(event);
    if event.starts_with('-') {
        format!("oncebox {name}{options} -- {id}")
    } else {
        format!("oncebox {name} {id}{options}")
    }
}

/// Returns an option with its value, after a space. `=` must precede a value that begins with a hyphen.
pub(crate) fn option(name: &str, value: &str) -> String {
    format!(" --{name}{}{}", if value.starts_with('-') { '=' } else { ' ' }, quoted(value))
}

/// Returns the commands that start a paused consumer again.
pub(crate) fn resume(consumer: &str, is_restored: bool, scope: &str) -> Vec<String> {
    let check = is_restored
        .then(|| format!("oncebox replay --restore --dry-run{scope}   # resume when no event is left to redo"));
    check.into_iter().chain([command("resume", consumer, scope)]).collect()
}

/// Returns whether a line of advice is a command to copy.
pub(crate) fn is_command(line: &str) -> bool {
    line.starts_with("oncebox ") || line.starts_with("aws ")
}

/// Quotes a word for the shell, because an event id can contain anything.
pub(crate) fn quoted(word: &str) -> String {
    let is_plain = |char: char| char.is_ascii_alphanumeric() || "-_./:@%+=".contains(char);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else if word.chars().any(is_unprintable) {
        // The command must work although the terminal does not get these characters.
        let escape =
            |byte: u8| if is_plain(byte.into()) { char::from(byte).to_string() } else { format!("\\{byte:03o}") };
        format!("$'{}'", word.bytes().map(escape).collect::<String>())
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_the_printed_word_as_it_was() {
        for word in ["$(echo x)", "a'b\"c`d`", "\u{1b}[2J'; echo x\n7", "ä\u{202e}\u{9b}\\"] {
            let script = crate::wording::printable(&format!("printf %s {}", quoted(word)));
            let output = std::process::Command::new("bash").args(["-c", &script]).output().unwrap();
            assert_eq!(output.stdout, word.as_bytes(), "{script}");
        }
    }

    #[test]
    fn suggested_commands_cannot_contain_others() {
        assert_eq!(quoted("0194-a"), "0194-a");
        assert_eq!(quoted("/shop#4 $(x)"), "'/shop#4 $(x)'");
        assert_eq!(quoted("a'; x"), r"'a'\''; x'");
    }
}
