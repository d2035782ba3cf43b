//! An entity as a person names it: `TYPE#ID`, or only its id.

use std::fmt;
use std::str::FromStr;

use oncebox::dynamodb::{Item, StoreError};

use super::reader::Reader;
use super::scan_filter::Filter;
use crate::aws::Aws;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entity {
    /// `None` stands for every type. The type of an event that states none is empty.
    pub(crate) kind: Option<String>,
    pub(crate) id: String,
}

impl Entity {
    pub(crate) fn is(&self, kind: &str, id: &str) -> bool {
        self.id == id && self.kind.as_ref().is_none_or(|own| own == kind)
    }

    /// Returns whether a partition key of the outbox or of the timers belongs to the entity.
    fn has_key(&self, aggregate: &str) -> bool {
        let (kind, id) = split(aggregate);
        self.is(kind, id)
    }

    /// Returns whether a text contains the id, and not only as a part of a longer word or number.
    pub(crate) fn is_in(&self, text: &str) -> bool {
        let ends_word = |char: Option<char>| !char.is_some_and(char::is_alphanumeric);
        let escaped = serde_json::json!(self.id).to_string();
        [&*self.id, escaped.get(1..escaped.len() - 1).unwrap_or(&self.id)].into_iter().any(|id| {
            text.match_indices(id).any(|(start, _)| {
                ends_word(text.get(..start).and_then(|before| before.chars().next_back()))
                    && ends_word(text.get(start + id.len()..).and_then(|after| after.chars().next()))
            })
        })
    }

    /// Reads its rows in a table whose partition key is the aggregate, and returns whether `max_rows` were enough. Without a
    /// type, this scans the table.
    pub(crate) async fn rows(
        &self,
        aws: &Aws,
        table: &str,
        max_rows: usize,
        mut found: impl FnMut(Item),
    ) -> Result<bool, StoreError> {
        let key = self.to_string();
        let reader = match self.kind {
            Some(_) => Reader::query(aws, table, "pk", &key),
            None => Reader::scan(aws, table).filter(Filter::contains("pk", &self.id)),
        };
        let mut reader = reader.max_rows(max_rows).showing(table);
        while let Some(rows) = reader.next().await? {
            rows.into_iter().filter(|row| self.has_key(text(row, "pk"))).for_each(&mut found);
        }
        Ok(reader.is_complete())
    }
}

/// Splits `TYPE#ID`.
pub(crate) fn split(aggregate: &str) -> (&str, &str) {
    aggregate.split_once('#').unwrap_or(("", aggregate))
}

/// Returns a string attribute, or an empty text.
pub(crate) fn text<'a>(row: &'a Item, name: &str) -> &'a str {
    row.get(name).and_then(|value| value.as_s().ok()).map_or("", String::as_str)
}

impl FromStr for Entity {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (kind, id) = text.split_once('#').map_or((None, text), |(kind, id)| (Some(kind.to_owned()), id));
        if id.trim().is_empty() {
            return Err("write it as TYPE#ID, such as Order#order-42, or as its id alone");
        }
        Ok(Self { kind, id: id.to_owned() })
    }
}

impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.kind {
            Some(kind) => write!(f, "{kind}#{}", self.id),
            None => f.write_str(&self.id),
        }
    }
}
