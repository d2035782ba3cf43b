//! Messages that a person has picked from a saved list.

use std::collections::BTreeSet;

use oncebox::operations::Quarantine;

use super::done::{Done, Outcome};
use super::message::{CHANGED, not_in_quarantine};
use super::order::{fifo_in_order, is_standard};
use super::saved_list::{self, SavedList};
use crate::aws::Aws;
use crate::deployment::system::System;
use crate::failure::Failure;
use crate::progress::{self, Interruption};
use crate::tables::quarantined::{self, Case};
use crate::text::text;

/// Saves the messages of a list that have these fingerprints as a new list, and returns its name.
pub(crate) fn pick(aws: &Aws, list: &str, fingerprints: &BTreeSet<u64>) -> Result<String, Failure> {
    check_is_kept(list)?;
    let mut cases = Vec::new();
    for case in saved_list::read_list(list)? {
        cases.extend(Some(case?).filter(|case| fingerprints.contains(&case.fingerprint())));
    }
    if cases.is_empty() {
        return Err(Failure::Usage("select at least one message".into()));
    }
    save(aws, &cases)
}

/// Saves messages as a new list, and returns its name.
pub(crate) fn save(aws: &Aws, cases: &[Case]) -> Result<String, Failure> {
    let mut list = SavedList::create(aws)?;
    cases.iter().try_for_each(|case| list.add(case))?;
    list.finish()
}

/// Returns the ids of the first messages of a list.
pub(crate) fn first_ids(list: &str, limit: usize) -> Vec<String> {
    saved_list::read_list(list).into_iter().flatten().map_while(Result::ok).take(limit).map(|case| case.id).collect()
}

/// Refuses to discard a list with several reasons, in which garbage is mixed with what customers wait for.
pub(crate) fn check_one_reason(list: &str) -> Result<(), Failure> {
    let mut reasons = BTreeSet::new();
    for case in saved_list::read_list(list)? {
        reasons.insert(case?.reason);
    }
    if reasons.len() <= 1 {
        return Ok(());
    }
    let reasons = Vec::from_iter(reasons).join(", ");
    Err(Failure::Usage(text!("the messages have different reasons ({reasons}); discard one reason at a time")))
}

/// Returns the message of an event that has this fingerprint, or an error if it has changed or left.
pub(crate) async fn find_shown(
    aws: &Aws,
    system: &System,
    event: &str,
    consumer: &str,
    fingerprint: u64,
) -> Result<Case, Failure> {
    let found = quarantined::find(aws, system, event, Some(consumer)).await?;
    if found.is_empty() {
        return Err(not_in_quarantine(system, event));
    }
    let mut cases = found.iter().map(|(table, summary)| Case::new(system, table, summary));
    cases.find(|case| case.fingerprint() == fingerprint).ok_or_else(|| Failure::Usage(CHANGED.into()))
}

/// Refuses a list that newer ones have replaced. A command would take its name for the id of an event.
pub(crate) fn check_is_kept(list: &str) -> Result<(), Failure> {
    if saved_list::is_list(list) {
        return Ok(());
    }
    Err(Failure::Usage("This page is too old. Open the quarantine, and select the messages again.".into()))
}

/// Runs a command for each message of a list that has not changed since the list was made.
pub(crate) async fn for_each(
    aws: &Aws,
    system: &System,
    list: &str,
    action: &'static str,
    run: impl AsyncFn(Case) -> Result<Done, Failure>,
) -> Result<Done, Failure> {
    let mut done = Done { action, selected: saved_list::read_list(list)?.count(), ..Done::default() };
    // A command can send its message back.
    let fifo = fifo_in_order(aws, saved_list::read_list(list)?).await?;
    let (progress, interruption) = (progress::working(done.selected), Interruption::watch());
    for case in saved_list::read_list(list)?.filter(is_standard).chain(fifo.into_iter().map(Ok)) {
        if interruption.is_requested() {
            done.is_interrupted = true;
            break;
        }
        let outcome = async {
            let case = case?;
            // Events of two sources can have the same id, but not the same key.
            let id = case.pk.strip_prefix(&format!("{}#", case.owner)).unwrap_or(&case.id).to_owned();
            let found = Quarantine::new(aws.database.clone(), case.table.as_str()).find(&case.owner, &id).await?;
            Ok(if found.is_empty() {
                Outcome::Skipped
            } else if found.iter().any(|summary| Case::new(system, &case.table, summary) == case) {
                let one = run(Case { id, ..case }).await?;
                done.broken_json += one.broken_json;
                done.conditional.extend(one.conditional);
                done.not_known.extend(one.not_known);
                one.failed.into_keys().next().map_or(Outcome::Done, Outcome::Failed)
            } else {
                Outcome::Failed(CHANGED.into())
            })
        };
        let outcome = outcome.await.unwrap_or_else(|failure: Failure| Outcome::Failed(failure.into()));
        done.add(outcome);
        progress.inc(1);
    }
    progress.finish_and_clear();
    Ok(done)
}
