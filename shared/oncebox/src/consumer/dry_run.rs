//! What the consumer would do with events, for `oncebox replay --dry-run` and similar questions.

use std::sync::{Arc, Mutex};

use aws_lambda_events::event::sqs::SqsBatchResponse;
use futures::FutureExt;
use futures::stream::{self, StreamExt};
use serde::{Deserialize, Serialize};

use super::apply::Processor;
use super::batch::Consumer;
use super::handler::{SingleWrite, Work};
use super::record::Record;
use crate::dynamodb::Turns;
use crate::effect::{Effects, Reads};
use crate::engine::{Action, Delivery, RecordTrace, Verdict};
use crate::event::Envelope;
use crate::json::{self, FromFields, Lenient};
use crate::lambda::InvocationError;
use crate::telemetry::redacted_message;
use crate::time::Deadline;

/// The response to a batch, or to the request `{"dry_run": [message body or SQS record, …]}`.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum Response {
    Batch(SqsBatchResponse),
    DryRun { dry_run: Vec<Answer> },
}

#[derive(Debug, Serialize)]
pub(super) struct Answer {
    verdict: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

#[derive(Deserialize)]
struct Request<'a> {
    #[serde(borrow)]
    dry_run: Vec<Lenient<Record<'a>>>,
}

impl<S: Clone + Send + Sync + 'static> Consumer<S> {
    /// Processes a batch, or answers a dry run. A consumer without this feature fails on a dry run, because the request
    /// has no records.
    pub(super) async fn respond(&self, event: &str, deadline: Deadline) -> Result<Response, InvocationError> {
        let not_a_batch = match self.handle(event, deadline).await {
            Err(error @ InvocationError::NotABatch(_)) => error,
            result => return result.map(Response::Batch),
        };
        let Ok(Request { dry_run }) = json::object(event) else { return Err(not_a_batch) };
        let records: Vec<Record<'_>> = dry_run.into_iter().map(|Lenient(record)| record).collect();
        let verdicts = self.dry_run_records(&records, deadline).await;
        let answers = verdicts
            .iter()
            .map(|verdict| Answer { verdict: verdict.name(), error: verdict.error().map(str::to_owned) });
        Ok(Response::DryRun { dry_run: answers.collect() })
    }

    /// Returns the verdict that each message body would have now, without writing anything or sending HTTP calls.
    ///
    /// The handlers run, and what they return is compared with the stored items. [`Verdict::Applied`] means that the
    /// consumer has not applied the event yet. Conditions that a handler sets are not evaluated, because only DynamoDB
    /// can do that. If a table cannot be read, the verdict is [`Verdict::Transient`].
    pub async fn dry_run(&self, bodies: impl IntoIterator<Item = &str>, deadline: Deadline) -> Vec<Verdict> {
        let records: Vec<Record<'_>> = bodies.into_iter().map(|body| Record::from_text(body.into())).collect();
        self.dry_run_records(&records, deadline).await
    }

    async fn dry_run_records(&self, records: &[Record<'_>], deadline: Deadline) -> Vec<Verdict> {
        let processor = &self.inner.processor;
        let deadline = deadline.minus(self.inner.response_time);
        let timer = tokio::time::sleep(deadline.remaining(processor.committer.database.now())).shared();
        // With the closure inside the stream, the compiler cannot prove that the future is `Send`.
        let verdicts: Vec<_> = records
            .iter()
            .map(|record| processor.isolate(timer.clone(), processor.dry_run(record, deadline)))
            .collect();
        stream::iter(verdicts).buffered(self.inner.concurrency).collect().await
    }
}

impl<S: Clone + Send + Sync + 'static> Processor<S> {
    async fn dry_run(&self, record: &Record<'_>, deadline: Deadline) -> Verdict {
        let mut combined = Verdict::Unhandled;
        for event in self.events(record) {
            let verdict = match event {
                Ok(event) => self.dry_run_event(event, deadline).await,
                Err(malformed) => Verdict::Malformed(malformed.to_string()),
            };
            if verdict.rank() > combined.rank() {
                combined = verdict;
            }
        }
        combined
    }

    async fn dry_run_event(&self, event: Arc<Envelope>, deadline: Deadline) -> Verdict {
        let committer = &self.committer;
        let turns = Turns::default();
        let delivery = Delivery {
            event: &event,
            receive_count: 1,
            now: committer.database.now(),
            deadline,
            trace: &RecordTrace::start(&committer.consumer, &committer.database, Some(&event), None, 1),
            turn: &turns.turn(),
            emitted: &Mutex::default(),
            #[cfg(feature = "fault-injection")]
            message: [None; 2],
        };
        let handler = match self.prepare_handler(&delivery) {
            Err(Verdict::Unhandled) => return self.dry_run_unhandled(&delivery).await,
            handler => handler,
        };
        if let Err(verdict) = committer.find_first_copy(&delivery).await {
            return verdict;
        }
        // Before a delivery quarantines an event, it looks into the inbox too, so an applied event is never too old.
        match committer.find_in_inbox(&event, delivery.now).await {
            Ok(Some(verdict)) => return verdict,
            Ok(None) => {}
            Err(error) => return Verdict::Transient(redacted_message(&error)),
        }
        let work = match handler {
            Ok(handler) => handler.run(Reads::new(committer.database.clone()), self.state.clone()).await,
            Err(verdict) => return verdict,
        };
        let problem = |effects| committer.check(effects, &delivery).err();
        match self.accept(work, &delivery).await {
            Ok(Work::Transaction(effects)) => problem(effects).unwrap_or(Verdict::Applied),
            Ok(Work::Write(SingleWrite(write))) => committer.dry_run(write.as_ref(), &delivery).await,
            Ok(Work::Change(mut change)) => {
                if let Some(verdict) = problem(change.events.drain(..).fold(Effects::new(), Effects::emit)) {
                    return verdict;
                }
                committer.dry_run(&committer.remember(change.without_conditions(), &delivery), &delivery).await
            }
            #[cfg(feature = "http")]
            Ok(Work::Call(call)) => self.calls.run(*call, super::calls::Mode::DryRun, committer, &delivery).await,
            #[cfg(feature = "http")]
            Ok(Work::InsteadOfCall(effects)) => problem(effects).unwrap_or(Verdict::Applied),
            Err(verdict) => verdict,
        }
    }

    async fn dry_run_unhandled(&self, delivery: &Delivery<'_>) -> Verdict {
        let Some(next) = self.unhandled.skip(delivery.event) else { return Verdict::Unhandled };
        match self.committer.dry_run(&next, delivery).await {
            verdict if matches!(verdict.action(), Action::Acknowledge) => Verdict::Unhandled,
            verdict => verdict,
        }
    }
}
