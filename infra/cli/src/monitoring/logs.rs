//! Failed attempts and reports, which only the functions' logs have.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use aws_sdk_cloudwatchlogs::error::SdkError;
use aws_sdk_cloudwatchlogs::operation::filter_log_events::{FilterLogEventsError, FilterLogEventsOutput};
use oncebox::quarantine::Reason;
use serde::Deserialize;
use tokio::sync::Mutex;

use crate::aws::Aws;
use crate::deployment::system::{Function, Setting};
use crate::failure::Failure;
use crate::text::text;
use crate::wording;

/// A failing message is retried at least every 15 minutes (`LONGEST_DELAY` of the library), so this time has its last failure.
pub(crate) const LAST_RETRY_MILLIS: i64 = 1_000_000;
/// How far back logs are searched, which is longer than a message is retried.
const SEARCHED_MILLIS: i64 = 3 * 86_400_000;
/// CloudWatch returns many empty pages for a large log group. A search that ends here says so.
const MAX_PAGES: usize = 500;
/// Failures that one search returns.
const MAX_FOUND: usize = 1000;
/// Every failure has a field of this name, and the lines about a write to quarantine have this word.
const IN_EVERY_OUTCOME: &str = "quarantined";
/// Held by the only request that is sent at a time, because CloudWatch Logs accepts few searches per second.
static TURN: Mutex<()> = Mutex::const_new(());

/// A failed attempt to process or to publish an event.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FailedAttempt {
    pub(crate) at: i64,
    pub(crate) event_id: String,
    pub(crate) event_type: String,
    pub(crate) aggregate_id: String,
    pub(crate) error: String,
    /// How often the message was received, or 0 for the relay.
    pub(crate) receive_count: u32,
    pub(crate) fate: Fate,
    /// Why the consumer could not move the message to quarantine.
    pub(crate) quarantine_error: Option<String>,
}

/// What the log says about the event after a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fate {
    Retried,
    /// No retry can help. A message with several events moves to quarantine later, and that line names none of them.
    Rejected,
    Quarantined,
}

/// A line that the library has written.
#[derive(Deserialize)]
struct Line {
    error: Option<String>,
    event_id: Option<String>,
    verdict: Option<String>,
    #[serde(default)]
    quarantined: bool,
    /// Whether the write to the quarantine table has succeeded. Only the lines about that write have it.
    message_quarantined: Option<bool>,
    #[serde(default)]
    call_abandoned: bool,
    #[serde(default)]
    spans: Vec<Span>,
    /// Where the JSON format of `tracing-subscriber` has everything except the spans.
    fields: Option<Box<Line>>,
}

#[derive(Deserialize, Default)]
struct Span {
    /// Only a message that is no event has it.
    message_id: Option<String>,
    consumer: Option<String>,
    event_id: Option<String>,
    event_type: Option<String>,
    aggregate_id: Option<String>,
    receive_count: Option<u32>,
}

/// Finds failed attempts in the log of a function, the oldest first. `id` is that of the event or of its aggregate, and
/// `period` limits the search, in epoch milliseconds.
pub(crate) async fn failed_attempts(
    aws: &Aws,
    function: &Function,
    id: &str,
    period: RangeInclusive<i64>,
) -> Vec<FailedAttempt> {
    let is_searched = |attempt: &FailedAttempt| attempt.event_id == id || attempt.aggregate_id == id;
    let mut search = Search::new(aws, function, id);
    let now = aws.database.now().as_millisecond();
    let (first, mut end) = ((now - SEARCHED_MILLIS).max(*period.start()), now.min(*period.end()));
    let mut length = LAST_RETRY_MILLIS;
    // CloudWatch returns the oldest lines first, so the search goes back in growing windows.
    while end >= first {
        let start = first.max(end - length);
        if let Err(failure) = search.read(start..=end, is_searched).await {
            aws.gaps.add(format!("{failure}; its failures can be missing"));
            break;
        }
        (end, length) = (start - 1, length * 20);
    }
    search.found.into_iter().collect()
}

/// Returns whether the handler has abandoned a call with the commit of an event, at this time in epoch milliseconds.
pub(crate) async fn has_abandoned_call(
    aws: &Aws,
    function: &Function,
    id: &str,
    applied_at: i64,
) -> Result<bool, Failure> {
    let mut search = Search::new(aws, function, id);
    // The line follows the commit's response, which can take until the end of the invocation.
    search.read(applied_at..=applied_at + LAST_RETRY_MILLIS, |_| false).await?;
    Ok(search.parser.abandoned.contains(id))
}

