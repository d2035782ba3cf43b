//! The answers on a terminal.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::{Value, json};

use crate::support::account::{Account, DAY, Event, Link, Served, now, queue, topic};
use crate::support::tool::Run;

const COLUMNS: usize = 80;
const SHOP: &str = "shop-production-eu-Tables-1K9ZQ4XW7RT2M";
/// Runs its arguments on a terminal, and answers each question with `ANSWER`.
const ON_TERMINAL: &str = r#"
import contextlib, json, os, pty, sys, termios
child, terminal = pty.fork()
if child == 0:
    termios.tcsetwinsize(0, (50, int(sys.argv[1])))
    os.execve(sys.argv[3], sys.argv[3:], json.loads(sys.argv[2]))
seen = b""
with contextlib.suppress(OSError):
    while more := os.read(terminal, 4096):
        seen += more
        if seen.endswith(b"[y/N] "):
            os.write(terminal, os.environb[b"ANSWER"] + b"\n")
sys.stdout.buffer.write(seen)
"#;

fn on_terminal(aws: &Served, arguments: &str) -> String {
    answering("y", aws, arguments)
}

fn answering(answer: &str, aws: &Served, arguments: &str) -> String {
    // Without `TERM`, the tool draws no progress.
    output_of(&aws.command(&Vec::from_iter(arguments.split(' '))), answer)
}

fn output_of(tool: &Command, answer: &str) -> String {
    let variables =
        Value::from_iter(tool.get_envs().map(|(name, value)| (name.to_str().unwrap(), value.unwrap().to_str())));
    let mut python = Command::new("python3");
    python.env("ANSWER", answer).args(["-c", ON_TERMINAL, &COLUMNS.to_string(), &variables.to_string()]);
    String::from_utf8(python.arg(tool.get_program()).args(tool.get_args()).output().unwrap().stdout).unwrap()
}

fn id(number: usize) -> String {
    format!("01940c1e-7a50-7000-8000-{number:012}")
}

/// Returns a FIFO consumer with dead letters and a new queue, and a lost, a doubtful and a quarantined event.
async fn incident() -> Served {
    let (mut account, billing, events) =
        (Account::default(), format!("{SHOP}-billing"), topic(&format!("{SHOP}.fifo")));
    let fifo = format!("{billing}.fifo");
    account.add_outbox(SHOP);
    account.route(SHOP, json!({"*": [events]}));
    account.add_consumer(SHOP, "billing");
    account.add_queue(&billing, ".fifo");
    account.subscribe(&fifo, &events);
    account.links.push(Link { topic: events, endpoint: queue("legacy"), ..Link::default() });
    account.created.extend([&billing, &fifo].map(|name| (name.clone(), now() - 3 * DAY)));
    account.dead_letters = Some(2);

    let [lost, old, poison] = [1, 2, 3].map(|number| Event::new(&id(number), "o-1"));
    account.quarantine(&billing, &poison, &fifo);
    [lost, Event { written_at: now() - 4 * DAY, occurred_at: now() - 4 * DAY, ..old }, poison]
        .iter()
        .for_each(|event| account.publish(SHOP, event));
    account.serve().await
}

fn is_command(line: &str) -> bool {
    ["oncebox ", "aws "].iter().any(|start| line.trim_start_matches([' ', '`']).starts_with(start))
}

#[tokio::test(flavor = "multi_thread")]
async fn only_commands_and_names_are_wider_than_the_terminal_and_nothing_is_said_twice() {
    for (command, expected) in [
        ("status", "dead letters"),
        ("trace Order#o-1", "--final"),
        ("quarantine list", &id(3)),
        ("reconcile", &id(1)),
        ("replay", "legacy"),
        ("replay --yes", "legacy"),
        ("replay --missing --consumer billing", "1 of 1 event published"),
        ("replay --consumer billing --outbox none", "error:"),
        (&format!("quarantine discard {}", id(3)), "[y/N]"),
        (&format!("quarantine discard {} --final", id(3)), "billing"),
    ] {
        let shown = on_terminal(&incident().await, &format!("{command} --stack {SHOP}"));
        println!("{command}:\n{shown}");
        assert!(shown.contains(expected));

        let (mut is_table, mut sentences) = (false, BTreeSet::new());
        for line in shown.lines().map(|line| line.trim_end_matches(" y")) {
            let is_header = line.contains("  ") && line == line.to_uppercase();
            is_table = line.starts_with(' ') && (is_table || is_header);
            assert!(!line.contains(" # "), "{line}");
            if !is_command(line) && line.trim().contains(' ') {
                assert!(line.chars().count() <= COLUMNS, "{line}");
                let is_about_one_event = line.contains(['─', '│']) || line.ends_with("not sent");
                assert!(is_table || is_about_one_event || sentences.insert(line.trim()), "{line}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_answer_no_is_not_an_error() {
    let shown = answering("n", &incident().await, &format!("quarantine discard {} --stack {SHOP}", id(3)));
    assert!(shown.contains("cancels no timer") && shown.ends_with("[y/N] n\r\nNothing was done.\r\n"), "{shown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_is_one_line_as_in_a_pipe() {
    let aws = incident().await;
    for command in ["status", "trace Order#o-1", "reconcile"].map(|command| format!("{command} --stack {SHOP}")) {
        let (shown, piped) = (on_terminal(&aws, &command), aws.tell(&command).1);
        let commands = Vec::from_iter(piped.lines().filter(|line| is_command(line)));
        assert!(commands.iter().any(|line| line.len() > COLUMNS), "{piped}");
        assert!(commands.iter().all(|command| shown.lines().any(|line| line == *command)), "{shown}");
    }
}

/// Returns the lines that stay on a terminal, which wraps, moves its cursor up and down, and erases lines.
fn remaining_lines(output: &str) -> Vec<String> {
    let (mut lines, mut row, mut column) = (vec![[' '; COLUMNS]; 500], 0, 0);
    let mut rest = output;
    while let Some(char) = rest.chars().next() {
        rest = &rest[char.len_utf8()..];
        match char {
            '\r' => column = 0,
            '\n' => row += 1,
            '\u{1b}' => {
                let end = rest.find(char::is_alphabetic).unwrap();
                match (&rest[end..=end], rest[1..end].parse::<usize>().unwrap_or(1)) {
                    ("A", rows) => row -= rows,
                    ("B", rows) => row += rows,
                    ("K", _) => lines[row].fill(' '),
                    _ => {}
                }
                rest = &rest[end + 1..];
            }
            _ => {
                (row, column) = (row + column / COLUMNS, column % COLUMNS + 1);
                lines[row][column - 1] = char;
            }
        }
    }
    lines.iter().map(|line| String::from_iter(line).trim_end().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_counter_stays_above_a_trace() {
    let aws = incident().await;
    let output = output_of(aws.command(&["trace", "o-1"]).env("TERM", "xterm"), "");
    assert!(output.contains("messages in quarantine: "), "{output:?}");
    assert_eq!(remaining_lines(&output)[0], "TIME (UTC)", "{output:?}");
}
