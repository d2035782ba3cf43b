//! What to do about a message in quarantine. Each command is a line of its own, which is easy to copy.
//!
//! The first remedy is a redrive. A person who does the event's work saves the body, discards with `--final`, and only then
//! changes data, so that no copy can repeat that work. That discard cannot be undone, so it is a [`Conditional`].
//! Every other discard also follows the saving of the body, because the event may be kept nowhere else.
//! `next` can have alternatives, between which a person must choose.

use oncebox::http::Response;
use oncebox::operations::{Advice, PendingCall, Summary};
use oncebox::quarantine::Reason;

use crate::aws::address::Address;
use crate::commands::quarantine::resolve::{is_empty_success, naming};
use crate::conditional::{Conditional, save_and_remove};
use crate::deployment::system::{Function, Setting, System};
use crate::shell::{Command, Options, Suggest, quoted};
use crate::text::{Text, text};
use crate::wording::{DISCARD_COVERS_ALL, time};

pub(super) const BOOK_A_SEQUENCE: &str = "docs/operations.md#book-a-sequence";
const BY_HAND: &str = "you will do the event's work by hand, so that no copy may ever be applied";
const ONLY_REMOVE: &str = "you want to remove the message, and accept that a later copy can be applied";
const ONLY_NOT_FINAL: &str = "only if the response is pending or empty, ask the provider, and save its final body in a file; \
                              add the file's path after --file, and change --status if the final answer has another status; \
                              for a call through a client, the body is the call's output as JSON";
const ONLY_A_REFUSAL: &str = "send a new request, but only if the response is a refusal, and the provider has confirmed that it \
                              has done nothing; never for a pending response";
const DISCARDED_BEFORE: &str = "discarded before, so its effect may have been made by hand";
const APPLIED_AFTER_EDIT: &str = "applied after an edit";
const EDIT_IS_OBSOLETE: &str = "the edited message has no other event that must be applied";

/// One message, and what has happened to its event.
pub(super) struct Remedy<'a> {
    pub(super) system: &'a System,
    pub(super) function: &'a Function,
    /// How commands name the event.
    pub(super) target: &'a str,
    pub(super) entry: &'a Summary,
    pub(super) history: History,
    /// The event's pending call, with the library's advice about it.
    pub(super) call: Option<(&'a PendingCall, Advice)>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct History {
    pub(super) is_applied: bool,
    /// Whether it was applied after this message last failed. An earlier inbox row can belong to another event with the same id.
    pub(super) is_applied_later: bool,
    pub(super) is_finally_discarded: bool,
    /// Whether an earlier copy was discarded without `--final`.
    pub(super) was_discarded: bool,
    /// Whether the message can be an edited one, whose final discard is refused.
    pub(super) was_edited: bool,
    /// Whether it was not redriven since that edit.
    pub(super) awaits_redrive: bool,
    /// Whether any message of the event has other events too. A discard must then name its message.
    pub(super) has_several_events: bool,
}

