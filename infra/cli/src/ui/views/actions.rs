//! The forms that repair messages, and what they answer.

use maud::{Html, html};

use super::parts::{Tone, banner, conditional, encoded, next_steps, trace_link, with_links};
use crate::commands::quarantine::done::{Done, Warnings};
use crate::commands::quarantine::final_discard::{self, Plan};
use crate::commands::quarantine::list::List;
use crate::commands::quarantine::message::{LATER_COPY, NO_HANDLER_RUNS, ONLY_COPY};
use crate::commands::quarantine::resolve::{DEFAULT_STATUS, OpenCall, StoredResponse};
use crate::commands::report::Report;
use crate::commands::switch::Switched;
use crate::shell::{Command, Options, Suggest};
use crate::text::Text;
use crate::ui::request::Replace;
use crate::wording::{REFUSED_FINAL_DISCARD, call_of, count, printable};

/// The script replaces this in a question with what the person has selected.
pub(super) const SELECTED: &str = "{selected}";
/// Likewise for the providers of the selected calls, and for their entities after the word "about".
const PROVIDERS: &str = "{providers}";
const ENTITIES: &str = "{entities}";
/// Likewise for the status that the person has typed.
const STATUS: &str = "{status}";
/// Messages that a question names. The script has the same limit.
const MAX_NAMED: usize = 3;
const BOTH_DISCARDS: &str = "Only a final discard stops later copies. \
                             Both kinds cover all unfinished events of a message. \
                             Before you apply an event by hand, save its body, and then make a final discard.";

/// What decides the buttons of one message, and their questions.
pub(super) struct Standing<'a> {
    /// Binds each button to the message as the page shows it.
    pub(super) fingerprint: u64,
    pub(super) open_call: Option<&'a OpenCall>,
}

pub(super) fn message_address(event: &str, consumer: &str) -> String {
    format!("message?event={}&consumer={}", encoded(event), encoded(consumer))
}

pub(super) fn read_only() -> Html {
    html! { p.muted { "To act on this page, start the tool with " code { "--allow-writes" } "." } }
}

pub(super) fn of_message(
    event: &str,
    consumer: &str,
    scope: &Options,
    Standing { fingerprint, open_call }: Standing<'_>,
    allow_writes: bool,
) -> Html {
    if !allow_writes {
        return read_only();
    }
    let resolve = |call: &OpenCall| {
        let hidden = html! {
            input type="hidden" name="event" value=(event);
            input type="hidden" name="consumer" value=(consumer);
            input type="hidden" name="shown" value=(fingerprint);
            input type="hidden" name="call" value=(call.started_at);
        };
        resolution(call, &hidden)
    };
    let unknown = open_call.filter(|call| call.response.is_none());
    html! {
        @if let Some(call) = unknown { (resolve(call)) }
        form.fields method="post" action="act" {
            input type="hidden" name="target" value=(event);
            input type="hidden" name="consumer" value=(consumer);
            input type="hidden" name="shown" value=(fingerprint);
            @if unknown.is_none() {
                button.primary name="verb" value="redrive" { "Redrive" }
            }
            (discard("Discard", "the message"))
            button.danger formaction="final-discard" { "Final discard…" }
        }
        (before_discard(Suggest::SaveBody.of(event, scope).option("consumer", consumer)))
        @if let Some(call) = open_call.filter(|call| call.response.is_some()) { (resolve(call)) }
    }
}

