use super::events::ProductSnapshot;
use super::select::is_product;
use oncebox::prelude::*;
use serde::{Deserialize, Serialize};

/// A page's events must fit into one transaction, so large rows need a smaller page.
const ROWS_PER_PAGE: usize = 50;
const PAGES_PER_INVOCATION: usize = 4;

/// The answer of one invocation, and the input of the next. The last answer has `"after": null`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Progress {
    after: Option<String>,
    rows: usize,
}

/// Emits the next products of the publisher's table, including tombstones.
pub fn snapshot(env: &Env) -> impl Function {
    // A row can change after the scan. Copies then skip its event, whose version is older.
    env.producer(env.table("PRODUCTS_TABLE", ["sku"]).unchecked(), scan)
}

async fn scan(mut progress: Progress, outbox: Outbox, products: Table) -> Result<Progress, Error> {
    for _ in 0..PAGES_PER_INVOCATION {
        let emit_page = async |reads: Reads| {
            let list = products.scan().filter(is_product).limit(ROWS_PER_PAGE);
            let page = reads.page(list.after(progress.after.as_ref())).await?;
            let (after, rows) = (page.next, progress.rows + page.items.len());
            // Copies skip a version that they already have.
            let mut transaction = Transaction::new().safe_to_repeat();
            for product in page.items {
                transaction = transaction.emit(ProductSnapshot { product });
            }
            Ok::<_, Error>((transaction, Progress { after, rows }))
        };
        progress = outbox.run(emit_page).await?;
        if progress.after.is_none() {
            break;
        }
    }
    Ok(progress)
}
