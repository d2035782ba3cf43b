//! The names that earlier releases exported, for programs that still use them. The deployed function uses none of this file.

use std::time::Duration;

use oncebox::config::{ConfigError, Reader};

use crate::orders::read_idempotency_window;

/// The settings beside those of every router, read from environment variables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// `ORDERS_TABLE`.
    pub orders_table: String,
    /// `ORDER_STATUS_TABLE`.
    pub order_status_table: String,
    /// `ACCOUNTS_TABLE`, whose attribute `owned_by` says which client can use an account.
    pub accounts_table: String,
    /// `STOCK_TABLE`, whose attribute `price_cents` is the price of an article.
    pub stock_table: String,
    /// `IDEMPOTENCY_WINDOW_DAYS`, default 30: how long a key is remembered.
    pub idempotency_window: Duration,
}

impl Config {
    /// Reads the settings, or returns an error that lists every setting that is missing or invalid.
    pub fn read(mut reader: Reader) -> Result<Self, ConfigError> {
        let config = Self {
            idempotency_window: read_idempotency_window(&mut reader),
            orders_table: reader.string("ORDERS_TABLE"),
            order_status_table: reader.string("ORDER_STATUS_TABLE"),
            accounts_table: reader.string("ACCOUNTS_TABLE"),
            stock_table: reader.string("STOCK_TABLE"),
        };
        reader.finish(config)
    }
}
