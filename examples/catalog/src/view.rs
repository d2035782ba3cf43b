use super::events::{ProductChanged, ProductSnapshot};
use super::product::Product;
use oncebox::prelude::*;

#[derive(Clone)]
pub struct View {
    pub items: Table,
    pub counts: Table,
}

impl View {
    pub fn new(env: &Env) -> Self {
        Self {
            items: env.table("VIEW_TABLE", ["sku"]),
            counts: env.table("COUNTS_TABLE", ["category"]),
        }
    }
}

/// Copies each product, and counts the products of each category.
pub fn view(env: &Env) -> impl Function {
    // The name is a setting, so that the same binary can fill new tables as a new consumer.
    let name = env.setting_or("CONSUMER_NAME", "view".to_owned());
    let changed = async |event: Message<ProductChanged>, reads: Reads, view: View| {
        copy(tidy(&event.product), reads, view).await
    };
    let scanned = async |event: Message<ProductSnapshot>, reads: Reads, view: View| {
        copy(tidy(&event.product), reads, view).await
    };
    env.consumer(&name, View::new(env)).on(changed).on(scanned)
}

/// Returns the view's item. A deleted row can still have a category, and a key cannot be empty.
fn tidy(row: &Product) -> Product {
    if row.is_deleted() {
        return Product::tombstone(&row.sku, row.version);
    }
    let mut item = row.clone();
    item.category.take_if(|category| category.is_empty());
    item
}

async fn copy(new: Product, reads: Reads, view: View) -> Result<Effects, HandlerError> {
    let View { items, counts } = view;
    let old: Product = reads.get_item(&items, &new.sku).await?.unwrap_or_default();
    // An equal version is written again, so that a snapshot repairs a wrong item.
    if new.version < old.version {
        return Ok(Effects::new());
    }

    let mut effects = Effects::new().apply(new.write_to(&items));
    // A transaction cannot write one count twice.
    if new.category != old.category {
        if let Some(category) = &old.category {
            effects = effects.apply(counts.item(category).subtract("products", 1));
        }
        if let Some(category) = &new.category {
            effects = effects.apply(counts.item(category).add("products", 1).or_create());
        }
    }
    Ok(effects)
}
