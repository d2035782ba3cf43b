//! The names that earlier releases exported, for programs that still use them. The deployed function uses none of this file.

use std::sync::Arc;
use std::time::Duration;

use oncebox::config::{ConfigError, Reader};
use oncebox::consumer::{self, Consumer};
use oncebox::dynamodb::Database;
use oncebox::http::{self, Transport};
use oncebox::outbox;
use oncebox::relay::Publisher;
use provider_token::ProviderToken;

use crate::{CONSUMER, Settings, capture};

/// Settings, read from environment variables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// The settings of every consumer.
    pub consumer: consumer::Config,
    /// The settings of every producer.
    pub outbox: outbox::Config,
    /// The payment provider: `PENDING_CALLS_TABLE`, `PAYMENT_URL`, `PAYMENT_ALLOW_HTTP`.
    pub provider: http::Config,
    /// `PAYMENT_TOKEN_SECRET`: the ARN of the secret with the provider's bearer token.
    pub token_secret: String,
    /// `PAYMENT_KEY_LIFETIME_HOURS`, default 24: how long the provider remembers an idempotency key.
    pub key_lifetime: Duration,
    /// Whether `TIMERS_TABLE` is set, so that orders can have a timeout.
    pub has_timers: bool,
}

impl Config {
    /// Reads the settings, or returns an error that lists every setting that is missing or invalid.
    pub fn read(mut reader: Reader) -> Result<Self, ConfigError> {
        let Settings { key_lifetime, has_timers } = Settings::read(&mut reader);
        let config = Self {
            consumer: consumer::Config::read(&mut reader),
            outbox: outbox::Config::read(&mut reader),
            provider: http::Config::read(&mut reader, "PAYMENT"),
            token_secret: reader.string("PAYMENT_TOKEN_SECRET"),
            key_lifetime,
            has_timers,
        };
        reader.finish(config)
    }
}

/// Builds the consumer, or returns an error if it could not work with these settings.
pub fn consumer(
    config: Config,
    database: Database,
    transport: Arc<dyn Transport>,
    token: ProviderToken,
    publisher: impl FnOnce() -> Arc<dyn Publisher>,
) -> Result<Consumer<Arc<Config>>, consumer::BuildError> {
    let provider = config.provider.provider(transport).credentials(move || token.clone().headers());
    let settings = Settings { key_lifetime: config.key_lifetime, has_timers: config.has_timers };
    let config = Arc::new(config);
    Consumer::with_state(CONSUMER, database.clone(), Arc::clone(&config))
        .config(&config.consumer)
        .retry_unhandled()
        .outbox(config.outbox.outbox_with_publisher(database, publisher))
        .http(provider)
        .on(move |event, _: Arc<Config>| capture(event, settings))
        .build()
}
