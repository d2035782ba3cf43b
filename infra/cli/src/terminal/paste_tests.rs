//! Pastes what the terminal prints into shells, and gives the result to the tool's own parser.

use std::fs::{self, File};
use std::process::Command;

use clap::{CommandFactory, ValueEnum};

use super::args::Arguments;
use super::screen::Screen;
use crate::commands::events::Events;
use crate::commands::quarantine::filter::{Filter, TextFilter};
use crate::deployment::scope::Scope;
use crate::shell::{self, Options, Suggest};

const AWKWARD_IDS: [&str; 20] = [
    "a b",
    "it's \"a\"",
    "a   # b",
    "#a",
    "a: b; `c` $d *",
    "--yes",
    "-a b",
    "a\nb!c\t",
    "!!",
    "it's !a \"!b\"",
    "=sh",
    "a:=sh",
    "~",
    "a=~/b",
    "*",
    "[a-z]?(b)",
    "{1..3}",
    "^a^b\\",
    "%1",
    "Größe",
];

/// Bash without a terminal. As in an interactive zsh, `!` is special.
const BASH: [&str; 5] = ["bash", "-H", "-o", "history", "-s"];

/// Starts a shell on a terminal, and types each line of the input at a prompt.
const ON_TERMINAL: &str = r#"
import os, pty, sys
child, terminal = pty.fork()
if child == 0:
    os.execvpe(sys.argv[1], sys.argv[1:], os.environ | {"PS1": "READY ", "PS2": "READY "})
for line in [*sys.stdin.buffer, b"exit\n"]:
    seen = b""
    while b"READY " not in seen:
        seen += os.read(terminal, 4096)
    os.write(terminal, line)
"#;

/// Returns a command with every option that the tool can give its kind. `id` is in each value that can be any text.
fn suggested(kind: Suggest, id: &str) -> shell::Command {
    use Suggest::*;

    let (some, time) = (|| Some(id.to_owned()), Some(jiff::Timestamp::UNIX_EPOCH));
    let events = Events {
        aggregate: Some(("Order".into(), id.into())),
        event: some(),
        event_type: some(),
        from: time,
        until: time,
    };
    let text = TextFilter { error: some(), contains: some() };
    let filter = Filter { consumer: some(), reason: Some("too_old".into()), event_type: some(), text };
    let scope = Scope { system: vec![id.into()], stack: vec![id.into()], function: vec![id.into()] };

    let command = kind.within(&scope.arguments());
    match kind {
        Status | Doctor | ListTimers | ReplayDryRun | Restore | RestoreDryRun => command,
        Trace | Pause | Resume | ResumeWithSpan | Erase | ShowTimers => command.operand(id),
        CancelTimer => command.operand(id).operand(id).option("type", id),
        Reconcile => command.options(events.options()),
        Replay | ReplayMissing | ReplayToRecreatedQueue => {
            command.option("consumer", id).option("outbox", id).options(events.options())
        }
        ListQuarantine => command.options(filter.options()),
        Resolve => command.operand(id).options(Options::NONE.with_each("call", time).with_flag("executed", true)),
        ShowBody
        | SaveBody
        | Edit
        | Redrive
        | Discard
        | FinalDiscard
        | ResolveExecuted
        | ResolveNotExecuted
        | ResolveWithoutRedrive
        | ResolveRefused => command.operand(id).option("consumer", id),
    }
}

/// Returns the lines of an output that have a command.
fn commands(output: &str) -> Vec<String> {
    output.lines().filter(|line| line.trim_start().starts_with("oncebox ")).map(str::to_owned).collect()
}

/// Pastes lines into a shell, and returns the values that the parser finds in each.
fn paste(shell: &[&str], lines: &[String]) -> Vec<Vec<String>> {
    const ONCEBOX: &str = r#"oncebox() { printf '%s\0' oncebox "$@" >> calls; printf '\1' >> calls; }"#;
    let folder = tempfile::tempdir().unwrap();
    let input = folder.path().join("input");
    fs::write(&input, format!("{ONCEBOX}\n{}\n", lines.join("\n"))).unwrap();

    let mut process = Command::new(shell[0]);
    process.args(&shell[1..]).current_dir(&folder).env("HOME", folder.path()).env("HISTFILE", "");
    let output =
        process.env("LC_ALL", "C.UTF-8").env("TERM", "xterm").stdin(File::open(input).unwrap()).output().unwrap();
    assert!(output.status.success(), "{shell:?}: {output:?}");

    let calls = fs::read_to_string(folder.path().join("calls")).unwrap();
    let calls = Vec::from_iter(calls.split_terminator('\u{1}'));
    assert_eq!(calls.len(), lines.len(), "{shell:?} did not run each of {lines:#?}");
    calls.into_iter().map(values).collect()
}

