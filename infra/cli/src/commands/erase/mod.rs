//! Removes the payload of an entity from the tables of oncebox.
//!
//! The command reads first, asks, and then writes only what it has shown. Both steps follow the way of an event, from the
//! timers over the [`outbox`] to the [`quarantine`], so an event that moves in between is found or reported. Each write
//! stands alone, so the same command continues after a crash.

mod cut;
mod outbox;
mod pending_work;
mod quarantine;

use std::collections::BTreeSet;

use clap::Args;
use futures::future;
use futures::stream::{self, StreamExt};
use serde::Serialize;

use super::operator::{Operator, Writing};
use super::report::Report;
use super::timers::not_changed;
use crate::aws::Aws;
use crate::deployment::system::{CONCURRENT_REQUESTS, Setting, System};
use crate::failure::Failure;
use crate::progress::{self, Interruption};
use crate::shell::Suggest;
use crate::tables::audit;
use crate::tables::entity::{Entity, split};
use crate::tables::entity_types::note_mistyped;
use crate::tables::timers::{self, Verb, Waiting};
use crate::text::{Text, text};
use crate::wording::{self, count};

/// Where payload can be that the command cannot find or remove.
const OUT_OF_REACH: [&str; 8] = [
    "events and timers of other entities, such as the orders of a customer; erase each of them",
    "your own tables, and the systems that received its events",
    "queues, until its messages are processed; one that fails is quarantined, so erase again then",
    "dead-letter queues, for up to 14 days",
    "calls of messages that are still retried, until their effects are committed",
    "stored responses of an idempotent API in the inbox, until they expire",
    "the stream of the outbox, for 24 hours",
    "backups, for 35 days with point-in-time recovery",
];

#[derive(Debug, Clone, Args)]
pub(crate) struct Erase {
    /// The entity as TYPE#ID, or its id
    pub(crate) entity: Entity,
    #[command(flatten)]
    pub(crate) writing: Writing,
}

/// What was erased, or would be.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Erased {
    pub(crate) entity: String,
    pub(crate) is_dry_run: bool,
    /// What the command has found, and erases or has erased.
    pub(crate) erased: Vec<Payload>,
    /// What it has found, and is still there.
    pub(crate) left: Vec<Payload>,
    pub(crate) out_of_reach: &'static [&'static str],
    pub(crate) is_interrupted: bool,
    /// Whether nothing was written yet.
    #[serde(skip)]
    pub(crate) is_plan: bool,
}

/// One stored event, message or call.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct Payload {
    pub(crate) place: String,
    pub(crate) id: String,
    pub(crate) event_type: String,
    /// What erasing it means, or why it is left.
    pub(crate) note: String,
    /// What to do about one that is left.
    #[serde(flatten, serialize_with = "crate::text::next_and_caption")]
    pub(crate) next: Option<Text>,
}

enum Write {
    Timer(Box<Waiting>),
    Row(outbox::KeptRow),
    Message(Box<quarantine::Removal>),
}

#[derive(Default)]
struct Plan {
    writes: Vec<(Payload, Write)>,
    left: Vec<Payload>,
    /// The aggregate types that have the id.
    kinds: BTreeSet<String>,
}

/// What the steps of one command share.
#[derive(Clone, Copy)]
struct Eraser<'a> {
    aws: &'a Aws,
    system: &'a System,
    entity: &'a Entity,
}

