use super::events::ProductChanged;
use super::product::Product;
use axum::extract::{Path, State};
use oncebox::prelude::*;

pub async fn delete(
    commit: Commit,
    State(products): State<Table>,
    Path(sku): Path<String>,
) -> axum::response::Response {
    let decide = async |reads: Reads| {
        let old = Product::read(&sku, &reads, &products).await?;
        let Some(old) = old.filter(|old| !old.is_deleted()) else {
            return Err(ApiError::new(404, "there is no such product"));
        };
        let tombstone = Product::tombstone(&sku, old.version + 1);
        Ok((publish(tombstone, &products), ()))
    };
    commit.run(decide).await
}

pub fn publish(product: Product, products: &Table) -> Transaction {
    let (write, version) = (product.write_to(products), product.version);
    let event = Emit::new(&ProductChanged { product }).sequence(version);
    Transaction::new().apply(write).emit(event)
}
