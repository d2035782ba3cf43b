//! The story of an entity as a timeline. A bar reaches from the writing of an event to what a function did with it.

use maud::{Html, html};

use super::actions::{self, Standing};
use super::parts::{Tone, axis_end, badge, banner, conditional, millis, next_steps, percent, timestamp, trace_link};
use crate::commands::trace::story::{Event, Request, Step, Timeline, Trace, What};
use crate::shell::Options;
use crate::text::text;
use crate::wording::{self, printable};

/// The period that the timeline shows, in milliseconds.
struct Axis {
    start: i64,
    length: f64,
}

pub(crate) fn page(trace: &Trace, scope: &Options, is_whole: bool, allow_writes: bool) -> Html {
    let (tone, ending) = if trace.has_problem() {
        (Tone::Bad, trace.ending())
    } else if trace.has_doubt() {
        (Tone::Warning, trace.ending())
    } else if !is_whole && trace.story.is_empty() {
        (Tone::Neutral, "No event was found in what could be read".to_owned())
    } else if !is_whole {
        (Tone::Neutral, "No problem in what could be read".to_owned())
    } else {
        (if trace.is_complete() && trace.left_out.is_empty() { Tone::Good } else { Tone::Neutral }, trace.ending())
    };
    let axis = Axis::of(trace);
    html! {
        (banner(tone, &ending, html! {
            @for warning in &trace.warnings { p { "Warning: " (printable(&warning.to_string())) } }
            @for limit in &trace.limits { p { (limit) } }
            @for entity in &trace.same_id { p { "Another entity has that id: " (trace_link(entity)) } }
            @for one in &trace.left_out { p { "Left out: " (printable(one)) } }
            @for caution in &trace.before_replay { (next_steps(&[text!("Before a replay: ") + caution])) }
            (conditional(&trace.conditional))
            (next_steps(&trace.further_checks))
            @if trace.whole_story.is_some() { p { "Other events of its entity can have stopped. Search for the entity to see them." } }
        }))
        @if !trace.story.is_empty() {
            section.card.timeline {
                header {
                    h2.id { (printable(&trace.searched)) }
                    @if axis.start > 0 { span.muted { "Began " (timestamp(axis.start)) " UTC" } }
                }
                div.step.axis aria-hidden="true" {
                    svg.track { @for share in [0.0, 0.5, 1.0] { text x=(percent(share)) y="12" { (millis(axis.length * share)) } } }
                }
                @for (one, cause) in trace.all() { (event(one, cause, &axis, scope, allow_writes)) }
            }
        }
        @if !trace.timers.is_empty() { (super::timers::table(&trace.timers, allow_writes)) }
        @if !trace.actions.is_empty() {
            section.card {
                h2 { "Requested by people" }
                @for one @ Request { action, .. } in &trace.actions {
                    div {
                        p { (timestamp(action.at)) " UTC: " code { (printable(&action.name)) } " by " (printable(&action.user)) }
                        @let result = one.result();
                        @if !result.is_empty() { p { strong { (result) } } }
                    }
                }
            }
        }
    }
}

fn event(event: &Event, cause: Option<&Event>, axis: &Axis, scope: &Options, allow_writes: bool) -> Html {
    let Timeline { event_type, aggregate, .. } = &event.timeline;
    html! {
        article.event {
            header {
                h3 { @if event_type.is_empty() { "Message" } @else { (printable(event_type)) } }
                span.muted.grow {
                    @if let Some(cause) = cause {
                        "caused by " (printable(&cause.timeline.event_type))
                        @if let Some(consumer) = &event.emitted_by { " in " (consumer) }
                    }
                    @if !aggregate.is_empty() && cause.is_none_or(|cause| cause.timeline.aggregate != *aggregate) {
                        " about " (trace_link(aggregate))
                    }
                }
                (trace_link(&event.target))
            }
            ol { @for one in &event.shown_steps() { (step(event, one, axis, scope, allow_writes)) } }
            @for (who, filter) in &event.refused_by {
                p.muted { "The filter of " (printable(who)) " refuses it: " code { (printable(&filter.to_string())) } }
            }
        }
    }
}

fn step(event: &Event, step: &Step, axis: &Axis, scope: &Options, allow_writes: bool) -> Html {
    let tone = match step.what {
        _ if step.is_stop() && step.what != What::Failed => Tone::Bad,
        What::Applied => Tone::Good,
        What::Written | What::Published | What::BeingPublished | What::Call => Tone::Info,
        What::Failed | What::FailedEarlier | What::Doubtful | What::Unread => Tone::Warning,
        What::Quarantined | What::NotPublished | What::Paused | What::LostInRestore | What::Unsubscribed => Tone::Bad,
        What::Cancelled | What::CallAbandoned | What::Discarded | What::Action(_) | What::NoRecord => Tone::Neutral,
    };
    let from = axis.position(event.written_at().unwrap_or(axis.start));
    html! {
        li.step.(tone).stop[step.is_stop()] {
            span.who { (printable(&step.who)) }
            (badge(tone, step.what.name()))
            @if let Some(at) = step.at {
                svg.track aria-hidden="true" {
                    line x1=(from) x2=(axis.position(at)) y1="50%" y2="50%" {}
                    circle cx=(axis.position(at)) cy="50%" r="4.5" {}
                }
                span.offset title={ (wording::time(at)) " UTC" } { "+" (millis(axis.offset(at))) }
            }
            @if !step.detail.is_empty() { p.detail { (printable(&step.detail)) } }
            @if let Some(key) = &step.new_key { p.detail { "See the story of " (trace_link(key)) } }
            @if step.is_stop() {
                div.remedy {
                    strong { @if step.is_applied_since { "Applied since" } @else { "Stopped here" } }
                    (next_steps(&step.next))
                    @if allow_writes { (actions::resume_in(&step.next)) }
                    @if step.what == What::Quarantined {
                        @if let Some(standing) = standing(step) {
                            (actions::of_message(&event.target, &step.who, scope, standing, allow_writes))
                        }
                        a href=(actions::message_address(&event.target, &step.who)) { "Show the message" }
                    }
                }
            }
        }
    }
}

impl Axis {
    fn of(trace: &Trace) -> Self {
        // A person who reads a body hours later must not squeeze the rest into a dot.
        let times = || trace.steps().filter(|step| !matches!(step.what, What::Action(_))).filter_map(|step| step.at);
        let (start, end) = times().min().zip(times().max()).unwrap_or_default();
        Self { start, length: axis_end(end.saturating_sub(start) as f64) }
    }

    fn offset(&self, at: i64) -> f64 {
        at.saturating_sub(self.start).max(0) as f64
    }

    fn position(&self, at: i64) -> String {
        percent(self.offset(at) / self.length)
    }
}

fn standing(step: &Step) -> Option<Standing<'_>> {
    Some(Standing { fingerprint: step.fingerprint?, open_call: step.open_call.as_ref() })
}
