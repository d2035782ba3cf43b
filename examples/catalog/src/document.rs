use super::product::Product;
use serde_json::{Value, json};

/// Returns what the search index stores. The same row must give the same document.
pub fn document(row: &Product) -> Value {
    let mut document = json!({ "name": row.name, "category": row.category });
    if !row.tags.is_empty() {
        document["tags"] = json!(row.tags);
    }
    document
}
