//! The results of a judgement, and what they mean for a replay and for the exit status.

use crate::aws::gaps::Gaps;
use crate::invocations::answer::Answer;

/// What has happened to an event at a consumer. The first state that fits decides.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum State {
    Unpublished,
    /// No route leads to the consumer, or its filter refuses the event.
    NotSent,
    /// The consumer has no handler for such events, or ignores them by name.
    Ignored,
    /// The event's timer was cancelled or moved before a consumer had committed the event.
    Cancelled,
    /// The event has an inbox row without an effect, so every copy is a duplicate.
    FinallyDiscarded,
    /// The event has an inbox row, but a restore has lost its writes.
    LostInRestore,
    /// Also after an operator's edit, or if a newer event has replaced it.
    Applied,
    Quarantined,
    Discarded,
    /// The consumer's queue admits the event's topic, but has no subscription. Its filter is therefore unknown.
    Unsubscribed,
    Doubtful(Doubt),
    /// The event has no inbox row, and its dry run has failed or given no answer.
    Unknown,
    Missing,
}

/// Why it is not safe to send an event that the consumer has no record of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Doubt {
    UnreadSubscription,
    UnevaluatedFilter,
    Transformed,
    Edited,
    UnreadRecords,
    /// The event is older than this table of the consumer.
    OlderThan(&'static str),
    OlderThanWindow,
    /// The consumer's decoder gives the event its key, without which its records cannot be found.
    NoKey,
    /// This other consumer has applied or discarded the event, and no longer takes such events.
    Moved(String),
    /// This other consumer has applied or discarded the event, and did not say whether it still has the handler.
    UnknownHandlers(String),
    /// A deleted queue counts as younger than every event.
    OlderThanQueue,
}

/// The state of an event, and the dry run behind it. A consumer is not asked about an event that is not sent to it.
#[derive(Debug, Clone)]
pub(crate) struct Judgement {
    pub(crate) state: State,
    pub(crate) answer: Option<Answer>,
    /// Whether a doubt changes the exit status.
    pub(super) doubt_counts: bool,
    /// What an operator has done with a message of the event, which another state or doubt can hide.
    pub(crate) was_discarded: bool,
    pub(crate) was_edited: bool,
    /// Whether the doubt about a moved handler has replaced [`Doubt::OlderThanQueue`].
    pub(crate) hides_new_queue: bool,
}

impl Judgement {
    pub(super) fn new(state: State, answer: Option<Answer>) -> Self {
        Self { state, answer, doubt_counts: true, was_discarded: false, was_edited: false, hides_new_queue: false }
    }

    /// Returns whether the event has a doubt that needs a person. If it is only unknown whether the event is for the consumer
    /// `who`, notes that as a gap.
    pub(crate) fn weigh_doubt(&self, who: &str, gaps: &Gaps) -> bool {
        let State::Doubtful(doubt) = &self.state else { return false };
        if self.doubt_counts && !doubt.may_be_applied() {
            gaps.add(format!("{who} has not applied an event that {}", doubt.text()));
        }
        self.doubt_counts && doubt.may_be_applied()
    }
}

impl State {
    /// Returns whether `replay --missing` sends such an event.
    pub(crate) fn is_replayed(&self) -> bool {
        match self {
            Self::Unknown | Self::Missing => true,
            Self::Unpublished
            | Self::NotSent
            | Self::Ignored
            | Self::Cancelled
            | Self::FinallyDiscarded
            | Self::LostInRestore
            | Self::Applied
            | Self::Quarantined
            | Self::Discarded
            | Self::Unsubscribed
            | Self::Doubtful(_) => false,
        }
    }
}

impl Doubt {
    /// Returns whether the event may have been applied. Otherwise, it may not be for this consumer.
    fn may_be_applied(&self) -> bool {
        match self {
            Self::UnreadSubscription | Self::UnevaluatedFilter | Self::Transformed => false,
            Self::Edited
            | Self::UnreadRecords
            | Self::OlderThan(_)
            | Self::OlderThanWindow
            | Self::NoKey
            | Self::Moved(_)
            | Self::UnknownHandlers(_)
            | Self::OlderThanQueue => true,
        }
    }

    pub(crate) fn finding(&self) -> &'static str {
        if self.may_be_applied() { "may have been applied" } else { "may not be for this consumer" }
    }

    pub(crate) fn cause(&self) -> String {
        match self {
            Self::UnreadSubscription => "its route or its subscription could not be read".into(),
            Self::UnevaluatedFilter => "its filter could not be evaluated".into(),
            Self::Transformed => "its rule transforms events".into(),
            Self::Edited => "an operator has edited it".into(),
            Self::UnreadRecords => "a queue or table of the consumer does not exist or cannot be read".into(),
            Self::OlderThan(part) => format!("it is older than the consumer's {part}"),
            Self::OlderThanWindow => "it is older than the consumer's inbox window".into(),
            Self::NoKey => "its body is not a CloudEvent".into(),
            Self::Moved(other) => format!("{other} has handled it, and no longer takes such events"),
            Self::UnknownHandlers(other) => {
                format!("{other} has handled it, and did not say whether it still has that handler")
            }
            Self::OlderThanQueue => "it is older than the consumer's queue".into(),
        }
    }

    /// Returns the finding with its cause.
    pub(crate) fn text(&self) -> String {
        format!("{}, because {}", self.finding(), self.cause())
    }
}
