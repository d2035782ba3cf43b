use super::product::Product;
use serde::{Deserialize, Serialize};

/// A product was created, changed or deleted.
#[derive(Serialize, Deserialize)]
pub struct ProductChanged {
    pub product: Product,
}
oncebox::event!(ProductChanged = "ProductChanged", aggregate "Product", id product.sku);

/// A snapshot has read this row. Nothing has changed.
#[derive(Serialize, Deserialize)]
pub struct ProductSnapshot {
    pub product: Product,
}
oncebox::event!(ProductSnapshot = "ProductSnapshot", aggregate "Product", id product.sku);

/// The search index has received an older state of this product.
#[derive(Serialize, Deserialize)]
pub struct DocumentOutdated {
    pub sku: String,
}
oncebox::event!(DocumentOutdated = "DocumentOutdated", aggregate "Product", id sku);
