//! Runs the commands that change messages in quarantine.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use futures::stream::{self, StreamExt};
use jiff::Timestamp;
use maud::Html;
use oncebox::operations::PendingCalls;
use oncebox::quarantine::Reason;

use super::request::{Action, FinalDiscard, NewBody, Picked, PickedVerb, Repair, Replace, Resolution};
use super::views::actions;
use super::views::message::{fingerprint, json_question};
use crate::aws::Aws;
use crate::commands::operator::{Operator, Writing};
use crate::commands::quarantine::act::{self, Verb};
use crate::commands::quarantine::done::Done;
use crate::commands::quarantine::edit::{self, Edit};
use crate::commands::quarantine::filter::TextFilter;
use crate::commands::quarantine::list::Message;
use crate::commands::quarantine::resolve::{self, OpenCall, Resolve, StoredResponse};
use crate::commands::quarantine::show::Detail;
use crate::commands::quarantine::targets::Targets;
use crate::commands::quarantine::{final_discard, selection};
use crate::deployment::system::{CONCURRENT_REQUESTS, Function, Setting, System};
use crate::failure::Failure;
use crate::tables::quarantined::Case;
use crate::text::{Text, text};

/// The page has asked before it sent the form.
pub(super) const ASKED: Writing = Writing { dry_run: false, yes: true };
const DRY_RUN: Writing = Writing { dry_run: true, yes: false };
/// Messages per second.
const RATE: u32 = 50;
/// Stories to which a result links.
const MAX_STORIES: usize = 5;

/// The person in front of the page, whose form has all answers.
pub(super) enum Form<'a> {
    Confirmed,
    Body(&'a NewBody),
    Replacement(&'a Replace),
}

impl Operator for Form<'_> {
    fn tell(&self, _: &Text) {}

    fn confirm(&self, _: &Text) -> Result<(), Failure> {
        Ok(())
    }

    fn edit(&self, text: &str) -> Result<String, Failure> {
        match self {
            Self::Confirmed => Ok(text.to_owned()),
            Self::Body(new) if new.shown_body != fingerprint(text) => {
                Err(Failure::Usage("the body has changed since you opened it; open it again".into()))
            }
            // A browser sends every line break like this.
            Self::Body(new) => Ok(new.body.replace("\r\n", "\n")),
            Self::Replacement(Replace { find, .. }) if find.is_empty() => {
                Err(Failure::Usage("state the text to replace".into()))
            }
            Self::Replacement(Replace { find, .. }) if !text.contains(find) => {
                Err(Failure::Usage("the body does not contain this text, whose case must match too".into()))
            }
            Self::Replacement(Replace { find, replacement, .. }) => Ok(text.replace(find, replacement)),
        }
    }
}

/// What a repair answers.
pub(super) enum Reply {
    /// What it has done, and the events of its first messages.
    Done(Box<Done>, Vec<String>),
    /// A question, or why there is none.
    Unchanged(Html),
}

pub(super) async fn run(aws: &Aws, system: &System, repair: Repair) -> Result<Reply, Failure> {
    let (events, done) = match repair {
        Repair::Act(Action { target, consumer, shown, verb }) => {
            let list = list_of(aws, system, target, &consumer, shown).await?;
            (selection::first_ids(&list, MAX_STORIES), act(aws, system, &list, verb).await)
        }
        Repair::Edit(new) => {
            selection::find_shown(aws, system, &new.event, &new.consumer, new.shown).await?;
            let replace =
                |writing| edit(aws, system, new.event.clone(), new.consumer.clone(), Form::Body(&new), writing);
            if !new.confirmed
                && let Some(mistake) = replace(DRY_RUN).await?.json_mistake
            {
                return Ok(Reply::Unchanged(json_question(&new, mistake, &system.scope)));
            }
            (vec![new.event.clone()], replace(ASKED).await)
        }
        Repair::Resolve(resolution) => {
            selection::find_shown(aws, system, &resolution.event, &resolution.consumer, resolution.shown).await?;
            (vec![resolution.event.clone()], resolve(aws, system, resolution).await)
        }
        Repair::Selection(picked) => return repair_picked(aws, system, &picked).await,
        Repair::Replace(replace) => {
            selection::check_is_kept(&replace.list)?;
            if !replace.confirmed {
                return ask_to_replace(aws, system, replace).await;
            }
            let one =
                async |case: Case| edit(aws, system, case.id, case.owner, Form::Replacement(&replace), ASKED).await;
            (
                selection::first_ids(&replace.list, MAX_STORIES),
                selection::for_each(aws, system, &replace.list, "edit", one).await,
            )
        }
        Repair::FinalDiscard(FinalDiscard { target, consumer, shown, confirmed }) => {
            let list = list_of(aws, system, target, &consumer, shown).await?;
            return discard_finally(aws, system, &list, confirmed).await;
        }
    };
    Ok(Reply::Done(Box::new(done?), events))
}

