//! What the command-line tool does for a final discard, and after a restore.

use std::time::Duration;

use oncebox::operations::final_discard::{Answer, Cause, Report, Request};
use oncebox::operations::restore::{self, Consumers, Restore};
use oncebox::operations::{Entry, Quarantine};
use oncebox::time::Deadline;

use super::audit::Meeting;
use super::function::{Function, SOURCE, SUBSCRIBER};
use crate::functions;
use crate::mutants::Mutant;
use crate::world::{lock, pause, random};

const TIMEOUT: Duration = Duration::from_secs(120);

/// Discards a refund finally if it is in quarantine. One command in three is stopped early, together with its function.
pub(super) async fn discard(function: &Function, refund: &str) {
    let Function { world, audit, .. } = function;
    let quarantine = Quarantine::new(functions::with_shared_ids(world), "quarantine");
    let found = quarantine.find(SUBSCRIBER.name(), &format!("{SOURCE}#{refund}")).await.unwrap();
    let Some(summary) = found.first() else { return };
    let entry = quarantine.load(&summary.key).await.unwrap().unwrap();

    let life = if fastrand::u8(..3) == 0 { random(0..70) } else { TIMEOUT };
    let ending = tokio::time::timeout(life, command(function, &quarantine, &entry)).await;
    world.note(refund, Some(SUBSCRIBER), || format!("a final discard ends with {ending:?}"));
    match ending {
        Ok(Some(report)) => lock(audit).succeeded(refund, &report.events[0]),
        Ok(None) => lock(audit).failed(refund),
        Err(_) => lock(audit).crashed(refund),
    }
}

/// Returns what the operator is told, if the command succeeds.
async fn command(function: &Function, quarantine: &Quarantine, entry: &Entry) -> Option<Report> {
    let world = &function.world;
    let remove = || quarantine.remove(entry, Deadline::after(world.time(), TIMEOUT));
    let preview = ask(function, &Request::preview(&entry.message).unwrap()).await?.ok()?;
    match world.mutant {
        Some(Mutant::DiscardWithoutRow) => return remove().await.ok().map(|()| preview),
        Some(Mutant::DiscardRemovesFirst) => remove().await.ok()?,
        _ => {}
    }

    let report = match ask(function, &Request::commit(&entry.message).unwrap()).await? {
        Ok(report) => report,
        Err(_) if world.mutant == Some(Mutant::DiscardTrustsPreview) => preview,
        Err(refusal) => {
            if refusal.cause == Cause::Applied {
                lock(&function.audit).meet(Meeting::CopyWins);
            }
            return None;
        }
    };
    // The response travels to the tool.
    pause(5..30).await;
    remove().await.ok().map(|()| report)
}

/// Invokes the function, and returns `None` if that fails.
async fn ask(function: &Function, request: &Request) -> Option<Answer> {
    let (consumer, deadline) = function.start();
    if function.is_rolled_back {
        let response = function.invoke(consumer.handle(&serde_json::to_string(request).unwrap(), deadline)).await?;
        assert!(response.is_err(), "the request was taken for a batch");
        lock(&function.audit).meet(Meeting::RollbackBefore);
        return None;
    }
    let answer = function.invoke(consumer.answer_final_discard(request, deadline)).await?;
    match answer.as_ref().map_err(|refusal| refusal.cause) {
        Err(Cause::CallInProgress) => lock(&function.audit).meet(Meeting::CallInFlight),
        Err(Cause::Lost) => lock(&function.audit).meet(Meeting::RestoreBefore),
        _ => {}
    }
    Some(answer)
}

/// Runs `oncebox replay --restore` once. It need not finish, because the audit only asks what it does to discarded refunds.
pub(super) async fn redo(function: &Function, refunds: &[String]) {
    let (mut restore, bodies) = (Restore::default(), refunds.iter().map(|refund| function.body(refund).into()));
    if restore.find(function, (SUBSCRIBER.name(), false), bodies).await.is_ok()
        && restore.run(function, |_| None).await.is_ok()
    {
        refunds.iter().for_each(|refund| lock(&function.audit).meet_if_discarded(refund, Meeting::RestoreAfter));
    }
}

impl Consumers for Function {
    type Error = ();

    async fn ask(&self, _: &str, request: &restore::Request) -> Result<Vec<restore::Answer>, ()> {
        let (consumer, deadline) = self.start();
        self.invoke(consumer.answer_restore(request, deadline)).await.and_then(Result::ok).ok_or(())
    }
}
