//! Keeps the totals of all charges in one item, if `KEEP_TOTALS` is set. Only the demo sets it.
//!
//! Every order reads the item and puts it back without a condition. The demo needs that, because its audit checks that
//! guards lose no update of a busy item.
//!
//! Do not copy this for a counter, because such orders commit one after the other. Use `add`, as `change_balance` does.
//! It needs no read, and lets orders share a transaction.

use oncebox::prelude::*;
use order_events::OrderPlaced;
use serde::{Deserialize, Serialize};

use crate::{Tables, charge};

/// The key of the item in the charges table, which is the id of no order.
const KEY: &str = "#totals";

#[derive(Default, Serialize, Deserialize)]
struct Totals {
    order_id: String,
    orders: u64,
    charged_cents: u64,
    largest_cents: u64,
}

pub(crate) async fn charge_and_count(
    event: Message<OrderPlaced>,
    reads: Reads,
    tables: Tables,
) -> Result<Effects, HandlerError> {
    let found = reads.get_item(&tables.charges, KEY).await?;
    let mut totals = found.unwrap_or(Totals { order_id: KEY.to_owned(), ..Totals::default() });
    totals.orders += 1;
    totals.charged_cents = totals.charged_cents.saturating_add(event.line.amount_cents);
    totals.largest_cents = totals.largest_cents.max(event.line.amount_cents);
    let put = tables.charges.put(&totals);
    Ok(charge(event, tables).await?.apply(put))
}
