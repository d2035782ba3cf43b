//! Redrives or discards a selection of messages.

use std::cell::RefCell;
use std::collections::BTreeSet;

use oncebox::operations::{Advice, Entry, Quarantine, QuarantineError, Summary};
use oncebox::quarantine::Reason;
use oncebox::telemetry::redacted_message;
use oncebox::time::Deadline;
use serde::Deserialize;

use super::done::{Done, Outcome};
use super::message::{CHANGED, LATER_COPY, NO_HANDLER_RUNS, ONLY_COPY, TIMEOUT, pending_call, redrive, replay_for};
use super::order::group_of;
use super::origin::{check_origin, owners, reroute};
use super::overtaken::OrderCheck;
use super::pace::run_each;
use super::targets::{Selected, Targets, describe, nothing_selected};
use crate::aws::Aws;
use crate::commands::operator::Operator;
use crate::deployment::system::System;
use crate::failure::Failure;
use crate::shell::{Command, Options, Suggest};
use crate::tables::audit;
use crate::tables::quarantined::Case;
use crate::text::text;
use crate::wording::{DISCARD_COVERS_ALL, REFUSED_FINAL_DISCARD, count};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Verb {
    Redrive,
    /// Redrives outbox rows whose destination has left the routes to where such events go now.
    Reroute,
    Discard,
}

/// Redrives or discards messages.
pub(crate) async fn act(
    aws: &Aws,
    system: &System,
    operator: &dyn Operator,
    verb: Verb,
    targets: &Targets,
) -> Result<Done, Failure> {
    let action = verb.name();
    let selected = Selected::find(aws, system, targets, verb == Verb::Discard).await?;
    let groups = selected.groups()?;
    let selected_cases = groups.values().sum();
    let mut done = Done { action, selected: selected_cases, is_dry_run: targets.writing.dry_run, ..Done::default() };
    if selected_cases == 0 {
        return Err(nothing_selected(system, targets));
    }
    selected.missing.iter().for_each(|target| operator.tell(&selected.not_found(target).into()));
    operator.tell(&describe(&groups));
    if verb != Verb::Discard && groups.keys().any(|(_, reason)| reason == Reason::Unknown.as_str()) {
        let advice = text!(
            "a message is not sent while the outcome of its call is unknown; ask the provider, then add --executed or \
             --not-executed to: "
        );
        let consumer = Options::NONE.with_each("consumer", &targets.consumer);
        operator.tell(&(advice + Suggest::Resolve.of("EVENT", &system.scope).options(consumer)));
    }
    if verb == Verb::Discard && selected.cases()?.flatten().any(|case| case.has_several_events) {
        operator.tell(&text!("Warning: a message has several events, and {DISCARD_COVERS_ALL}."));
    }
    if verb == Verb::Discard && !targets.writing.yes {
        operator.tell(&NO_HANDLER_RUNS.into());
        operator.tell(&text!("{LATER_COPY} To apply an event by hand, save its body, and add --final. If that is refused, follow {REFUSED_FINAL_DISCARD}"));
        operator.tell(&text!("{ONLY_COPY} First save the output of:"));
        selected.save_bodies(&system.scope).into_iter().for_each(|save| operator.tell(&save.into()));
    }
    let question = match verb {
        Verb::Redrive => format!("Send {} back to where they came from?", count(selected_cases, "message")),
        Verb::Reroute => format!("Send {} to where such events go now?", count(selected_cases, "message")),
        Verb::Discard => format!("Remove {} for ever, without processing them?", count(selected_cases, "message")),
    };
    if !targets.writing.proceed(operator, &question)? {
        return Ok(done);
    }
    let user = aws.user().await?;
    let cases = selected.in_order(aws, verb != Verb::Discard).await?;
    let (check, stopped) = (OrderCheck::new(aws, system), Stopped::default());
    let route = Options::NONE.with_flag("current-route", verb == Verb::Reroute);
    let command = targets.redrive(&system.scope).options(route);
    let order = Order {
        verb,
        user: &user,
        ignores_age: targets.ignores_age,
        check: (!targets.ignores_order).then_some((&check, &command)),
    };
    run_each(cases, targets.rate, &mut done, |case| carry_out(aws, system, order, case, &stopped)).await?;
    Ok(done)
}

/// Message groups of which a message stays in quarantine, so that later ones must not be sent before it. `None` stands for
/// every group.
type Stopped = RefCell<BTreeSet<Option<String>>>;

/// What is done with each message, and for whom.
#[derive(Clone, Copy)]
struct Order<'a> {
    verb: Verb,
    user: &'a str,
    ignores_age: bool,
    /// The check of the order, and the command as it was typed.
    check: Option<(&'a OrderCheck<'a>, &'a Command)>,
}

