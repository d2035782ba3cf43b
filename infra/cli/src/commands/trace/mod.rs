//! What happened to an event, or to all events of an entity.
//!
//! [`search`] finds the events. For each one, [`stored`] reads the tables of every function, and [`publication`] and
//! [`delivery`] explain what these leave open. [`remedy`] advises on a message in quarantine, and [`story`] arranges the
//! events by their causes.
//!
//! A story comes from kept outbox rows and their `causationid`. An index of the inbox by entity would cost one more
//! write for every applied event, and would still miss consumers without an inbox.

mod capped;
mod delivery;
mod forecast;
mod mistyped;
mod publication;
mod remedy;
mod search;
mod stored;
pub(crate) mod story;
#[cfg(test)]
mod tests;
mod timers;

use std::collections::{BTreeMap, BTreeSet};

use futures::stream::{self, StreamExt};
use oncebox::operations::event_key;
use serde_json::Value;

use self::delivery::{Delivery, Unproven};
use self::search::Lead;
use self::stored::{Stored, Tables};
use self::story::{Event, Step, Timeline, Trace, What};
use super::quarantine::overtaken::OrderCheck;
use super::repair;
use crate::aws::Aws;
use crate::deployment::connections::{Connections, Outbox};
use crate::deployment::senders::Senders;
use crate::deployment::system::{CONCURRENT_REQUESTS, Function, KEEP_EVENTS, System};
use crate::judge::Judge;
use crate::progress;
use crate::rules::{self, Warning};
use crate::shell::{Suggest, quoted};
use crate::tables::existing_keys::Partitions;
use crate::tables::outbox::{Row, Search};
use crate::text::{Text, text};
use crate::wording::count;

/// Events whose consumers are asked at the same time.
const CONCURRENT_EVENTS: usize = 2;

/// Tells the story of what `text` identifies: an event, a message that is no event, or an entity.
pub(crate) async fn run(aws: &Aws, system: &System, text: &str) -> Trace {
    let mut connections = Connections::read(aws, system).await;
    connections.note_unread(&aws.gaps);
    // The story is complete without the other senders, and the doctor says what cannot be read.
    let senders = Senders::read(&aws.without_gaps(), system, &mut connections).await;
    let connections = &connections;
    let mut outbox = Search::run(aws, system, connections, text).await;
    let judge = Judge::new(aws, system, connections, None);
    let tracer =
        Tracer { aws, system, connections, judge, unproven: Unproven::default(), order: OrderCheck::new(aws, system) };
    let mut trace = tracer.story(text, &outbox).await;
    mistyped::check(aws, system, &outbox, &mut trace).await;
    // A pasted id often has spaces around it, but an id can also have its own.
    if trace.is_empty() && !["", text].contains(&text.trim()) {
        return Box::pin(run(aws, system, text.trim())).await;
    }
    // Quarantine and logs name the entity of a failed event, which leads to a row that the cap has hidden.
    if !outbox.has_event()
        && let Some(event) = trace.searched_event().filter(|event| !event.timeline.aggregate.is_empty())
    {
        outbox.look_in(&event.timeline.aggregate).await;
        if outbox.has_event() {
            trace = tracer.story(text, &outbox).await;
        }
    }

    trace.has_unknown_result = tracer.note_unknown_results(&trace);
    trace.warnings = tracer.warnings(&trace, &senders).await;
    // An event without a row can be of any selected outbox.
    let has_all_rows = !trace.is_empty() && trace.all().len() == outbox.rows.len() && trace.limits.is_empty();
    let is_about =
        |one: &Outbox| one.is_selected && !has_all_rows || outbox.rows.iter().any(|row| row.table == one.table);
    trace.left_out =
        connections.left_out(system, is_about).into_iter().map(Text::from).chain(outbox.left_out.clone()).collect();
    if !trace.is_empty() || trace.same_id.is_empty() {
        let is_hidden = capped::note(aws, system, connections, &outbox, &mut trace);
        if trace.is_empty() {
            tracer.explain_empty(&mut trace, is_hidden);
        }
    }
    let cut_off = repair::cut_off(system, connections);
    trace.has_cut_off_consumer = !cut_off.is_empty();
    trace.next.splice(..0, cut_off);
    let is_receiver = |one: &&Function| trace.steps().any(|step| step.replays_to.as_ref() == Some(&one.name));
    trace.before_replay = repair::cautions(aws, system, connections, system.consumers().filter(is_receiver)).await;
    trace.add_gaps(&aws.gaps);
    trace
}

