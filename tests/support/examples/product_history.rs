//! A subscriber of the catalog that receives every event type, and wants no snapshots. It counts each product's changes.

use oncebox::prelude::*;
use serde::de::IgnoredAny;

async fn count(event: Message<IgnoredAny>, history: Table) -> Result<Effects, HandlerError> {
    Ok(Effects::new().apply(history.item(Message::subject(&event)).add("changes", 1).or_create()))
}

fn history(env: &Env) -> impl Function {
    env.consumer("history", env.table("HISTORY_TABLE", ["sku"]))
        .on_type("ProductChanged", count)
        .ignore(["ProductSnapshot", "DocumentOutdated"])
}

fn main() {
    oncebox::run(history)
}
