//! Commands that the tool suggests. They are values until they are printed, and only then quoted for the shell.

use std::cmp::Ordering;
use std::fmt::{self, Display};

use serde::{Serialize, Serializer};

use crate::wording::is_unprintable;

/// What a suggested command of this tool does. A test passes every kind through a shell to the tool's own parser.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(test, derive(clap::ValueEnum))]
pub(crate) enum Suggest {
    Status,
    Doctor,
    Trace,
    Reconcile,
    Pause,
    Resume,
    /// Also resumes a consumer whose redo has not finished.
    ResumeWithSpan,
    Erase,
    ListTimers,
    ShowTimers,
    CancelTimer,
    Replay,
    ReplayDryRun,
    ReplayMissing,
    /// Also sends the events whose only doubt is that they are older than the queue.
    ReplayToRecreatedQueue,
    Restore,
    RestoreDryRun,
    ListQuarantine,
    ShowBody,
    /// Only JSON has the exact body, because the terminal replaces control characters.
    SaveBody,
    Edit,
    Redrive,
    Discard,
    FinalDiscard,
    /// The operator must add the provider's answer.
    Resolve,
    ResolveExecuted,
    ResolveNotExecuted,
    ResolveWithoutRedrive,
    ResolveRefused,
}

impl Suggest {
    /// Returns the command for the system that `scope` names.
    pub(crate) fn within(self, scope: &Options) -> Command {
        Command { scope: scope.clone(), ..Command::new(Program::Oncebox(self)) }
    }

    /// Returns the command for one event, entity, list or consumer of that system.
    pub(crate) fn of(self, operand: &str, scope: &Options) -> Command {
        self.within(scope).operand(operand)
    }

    /// Returns the words before the operands, and those after the options.
    fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Status => ("status", ""),
            Self::Doctor => ("doctor", ""),
            Self::Trace => ("trace", ""),
            Self::Reconcile => ("reconcile", ""),
            Self::Pause => ("pause", ""),
            Self::Resume => ("resume", ""),
            Self::ResumeWithSpan => ("resume", " --with-span"),
            Self::Erase => ("erase", ""),
            Self::ListTimers => ("timers list", ""),
            Self::ShowTimers => ("timers show", ""),
            Self::CancelTimer => ("timers cancel", ""),
            Self::Replay => ("replay", ""),
            Self::ReplayDryRun => ("replay --dry-run", ""),
            Self::ReplayMissing => ("replay --missing", ""),
            Self::ReplayToRecreatedQueue => ("replay --missing --queue-recreated", ""),
            Self::Restore => ("replay --restore", ""),
            Self::RestoreDryRun => ("replay --restore --dry-run", ""),
            Self::ListQuarantine => ("quarantine list", ""),
            Self::ShowBody => ("quarantine show", " --body"),
            Self::SaveBody => ("quarantine show", " --body --json"),
            Self::Edit => ("quarantine edit", ""),
            Self::Redrive => ("quarantine redrive", ""),
            Self::Discard => ("quarantine discard", ""),
            Self::FinalDiscard => ("quarantine discard", " --final"),
            Self::Resolve => ("quarantine resolve", ""),
            Self::ResolveExecuted => ("quarantine resolve", " --executed --status 200"),
            Self::ResolveNotExecuted => ("quarantine resolve", " --not-executed"),
            Self::ResolveWithoutRedrive => ("quarantine resolve", " --not-executed --no-redrive"),
            Self::ResolveRefused => ("quarantine resolve", " --refused"),
        }
    }
}

/// A command to paste. It has no `Display`, because inside a formatted sentence the terminal would wrap it.
#[derive(Debug, Clone)]
pub(crate) struct Command {
    program: Program,
    operands: Vec<String>,
    options: Options,
    scope: Options,
    /// The last option, whose value a person must add.
    open: Option<&'static str>,
}

#[derive(Debug, Clone, Copy)]
enum Program {
    Oncebox(Suggest),
    Aws(&'static str),
}

impl Command {
    fn new(program: Program) -> Self {
        Self { program, operands: Vec::new(), options: Options::NONE, scope: Options::NONE, open: None }
    }

    /// Returns a command of the AWS command line, such as `sso login`.
    pub(crate) fn aws(name: &'static str) -> Self {
        Self::new(Program::Aws(name))
    }

    /// Returns the command that prints the end of a log. `since` is a duration such as `1h`.
    pub(crate) fn read_log(group: &str, since: &str) -> Self {
        Self::aws("logs tail").operand(group).option("since", since)
    }

