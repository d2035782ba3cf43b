//! Answers "is anything wrong?", and shows where.

use jiff::Timestamp;
use maud::{Html, html};

use super::actions::{SELECTED, resume_in};
use super::map::{self, Snapshot};
use super::parts::{self, Tone, badge, banner, encoded, next_steps};
use super::plots;
use crate::commands::status::Concern;
use crate::commands::status::concerns::QUARANTINE;
use crate::commands::status::timers::LATE_TIMERS;
use crate::deployment::system::System;
use crate::progress::Progress;
use crate::text::Text;
use crate::wording::printable;

/// Returns the page that the script fills. With a system, it can pause the consumers.
pub(crate) fn page(system: Option<&System>) -> Html {
    let offline =
        html! { p { "The figures below are old. Start " code { "oncebox ui" } " again, and open its address." } };
    html! {
        div #offline hidden { (banner(Tone::Warning, "The tool does not answer", offline)) }
        div #live { (parts::progress(&Progress::default())) }
        @if let Some(system) = system {
            form #deliveries .card.fields method="post" action="switch" {
                div.grow { h2 { "Deliveries" } p.muted { "While a consumer is paused, its messages wait in its queue." } }
                label { "Consumer" select name="consumer" { @for one in system.consumers() { option { (system.unique_name(one)) } } } }
                button name="enable" value="false" data-confirm={ "Stop delivering messages to " (SELECTED) "?" } { "Pause" }
                button name="enable" value="true" { "Resume" }
            }
        }
    }
}

pub(crate) fn live(snapshot: &Snapshot<'_>, gaps: &[Text], now: Timestamp) -> Html {
    let concerns = &snapshot.health.concerns;
    let missing: Vec<_> = snapshot
        .channels
        .iter()
        .filter(|one| one.is_missing && one.is_selected)
        .filter_map(|one| one.arn.as_ref())
        .collect();
    let (tone, headline) =
        match concerns.iter().filter(|concern| concern.needs_person).count() + missing.len() + snapshot.broken.len() {
            0 if !concerns.is_empty() => (Tone::Warning, "Some events are late".to_owned()),
            0 if !gaps.is_empty() => (Tone::Neutral, "No problem in what could be read".to_owned()),
            0 => (Tone::Good, "Nothing needs a person".to_owned()),
            1 => (Tone::Bad, "1 problem needs a person".to_owned()),
            problems => (Tone::Bad, format!("{problems} problems need a person")),
        };
    let details = html! {
        span.updated { "Updated " (now.strftime("%H:%M:%S")) " UTC" }
        ul.concerns {
            @for arn in missing { li { (badge(Tone::Bad, "missing")) span { (arn) " is in a route, but does not exist" } } }
            @for one in snapshot.broken { li { (badge(Tone::Bad, "not subscribed")) span { (printable(one)) } } }
            @for one in concerns { (concern(one)) }
        }
        @for one in snapshot.left_out { p { "Left out: " (printable(one)) } }
    };
    html! {
        div.gaps { (parts::unread(gaps)) }
        (banner(tone, &headline, details))
        (map::draw(snapshot))
        (plots::draw(snapshot.metrics))
    }
}

/// Warns if the next overview takes long. The warning always has its place, because the script compares elements by position.
pub(crate) fn with_age(overview: &Html, is_old: bool) -> Html {
    let details = html! { p { "The figures below are old. This page updates itself when AWS answers." } };
    html! { div.gaps { @if is_old { (banner(Tone::Warning, "AWS is slow to answer", details)) } } (overview) }
}

fn concern(concern: &Concern) -> Html {
    html! {
        li {
            (badge(map::tone(concern), concern.state))
            details { summary { (printable(&concern.finding)) } (next_steps(&concern.next)) }
            @if let Some(event) = &concern.event_id {
                a href={ "trace?event=" (encoded(event)) } { "Trace an event" }
            } @else if concern.state == QUARANTINE {
                a href="quarantine" { "Repair" }
            } @else if concern.state == LATE_TIMERS {
                a href="timers" { "Timers" }
            } @else {
                (resume_in(&concern.next))
            }
        }
    }
}
