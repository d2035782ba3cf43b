//! The messages in quarantine: filters, groups, and a list to select from.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};
use oncebox::quarantine::Reason;

use super::actions;
use super::parts::{Tone, badge, conditional, empty, encoded, next_steps, timestamp, trace_link};
use crate::commands::quarantine::filter::{Filter, TextFilter};
use crate::commands::quarantine::list::{Group, List, Message};
use crate::deployment::system::{Function, System};
use crate::wording::{self, EDITED, at_least, count, printable};

/// `providers` has those of the unknown calls, by the fingerprints of their messages.
pub(crate) fn page(
    system: &System,
    filter: &Filter,
    list: &List,
    providers: &BTreeMap<u64, String>,
    is_whole: bool,
    allow_writes: bool,
) -> Html {
    html! {
        (filters(system, filter, list.is_filtered()))
        @if let Some(saved) = &list.list {
            section.card {
                header {
                    h2 { (at_least(list.has_more)) (count(list.total, "message")) " in " (count(list.groups.len(), "group")) }
                    @match list.repairable() {
                        Some(_) if !allow_writes => {},
                        Some(all) => (actions::of_list(all, list)),
                        None => span.muted { "Open a group to repair its messages together." },
                    }
                }
                ul.groups { @for one in list.groups.iter().take(list.messages.len()) { (group(one, &filter.text)) } }
            }
            section.card {
                @if allow_writes { (actions::of_selection(saved, &system.scope)) } @else { (actions::read_only()) }
                (table(&list.messages, providers, allow_writes))
                @if list.messages.len() < list.total {
                    p.muted { "These are the first " (list.messages.len()) ". Use the filters to see the others." }
                }
            }
            @if let Some(first) = list.messages.first() {
                section.card {
                    h2 { "In the terminal" }
                    (next_steps(&list.next(&first.id, "the first message")))
                    (conditional(&list.discards()))
                }
            }
        } @else if list.is_filtered() {
            (empty(is_whole, "No message matches", "Clear the filters to see all messages."))
        } @else {
            (empty(is_whole, "No message is in quarantine", "A message arrives here when retrying cannot help it."))
        }
    }
}

fn filters(system: &System, filter: &Filter, is_filtered: bool) -> Html {
    let owners = system.functions.iter().map(Function::owner).chain(filter.consumer.as_deref()).collect();
    let reasons = Reason::ALL.iter().map(|reason| reason.as_str()).collect();
    html! {
        form.card.fields.filters action="quarantine" {
            input type="hidden" name="form" value="1";
            label { "Consumer" (choice("consumer", owners, filter.consumer.as_deref())) }
            label { "Reason" (choice("reason", reasons, filter.reason.as_deref())) }
            label { "Event type" input name="type" value=[&filter.event_type]; }
            label { "Error contains" input name="error" value=[&filter.text.error]; }
            label { "Body contains (case-sensitive)" input name="body" value=[&filter.text.contains]; }
            button { "Filter" }
            @if is_filtered { a.button href="quarantine" { "Clear" } }
        }
    }
}

fn choice(name: &str, options: BTreeSet<&str>, chosen: Option<&str>) -> Html {
    html! {
        select name=(name) {
            option value="" { "All" }
            @for one in options { option selected[chosen == Some(one)] { (one) } }
        }
    }
}

/// Shows a reason. Garbage is grey, so that it looks different from what customers wait for.
pub(super) fn reason(reason: &str) -> Html {
    let tone = match Reason::ALL.iter().find(|known| known.as_str() == reason) {
        Some(Reason::Malformed) => Tone::Neutral,
        Some(Reason::Unknown | Reason::TooOld) => Tone::Warning,
        _ => Tone::Bad,
    };
    badge(tone, reason)
}

fn group(group: &Group, TextFilter { error, contains }: &TextFilter) -> Html {
    let [consumer, why, event_type] = [&group.consumer, &group.reason, &group.event_type].map(|text| encoded(text));
    let texts = [("error", error), ("body", contains)].into_iter();
    let texts =
        String::from_iter(texts.filter_map(|(name, text)| Some(format!("&{name}={}", encoded(text.as_ref()?)))));
    html! {
        li {
            a href={ "quarantine?consumer=" (consumer) "&reason=" (why) "&type=" (event_type) (texts) } {
                strong.total { (group.messages) }
                span { strong { (printable(&group.consumer)) } " " (printable(&group.event_type)) }
                (reason(&group.reason))
                span.muted.error { (printable(&wording::short(&group.example))) }
            }
        }
    }
}

fn table(messages: &[Message], providers: &BTreeMap<u64, String>, allow_writes: bool) -> Html {
    html! {
        table {
            thead { tr {
                @if allow_writes { td.pick { input #all type="checkbox" autocomplete="off" aria-label="Select all shown"; } }
                @for name in ["Event", "Consumer", "Reason", "Error", "Last failure (UTC)"] { th scope="col" { (name) } }
            } }
            tbody { @for message in messages { tr {
                @let provider = providers.get(&message.fingerprint).map(printable);
                @if allow_writes {
                    td.pick {
                        // After Back, a browser would restore the ticks, and some do that by position.
                        input type="checkbox" form="selection" name=(message.fingerprint) autocomplete="off"
                            data-reason=(message.reason) data-id=(printable(&message.id))
                            data-provider=[&provider] data-entity=(printable(&message.aggregate_id))
                            aria-label={ "Select " (printable(&message.id)) };
                    }
                }
                td.subject {
                    (trace_link(&message.id))
                    @if !message.aggregate_id.is_empty() { div.muted { "about " (trace_link(&message.aggregate_id)) } }
                }
                td.owner { (printable(&message.consumer)) }
                td {
                    (reason(&message.reason))
                    @if let Some(provider) = &provider { div.muted { "ask " (provider) } }
                }
                td.error {
                    @if message.is_edited { (badge(Tone::Info, EDITED)) " Before the edit: " }
                    (printable(&wording::short(&message.detail))) " "
                    a href=(actions::message_address(&message.id, &message.consumer)) { "Details" }
                }
                td.muted { @if message.is_edited { "edited " } (timestamp(message.last_failed_at)) }
            } } }
        }
    }
}
