//! Lists what is in quarantine.

use std::collections::{BTreeMap, BTreeSet};

use futures::stream::{self, StreamExt};
use oncebox::operations::Summary;
use oncebox::quarantine::Reason;
use serde::Serialize;

use super::filter::{Filter, select};
use super::saved_list::SavedList;
use crate::aws::Aws;
use crate::commands::report::Report;
use crate::conditional::Conditional;
use crate::deployment::system::{CONCURRENT_REQUESTS, Function, System};
use crate::failure::Failure;
use crate::shell::{Options, Suggest};
use crate::tables::audit;
use crate::tables::quarantined::{self, Case};
use crate::tables::reader::Reader;
use crate::text::{Text, text};
use crate::wording::count;

const BY_HAND: &str = "you will do the work of all these messages by hand";
const ONLY_REMOVE: &str = "you want to remove the messages, and accept that later copies can be applied";

/// What is in quarantine: groups, and the first messages.
#[derive(Debug, Default, Serialize)]
pub(crate) struct List {
    pub(crate) total: usize,
    pub(crate) groups: Vec<Group>,
    pub(crate) messages: Vec<Message>,
    /// The saved list of all messages.
    pub(crate) list: Option<String>,
    /// Whether a cap has left messages unread.
    #[serde(skip)]
    pub(crate) has_more: bool,
    #[serde(skip)]
    pub(crate) filter: Filter,
    /// Whether any message has several events.
    #[serde(skip)]
    pub(crate) has_several_events: bool,
    #[serde(skip)]
    pub(crate) scope: Options,
}

#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct Group {
    pub(crate) consumer: String,
    pub(crate) reason: String,
    pub(crate) event_type: String,
    pub(crate) messages: usize,
    /// Epoch milliseconds of the oldest and the newest failure.
    pub(crate) first_failed_at: i64,
    pub(crate) last_failed_at: i64,
    /// The error of one message.
    pub(crate) example: String,
}

#[derive(Debug, Clone, Serialize)]
pub(crate) struct Message {
    pub(crate) id: String,
    pub(crate) consumer: String,
    pub(crate) reason: String,
    pub(crate) event_type: String,
    pub(crate) aggregate_id: String,
    pub(crate) last_failed_at: i64,
    pub(crate) detail: String,
    /// Whether it was edited and not redriven since. The error is then from before the edit, and the time is the edit's.
    pub(crate) is_edited: bool,
    /// Its table and partition key, if it has changed since its first failure, as it does by an edit.
    #[serde(skip)]
    changed_in: Option<(String, String)>,
    #[serde(skip)]
    pub(crate) fingerprint: u64,
    #[serde(skip)]
    pub(crate) event_key: Option<String>,
}

/// What is collected of all selected messages, also of those beyond the limit.
#[derive(Default)]
struct Totals {
    /// By consumer, reason and event type.
    groups: BTreeMap<(String, String, String), Group>,
    /// `None` until the first message.
    saved: Option<SavedList>,
}

/// Lists messages, and saves the list of all of them for an action. Reads `max_rows` of each table.
pub(crate) async fn list(
    aws: &Aws,
    system: &System,
    filter: &Filter,
    limit: usize,
    max_rows: usize,
) -> Result<List, Failure> {
    // The index can lack the bodies, so a search through all of them reads the table itself.
    let reads_table = filter.text.contains.is_some() && filter.consumer.is_none() && max_rows == usize::MAX;
    let mut list = List { scope: system.scope.clone(), filter: filter.clone(), ..List::default() };
    let mut totals = Totals::default();

    for (table, quarantine) in system.quarantines(aws) {
        let mut reader = if reads_table {
            Reader::scan(aws, &table).showing("messages in quarantine")
        } else {
            quarantined::reader(aws, &table, filter.consumer.as_deref(), max_rows)
        };
        while let Some(rows) = reader.next().await? {
            for entry in select(&quarantine, filter, rows).await? {
                let case = Case::new(system, &table, &entry);
                list.has_several_events |= case.has_several_events;
                totals.add(aws, &case, &entry)?;
                if reads_table || list.messages.len() < limit {
                    list.messages.push(Message::new(case, entry));
                }
            }
            if reads_table {
                // This is the order of the index.
                list.messages.sort_by(|a, b| (&a.consumer, a.last_failed_at).cmp(&(&b.consumer, b.last_failed_at)));
                list.messages.truncate(limit);
            }
        }
        list.has_more |= !reader.is_complete();
    }
    if list.has_more {
        let all = Suggest::ListQuarantine.within(&system.scope).options(filter.options());
        aws.gaps.add(text!("only the first messages in quarantine were read; this lists all: ") + all);
    }

    stream::iter(&mut list.messages).for_each_concurrent(CONCURRENT_REQUESTS, |one| one.note_edit(aws)).await;
    list.groups = totals.groups.into_values().collect();
    list.groups.sort_by_key(|group| std::cmp::Reverse(group.messages));
    if let Some(saved) = totals.saved {
        list.total = saved.length;
        list.list = Some(saved.finish()?);
    } else if let Some(name) = &filter.consumer {
        check_owner(system, name)?;
    }
    Ok(list)
}