/// Erases an entity. `explain` shows the plan before the question.
pub(crate) async fn run(
    aws: &Aws,
    system: &System,
    operator: &dyn Operator,
    Erase { entity, writing }: &Erase,
    explain: impl Fn(&Erased) -> Result<(), Failure>,
) -> Result<Erased, Failure> {
    let eraser = Eraser { aws, system, entity };
    let Plan { writes, left, .. } = eraser.plan().await?;
    let mut report = Erased {
        entity: entity.to_string(),
        is_dry_run: writing.dry_run,
        erased: writes.iter().map(|(payload, _)| payload.clone()).collect(),
        left,
        out_of_reach: &OUT_OF_REACH,
        is_interrupted: false,
        is_plan: true,
    };
    if writes.is_empty() {
        return Ok(report);
    }
    if !writing.dry_run && !writing.yes {
        explain(&report)?;
    }
    if !writing.proceed(operator, format!("Erase {} of {entity} for ever?", count(writes.len(), "item")))? {
        return Ok(report);
    }
    let user = aws.user().await?;
    audit::record_for_entity(aws, system, &entity.id, &user, &format!("erase {entity}")).await?;
    (report.erased, report.is_plan) = (Vec::new(), false);
    let (progress, interruption) = (progress::working(writes.len()), Interruption::watch());
    // Copies of an event share their call, so only rows are written at the same time.
    for part in writes.chunk_by(|one, other| matches!((&one.1, &other.1), (Write::Row(_), Write::Row(_)))) {
        let wanted = stream::iter(part).take_while(|_| future::ready(!interruption.is_requested()));
        let results = wanted.map(async |(payload, write)| (payload.clone(), eraser.write(write, &user).await));
        let results: Vec<_> = results.buffered(CONCURRENT_REQUESTS).inspect(|_| progress.inc(1)).collect().await;
        report.is_interrupted |= results.len() < part.len();
        for (payload, result) in results {
            match result {
                Ok(()) => report.erased.push(payload),
                Err(failure) => report.left.push(payload.left(failure.to_string(), eraser.again("to continue"))),
            }
        }
    }
    progress.finish_and_clear();
    Ok(report)
}

impl Eraser<'_> {
    async fn plan(self) -> Result<Plan, Failure> {
        let Self { aws, system, entity } = self;
        let mut plan = Plan::default();
        for waiting in timers::with_fired(aws, system, entity, usize::MAX, &BTreeSet::new()).await {
            let timer = &waiting.timer;
            plan.kinds.insert(split(&timer.aggregate).0.to_owned());
            let payload = Payload {
                place: "timers".to_owned(),
                id: timer.name.clone(),
                event_type: timer.event_type.clone(),
                note: match timer.fired_at {
                    Some(at) => {
                        format!("fired at {} UTC; its event is dropped unless it is claimed", wording::time(at))
                    }
                    None => format!("due at {} UTC; never fires", wording::time(timer.due_at)),
                },
                next: None,
            };
            plan.writes.push((payload, Write::Timer(Box::new(waiting))));
        }
        for table in system.values(Setting::OutboxTable) {
            aws.gaps.note(self.find_rows(table, &mut plan).await);
        }
        for table in system.values(Setting::QuarantineTable) {
            aws.gaps.note(self.find_messages(table, &mut plan).await);
        }
        for table in system.values(Setting::PendingCallsTable) {
            aws.gaps.note(self.find_calls(table, &mut plan).await);
        }
        plan.kinds.remove("");
        if plan.kinds.is_empty() {
            note_mistyped(aws, system, entity).await;
        }
        if plan.kinds.len() > 1 {
            let names: Vec<String> = plan.kinds.iter().map(|kind| format!("{kind}#{}", entity.id)).collect();
            return Err(Failure::Usage(text!("several entities have this id; type one of {}", names.join(", "))));
        }
        let timers = plan.writes.iter().filter_map(|(_, write)| match write {
            Write::Timer(waiting) => Some(&**waiting),
            Write::Row(_) | Write::Message(_) => None,
        });
        self.refuse_pending_work(timers).await?;
        Ok(plan)
    }

    async fn write(self, write: &Write, user: &str) -> Result<(), Failure> {
        match write {
            Write::Timer(waiting) => {
                let cancelled = waiting.change(self.aws, Verb::Cancel).await;
                cancelled.map_err(|error| not_changed(self.system, waiting, Verb::Cancel, error))
            }
            Write::Row(row) => self.delete_row(row).await,
            Write::Message(removal) => self.remove_message(removal, user).await,
        }
    }

    /// Returns the advice to repeat this command.
    fn again(self, when: &str) -> Text {
        Text::caption(&format!("erase again {when}")) + Suggest::Erase.of(&self.entity.to_string(), &self.system.scope)
    }
}

impl Payload {
    fn left(self, note: impl Into<String>, next: Text) -> Self {
        Self { note: note.into(), next: Some(next), ..self }
    }
}

impl Report for Erased {
    /// A table that could not be read can have payload.
    fn judges_system(&self) -> bool {
        true
    }

    fn needs_attention(&self) -> bool {
        !self.left.is_empty()
    }

    fn is_interrupted(&self) -> bool {
        self.is_interrupted
    }
}
