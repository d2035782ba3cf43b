//! Runs the commands that change messages in quarantine.

use std::cell::RefCell;

use maud::Markup;

use super::request::{Action, FinalDiscard, NewBody, Picked, PickedVerb, Repair, Resolution};
use super::views::actions;
use super::views::message::fingerprint;
use crate::aws::Aws;
use crate::commands::operator::{Operator, Writing};
use crate::commands::quarantine::act::{self, Verb};
use crate::commands::quarantine::done::Done;
use crate::commands::quarantine::edit::{self, Edit};
use crate::commands::quarantine::filter::TextFilter;
use crate::commands::quarantine::resolve::{self, Resolve};
use crate::commands::quarantine::targets::Targets;
use crate::commands::quarantine::{final_discard, selection};
use crate::deployment::system::System;
use crate::failure::Failure;
use crate::tables::quarantined::Case;
use crate::text::Text;

/// The page has asked before it sent the form.
pub(super) const ASKED: Writing = Writing { dry_run: false, yes: true };
/// Messages per second.
const RATE: u32 = 50;

/// The person in front of the page, whose form has all answers.
pub(super) enum Form<'a> {
    Confirmed,
    Body(&'a NewBody),
    Replacement(&'a Picked),
}

impl Operator for Form<'_> {
    fn tell(&self, _: &Text) {}

    fn confirm(&self, _: &Text) -> Result<(), Failure> {
        Ok(())
    }

    fn edit(&self, text: &str) -> Result<String, Failure> {
        match self {
            Self::Confirmed => Ok(text.to_owned()),
            Self::Body(new) if new.shown != fingerprint(text) => {
                Err(Failure::Usage("the body has changed since you opened it; open it again".into()))
            }
            // A browser sends every line break like this.
            Self::Body(new) => Ok(new.body.replace("\r\n", "\n")),
            Self::Replacement(picked) if picked.find.is_empty() => {
                Err(Failure::Usage("state the text to replace".into()))
            }
            Self::Replacement(picked) => Ok(text.replace(&picked.find, &picked.replacement)),
        }
    }
}

pub(super) async fn run(aws: &Aws, system: &System, repair: Repair) -> Result<Markup, Failure> {
    let done = match repair {
        Repair::Act(action) => act(aws, system, action).await,
        Repair::Edit(new) => edit(aws, system, new.event.clone(), new.consumer.clone(), Form::Body(&new)).await,
        Repair::Resolve(resolution) => {
            // Only now is the call known, because a colleague can have resolved the one that the page has shown.
            let call = resolve::preview(aws, system, &resolution.event, Some(&resolution.consumer)).await?;
            if let Some(warning) = call.warning.filter(|_| resolution.warned_of != Some(call.started_at)) {
                return Ok(actions::resolve_again(&resolution, call.started_at, &warning));
            }
            resolve(aws, system, resolution).await
        }
        Repair::Selection(picked) => return repair_picked(aws, system, &picked).await,
        Repair::FinalDiscard(form) => return discard_finally(aws, system, form).await,
    };
    Ok(actions::done(&done?))
}

async fn repair_picked(aws: &Aws, system: &System, picked: &Picked) -> Result<Markup, Failure> {
    let fingerprints = picked.rows.keys().filter_map(|row| row.parse().ok()).collect();
    let list = selection::pick(aws, &picked.list, &fingerprints)?;
    let action = |verb| Action { target: list.clone(), consumer: String::new(), verb };
    let done = match picked.verb {
        PickedVerb::Redrive => act(aws, system, action(Verb::Redrive)).await,
        PickedVerb::Discard => act(aws, system, action(Verb::Discard)).await,
        PickedVerb::FinalDiscard => {
            let form = FinalDiscard { target: list, consumer: String::new(), confirmed: false };
            return discard_finally(aws, system, form).await;
        }
        PickedVerb::Edit => {
            let one = async |case: Case| edit(aws, system, case.id, case.owner, Form::Replacement(picked)).await;
            selection::for_each(aws, system, &list, "edit", one).await
        }
        PickedVerb::Executed | PickedVerb::NotExecuted => {
            let warnings = warnings_of_calls(aws, system, &list).await?;
            // Each warning has the time of its call.
            let shown = fingerprint(&String::from_iter(warnings.iter().map(|(event, text)| format!("{event} {text}"))));
            if !warnings.is_empty() && picked.warned_of != Some(shown) {
                return Ok(actions::resolve_picked_again(picked, &warnings, shown));
            }
            let (executed, status) = (picked.verb == PickedVerb::Executed, picked.status);
            let one = async |Case { id: event, owner: consumer, .. }: Case| {
                let response = picked.response.clone();
                resolve(aws, system, Resolution { event, consumer, executed, status, response, warned_of: None }).await
            };
            selection::for_each(aws, system, &list, "resolve", one).await
        }
    };
    Ok(actions::done(&done?))
}

