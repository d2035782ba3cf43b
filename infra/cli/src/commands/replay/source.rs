//! Which outbox a replay reads, and which of its events it may send.

use jiff::Timestamp;
use oncebox::operations::StoredEvent;

use super::Replay;
use crate::commands::events::nothing_kept;
use crate::commands::repair;
use crate::deployment::connections::{Connections, Outbox};
use crate::deployment::subscriptions::Reach;
use crate::deployment::system::{Function, Setting, System};
use crate::failure::Failure;
use crate::shell::Options;
use crate::text::text;

/// One outbox, and who gets its events.
pub(super) struct Source<'a> {
    pub(super) connections: &'a Connections,
    pub(super) outbox: &'a Outbox,
    /// The consumer whose queue gets the events. Without one, they take their usual routes.
    pub(super) only: Option<&'a Function>,
    /// Whether the table is another service's, whose events can be those of other tenants.
    is_foreign: bool,
    names_event: bool,
}

/// Whether an event is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Admission {
    Sent,
    /// It is not for the consumer.
    Refused,
    /// It can be for the consumer, so the answer gives this reason.
    Withheld(&'static str),
}

impl<'a> Source<'a> {
    pub(super) fn choose(system: &'a System, connections: &'a Connections, replay: &Replay) -> Result<Self, Failure> {
        let only = replay.consumer.as_deref().map(|name| system.consumer(name)).transpose()?;
        let outbox = match &replay.outbox {
            Some(table) => named(system, connections, table.trim(), only)?,
            None => selected(system, connections, only)?,
        };
        if let Some(unread) =
            connections.subscriptions.unread.iter().find(|one| outbox.addresses().any(|to| to == one.topic))
        {
            return Err(Failure::Failed(unread.problem.clone().into()));
        }

        let is_foreign = only.is_some_and(|consumer| outbox.is_foreign_to(consumer));
        if let Some(consumer) = only.filter(|_| is_foreign || replay.missing)
            && !connections.subscriptions.any_leads_to(&outbox.routes, consumer)
            && let Some(broken) =
                connections.broken(consumer).iter().find(|one| outbox.addresses().any(|to| to == one.topic))
        {
            return Err(Failure::Usage(repair::subscribe(consumer.owner(), broken).into()));
        }
        Ok(Self { connections, outbox, only, is_foreign, names_event: replay.events.event.is_some() })
    }

    /// Returns the quarantine table that records the replay. No command writes to another service's table.
    pub(super) fn record(&self) -> Option<&'a str> {
        match self.only.filter(|_| self.is_foreign) {
            Some(consumer) => consumer.setting(Setting::QuarantineTable),
            None => self
                .connections
                .publishing
                .relays(&self.outbox.table)
                .find_map(|one| one.setting(Setting::QuarantineTable)),
        }
    }

    /// Applies the subscription's filter, because a queue has none.
    pub(super) fn admit(&self, event: &StoredEvent, now: Timestamp) -> Admission {
        let Some(consumer) = self.only else { return Admission::Sent };
        match self.connections.reach(consumer, self.outbox, event) {
            Reach::Refused => Admission::Refused,
            Reach::Unsubscribed => {
                Admission::Withheld("the consumer is not subscribed to their topic; subscribe first")
            }
            _ if !self.is_foreign => Admission::Sent,
            Reach::Unread => Admission::Withheld("no route says where they go"),
            Reach::Transformed => Admission::Withheld("the consumer's rule transforms them"),
            _ if consumer.has_forgotten(event, now) => {
                Admission::Withheld("they are older than the consumer's inbox window")
            }
            Reach::Unevaluated if !self.names_event => Admission::Withheld(
                "the consumer's filter could not be evaluated; --event sends one that you have checked",
            ),
            Reach::Unevaluated | Reach::Accepted => Admission::Sent,
        }
    }

    /// Names the subscribers that get the events without a forecast.
    pub(super) fn other_subscribers(&self, system: &System) -> Vec<String> {
        if self.only.is_some() {
            Vec::new()
        } else {
            Vec::from_iter(self.connections.other_subscribers(system, self.outbox))
        }
    }

    /// Names the sources whose events this replay does not send.
    pub(super) fn other_sources(&self, system: &System) -> Vec<String> {
        let others =
            choices(system, self.connections, self.only).filter(|(outbox, _)| outbox.table != self.outbox.table);
        let others =
            others.map(|(outbox, options)| format!("the outbox {} is not read; replay it with{options}", outbox.table));
        others.chain(self.connections.other_senders(system)).collect()
    }
}

/// Returns the only selected outbox that keeps events.
fn selected<'a>(system: &System, connections: &'a Connections, only: Option<&Function>) -> Result<&'a Outbox, Failure> {
    let kept = Vec::from_iter(connections.kept().filter(|outbox| outbox.is_selected));
    match kept.as_slice() {
        [outbox] => Ok(outbox),
        [] if connections.outboxes.is_empty() => {
            let causes = String::from_iter(connections.other_senders(system).iter().map(|cause| format!("; {cause}")));
            Err(Failure::Failed(text!("no outbox is selected, and none feeds the selected consumers{causes}")))
        }
        [] if choices(system, connections, only).next().is_none() => Err(nothing_kept()),
        [] => Err(Failure::Usage(text!("no selected outbox keeps events; {}", advice(system, connections, only)))),
        several => {
            let tables = Vec::from_iter(several.iter().map(|outbox| outbox.table.as_str())).join(", ");
            let advice = advice(system, connections, only);
            Err(Failure::Usage(text!("the system has several outbox tables ({tables}); {advice}")))
        }
    }
}

/// Returns the outbox of `--outbox`, if the selection may replay it.
fn named<'a>(
    system: &System,
    connections: &'a Connections,
    table: &str,
    only: Option<&Function>,
) -> Result<&'a Outbox, Failure> {
    let outbox =
        connections.outbox(table).filter(|outbox| only.is_none_or(|one| connections.is_judged_at(outbox, one)));
    match outbox {
        None => {
            let whom = only.map_or("a selected consumer", Function::owner);
            let advice = advice(system, connections, only);
            Err(Failure::Usage(text!("no outbox {table:?} feeds {whom}; {advice}")))
        }
        Some(outbox) if outbox.keep_days == 0 => Err(Failure::Failed(outbox.keeps_nothing().into())),
        Some(outbox) if !outbox.is_selected && only.is_none() => Err(Failure::Usage(text!(
            "the outbox {table} is outside the selection, so its events go only to one consumer's queue; add --consumer"
        ))),
        Some(outbox) => Ok(outbox),
    }
}

fn advice(system: &System, connections: &Connections, only: Option<&Function>) -> String {
    let options = Vec::from_iter(choices(system, connections, only).map(|(_, options)| options.to_string()));
    if options.is_empty() {
        "no outbox with kept events does".to_owned()
    } else {
        format!("choose with{}", options.join(" or"))
    }
}

/// Returns each outbox that can be replayed, with the options for that.
fn choices<'a>(
    system: &'a System,
    connections: &'a Connections,
    only: Option<&'a Function>,
) -> impl Iterator<Item = (&'a Outbox, Options)> {
    connections.kept().filter_map(move |outbox| {
        let table = Options::NONE.with("outbox", &outbox.table);
        match only {
            Some(consumer) => connections.is_judged_at(outbox, consumer).then_some((outbox, table)),
            None if outbox.is_selected => Some((outbox, table)),
            None => {
                let consumer = system.consumers().find(|consumer| connections.feeds(outbox, consumer))?;
                Some((outbox, table.with("consumer", system.unique_name(consumer))))
            }
        }
    })
}
