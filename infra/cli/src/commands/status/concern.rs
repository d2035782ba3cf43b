use serde::Serialize;

/// The state of a function that has reported a mistake.
pub(crate) const MISTAKE: &str = "mistake";

/// Something that is wrong or late.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Concern {
    /// Otherwise the system heals by itself once the cause has gone.
    pub(crate) needs_person: bool,
    /// The consumers and outbox tables that are affected.
    pub(crate) parts: Vec<String>,
    /// Their state in a word or two.
    pub(crate) state: &'static str,
    pub(crate) text: String,
    /// An event whose trace shows more.
    pub(crate) event_id: Option<String>,
    pub(crate) next: Vec<String>,
}

impl Concern {
    pub(super) fn warning(part: &str, state: &'static str, text: String, next: String) -> Self {
        Self { parts: vec![part.to_owned()], state, text, next: vec![next], ..Self::default() }
    }

    pub(super) fn problem(part: &str, state: &'static str, text: String, next: String) -> Self {
        Self { needs_person: true, ..Self::warning(part, state, text, next) }
    }
}
