//! The names that earlier releases exported, for programs that still use them. The deployed function uses none of this file.

use std::sync::Arc;

use oncebox::config::{ConfigError, Reader};
use oncebox::consumer::{self, Consumer};
use oncebox::dynamodb::Database;
use oncebox::prelude::*;
use order_events::{OrderPlaced, PaymentCaptured, PaymentDeclined, PaymentOverdue, StockRejected, StockReserved};

use crate::{CONSUMER, set_status};

/// Settings, read from environment variables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// The settings of every consumer.
    pub consumer: consumer::Config,
    /// `ORDER_STATUS_TABLE`.
    pub order_status_table: String,
}

impl Config {
    /// Reads the settings, or returns an error that lists every setting that is missing or invalid.
    pub fn read(mut reader: Reader) -> Result<Self, ConfigError> {
        let config = Self {
            consumer: consumer::Config::without_inbox(&mut reader),
            order_status_table: reader.string("ORDER_STATUS_TABLE"),
        };
        reader.finish(config)
    }

    fn table(&self) -> Table {
        Table::new(&self.order_status_table, ["order_id"])
    }
}

/// Builds the consumer, or returns an error if it could not work with these settings.
pub fn consumer(config: Config, database: Database) -> Result<Consumer<Arc<Config>>, consumer::BuildError> {
    let config = Arc::new(config);
    Consumer::with_state(CONSUMER, database, Arc::clone(&config))
        .config(&config.consumer)
        .retry_unhandled()
        .ignore([PaymentOverdue::TYPE])
        .on(async |event: Message<OrderPlaced>, config: Arc<Config>| set_status(&event, &config.table(), "PLACED"))
        .on(async |event: Message<StockReserved>, config: Arc<Config>| set_status(&event, &config.table(), "RESERVED"))
        .on(async |event: Message<StockRejected>, config: Arc<Config>| set_status(&event, &config.table(), "REJECTED"))
        .on(async |event: Message<PaymentCaptured>, config: Arc<Config>| set_status(&event, &config.table(), "PAID"))
        .on(async |event: Message<PaymentDeclined>, config: Arc<Config>| {
            set_status(&event, &config.table(), "DECLINED")
        })
        .build()
}
