//! Corrects the body or the attributes of a message.

use std::path::PathBuf;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use oncebox::event::{Envelope, MessageAttribute};
use oncebox::operations::{CallState, PendingCall, PendingCalls, Quarantine, Summary};
use oncebox::quarantine::QuarantinedMessage;
use oncebox::time::Deadline;

use super::body::{self, read_body};
use super::done::Done;
use super::message::{TIMEOUT, not_in_quarantine, pending_call};
use super::origin::owners;
use super::resolve::naming;
use crate::aws::Aws;
use crate::commands::operator::{Operator, Writing};
use crate::deployment::system::System;
use crate::failure::Failure;
use crate::refusal::Refusal;
use crate::shell::Suggest;
use crate::tables::audit::{self, Given};
use crate::tables::quarantined;
use crate::text::{Text, text};
use crate::wording::count;

#[derive(Debug, Clone, Args)]
pub(crate) struct Edit {
    /// The id of the event or of the message
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) event: String,
    /// A file with the new body, instead of an editor
    #[arg(long, value_name = "PATH")]
    pub(crate) file: Option<PathBuf>,
    /// Sets a message attribute, or removes it if the value is empty. No editor opens
    #[arg(long = "attribute", value_name = "NAME=VALUE", value_parser = attribute)]
    pub(crate) attributes: Vec<(String, String)>,
    /// The consumer, if the event is in quarantine for several
    #[arg(long, value_name = "NAME")]
    pub(crate) consumer: Option<String>,
    #[command(flatten)]
    pub(crate) writing: Writing,
}

