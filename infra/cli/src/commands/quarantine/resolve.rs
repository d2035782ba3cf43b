//! Resolves a call whose outcome is unknown.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args};
use jiff::Timestamp;
use oncebox::http::Response;
use oncebox::operations::{Advice, CallState, Entry, PendingCall, PendingCalls, Quarantine, Resolution};
use oncebox::quarantine::Reason;
use oncebox::time::Deadline;

use super::body::read_body;
use super::done::{Done, Outcome};
use super::message::{TIMEOUT, pending_call, redrive, replay_for};
use super::origin::check_origin;
use super::overtaken::OrderCheck;
use crate::aws::Aws;
use crate::commands::events;
use crate::commands::operator::{Operator, Writing};
use crate::deployment::system::System;
use crate::failure::Failure;
use crate::refusal::Refusal;
use crate::shell::{Options, Suggest};
use crate::tables::audit::{self, Given};
use crate::tables::quarantined;
use crate::text::{Text, text};
use crate::wording::{NEVER_IF_PENDING, call_of, time};

/// The most that the library stores of a response, so that it fits into one row with its request.
const MAX_BODY_BYTES: usize = 128 * 1024;
pub(crate) const DEFAULT_STATUS: u16 = 200;

#[derive(Debug, Clone, Args)]
#[command(group = ArgGroup::new("answer").required(true).args(["executed", "not_executed", "refused"]))]
pub(crate) struct Resolve {
    /// The id of the event
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) event: String,
    /// The start of the call, as `trace` prints it. Needed after an earlier resolution of the event
    #[arg(long, value_name = "TIME", value_parser = events::time)]
    pub(crate) call: Option<Timestamp>,
    /// The provider carried out the call
    #[arg(long)]
    pub(crate) executed: bool,
    /// The provider did not carry out the call, so send the request
    #[arg(long, conflicts_with_all = ["executed", "status", "body"])]
    pub(crate) not_executed: bool,
    /// The stored response is a refusal, such as status 200 with an error in its body, so erase it and send a new request
    #[arg(long, conflicts_with_all = ["status", "body"])]
    pub(crate) refused: bool,
    /// The HTTP status of the provider's response [default: 200]
    #[arg(long)]
    pub(crate) status: Option<u16>,
    /// The body of the provider's response, or the output of a call through a client as JSON, if the handler needs it
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) body: String,
    /// A file with that body, instead of --body, whose text a shell can change
    #[arg(long, value_name = "PATH", conflicts_with_all = ["body", "not_executed", "refused"])]
    pub(crate) file: Option<PathBuf>,
    /// A header of the provider's response that the handler needs; repeat it for several
    #[arg(long, value_name = "NAME: VALUE", value_parser = parse_header, conflicts_with_all = ["not_executed", "refused"])]
    pub(crate) header: Vec<(String, String)>,
    /// Leave the message in quarantine, so that you can edit it first
    #[arg(long)]
    pub(crate) no_redrive: bool,
    /// The consumer, if the event is in quarantine for several
    #[arg(long, value_name = "NAME")]
    pub(crate) consumer: Option<String>,
    #[command(flatten)]
    pub(crate) writing: Writing,
}

/// A call that an operator can resolve, or whose stored response can be replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OpenCall {
    /// Epoch milliseconds.
    pub(crate) started_at: i64,
    pub(crate) provider: String,
    /// The id of its event's entity, which can be empty.
    pub(crate) entity: String,
    /// `None` if only the provider knows the outcome.
    pub(crate) response: Option<StoredResponse>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StoredResponse {
    pub(crate) status: u16,
    /// Changes when the response is replaced by another one.
    pub(crate) fingerprint: u64,
    /// A success without a body shows no refusal.
    pub(crate) can_be_refusal: bool,
}

impl OpenCall {
    /// Returns the call of a message that is in quarantine for `reason`, unless it is to be left alone.
    pub(crate) fn of(call: &PendingCall, reason: Reason, entity: &str, now: Timestamp) -> Option<Self> {
        let is_open = call.advice(reason, now) == Advice::AskProvider || call.state(now) == CallState::Executed;
        is_open.then(|| Self {
            started_at: call.started_at,
            provider: call.provider.clone(),
            entity: entity.to_owned(),
            response: call.response.as_ref().map(StoredResponse::of),
        })
    }
}

impl StoredResponse {
    pub(crate) fn of(response: &Response) -> Self {
        let mut hasher = DefaultHasher::new();
        (response.status(), response.body(), Vec::from_iter(response.headers())).hash(&mut hasher);
        let can_be_refusal = !(response.is_success() && response.body().trim_ascii().is_empty());
        Self { status: response.status(), fingerprint: hasher.finish(), can_be_refusal }
    }
}

/// A pending call, with the messages in quarantine that wait for it.
struct CallToResolve {
    /// The consumer that has started the call.
    owner: String,
    calls: PendingCalls,
    call: PendingCall,
    /// Each message with the name of its table.
    entries: Vec<(String, Quarantine, Entry)>,
}

