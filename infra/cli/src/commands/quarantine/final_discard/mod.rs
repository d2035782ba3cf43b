//! `quarantine discard --final`: makes every later copy of an event a duplicate, and removes its message.
//!
//! The consumer's function is asked twice. Its preview gives the refusals and the warnings that the operator needs before the
//! question. Its commit checks everything again, and writes the inbox row. The message is removed last, so the same command
//! continues after a failure at any step.

mod calls;
mod consumers;
mod removed;
mod unfinished;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::pin::pin;

use futures::stream::{self, TryStreamExt};
use oncebox::operations::final_discard::{Event, Report};
use oncebox::operations::{Entry, Quarantine};
use oncebox::time::Deadline;

use self::consumers::Consumers;
use self::removed::{DISCARDED_BEFORE, not_yet};
use self::unfinished::Unfinished;
use super::done::{Done, EventName, Outcome, Warnings};
use super::message::{CHANGED, NO_HANDLER_RUNS, TIMEOUT};
use super::pace::{CONCURRENT_ACTIONS, run_each};
use super::targets::{Selected, Targets, describe, nothing_selected};
use crate::aws::Aws;
use crate::commands::operator::Operator;
use crate::deployment::system::System;
use crate::failure::Failure;
use crate::progress;
use crate::shell::Command;
use crate::tables::audit;
use crate::tables::quarantined::Case;
use crate::text::{Text, text};
use crate::wording::count;

const EDITED: &str = "the message was edited, so other copies of its event can differ from it; correct the message and \
                      redrive it, or follow docs/operations.md#a-final-discard-is-refused";

/// What the messages of one command share.
struct Discard<'a> {
    aws: &'a Aws,
    system: &'a System,
    operator: &'a dyn Operator,
    consumers: Consumers<'a>,
    warnings: RefCell<Warnings>,
    /// The partition keys of the events that this command has discarded. Each can have further messages.
    committed: RefCell<BTreeSet<String>>,
}

/// What a final discard would do.
pub(crate) struct Plan {
    /// The messages that the question is about.
    pub(crate) open: Vec<Case>,
    /// The other messages that have no final discard, by their errors.
    pub(crate) refused: Warnings,
    pub(crate) done: Done,
}

/// Asks the consumers, and changes nothing.
pub(crate) async fn plan(
    aws: &Aws,
    system: &System,
    operator: &dyn Operator,
    targets: &Targets,
) -> Result<Plan, Failure> {
    let selected = Selected::find_again(aws, system, targets).await?;
    let discard = Discard::new(aws, system, operator).await;
    let mut plan = discard.plan(&selected, targets).await?;
    plan.done.warnings = discard.warnings.take();
    Ok(plan)
}

pub(crate) async fn run(
    aws: &Aws,
    system: &System,
    operator: &dyn Operator,
    targets: &Targets,
) -> Result<Done, Failure> {
    let selected = Selected::find_again(aws, system, targets).await?;
    let discard = Discard::new(aws, system, operator).await;
    let Plan { open, refused, mut done } = discard.plan(&selected, targets).await?;

    // Errors are only counted, so among several messages a warning names the event of each.
    let has_several = done.selected > 1;
    if has_several {
        discard.warnings.borrow_mut().0.extend(refused.0);
    }
    discard.warnings.borrow().tell(operator);

    if !open.is_empty() && discard.ask(&selected, targets, open.len())? {
        let user = aws.user().await?;
        let commit = async |case: Case| {
            let result = discard.commit(&case, &user).await;
            if has_several && let Err(unfinished) = &result {
                discard.note(&case, [(EventName::of(&case), unfinished.warning())]).tell(operator);
            }
            Outcome::from(result)
        };
        run_each(open.into_iter().map(Ok), targets.rate, &mut done, commit).await?;
    }
    Ok(Done { warnings: discard.warnings.take(), ..done })
}

