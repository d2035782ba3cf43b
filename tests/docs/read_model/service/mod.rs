//! The page's samples as one service.

mod document;
mod product;
from_catalog!(events, publish, read, search, select, snapshot, view);

/// The import's tests use other products, so this shows that it compiles with the page's.
mod import {
    use super::select::{Row, is_product};
    use super::{events::ProductChanged, *};
    const TOMBSTONE: &[&str] = &["sku", "version"];
    include!("../../large_jobs/import_sample.rs");
}

use axum::extract::{Path, State};
use axum::{Router, routing::put};
use oncebox::prelude::*;
use product::Product;
use serde::Deserialize;
pub use {search::search, snapshot::snapshot, view::view};

#[derive(Clone, Deserialize)]
struct Details {
    name: Option<String>,
    category: Option<String>,
}

pub fn edit(env: &Env) -> impl Function {
    let routes = Router::new().route("/products/{sku}", put(save).delete(publish::delete));
    env.router("edit", routes.with_state(env.table("PRODUCTS_TABLE", ["sku"])))
}

/// The page leaves this route to its reader.
async fn save(
    commit: Commit,
    State(products): State<Table>,
    Path(sku): Path<String>,
    JsonBody(Details { name, category }): JsonBody<Details>,
) -> axum::response::Response {
    let decide = async |reads: Reads| {
        let version = Product::read(&sku, &reads, &products).await?.unwrap().version + 1;
        Ok((publish::publish(Product { sku, version, name, category }, &products), ()))
    };
    commit.run(decide).await
}
