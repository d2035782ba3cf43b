//! The report of a trace: a tree of events, and what each function did with them.

use std::collections::{BTreeMap, BTreeSet};

use oncebox::quarantine::Reason;
use serde::{Serialize, Serializer};
use serde_json::Value;

use super::remedy::BOOK_A_SEQUENCE;
use crate::aws::gaps::Gaps;
use crate::commands::quarantine::resolve::OpenCall;
use crate::commands::report::Report;
use crate::commands::timers::Shown;
use crate::conditional::Conditional;
use crate::rules::Warning;
use crate::shell::Command;
use crate::tables::audit::Action;
use crate::text::{Text, text};
use crate::wording::{self, count};

/// The story of an event or of an entity.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Trace {
    /// The event that was searched, or the only one of an entity, or the only one that has failed.
    #[serde(flatten)]
    pub(crate) focus: Timeline,
    /// Without such an event: those that have failed, or else all, ordered by id.
    events: Vec<Listed>,
    /// The events that no other event of the story has caused, the oldest first.
    pub(crate) story: Vec<Event>,
    /// The timers of an entity that still wait, the soonest first.
    pub(crate) timers: Vec<Shown>,
    /// What people did to the timers and the payload of an entity.
    pub(crate) actions: Vec<Request>,
    /// If no row has the searched `TYPE#ID`: the entities of other types that have its id.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) same_id: Vec<String>,
    /// The types that have the id of the searched `TYPE#ID` in quarantine.
    #[serde(skip)]
    pub(super) quarantined_types: BTreeSet<String>,
    /// What the system does not store, and the setting that changes this.
    pub(crate) limits: Vec<Text>,
    /// The subscribers and sources that were not checked. They do not change the exit status.
    pub(crate) left_out: Vec<Text>,
    /// Where code and subscriptions disagree about a type of the story, or about any type if the story can lack events.
    pub(crate) warnings: Vec<Warning>,
    /// If one event was searched: the command for the story of its entity, which can have stopped later.
    pub(crate) whole_story: Option<Command>,
    /// The same as `unread` of every report.
    notes: Vec<Text>,
    /// What to do or to know before any of the replays.
    pub(crate) before_replay: Vec<Text>,
    /// The replays that are not in `next`.
    pub(crate) conditional: BTreeSet<Conditional>,
    /// The ways to end a quarantined message without a redrive.
    pub(crate) discards: BTreeSet<Conditional>,
    #[serde(flatten, serialize_with = "crate::text::next_and_captions")]
    pub(crate) next: Vec<Text>,
    /// The commands at the end of `next` that read what a cap has left out.
    #[serde(skip)]
    pub(crate) further_checks: Vec<Text>,
    #[serde(skip)]
    pub(super) omits_other_entities: bool,
    /// Whether a message has left a consumer's quarantine, and nothing shows what has become of it.
    #[serde(skip)]
    pub(crate) has_unknown_result: bool,
    /// Whether a consumer's queue or only topic is gone.
    #[serde(skip)]
    pub(super) has_cut_off_consumer: bool,
    #[serde(skip)]
    pub(crate) searched: String,
}

/// What a person did to an entity.
#[derive(Debug, Serialize)]
pub(crate) struct Request {
    #[serde(flatten)]
    pub(crate) action: Action,
    /// What has become of the timer that the command has named, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) timer: Option<TimerState>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TimerState {
    Waiting,
    Fired,
    /// Like the next one, this has happened before a consumer claimed the event.
    Cancelled,
    SetAgain,
}

