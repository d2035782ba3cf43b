use serde_json::{Value, json};

use super::product::Product;

pub fn document(row: &Product) -> Value {
    json!({ "name": row.name, "category": row.category })
}