async fn carry_out(aws: &Aws, system: &System, order: Order<'_>, case: Case, stopped: &Stopped) -> Outcome {
    let quarantine = Quarantine::new(aws.database.clone(), case.table.as_str());
    let keeps_order = case.is_fifo && order.verb != Verb::Discard;
    let entry = match quarantine.load(&case.key()).await {
        Ok(Some(entry)) => entry,
        Ok(None) => {
            // An edited message has the same partition key and another sort key.
            let key = case.pk.strip_prefix(&format!("{}#", case.owner)).unwrap_or_default();
            return match quarantine.find(&case.owner, key).await {
                Ok(found) if found.is_empty() => Outcome::Skipped,
                found => {
                    if keeps_order {
                        stopped.borrow_mut().insert(None);
                    }
                    Outcome::Failed(found.map_or_else(|error| redacted_message(&error), |_| CHANGED.to_owned()).into())
                }
            };
        }
        Err(error) => {
            if keeps_order && matches!(error, QuarantineError::Read(_)) {
                stopped.borrow_mut().insert(None);
            }
            return Outcome::Failed(redacted_message(&error).into());
        }
    };
    if !keeps_order {
        return carry_out_alone(aws, system, order, &case, &quarantine, entry).await;
    }
    let group = Some(group_of(&entry.message));
    if stopped.borrow().contains(&None) || stopped.borrow().contains(&group) {
        return Outcome::Failed(
            "not sent, because an earlier message of the same message group stays in quarantine".into(),
        );
    }
    let outcome = carry_out_alone(aws, system, order, &case, &quarantine, entry).await;
    if !matches!(outcome, Outcome::Done) {
        stopped.borrow_mut().insert(group);
    }
    outcome
}

/// Carries out the action on one message, without regard to others.
async fn carry_out_alone(
    aws: &Aws,
    system: &System,
    Order { verb, user, ignores_age, check }: Order<'_>,
    case: &Case,
    quarantine: &Quarantine,
    mut entry: Entry,
) -> Outcome {
    if entry.last_failed_at != case.last_failed_at {
        return Outcome::Failed(CHANGED.into());
    }
    let deadline = Deadline::after(aws.database.now(), TIMEOUT);
    let result = async {
        let mut call = pending_call(aws, system, &entry.message).await?;
        // Copies share their call, and the other copy needs its request. A message with several events is no copy, because
        // an edit can have removed this event from it.
        let is_copy = |other: &Summary| other.key != entry.key && !other.has_several_events();
        if verb == Verb::Discard
            && call.is_some()
            && let Some(key) = case.pk.strip_prefix(&format!("{}#", case.owner))
            && quarantine.find(&case.owner, key).await?.iter().any(is_copy)
        {
            call = None;
        }
        let record = async |entry: &Entry| audit::record_repair(aws, &case.table, entry, user, verb.name()).await;
        let advice = call.as_ref().map(|(_, call)| call.advice(entry.message.reason, aws.database.now()));
        match (verb, call) {
            (Verb::Discard, Some((calls, call))) => {
                let record = record(&entry).await?;
                let discarded = record.end(aws, calls.discard(&call, quarantine, &entry, deadline).await).await;
                discarded.map(|()| Outcome::Done).map_err(Failure::of("remove the message"))
            }
            (Verb::Discard, None) => {
                let record = record(&entry).await?;
                record.end(aws, quarantine.remove(&entry, deadline).await).await?;
                Ok(Outcome::Done)
            }
            _ if advice == Some(Advice::AskProvider) => Err(Failure::Failed(text!(
                "the call may have been carried out; ask the provider, and then resolve the message of {}",
                case.owner
            ))),
            (Verb::Redrive | Verb::Reroute, _) => {
                if verb == Verb::Reroute {
                    reroute(&owners(system, &entry)?, &mut entry.message);
                }
                check_origin(system, &entry)?;
                let replay = replay_for(aws, system, &entry, ignores_age)?;
                if let Some((check, command)) = check
                    && let Err(refusal) = check.admit(quarantine, &entry.message, command).await
                {
                    return Ok(Outcome::Refused(refusal));
                }
                redrive(aws, &replay, quarantine, &entry, deadline, Some((&case.table, user))).await
            }
        }
    };
    result.await.unwrap_or_else(|failure: Failure| Outcome::Failed(failure.into()))
}

impl Verb {
    fn name(self) -> &'static str {
        match self {
            Self::Redrive | Self::Reroute => audit::REDRIVE,
            Self::Discard => audit::DISCARD,
        }
    }
}
