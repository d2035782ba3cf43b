//! Charges an account when an order is placed, and refunds it when the order is rejected.
//!
//! The balance changes by a relative update, so without the inbox key in the same transaction, a redelivered event
//! would charge twice.
//!
//! Each charge is recorded with the balance in one transaction, and only a recorded charge is refunded. An account can
//! therefore get no money back that it never paid, for example because its charge is in quarantine.

#[cfg(feature = "fault-injection")]
mod sabotage;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use aws_sdk_dynamodb::types::{AttributeValue, Put, Update};
use oncebox::config::{ConfigError, Reader};
use oncebox::consumer::{self, Consumer, HandlerError};
use oncebox::dynamodb::{Database, Item};
use oncebox::effect::{Effects, OnConditionFailed, Reads};
use oncebox::event::Message;
use order_events::{OrderLine, OrderPlaced, PaymentDeclined, StockRejected};
use serde::Deserialize;

#[cfg(feature = "fault-injection")]
pub use sabotage::sabotage;

/// The consumer's name in stored keys.
pub const CONSUMER: &str = "billing";

/// Settings, read from environment variables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// The settings of every consumer.
    pub consumer: consumer::Config,
    /// `ACCOUNTS_TABLE`.
    pub accounts_table: String,
    /// `CHARGES_TABLE`, with one row for each charged order.
    pub charges_table: String,
}

impl Config {
    /// Reads the settings, or returns an error that lists every setting that is missing or invalid.
    pub fn read(mut reader: Reader) -> Result<Self, ConfigError> {
        let config = Self {
            consumer: consumer::Config::read(&mut reader),
            accounts_table: reader.string("ACCOUNTS_TABLE"),
            charges_table: reader.string("CHARGES_TABLE"),
        };
        reader.finish(config)
    }
}

/// Builds the consumer, or returns an error if it could not work with these settings.
pub fn consumer(config: Config, database: Database) -> Result<Consumer<Arc<Config>>, consumer::BuildError> {
    let config = Arc::new(config);
    let builder = Consumer::with_state(CONSUMER, database, Arc::clone(&config))
        .config(&config.consumer)
        .ignore(["StockReserved", "PaymentCaptured"])
        .on(async |event: Message<OrderPlaced>, config: Arc<Config>| charge(&event.line, &config))
        .on(async |event: Message<StockRejected>, reads: Reads, config: Arc<Config>| {
            refund(&event.line.order_id, &reads, &config).await
        })
        .on(async |event: Message<PaymentDeclined>, reads: Reads, config: Arc<Config>| {
            refund(&event.line.order_id, &reads, &config).await
        });
    #[cfg(feature = "fault-injection")]
    let builder = builder.sabotage(sabotage());
    builder.build()
}

fn charge(line: &OrderLine, config: &Config) -> Result<Effects, HandlerError> {
    let cents = i64::try_from(line.amount_cents)
        .map_err(|_| HandlerError::permanent("the amount is larger than a balance can be"))?;
    let charge = Put::builder()
        .table_name(&config.charges_table)
        .item("order_id", AttributeValue::S(line.order_id.clone()))
        .item("account_id", AttributeValue::S(line.account_id.clone()))
        .item("amount_cents", AttributeValue::N(cents.to_string()))
        .build()?;
    Ok(change_balance(&line.account_id, -cents, config)?.put(charge))
}

/// A row of the charges table.
#[derive(Deserialize)]
struct Charge {
    account_id: String,
    amount_cents: i64,
    #[serde(default)]
    refunded: bool,
}

/// Returns what was charged for the order to the account that paid it.
async fn refund(order_id: &str, reads: &Reads, config: &Config) -> Result<Effects, HandlerError> {
    let key = Item::from([("order_id".to_owned(), AttributeValue::S(order_id.to_owned()))]);
    let charge = match reads.get_as(&config.charges_table, key.clone()).await? {
        // The queue keeps no order, so the charge may follow.
        None => return Err(HandlerError::transient("the order is not charged, so there is nothing to refund yet")),
        Some(Charge { refunded: true, .. }) => return Err(HandlerError::permanent("the order is refunded already")),
        Some(charge) => charge,
    };
    let mark = Update::builder()
        .table_name(&config.charges_table)
        .set_key(Some(key))
        .update_expression("SET refunded = :true")
        .condition_expression("attribute_exists(order_id) AND attribute_not_exists(refunded)")
        .expression_attribute_values(":true", AttributeValue::Bool(true))
        .build()?;
    Ok(change_balance(&charge.account_id, charge.amount_cents, config)?.update(mark))
}

/// Changes a balance and counts the change in `entries`, so that the demo's audit notices a lost and a repeated one
/// that cancel each other out.
fn change_balance(account: &str, cents: i64, config: &Config) -> Result<Effects, HandlerError> {
    let update = Update::builder()
        .table_name(&config.accounts_table)
        .key("account_id", AttributeValue::S(account.to_owned()))
        .update_expression("ADD balance_cents :cents, entries :one")
        .condition_expression("attribute_exists(account_id)")
        .expression_attribute_values(":cents", AttributeValue::N(cents.to_string()))
        .expression_attribute_values(":one", AttributeValue::N("1".to_owned()))
        .build()?;
    let no_account = OnConditionFailed::Permanent("the account does not exist".to_owned());
    Ok(Effects::new().update_or(update, no_account))
}