impl Remedy<'_> {
    pub(super) fn next(&self) -> Vec<Text> {
        let mut next = if self.history.is_finally_discarded {
            self.after_final_discard()
        } else {
            self.for_call().or_else(|| self.after_repair()).unwrap_or_else(|| self.for_reason())
        };

        let discards = [Suggest::Discard, Suggest::FinalDiscard].map(|kind| self.command(kind));
        if self.history.has_several_events && next.iter().filter_map(Text::as_command).any(|one| discards.contains(one))
        {
            next.insert(0, text!("the message has other events too, and {DISCARD_COVERS_ALL}"));
        }
        next
    }

    /// Returns whether another delivery has applied the message's only event, without any repair by a person.
    pub(super) fn is_applied_since(&self) -> bool {
        let History { is_applied_later, was_discarded, was_edited, has_several_events, .. } = self.history;
        is_applied_later && !was_discarded && !was_edited && !has_several_events && self.call.is_none()
    }

    /// Returns the ways to end the message without a redrive, each with its purpose.
    pub(super) fn discards(&self) -> Vec<Conditional> {
        let subject = format!("{} at {}", quoted(self.target), self.system.label(self.function));
        let plain = |condition| Conditional::plain_discard(&subject, condition, |kind| self.command(kind));
        let by_hand = Conditional::final_discard(&subject, BY_HAND, |kind| self.command(kind));
        let discards = match self.call {
            _ if self.history.is_finally_discarded && self.history.was_edited => vec![plain(EDIT_IS_OBSOLETE)],
            _ if !self.allows_final_discard() => Vec::new(),
            Some((_, Advice::Wait)) => Vec::new(),
            // A plain discard ends the call too, after which no replay applies the event.
            Some(_) => vec![by_hand],
            None => vec![by_hand, plain(ONLY_REMOVE)],
        };
        discards.into_iter().map(|discard| discard.covering(self.history.has_several_events)).collect()
    }

    fn allows_final_discard(&self) -> bool {
        let Self { function, entry, history, .. } = self;
        let has_inbox =
            !function.is_publisher() && !function.is_other_language && function.setting(Setting::InboxTable).is_some();
        let is_settled = history.is_applied || history.is_finally_discarded;
        has_inbox && entry.event_key.is_some() && !is_settled && !history.was_edited
    }

    fn after_final_discard(&self) -> Vec<Text> {
        if self.history.was_edited {
            vec![
                "this event has a final discard, but its message was edited, so a redrive could apply it under a \
                 new id"
                    .into(),
                "check whether the message has other events, and if not, discard it without --final:".into(),
                self.command(Suggest::ShowBody).into(),
            ]
        } else {
            vec![
                text!("the final discard of this event has not removed this message, so repeat it; ")
                    + "for work by hand, first save the output of: "
                    + self.command(Suggest::SaveBody),
                Text::caption("then repeat the discard, before any such work") + self.command(Suggest::FinalDiscard),
                "if the message has other data than the discarded event, that is refused; see \
                 docs/operations.md#a-final-discard-is-refused"
                    .into(),
            ]
        }
    }

    /// Returns how to follow the advice about a call, or `None` if the message is repaired like any other.
    fn for_call(&self) -> Option<Vec<Text>> {
        let (call, advice) = self.call?;
        let resolve = |kind| self.command(kind).options(naming(call));
        Some(match advice {
            Advice::Wait => {
                vec![text!("a delivery can be sending the request until {}; look again then", time(call.lease_until))]
            }
            Advice::AskProvider => vec![
                question(call).into(),
                Text::either(
                    "it did, so record that, with the status of its response, and its body in a --file if the handler reads it",
                ) + resolve(Suggest::ResolveExecuted),
                Text::or("it did not, so send the request") + resolve(Suggest::ResolveNotExecuted),
            ],
            Advice::RedriveOrDiscard => {
                let mut next = vec![
                    Text::caption("the call has a response, but its effects are missing; read that response")
                        + self.command(Suggest::ShowBody),
                    Text::either("fix the cause of the error, and send the message back")
                        + self.command(Suggest::Redrive),
                    Text::or(ONLY_NOT_FINAL) + self.replace_response(call),
                ];
                next.extend(
                    (!is_empty_success(call)).then(|| Text::or(ONLY_A_REFUSAL) + resolve(Suggest::ResolveRefused)),
                );
                next.push(text!("to write the effects by hand instead, {}", self.order_by_hand()));
                next
            }
            Advice::Discard if !self.history.has_several_events => {
                self.save_and_discard("this is a copy of an event that was discarded, so remove it too")
            }
            Advice::Discard if !self.history.awaits_redrive => self.edit_and_redrive(
                "this event was discarded, so remove it from its message, and send the other events back:",
            ),
            _ => return None,
        })
    }

    /// Returns the command that replaces the stored response of a call. It keeps the status, by which a handler can decide.
    fn replace_response(&self, call: &PendingCall) -> Command {
        let status = call.response.as_ref().map(Response::status);
        let answer = Options::NONE.with_flag("executed", true).with_each("status", status);
        self.command(Suggest::Resolve).options(naming(call)).options(answer).open_option("file")
    }

    /// Returns what follows from a person's earlier discard or edit.
    fn after_repair(&self) -> Option<Vec<Text>> {
        let remove_copy = |state| {
            let redrive = Text::or("send it back, but only if the event must be applied after all")
                + self.command(Suggest::Redrive);
            [self.save_and_discard(&format!("this event was {state}; remove this copy")), vec![redrive]].concat()
        };
        let remove_event = |state| {
            self.edit_and_redrive(text!(
                "this event was {state}; unless it must be applied after all, remove it from its message, and send \
                 the other events back:"
            ))
        };
        Some(match self.history {
            History { was_discarded: true, has_several_events: false, .. } => remove_copy(DISCARDED_BEFORE),
            History { is_applied: true, was_edited: true, has_several_events: false, .. } => {
                remove_copy(APPLIED_AFTER_EDIT)
            }
            History { awaits_redrive: true, .. } => {
                vec!["send the edited message back:".into(), self.command(Suggest::Redrive).into()]
            }
            History { was_discarded: true, is_applied: false, .. } => remove_event(DISCARDED_BEFORE),
            History { is_applied: true, was_edited: true, .. } => remove_event(APPLIED_AFTER_EDIT),
            _ => return None,
        })
    }

    fn for_reason(&self) -> Vec<Text> {
        let mut redrive = vec![
            "fix the cause of the error, then send the message back:".into(),
            self.command(Suggest::Redrive).into(),
        ];
        if self.entry.has_several_events() {
            redrive.push("a redrive skips the applied events of the message; to give up only this event, first remove it with an edit".into());
        }
        let by_hand = text!("to do the event's work by hand instead, {}", self.order_by_hand());
        let after_edit = Vec::from_iter(self.history.was_edited.then_some(by_hand));
        redrive.extend(after_edit.clone());
        match self.entry.reason {
            Some(Reason::TooOld | Reason::Malformed) if self.entry.has_several_events() => self.edit_and_redrive(
                "the message has other events too, so correct or remove this one, and send the message back:",
            ),
            Some(Reason::TooOld) if self.history.is_applied => {
                self.save_and_discard("this event was applied; remove this copy")
            }
            Some(Reason::TooOld) => vec![
                "the event may have been applied, so compare its body with your data:".into(),
                self.command(Suggest::ShowBody).into(),
                text!("to end it and add what is missing, {}", self.order_by_hand()),
            ],
            Some(Reason::Malformed) => {
                let choice = if self.is_applied_since() {
                    "an event with this id has been applied since; if this is another event, correct it and send it \
                     back, otherwise discard it"
                } else {
                    "if this should be an event, correct it and send it back, otherwise discard it"
                };
                let advice = text!("{choice}; the body can be the only copy, so first save the output of: ")
                    + self.command(Suggest::SaveBody);
                let discard =
                    Text::or("only discard it, after you have saved the body") + self.command(Suggest::Discard);
                [self.edit_and_redrive(advice), vec![discard], after_edit].concat()
            }
            _ if self.is_applied_since() => vec![
                "this event has been applied since; to remove its message, send it back as a duplicate:".into(),
                self.command(Suggest::Redrive).into(),
            ],
            _ if self.entry.received_from.is_fifo() => {
                let order = text!(
                    "with Upsert::next, later events of this entity wait for this one, also after a discard; see {BOOK_A_SEQUENCE}"
                );
                [vec![order], redrive].concat()
            }
            _ => redrive,
        }
    }

    fn order_by_hand(&self) -> &'static str {
        if self.allows_final_discard() {
            "save the body, discard the message with --final, and only then change your data"
        } else {
            "follow docs/operations.md#a-final-discard-is-refused, because this discard cannot be final"
        }
    }

    fn save_and_discard(&self, advice: &str) -> Vec<Text> {
        [vec![text!("{advice}:")], save_and_remove(self.command(Suggest::SaveBody), self.command(Suggest::Discard))]
            .concat()
    }

    fn edit_and_redrive(&self, advice: impl Into<Text>) -> Vec<Text> {
        vec![
            advice.into(),
            Text::step(1, "edit the message") + self.command(Suggest::Edit),
            Text::step(2, "send it back") + self.command(Suggest::Redrive),
        ]
    }

    pub(super) fn command(&self, kind: Suggest) -> Command {
        let names_message = self.history.has_several_events && matches!(kind, Suggest::Discard | Suggest::FinalDiscard);
        let target = if names_message { self.entry.message_id.as_str() } else { self.target };
        kind.of(target, &self.system.scope_of(self.function)).option("consumer", self.function.owner())
    }
}

/// Returns what to ask the provider, in terms of what it has received.
fn question(call: &PendingCall) -> String {
    let call_of =
        format!("ask {} whether it carried out the call of {}", quoted(&call.provider), time(call.started_at));
    match call.sent_key() {
        Some(key) => format!(
            "{call_of} UTC with the idempotency key {}; keys expire, so search by the event's data too, then:",
            quoted(key)
        ),
        None => format!("{call_of} UTC; search by the event's data, such as its order or recipient, then:"),
    }
}