/// Finds the last failure of each event in the last `millis`, the newest first, if a retry follows it. The error
/// says why there can be more.
pub(crate) async fn last_failures(
    aws: &Aws,
    function: &Function,
    millis: i64,
) -> (Vec<FailedAttempt>, Result<(), Failure>) {
    let mut search = Search::new(aws, function, IN_EVERY_OUTCOME);
    let (now, mut retried) = (aws.database.now().as_millisecond(), BTreeSet::<String>::new());
    let was_retried = |attempt: &FailedAttempt| {
        retried.extend((attempt.fate == Fate::Retried).then(|| attempt.event_id.clone()));
        retried.contains(&attempt.event_id)
    };
    let result = search.read(now - millis..=now, was_retried).await;
    if let Some(attempt) = search.parser.of_several.take() {
        retried.insert(attempt.event_id.clone());
        search.found.retain(|one| one.event_id != attempt.event_id || one.fate != Fate::Rejected);
        search.found.insert(attempt);
    }
    let last = search.found.into_iter().rev().filter(|one| retried.remove(&one.event_id) && one.fate == Fate::Retried);
    (last.collect(), result)
}

/// Returns the first [`MAX_FOUND`] lines that contain `text`, from a minute before `since` in epoch milliseconds. A search
/// that ends early is a gap.
pub(crate) async fn lines_with(aws: &Aws, group: &str, text: &str, since: i64) -> Result<Vec<String>, Failure> {
    let request = aws.logs.filter_log_events().log_group_name(group).filter_pattern(pattern(text));
    let (mut pages, mut lines) = (request.start_time(since - 60_000).into_paginator().send(), Vec::new());
    for _ in 0..MAX_PAGES {
        let Some(page) = next_page(pages.next(), group).await? else { return Ok(lines) };
        lines.extend(page.events.into_iter().flatten().filter_map(|event| event.message));
        if page.next_token.is_none() {
            return Ok(lines);
        } else if lines.len() >= MAX_FOUND {
            aws.gaps
                .add_expected(format!("only the first {MAX_FOUND} lines with \"{text}\" in the log {group} were read"));
            return Ok(lines);
        }
    }
    aws.gaps
        .add(format!("the log {group} is too large, so only its first {MAX_PAGES} pages were searched for \"{text}\""));
    Ok(lines)
}

type Page = Result<FilterLogEventsOutput, SdkError<FilterLogEventsError>>;

async fn next_page(
    next: impl Future<Output = Option<Page>>,
    group: &str,
) -> Result<Option<FilterLogEventsOutput>, Failure> {
    let _turn = TURN.lock().await;
    match next.await {
        // The function has never run.
        Some(Err(error))
            if error.as_service_error().is_some_and(FilterLogEventsError::is_resource_not_found_exception) =>
        {
            Ok(None)
        }
        page => page.transpose().map_err(Failure::of(format!("read the log {group}"))),
    }
}

struct Search<'a> {
    aws: &'a Aws,
    group: &'a str,
    parser: Parser<'a>,
    pattern: String,
    pages: usize,
    found: BTreeSet<FailedAttempt>,
}

impl<'a> Search<'a> {
    fn new(aws: &'a Aws, function: &'a Function, text: &str) -> Self {
        Self {
            aws,
            group: &function.log_group,
            parser: Parser { consumer: function.setting(Setting::ConsumerName), ..Parser::default() },
            pattern: pattern(text),
            pages: 0,
            found: BTreeSet::new(),
        }
    }

    /// Adds the failures of a window, or returns an error if it did not read all of it.
    async fn read(
        &mut self,
        window: RangeInclusive<i64>,
        mut is_searched: impl FnMut(&FailedAttempt) -> bool,
    ) -> Result<(), Failure> {
        let group = self.group;
        let request = self.aws.logs.filter_log_events().log_group_name(group).filter_pattern(&self.pattern);
        let mut pages = request.start_time(*window.start()).end_time(*window.end()).into_paginator().send();
        while self.pages < MAX_PAGES && self.found.len() < MAX_FOUND {
            let Some(page) = next_page(pages.next(), group).await? else { return Ok(()) };
            self.pages += 1;
            for (at, line) in page.events().iter().filter_map(|event| event.timestamp().zip(event.message())) {
                if let Some(attempt) = self.parser.read(at, line) {
                    if is_searched(&attempt) {
                        self.found.insert(attempt);
                    }
                } else if line.contains("record failed") && !line.contains(r#""spans""#) {
                    self.aws.gaps.add(format!("the failures in the log {group} are not JSON with a list of spans"));
                }
            }
        }
        let end = wording::time(*window.end());
        Err(Failure::Failed(text!("the log {group} is too large, so its lines before {end} UTC were not all read")))
    }
}

/// Returns a filter pattern for the longest part of `text` that neither JSON nor CloudWatch escapes.
fn pattern(text: &str) -> String {
    let parts = text.split(|char: char| !char.is_ascii_alphanumeric() && !" -_./:#@".contains(char));
    let longest = parts.map(str::trim).filter(|part| !part.is_empty()).max_by_key(|part| part.len());
    format!("\"{:.200}\"", longest.unwrap_or("error"))
}

