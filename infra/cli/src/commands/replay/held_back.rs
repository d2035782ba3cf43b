//! The events that a replay holds back, because sending them could do harm.

use std::collections::{BTreeMap, BTreeSet};

use oncebox::operations::StoredEvent;
use serde::{Serialize, Serializer};

use super::{Replay, command};
use crate::commands::events::{self, Events};
use crate::commands::overtaking;
use crate::conditional::Conditional;
use crate::deployment::system::System;
use crate::refusal::{Refusal, Refusals};
use crate::shell::Suggest;
use crate::tables::outbox::id_of;
use crate::wording::{at_least, count};

/// The events that are remembered for each consumer and reason.
const MAX_EVENTS: usize = 1000;
/// Those of them that the terminal names.
const MAX_NAMED: usize = 20;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(tag = "reason", rename_all = "snake_case")]
pub(super) enum Reason {
    Discarded,
    Edited,
    Moved {
        /// Whether the events are also older than the consumer's queue.
        #[serde(skip)]
        is_older: bool,
    },
    /// Older than the consumer's queue or tables.
    Older,
    /// A doubt that no flag lifts.
    Doubtful {
        cause: String,
    },
    LostInRestore,
    Overtaken,
    UnknownOrder,
}

/// Who would be harmed by an event, and why.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Hold {
    /// The name that selects the consumer, or `None` for the subscribers outside the selection.
    pub(super) consumer: Option<String>,
    #[serde(flatten)]
    pub(super) reason: Reason,
}

/// The aggregate and the id of each event. A replay can judge an event several times.
type Held = BTreeSet<(String, String)>;

#[derive(Debug, Default)]
pub(crate) struct HeldBack(BTreeMap<Hold, Held>);

impl HeldBack {
    pub(super) fn add(&mut self, hold: Hold, event: &StoredEvent) {
        let events = self.0.entry(hold).or_default();
        if events.len() < MAX_EVENTS {
            events.insert((event.aggregate.clone(), id_of(event)));
        }
    }

    /// Returns what is held back for each consumer and reason.
    pub(super) fn refusals(&self, system: &System, replay: &Replay) -> Refusals {
        let refusal = |(hold, events): (&Hold, &Held)| Refusal {
            cause: hold.describe(events).into(),
            lifted_by: hold.lifted_by(events, system, replay),
        };
        self.0.iter().map(refusal).collect()
    }
}

impl Hold {
    fn describe(&self, events: &Held) -> String {
        let who = self.consumer.as_deref().unwrap_or("other subscribers");
        let number = format!("{}{}", at_least(events.len() == MAX_EVENTS), count(events.len(), "event"));
        let why = match &self.reason {
            Reason::Discarded => "that an operator has discarded",
            Reason::Edited => "that an operator has edited",
            Reason::Moved { .. } => "that another consumer has handled, from which the handler can have moved",
            Reason::Older => "from before its queue or tables, which other code can have applied",
            Reason::Doubtful { cause } => &format!("in doubt ({cause})"),
            Reason::LostInRestore => "that a restore has lost, which needs a redo",
            Reason::Overtaken => "that could overwrite what later events have written",
            Reason::UnknownOrder => "whose later events could not be read",
        };
        let ids = Vec::from_iter(events.iter().take(MAX_NAMED).map(|(_, id)| id.as_str())).join(", ");
        format!("{who}: {number} {why}: {ids}{}", if events.len() > MAX_NAMED { ", …" } else { "" })
    }

    /// Returns the commands that send these events all the same.
    fn lifted_by(&self, events: &Held, system: &System, replay: &Replay) -> Vec<Conditional> {
        let command = |replay: &Replay| command(replay, replay.after.as_deref(), &system.scope);
        let to_consumer = Replay { consumer: self.consumer.clone(), ..replay.clone() };
        let who = self.consumer.as_deref().unwrap_or_default();
        let one_by_one = |condition: String| {
            let send = |(aggregate, id): &(String, String)| {
                let aggregate = events::aggregate(aggregate).ok();
                let events = Events { aggregate, event: Some(id.clone()), ..Events::default() };
                Conditional::new(&condition, command(&Replay { events, after: None, ..to_consumer.clone() }))
            };
            Vec::from_iter(events.iter().take(MAX_NAMED).map(send))
        };
        match &self.reason {
            Reason::Discarded | Reason::Edited => {
                one_by_one(format!("{who} must apply the event, and it was not applied by hand or after an edit"))
            }
            Reason::Doubtful { .. } => {
                one_by_one(format!("{who} must apply the event, and your data shows that it has not"))
            }
            Reason::Moved { is_older } => {
                let condition = format!("{who} is catching up, and does not repeat the other consumer's effects");
                let catch_up = replay.catch_up || *is_older;
                vec![Conditional::new(condition, command(&Replay { moved: true, catch_up, ..to_consumer }))]
            }
            Reason::Older => {
                let condition =
                    format!("{who} is catching up, and no older code or earlier inbox has applied these events");
                vec![Conditional::new(condition, command(&Replay { catch_up: true, ..to_consumer }))]
            }
            Reason::LostInRestore => {
                let condition = "you have paused the consumers, and deployed the restored tables";
                vec![Conditional::new(condition, Suggest::Restore.within(&system.scope))]
            }
            Reason::Overtaken | Reason::UnknownOrder => vec![overtaking::out_of_order(command(replay))],
        }
    }
}

impl Serialize for HeldBack {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Entry<'a> {
            #[serde(flatten)]
            hold: &'a Hold,
            events: Vec<&'a String>,
        }
        let entries =
            self.0.iter().map(|(hold, events)| Entry { hold, events: events.iter().map(|(_, id)| id).collect() });
        serializer.collect_seq(entries)
    }
}
