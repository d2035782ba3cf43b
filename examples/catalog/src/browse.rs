use super::product::Product;
use super::view::View;
use axum::extract::{Path, Query, State};
use axum::routing::get;
use axum::{Json, Router};
use oncebox::{dynamodb::ListPage, prelude::*};
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
struct Count {
    products: i64,
}

#[derive(Deserialize)]
struct Paging {
    after: Option<String>,
}

/// Shows the view. It never reads the publisher's table.
pub fn browse(env: &Env) -> impl Function {
    let routes = Router::new()
        .route("/products/{sku}", get(show))
        .route("/categories/{category}", get(count))
        .route("/categories/{category}/products", get(list));
    env.read_only_router(routes.with_state(View::new(env)))
}

async fn show(
    reads: Reads,
    State(view): State<View>,
    Path(sku): Path<String>,
) -> Result<Json<Product>, ApiError> {
    match reads.get_item::<Product>(&view.items, sku).await? {
        Some(product) if !product.is_deleted() => Ok(Json(product)),
        _ => Err(ApiError::new(404, "there is no such product")),
    }
}

async fn count(
    reads: Reads,
    State(view): State<View>,
    Path(category): Path<String>,
) -> Result<Json<Count>, ApiError> {
    let count = reads.get_item(&view.counts, category).await?;
    Ok(Json(count.unwrap_or_default()))
}

/// A tombstone has no category, so the index omits it.
async fn list(
    reads: Reads,
    State(View { items, .. }): State<View>,
    Path(category): Path<String>,
    Query(paging): Query<Paging>,
) -> Result<Json<ListPage<Product>>, ApiError> {
    let keys = ["category", "sku"];
    let list = items.list(category).index("by_category", keys);
    Ok(Json(reads.page(list.limit(20).after(paging.after)).await?))
}
