//! What a function has stored about an event: inbox row, pending call, quarantine, and what people did.

use std::collections::BTreeSet;

use oncebox::operations::{CallState, PendingCall, PendingCallError, PendingCalls, Quarantine, Summary};
use oncebox::quarantine::Reason;

use super::remedy::{History, Remedy};
use super::story::{Step, What};
use crate::aws::Aws;
use crate::commands::quarantine::overtaken::OrderCheck;
use crate::commands::quarantine::resolve::OpenCall;
use crate::deployment::system::{Function, Setting, System};
use crate::failure::Failure;
use crate::judge::is_in_restore_span;
use crate::shell::{Command, Suggest, quoted};
use crate::tables::audit::{self, Action};
use crate::tables::existing_keys::{self, Partitions};
use crate::tables::{inbox, quarantined};
use crate::text::{Text, text};
use crate::wording::{CANCELLED, EDITED, NOT_CONFIRMED};

#[derive(Debug, Default)]
pub(super) struct Stored {
    pub(super) steps: Vec<Step>,
    /// The key under which something was found.
    pub(super) key: Option<String>,
    pub(super) event_type: String,
    pub(super) aggregate_id: String,
}

/// Reads the tables of one function.
pub(super) struct Tables<'a> {
    pub(super) aws: &'a Aws,
    pub(super) system: &'a System,
    pub(super) function: &'a Function,
    pub(super) partitions: &'a Partitions,
    pub(super) order: &'a OrderCheck<'a>,
    /// How commands name the event.
    pub(super) target: &'a str,
}