/// Returns a message's call, if an operator can resolve it.
pub(super) async fn open_call(aws: &Aws, system: &System, message: &Detail) -> Result<Option<OpenCall>, Failure> {
    let calls = |consumer: &Function| {
        consumer.owner() == message.consumer && consumer.setting(Setting::PendingCallsTable).is_some()
    };
    let reason = Reason::ALL.iter().find(|reason| reason.as_str() == message.reason);
    let Some(&reason) = reason.filter(|_| system.consumers().any(calls)) else { return Ok(None) };
    // A resolution without a redrive leaves the reason, and gives the call a response or removes it.
    match resolve::preview(aws, system, &message.id, Some(&message.consumer)).await {
        Ok(call) => Ok(OpenCall::of(&call, reason, &message.aggregate_id, aws.database.now())),
        Err(Failure::Usage(_)) => Ok(None),
        Err(unread) => Err(unread),
    }
}

/// Returns whom to ask about each unknown call of a list, by the fingerprint of its message.
pub(super) async fn providers(aws: &Aws, system: &System, messages: &[Message]) -> BTreeMap<u64, String> {
    let read = async |message: &Message| {
        let consumer = system.consumers().find(|consumer| consumer.owner() == message.consumer)?;
        let calls = PendingCalls::new(aws.database.clone(), consumer.setting(Setting::PendingCallsTable)?);
        // The page of the message names the error.
        let call = calls.find_by_key(&message.consumer, message.event_key.as_ref()?).await.ok()?;
        call.response.is_none().then_some((message.fingerprint, call.provider))
    };
    let unknown = messages.iter().filter(|message| message.reason == Reason::Unknown.as_str());
    let found: Vec<_> = stream::iter(unknown).map(read).buffered(CONCURRENT_REQUESTS).collect().await;
    found.into_iter().flatten().collect()
}

/// Returns the saved list of what a page has shown. A command leaves a message of a list alone if it has changed.
async fn list_of(
    aws: &Aws,
    system: &System,
    target: String,
    consumer: &str,
    shown: Option<u64>,
) -> Result<String, Failure> {
    match shown {
        Some(shown) => selection::save(aws, &[selection::find_shown(aws, system, &target, consumer, shown).await?]),
        None => selection::check_is_kept(&target).map(|()| target),
    }
}

async fn repair_picked(aws: &Aws, system: &System, picked: &Picked) -> Result<Reply, Failure> {
    let fingerprints = picked.rows.keys().filter_map(|row| row.parse().ok()).collect();
    let list = selection::pick(aws, &picked.list, &fingerprints)?;
    let events = selection::first_ids(&list, MAX_STORIES);
    let done = match picked.verb {
        PickedVerb::Redrive => act(aws, system, &list, Verb::Redrive).await,
        PickedVerb::Discard => act(aws, system, &list, Verb::Discard).await,
        PickedVerb::FinalDiscard => return discard_finally(aws, system, &list, false).await,
        PickedVerb::Edit => {
            let (find, replacement) = (picked.find.clone(), picked.replacement.clone());
            let replace = Replace { list, find, replacement, confirmed: false };
            return ask_to_replace(aws, system, replace).await;
        }
        PickedVerb::Executed | PickedVerb::NotExecuted => {
            // A list shows no call, so it can make only the first resolution of an event.
            let executed = picked.verb == PickedVerb::Executed;
            status_if(executed, &picked.status)?;
            let one = async |case: Case| {
                let (shown, response) = (case.fingerprint(), picked.response.clone());
                let Case { id: event, owner: consumer, .. } = case;
                let (status, call, replaced) = (picked.status.clone(), None, None);
                resolve(aws, system, Resolution { event, consumer, shown, executed, status, response, call, replaced })
                    .await
            };
            selection::for_each(aws, system, &list, "resolve", one).await
        }
    };
    Ok(Reply::Done(Box::new(done?), events))
}

