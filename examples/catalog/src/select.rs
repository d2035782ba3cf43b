use serde::Deserialize;

/// A row of any kind. In this table, only the rows that are not products have a `kind`.
#[derive(Deserialize)]
pub struct Row {
    kind: Option<serde::de::IgnoredAny>,
}

/// Adapt this to your table, by its keys if you can. A product's tombstone must pass too.
pub fn is_product(row: Row) -> bool {
    row.kind.is_none()
}