/// Returns the form that records the provider's answer, or that replaces a stored one.
fn resolution(OpenCall { started_at, provider, entity, response: stored }: &OpenCall, hidden: &Html) -> Html {
    let about = if entity.is_empty() { String::new() } else { format!(" about {}", printable(entity)) };
    let (provider, call) = (printable(provider), call_of(*started_at) + &about);
    let Some(StoredResponse { status, fingerprint, can_be_refusal }) = stored else {
        return html! {
            p { "Ask " strong { (provider) } " whether it carried out " (call) "." }
            form.fields method="post" action="resolve" autocomplete="off" {
                (hidden)
                (response(Some(DEFAULT_STATUS)))
                button name="executed" value="true" data-confirm=(resolve_question(&provider, &call, true)) { "The call was carried out" }
                button name="executed" value="false" formnovalidate data-confirm=(resolve_question(&provider, &call, false)) { "The call was not carried out" }
            }
        };
    };
    let question = format!(
        "Has {provider} confirmed that it answered {call} with status {STATUS}? The stored response with status {status} is \
         then deleted, with its body and headers."
    );
    let refusal = format!(
        "Has {provider} confirmed that it refused {call} and did nothing? Never say so for a pending response. The stored response \
         with status {status} is then deleted, and a new request is sent."
    );
    html! {
        p {
            "The stored response has status " strong { (status) } ". Only if it is wrong, pending or empty, ask " (provider)
            " for its final answer to " (call) "."
        }
        form.fields method="post" action="resolve" autocomplete="off" {
            (hidden)
            input type="hidden" name="replaced" value=(fingerprint);
            (response(None))
            button name="executed" value="true" data-confirm=(question) { "Replace the response" }
            @if *can_be_refusal {
                button name="executed" value="false" formnovalidate data-confirm=(refusal) { "The call was refused, so send it again" }
            }
        }
    }
}

pub(super) fn of_list(list: &str, &List { total, ref messages, .. }: &List) -> Html {
    let ids = Vec::from_iter(messages.iter().take(MAX_NAMED).map(|message| printable(&message.id))).join(", ");
    let messages = format!("{} ({ids}{})", count(total, "message"), if total > MAX_NAMED { ", …" } else { "" });
    html! {
        form.fields method="post" action="act" {
            input type="hidden" name="target" value=(list);
            (redrive(&format!("Redrive all {total}"), &messages))
            (discard(&format!("Discard all {total}"), &messages))
            button.danger formaction="final-discard" { "Final discard of all " (total) "…" }
        }
    }
}

/// Returns the form to which the checkboxes of a list belong.
pub(super) fn of_selection(list: &str, scope: &Options) -> Html {
    let calls = format!("the latest call of {SELECTED}{ENTITIES}");
    html! {
        // The form stays on top of the list, so it has nothing but its buttons.
        (before_discard(Suggest::SaveBody.of(list, scope)))
        form #selection method="post" action="selection" autocomplete="off" {
            // The key Enter in a field would press the first button.
            button disabled hidden {}
            input type="hidden" name="list" value=(list);
            fieldset.fields {
                output.grow {}
                (redrive("Redrive selected", SELECTED))
                button type="button" popovertarget="edit" { "Edit…" }
                button type="button" popovertarget="resolve" { "Resolve…" }
                (discard("Discard selected", SELECTED))
                button.danger name="verb" value="final_discard" formnovalidate { "Final discard of selected…" }
            }
            div #edit .card popover {
                h3 { "Replace text in the selected bodies" }
                label { "Find" input name="find"; }
                label { "Replace with" input name="replacement"; }
                button.primary name="verb" value="edit" formnovalidate disabled { "Replace…" }
            }
            // Only one button needs the status, so all others have `formnovalidate`.
            div #resolve .card popover {
                h3 { "What does " span #providers { "the provider" } " say about the selected calls?" }
                (response(Some(DEFAULT_STATUS)))
                button name="verb" value="executed" data-confirm=(resolve_question(PROVIDERS, &calls, true)) { "They were carried out" }
                button name="verb" value="not_executed" formnovalidate data-confirm=(resolve_question(PROVIDERS, &calls, false)) { "They were not carried out" }
            }
        }
    }
}

fn before_discard(save_body: Command) -> Html {
    html! {
        p.muted { (BOTH_DISCARDS) " If that is refused, follow " (REFUSED_FINAL_DISCARD) ". " (ONLY_COPY) " Before either discard, save the output of:" }
        (next_steps(&[save_body.into()]))
    }
}

