//! The write of a single item, which needs no transaction.

use aws_sdk_dynamodb::types::{Put, TransactWriteItem, Update};

#[derive(Debug, Clone)]
pub(crate) enum ConditionalWrite {
    Put(Put),
    Update(Update),
}

impl From<ConditionalWrite> for TransactWriteItem {
    fn from(write: ConditionalWrite) -> Self {
        match write {
            ConditionalWrite::Put(put) => Self::builder().put(put).build(),
            ConditionalWrite::Update(update) => Self::builder().update(update).build(),
        }
    }
}
