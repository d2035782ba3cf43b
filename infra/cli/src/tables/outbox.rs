//! Finds the rows of an event or an entity in the outbox tables.
//!
//! Only the entity is part of a row's partition key. A scan finds an event by its id, the aggregate types that the routes do
//! not name, and the events that were caused in other entities. That scan has a cap, beyond which only keys find rows.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::dynamodb::{Item, StoreError};
use oncebox::event::Envelope;
use oncebox::operations::StoredEvent;

use super::entity::split;
use super::entity_types::MAX_TYPES;
use super::reader::{Reader, estimated_rows};
use crate::aws::Aws;
use crate::aws::gaps::Weight;
use crate::deployment::connections::{Connections, Outbox};
use crate::deployment::system::System;
use crate::failure::Failure;
use crate::shell::Suggest;
use crate::text::{Text, text};

/// Rows of a table that a trace scans, because the answer must not take minutes.
pub(crate) const MAX_SCANNED: usize = 20_000;
/// Rows that one search returns. An entity can have any number of events.
pub(crate) const MAX_ROWS: usize = 50;
/// Caused events that a scan remembers.
const MAX_EFFECTS: usize = 50_000;

#[derive(Debug, Clone)]
pub(crate) struct Row {
    pub(crate) table: String,
    pub(crate) event: StoredEvent,
    /// Whether the row is in the index `pending`. If an outbox keeps rows, its sweeper reads only that index.
    pub(crate) has_pending: bool,
    /// Whether the row lists the destinations that have accepted it, so that the sweeper retries the standard ones at once.
    pub(crate) was_tried: bool,
}

impl Row {
    fn read(table: &str, item: &Item) -> Option<Self> {
        let has_pending = item.get("pending").is_some_and(AttributeValue::is_s);
        Some(Self {
            table: table.to_owned(),
            event: StoredEvent::read(item)?,
            has_pending,
            was_tried: item.contains_key("accepted"),
        })
    }

    /// Returns whether `text` is the id or the key of the event, or the sort key that the relay logs.
    pub(crate) fn is(&self, text: &str) -> bool {
        self.event.event_id == text || self.event.key.as_deref() == Some(text) || id_of(&self.event) == text
    }

    /// Returns whether `text` is the event's entity, with or without its type.
    pub(crate) fn is_of(&self, text: &str) -> bool {
        let aggregate = &self.event.aggregate;
        aggregate == text || aggregate.split_once('#').is_some_and(|(_, id)| id == text)
    }
}

/// Returns whether a row is published, by the relay's rule. Unlike [`StoredEvent`], this also reads an incomplete row.
pub(crate) fn is_published(row: &Item) -> bool {
    row.get("published_at").and_then(|time| time.as_n().ok()?.parse().ok()).is_some_and(|time: f64| time > 0.0)
}

/// Returns the id by which consumers know the event. The row of a timer or of a `Change` has another one as its sort key.
pub(crate) fn id_of(event: &StoredEvent) -> String {
    Envelope::parse(&event.body).map_or_else(|_| event.event_id.clone(), |envelope| envelope.id)
}

/// Returns the id of the event that caused the one in `body`.
pub(crate) fn cause_of(body: &str) -> Option<String> {
    Envelope::parse(body).ok()?.cause.causation_id
}

/// A search for the row of an event, or for the rows of an entity and of the events that these caused.
/// For an event without a row, such as a webhook, it finds the kept events that it has caused.
pub(crate) struct Search<'a> {
    aws: &'a Aws,
    system: &'a System,
    connections: &'a Connections,
    text: &'a str,
    pub(crate) types: BTreeSet<String>,
    /// For `TYPE#ID`, the types of the scanned rows that have this id.
    pub(crate) types_with_id: BTreeSet<String>,
    effects: Vec<Effect<'a>>,
    pub(crate) rows: Vec<Row>,
    /// The tables whose scan has ended at the cap.
    pub(crate) capped: Vec<&'a str>,
    /// What was not read of the outboxes outside the selection.
    pub(crate) left_out: BTreeSet<Text>,
}