/// Records what a provider did with a call, and redrives the message.
pub(crate) async fn resolve(
    aws: &Aws,
    system: &System,
    operator: &dyn Operator,
    arguments: &Resolve,
) -> Result<Done, Failure> {
    let body = match &arguments.file {
        Some(file) => read_response(file)?,
        None => arguments.body.clone(),
    };
    let found = find_call(aws, system, &arguments.event, arguments.consumer.as_deref()).await?;
    check_named_call(aws, system, arguments, &found).await?;
    let (question, resolution) = decide(system, arguments, &found, body)?;
    let CallToResolve { owner, calls, call, entries } = found;
    call.check_resolution(&resolution, aws.database.now())
        .map_err(|error| Failure::Failed(error.to_string().into()))?;

    let selected = entries.len();
    let mut done = Done { action: "resolve", selected, is_dry_run: arguments.writing.dry_run, ..Done::default() };
    if !arguments.writing.proceed(operator, &question)? {
        return Ok(done);
    }

    let user = aws.user().await?;
    let (action, status) = match &resolution {
        Resolution::Executed(response) => ("resolve as executed", Some(response.status())),
        Resolution::Refused => ("resolve as refused", None),
        _ => ("resolve as not executed", None),
    };
    let given = Given { status, ..Given::default() };
    let mut records = Vec::new();
    for (table, _, entry) in &entries {
        records.push(audit::record_given(aws, table, entry, &user, action, &given).await?);
    }

    let deadline = Deadline::after(aws.database.now(), TIMEOUT);
    // After a crash between the two, the message is still in quarantine, and a redrive is enough.
    let resolved = calls.resolve(&call, resolution, deadline).await;
    for mut record in records {
        record.note(aws, resolved.as_ref().err()).await;
    }
    resolved.map_err(Failure::of("resolve the call"))?;
    if arguments.no_redrive {
        return Ok(Done { done: selected, is_held: true, ..done });
    }
    let again = Suggest::Redrive.of(&arguments.event, &system.scope).option("consumer", &owner);
    let check = OrderCheck::new(aws, system);
    for (_, quarantine, entry) in &entries {
        let replay = replay_for(aws, system, entry, false)?;
        if let Err(held) = check.admit(quarantine, &entry.message, &again).await {
            let cause = text!("the answer is recorded, but the message is ") + held.cause;
            done.add(Outcome::Refused(Refusal { cause, ..held }));
        } else {
            done.add(redrive(aws, &replay, quarantine, entry, deadline, None).await?);
        }
    }
    Ok(done)
}

/// Returns the call that a resolution of the event would be about.
pub(crate) async fn preview(
    aws: &Aws,
    system: &System,
    event: &str,
    consumer: Option<&str>,
) -> Result<PendingCall, Failure> {
    Ok(find_call(aws, system, event, consumer).await?.call)
}

/// Returns the option that binds a resolution to this call.
pub(crate) fn naming(call: &PendingCall) -> Options {
    Options::NONE.with_each("call", Timestamp::from_millisecond(call.started_at).ok())
}

/// Returns whether the stored response shows no refusal, although a handler can have failed on it.
pub(crate) fn is_empty_success(call: &PendingCall) -> bool {
    call.response.as_ref().is_some_and(|response| !StoredResponse::of(response).can_be_refusal)
}

/// Refuses an answer that can be about another call, because each resolution can be followed by a new one.
async fn check_named_call(
    aws: &Aws,
    system: &System,
    arguments: &Resolve,
    CallToResolve { call, entries, .. }: &CallToResolve,
) -> Result<(), Failure> {
    // All entries have the same partition key, and so the same records.
    let problem = match (arguments.call.map(Timestamp::as_millisecond), entries.first()) {
        (Some(named), _) if named != call.started_at => format!("the event does not wait for {}", call_of(named)),
        (None, Some((table, _, entry))) => {
            let actions = audit::find(aws, table, &entry.key.pk).await?;
            let Some(audit::Action { user, at, .. }) = actions.iter().rfind(|one| one.name.starts_with("resolve"))
            else {
                return Ok(());
            };
            format!("{user} resolved a call of this event at {} UTC, and this answer names no call", time(*at))
        }
        _ => return Ok(()),
    };
    let advice = text!("ask {} about {}, and then follow", call.provider, call_of(call.started_at));
    Err(refusal(system, arguments, text!("{problem}; ") + advice))
}

/// Returns a refusal that ends with the command which prints the possible resolutions.
fn refusal(system: &System, arguments: &Resolve, problem: Text) -> Failure {
    let trace = Suggest::Trace.of(&arguments.event, &system.scope);
    Refusal::new(problem + ": " + trace).into()
}