struct Tracer<'a> {
    aws: &'a Aws,
    system: &'a System,
    connections: &'a Connections,
    judge: Judge<'a>,
    unproven: Unproven,
    order: OrderCheck<'a>,
}

impl Tracer<'_> {
    async fn story(&self, text: &str, outbox: &Search<'_>) -> Trace {
        let rows = outbox.rows.clone();
        let event = match rows.iter().find(|row| row.is(text)) {
            Some(row) => {
                self.event(Lead { target: text.to_owned(), ..Lead::of_row(row.clone()) }, &Partitions::default()).await
            }
            None if outbox.has_entity() => None,
            None => self.without_row(text).await,
        };
        match event {
            Some(event) if outbox.has_event() => self.single(text, event, Vec::new()),
            Some(event) => self.single(text, event, self.events(rows.into_iter().map(Lead::of_row).collect()).await),
            None => {
                let (leads, types) =
                    search::find(self.aws, self.system, &self.connections.publishing, text, rows).await;
                let mut trace = self.entity(text, leads, &outbox.rows).await;
                trace.quarantined_types = types;
                trace
            }
        }
    }

    /// Says why nothing may have been found. `is_hidden` says that the outbox can have the event.
    fn explain_empty(&self, trace: &mut Trace, is_hidden: bool) {
        let first = if is_hidden {
            "If this is the id of an entity, search for TYPE#ID."
        } else {
            trace
                .next
                .push(Suggest::Status.within(&self.system.scope).which("shows consumers that are paused or crash"));
            "Check the id: only a whole id is found, not a part of it."
        };
        trace.limits.push(first.into());
        // An outbox that keeps nothing is explained for every entity.
        for outbox in self.connections.kept() {
            let (table, days) = (&outbox.table, count(outbox.keep_days as usize, "day"));
            trace.limits.push(text!("The outbox {table} keeps events for {days}, so older ones are not found."));
        }
        // The key of an inbox row has the event's source.
        let sources = Vec::from_iter(self.connections.publishing.event_sources()).join(", ");
        trace.limits.push(match sources.as_str() {
            _ if trace.searched.contains('#') => {
                "If this is the SOURCE#ID of an event, no inbox has a row for it. Such rows expire.".into()
            }
            "" => "The inboxes were not searched, because that needs the source of the event.".into(),
            _ => text!("The inboxes were searched only for events from {sources}. Their rows expire."),
        });
        trace.limits.push("If the event comes from another system, search for SOURCE#ID.".into());
    }

    /// Returns the story of one event or message, with the events that it is known to have caused.
    fn single(&self, text: &str, event: Event, mut caused: Vec<Event>) -> Trace {
        let entities = || [&event].into_iter().chain(&caused).map(|one| one.timeline.aggregate.as_str());
        let entity = entities().find(|entity| !entity.is_empty()).unwrap_or("ENTITY_ID");
        let is_applied = event.timeline.steps.iter().any(|step| step.what == What::Applied);
        let whole_story = is_applied.then(|| Suggest::Trace.of(entity, &self.system.scope));
        let focus = event.timeline.clone();
        caused.insert(0, event);
        let mut trace = Trace::new(text, caused);
        trace.focus = focus;
        trace.whole_story = whole_story;
        trace
    }

    /// Compares handlers and subscriptions. An event that no consumer gets leaves no trace, unless the outbox keeps it.
    async fn warnings(&self, trace: &Trace, senders: &Senders) -> Vec<Warning> {
        let subscriptions = &self.connections.own_subscriptions;
        if subscriptions.check_read().is_err() {
            return Vec::new();
        }
        let mut warnings = rules::disagreements(&self.aws.without_gaps(), self.system, subscriptions, senders).await;
        let types: BTreeSet<&String> = trace.all().into_iter().map(|(event, _)| &event.timeline.event_type).collect();
        // Where the outbox deletes published events, the story can lack the one that was not delivered.
        let is_whole = trace.limits.is_empty() && !types.is_empty();
        warnings.retain(|warning| !is_whole || types.contains(&warning.event_type));
        warnings
    }

    /// Notes messages that cannot be followed, and returns whether there is one. SQS gives each a new id, and an edit can change
    /// that of the event.
    fn note_unknown_results(&self, trace: &Trace) -> bool {
        let (scope, mut is_unknown) = (&self.system.scope, false);
        for (event, _) in trace.all() {
            for who in self.system.consumers().map(Function::owner) {
                is_unknown |= event.ends_with(What::FailedEarlier, who);
                if !event.ends_with(What::REDRIVE, who) {
                    continue;
                }
                is_unknown = true;
                let next = match event.new_key(who) {
                    Some(key) => text!("an edit has changed its id, see: ") + Suggest::Trace.of(key, scope),
                    None => {
                        text!("it can be in quarantine again under another id, see: ")
                            + Suggest::ListQuarantine.within(scope).option("consumer", who)
                    }
                };
                self.aws
                    .gaps
                    .add_expected(text!("{} was redriven, and its result is not known; ", event.target) + next);
            }
        }
        is_unknown
    }

    /// Finds a message, or an event that is in no outbox.
    async fn without_row(&self, text: &str) -> Option<Event> {
        let lead = Lead::guess(text);
        let partitions = self.partitions(std::slice::from_ref(&lead)).await;
        match self.message(text, &partitions).await {
            None => self.event(lead, &partitions).await,
            message => message,
        }
    }

    /// Searches the quarantine once for all events whose source is unknown.
    async fn partitions(&self, leads: &[Lead]) -> Partitions {
        let Self { aws, system, .. } = *self;
        let unknown = leads.iter().filter(|lead| lead.key.is_none());
        let keys: Vec<String> = unknown.flat_map(|lead| self.connections.publishing.event_keys(&lead.id)).collect();
        Partitions::scan(aws, system, &keys, system.functions.len()).await
    }

    async fn events(&self, leads: Vec<Lead>) -> Vec<Event> {
        let partitions = self.partitions(&leads).await;
        let progress = progress::reading("what the consumers did with the events");
        let events = stream::iter(leads).map(|lead| self.event(lead, &partitions)).buffered(CONCURRENT_EVENTS);
        let events: Vec<Option<Event>> = events.inspect(|_| progress.inc(1)).collect().await;
        progress.finish_and_clear();
        events.into_iter().flatten().collect()
    }

    async fn entity(&self, text: &str, mut leads: Vec<Lead>, kept: &[Row]) -> Trace {
        let system = self.system;
        // A webhook has no row, and that of another cause can be gone, but the inboxes know these events.
        let mut causes: BTreeSet<String> = leads.iter().filter_map(|lead| lead.caused_by.clone()).collect();
        causes.retain(|cause| leads.iter().all(|lead| lead.id != *cause));
        leads.extend(causes.iter().map(|cause| Lead::guess(cause)));
        let mut trace = Trace::new(text, self.events(leads).await);
        if self.connections.outboxes.iter().any(|outbox| outbox.is_selected && outbox.keep_days == 0) {
            trace.limits.push(text!(
                "The outbox deletes published events, so those that never failed can be missing here. For whole stories, \
                 {KEEP_EVENTS}."
            ));
        }
        timers::add(self.aws, system, text, kept, &mut trace).await;
        trace
    }

    /// Asks every function about an event. Returns `None` for a guess that none of them knows.
    async fn event(&self, mut lead: Lead, partitions: &Partitions) -> Option<Event> {
        let Self { aws, system, .. } = *self;
        let keys = lead.key.clone().map_or_else(|| self.connections.publishing.event_keys(&lead.id), |key| vec![key]);
        let stored = stream::iter(&system.functions).map(|function| {
            Tables { aws, system, function, partitions, order: &self.order, target: &lead.target }.read(&keys)
        });
        let stored: Vec<Stored> = stored.buffered(CONCURRENT_REQUESTS).collect().await;
        lead.key = lead.key.or_else(|| stored.iter().find_map(|one| one.key.clone()));
        if lead.is_guess {
            if *lead.key.as_ref()? == lead.target {
                search::id_in(&lead.target).clone_into(&mut lead.id);
            }
            let first = |of: fn(&Stored) -> &String| stored.iter().map(of).find(|text| !text.is_empty()).cloned();
            lead.aggregate = first(|one| &one.aggregate_id).unwrap_or_default();
            lead.event_type = match first(|one| &one.event_type) {
                Some(event_type) => event_type,
                // The row of a pending call does not have the type.
                None => search::in_logs(aws, system, &lead.id).await.pop().unwrap_or_default().event_type,
            };
        }
        let steps = self.steps(&lead, stored).await;
        let refused_by = self.refusals(&lead, &steps);
        let is_emitter =
            |one: &&Function| one.event_source().is_some_and(|source| lead.key == Some(event_key(source, &lead.id)));
        let emitted_by = system.consumers().find(is_emitter).map(|consumer| consumer.owner().to_owned());
        let Lead { id, key, target, event_type, aggregate, caused_by, row, .. } = lead;
        let outbox = row.as_ref().and_then(|row| self.connections.outbox(&row.table));
        let is_unselected = outbox.is_some_and(|outbox| !outbox.is_selected);
        let event_id = row.map_or_else(|| target.clone(), |_| id.clone());
        let timeline = Timeline { event_id, event_type, aggregate, steps };
        Some(Event { timeline, caused_by, emitted_by, caused: Vec::new(), refused_by, id, key, is_unselected, target })
    }

    /// Returns the filters that refuse an event, if it has reached no consumer.
    fn refusals(&self, lead: &Lead, steps: &[Step]) -> BTreeMap<String, Value> {
        let Self { system, connections, .. } = self;
        let row =
            lead.row.as_ref().filter(|_| steps.iter().all(|step| matches!(step.what, What::Written | What::Published)));
        let refusal = |consumer| {
            let filter = connections.refusing_filter(consumer, connections.outbox(&row?.table)?, &row?.event)?;
            Some((system.label(consumer).to_owned(), filter))
        };
        system.consumers().filter_map(refusal).collect()
    }

    /// Completes what each function has stored, and puts it in order.
    async fn steps(&self, lead: &Lead, stored: Vec<Stored>) -> Vec<Step> {
        let Self { aws, system, connections, judge, unproven, .. } = self;
        let (publishers, consumers): (Vec<_>, Vec<_>) =
            system.functions.iter().zip(&stored).partition(|(function, _)| function.is_publisher());
        let is_rejected = publishers.iter().flat_map(|(_, stored)| &stored.steps).any(|step| step.what.is_final());
        let is_sent =
            lead.row.as_ref().is_none_or(|row| row.event.published_at.is_some() || !row.event.accepted.is_empty());
        let mut later: Vec<Step> = stored.iter().flat_map(|one| one.steps.clone()).collect();
        if is_sent && !is_rejected {
            let open = stream::iter(consumers).map(|(consumer, stored)| {
                Delivery { aws, system, connections, judge, unproven, consumer, lead }.complete(&stored.steps)
            });
            later.extend(open.buffered(CONCURRENT_REQUESTS).collect::<Vec<_>>().await.into_iter().flatten());
        }
        for entry in
            lead.quarantined.iter().filter(|entry| system.functions.iter().all(|one| one.owner() != entry.owner))
        {
            let owner = quoted(&entry.owner);
            let next = vec![text!("no function of the system is {owner}; set the CONSUMER_NAME of its function")];
            later.push(Step { next, ..stored::quarantined(entry) });
        }
        later.sort_by_key(|step| step.at.unwrap_or(i64::MAX));
        [publication::steps(aws, system, connections, lead, is_rejected).await, later].concat()
    }

    /// Returns what happened to a message that is no event, which only its own consumer knows.
    async fn message(&self, target: &str, partitions: &Partitions) -> Option<Event> {
        let Self { aws, system, .. } = *self;
        let stored = stream::iter(system.consumers())
            .map(|function| Tables { aws, system, function, partitions, order: &self.order, target }.read_message());
        let mut steps: Vec<Step> = stored.buffered(CONCURRENT_REQUESTS).concat().await;
        steps.sort_by_key(|step| step.at);
        let timeline = Timeline { event_id: target.to_owned(), steps, ..Timeline::default() };
        (!timeline.steps.is_empty()).then(|| Event { timeline, target: target.to_owned(), ..Event::default() })
    }
}
