use oncebox::dynamodb::{Store, StoreError};
use oncebox_testing::Operation;
use oncebox_testing::hook::{Hook, Hooked, Read};

/// Returns DynamoDB for a role that can only write, as those of an API or of a consumer without an inbox can.
pub fn write_only(store: impl Store) -> impl Store {
    Hooked(WriteOnly(store))
}

#[derive(Debug)]
struct WriteOnly<S>(S);

impl<S: Store> Hook for WriteOnly<S> {
    fn inner(&self) -> &dyn Store {
        &self.0
    }

    fn read<'a, T: 'a>(
        &'a self,
        kind: Operation,
        table: &str,
        _: impl FnOnce() -> Read<'a, T> + Send + 'a,
    ) -> Read<'a, T> {
        let operation = match kind {
            Operation::Scan => "Scan",
            Operation::Query => "Query",
            Operation::DeleteBatch => "BatchWriteItem",
            _ => "GetItem",
        };
        let (table, code) = (table.to_owned(), "AccessDeniedException".to_owned());
        Box::pin(async move { Err(StoreError { operation, table, code, source: "denied".into() }) })
    }
}