fn redrive(label: &str, messages: &str) -> Html {
    html! { button.primary name="verb" value="redrive" formnovalidate data-confirm={ "Send " (messages) " back?" } { (label) } }
}

fn resolve_question(provider: &str, call: &str, is_executed: bool) -> String {
    if is_executed {
        format!(
            "Has {provider} confirmed that it carried out {call} with status {STATUS}? The request is then never sent."
        )
    } else {
        format!("Has {provider} confirmed that it did not carry out {call}? The request is then sent again.")
    }
}

fn discard(label: &str, messages: &str) -> Html {
    let question = format!(
        "Remove {messages} for ever, with all unfinished events? {ONLY_COPY} First save the output of the command \
         \"oncebox quarantine show\" on this page. {LATER_COPY} {NO_HANDLER_RUNS}"
    );
    html! { button.danger name="verb" value="discard" formnovalidate data-confirm=(question) { (label) } }
}

fn response(status: Option<u16>) -> Html {
    html! {
        label { "Status of the response" input name="status" type="number" min="100" max="599" value=[status] required; }
        label { "Its body, if the handler needs it" input name="response"; }
    }
}

/// Shows what a final discard would do, and asks. `list` has the messages to discard.
pub(crate) fn final_question(plan: &Plan, list: &str, scope: &Options) -> Html {
    let details = html! {
        (refused(plan))
        (warnings("Warning for ", &plan.done.warnings))
        (next_steps(&final_discard::cautions([Suggest::SaveBody.of(list, scope)])))
        section.card aria-label="To discard" {
            h3 { "To discard" }
            ul { @for case in &plan.open { li { (trace_link(&case.id)) " of " (printable(&case.owner)) } } }
        }
        p { (final_discard::question(plan.open.len())) }
        form.fields method="post" action="final-discard" {
            input type="hidden" name="target" value=(list);
            button.danger name="confirmed" value="true" { "Discard for good" }
            a.button href="quarantine" data-back-to-selection { "Cancel" }
        }
    };
    banner(Tone::Warning, "Confirm the final discard", details)
}

/// Shows which bodies a replacement would change, and asks. `plan` is its dry run, and `replace` has these messages.
pub(in crate::ui) fn replace_question(plan: &Done, replace: &Replace, ids: &[String], scope: &Options) -> Html {
    let Replace { list, find, replacement, .. } = replace;
    let details = html! {
        p {
            "Replace " q { (printable(find)) } " with " q { (printable(replacement)) } " in the bodies of "
            (plan.done) " of " (count(plan.selected, "message")) "?"
        }
        (left_out(plan))
        @if plan.broken_json > 0 { p { strong { "Warning: " (count(plan.broken_json, "message")) " would not be valid JSON." } } }
        p { "An edit keeps no copy of the old body, which can be the only one. First save the output of:" }
        (next_steps(&[Suggest::SaveBody.of(list, scope).into()]))
        section.card aria-label="To edit" { h3 { "To edit" } ul { @for id in ids { li { (trace_link(id)) } } } }
        form.fields method="post" action="replace" {
            input type="hidden" name="list" value=(list);
            input type="hidden" name="find" value=(find);
            input type="hidden" name="replacement" value=(replacement);
            input type="hidden" name="confirmed" value="true";
            button.danger { "Replace in " (count(plan.done, "message")) }
            a.button href="quarantine" data-back-to-selection { "Cancel" }
        }
    };
    banner(Tone::Warning, "Confirm the replacement", details)
}

/// Says that a replacement would change no body, and offers another one for the same messages.
pub(in crate::ui) fn nothing_to_replace(plan: &Done, Replace { list, find, replacement, .. }: &Replace) -> Html {
    let details = html! {
        (left_out(plan))
        @for remark in plan.remarks() { p { (printable(&remark)) } }
        p { "Your selection of " (count(plan.selected, "message")) " is kept, so you can try another text." }
        form.fields method="post" action="replace" autocomplete="off" {
            input type="hidden" name="list" value=(list);
            label { "Find" input name="find" value=(find) required; }
            label { "Replace with" input name="replacement" value=(replacement); }
            button.primary { "Replace…" }
            a.button href="quarantine" data-back-to-selection { "Cancel" }
        }
    };
    banner(Tone::Neutral, "No body would change", details)
}

