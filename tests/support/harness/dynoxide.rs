use std::error::Error;
use std::io;

use aws_sdk_dynamodb::types::ScalarAttributeType;
use fake_provider::Server;
use oncebox::dynamodb::DynamoStore;

use crate::{IndexSpec, TableSpec, create_table, dynamo_client};

/// Dynoxide, an emulator of DynamoDB, in this process until the value is dropped.
#[derive(Debug)]
pub struct Dynoxide(Server);

impl Dynoxide {
    /// Starts an empty database.
    ///
    /// # Errors
    /// Returns an error if there is no free port or no database.
    #[cfg(feature = "dynoxide")]
    pub fn start() -> io::Result<Self> {
        let database = dynoxide::Database::memory().map_err(|error| io::Error::other(error.to_string()))?;
        Server::start(|listener| dynoxide::server::serve_on(listener, database)).map(Self)
    }

    /// Fails, because `make test` leaves dynoxide out.
    ///
    /// # Errors
    /// Always returns what the test must declare.
    #[cfg(not(feature = "dynoxide"))]
    pub fn start() -> io::Result<Self> {
        Err(io::Error::other("ignore this test without the feature dynoxide"))
    }

    /// Returns the endpoint for an SDK client.
    #[must_use]
    pub fn endpoint(&self) -> String {
        self.0.url()
    }

    /// Creates the tables of a consumer, and `tables` with their partition keys.
    ///
    /// # Errors
    /// Returns the emulator's error.
    pub async fn store(&self, tables: &[(&str, &str)]) -> Result<DynamoStore, Box<dyn Error + Send + Sync>> {
        let client = dynamo_client(&self.endpoint(), "test");
        let index =
            |name, partition_key, sort_key, sort_type| Some(IndexSpec { name, partition_key, sort_key, sort_type });
        let by_owner = index("by_owner", "owner", "last_failed_at", ScalarAttributeType::N);
        let pending = index("pending", "pending", "sk", ScalarAttributeType::S);
        let own = [
            ("inbox", "pk", None, None),
            ("pending-calls", "pk", None, None),
            ("quarantine", "pk", Some("sk"), by_owner),
            ("outbox", "pk", Some("sk"), pending),
        ];
        let other = tables.iter().map(|(name, partition_key)| (*name, *partition_key, None, None));
        for (name, partition_key, sort_key, index) in own.into_iter().chain(other) {
            create_table(&client, TableSpec { name, partition_key, sort_key, index }).await?;
        }
        Ok(DynamoStore::new(client))
    }
}