impl Tables<'_> {
    /// Reads what is stored under the possible keys of the event.
    pub(super) async fn read(self, keys: &[String]) -> Stored {
        let Self { aws, function, partitions, .. } = self;
        let (applied, called) = futures::join!(
            existing_keys::in_inbox(aws, function, keys),
            existing_keys::in_pending_calls(aws, function, keys)
        );
        let (mut stored, mut is_read) = (Stored::default(), true);
        for key in keys {
            let earlier = std::mem::take(&mut stored.steps);
            if applied.contains(&key) {
                is_read &= aws.gaps.note(self.inbox(key, &mut stored).await).is_some();
            }
            let (mut messages, mut call) = (Some(Vec::new()), Some(None));
            if partitions.may_have(function.owner(), key) {
                messages = aws.gaps.note(self.quarantine(key, &mut stored).await);
            }
            if called.contains(&key) {
                call = aws.gaps.note(self.pending_call(key, &mut stored).await);
            }
            is_read &= messages.is_some() && call.is_some();
            self.advise(&messages.unwrap_or_default(), call.flatten().as_ref(), &mut stored.steps).await;

            // Every source leads to a row of stored format 1.
            stored.steps.retain(|step| !earlier.contains(step));
            if !stored.steps.is_empty() {
                stored.key = Some(key.clone());
            }
            stored.steps.splice(..0, earlier);
        }
        if !is_read && !stored.steps.iter().any(|step| step.what.is_final()) {
            stored.steps.push(Step::new(
                None,
                self.function.owner(),
                What::Unread,
                "one of its tables could not be read",
            ));
        }
        stored
    }

    /// Reads what happened to a message that is no event, which only the quarantine can have.
    pub(super) async fn read_message(self) -> Vec<Step> {
        let mut steps = Vec::new();
        for key in self.function.queues().map(|queue| format!("{}#{}", queue.source, self.target)) {
            if self.partitions.may_have(self.function.owner(), &key) {
                let mut stored = Stored::default();
                let messages = self.aws.gaps.note(self.quarantine(&key, &mut stored).await);
                self.advise(&messages.unwrap_or_default(), None, &mut stored.steps).await;
                steps.extend(stored.steps);
            }
        }
        steps
    }

    async fn inbox(&self, key: &str, stored: &mut Stored) -> Result<(), Failure> {
        if let Some(applied) = inbox::applied(self.aws, self.function, key).await? {
            let (what, detail) = if applied.is_discarded {
                (What::Discarded, "finally, so every copy is a duplicate".into())
            } else if applied.is_cancelled {
                (What::Cancelled, CANCELLED.into())
            } else if is_in_restore_span(self.function, applied.applied_at) {
                let restore = Suggest::RestoreDryRun.within(&self.system.scope).in_backticks();
                (What::Applied, text!("near the backup or after it; ") + restore + " shows whether it is still lost")
            } else if applied.is_redone {
                (What::Applied, "redone after a restore".into())
            } else {
                (What::Applied, Text::default())
            };
            stored.steps.push(Step::new(Some(applied.applied_at), self.function.owner(), what, detail));
            stored.event_type = applied.event_type;
        }
        Ok(())
    }

    /// Adds the event's messages and what people did, and returns these messages in the order of their steps.
    async fn quarantine(&self, key: &str, stored: &mut Stored) -> Result<Vec<(Summary, History)>, Failure> {
        let Some(table) = self.function.setting(Setting::QuarantineTable) else { return Ok(Vec::new()) };
        let who = self.function.owner();
        let entries = Quarantine::new(self.aws.database.clone(), table).find(who, key).await;
        let entries = entries.map_err(Failure::of(format!("read the quarantine {table}")))?;
        let actions = audit::find(self.aws, table, &format!("{who}#{key}")).await?;

        let is_final = stored.steps.iter().any(|step| step.what == What::Discarded);
        for entry in &entries {
            stored.event_type.clone_from(&entry.event_type);
            stored.aggregate_id.clone_from(&entry.aggregate_id);
            stored.steps.push(quarantined(entry));
        }
        let mut failures: BTreeSet<i64> = entries.iter().map(|entry| entry.last_failed_at).collect();
        for Action { at, user, name, cause, is_unconfirmed, given } in &actions {
            if let Some(cause) = cause
                && failures.insert(cause.failed_at)
                && !audit::is_edit(&actions, cause.failed_at, &cause.error)
            {
                stored.steps.push(Step::new(Some(cause.failed_at), who, What::FailedEarlier, &cause.error));
            }
            // The record is written first, so the action itself can have failed.
            let what = match name.as_str() {
                "discard" if is_final => What::Action("discard requested"),
                "discard" if entries.is_empty() => What::Discarded,
                "discard" if entries.iter().all(|entry| entry.first_failed_at > *at) => What::DISCARDED_BEFORE,
                "discard" => What::Action("discard requested"),
                "edit" => What::EDIT,
                "read" => What::Action("body read"),
                name if name.starts_with("resolve") && *is_unconfirmed => What::Action("resolution requested"),
                "resolve as executed" => What::Action("resolved as executed"),
                "resolve as refused" => What::Action("resolved as refused"),
                "resolve as not executed" => What::Action("resolved as not executed"),
                _ => What::REDRIVE,
            };
            let detail = format!("{}by {user}{}", given.text(), if *is_unconfirmed { NOT_CONFIRMED } else { "" });
            stored.steps.push(Step { new_key: given.new_key.clone(), ..Step::new(Some(*at), who, what, detail) });
        }

        let has = |what| stored.steps.iter().any(|step| step.what == what);
        let applied_at = stored.steps.iter().find(|step| step.what == What::Applied).and_then(|step| step.at);
        let history = |entry: &Summary| History {
            is_applied: has(What::Applied),
            is_applied_later: applied_at.is_some_and(|at| at > entry.last_failed_at),
            is_finally_discarded: is_final,
            was_discarded: has(What::DISCARDED_BEFORE),
            was_edited: audit::was_edited(&actions, entry.first_failed_at),
            awaits_redrive: audit::is_edit(&actions, entry.last_failed_at, &error_of(entry)),
            has_several_events: entries.iter().any(Summary::has_several_events),
        };
        Ok(entries.iter().map(|entry| (entry.clone(), history(entry))).collect())
    }

    async fn pending_call(&self, key: &str, stored: &mut Stored) -> Result<Option<PendingCall>, Failure> {
        let Some(table) = self.function.setting(Setting::PendingCallsTable) else { return Ok(None) };
        let who = self.function.owner();
        let call = match PendingCalls::new(self.aws.database.clone(), table).find_by_key(who, key).await {
            Err(PendingCallError::NotFound) => return Ok(None),
            call => call.map_err(Failure::of(format!("read the pending calls in {table}")))?,
        };

        let now = self.aws.database.now();
        let mut detail = match (&call.response, &call.last_error) {
            _ if call.state(now) == CallState::Discarded => format!("{}: erased by a discard", call.provider),
            (Some(response), _) => format!("{} responded with status {}", call.provider, response.status()),
            (None, Some(error)) => format!("{}: {error}", call.provider),
            (None, None) => format!("{}: the response is unknown", call.provider),
        };
        // Also after a discard, when only the provider still knows the call.
        detail.extend(call.sent_key().map(|key| format!("; sent with the idempotency key {}", quoted(key))));
        stored.steps.push(Step::new(Some(call.started_at), who, What::Call, detail));
        Ok(Some(call))
    }

    /// Gives the step of each message its remedy.
    async fn advise(&self, messages: &[(Summary, History)], call: Option<&PendingCall>, steps: &mut [Step]) {
        let Self { aws, system, function, target, .. } = *self;
        for (step, (entry, history)) in steps.iter_mut().filter(|step| step.what == What::Quarantined).zip(messages) {
            let open_call = call.filter(|_| !history.is_finally_discarded);
            let call =
                open_call.zip(entry.reason).map(|(call, reason)| (call, call.advice(reason, aws.database.now())));
            let remedy = Remedy { system, function, target, entry, history: *history, call };

            (step.next, step.discards) = (remedy.next(), remedy.discards());
            self.hold_back(entry, &remedy.command(Suggest::Redrive), step).await;
            step.is_applied_since = remedy.is_applied_since();
            step.open_call = open_call
                .zip(entry.reason)
                .and_then(|(call, reason)| OpenCall::of(call, reason, &entry.aggregate_id, aws.database.now()));
            let table = function.setting(Setting::QuarantineTable);
            step.fingerprint = table.map(|table| quarantined::fingerprint(table, &entry.key, entry.last_failed_at));
            if history.awaits_redrive {
                step.detail = text!("{}: {EDITED}", step.reason_name());
            }
        }
    }

    /// Moves a redrive from the advice to "Only if", if that command would hold the message back.
    async fn hold_back(&self, entry: &Summary, redrive: &Command, step: &mut Step) {
        let Some(table) = self.function.setting(Setting::QuarantineTable) else { return };
        let is_redrive = |line: &Text| line.as_command() == Some(redrive);
        if !quarantined::Case::new(self.system, table, entry).is_fifo || !step.next.iter().any(is_redrive) {
            return;
        }
        let quarantine = Quarantine::new(self.aws.database.clone(), table);
        let Some(entry) = self.aws.gaps.note(quarantine.load(&entry.key).await.map_err(Failure::from)).flatten() else {
            return;
        };
        let Some(refusal) = self.order.forecast(&quarantine, &entry.message, redrive).await else { return };

        for line in step.next.iter_mut().filter(|line| is_redrive(line)) {
            *line =
                line.instead_of_command(text!("see \"Only if\" for the redrive, which is otherwise ") + &refusal.cause);
        }
        step.conditional = refusal.lifted_by.into_iter().next();
    }
}

fn error_of(entry: &Summary) -> String {
    format!("{}: {}", entry.reason.map(Reason::as_str).unwrap_or_default(), entry.detail)
}

pub(super) fn quarantined(entry: &Summary) -> Step {
    let detail = error_of(entry);
    Step { reason: entry.reason, ..Step::new(Some(entry.last_failed_at), &entry.owner, What::Quarantined, detail) }
}