fn values(call: &str) -> Vec<String> {
    let parsed = Arguments::command().try_get_matches_from(call.split_terminator('\0'));
    let mut matches = &parsed.unwrap_or_else(|error| panic!("{call:?}: {error}"));
    while let Some((_, inner)) = matches.subcommand() {
        matches = inner;
    }
    let values = matches.ids().filter_map(|id| matches.get_raw(id.as_str())).flatten();
    let mut values = Vec::from_iter(values.map(|value| value.to_str().unwrap().to_owned()));
    values.sort();
    values
}

fn assert_suggestions_arrive(shell: &[&str]) {
    for &kind in Suggest::value_variants() {
        let mut screen = Screen::default();
        screen.next(["PLAIN"].iter().chain(&AWKWARD_IDS).map(|id| suggested(kind, id).which("isn't part of it")));
        let lines = commands(&screen.shown(80));
        assert!(lines.len() == AWKWARD_IDS.len() + 1 && !lines.concat().contains("part of it"), "{lines:#?}");

        let mut pasted = paste(shell, &lines);
        let plain = pasted.remove(0);
        assert!(plain.contains(&"PLAIN".to_owned()));
        for (id, values) in AWKWARD_IDS.iter().zip(pasted) {
            let mut expected = Vec::from_iter(plain.iter().map(|value| value.replace("PLAIN", id)));
            expected.sort();
            assert_eq!(values, expected, "{kind:?} in {shell:?}");
        }
    }
}

fn assert_examples_arrive(shell: &[&str], command: &clap::Command) {
    if let Some(help) = command.get_after_help() {
        let mut examples = commands(&help.to_string());
        // The folder of the completion script does not exist.
        examples.iter_mut().for_each(|line| line.truncate(line.find(" > ").unwrap_or(line.len())));
        // A command with several operands would accept an explanation.
        assert!(!examples.iter().any(|line| line.trim().contains("  ") || line.contains(" #")), "{examples:#?}");
        paste(shell, &examples);
    }
    command.get_subcommands().for_each(|inner| assert_examples_arrive(shell, inner));
}

#[test]
fn every_kind_of_suggested_command_can_be_pasted_with_any_id() {
    assert_suggestions_arrive(&BASH);
}

#[test]
fn a_command_with_an_open_option_is_refused_until_its_value_is_added() {
    for id in AWKWARD_IDS {
        let line = suggested(Suggest::Resolve, id).open_option("file").line();
        let words = Command::new("bash").args(["-c", &format!(r"printf '%s\0' {line}")]).output().unwrap().stdout;
        let parsed = Arguments::command().try_get_matches_from(str::from_utf8(&words).unwrap().split_terminator('\0'));
        let error = parsed.unwrap_err();
        assert!(error.exit_code() == 2 && error.to_string().contains("value is required for '--file"), "{error}");

        let completed = paste(&BASH, &[line.replace(" --file", " --file 'final body.json'")]).remove(0);
        assert!(completed.contains(&"final body.json".to_owned()) && completed.contains(&id.to_owned()), "{line}");
    }
}

#[test]
fn every_example_of_the_help_can_be_pasted() {
    assert_examples_arrive(&BASH, &Arguments::command());
}

#[test]
#[ignore = "needs zsh and Python; run by `make check-shells`"]
fn interactive_zsh_and_bash_pass_on_the_same_arguments() {
    for shell in [["zsh", "-f", "-i"], ["bash", "--norc", "-i"]] {
        Command::new(shell[0]).arg("--version").output().expect("zsh and bash must be on the PATH");
        let shell = [["python3", "-c", ON_TERMINAL], shell].concat();
        assert_suggestions_arrive(&shell);
        assert_examples_arrive(&shell, &Arguments::command());
    }
}
