//! The handlers of the scenarios in which many events write one item.

use aws_sdk_dynamodb::types::Update;
use oncebox::consumer::HandlerError;
use oncebox::dynamodb::Table;
use oncebox::effect::{Effects, Reads};
use oncebox::event::Message;
use oncebox_testing::{number, text};
use serde::Deserialize;

use crate::events::{BalanceMoved, OrderBilled, OrderInvoiced};

/// How a handler changes the number `n` of its account.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writes {
    /// Adds 1 with a typed write.
    Typed,
    /// Adds 1 with the SDK's update.
    Sdk,
    /// Reads it, and sets it on the condition that it is unchanged.
    ReadThenSet,
    /// Reads it, and takes 1 with a floor. Emits `OrderBilled`, or `OrderInvoiced` if it is sold out.
    Sale,
}

#[derive(Deserialize)]
struct Account {
    n: u64,
}

pub(crate) async fn write(writes: Writes, event: Message<BalanceMoved>, reads: Reads) -> Result<Effects, HandlerError> {
    let (accounts, fact) = (Table::new("effects", ["id"]), &event.0);
    let account = accounts.item(&fact.account);
    let read =
        async || Ok::<_, HandlerError>(reads.get_item::<Account>(&accounts, &fact.account).await?.map(|found| found.n));
    Ok(match writes {
        Writes::Typed => Effects::new().apply(account.add("n", 1)),
        Writes::Sdk => {
            let update = Update::builder().table_name("effects").key("id", text(&fact.account));
            let update = update.update_expression("ADD n :one").expression_attribute_values(":one", number(1));
            Effects::new().update(update.build()?)
        }
        Writes::ReadThenSet => {
            let before = read().await?;
            Effects::new().apply(account.set("n", before.unwrap_or_default() + 1).if_eq("n", before))
        }
        Writes::Sale if read().await? == Some(0) => Effects::new().emit(OrderInvoiced(fact.clone())),
        Writes::Sale => {
            Effects::new().apply(account.subtract("n", 1).leaving_at_least(0)).emit(OrderBilled(fact.clone()))
        }
    })
}