/// Refuses a name that no function has, because an empty list would hide the mistake.
fn check_owner(system: &System, name: &str) -> Result<(), Failure> {
    let names: BTreeSet<&str> = system.functions.iter().map(Function::owner).collect();
    if names.contains(name) {
        return Ok(());
    }
    let names = names.into_iter().collect::<Vec<_>>().join(", ");
    Err(Failure::Usage(text!("no function of the system is {name:?}; it has {names}")))
}

impl Totals {
    /// Saves a message in the list, and counts it in its group.
    fn add(&mut self, aws: &Aws, case: &Case, entry: &Summary) -> Result<(), Failure> {
        match &mut self.saved {
            Some(saved) => saved.add(case)?,
            none => none.insert(SavedList::create(aws)?).add(case)?,
        }

        let key = (case.owner.clone(), case.reason.clone(), entry.event_type.clone());
        let group = self.groups.entry(key).or_insert_with(|| Group {
            consumer: case.owner.clone(),
            reason: case.reason.clone(),
            event_type: entry.event_type.clone(),
            first_failed_at: entry.first_failed_at,
            example: entry.detail.clone(),
            ..Group::default()
        });
        group.messages += 1;
        group.first_failed_at = group.first_failed_at.min(entry.first_failed_at);
        group.last_failed_at = group.last_failed_at.max(entry.last_failed_at);
        Ok(())
    }
}

impl Message {
    fn new(case: Case, entry: Summary) -> Self {
        Self {
            fingerprint: case.fingerprint(),
            is_edited: false,
            changed_in: (entry.first_failed_at != entry.last_failed_at).then_some((case.table, case.pk)),
            id: case.id,
            consumer: case.owner,
            reason: case.reason,
            event_type: entry.event_type,
            aggregate_id: entry.aggregate_id,
            last_failed_at: entry.last_failed_at,
            detail: entry.detail,
            event_key: entry.event_key,
        }
    }

    async fn note_edit(&mut self, aws: &Aws) {
        let Some((table, pk)) = &self.changed_in else { return };
        let actions = aws.gaps.note_detail(audit::find(aws, table, pk).await).unwrap_or_default();
        self.is_edited = audit::is_edit(&actions, self.last_failed_at, &format!("{}: {}", self.reason, self.detail));
    }
}

impl List {
    pub(crate) fn is_filtered(&self) -> bool {
        self.filter != Filter::default()
    }

    /// Returns the saved list if its messages can be repaired together. They must have one reason, because otherwise garbage is
    /// mixed with what customers wait for. Only a person can decide about unknown calls, one by one.
    pub(crate) fn repairable(&self) -> Option<&str> {
        let reasons = self.reasons();
        self.list.as_deref().filter(|_| reasons.len() == 1 && !reasons.contains(Reason::Unknown.as_str()))
    }

    /// Returns what to type next. `event` is the id of the message to trace, and `which` describes it.
    pub(crate) fn next(&self, event: &str, which: &str) -> Vec<Text> {
        let (scope, messages) = (&self.scope, count(self.total, "message"));
        let trace = Suggest::Trace.of(event, scope);
        let mut next = vec![Text::either(&format!("see what to do with {which}")) + trace.clone()];
        if let Some(list) = self.repairable() {
            next.push(Text::or(&format!("fix the cause, and send {messages} back")) + Suggest::Redrive.of(list, scope));
        } else {
            for reason in self.reasons().into_iter().filter(|reason| *reason != Reason::Unknown.as_str()) {
                let narrower = Filter { reason: Some(reason.to_owned()), ..self.filter.clone() };
                let list = Suggest::ListQuarantine.within(scope).options(narrower.options());
                next.push(Text::or(&format!("list those with the reason {reason}, to repair them together")) + list);
            }
        }
        if next.len() > 1 { next } else { vec![trace.which(&format!("says what to do with {which}"))] }
    }

    /// Returns the ways to end the messages of each consumer without a redrive.
    pub(crate) fn discards(&self) -> Vec<Conditional> {
        let Some(list) = self.repairable() else { return Vec::new() };
        let consumers = BTreeSet::from_iter(self.groups.iter().map(|group| &group.consumer));
        let mut discards = Vec::new();
        for &consumer in &consumers {
            let own = Options::NONE.with_each("consumer", (consumers.len() > 1).then_some(consumer));
            let command = |kind: Suggest| kind.of(list, &self.scope).options(own.clone());
            // Garbage has no event, and thus no inbox row.
            if self.groups.iter().any(|group| group.consumer == *consumer && !group.event_type.is_empty()) {
                discards.push(Conditional::final_discard(consumer, BY_HAND, command));
            }
            discards.push(Conditional::plain_discard(consumer, ONLY_REMOVE, command));
        }
        discards.into_iter().map(|one| one.covering(self.has_several_events)).collect()
    }

    fn reasons(&self) -> BTreeSet<&str> {
        self.groups.iter().map(|group| &*group.reason).collect()
    }
}

impl Report for List {
    fn judges_system(&self) -> bool {
        true
    }

    fn needs_attention(&self) -> bool {
        self.total > 0
    }
}
