use super::product::Product;
use super::publish::{delete, publish};
use axum::extract::{Path, State};
use axum::routing::put;
use axum::{Json, Router};
use oncebox::prelude::*;
use std::collections::BTreeSet;

/// The longest SKU, name, category or tag, in bytes.
const MAX_TEXT: usize = 200;
const MAX_TAGS: usize = 50;

#[derive(Clone, serde::Deserialize)]
struct Details {
    name: String,
    category: Option<String>,
    tags: Option<BTreeSet<String>>,
}

/// `PUT /products/{sku}` creates or replaces a product, and `DELETE` deletes it.
pub fn edit(env: &Env) -> impl Function {
    let products = env.table("PRODUCTS_TABLE", ["sku"]);
    let routes = Router::new().route("/products/{sku}", put(save).delete(delete));
    env.router("edit", routes.with_state(products))
}

async fn save(
    commit: Commit,
    State(products): State<Table>,
    Path(sku): Path<String>,
    JsonBody(details): JsonBody<Details>,
) -> axum::response::Response {
    let decide = async |reads: Reads| {
        check(&sku, &details)?;
        let Some(old) = Product::read(&sku, &reads, &products).await? else {
            return Err(ApiError::new(409, "this key is in use; choose another SKU"));
        };
        let new = Product {
            sku,
            version: old.version + 1,
            name: Some(details.name),
            category: details.category,
            tags: details.tags.unwrap_or_default(),
        };
        Ok((publish(new.clone(), &products), Json(new)))
    };
    commit.run(decide).await
}

/// Refuses what a copy could not store: the category becomes a key, and the SKU a document's name.
fn check(sku: &str, details: &Details) -> Result<(), ApiError> {
    let fits = |text: &str| (1..=MAX_TEXT).contains(&text.len());
    if !(fits(sku) && fits(&details.name) && details.category.as_deref().is_none_or(fits)) {
        let problem = format!("SKU, name and category must each have 1 to {MAX_TEXT} bytes");
        return Err(ApiError::new(400, problem));
    }
    let mut tags = details.tags.iter().flatten();
    if tags.clone().count() > MAX_TAGS || !tags.all(|tag| fits(tag)) {
        let problem = format!("a product can have {MAX_TAGS} tags, each of 1 to {MAX_TEXT} bytes");
        return Err(ApiError::new(400, problem));
    }
    if sku.starts_with('.') || sku.contains('/') || sku.contains(char::is_control) {
        let problem = "the SKU must not begin with a dot, or have a slash or a control character";
        return Err(ApiError::new(400, problem));
    }
    Ok(())
}