fn left_out(plan: &Done) -> Html {
    html! { @for (error, messages) in &plan.failed { p { "Left out: " (count(*messages, "message")) ": " (with_links(error)) } } }
}

/// Replaces a question whose dry run has ended early, because its numbers would read as if they were whole.
pub(crate) fn count_interrupted() -> Html {
    let details = html! {
        p { "You left the page before all messages were checked. Nothing was done." }
        p { a href="quarantine" { "Select the messages again" } }
    };
    banner(Tone::Warning, "The count was interrupted", details)
}

/// Says that a repair has ended early. Nobody has seen its answer, so the next pages show this.
pub(crate) fn stopped(done: &Done, number: u64) -> Html {
    let details = html! {
        p { (done.headline()) ", and " (done.open()) " left. " a href={ "result?number=" (number) } { "See the result" } }
    };
    banner(Tone::Warning, "The work has stopped, because you left its page", details)
}

pub(crate) fn nothing_to_discard(plan: &Plan, events: &[String]) -> Html {
    html! { (done(&plan.done, events)) @if plan.done.selected > 1 { (refused(plan)) } }
}

fn refused(plan: &Plan) -> Html {
    html! {
        @if !plan.refused.0.is_empty() {
            section.card aria-label="Left out" { h3 { "Left out" } (warnings("", &plan.refused)) }
        }
    }
}

fn warnings(label: &str, warnings: &Warnings) -> Html {
    html! {
        @for (warning, events) in &warnings.0 {
            p { strong { (label) } (with_links(warning)) }
            ul { @for event in events { li { (trace_link(&event.key)) } } }
        }
    }
}

/// Shows the result of a repair. `events` are those of its first messages.
pub(crate) fn done(done: &Done, events: &[String]) -> Html {
    let details = html! {
        @for (caption, error) in done.errors() { p { (caption) ": " (with_links(error)) } }
        (warnings("Warning for ", &done.warnings))
        (conditional(&done.conditional))
        @for remark in done.remarks() { p { (printable(&remark)) } }
        @if done.is_interrupted {
            p { "The work stopped when you left its page. To continue, select the remaining messages in the quarantine." }
        }
        @for event in events { p { "See the story of " (trace_link(event)) } }
        p { a href="quarantine" { "Back to the quarantine" } }
    };
    let tone = if done.needs_attention() {
        Tone::Bad
    } else if done.done < done.selected {
        Tone::Warning
    } else {
        Tone::Good
    };
    banner(tone, &done.headline(), details)
}

/// Returns a button for each consumer that the advice says to resume.
pub(super) fn resume_in(next: &[Text]) -> Html {
    let suggestions = next.iter().filter_map(|line| line.as_command()?.suggestion());
    html! { @for (kind, consumer) in suggestions { @if let (Suggest::Resume, Some(consumer)) = (kind, consumer) { (resume(consumer)) } } }
}

fn resume(consumer: &str) -> Html {
    html! {
        form.resume method="post" action="switch" {
            input type="hidden" name="consumer" value=(consumer);
            button name="enable" value="true" { "Resume " (printable(consumer)) }
        }
    }
}

/// `name` is how the form has named the consumer.
pub(crate) fn switched(switched: &Switched, name: &str) -> Html {
    let details = html! {
        p { (switched.consequence()) }
        @if !switched.is_enabled { (resume(name)) }
        p { a href="./" { "Back to the overview" } }
    };
    let verb = if switched.is_enabled { "Resumed" } else { "Paused" };
    banner(Tone::Good, &format!("{verb} {}", switched.consumer), details)
}
