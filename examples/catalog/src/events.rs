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
    /// The name of the timer that has this event.
    #[serde(default = "first_timer")]
    pub timer: String,
}
oncebox::event!(DocumentOutdated = "DocumentOutdated", aggregate "Product", id sku);

/// The names of the timers that send a product again.
pub const RESEND: [&str; 2] = ["resend", "resend-again"];

fn first_timer() -> String {
    RESEND[0].to_owned()
}
