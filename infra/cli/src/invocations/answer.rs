//! A consumer's answer to the dry run of one event.

use serde::Deserialize;

use crate::shell::{Options, Suggest};
use crate::text::{Text, text};

pub(super) const OUT_OF_TIME: &str = "its dry run ran out of time; try again, or increase the function's timeout";

/// What a consumer would do with an event now.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Answer {
    pub(crate) verdict: Verdict,
    #[serde(default)]
    pub(crate) error: String,
    /// Whether the event is a duplicate because of a final discard.
    #[serde(default, rename = "discarded")]
    pub(crate) is_discarded: bool,
    /// Whether the deadline of the invocation has ended the event's dry run.
    #[serde(default)]
    out_of_time: bool,
}

/// The verdicts of the library, as a dry run means them.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Verdict {
    /// The consumer would apply the event, so it has not done that yet.
    #[serde(rename = "applied")]
    New,
    Duplicate,
    Stale,
    Cancelled,
    Unhandled,
    Transient,
    Permanent,
    TooOld,
    NotStarted,
    NoAnswer,
    /// A verdict that no rule depends on, such as one of a later release.
    #[serde(untagged)]
    Other(String),
}

impl Verdict {
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::New => "new",
            Self::Duplicate => "duplicate",
            Self::Stale => "stale",
            Self::Cancelled => "cancelled",
            Self::Unhandled => "unhandled",
            Self::Transient => "transient",
            Self::Permanent => "permanent",
            Self::TooOld => "too_old",
            Self::NotStarted => "not_started",
            Self::NoAnswer => "no_answer",
            Self::Other(name) => name,
        }
    }
}

impl Answer {
    pub(super) fn none(error: String) -> Self {
        Self { verdict: Verdict::NoAnswer, error, is_discarded: false, out_of_time: false }
    }

    pub(super) fn is_out_of_time(&self) -> bool {
        self.out_of_time || self.verdict == Verdict::NotStarted || self.error == OUT_OF_TIME
    }

    /// Returns whether the consumer did not get as far as a result or an error of the event.
    pub(crate) fn is_unanswered(&self) -> bool {
        self.verdict == Verdict::NoAnswer || self.is_out_of_time()
    }

    /// Returns whether the dry run itself failed, so that it says nothing about the event.
    pub(crate) fn is_inconclusive(&self) -> bool {
        self.is_unanswered() || self.verdict == Verdict::Transient
    }

    /// Returns why the dry run is inconclusive, in the same words for every event.
    pub(crate) fn cause(&self) -> Text {
        match self.verdict {
            Verdict::NoAnswer => Text::from(&self.error),
            _ if self.is_out_of_time() => OUT_OF_TIME.into(),
            _ => {
                text!("its dry run failed; ")
                    + Suggest::ReplayDryRun.within(&Options::NONE).in_backticks()
                    + " shows the error"
            }
        }
    }

    /// Returns why the consumer has not applied the event.
    pub(crate) fn reason(&self) -> String {
        let verdict = if self.verdict == Verdict::New { "not applied" } else { self.verdict.name() };
        [verdict, &*self.error].join(" ").trim_end().to_owned()
    }
}
