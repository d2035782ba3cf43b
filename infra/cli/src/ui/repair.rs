//! Runs the commands that change messages in quarantine.

use super::request::{Action, NewBody, Picked, PickedVerb, Repair, Resolution};
use super::views::message::fingerprint;
use crate::commands::operator::{Operator, Writing};
use crate::commands::quarantine::act::{self, Verb};
use crate::commands::quarantine::done::Done;
use crate::commands::quarantine::edit::{self, Edit};
use crate::commands::quarantine::filter::Text;
use crate::commands::quarantine::resolve::{self, Resolve};
use crate::commands::quarantine::selection;
use crate::commands::quarantine::targets::Targets;
use crate::deployment::aws::Aws;
use crate::deployment::cases::Case;
use crate::deployment::system::System;
use crate::failure::Failure;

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
    fn tell(&self, _: &str) {}

    fn confirm(&self, _: &str) -> Result<(), Failure> {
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

pub(super) async fn run(aws: &Aws, system: &System, repair: Repair) -> Result<Done, Failure> {
    match repair {
        Repair::Act(action) => act(aws, system, action).await,
        Repair::Edit(new) => edit(aws, system, new.event.clone(), new.consumer.clone(), Form::Body(&new)).await,
        Repair::Resolve(resolution) => resolve(aws, system, resolution).await,
        Repair::Selection(picked) => repair_picked(aws, system, &picked).await,
    }
}

async fn repair_picked(aws: &Aws, system: &System, picked: &Picked) -> Result<Done, Failure> {
    let rows = picked.rows.keys().filter_map(|row| row.parse().ok()).collect();
    let list = selection::pick(aws, &picked.list, &rows)?;
    let action = |verb| Action { target: list.clone(), consumer: String::new(), verb };
    match picked.verb {
        PickedVerb::Redrive => act(aws, system, action(Verb::Redrive)).await,
        PickedVerb::Discard => act(aws, system, action(Verb::Discard)).await,
        PickedVerb::Edit => {
            let one = async |case: Case| edit(aws, system, case.id, case.owner, Form::Replacement(picked)).await;
            selection::for_each(aws, system, &list, "edit", one).await
        }
        PickedVerb::Executed | PickedVerb::NotExecuted => {
            let (executed, status) = (picked.verb == PickedVerb::Executed, picked.status);
            let one = async |Case { id: event, owner: consumer, .. }: Case| {
                let response = picked.response.clone();
                resolve(aws, system, Resolution { event, consumer, executed, status, response }).await
            };
            selection::for_each(aws, system, &list, "resolve", one).await
        }
    }
}

async fn act(aws: &Aws, system: &System, Action { target, consumer, verb }: Action) -> Result<Done, Failure> {
    if verb == Verb::Discard {
        selection::check_one_reason(&target)?;
        if !consumer.is_empty() {
            selection::check_one_message(aws, system, &target, &consumer).await?;
        }
    }
    let consumer = Some(consumer).filter(|consumer| !consumer.is_empty());
    let targets = Targets {
        targets: vec![target],
        consumer,
        text: Text::default(),
        writing: ASKED,
        rate: RATE,
        ignores_age: false,
    };
    act::act(aws, system, &Form::Confirmed, verb, &targets).await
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
    let Resolution { event, consumer, executed, status, response: body } = resolution;
    let (not_executed, consumer) = (!executed, Some(consumer));
    let options = Resolve {
        event,
        executed,
        not_executed,
        refused: false,
        status,
        body,
        no_redrive: false,
        consumer,
        writing: ASKED,
    };
    resolve::resolve(aws, system, &Form::Confirmed, &options).await
}