/// Reads lines in their order, because only a second line says that a rejected message has not reached quarantine.
#[derive(Default)]
struct Parser<'a> {
    /// Several consumers can share a log group.
    consumer: Option<&'a str>,
    /// The errors of the quarantine table, by the id of the event or message. Each precedes the line of its failure.
    quarantine_errors: BTreeMap<String, String>,
    /// The newest rejection that cannot have moved to quarantine since.
    rejected: Option<FailedAttempt>,
    /// The last rejected event of a message with several events that was not quarantined. The message's own line names no event.
    of_several: Option<FailedAttempt>,
    /// The ids of the events whose handler has abandoned a call.
    abandoned: BTreeSet<String>,
}

impl Parser<'_> {
    fn read(&mut self, at: i64, line: &str) -> Option<FailedAttempt> {
        let mut line: Line = serde_json::from_str(line.trim()).ok()?;
        let span = line.spans.pop().unwrap_or_default();
        if let Some(fields) = line.fields.take() {
            line = *fields;
        }
        if self.consumer.zip(span.consumer.as_deref()).is_some_and(|(own, named)| own != named) {
            return None;
        }

        let id = line.event_id.as_ref().or(span.event_id.as_ref()).or(span.message_id.as_ref()).cloned();
        self.abandoned.extend(id.clone().filter(|_| line.call_abandoned));
        match (line.message_quarantined, id) {
            (Some(false), Some(id)) => self.quarantine_errors.extend([(id, line.error?)]),
            (Some(false), None) => {
                let rejected = self.rejected.take()?;
                self.of_several = Some(FailedAttempt { fate: Fate::Retried, quarantine_error: line.error, ..rejected });
            }
            (Some(true), _) => (self.rejected, self.of_several) = (None, None),
            (None, id) => return self.attempt(at, id?, line, span),
        }
        None
    }

    fn attempt(&mut self, at: i64, id: String, line: Line, span: Span) -> Option<FailedAttempt> {
        let quarantine_error = self.quarantine_errors.get(&id).cloned();
        // A message that is no event counts only if it could not be quarantined.
        let counts = line.event_id.is_some() || span.event_id.is_some() || quarantine_error.is_some();
        // The verdicts that end an event have the names of their reasons.
        let is_rejected = Reason::ALL.iter().any(|reason| line.verdict.as_deref() == Some(reason.as_str()));
        let fate = match (line.quarantined, is_rejected && quarantine_error.is_none()) {
            (true, _) => Fate::Quarantined,
            (false, true) => Fate::Rejected,
            (false, false) => Fate::Retried,
        };
        let attempt = FailedAttempt {
            at,
            event_id: id,
            event_type: span.event_type.unwrap_or_default(),
            aggregate_id: span.aggregate_id.unwrap_or_default(),
            error: line.error?,
            receive_count: span.receive_count.unwrap_or_default(),
            fate,
            quarantine_error,
        };

        match fate {
            Fate::Rejected => self.rejected = Some(attempt.clone()),
            Fate::Quarantined => drop(self.quarantine_errors.remove(&attempt.event_id)),
            Fate::Retried => {}
        }
        counts.then_some(attempt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_with_quotes_is_searched_by_a_part_that_the_line_contains() {
        assert_eq!(pattern("0194-a"), r#""0194-a""#);
        assert_eq!(pattern("a\"order 7\\\u{1b}b"), r#""order 7""#);
        assert_eq!(pattern("\""), r#""error""#);
    }

    #[test]
    fn a_write_to_quarantine_is_known_by_its_field() {
        let mut parser = Parser::default();
        parser.read(1, r#"{"event_id":"e-1","verdict":"permanent","error":"closed"}"#);
        parser.read(2, r#"{"message_quarantined":false,"error":"denied"}"#);
        assert_eq!(parser.of_several.clone().unwrap().quarantine_error.unwrap(), "denied");
        parser.read(3, r#"{"message_quarantined":true}"#);
        assert_eq!(parser.of_several, None);
    }

    #[test]
    fn a_line_with_an_event_and_an_error_is_a_failed_attempt() {
        let line = r#"{"level":"WARN","message":"record failed","verdict":"transient","quarantined":false,"error":"down",
            "spans":[{"name":"batch"},{"event_id":"e-1","event_type":"OrderPlaced","aggregate_id":"o-1","receive_count":4,"name":"record"}]}"#;
        let read = |at, line| Parser { consumer: Some("mail"), ..Parser::default() }.read(at, line);
        let found = read(5, line).unwrap();
        assert_eq!(
            (found.at, &*found.error, &*found.event_type, found.receive_count, found.fate),
            (5, "down", "OrderPlaced", 4, Fate::Retried)
        );
        assert_eq!((&*found.event_id, &*found.aggregate_id), ("e-1", "o-1"));
        assert_eq!(read(5, r#"{"message":"e-1","spans":[{"event_id":"e-1"}]}"#), None);
        assert_eq!(read(5, "START e-1"), None);
        let nested = read(5, r#"{"fields":{"error":"down"},"spans":[{"event_id":"e-1","consumer":"mail"}]}"#).unwrap();
        assert_eq!(nested.error, "down");
        assert_eq!(read(5, r#"{"error":"down","spans":[{"event_id":"e-1","consumer":"billing"}]}"#), None);
    }
}