/// Returns the lines before the question. `shows` are the commands that print the bodies.
pub(crate) fn cautions(shows: impl IntoIterator<Item = Command>) -> Vec<Text> {
    let lines =
        [NO_HANDLER_RUNS, "The discard deletes each body. To apply an event by hand, first save the output of:"];
    lines.into_iter().map(Text::from).chain(shows.into_iter().map(Text::from)).collect()
}

pub(crate) fn question(messages: usize) -> String {
    format!(
        "A final discard cannot be undone. Remove {}, and let no later copy be applied?",
        count(messages, "message")
    )
}

impl<'a> Discard<'a> {
    async fn new(aws: &'a Aws, system: &'a System, operator: &'a dyn Operator) -> Self {
        let (warnings, committed) = Default::default();
        Self { aws, system, operator, consumers: Consumers::new(aws, system).await, warnings, committed }
    }

    async fn plan(&self, selected: &Selected, targets: &Targets) -> Result<Plan, Failure> {
        let groups = selected.groups()?;
        let removed = removed::find(self.aws, self.system, &selected.missing, targets.consumer.as_deref()).await?;
        if groups.is_empty() && removed.iter().all(BTreeSet::is_empty) {
            let is_narrowed = targets.text.error.is_some() || targets.text.contains.is_some();
            return Err(Failure::Usage(if is_narrowed && selected.missing.is_empty() {
                text!("none of these messages is in quarantine with this text; check --contains and --error")
            } else {
                not_yet(nothing_selected(self.system, targets))
            }));
        } else if !groups.is_empty() {
            self.operator.tell(&describe(&groups));
        }

        let mut done =
            Done { action: audit::DISCARD, is_final: true, is_dry_run: targets.writing.dry_run, ..Done::default() };
        done.selected = groups.values().sum::<usize>() + selected.missing.len();
        for (id, places) in selected.missing.iter().zip(removed) {
            done.add(if places.is_empty() {
                Outcome::Failed(not_yet(selected.not_found(id)))
            } else {
                self.check_removed(id, places).await.into()
            });
        }
        self.preview_all(selected, done).await
    }

    async fn preview_all(&self, selected: &Selected, mut done: Done) -> Result<Plan, Failure> {
        let previews =
            stream::iter(selected.cases()?).map_ok(async |case| Ok::<_, Failure>((self.preview(&case).await, case)));
        let mut previews = pin!(previews.try_buffered(CONCURRENT_ACTIONS));
        let (mut open, mut refused) = (Vec::new(), Warnings::default());
        let progress = progress::reading("messages in quarantine");
        while let Some((needs_commit, case)) = previews.try_next().await? {
            progress.inc(1);
            match needs_commit {
                Ok(true) => open.push(case),
                Ok(false) => done.add(Outcome::Done),
                Err(unfinished) => {
                    refused.add(&case.owner, unfinished.warning(), EventName::of(&case));
                    done.add(Outcome::Failed(unfinished.into()));
                }
            }
        }
        progress.finish_and_clear();
        Ok(Plan { open, refused, done })
    }

    /// Returns whether to commit.
    fn ask(&self, selected: &Selected, targets: &Targets, messages: usize) -> Result<bool, Failure> {
        if targets.writing.dry_run || !targets.writing.yes {
            cautions(selected.save_bodies(&self.system.scope)).iter().for_each(|line| self.operator.tell(line));
        }
        targets.writing.proceed(self.operator, question(messages))
    }

    /// Returns whether the message needs a commit, which it does not after an earlier final discard has removed it.
    async fn preview(&self, case: &Case) -> Result<bool, Unfinished> {
        let Some(entry) = self.load(case).await? else { return Ok(false) };
        if audit::was_edited(&audit::find(self.aws, &case.table, &case.pk).await?, entry.first_failed_at) {
            return Err(Failure::Failed(EDITED.into()).into());
        }
        let report = self.consumers.preview(case, &entry).await?;
        self.note(case, self.warnings_of(case, &entry, &report).await);
        Ok(true)
    }

