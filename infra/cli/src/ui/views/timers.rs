//! Waiting timers, and the forms that fire and cancel them.

use maud::{Html, html};

use super::actions;
use super::parts::{Tone, badge, banner, empty, encoded, next_steps, timestamp, trace_link};
use crate::commands::timers::{Changed, Details, List, Shown};
use crate::tables::timers::{USUAL_DELAY, Verb};
use crate::wording::{count, printable};

pub(crate) fn page(list: &List, entity: &str, is_whole: bool, allow_writes: bool) -> Html {
    html! {
        form.card.fields.filters action="timers" {
            label { "Entity" input name="entity" value=(entity) placeholder="TYPE#ID or id"; }
            button { "Filter" }
            @if !entity.is_empty() { a.button href="timers" { "Clear" } }
        }
        @if list.timers.is_empty() && list.is_filtered {
            (empty(is_whole, "No timer matches", "Only a whole id is found. Clear the filter to see all waiting timers."))
        } @else if list.timers.is_empty() {
            (empty(is_whole, "No timer is waiting", "A timer is here from its commit until it fires or is cancelled."))
        } @else {
            (table(&list.timers, allow_writes))
            @if list.has_more { p.muted { "These are the next " (list.timers.len()) ". Type an entity to see others." } }
            @if !list.next.is_empty() { section.card { h2 { "In the terminal" } (next_steps(&list.next)) } }
        }
    }
}

pub(crate) fn unused() -> Html {
    empty(true, "This system has no timers", "No function has the setting TIMERS_TABLE.")
}

pub(super) fn table(timers: &[Shown], allow_writes: bool) -> Html {
    html! {
        section.card {
            header { h2 { "Waiting timers" } @if !allow_writes { (actions::read_only()) } }
            table {
                thead { tr { @for name in ["Entity", "Timer", "State", "Due (UTC)", "Actions"] { th scope="col" { (name) } } } }
                tbody { @for timer in timers { tr {
                    td.subject { (trace_link(&timer.aggregate)) }
                    td { (printable(&timer.name)) div.muted { (printable(&timer.event_type)) } }
                    td { (state(timer)) }
                    td.muted { (timestamp(timer.due_at)) }
                    td.error { (buttons(timer, allow_writes, html! { a.button href=(address(timer)) { "Details" } })) }
                } } }
            }
        }
    }
}

pub(crate) fn details(Details { timers }: &Details, allow_writes: bool) -> Html {
    html! {
        @for timer in timers {
            section.card {
                header { h2 { (printable(&timer.name)) } (state(timer)) }
                dl.facts {
                    dt { "Entity" } dd { (trace_link(&timer.aggregate)) }
                    dt { "Event type" } dd { (printable(&timer.event_type)) }
                    dt { "Event" } dd { (printable(&timer.event_id)) }
                    dt { "Route" } dd { (printable(&timer.route)) }
                    dt { "Scheduled (UTC)" } dd { (timestamp(timer.scheduled_at)) }
                    dt { "Due (UTC)" } dd { (timestamp(timer.due_at)) }
                    @if let Some(problem) = &timer.problem { dt { "Problem" } dd { (printable(problem)) } }
                    dt { "Body" } dd { (count(timer.bytes, "byte")) }
                }
                @if let Some(body) = &timer.body { pre #body tabindex="-1" { @for line in body.lines() { (printable(line)) "\n" } } }
                (buttons(timer, allow_writes, html! {
                    @if timer.body.is_none() { a.button href={ (address(timer)) "&body=true#body" } { "Show the body" } }
                }))
            }
        }
    }
}

pub(crate) fn changed(changed: &Changed) -> Html {
    let details = html! {
        p { (printable(&changed.consequence())) }
        p { "See the story of " (trace_link(&changed.timer.aggregate)) }
        p { a href="timers" { "Back to the timers" } }
    };
    banner(Tone::Good, if changed.action == Verb::Fire { "Due now" } else { "Cancelled" }, details)
}

fn state(timer: &Shown) -> Html {
    let tone = match timer.late_seconds {
        _ if timer.needs_person() => Tone::Bad,
        late if late > USUAL_DELAY.as_secs() => Tone::Warning,
        _ => Tone::Info,
    };
    badge(tone, &timer.state)
}

fn address(timer: &Shown) -> String {
    format!("timer?entity={}&event={}", encoded(&timer.aggregate), encoded(&timer.event_id))
}

/// The form names the event and its time, so it never changes a timer that was fired or rescheduled after the page was shown.
fn buttons(timer: &Shown, allow_writes: bool, link: Html) -> Html {
    let subject = printable(&format!("the timer {} of {}", timer.name, timer.aggregate));
    html! {
        form.fields method="post" action="timer" {
            @if allow_writes {
                input type="hidden" name="entity" value=(timer.aggregate);
                input type="hidden" name="event" value=(timer.event_id);
                input type="hidden" name="due_at" value=(timer.due_at);
                @if timer.problem.is_none() {
                    button name="verb" value="fire" data-confirm={ "Fire " (subject) " now?" } { "Fire now" }
                }
                button.danger name="verb" value="cancel" data-confirm={ "Cancel " (subject) " for ever?" } { "Cancel" }
            }
            (link)
        }
    }
}