/// Where an event is that another one has caused.
struct Effect<'a> {
    cause: String,
    table: &'a str,
    aggregate: String,
}

impl<'a> Search<'a> {
    pub(crate) async fn run(aws: &'a Aws, system: &'a System, connections: &'a Connections, text: &'a str) -> Self {
        let types = connections.publishing.aggregate_types();
        let (types_with_id, effects, rows, capped, left_out) = Default::default();
        let mut search = Self { aws, system, connections, text, types, types_with_id, effects, rows, capped, left_out };
        for outbox in connections.outboxes.iter().filter(|outbox| outbox.is_selected || outbox.keep_days > 0) {
            if let Err(error) = search.table(&outbox.table).await {
                search.note_failure(outbox, error);
            }
            if search.has_event() {
                return search;
            }
        }
        // Above the cap, chance would decide which other entities are followed.
        if search.has_entity() {
            search.effects.retain(|effect| !search.capped.contains(&effect.table));
        }

        let mut roots = Vec::new();
        if search.rows.is_empty() {
            search.effects.retain(|effect| connections.kept().any(|outbox| outbox.table == effect.table));
            // Events name their cause without its source.
            roots.extend([text].into_iter().chain(text.split_once('#').map(|(_, id)| id)));
        }
        aws.gaps.note(search.follow_effects(&roots).await.map_err(Failure::of("read the caused events in the outbox")));
        search
    }

    /// Looks for the event beyond the cap, in the entities with this id.
    pub(crate) async fn look_in(&mut self, entity_id: &str) {
        let text = self.text;
        for table in self.capped.clone() {
            let result = self.query_each_type(table, entity_id, |row| row.is(text)).await;
            self.aws.gaps.note(result.map_err(Failure::of(format!("read the outbox {table}"))));
        }
    }

    fn is_kept(&self, table: &str) -> bool {
        self.connections.kept().any(|outbox| outbox.table == table)
    }

    fn note_failure(&mut self, outbox: &Outbox, error: StoreError) {
        if outbox.is_selected {
            self.aws.gaps.note::<()>(Err(Failure::of(format!("read the outbox {}", outbox.table))(error)));
        } else {
            self.left_out.extend(outbox.note_failure(&self.aws.gaps, error.into()).map(Text::from));
        }
    }

    pub(crate) fn has_event(&self) -> bool {
        self.rows.iter().any(|row| row.is(self.text))
    }

    pub(crate) fn has_entity(&self) -> bool {
        self.rows.iter().any(|row| row.is_of(self.text))
    }

    /// Returns whether the text is known to be `TYPE#ID`, so that no cap hides one of its rows.
    pub(crate) fn is_by_key(&self) -> bool {
        self.rows.iter().any(|row| row.event.aggregate == self.text)
            || self.text.split_once('#').is_some_and(|(kind, _)| self.types.contains(kind))
    }

    async fn table(&mut self, table: &'a str) -> Result<(), StoreError> {
        let is_kept = self.is_kept(table);
        // A scan that ends at the cap adds nothing to the rows of `TYPE#ID`. The margin allows for an old count.
        if is_kept && self.text.contains('#') && estimated_rows(self.aws, table).await > 2 * MAX_SCANNED {
            self.query(table, self.text, |_| true).await?;
            if self.rows.iter().any(|row| row.event.aggregate == self.text) {
                self.capped.push(table);
                return Ok(());
            }
        }
        if is_kept {
            self.scan(table, Some("pending"), MAX_SCANNED).await?;
        }
        if self.scan(table, None, MAX_SCANNED).await? {
            return Ok(());
        }

        self.query(table, self.text, |_| true).await?;
        if !self.is_by_key() {
            self.query_each_type(table, self.text, |_| true).await?;
        }
        if is_kept || self.is_by_key() || self.has_entity() {
            self.capped.push(table);
        } else {
            // No other command finds an event in an outbox that keeps nothing.
            self.scan(table, None, usize::MAX).await?;
        }
        Ok(())
    }

