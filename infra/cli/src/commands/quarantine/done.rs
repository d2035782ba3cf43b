//! The report of a command that changes messages.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::commands::report::Report;
use crate::wording::count;

/// Different errors that are remembered.
const MAX_ERRORS: usize = 20;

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
    pub(crate) failed: BTreeMap<String, usize>,
    /// Edited messages whose new body looks like broken JSON.
    pub(crate) broken_json: usize,
    pub(crate) is_interrupted: bool,
    /// Whether resolved messages stay in quarantine.
    #[serde(skip)]
    pub(crate) is_held: bool,
}

/// What happened to one message.
pub(super) enum Outcome {
    Done,
    Skipped,
    Failed(String),
}

impl Done {
    pub(crate) fn headline(&self) -> String {
        format!("{}: {} of {}", self.action, self.done, count(self.selected, "message"))
    }

    /// Returns what happened to the other messages, and what follows.
    pub(crate) fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if self.skipped > 0 {
            remarks.push(format!("skipped: {}, no longer in quarantine", count(self.skipped, "message")));
        }
        for (error, messages) in &self.failed {
            remarks.push(format!("failed: {}: {error}", count(*messages, "message")));
        }
        if self.broken_json > 0 {
            remarks.push(format!("warning: {} with a body that is not valid JSON", count(self.broken_json, "message")));
        }
        match self.action {
            "resolve" if self.is_held => remarks.push("The message stays in quarantine until you redrive it.".into()),
            "resolve" if self.done > 0 => {
                remarks.push("The message is back in its queue. `oncebox trace` shows the result.".into())
            }
            "edit" if self.done > 0 => {
                remarks.push("An edited message stays in quarantine until you redrive it.".into())
            }
            _ => {}
        }
        if self.is_interrupted {
            remarks.push("Interrupted. Run the same command again to continue.".into());
        }
        remarks
    }

    pub(super) fn add(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Done => self.done += 1,
            Outcome::Skipped => self.skipped += 1,
            Outcome::Failed(error) => {
                let is_full = self.failed.len() >= MAX_ERRORS && !self.failed.contains_key(&error);
                *self.failed.entry(if is_full { "other errors".to_owned() } else { error }).or_default() += 1;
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
