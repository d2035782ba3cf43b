//! One message in quarantine, with its history and, on request, its body.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};

use maud::{Html, html};

use super::actions::Standing;
use super::parts::{Tone, badge, banner, failure, next_steps, timestamp, trace_link};
use super::{actions, quarantine};
use crate::commands::quarantine::resolve::OpenCall;
use crate::commands::quarantine::show::{Detail, Details, Response};
use crate::failure::Failure;
use crate::shell::{Options, Suggest};
use crate::tables::audit::{Action, is_edit};
use crate::ui::request::NewBody;
use crate::wording::{CANCELLED, EDITED, NOT_CONFIRMED, count, printable, stored_error};

/// `open_calls` has an entry for each message.
pub(crate) fn page(details: &Details, open_calls: &[Option<OpenCall>], scope: &Options, allow_writes: bool) -> Html {
    html! {
        @for (message, open_call) in details.messages.iter().zip(open_calls) {
            section.card {
                header {
                    h2 { "In the quarantine of " (printable(&message.consumer)) }
                    @if message.is_edited { (badge(Tone::Info, EDITED)) } @else { (quarantine::reason(&message.reason)) }
                }
                p.cause { @if message.is_edited { "Before the edit: " } (printable(&stored_error(&message.detail))) }
                @if message.is_cancelled { p { "A redrive drops the event, because " (CANCELLED) "." } }
                (actions::of_message(&message.id, &message.consumer, scope, Standing { fingerprint: message.fingerprint, open_call: open_call.as_ref() }, allow_writes))
            }
            div.halves {
                section.card { h2 { "Facts" } (facts(message)) }
                section.card { h2 { "History " span.muted { "in UTC" } } (history(message)) }
            }
            section.card { h2 { "Body " span.muted { (count(message.bytes, "byte")) } } (body(message, allow_writes)) }
            @if let Some(stored) = &message.response { (response(stored)) }
        }
    }
}

/// Identifies the body that the page shows, so that an edit does not overwrite that of a colleague.
pub(crate) fn fingerprint(body: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(body.as_bytes());
    hasher.finish()
}

fn facts(message: &Detail) -> Html {
    let texts = [
        ("Type", &message.event_type),
        ("Came from", &message.received_from),
        ("Not accepted by", &message.destinations.join(", ")),
        ("Message id", &message.message_id),
        ("Deliveries", &message.receive_count.to_string()),
    ];
    html! {
        dl.facts {
            dt { "Event" } dd { (trace_link(&message.id)) }
            @if !message.aggregate_id.is_empty() { dt { "Entity" } dd { (trace_link(&message.aggregate_id)) } }
            @for (name, text) in texts { @if !text.is_empty() { dt { (name) } dd { (printable(text)) } } }
            @for (name, attribute) in &message.message_attributes {
                dt { "Attribute" } dd { (printable(name)) ": " (printable(&attribute.value)) }
            }
        }
    }
}

fn history(message: &Detail) -> Html {
    let mut failures = BTreeMap::from([(message.first_failed_at, "quarantined".to_owned())]);
    let earlier = message.history.iter().filter_map(|action| action.cause.as_ref());
    let earlier = earlier.filter(|cause| !is_edit(&message.history, cause.failed_at, &cause.error));
    failures.extend(earlier.map(|cause| (cause.failed_at, format!("quarantined as {}", stored_error(&cause.error)))));
    if !message.is_edited {
        failures.insert(message.last_failed_at, format!("quarantined as {}", message.reason));
    }
    let describe = |Action { name, user, is_unconfirmed, given, .. }: &Action| match is_unconfirmed {
        true => format!("{name} {}requested by {user}{NOT_CONFIRMED}", given.text()),
        false => format!("{name} {}by {user}", given.text()),
    };
    let actions = message.history.iter().map(|action| (action.at, describe(action)));
    let entries: BTreeSet<(i64, String)> = actions.chain(failures).collect();
    html! { dl.facts { @for (at, text) in entries { dt { (timestamp(at)) } dd { (printable(&text)) } } } }
}

fn body(Detail { id, consumer, body, fingerprint: shown, .. }: &Detail, allow_writes: bool) -> Html {
    // The link leads here, so the browser keeps the place and the focus.
    let anchor = format!("body-{shown}");
    html! {
        @match body {
            None => div.fields {
                a.button href={ (actions::message_address(id, consumer)) "&body=true#" (anchor) } { "Show the body" }
                p.muted { "It can contain personal data, so the history records that you read it." }
            },
            Some(body) if allow_writes => {
                @let (event, consumer, shown_body) = (id.clone(), consumer.clone(), fingerprint(body));
                (editor(&NewBody { event, consumer, body: body.clone(), shown: *shown, shown_body, confirmed: false }, html! {}))
            },
            Some(body) => pre id=(anchor) tabindex="-1" { @for line in body.lines() { (printable(line)) "\n" } },
        }
    }
}

fn response(Response { status, headers, body }: &Response) -> Html {
    html! {
        section.card {
            h2 { "Stored response" }
            dl.facts {
                dt { "Status" } dd { (status) }
                @for (name, value) in headers { dt { "Header" } dd { (printable(name)) ": " (printable(value)) } }
            }
            @if body.is_empty() { p.muted { "Its body is empty." } } @else { pre { @for line in body.lines() { (printable(line)) "\n" } } }
        }
    }
}

/// Returns the form that replaces a body, with further `buttons`.
fn editor(NewBody { event, consumer, body, shown, shown_body, .. }: &NewBody, buttons: Html) -> Html {
    html! {
        form method="post" action="edit" autocomplete="off" {
            input type="hidden" name="event" value=(event);
            input type="hidden" name="consumer" value=(consumer);
            input type="hidden" name="shown" value=(shown);
            input type="hidden" name="shown_body" value=(shown_body);
            // A browser drops the first line break.
            textarea id={ "body-" (shown) } name="body" rows="8" aria-label="Body" spellcheck="false" { "\n" (body) }
            div.fields {
                button data-confirm="Replace the body in quarantine? The old one is not kept." { "Replace the body" }
                (buttons)
            }
        }
    }
}

/// Asks before broken JSON replaces a body.
pub(in crate::ui) fn json_question(new: &NewBody, (line, column): (usize, usize), scope: &Options) -> Html {
    let details = html! {
        p { "The mistake is at line " (line) ", column " (column) ". Nothing was done, so you can correct your text below." }
        p { "An edit keeps no copy of the old body, which can be the only one. If your text is meant like this, first save the output of:" }
        (next_steps(&[Suggest::SaveBody.of(&new.event, scope).option("consumer", &new.consumer).into()]))
    };
    let anyway = html! { button.danger name="confirmed" value="true" { "Replace it with invalid JSON" } };
    html! { (banner(Tone::Warning, "The new body is not valid JSON", details)) (typed_text(new, anyway)) }
}

/// Shows why an edit has failed, and keeps its text.
pub(in crate::ui) fn failed_edit(cause: &Failure, new: &NewBody) -> Html {
    html! { (failure(cause)) (typed_text(new, html! {})) }
}

fn typed_text(new: &NewBody, buttons: Html) -> Html {
    html! {
        section.card {
            header { h2 { "Your text" } a href=(actions::message_address(&new.event, &new.consumer)) { "Show the message" } }
            (editor(new, buttons))
        }
    }
}