/// Returns each event of a list whose call has a warning, or could not be read.
async fn warnings_of_calls(aws: &Aws, system: &System, list: &str) -> Result<Vec<(String, Text)>, Failure> {
    let warnings = RefCell::new(Vec::new());
    let one = async |case: Case| {
        let warning = match resolve::preview(aws, system, &case.id, Some(&case.owner)).await {
            Ok(call) => call.warning,
            // The resolution itself reports a message without a call.
            Err(Failure::Usage(_)) => None,
            Err(unread) => Some(unread.into()),
        };
        warnings.borrow_mut().extend(warning.map(|warning| (case.id, warning)));
        Ok(Done::default())
    };
    selection::for_each(aws, system, list, "resolve", one).await?;
    Ok(warnings.into_inner())
}

async fn act(aws: &Aws, system: &System, Action { target, consumer, verb }: Action) -> Result<Done, Failure> {
    if verb == Verb::Discard {
        check_discard(aws, system, &target, &consumer).await?;
    }
    act::act(aws, system, &Form::Confirmed, verb, &targets(&target, &consumer, ASKED)).await
}

/// Asks on a page of its own, because only the consumer knows the warnings that belong before the question.
async fn discard_finally(aws: &Aws, system: &System, form: FinalDiscard) -> Result<Markup, Failure> {
    let FinalDiscard { target, consumer, confirmed } = form;
    check_discard(aws, system, &target, &consumer).await?;

    let targets = targets(&target, &consumer, ASKED);
    if confirmed {
        return Ok(actions::done(&final_discard::run(aws, system, &Form::Confirmed, &targets).await?));
    }
    let plan = final_discard::plan(aws, system, &Form::Confirmed, &targets).await?;
    if plan.open.is_empty() {
        return Ok(actions::nothing_to_discard(&plan));
    }
    // The answer covers only these messages, even if the consumer accepts a refused one by then.
    Ok(actions::final_question(&plan, &selection::save(aws, &plan.open)?, &system.scope))
}

async fn check_discard(aws: &Aws, system: &System, target: &str, consumer: &str) -> Result<(), Failure> {
    selection::check_one_reason(target)?;
    if consumer.is_empty() { Ok(()) } else { selection::check_one_message(aws, system, target, consumer).await }
}

fn targets(target: &str, consumer: &str, writing: Writing) -> Targets {
    let consumer = (!consumer.is_empty()).then(|| consumer.to_owned());
    Targets {
        targets: vec![target.to_owned()],
        consumer,
        text: TextFilter::default(),
        writing,
        rate: RATE,
        ignores_age: false,
    }
}

async fn edit(aws: &Aws, system: &System, event: String, consumer: String, form: Form<'_>) -> Result<Done, Failure> {
    edit::edit(
        aws,
        system,
        &form,
        &Edit { event, file: None, attributes: Vec::new(), consumer: Some(consumer), writing: ASKED },
    )
    .await
}

async fn resolve(aws: &Aws, system: &System, resolution: Resolution) -> Result<Done, Failure> {
    let Resolution { event, consumer, executed, status, response: body, .. } = resolution;
    let (not_executed, consumer) = (!executed, Some(consumer));
    let options = Resolve {
        event,
        executed,
        not_executed,
        refused: false,
        status,
        body,
        file: None,
        header: Vec::new(),
        no_redrive: false,
        consumer,
        writing: ASKED,
    };
    resolve::resolve(aws, system, &Form::Confirmed, &options).await
}
