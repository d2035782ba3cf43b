//! Notices a mistyped `TYPE#ID`. A type is part of the key, so another spelling finds no row.

use std::collections::BTreeSet;

use super::entity::{Entity, split, text};
use super::reader::Reader;
use crate::aws::Aws;
use crate::deployment::system::{Setting, System};

/// Rows of each table whose types are collected. Nothing lists all types.
const MAX_SCANNED: usize = 1000;
/// Types with which an id is looked up.
pub(crate) const MAX_TYPES: usize = 100;

/// The types of entities that are known to exist. A table that cannot be read adds none, and the search itself names it.
pub(crate) struct Types<'a> {
    aws: &'a Aws,
    tables: BTreeSet<&'a str>,
    pub(crate) names: BTreeSet<String>,
}

impl<'a> Types<'a> {
    /// Adds to `names` the types in the routes, and in the first rows of the selected outboxes and timers.
    pub(crate) async fn read(aws: &'a Aws, system: &'a System, mut names: BTreeSet<String>) -> Self {
        names.extend(system.aggregate_types());
        let tables = BTreeSet::from_iter(
            [Setting::OutboxTable, Setting::TimersTable].map(|one| system.values(one)).into_iter().flatten(),
        );
        for table in &tables {
            let mut reader = Reader::scan(aws, table).max_rows(MAX_SCANNED);
            while let Ok(Some(rows)) = reader.next().await {
                let events = rows.iter().filter(|row| row.contains_key("event_type"));
                names.extend(events.map(|row| split(text(row, "pk")).0.to_owned()));
            }
        }
        names.remove("");
        Self { aws, tables, names }
    }

    /// Returns the types that have rows with this id.
    pub(crate) async fn with_id(&self, id: &str) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        for kind in self.names.iter().take(MAX_TYPES) {
            let entity = Entity { kind: Some(kind.clone()), id: id.to_owned() };
            for table in &self.tables {
                let _ = entity.rows(self.aws, table, 1, |_| found.extend([kind.clone()])).await;
            }
        }
        found
    }
}

/// Notes a gap if no row has the entity's type, and another type has its id. Call it after a search that has found no row.
pub(crate) async fn note_mistyped(aws: &Aws, system: &System, entity: &Entity) {
    let Some(kind) = &entity.kind else { return };
    let types = Types::read(aws, system, BTreeSet::new()).await;
    if !types.names.contains(kind) {
        for other in types.with_id(&entity.id).await {
            aws.gaps.add(format!("no entity with the type {kind:?} was found, but {other}#{} exists", entity.id));
        }
    }
}
