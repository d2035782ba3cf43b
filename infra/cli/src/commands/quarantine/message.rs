//! What several commands do with one message.

use std::time::Duration;

use oncebox::operations::{
    Entry, PendingCall, PendingCallError, PendingCalls, Quarantine, QuarantineError, RedriveError, Replay,
};
use oncebox::outbox::Destination;
use oncebox::quarantine::QuarantinedMessage;
use oncebox::telemetry::redacted_message;
use oncebox::time::Deadline;

use super::done::Outcome;
use crate::aws::Aws;
use crate::deployment::queue;
use crate::deployment::system::{Function, Setting, System};
use crate::failure::Failure;
use crate::shell::Suggest;
use crate::tables::audit;
use crate::text::text;

/// How long AWS can take for one message.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// Why a message that was selected stays in quarantine.
pub(super) const CHANGED: &str = "the message failed again or was edited after it was selected; look at it again";

const FAILED_AGAIN: &str =
    "the message was sent, but failed again at once, and is back in quarantine; look at its new error";

const MAY_BE_APPLIED: &str = "it stays in quarantine, and its trace shows whether its event was applied";

/// What both kinds of discard say before their question.
pub(crate) const NO_HANDLER_RUNS: &str = "A discard emits no event, and schedules or cancels no timer. If the handler does any of \
                                          that, fix the cause and redrive instead.";

/// What a discard without `--final` says before its question. An outbox can keep nothing, and other senders have none.
pub(crate) const ONLY_COPY: &str = "A discard deletes the body, which can be the only copy of the event.";

/// What happens to other copies after a discard without `--final`.
pub(crate) const LATER_COPY: &str = "A later copy can still be applied. If the event has made a call that may have \
                                     been carried out, every copy is quarantined instead.";

pub(super) fn not_in_quarantine(system: &System, event: &str) -> Failure {
    let trace = Suggest::Trace.of(event, &system.scope);
    Failure::Usage(text!("{event} is not in quarantine; see what happened to it with: ") + trace)
}

/// Returns the consumer that has quarantined a message.
pub(crate) fn consumer_of<'a>(system: &'a System, message: &QuarantinedMessage) -> Option<&'a Function> {
    // Each stack can have a consumer with this name.
    let reads_queue = |function: &&Function| function.queues().any(|mapping| mapping.source == message.received_from);
    system.consumers().filter(|function| function.owner() == message.owner).max_by_key(reads_queue)
}

/// Returns the call that the consumer has started for a message and not finished, if there is one.
pub(crate) async fn pending_call(
    aws: &Aws,
    system: &System,
    message: &QuarantinedMessage,
) -> Result<Option<(PendingCalls, PendingCall)>, Failure> {
    let function = consumer_of(system, message);
    let Some(table) = function.and_then(|function| function.setting(Setting::PendingCallsTable)) else {
        return Ok(None);
    };
    let calls = PendingCalls::new(aws.database.clone(), table);
    match calls.find(message).await {
        Ok(call) => Ok(Some((calls, call))),
        Err(PendingCallError::NotFound | PendingCallError::OtherEvent) => Ok(None),
        Err(error) => Err(Failure::Failed(redacted_message(&error).into())),
    }
}

/// Returns the replay that redrives a message, unless the message is too old for that.
pub(super) fn replay_for(aws: &Aws, system: &System, entry: &Entry, ignores_age: bool) -> Result<Replay, Failure> {
    let replay = system.replay(aws, &entry.message.received_from);
    let replay = if ignores_age { replay.ignore_age() } else { replay };
    replay.check_age(entry).map_err(|error| Failure::Failed(error.to_string().into()))?;
    Ok(replay)
}

/// Sends a message to the queue that it came from, or an outbox row to the destinations that have not accepted it.
///
/// `user` has the table and the name for a record. A redrive after a resolution needs none.
pub(super) async fn redrive(
    aws: &Aws,
    replay: &Replay,
    quarantine: &Quarantine,
    entry: &Entry,
    deadline: Deadline,
    user: Option<(&str, &str)>,
) -> Result<Outcome, Failure> {
    let message = &entry.message;
    // The destinations of an outbox row are stored with it, so its queue is not used.
    let address = match message.destinations.first() {
        Some(destination) => destination.clone(),
        None => queue::url(aws, &message.received_from).await?,
    };
    let destination: Destination = address.parse().map_err(Failure::of("use the stored destination"))?;
    let sending = async {
        match replay.redrive(quarantine, entry, &destination, deadline).await {
            // The consumer was faster than the removal, so the redrive itself has succeeded.
            Err(RedriveError::Quarantine(QuarantineError::FailedAgain)) => Ok(Outcome::Failed(FAILED_AGAIN.into())),
            sent => sent.map(|()| Outcome::Done),
        }
    };
    let sent = match user {
        Some((table, user)) => {
            let record = audit::record_repair(aws, table, entry, user, audit::REDRIVE).await?;
            record.end(aws, sending.await).await
        }
        None => sending.await,
    };
    match sent {
        Ok(outcome) => Ok(outcome),
        // A colleague was faster.
        Err(RedriveError::NotFound) => Ok(Outcome::Skipped),
        Err(RedriveError::Changed) => Ok(Outcome::Failed(CHANGED.into())),
        Err(error @ RedriveError::Unconfirmed(_)) => {
            Ok(Outcome::NotKnown(text!("{}; {MAY_BE_APPLIED}", redacted_message(&error))))
        }
        Err(error) => Err(Failure::Failed(redacted_message(&error).into())),
    }
}
