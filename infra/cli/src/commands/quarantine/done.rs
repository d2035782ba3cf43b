//! The report of a command that changes messages.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Serialize, Serializer};

use crate::commands::operator::Operator;
use crate::commands::report::Report;
use crate::conditional::Conditional;
use crate::refusal::Refusal;
use crate::tables::quarantined::Case;
use crate::text::{Text, text};
use crate::wording::count;

/// Different errors that are remembered.
const MAX_ERRORS: usize = 20;
/// Events that a warning names on the terminal.
const MAX_NAMED: usize = 20;

/// What an action on several messages did.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Done {
    pub(crate) action: &'static str,
    pub(crate) is_dry_run: bool,
    pub(crate) selected: usize,
    pub(crate) done: usize,
    /// Messages that are no longer in quarantine.
    pub(crate) skipped: usize,
    /// Errors, and how many messages had them.
    pub(crate) failed: BTreeMap<Text, usize>,
    /// Those of the errors after which the action can have taken effect.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) not_known: BTreeSet<Text>,
    /// Edited messages whose new body looks like broken JSON.
    pub(crate) broken_json: usize,
    /// The line and the column of the mistake, if one message was edited.
    #[serde(skip)]
    pub(crate) json_mistake: Option<(usize, usize)>,
    pub(crate) is_interrupted: bool,
    /// Whether the discard also stops later copies.
    pub(crate) is_final: bool,
    pub(crate) warnings: Warnings,
    /// The commands that send the messages which were held back.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) conditional: BTreeSet<Conditional>,
    /// Whether resolved messages stay in quarantine.
    #[serde(skip)]
    pub(crate) is_held: bool,
}

/// What the operator must know before applying events by hand, with the ids of these events.
#[derive(Debug, Default)]
pub(crate) struct Warnings(pub(crate) BTreeMap<Text, BTreeSet<EventName>>);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EventName {
    /// What JSON has.
    id: String,
    /// What people see. Once the message is gone, a trace needs the source to find the event of another system.
    pub(crate) key: String,
}

impl EventName {
    pub(super) fn new(id: &str, key: &str) -> Self {
        // A very long key is stored as its hash.
        Self { id: id.to_owned(), key: if key.contains('#') { key } else { id }.to_owned() }
    }

    /// Names a message by the id of its list, which has the source if a trace needs it.
    pub(super) fn of(case: &Case) -> Self {
        Self::new(&case.id, &case.id)
    }
}

impl Serialize for Warnings {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let ids = |events: &BTreeSet<EventName>| BTreeSet::from_iter(events.iter().map(|event| event.id.clone()));
        serializer.collect_map(self.0.iter().map(|(warning, events)| (warning, ids(events))))
    }
}

/// What happened to one message.
pub(super) enum Outcome {
    Done,
    Skipped,
    Refused(Refusal),
    Failed(Text),
    /// AWS has not confirmed the action.
    NotKnown(Text),
}

impl<E: Into<Text>> From<Result<(), E>> for Outcome {
    fn from(result: Result<(), E>) -> Self {
        result.map_or_else(|failure| Self::Failed(failure.into()), |()| Self::Done)
    }
}

impl Warnings {
    /// Returns whether the warning is new for this event.
    pub(super) fn add(&mut self, consumer: &str, warning: impl Into<Text>, event: EventName) -> bool {
        self.0.entry(text!("{consumer}: ") + warning).or_default().insert(event)
    }

    pub(super) fn tell(&self, operator: &dyn Operator) {
        for (warning, events) in &self.0 {
            let named = Vec::from_iter(events.iter().take(MAX_NAMED).map(|event| &*event.key)).join(", ");
            let rest = if events.len() > MAX_NAMED { ", … (--json lists all)" } else { "" };
            operator.tell(&(text!("Warning for ") + warning));
            operator.tell(&text!("  {}: {named}{rest}", count(events.len(), "event")));
        }
    }
}

impl Done {
    /// Counts the messages that have no outcome yet.
    pub(crate) fn open(&self) -> usize {
        self.selected.saturating_sub(self.done + self.skipped + self.failed.values().sum::<usize>())
    }

    pub(crate) fn headline(&self) -> String {
        let not_known: usize = self.not_known.iter().filter_map(|error| self.failed.get(error)).sum();
        let doubt = if not_known > 0 { format!(", {not_known} not known") } else { String::new() };
        format!("{}: {} of {}{doubt}", self.action, self.done, count(self.selected, "message"))
    }

    /// Returns each error, after a caption such as "failed: 2 messages".
    pub(crate) fn errors(&self) -> impl Iterator<Item = (String, &Text)> {
        self.failed.iter().map(|(error, messages)| {
            let result = if self.not_known.contains(error) { "not known" } else { "failed" };
            (format!("{result}: {}", count(*messages, "message")), error)
        })
    }

    /// Returns what else has happened, apart from failures, and what follows.
    pub(crate) fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if self.skipped > 0 {
            remarks.push(format!("skipped: {}, no longer in quarantine", count(self.skipped, "message")));
        }
        if self.broken_json > 0 {
            remarks.push(format!("warning: {} with a body that is not valid JSON", count(self.broken_json, "message")));
        }
        match self.action {
            "resolve" if self.is_held => remarks.push("The message stays in quarantine until you redrive it.".into()),
            "resolve" if self.done > 0 => {
                remarks.push("The message is back in its queue. Its trace shows the result.".into())
            }
            "edit" if self.done > 0 => {
                remarks.push("An edited message stays in quarantine until you redrive it.".into())
            }
            _ if self.is_final && self.done == self.selected => {
                remarks.push("The discard is final, so no later copy is applied.".into());
            }
            _ if self.is_final => {
                remarks.push("Do not apply an event by hand unless its own discard has succeeded.".into());
            }
            _ => {}
        }
        remarks
    }

    pub(super) fn add(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Done => self.done += 1,
            Outcome::Skipped => self.skipped += 1,
            Outcome::Refused(Refusal { cause, lifted_by }) => {
                self.conditional.extend(lifted_by);
                self.add(Outcome::Failed(cause));
            }
            Outcome::NotKnown(error) => {
                self.add(Outcome::Failed(error.clone()));
                self.not_known.extend(self.failed.contains_key(&error).then_some(error));
            }
            Outcome::Failed(error) => {
                let is_full = self.failed.len() >= MAX_ERRORS && !self.failed.contains_key(&error);
                *self.failed.entry(if is_full { "other errors".into() } else { error }).or_default() += 1;
            }
        }
    }
}

impl Report for Done {
    fn needs_attention(&self) -> bool {
        !self.failed.is_empty()
    }

    fn is_interrupted(&self) -> bool {
        self.is_interrupted
    }
}
