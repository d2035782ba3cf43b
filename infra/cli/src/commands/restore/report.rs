//! The report of a restore, and the question that follows its forecast.

use oncebox::operations::restore::{Doubt, Lost, Resent, Restore, Wait};
use serde::Serialize;

use super::discards::Discarded;
use super::losses::Loss;
use super::replaced::ReplacedUpserts;
use super::tables::Tables;
use crate::commands::replay::{Forecast, RestoreOptions};
use crate::commands::report::Report;
use crate::failure::Failure;
use crate::refusal::Refusals;
use crate::shell::{Command, Options};
use crate::wording::count;

/// What a restore will redo, or what is left of it.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Restored {
    /// The lost events that were found.
    pub(crate) events: usize,
    /// `None` until the redo has run.
    pub(crate) redone: Option<usize>,
    pub(crate) is_dry_run: bool,
    /// How many events of each consumer have each result.
    pub(crate) forecasts: Vec<Forecast>,
    pub(crate) waiting: Vec<Waiting>,
    /// The redone events whose items can differ from the old tables.
    pub(crate) to_compare: Vec<Doubtful>,
    /// Lost events that neither an outbox nor quarantine has.
    pub(crate) without_message: Vec<Missing>,
    /// The lost writes that no redo brings back, with those events.
    pub(crate) losses: Vec<Loss>,
    /// The final discards of the span, and the discarded events that would otherwise be redone.
    pub(crate) discarded: Vec<Discarded>,
    #[serde(flatten)]
    pub(crate) tables: Tables,
    /// Why the redo is refused.
    #[serde(flatten)]
    pub(crate) refusals: Refusals,
    /// The consumers whose queues are paused.
    pub(crate) paused: Vec<String>,
    /// The commands that resume them after the redo.
    #[serde(skip)]
    pub(crate) to_resume: Vec<Command>,
    /// The functions of the producers with a span.
    #[serde(skip)]
    pub(crate) apis: Vec<String>,
    #[serde(skip)]
    pub(crate) scope: Options,
    /// The consumer that `--consumer` has selected.
    #[serde(skip)]
    pub(super) only: Option<String>,
}

/// An event that is not simply redone.
#[derive(Debug, Serialize)]
pub(crate) struct Waiting {
    pub(crate) consumer: String,
    pub(crate) event_id: String,
    pub(crate) event_type: String,
    pub(crate) aggregate: String,
    /// When its lost transaction was built, in epoch milliseconds.
    pub(crate) committed_at: i64,
    pub(crate) reason: &'static str,
    pub(crate) error: Option<String>,
    /// Whether the handler has another result than before. `error` then also has a remedy.
    #[serde(skip)]
    pub(crate) differs: bool,
    /// The id of the earlier event that holds it back, or the lost write that does.
    pub(crate) behind: Option<String>,
    /// The tables that its handler would write, as far as they are known.
    pub(crate) tables: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Doubtful {
    pub(crate) consumer: String,
    pub(crate) event_id: String,
    pub(crate) event_type: String,
    pub(crate) aggregate: String,
    pub(crate) reason: Doubt,
}

impl From<Resent> for Doubtful {
    fn from(Resent { consumer, key, event_type, aggregate, .. }: Resent) -> Self {
        // A long key is stored as its hash, which has no source before it.
        let event_id = key.split_once('#').map_or(key.as_str(), |(_, id)| id).to_owned();
        Self { consumer, event_id, event_type, aggregate: aggregate.unwrap_or_default(), reason: Doubt::UnknownOrder }
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct Missing {
    pub(crate) consumer: String,
    pub(crate) event_key: String,
}

impl Restored {
    pub(crate) fn is_refused(&self) -> bool {
        !self.refusals.is_empty()
    }

    /// Counts the losses and gaps that need `--accept-losses`.
    pub(super) fn to_accept(&self) -> usize {
        self.losses.iter().filter(|loss| loss.is_open()).count()
            + self.tables.gaps.iter().filter(|gap| !gap.is_accepted).count()
    }

    pub(super) fn question(&self, options: &RestoreOptions, to_accept: usize) -> String {
        let tables = self.tables.tables.iter().map(|used| format!("{} of {}", used.table, used.function));
        let tables = match Vec::from_iter(tables).join(", ") {
            tables if tables.is_empty() => "Do the consumers use the restored tables?".to_owned(),
            tables => format!("Have you restored each of these tables, unless its function only reads it: {tables}?"),
        };
        let losses = if to_accept > 0 { "accept the listed losses and ".to_owned() } else { String::new() };
        let events = if options.decision().is_some() {
            format!(
                "apply{} to the selected events that wait, and redo only what needs no further decision",
                options.flags()
            )
        } else {
            format!("redo {}", count(self.events, "event"))
        };
        format!("{tables} Then {losses}{events}?")
    }

    pub(super) fn list_doubts(&mut self, mut restore: Restore, replaced: ReplacedUpserts) -> Result<(), Failure> {
        replaced.put_back(&mut restore)?;
        let doubtful = |(Lost { consumer, answer, .. }, reason): (&Lost, Doubt)| Doubtful {
            consumer: consumer.clone(),
            event_id: answer.id.clone(),
            event_type: answer.event_type.clone(),
            aggregate: answer.aggregate.clone(),
            reason,
        };
        self.to_compare.extend(restore.doubts().into_iter().map(doubtful));
        Ok(())
    }

    /// Counts the events by their results, and lists those that wait.
    pub(super) fn list(&mut self, events: &[Lost], is_selected: impl Fn(&Lost) -> bool) {
        (self.forecasts, self.waiting) = (Vec::new(), Vec::new());
        for (place, event) in events.iter().enumerate().filter(|(_, event)| is_selected(event)) {
            let Lost { consumer, answer, behind, .. } = event;
            let reason = match (answer.wait, &answer.error) {
                (Some(Wait::Edge), _) => "edge",
                (Some(Wait::NoReceipt), _) => "no_receipt",
                (Some(Wait::Response), _) => "response",
                _ if behind.is_some() => "behind",
                _ if answer.is_overtaken => "overtaken",
                _ if self.only.as_ref().is_some_and(|only| only != consumer) => "not_selected",
                (None, None) => "redo",
                // A dry run sees the tables without the earlier lost events.
                _ if self.redone.is_none() && place > 0 => "depends",
                (Some(Wait::Differs), _) => "differs",
                (None, Some(_)) => "failed",
            };
            match self.forecasts.iter_mut().find(|one| one.consumer == *consumer && one.result == reason) {
                Some(known) => known.events += 1,
                None => self.forecasts.push(Forecast {
                    consumer: consumer.clone(),
                    result: reason.to_owned(),
                    events: 1,
                    example: answer.id.clone(),
                }),
            }
            if reason != "redo" {
                self.waiting.push(Waiting {
                    consumer: consumer.clone(),
                    event_id: answer.id.clone(),
                    event_type: answer.event_type.clone(),
                    aggregate: answer.aggregate.clone(),
                    committed_at: answer.at.as_millisecond(),
                    reason,
                    differs: answer.wait == Some(Wait::Differs),
                    error: answer.error.clone().filter(|_| reason != "behind"),
                    behind: behind.clone(),
                    tables: self
                        .tables
                        .of(consumer)
                        .filter(|table| event.may_write(table))
                        .map(str::to_owned)
                        .collect(),
                });
            }
        }
    }
}

impl Report for Restored {
    fn needs_attention(&self) -> bool {
        self.waiting.iter().any(|event| event.reason != "depends") || self.to_accept() > 0 || self.is_refused()
    }
}
