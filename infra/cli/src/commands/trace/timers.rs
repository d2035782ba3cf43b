//! Adds what still waits for an entity, what people did to its timers and its payload, and what became of those timers.

use std::time::Duration;

use oncebox::event::Envelope;
use oncebox::operations::Timers;

use super::story::{Request, TimerState, Trace};
use crate::aws::Aws;
use crate::commands::timers::{Shown, advice, arguments};
use crate::deployment::system::{Function, Setting, System};
use crate::failure::Failure;
use crate::shell::quoted;
use crate::tables::audit::{self, Action, FOR_THE_EVENT};
use crate::tables::entity::{Entity, split};
use crate::tables::outbox::{Row, id_of};
use crate::tables::timers::{self, Waiting};
use crate::wording;

/// Timers in which an id without a type is searched.
const MAX_SCANNED: usize = 5000;
/// Bytes of the longest text that can be a key of both tables.
const MAX_KEY: usize = 2000;
/// For how long the table keeps the row of a fired timer, and the claim of its event.
const REMEMBERED_FOR: Duration = Duration::from_hours(90 * 24);

/// `kept` has the entity's rows in the outbox.
pub(super) async fn add(aws: &Aws, system: &System, text: &str, kept: &[Row], trace: &mut Trace) {
    let Some(entity) = text.parse::<Entity>().ok().filter(|_| text.len() <= MAX_KEY) else { return };
    let kinds = trace.all().iter().map(|(event, _)| split(&event.timeline.aggregate).0.to_owned()).collect();

    // A timer that is missing was cancelled, unless something could not be read.
    let reader = aws.without_gaps();
    let found = timers::with_fired(&reader, system, &entity, MAX_SCANNED, &kinds).await;
    let is_whole = reader.gaps.all().is_empty();
    aws.gaps.append(&reader.gaps);

    let waiting = found.iter().filter(|one| one.timer.fired_at.is_none());
    trace.timers = waiting.map(|one| Shown::new(&one.timer, aws.database.now())).collect();
    trace.next.extend(advice(&trace.timers, &system.scope));

    let known = Known { aws, system, entity: &entity, found: &found, is_whole, kept };
    for table in system.values(Setting::QuarantineTable) {
        for action in aws.gaps.note(audit::of_entity(aws, table, &entity.id).await).unwrap_or_default() {
            trace.actions.push(known.request(action).await);
        }
    }
}

/// What the tables say about the timers of one entity.
struct Known<'a> {
    aws: &'a Aws,
    system: &'a System,
    entity: &'a Entity,
    /// The timers that wait or have fired.
    found: &'a [Waiting],
    /// Whether these are all.
    is_whole: bool,
    kept: &'a [Row],
}

impl Known<'_> {
    async fn request(&self, action: Action) -> Request {
        let Some((command, event_id)) =
            action.name.rsplit_once(FOR_THE_EVENT).filter(|(command, _)| command.starts_with("timers "))
        else {
            return Request { action, timer: None };
        };
        let timer = self.aws.gaps.note(self.state(command, event_id, action.at).await).flatten();
        Request { timer, action: Action { name: command.to_owned(), ..action.clone() } }
    }

    /// Returns the state of the timer that a command has found at the time `at`, if the tables still show it.
    async fn state(&self, command: &str, event_id: &str, at: i64) -> Result<Option<TimerState>, Failure> {
        let Self { aws, system, entity, found, .. } = *self;
        if let Some(Waiting { timer, .. }) = found.iter().find(|one| one.timer.event_id == event_id) {
            return Ok(Some(if timer.fired_at.is_some() { TimerState::Fired } else { TimerState::Waiting }));
        }
        // The records are those of all entities with this id.
        let was_read = entity.kind.is_none() || command.contains(&format!(" {} ", quoted(&entity.to_string())));
        if !self.is_whole || !was_read || wording::age(at, aws.database.now()) > REMEMBERED_FOR {
            return Ok(None);
        }

        let kept = self.kept.iter().find(|row| id_of(&row.event) == event_id);
        let event = kept.and_then(|row| Envelope::parse(&row.event.body).ok());
        let (mut is_claimed, mut is_cancelled) = (false, false);
        for table in system.values(Setting::TimersTable) {
            let (timers, action) = (Timers::new(aws.database.clone(), table), format!("read the timers in {table}"));
            match &event {
                Some(event) => is_cancelled |= timers.is_cancelled(event).await.map_err(Failure::of(action))?,
                None => is_claimed |= timers.is_claimed(event_id).await.map_err(Failure::of(action))?,
            }
        }
        if is_claimed || event.is_some() && !is_cancelled {
            return Ok(Some(TimerState::Fired));
        }

        // Before stored format 10, a timer that has fired leaves no row either.
        let leaves_no_row = |function: &Function| function.fires_timers() && !function.has_format_10();
        if !is_cancelled && system.functions.iter().any(leaves_no_row) {
            return Ok(None);
        }
        let is_set_again = found.iter().any(|one| command.ends_with(&format!(" {}", arguments(&one.timer))));
        Ok(Some(if is_set_again { TimerState::SetAgain } else { TimerState::Cancelled }))
    }
}
