use std::fmt::{self, Display};

use serde::{Serialize, Serializer};

use crate::text::Text;
use crate::wording;

/// Something that is wrong or late.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Concern {
    /// Otherwise the system heals by itself once the cause has gone.
    pub(crate) needs_person: bool,
    /// The consumers and outbox tables that are affected.
    pub(crate) parts: Vec<String>,
    /// Their state in a word or two.
    pub(crate) state: &'static str,
    #[serde(rename = "text")]
    pub(crate) finding: Finding,
    /// An event whose trace shows more.
    pub(crate) event_id: Option<String>,
    #[serde(flatten, serialize_with = "crate::text::next_and_captions")]
    pub(crate) next: Vec<Text>,
}

/// What was observed. JSON and the page have it as one sentence.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Finding {
    pub(crate) summary: String,
    /// The beginning of what the function has logged about it.
    pub(crate) cause: Option<String>,
}

impl Concern {
    pub(crate) fn warning(part: &str, state: &'static str, text: String, next: impl Into<Text>) -> Self {
        Self { parts: vec![part.to_owned()], state, finding: text.into(), next: vec![next.into()], ..Self::default() }
    }

    pub(super) fn problem(part: &str, state: &'static str, text: String, next: impl Into<Text>) -> Self {
        Self { needs_person: true, ..Self::warning(part, state, text, next) }
    }

    pub(crate) fn caused_by(mut self, logged: Option<&str>) -> Self {
        self.finding.cause = logged.map(wording::short);
        self
    }
}

impl From<String> for Finding {
    fn from(summary: String) -> Self {
        Self { summary, cause: None }
    }
}

impl Display for Finding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.cause {
            Some(cause) => write!(out, "{}: {cause}", self.summary),
            None => out.write_str(&self.summary),
        }
    }
}

impl Serialize for Finding {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
