//! The forms that repair messages, and what they answer.

use maud::{Markup, html};

use super::parts::{Tone, banner, encoded, next_steps, trace_link};
use crate::commands::quarantine::done::{Done, Warnings};
use crate::commands::quarantine::final_discard::{self, Plan};
use crate::commands::quarantine::message::{LATER_COPY, NO_HANDLER_RUNS, ONLY_COPY};
use crate::commands::report::Report;
use crate::commands::switch::Switched;
use crate::shell::{Command, Options, Suggest};
use crate::wording::{count, printable};

const EXECUTED: &str = "Has the provider confirmed this? The request is then never sent.";
const NOT_EXECUTED: &str = "Has the provider confirmed this? The request is then sent again.";
const BOTH_DISCARDS: &str = "Only a final discard stops later copies. \
                             Both kinds cover all unfinished events of a message. \
                             Before you apply an event by hand, save its body, and then make a final discard.";

pub(super) fn message_address(event: &str, consumer: &str) -> String {
    format!("message?event={}&consumer={}", encoded(event), encoded(consumer))
}

pub(super) fn read_only() -> Markup {
    html! { p.muted { "To act on this page, start the tool with " code { "--allow-writes" } "." } }
}

pub(super) fn of_message(
    event: &str,
    consumer: &str,
    scope: &Options,
    needs_resolution: bool,
    allow_writes: bool,
) -> Markup {
    if !allow_writes {
        return read_only();
    }
    html! {
        @if needs_resolution {
            form.fields method="post" action="resolve" {
                input type="hidden" name="event" value=(event);
                input type="hidden" name="consumer" value=(consumer);
                (response())
                button name="executed" value="true" data-confirm=(EXECUTED) { "The call was carried out" }
                button name="executed" value="false" data-confirm=(NOT_EXECUTED) { "The call was not carried out" }
            }
        }
        form.fields method="post" action="act" {
            input type="hidden" name="target" value=(event);
            input type="hidden" name="consumer" value=(consumer);
            @if !needs_resolution { button.primary name="verb" value="redrive" { "Redrive" } }
            (discard("Discard", "the message"))
            button.danger formaction="final-discard" { "Final discard…" }
        }
        (before_discard(Suggest::SaveBody.of(event, scope).option("consumer", consumer)))
    }
}

pub(super) fn of_list(list: &str, total: usize) -> Markup {
    let messages = count(total, "message");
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
pub(super) fn of_selection(list: &str, scope: &Options) -> Markup {
    html! {
        form #selection method="post" action="selection" {
            // The key Enter in a field would press the first button.
            button disabled hidden {}
            input type="hidden" name="list" value=(list);
            fieldset.fields {
                output.grow {}
                (redrive("Redrive selected", "the selected messages"))
                button type="button" popovertarget="edit" { "Edit…" }
                button type="button" popovertarget="resolve" { "Resolve…" }
                (discard("Discard selected", "the selected messages"))
                button.danger name="verb" value="final_discard" { "Final discard of selected…" }
            }
            (before_discard(Suggest::SaveBody.of(list, scope)))
            div #edit .card popover {
                h3 { "Replace text in the selected bodies" }
                label { "Find" input name="find"; }
                label { "Replace with" input name="replacement"; }
                button.primary name="verb" value="edit" { "Replace" }
            }
            div #resolve .card popover {
                h3 { "What does the provider say about the selected calls?" }
                (response())
                button name="verb" value="executed" data-confirm=(EXECUTED) { "They were carried out" }
                button name="verb" value="not_executed" data-confirm=(NOT_EXECUTED) { "They were not carried out" }
            }
        }
    }
}

fn before_discard(save_body: Command) -> Markup {
    html! {
        p.muted { (BOTH_DISCARDS) " " (ONLY_COPY) " Before either discard, save the output of:" }
        (next_steps(&[save_body.into()]))
    }
}

fn redrive(label: &str, messages: &str) -> Markup {
    html! { button.primary name="verb" value="redrive" data-confirm={ "Send " (messages) " back?" } { (label) } }
}

fn discard(label: &str, messages: &str) -> Markup {
    let question = format!(
        "Remove {messages} for ever, with all unfinished events? {ONLY_COPY} First save the output of the command \
         \"oncebox quarantine show\" on this page. {LATER_COPY} {NO_HANDLER_RUNS}"
    );
    html! { button.danger name="verb" value="discard" data-confirm=(question) { (label) } }
}

fn response() -> Markup {
    html! {
        label { "Status of the response" input name="status" type="number" min="100" max="599" value="200" required; }
        label { "Its body, if the handler needs it" input name="response"; }
    }
}

/// Shows what a final discard would do, and asks. `list` has the messages to discard.
pub(crate) fn final_question(plan: &Plan, list: &str, scope: &Options) -> Markup {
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
            a.button href="quarantine" { "Cancel" }
        }
    };
    banner(Tone::Warning, "Confirm the final discard", details)
}

pub(crate) fn nothing_to_discard(plan: &Plan) -> Markup {
    html! { (done(&plan.done)) @if plan.done.selected > 1 { (refused(plan)) } }
}

fn refused(plan: &Plan) -> Markup {
    html! {
        @if !plan.refused.0.is_empty() {
            section.card aria-label="Left out" { h3 { "Left out" } (warnings("", &plan.refused)) }
        }
    }
}

fn warnings(label: &str, warnings: &Warnings) -> Markup {
    html! {
        @for (warning, events) in &warnings.0 {
            p { strong { (label) } (printable(warning)) }
            ul { @for event in events { li { (trace_link(&event.key)) } } }
        }
    }
}

pub(crate) fn done(done: &Done) -> Markup {
    let details = html! {
        @for (error, messages) in &done.failed { p { "failed: " (count(*messages, "message")) ": " (printable(error)) } }
        (warnings("Warning for ", &done.warnings))
        @for remark in done.remarks() { p { (printable(&remark)) } }
        p { a href="quarantine" { "Back to the quarantine" } }
    };
    banner(if done.needs_attention() { Tone::Bad } else { Tone::Good }, &done.headline(), details)
}

pub(crate) fn switched(switched: &Switched) -> Markup {
    let details = html! { p { (switched.consequence()) } p { a href="./" { "Back to the overview" } } };
    banner(Tone::Good, if switched.is_enabled { "Resumed" } else { "Paused" }, details)
}
