//! What the page's links and forms send.

use std::collections::HashMap;

use serde::Deserialize;

use crate::commands::quarantine::act::Verb;
use crate::commands::quarantine::filter::Filter;
use crate::tables::timers;

pub(super) enum Request {
    Overview,
    Trace(Selected),
    Message(Selected),
    Quarantine(Search),
    Timers(TimerSearch),
    Timer(SelectedTimer),
    Doctor,
    /// The answer to a form.
    Result(Submitted),
}

/// What a form asks to write.
pub(super) enum Change {
    Repair(Repair),
    Timer(TimerAction),
    Switch(Deliveries),
}

pub(super) enum Repair {
    Act(Action),
    FinalDiscard(FinalDiscard),
    Edit(NewBody),
    Resolve(Resolution),
    Selection(Picked),
    Replace(Replace),
}

#[derive(Deserialize)]
pub(super) struct Submitted {
    pub(super) number: u64,
}

#[derive(Deserialize)]
pub(super) struct Selected {
    pub(super) event: String,
    /// Empty for every consumer.
    #[serde(default)]
    pub(super) consumer: String,
    #[serde(default)]
    pub(super) body: bool,
}

#[derive(Deserialize)]
pub(super) struct Search {
    #[serde(flatten)]
    filter: Filter,
    /// Set by the form, whose empty fields select everything.
    form: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Action {
    /// An event or a saved list.
    pub(super) target: String,
    /// For an event: the consumer and the fingerprint of the message that the page showed.
    #[serde(default)]
    pub(super) consumer: String,
    pub(super) shown: Option<u64>,
    pub(super) verb: Verb,
}

#[derive(Deserialize)]
pub(super) struct FinalDiscard {
    /// An event or a saved list.
    pub(super) target: String,
    /// For an event: the consumer and the fingerprint of the message that the page showed.
    #[serde(default)]
    pub(super) consumer: String,
    pub(super) shown: Option<u64>,
    /// Whether the person has seen the warnings, and has answered the question.
    #[serde(default)]
    pub(super) confirmed: bool,
}

#[derive(Clone, Deserialize)]
pub(super) struct NewBody {
    pub(super) event: String,
    pub(super) consumer: String,
    pub(super) body: String,
    /// The fingerprints of the message and of the body that the page showed.
    pub(super) shown: u64,
    pub(super) shown_body: u64,
    /// Whether the person has seen that the body is not valid JSON, and wants it all the same.
    #[serde(default)]
    pub(super) confirmed: bool,
}

/// What a provider has said about a call.
#[derive(Deserialize)]
pub(super) struct Resolution {
    pub(super) event: String,
    pub(super) consumer: String,
    /// The fingerprint of the message that the page showed.
    pub(super) shown: u64,
    pub(super) executed: bool,
    /// Any text, because it is also sent with the button that does not need it.
    #[serde(default)]
    pub(super) status: String,
    #[serde(default)]
    pub(super) response: String,
    /// The start of the call that the page has shown, in epoch milliseconds.
    pub(super) call: Option<i64>,
    /// The fingerprint of the stored response that the page has offered to replace.
    pub(super) replaced: Option<u64>,
}

/// Rows of a saved list, and what to do with them.
#[derive(Deserialize)]
pub(super) struct Picked {
    pub(super) list: String,
    pub(super) verb: PickedVerb,
    pub(super) find: String,
    pub(super) replacement: String,
    /// Any text, because it is also sent with the buttons that do not need it.
    pub(super) status: String,
    pub(super) response: String,
    /// The name of each checkbox is the fingerprint of its message.
    #[serde(flatten)]
    pub(super) rows: HashMap<String, String>,
}

/// A replacement of text in the bodies of a saved list.
#[derive(Deserialize)]
pub(super) struct Replace {
    pub(super) list: String,
    pub(super) find: String,
    pub(super) replacement: String,
    /// Whether the person has seen which bodies change.
    #[serde(default)]
    pub(super) confirmed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum PickedVerb {
    Redrive,
    Discard,
    FinalDiscard,
    Edit,
    Executed,
    NotExecuted,
}

#[derive(Deserialize)]
pub(super) struct Deliveries {
    pub(super) consumer: String,
    pub(super) enable: bool,
}

#[derive(Deserialize)]
pub(super) struct TimerSearch {
    /// Empty for every entity.
    #[serde(default)]
    pub(super) entity: String,
}

#[derive(Deserialize)]
pub(super) struct SelectedTimer {
    pub(super) entity: String,
    pub(super) event: String,
    #[serde(default)]
    pub(super) body: bool,
}

#[derive(Deserialize)]
pub(super) struct TimerAction {
    pub(super) entity: String,
    pub(super) event: String,
    /// When the timer was due according to the page.
    pub(super) due_at: i64,
    pub(super) verb: timers::Verb,
}

impl Request {
    pub(super) fn title(&self) -> &'static str {
        match self {
            Self::Overview => "Overview",
            Self::Trace(_) => "Story",
            Self::Message(_) => "Message",
            Self::Quarantine(_) => "Quarantine",
            Self::Timers(_) => "Timers",
            Self::Timer(_) => "Timer",
            Self::Doctor => "Doctor",
            Self::Result(_) => "Result",
        }
    }

    /// Returns what the field for searches has, so that a person can correct a mistyped id.
    pub(super) fn searched(&self) -> Option<&str> {
        if let Self::Trace(Selected { event, .. }) = self { Some(event) } else { None }
    }
}

impl Search {
    pub(super) fn filter(mut self) -> Filter {
        let Filter { consumer, reason, event_type, text } = &mut self.filter;
        if self.form.is_some() {
            for field in [consumer, reason, event_type, &mut text.error, &mut text.contains] {
                *field = field.as_deref().map(str::trim).filter(|text| !text.is_empty()).map(str::to_owned);
            }
        }
        self.filter
    }
}

#[cfg(test)]
mod tests {
    use axum::extract::Query;

    use super::*;
    use crate::commands::quarantine::filter::TextFilter;

    #[test]
    fn an_empty_type_selects_messages_without_one_unless_the_form_sent_it() {
        let filter = |address: &str| Query::<Search>::try_from_uri(&address.parse().unwrap()).unwrap().0.filter();
        assert_eq!(filter("/?type=").event_type.as_deref(), Some(""));
        let text = TextFilter { error: Some("404".to_owned()), contains: None };
        assert_eq!(filter("/?form=1&type=&error=404+"), Filter { text, ..Filter::default() });
    }
}