    /// Returns whether it has reached the end, or found the event.
    async fn scan(&mut self, table: &'a str, index: Option<&'a str>, max_rows: usize) -> Result<bool, StoreError> {
        let mut reader = Reader::scan(self.aws, table).index(index).max_rows(max_rows).showing("events in the outbox");
        while let Some(rows) = reader.next().await? {
            rows.iter().filter_map(|item| Row::read(table, item)).for_each(|row| self.inspect(table, row));
            if self.has_event() {
                return Ok(true);
            }
        }
        Ok(reader.is_complete())
    }

    fn inspect(&mut self, table: &'a str, row: Row) {
        let (kind, id) = split(&row.event.aggregate);
        if id == split(self.text).1 {
            self.types_with_id.insert(kind.to_owned());
        }
        if self.types.len() < MAX_TYPES {
            self.types.insert(kind.to_owned());
        }
        if row.is(self.text) || row.is_of(self.text) {
            self.add(row);
        } else if let Some(cause) = cause_of(&row.event.body) {
            if self.effects.len() < MAX_EFFECTS {
                self.effects.push(Effect { cause, table, aggregate: row.event.aggregate });
            } else {
                self.aws
                    .gaps
                    .add_expected(format!("the outbox {table} is too large to follow events into other entities"));
            }
        }
    }

    async fn query_each_type(
        &mut self,
        table: &str,
        id: &str,
        is_selected: impl Fn(&Row) -> bool,
    ) -> Result<(), StoreError> {
        for kind in self.types.clone() {
            self.query(table, &format!("{kind}#{id}"), &is_selected).await?;
        }
        Ok(())
    }

    async fn query(
        &mut self,
        table: &str,
        aggregate: &str,
        is_selected: impl Fn(&Row) -> bool,
    ) -> Result<(), StoreError> {
        let mut reader = Reader::query(self.aws, table, "pk", aggregate);
        while let Some(items) = reader.next().await? {
            let rows = items.iter().filter_map(|item| Row::read(table, item));
            rows.filter(&is_selected).for_each(|row| self.add(row));
        }
        Ok(())
    }

    async fn follow_effects(&mut self, roots: &[&str]) -> Result<(), StoreError> {
        for _ in 0..=MAX_ROWS {
            let ids: BTreeSet<String> =
                self.rows.iter().map(|row| id_of(&row.event)).chain(roots.iter().map(|&id| id.to_owned())).collect();
            let Some(next) = self.effects.iter().position(|effect| ids.contains(&effect.cause)) else { break };
            let Effect { cause, table, aggregate } = self.effects.swap_remove(next);
            self.query(table, &aggregate, |row| cause_of(&row.event.body).as_ref() == Some(&cause)).await?;
        }
        Ok(())
    }

    /// Adds a row. Of too many, it keeps the selection's own, the unpublished and the newest ones.
    fn add(&mut self, row: Row) {
        self.rows.retain(|known| (&known.event.event_id, &known.event.key) != (&row.event.event_id, &row.event.key));
        self.rows.push(row);
        if self.rows.len() <= MAX_ROWS {
            return;
        }

        let is_unselected = |table: &str| self.connections.outbox(table).is_some_and(|outbox| !outbox.is_selected);
        self.rows.sort_by_key(|Row { table, event, .. }| {
            (is_unselected(table), event.published_at.is_some(), Reverse(event.created_at))
        });
        let Some(Row { table, event, .. }) = self.rows.pop() else { return };
        let gap =
            format!("only the newest {MAX_ROWS} events in the outbox are shown, and {} has more", event.aggregate);
        let reconcile = Suggest::Reconcile.within(&self.system.scope).option("aggregate", &event.aggregate);
        if is_unselected(&table) {
            self.left_out.insert(text!("{gap}; check these with: ") + reconcile);
        } else if self.is_kept(&table) {
            self.aws.gaps.add_capped(gap, Weight::Doubt, reconcile);
        } else {
            self.aws.gaps.add(gap);
        }
    }
}
