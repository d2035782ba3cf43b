//! Invokes the consumers with a span, which say what they have lost, and redo it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use indicatif::ProgressBar;
use jiff::Timestamp;
use oncebox::operations::restore::{Answer, Consumers, Decision, Lost, Request, Restore, Spans};
use serde_json::Value;

use super::losses::Producers;
use super::spans::spans_of;
use crate::aws::Aws;
use crate::deployment::system::{Function, Setting, System};
use crate::failure::Failure;
use crate::invocations::dry_run;
use crate::invocations::invoker::Invoker;
use crate::text::text;
use crate::{progress, wording};

/// How often a request is sent to a consumer that does not answer. A redo that was committed is a duplicate next time.
const ATTEMPTS: usize = 3;
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The functions with a span.
pub(super) struct Functions<'a> {
    aws: &'a Aws,
    pub(super) all: Vec<(&'a Function, Spans)>,
    pub(super) invoker: Invoker,
    progress: RefCell<Option<ProgressBar>>,
}

impl<'a> Functions<'a> {
    pub(super) async fn new(aws: &'a Aws, system: &'a System) -> Result<Self, Failure> {
        let (mut all, mut owners) = (Vec::new(), BTreeSet::new());
        for function in system.consumers() {
            let Some(spans) = spans_of(aws, function)? else { continue };
            let Some((from, _)) = spans.latest().filter(|_| owners.insert(function.owner())) else { continue };
            check_inbox(aws, function, from).await?;
            all.push((function, spans));
        }
        let invoker = Invoker::new(aws, &Vec::from_iter(all.iter().map(|(function, _)| *function))).await;
        Ok(Self { aws, all, invoker, progress: RefCell::default() })
    }

    /// Returns the consumer that the operator has named, or an error if there is nothing to restore.
    pub(super) fn select(
        &self,
        system: &System,
        name: Option<&str>,
        producers: &Producers<'_>,
    ) -> Result<Option<String>, Failure> {
        let named = name.map(|name| system.consumer(name)).transpose()?;
        let has_span = match named {
            Some(named) => named.is_restored(),
            None => !self.all.is_empty() || !producers.all.is_empty(),
        };
        if has_span {
            return Ok(named.map(|function| function.owner().to_owned()));
        }
        Err(Failure::Failed(text!(
            "{} the setting RESTORE_SPAN; deploy it together with the restored tables, as the time of the backup and a time \
             after the pause, such as 2027-01-15T03:00:00Z/2027-01-15T09:30:00Z",
            name.map_or("no consumer has".to_owned(), |name| format!("{name} does not have"))
        )))
    }

    /// Redoes the lost events with a progress bar that ends at `events`, and returns those that still wait.
    pub(super) async fn redo(
        &self,
        restore: &mut Restore,
        events: usize,
        decide: impl Fn(&Lost) -> Option<Decision>,
    ) -> Result<Vec<Lost>, Failure> {
        self.progress.replace(Some(progress::working(events)));
        let left = restore.redo(self, decide).await;
        self.progress.take().inspect(ProgressBar::finish_and_clear);
        left.map_err(|failure| Failure::Failed(text!("{failure}; the same command continues the restore")))
    }
}

impl Consumers for Functions<'_> {
    type Error = Failure;

    async fn ask(&self, consumer: &str, request: &Request) -> Result<Vec<Answer>, Failure> {
        let function = self.all.iter().find(|(function, _)| function.owner() == consumer);
        let (function, _) = function.ok_or_else(|| Failure::Failed(text!("there is no consumer {consumer}")))?;
        let request = serde_json::to_value(request).map_err(Failure::of("write the request"))?;
        let invoke = async || {
            let answers: Result<Value, String> =
                dry_run::request_with(self.aws, Some(&self.invoker), function, &request, Some).await?;
            let answers =
                answers.map_err(|problem| Failure::Failed(text!("{consumer} cannot redo its events: {problem}")))?;
            serde_json::from_value::<Vec<Answer>>(answers).map_err(|error| {
                Failure::Failed(text!(
                    "could not read the answer of {consumer}: {error}; deploy it with the present release"
                ))
            })
        };
        let mut answers = invoke().await;
        for _ in 1..ATTEMPTS {
            if answers.is_err() {
                tokio::time::sleep(RETRY_AFTER).await;
                answers = invoke().await;
            }
        }
        if let (Some(progress), Ok(answers)) = (&*self.progress.borrow(), &answers) {
            let done = answers.iter().filter(|answer| answer.error.is_none()).count();
            progress.inc(u64::try_from(done).unwrap_or_default());
        }
        answers
    }
}

/// Refuses an inbox that is younger than the backup, because it was restored too and has lost its receipts.
async fn check_inbox(aws: &Aws, function: &Function, backup: Timestamp) -> Result<(), Failure> {
    let Some(table) = function.setting(Setting::InboxTable) else { return Ok(()) };
    let described = aws.dynamodb.describe_table().table_name(table).send().await;
    let described = described.map_err(Failure::of(format!("describe the inbox {table}")))?;
    match described.table.and_then(|table| table.creation_date_time?.to_millis().ok()) {
        Some(created) if created > backup.as_millisecond() => Err(Failure::Failed(text!(
            "the inbox {table} of {} was created at {} UTC, after the time of the backup, so it does not know what the lost \
             events have emitted and called; set INBOX_TABLE to the table from before the restore, even if that is your own",
            function.owner(),
            wording::time(created)
        ))),
        _ => Ok(()),
    }
}