/// Asks on a page of its own, because only a dry run knows which bodies change.
async fn ask_to_replace(aws: &Aws, system: &System, replace: Replace) -> Result<Reply, Failure> {
    let changed = RefCell::new(BTreeSet::new());
    let one = async |case: Case| {
        let fingerprint = case.fingerprint();
        let done = edit(aws, system, case.id, case.owner, Form::Replacement(&replace), DRY_RUN).await?;
        changed.borrow_mut().insert(fingerprint);
        Ok(done)
    };
    let plan = selection::for_each(aws, system, &replace.list, "edit", one).await?;
    if plan.is_interrupted {
        return Ok(Reply::Unchanged(actions::count_interrupted()));
    }
    if plan.done == 0 {
        return Ok(Reply::Unchanged(actions::nothing_to_replace(&plan, &replace)));
    }

    let replace = Replace { list: selection::pick(aws, &replace.list, &changed.take())?, ..replace };
    let ids = selection::first_ids(&replace.list, plan.done);
    Ok(Reply::Unchanged(actions::replace_question(&plan, &replace, &ids, &system.scope)))
}

async fn act(aws: &Aws, system: &System, list: &str, verb: Verb) -> Result<Done, Failure> {
    if verb == Verb::Discard {
        selection::check_one_reason(list)?;
    }
    act::act(aws, system, &Form::Confirmed, verb, &targets(list)).await
}

/// Asks on a page of its own, because only the consumer knows the warnings that belong before the question.
async fn discard_finally(aws: &Aws, system: &System, list: &str, confirmed: bool) -> Result<Reply, Failure> {
    selection::check_one_reason(list)?;

    let (targets, events) = (targets(list), selection::first_ids(list, MAX_STORIES));
    if confirmed {
        return Ok(Reply::Done(Box::new(final_discard::run(aws, system, &Form::Confirmed, &targets).await?), events));
    }
    let plan = final_discard::plan(aws, system, &Form::Confirmed, &targets).await?;
    if plan.open.is_empty() {
        return Ok(Reply::Unchanged(actions::nothing_to_discard(&plan, &events)));
    }
    // The answer covers only these messages, even if the consumer accepts a refused one by then.
    Ok(Reply::Unchanged(actions::final_question(&plan, &selection::save(aws, &plan.open)?, &system.scope)))
}

fn targets(list: &str) -> Targets {
    Targets {
        targets: vec![list.to_owned()],
        consumer: None,
        text: TextFilter::default(),
        writing: ASKED,
        rate: RATE,
        ignores_age: false,
        ignores_order: false,
    }
}

async fn edit(
    aws: &Aws,
    system: &System,
    event: String,
    consumer: String,
    form: Form<'_>,
    writing: Writing,
) -> Result<Done, Failure> {
    edit::edit(
        aws,
        system,
        &form,
        &Edit { event, file: None, attributes: Vec::new(), consumer: Some(consumer), writing },
    )
    .await
}

fn status_if(is_executed: bool, typed: &str) -> Result<Option<u16>, Failure> {
    let status = is_executed.then(|| typed.parse()).transpose();
    status.map_err(|_| Failure::Usage("state the status of the response".into()))
}

async fn resolve(aws: &Aws, system: &System, resolution: Resolution) -> Result<Done, Failure> {
    let Resolution { event, consumer, executed, status, response: body, call, replaced, .. } = resolution;
    // A resolution without a redrive leaves the message as it was.
    let stored = resolve::preview(aws, system, &event, Some(&consumer)).await?.response;
    if stored.map(|response| StoredResponse::of(&response).fingerprint) != replaced {
        let problem =
            if replaced.is_some() { "the stored response has changed" } else { "the call already has a response" };
        return Err(Failure::Usage(text!("{problem}; look at the message again")));
    }
    let (refused, consumer) = (!executed && replaced.is_some(), Some(consumer));
    let options = Resolve {
        event,
        call: call.and_then(|millis| Timestamp::from_millisecond(millis).ok()),
        executed,
        not_executed: !executed && !refused,
        refused,
        status: status_if(executed, &status)?,
        body,
        file: None,
        header: Vec::new(),
        no_redrive: false,
        consumer,
        writing: ASKED,
    };
    resolve::resolve(aws, system, &Form::Confirmed, &options).await
}