    async fn commit(&self, case: &Case, user: &str) -> Result<(), Unfinished> {
        let Some(entry) = self.load(case).await? else {
            self.operator.tell(&text!("{}: {DISCARDED_BEFORE}", case.id));
            return Ok(());
        };
        let report = self.consumers.commit(case, &entry).await?;
        // Another copy can have made a call since the preview.
        self.note(case, self.warnings_of(case, &entry, &report).await).tell(self.operator);
        self.committed.borrow_mut().insert(case.pk.clone());

        let remove = async {
            audit::record_final_discard(self.aws, &case.table, &entry, user).await?;
            let deadline = Deadline::after(self.aws.database.now(), TIMEOUT);
            Ok::<_, Failure>(self.quarantine(case).remove(&entry, deadline).await?)
        };
        remove.await.map_err(|failure| Unfinished::Recorded(failure.into()))
    }

    /// Returns the message as it was selected, or `None` if a final discard has removed it.
    async fn load(&self, case: &Case) -> Result<Option<Entry>, Failure> {
        let quarantine = self.quarantine(case);
        let place = removed::Place::of(case);
        match quarantine.load(&case.key()).await? {
            Some(entry) if entry.last_failed_at == case.last_failed_at => Ok(Some(entry)),
            Some(_) => Err(Failure::Failed(CHANGED.into())),
            None => match self.check_removed(&case.id, [place.clone()].into()).await {
                // An edited message has the same partition key and another sort key.
                Err(_) if !quarantine.find(&place.owner, &place.key).await?.is_empty() => {
                    Err(Failure::Failed(CHANGED.into()))
                }
                checked => checked.map(|()| None),
            },
        }
    }

    /// Fails unless a message that has left quarantine did so by a final discard.
    async fn check_removed(&self, id: &str, places: BTreeSet<removed::Place>) -> Result<(), Failure> {
        for (place, warning) in removed::check_final(self.aws, self.system, id, places).await? {
            self.warnings.borrow_mut().add(&place.owner, &warning, EventName::new(id, &place.key));
        }
        Ok(())
    }

    /// Adds warnings, each with its event, and returns those that are new.
    fn note(&self, case: &Case, warnings: impl IntoIterator<Item = (EventName, Text)>) -> Warnings {
        let mut new = Warnings::default();
        for (event, warning) in warnings {
            if self.warnings.borrow_mut().add(&case.owner, &warning, event.clone()) {
                new.add(&case.owner, warning, event);
            }
        }
        new
    }

    /// Returns the warnings of a consumer's answer.
    async fn warnings_of(&self, case: &Case, entry: &Entry, report: &Report) -> Vec<(EventName, Text)> {
        let (mut warnings, is_second_message) = (Vec::new(), self.committed.borrow().contains(&case.pk));
        for event in &report.events {
            let others = [
                (event.was_discarded && !is_second_message, DISCARDED_BEFORE),
                (
                    report.events.len() > 1,
                    "a message has several unfinished events, and the discard covers all of them",
                ),
                (
                    report.finished > 0,
                    "the message also has events that are finished, so apply only the listed ones by hand",
                ),
            ];
            let others = others.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned());
            let texts = event.warnings().into_iter().chain(self.key_warning(case, entry, event).await).chain(others);
            warnings.extend(texts.map(|text| (EventName::new(&event.id, &event.key), text.into())));
        }
        warnings
    }

    /// A failed read is only a gap, because the key outlasts the discard.
    async fn key_warning(&self, case: &Case, entry: &Entry, event: &Event) -> Option<String> {
        let function = self.consumers.owner(case, entry).ok().filter(|_| event.call.is_some())?;
        calls::key_warning(&self.aws.gaps.note_detail(calls::find(self.aws, function, &event.key).await)??)
    }

    fn quarantine(&self, case: &Case) -> Quarantine {
        Quarantine::new(self.aws.database.clone(), case.table.as_str())
    }
}