fn attribute(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').filter(|(name, _)| !name.is_empty()).ok_or("write it as NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

/// Replaces the body or the attributes of a message.
pub(crate) async fn edit(
    aws: &Aws,
    system: &System,
    operator: &dyn Operator,
    arguments: &Edit,
) -> Result<Done, Failure> {
    let (table, summary) = find_one(aws, system, arguments).await?;
    let quarantine = Quarantine::new(aws.database.clone(), table.as_str());
    let entry = quarantine.load(&summary.key).await?.ok_or_else(|| not_in_quarantine(system, &arguments.event))?;
    // Where it is sent is checked by the redrive.
    owners(system, &entry)?;

    let message = edited(operator, arguments, &entry.message)?;
    body::check(&message)?;

    // Also with the same body, because a decoder can read the id from an attribute.
    let lost_call = lost_call(aws, system, &entry.message, &message.body).await?;
    if let Some((_, call)) = &lost_call {
        let problem = format!("{} may have carried out the call of the event that failed", call.provider);
        let state = call.state(aws.database.now());
        if !summary.has_several_events() || state == CallState::InProgress {
            let remedy = remedy_for_call(system, &arguments.event, &message.owner, call, state);
            return Err(Refusal::new(text!("{problem}, so its id and data cannot be edited; ") + remedy).into());
        }
        operator
            .tell(&text!("{problem}; this edit discards that event, so the new body must not have it under any id"));
    }

    let mut done = Done { action: "edit", selected: 1, is_dry_run: arguments.writing.dry_run, ..Done::default() };
    if let Some((line, column)) = body::json_mistake(&entry.message.body, &message.body) {
        operator.tell(&text!("warning: the new body is not valid JSON at line {line}, column {column}"));
        (done.broken_json, done.json_mistake) = (1, Some((line, column)));
    }
    if !arguments.writing.proceed(operator, question(&entry.message, &message))? {
        return Ok(done);
    }

    let given = Given { new_key: new_key(&entry.message, &message), ..Given::default() };
    let mut record = audit::record_given(aws, &table, &entry, &aws.user().await?, "edit", &given).await?;
    let deadline = Deadline::after(aws.database.now(), TIMEOUT);
    // The call ends first. If the command stops in between, the entry still has the event, and the edit can be repeated.
    if let Some((calls, call)) = lost_call {
        let discarded = calls.discard_call(&call, deadline).await;
        record.note(aws, discarded.as_ref().err()).await;
        discarded.map_err(Failure::of("discard the call of the removed event"))?;
    }
    record.end(aws, quarantine.replace(&entry, &message, deadline).await).await?;
    Ok(Done { done: 1, ..done })
}

/// Returns the table and the summary of the only message that the arguments name.
async fn find_one(aws: &Aws, system: &System, arguments: &Edit) -> Result<(String, Summary), Failure> {
    let found = quarantined::find(aws, system, &arguments.event, arguments.consumer.as_deref()).await?;
    match found.as_slice() {
        [] => Err(not_in_quarantine(system, &arguments.event)),
        [one] => Ok(one.clone()),
        _ => Err(Failure::Usage(text!(
            "the event is in quarantine several times; choose one with --consumer, or by its message id: {}",
            found.iter().map(|(_, one)| &*one.message_id).collect::<Vec<_>>().join(", ")
        ))),
    }
}

/// Returns the message with its new body and attributes, or an error if nothing has changed.
fn edited(
    operator: &dyn Operator,
    arguments: &Edit,
    original: &QuarantinedMessage,
) -> Result<QuarantinedMessage, Failure> {
    let mut message = original.clone();
    message.body = match &arguments.file {
        Some(file) => read_body(file)?,
        None if arguments.attributes.is_empty() => operator.edit(&message.body)?,
        None => message.body,
    };

    if !arguments.attributes.is_empty() && !message.destinations.is_empty() {
        return Err(Failure::Usage("an outbox row takes its message attributes from its body, so edit that".into()));
    }
    for (name, value) in &arguments.attributes {
        match value.as_str() {
            "" => message.attributes.remove(name),
            value => message.attributes.insert(name.clone(), MessageAttribute::string(value)),
        };
    }

    if has_same_body(original, &message) && message.attributes == original.attributes {
        return Err(Failure::Usage("the body is the same as before, so nothing was done".into()));
    }
    Ok(message)
}

/// Returns the key under which the edited event is applied or quarantined, if that is another one than the message has.
fn new_key(original: &QuarantinedMessage, edited: &QuarantinedMessage) -> Option<String> {
    let key = Envelope::from_message_body(&edited.body).ok()?.key();
    (original.event_key.as_ref() != Some(&key)).then_some(key)
}

fn has_same_body(original: &QuarantinedMessage, edited: &QuarantinedMessage) -> bool {
    edited.body.trim_end() == original.body.trim_end()
}

fn question(original: &QuarantinedMessage, edited: &QuarantinedMessage) -> String {
    if has_same_body(original, edited) {
        "Change the attributes of the message in quarantine?".to_owned()
    } else {
        format!("Replace the body in quarantine, {}, with the new one?", count(original.body.len(), "byte"))
    }
}

/// Returns the call of a message, unless `body` is known to be the same event. With another id, the event would call again,
/// and with other data, it could not continue its call.
async fn lost_call(
    aws: &Aws,
    system: &System,
    message: &QuarantinedMessage,
    body: &str,
) -> Result<Option<(PendingCalls, PendingCall)>, Failure> {
    let Some((calls, call)) = pending_call(aws, system, message).await? else { return Ok(None) };
    let edited = calls.find(&QuarantinedMessage::new(&message.owner, message.reason, "", body)).await;
    let is_kept = edited.is_ok_and(|found| found.idempotency_key == call.idempotency_key);
    Ok((!is_kept).then_some((calls, call)))
}

/// Says what to do about a call that prevents the edit of its event.
fn remedy_for_call(system: &System, event: &str, consumer: &str, call: &PendingCall, state: CallState) -> Text {
    if state == CallState::Unconfirmed {
        let resolve = Suggest::ResolveWithoutRedrive.of(event, &system.scope);
        text!("ask it, and if it did not, first type: ") + resolve.option("consumer", consumer).options(naming(call))
    } else {
        text!("see what to do with: ") + Suggest::Trace.of(event, &system.scope)
    }
}