    pub(crate) fn operand(mut self, operand: &str) -> Self {
        self.operands.push(operand.to_owned());
        self
    }

    pub(crate) fn option(self, name: &'static str, value: &str) -> Self {
        Self { options: self.options.with(name, value), ..self }
    }

    pub(crate) fn options(self, more: Options) -> Self {
        Self { options: self.options.and(more), ..self }
    }

    /// Ends the options with one that lacks its value. The parser refuses that, whereas it would accept a placeholder.
    pub(crate) fn open_option(self, name: &'static str) -> Self {
        Self { open: Some(name), ..self }
    }

    /// Returns what a command of this tool does, and to what.
    pub(crate) fn suggestion(&self) -> Option<(Suggest, Option<&str>)> {
        match self.program {
            Program::Oncebox(kind) => Some((kind, self.operands.first().map(String::as_str))),
            Program::Aws(_) => None,
        }
    }

    /// Returns the options that have a value, without those that select the system.
    pub(crate) fn values(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.options.0.iter().filter_map(|(name, value)| Some((*name, value.as_deref()?)))
    }

    pub(crate) fn has_open_option(&self) -> bool {
        self.open.is_some()
    }

    /// Returns whether it is a command of this tool with ids or names, which a person pastes instead of typing it.
    pub(crate) fn has_values(&self) -> bool {
        matches!(self.program, Program::Oncebox(_)) && !(self.operands.is_empty() && self.options.0.is_empty())
    }

    /// Returns what to type. `--` must precede an operand that begins with a hyphen.
    pub(crate) fn line(&self) -> String {
        let Self { options, scope, .. } = self;
        let (program, (name, flags)) = match self.program {
            Program::Oncebox(kind) => ("oncebox", kind.words()),
            Program::Aws(name) => ("aws", (name, "")),
        };
        let operands = String::from_iter(self.operands.iter().map(|operand| format!(" {}", quoted(operand))));
        let open = self.open.map(|name| format!(" --{name}")).unwrap_or_default();

        if self.operands.iter().any(|operand| operand.starts_with('-')) {
            format!("{program} {name}{options}{flags}{scope}{open} --{operands}")
        } else {
            format!("{program} {name}{operands}{options}{flags}{scope}{open}")
        }
    }
}

/// Commands are sorted as they are printed.
impl Ord for Command {
    fn cmp(&self, other: &Self) -> Ordering {
        self.line().cmp(&other.line())
    }
}

impl PartialOrd for Command {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Command {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Command {}

impl Serialize for Command {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.line())
    }
}

/// The names of options with their values. A flag has none.
#[derive(Debug, Clone, Default)]
pub(crate) struct Options(Vec<(&'static str, Option<String>)>);

impl Options {
    pub(crate) const NONE: Self = Self(Vec::new());

    pub(crate) fn with(self, name: &'static str, value: &str) -> Self {
        self.with_each(name, [value])
    }

    /// Adds the option once for each value, and so not at all for `None`.
    pub(crate) fn with_each(mut self, name: &'static str, values: impl IntoIterator<Item: Display>) -> Self {
        self.0.extend(values.into_iter().map(|value| (name, Some(value.to_string()))));
        self
    }

    pub(crate) fn and(mut self, more: Self) -> Self {
        self.0.extend(more.0);
        self
    }

    pub(crate) fn with_flag(mut self, name: &'static str, is_set: bool) -> Self {
        self.0.extend(is_set.then_some((name, None)));
        self
    }
}

/// Writes each option after a space. `=` must precede a value that begins with a hyphen.
impl Display for Options {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(name, value)| match value {
            Some(value) if value.starts_with('-') => write!(out, " --{name}={}", quoted(value)),
            Some(value) => write!(out, " --{name} {}", quoted(value)),
            None => write!(out, " --{name}"),
        })
    }
}

/// Quotes a word for the shell, because an event id can contain anything.
pub(crate) fn quoted(word: &str) -> String {
    let is_plain = |char: char| char.is_ascii_alphanumeric() || "-_./:@%+=".contains(char);
    // zsh replaces `=name` by the path of that program.
    if !word.is_empty() && !word.starts_with('=') && word.chars().all(is_plain) {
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
        assert_eq!(["0194-a", "a=", "=a"].map(quoted), ["0194-a", "a=", "'=a'"]);
        assert_eq!(quoted("/shop#4 $(x)"), "'/shop#4 $(x)'");
        assert_eq!(quoted("a'; x"), r"'a'\''; x'");
    }
}