/// Returns the only call that the event's messages have started.
async fn find_call(aws: &Aws, system: &System, event: &str, consumer: Option<&str>) -> Result<CallToResolve, Failure> {
    let (mut keys, mut entries, mut found) = (BTreeSet::new(), Vec::new(), None);
    for (table, summary) in quarantined::find(aws, system, event, consumer).await? {
        let quarantine = Quarantine::new(aws.database.clone(), table.as_str());
        let Some(entry) = quarantine.load(&summary.key).await? else { continue };
        let Some(call) = pending_call(aws, system, &entry.message).await? else { continue };
        check_origin(system, &entry)?;

        // Copies of an event share their call.
        let (owner, ..) = found.get_or_insert((summary.owner.clone(), call));
        if *owner != summary.owner {
            let consumers = format!("{owner} and {}", summary.owner);
            return Err(Failure::Usage(text!("{consumers} both called a provider; choose one with --consumer")));
        }
        keys.insert((table.clone(), entry.key.pk.clone()));
        if keys.len() > 1 {
            return Err(Failure::Usage(text!("several calls have the id {event}; type SOURCE#ID, or add --system")));
        }
        entries.push((table, quarantine, entry));
    }

    let Some((owner, (calls, call))) = found else {
        let trace = Suggest::Trace.of(event, &system.scope);
        return Err(Failure::Usage(text!("{event} has no call to resolve; see what to do with: ") + trace));
    };
    Ok(CallToResolve { owner, calls, call, entries })
}

/// Returns the question for the operator, and the resolution that the arguments ask for.
fn decide(
    system: &System,
    arguments: &Resolve,
    found: &CallToResolve,
    body: String,
) -> Result<(String, Resolution), Failure> {
    let CallToResolve { owner, call, .. } = found;
    let (provider, the_call) = (&call.provider, call_of(call.started_at));
    let refuse = |problem: &str| Err(refusal(system, arguments, text!("{problem}; see what to do with")));
    let redrive = Suggest::Redrive.of(&arguments.event, &system.scope).option("consumer", owner);
    let keep_response = text!("to process the event with the stored response, type: ") + redrive;

    match &call.response {
        Some(_) if arguments.executed && arguments.status.is_none() && body.is_empty() => {
            Err(Refusal::new(text!("the call has a response; to replace it, add --status or --file; ") + keep_response)
                .into())
        }
        _ if arguments.executed => {
            let status = arguments.status.unwrap_or(DEFAULT_STATUS);
            let question = format!("{provider} carried out {the_call} with status {status}?");
            let response = Response::new(status, body);
            let response =
                arguments.header.iter().fold(response, |response, (name, value)| response.with_header(name, value));
            Ok((question, Resolution::Executed(response)))
        }
        None if arguments.refused => refuse("the call has no stored response that could be a refusal"),
        Some(_) if arguments.refused && arguments.call.is_none() && is_empty_success(call) => {
            refuse("the stored response is a success without a body, so a new request can pay twice")
        }
        Some(_) if arguments.refused => {
            let question = format!("{provider} refused {the_call} and did nothing, and {owner} may send it again?");
            Ok((question, Resolution::Refused))
        }
        // Perhaps a colleague has resolved it.
        Some(response) => {
            let status = response.status();
            let mut problem = text!("{provider} carried out the call with status {status}, so it is not sent again; ");
            if !is_empty_success(call) {
                problem = problem
                    + text!(
                        "if that response is a refusal, use --refused instead of --not-executed, but {NEVER_IF_PENDING}; "
                    );
            }
            Err(Refusal::new(problem + keep_response).into())
        }
        None => {
            let question = format!("{provider} did not carry out {the_call}, and {owner} may send it?");
            Ok((question, Resolution::NotExecuted))
        }
    }
}

fn parse_header(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once(':').unwrap_or_default();
    // A URL without a name also has a colon.
    if axum::http::HeaderName::try_from(name).is_err() || value.starts_with("//") {
        return Err("write the name, a colon and the value, as in 'location: /orders/7'");
    }
    Ok((name.to_owned(), value.trim().to_owned()))
}

/// Reads the body of a response. An empty file is refused, because a failed download leaves one.
fn read_response(file: &Path) -> Result<String, Failure> {
    let body = read_body(file)?;
    let refuse = |problem| Err(Refusal::new(text!("{} ", file.display()) + problem).into());
    if body.trim().is_empty() {
        return refuse(text!("is empty; save the provider's body in it, or leave out --file if its response has none"));
    }
    if body.len() > MAX_BODY_BYTES {
        return refuse(text!("has more than {MAX_BODY_BYTES} bytes; keep only the fields that the handler reads"));
    }
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_of_an_edit_or_a_response_has_the_same_body_in_each_encoding() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for body in ["{\n\"city\": \"Zürich 🏔\"}\n", "{\r\n\"city\": \"Zürich 🏔\"}\r\n"] {
            let marked = format!("\u{feff}{body}");
            let utf_16 = |order: fn(u16) -> [u8; 2]| Vec::from_iter(marked.encode_utf16().flat_map(order));
            for bytes in [body.into(), marked.clone().into(), utf_16(u16::to_le_bytes), utf_16(u16::to_be_bytes)] {
                std::fs::write(&file, bytes).unwrap();
                assert_eq!([read_body(file.path()).unwrap(), read_response(file.path()).unwrap()], [body, body]);
            }
        }
        for broken in [&b"Z\xfcrich"[..], b"\xff\xfe{\0}"] {
            std::fs::write(&file, broken).unwrap();
            assert!(read_response(file.path()).unwrap_err().to_string().contains("save it as UTF-8"));
        }
    }
}
