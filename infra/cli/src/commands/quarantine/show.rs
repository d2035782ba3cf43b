//! Shows the messages of an event or of a saved list.

use futures::stream::{self, TryStreamExt};
use oncebox::event::{Envelope, MessageAttributes};
use oncebox::operations::{Entry, Quarantine, Timers};
use serde::Serialize;

use super::message::{not_in_quarantine, pending_call};
use super::saved_list;
use crate::aws::Aws;
use crate::commands::report::Report;
use crate::deployment::system::{CONCURRENT_REQUESTS, Setting, System};
use crate::failure::Failure;
use crate::shell::{Options, Suggest};
use crate::tables::audit;
use crate::tables::audit::Action;
use crate::tables::quarantined;
use crate::tables::quarantined::Case;
use crate::text::text;
use crate::wording::count;

/// Messages in quarantine with everything that is known about them.
#[derive(Debug, Serialize)]
pub(crate) struct Details {
    pub(crate) messages: Vec<Detail>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Detail {
    pub(crate) id: String,
    pub(crate) consumer: String,
    pub(crate) reason: String,
    pub(crate) detail: String,
    pub(crate) event_type: String,
    pub(crate) aggregate_id: String,
    pub(crate) received_from: String,
    pub(crate) destinations: Vec<String>,
    pub(crate) message_id: String,
    pub(crate) receive_count: u32,
    pub(crate) first_failed_at: i64,
    pub(crate) last_failed_at: i64,
    /// Whether it was edited and not redriven since. The error is then from before the edit, and the last time is the edit's.
    pub(crate) is_edited: bool,
    /// Whether the event's timer was cancelled or moved, so that a redrive drops the event.
    pub(crate) is_cancelled: bool,
    pub(crate) bytes: usize,
    /// What people did with the message.
    pub(crate) history: Vec<Action>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) body: Option<String>,
    /// Shown only with the body, because they can hold payload too.
    #[serde(skip_serializing_if = "MessageAttributes::is_empty")]
    pub(crate) message_attributes: MessageAttributes,
    /// Shown only with the body, because it can name a customer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) message_group: Option<String>,
    /// The stored response to the event's call. Shown only with the body, because it can have personal data too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) response: Option<Response>,
    #[serde(skip)]
    pub(crate) fingerprint: u64,
}

#[derive(Debug, Serialize)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(String, String)>,
    /// Bytes that are not UTF-8 are replaced.
    pub(crate) body: String,
}

/// Shows the messages, with their bodies and stored responses only on request, which is recorded.
pub(crate) async fn show(
    aws: &Aws,
    system: &System,
    target: &str,
    consumer: Option<&str>,
    with_body: bool,
) -> Result<Details, Failure> {
    let cases = find(aws, system, target, consumer).await?;
    let reader = if with_body { Some(aws.user().await?) } else { None };
    let details = stream::iter(cases.iter().map(Ok)).map_ok(|case| detail(aws, system, case, reader.as_deref()));
    let details: Vec<Option<Detail>> = details.try_buffered(CONCURRENT_REQUESTS).try_collect().await?;
    let messages = Vec::from_iter(details.into_iter().flatten());

    if messages.len() < cases.len() {
        let gone =
            text!("not shown: {}, removed or edited meanwhile; see: ", count(cases.len() - messages.len(), "message"))
                + Suggest::ListQuarantine.within(&system.scope).options(Options::NONE.with_each("consumer", consumer));
        if messages.is_empty() {
            return Err(Failure::Usage(gone));
        }
        aws.gaps.add(gone);
    }
    Ok(Details { messages })
}

/// Returns at least one message.
async fn find(aws: &Aws, system: &System, target: &str, consumer: Option<&str>) -> Result<Vec<Case>, Failure> {
    if !saved_list::is_list(target) {
        let found = quarantined::find(aws, system, target, consumer).await?;
        let found = Vec::from_iter(found.iter().map(|(table, summary)| Case::new(system, table, summary)));
        return if !found.is_empty() {
            Ok(found)
        } else if saved_list::is_name(target) {
            Err(saved_list::expired(target))
        } else {
            Err(not_in_quarantine(system, target))
        };
    }

    let mut listed: Vec<Case> = saved_list::read_list(target)?.collect::<Result<_, _>>()?;
    listed.retain(|case| consumer.is_none_or(|consumer| consumer == case.owner));
    // Reading a body writes a record, which must not go to another stage's table.
    let tables = system.values(Setting::QuarantineTable);
    match listed.iter().find(|case| !tables.contains(&*case.table)) {
        Some(Case { table, .. }) => Err(Failure::Usage(text!(
            "{target} has messages in {table}, which no selected function uses; select their stage with --system"
        ))),
        None if listed.is_empty() => Err(Failure::Usage(text!("{target} has no such message; check --consumer"))),
        None => Ok(listed),
    }
}

/// Loads a message. `reader` is the person who has asked for its body.
async fn detail(aws: &Aws, system: &System, case: &Case, reader: Option<&str>) -> Result<Option<Detail>, Failure> {
    let quarantine = Quarantine::new(aws.database.clone(), case.table.as_str());
    let Some(Entry { message, first_failed_at, last_failed_at, .. }) = quarantine.load(&case.key()).await? else {
        return Ok(None);
    };
    if let Some(user) = reader {
        audit::record(aws, &case.table, &case.pk, user, "read").await?;
    }
    let with_body = reader.is_some();
    let history = aws.gaps.note(audit::find(aws, &case.table, &case.pk).await).unwrap_or_default();
    let is_edited = audit::is_edit(&history, last_failed_at, &format!("{}: {}", message.reason, message.detail));
    let is_cancelled = aws.gaps.note(is_cancelled(aws, system, case, &message.body).await).unwrap_or_default();
    let call = if with_body { aws.gaps.note(pending_call(aws, system, &message).await).flatten() } else { None };
    let response = call.and_then(|(_, call)| call.response).map(|response| Response {
        status: response.status(),
        headers: response.headers().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        body: String::from_utf8_lossy(response.body()).into_owned(),
    });
    Ok(Some(Detail {
        id: case.id.clone(),
        consumer: message.owner,
        reason: message.reason.to_string(),
        detail: message.detail,
        event_type: message.event_type,
        aggregate_id: message.aggregate_id,
        received_from: message.received_from,
        destinations: message.destinations,
        message_id: message.message_id,
        receive_count: message.receive_count,
        first_failed_at,
        last_failed_at,
        is_edited,
        is_cancelled,
        bytes: message.body.len(),
        history,
        body: with_body.then_some(message.body),
        message_attributes: if with_body { message.attributes } else { MessageAttributes::new() },
        message_group: message.message_group.filter(|_| with_body),
        response,
        fingerprint: quarantined::fingerprint(&case.table, &case.key(), last_failed_at),
    }))
}

async fn is_cancelled(aws: &Aws, system: &System, case: &Case, body: &str) -> Result<bool, Failure> {
    let consumer = system.consumers().find(|consumer| consumer.owner() == case.owner);
    let table = consumer.and_then(|consumer| consumer.setting(Setting::TimersTable));
    let (Some(table), Ok(event)) = (table, Envelope::from_message_body(body)) else { return Ok(false) };
    let timers = Timers::new(aws.database.clone(), table);
    timers.is_cancelled(&event).await.map_err(Failure::of(format!("read the timers in {table}")))
}

impl Report for Details {
    fn needs_attention(&self) -> bool {
        false
    }
}
