//! The lines that a failed system test prints.

use std::collections::{BTreeMap, HashMap};
use std::fmt::{self, Write};

/// A report leaves out the middle of a longer story.
const FIRST_LINES: usize = 150;
const LAST_LINES: usize = 30;

/// The number of a delivery whose messages have all been delivered before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Retry(usize);

#[derive(Debug, Default)]
pub(crate) struct Story {
    lines: Vec<Line>,
    retries: usize,
}

#[derive(Debug)]
struct Line {
    seconds: i64,
    text: String,
    retry: Option<Retry>,
}

/// How often a retry has happened, and when it last did.
struct Repeats {
    count: usize,
    last_seconds: i64,
}

impl Story {
    pub(crate) fn new_retry(&mut self) -> Retry {
        self.retries += 1;
        Retry(self.retries)
    }

    pub(crate) fn add(&mut self, seconds: i64, retry: Option<Retry>, text: String) {
        self.lines.push(Line { seconds, text, retry });
    }

    /// Returns the first of each kind of retry.
    fn different_retries(&self) -> BTreeMap<Retry, Repeats> {
        let mut retries = BTreeMap::<Retry, (i64, Vec<String>)>::new();
        for (retry, line) in self.lines.iter().filter_map(|line| Some((line.retry?, line))) {
            retries.entry(retry).or_insert((line.seconds, Vec::new())).1.push(without_accidents(&line.text));
        }

        let mut kinds = HashMap::new();
        for (retry, (seconds, lines)) in retries {
            let (_, repeats) = kinds.entry(lines).or_insert((retry, Repeats { count: 0, last_seconds: seconds }));
            *repeats = Repeats { count: repeats.count + 1, last_seconds: seconds };
        }
        kinds.into_values().collect()
    }
}

/// Shows equal retries once, and so equal lines that follow each other.
impl fmt::Display for Story {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut shown, mut lines) = (self.different_retries(), Vec::new());
        for Line { seconds, text, retry } in &self.lines {
            let mut line = format!("{seconds:>6} s  {text}");
            if let Some(retry) = retry {
                let Some(Repeats { count, last_seconds }) = shown.get_mut(retry) else { continue };
                // Only its first line has the count.
                if *count > 1 {
                    write!(line, " ({} equal retries, the last at {last_seconds} s)", std::mem::take(count))?;
                }
            }
            lines.push(line);
        }

        let fold = |same: &[String]| match same {
            [line, _, ..] => format!("{line} ({} times)", same.len()),
            _ => same.concat(),
        };
        let mut lines: Vec<String> = lines.chunk_by(String::eq).map(fold).collect();
        if lines.len() > FIRST_LINES + LAST_LINES {
            let middle = FIRST_LINES..lines.len() - LAST_LINES;
            let gap = format!("          … {} more lines …", middle.len());
            lines.splice(middle, [gap]);
        }
        f.write_str(&lines.join("\n"))
    }
}

/// Leaves out the numbers by which equal retries differ: that of the invocation, as in `billing[2]`, and delays, as in `40 s`.
fn without_accidents(text: &str) -> String {
    let is_digit = |char: char| char.is_ascii_digit();
    let (mut kept, mut rest) = (String::new(), text);
    while let Some((before, from_number)) = rest.find(is_digit).map(|start| rest.split_at(start)) {
        rest = from_number.trim_start_matches(is_digit);
        let is_delay = rest.strip_prefix(" s").is_some_and(|after| !after.starts_with(char::is_alphabetic));
        match (before.strip_suffix('['), rest.strip_prefix(']')) {
            (Some(name), Some(after)) => {
                kept += name;
                rest = after;
            }
            _ if is_delay => kept += before,
            _ => kept.extend([before, from_number.strip_suffix(rest).unwrap_or_default()]),
        }
    }
    kept + rest
}