#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct Timeline {
    pub(crate) event_id: String,
    pub(crate) event_type: String,
    pub(crate) aggregate: String,
    pub(crate) steps: Vec<Step>,
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct Event {
    #[serde(flatten)]
    pub(crate) timeline: Timeline,
    /// The id of the event that caused this one, and the consumer that handled that event.
    pub(crate) caused_by: Option<String>,
    pub(crate) emitted_by: Option<String>,
    pub(crate) caused: Vec<Event>,
    /// If no consumer gets the event: the filters that refuse it, by consumer.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) refused_by: BTreeMap<String, Value>,
    /// The id without the source, as other events name their cause.
    #[serde(skip)]
    pub(super) id: String,
    /// Source and id, if the source is known.
    #[serde(skip)]
    pub(super) key: Option<String>,
    /// Whether it is from an outbox outside the selection.
    #[serde(skip)]
    pub(super) is_unselected: bool,
    /// How commands name the event.
    #[serde(skip)]
    pub(crate) target: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Step {
    /// Epoch milliseconds, if the time is known.
    pub(crate) at: Option<i64>,
    pub(crate) who: String,
    pub(crate) what: What,
    pub(crate) detail: Text,
    /// What to do, if the chain has stopped here.
    #[serde(flatten, skip_serializing_if = "Vec::is_empty", serialize_with = "crate::text::next_and_captions")]
    pub(crate) next: Vec<Text>,
    /// The source and the id that an edit has given to the event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) new_key: Option<String>,
    /// Why the message is in quarantine.
    #[serde(skip)]
    pub(super) reason: Option<Reason>,
    /// A call that an operator can resolve.
    #[serde(skip)]
    pub(crate) open_call: Option<OpenCall>,
    /// That of a quarantined message, if a function of the system owns it.
    #[serde(skip)]
    pub(crate) fingerprint: Option<u64>,
    /// Whether the event of a quarantined message has been applied since, so that only the message is left.
    #[serde(skip)]
    pub(crate) is_applied_since: bool,
    /// The function to which the advice replays events.
    #[serde(skip)]
    pub(super) replays_to: Option<String>,
    #[serde(skip)]
    pub(super) conditional: Option<Conditional>,
    #[serde(skip)]
    pub(super) discards: Vec<Conditional>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum What {
    Written,
    Published,
    /// The row is new, and nothing is known to keep it from being published.
    BeingPublished,
    NotPublished,
    Call,
    CallAbandoned,
    Applied,
    /// The consumer drops the event because of its timer.
    Cancelled,
    Failed,
    /// A failure that a retry or a person has ended.
    FailedEarlier,
    Quarantined,
    Discarded,
    /// Something else that a person did.
    Action(&'static str),
    Paused,
    NoRecord,
    /// The event may have been applied, or may not be for the consumer.
    Doubtful,
    LostInRestore,
    Unsubscribed,
    /// The function's tables could not be read.
    Unread,
}

#[derive(Debug, Serialize)]
struct Listed {
    event_id: String,
    event_type: String,
    state: String,
    is_problem: bool,
}

impl Request {
    /// Says what has come of it, or nothing if that is not known.
    pub(crate) fn result(&self) -> String {
        let timer = self.timer.map(|state| match state {
            TimerState::Waiting => "The timer is still waiting.",
            TimerState::Fired => "The timer has fired.",
            TimerState::Cancelled => "The timer was cancelled before any consumer had acted on its event.",
            TimerState::SetAgain => "The timer was set again before any consumer had acted on its event.",
        });
        let doubt = self.action.is_unconfirmed.then_some("AWS did not confirm this request.");
        Vec::from_iter(doubt.into_iter().chain(timer)).join(" ")
    }
}

impl What {
    pub(super) const REDRIVE: Self = Self::Action("redrive requested");
    pub(super) const EDIT: Self = Self::Action("edit requested");
    /// The event is in quarantine again.
    pub(super) const DISCARDED_BEFORE: Self = Self::Action("discarded before");

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Written => "written",
            Self::Published => "published",
            Self::BeingPublished => "being published",
            Self::NotPublished => "not published",
            Self::Call => "HTTP call",
            Self::CallAbandoned => "call abandoned",
            Self::Applied => "applied",
            Self::Cancelled => "cancelled",
            Self::Failed => "failed",
            Self::FailedEarlier => "failed earlier",
            Self::Quarantined => "quarantined",
            Self::Discarded => "discarded",
            Self::Action(name) => name,
            Self::Paused => "paused",
            Self::NoRecord => "no record",
            Self::Doubtful => "doubtful",
            Self::LostInRestore => "lost in a restore",
            Self::Unsubscribed => "not subscribed",
            Self::Unread => "not read",
        }
    }

    /// Returns whether the function will do nothing more with the event by itself.
    pub(super) fn is_final(self) -> bool {
        matches!(self, Self::Applied | Self::Cancelled | Self::Quarantined | Self::Discarded)
    }
}

impl Serialize for What {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl Step {
    pub(super) fn new(at: Option<i64>, who: &str, what: What, detail: impl Into<Text>) -> Self {
        Self {
            at,
            who: who.to_owned(),
            what,
            detail: detail.into(),
            next: Vec::new(),
            new_key: None,
            reason: None,
            open_call: None,
            fingerprint: None,
            is_applied_since: false,
            replays_to: None,
            conditional: None,
            discards: Vec::new(),
        }
    }

    pub(super) fn reason_name(&self) -> &'static str {
        self.reason.map(Reason::as_str).unwrap_or_default()
    }

    pub(crate) fn is_stop(&self) -> bool {
        !self.next.is_empty()
    }
}

impl Event {
    pub(crate) fn written_at(&self) -> Option<i64> {
        self.timeline.steps.iter().find_map(|step| step.at)
    }

    /// Returns the steps for people. The relay records a publication afterwards, so a consumer's time can be the earlier one.
    pub(crate) fn shown_steps(&self) -> Vec<Step> {
        let mut steps = self.timeline.steps.clone();
        for step in steps.iter_mut().filter(|step| matches!(step.what, What::Quarantined | What::FailedEarlier)) {
            step.detail = wording::stored_error(&step.detail.to_string()).into();
        }

        let deliveries = steps.iter().filter(|step| {
            matches!(
                step.what,
                What::Applied | What::Cancelled | What::Call | What::Failed | What::FailedEarlier | What::Quarantined
            )
        });
        if let Some(delivered) = deliveries.filter_map(|step| step.at).min()
            && let Some(published) = steps.iter_mut().find(|step| step.what == What::Published)
            && let Some(recorded) = published.at.filter(|recorded| *recorded > delivered)
        {
            published.at = self.written_at().max(Some(delivered));
            published.detail = text!("by then; recorded at {}", wording::time(recorded));
        }
        steps
    }

    /// Returns whether a consumer has such a step, and nothing shows what has become of the event there.
    pub(super) fn ends_with(&self, step: What, consumer: &str) -> bool {
        let own = || self.timeline.steps.iter().filter(|step| step.who == consumer).map(|step| step.what);
        own().any(|what| what == step) && !own().any(|what| what.is_final() || what == What::Failed)
    }

    /// Returns the key that the last edit has given to a consumer's message.
    pub(super) fn new_key(&self, consumer: &str) -> Option<&str> {
        self.timeline.steps.iter().rfind(|step| step.who == consumer && step.what == What::EDIT)?.new_key.as_deref()
    }

    fn listed(&self) -> Listed {
        let Timeline { event_id, event_type, steps, .. } = self.timeline.clone();
        let problem = steps.iter().find_map(|step @ Step { who, what, detail, .. }| match what {
            What::Quarantined => Some(format!("in quarantine of {who}: {}", step.reason_name())),
            What::Failed => Some(format!("failed in {who}: {detail}")),
            What::NotPublished => Some(what.name().to_owned()),
            _ => None,
        });
        let is_new = steps.iter().any(|step| step.what == What::BeingPublished);
        let usual = if is_new { What::BeingPublished } else { What::Published };
        Listed {
            event_id,
            event_type,
            is_problem: problem.is_some(),
            state: problem.unwrap_or_else(|| usual.name().to_owned()),
        }
    }

    /// Takes what this event has caused out of `others`.
    fn adopt(mut self, others: &mut Vec<Self>) -> Self {
        let caused: Vec<Self> = others.extract_if(.., |other| other.caused_by.as_ref() == Some(&self.id)).collect();
        self.caused = caused.into_iter().map(|event| event.adopt(others)).collect();
        self
    }
}

impl Trace {
    /// Arranges events by their causes.
    pub(super) fn new(searched: &str, mut events: Vec<Event>) -> Self {
        events.sort_by_key(Event::written_at);
        note_earlier_discards(&mut events);
        let mut trace = Self { searched: searched.to_owned(), ..Self::default() };
        let (problems, mut others): (Vec<_>, Vec<_>) = events.iter().partition(|event| event.listed().is_problem);
        // Scripts expect the selection's own events here. The story has all.
        if others.iter().any(|event| !event.is_unselected) {
            others.retain(|event| !event.is_unselected);
        }
        match if problems.is_empty() { &*others } else { &*problems } {
            [] => searched.clone_into(&mut trace.focus.event_id),
            [only] => trace.focus = only.timeline.clone(),
            several => trace.events = several.iter().map(|event| event.listed()).collect(),
        }
        trace.events.sort_by(|one, other| one.event_id.cmp(&other.event_id));
        let mut seen = BTreeSet::new();
        let steps = || events.iter().flat_map(|event| &event.timeline.steps);
        trace.conditional = steps().filter_map(|step| step.conditional.clone()).collect();
        trace.discards = steps().flat_map(|step| step.discards.clone()).collect();
        let advice = steps().map(|step| &step.next);
        trace.next = advice.filter(|next| seen.insert(*next)).flatten().cloned().collect();
        trace.discards.retain(|discard| !trace.next.iter().any(|line| line.as_command() == Some(&discard.command)));
        while !events.is_empty() {
            let is_root = |event: &Event| !events.iter().any(|other| event.caused_by.as_ref() == Some(&other.id));
            // Producers can state any cause, so the causes can form a circle.
            let root = events.iter().position(is_root).unwrap_or_default();
            trace.story.push(events.remove(root).adopt(&mut events));
        }
        trace
    }

    pub(super) fn add_gaps(&mut self, gaps: &Gaps) {
        (self.notes, self.further_checks) = (gaps.all(), gaps.commands().into_iter().map(Text::from).collect());
        self.next.extend(self.further_checks.clone());
    }

    /// Returns the event that was searched by its id or its key.
    pub(super) fn searched_event(&self) -> Option<&Event> {
        self.all().into_iter().map(|(event, _)| event).find(|one| [&one.id, &one.target].contains(&&self.searched))
    }

    /// Returns each event with its cause, before the events that it has caused.
    pub(crate) fn all(&self) -> Vec<(&Event, Option<&Event>)> {
        let mut open: Vec<_> = self.story.iter().rev().map(|event| (event, None)).collect();
        let mut all = Vec::new();
        while let Some((event, cause)) = open.pop() {
            all.push((event, cause));
            open.extend(event.caused.iter().rev().map(|caused| (caused, Some(event))));
        }
        all
    }

    pub(crate) fn steps(&self) -> impl Iterator<Item = &Step> {
        self.all().into_iter().flat_map(|(event, _)| &event.timeline.steps)
    }

    /// Returns whether every selected consumer is known to have applied every event.
    pub(crate) fn is_complete(&self) -> bool {
        let is_open = |step: &Step| {
            step.is_stop()
                || matches!(
                    step.what,
                    What::BeingPublished
                        | What::NoRecord
                        | What::Doubtful
                        | What::Unread
                        | What::Discarded
                        | What::Cancelled
                )
        };
        self.limits.is_empty()
            && self.warnings.is_empty()
            && !self.has_unknown_result
            && self.steps().any(|step| step.what == What::Applied)
            && !self.steps().any(is_open)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.story.is_empty() && self.timers.is_empty() && self.actions.is_empty()
    }

    /// Returns whether the chain has stopped, or a timer does not fire.
    pub(crate) fn has_problem(&self) -> bool {
        self.has_cut_off_consumer || self.steps().any(Step::is_stop) || self.timers.iter().any(Shown::needs_person)
    }

    /// Returns whether the story must not be taken for an all-clear, although nothing is known to have stopped.
    pub(crate) fn has_doubt(&self) -> bool {
        self.has_unknown_result || !self.warnings.is_empty() || !self.further_checks.is_empty()
    }

    /// Returns how the story ends.
    pub(crate) fn ending(&self) -> String {
        let (events, timers) = (count(self.all().len(), "event"), count(self.timers.len(), "timer"));
        match self.timers.iter().find(|timer| timer.needs_person()) {
            Some(late) if !self.steps().any(Step::is_stop) => {
                format!("{events}, and the timer {} does not fire", late.name)
            }
            _ => {
                let waiting = (!self.timers.is_empty()).then(|| format!("{timers} waiting"));
                let is_cancelled = self.actions.iter().any(|one| one.timer == Some(TimerState::Cancelled));
                let cancelled = is_cancelled.then(|| "a timer was cancelled".to_owned());
                Vec::from_iter([self.ending_of_events()].into_iter().chain(waiting).chain(cancelled)).join("; ")
            }
        }
    }

    fn ending_of_events(&self) -> String {
        let stops: BTreeSet<&str> =
            self.steps().filter(|step| step.is_stop() && !step.is_applied_since).map(|step| &*step.who).collect();
        if stops.is_empty() && !self.further_checks.is_empty() {
            "Not everything could be checked".to_owned()
        } else if self.story.is_empty() {
            format!("{} was found for {}", if self.is_empty() { "Nothing" } else { "No event" }, self.searched)
        } else if !stops.is_empty() {
            format!("The chain stopped at {}", Vec::from_iter(stops).join(" and "))
        } else if self.has_cut_off_consumer {
            format!("{}, and a consumer is not connected", count(self.all().len(), "event"))
        } else if self.has_unknown_result {
            "The result of a message is not known".to_owned()
        } else if self.steps().any(|step| step.is_applied_since) {
            "A message is still in quarantine, but its event has been applied since".to_owned()
        } else if !self.warnings.is_empty() {
            format!("{}, and {}", count(self.all().len(), "event"), count(self.warnings.len(), "warning"))
        } else if self.steps().any(|step| step.what == What::Doubtful) {
            format!("{}, and some are doubtful", count(self.all().len(), "event"))
        } else if self.steps().any(|step| step.what == What::BeingPublished) {
            let new = self.steps().filter(|step| step.what == What::BeingPublished).count();
            format!("Being published: {new} of {}", count(self.all().len(), "event"))
        } else if self.omits_other_entities {
            format!("{}, and none has stopped", count(self.all().len(), "event"))
        } else if self.is_complete() && !self.left_out.is_empty() {
            format!("{}, applied by the consumers that were checked", count(self.all().len(), "event"))
        } else if self.is_complete() {
            format!("{}, applied by every consumer", count(self.all().len(), "event"))
        } else {
            format!("{}, and nothing needs a person", count(self.all().len(), "event"))
        }
    }
}

/// Adds to a failure that the consumer has discarded an earlier event of the entity, for which `Upsert::next` waits for ever.
fn note_earlier_discards(oldest_first: &mut [Event]) {
    let mut discarded = BTreeSet::new();
    for Event { timeline: Timeline { aggregate, steps, .. }, .. } in oldest_first {
        for Step { who, what, next, .. } in steps.iter_mut() {
            if matches!(what, What::Failed | What::Quarantined) && discarded.contains(&(aggregate.clone(), who.clone()))
            {
                next.push(text!(
                    "{who} has discarded an earlier event; if this one waits for it, see {BOOK_A_SEQUENCE}"
                ));
            }
        }
        let discards = steps.iter().filter(|step| step.what == What::Discarded);
        discarded.extend(discards.map(|step| (aggregate.clone(), step.who.clone())));
    }
}

impl Report for Trace {
    fn judges_system(&self) -> bool {
        true
    }

    fn needs_attention(&self) -> bool {
        self.next.len() > self.further_checks.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn causes(events: &[(&str, &str)]) -> Vec<String> {
        let event =
            |&(id, cause): &(&str, &str)| Event { id: id.into(), caused_by: Some(cause.into()), ..Event::default() };
        let trace = Trace::new("order", events.iter().map(event).collect());
        trace.all().iter().map(|(event, cause)| format!("{}>{}", cause.map_or("", |one| &one.id), event.id)).collect()
    }

    #[test]
    fn the_list_of_events_is_ordered_by_id() {
        let event =
            |id: &str| Event { timeline: Timeline { event_id: id.into(), ..Timeline::default() }, ..Event::default() };
        assert_eq!(Trace::new("order", vec![event("b"), event("a")]).events[0].event_id, "a");
    }

    #[test]
    fn an_event_is_not_shown_as_published_after_it_was_applied() {
        for (recorded, shown, detail) in [(2, 2, ""), (9, 5, "by then; recorded at 1970-01-01 00:00:00.009")] {
            let steps = [(1, What::Written), (recorded, What::Published), (5, What::Applied)];
            let steps = steps.map(|(at, what)| Step::new(Some(at), "", what, "")).into();
            let event = Event { timeline: Timeline { steps, ..Timeline::default() }, ..Event::default() };
            assert_eq!(event.shown_steps()[1], Step::new(Some(shown), "", What::Published, detail));
        }
    }

    #[test]
    fn an_event_follows_its_cause_whatever_the_clocks_say() {
        assert_eq!(causes(&[("c", "b"), ("b", "a"), ("a", "gone"), ("d", "a")]), [">a", "a>b", "b>c", "a>d"]);
    }

    #[test]
    fn events_that_name_each_other_as_cause_appear_once() {
        assert_eq!(causes(&[("a", "b"), ("b", "a"), ("c", "c")]), [">a", "a>b", ">c"]);
    }
}
