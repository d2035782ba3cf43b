use super::product::Product;
use super::select::is_product;
use oncebox::prelude::*;

impl Product {
    /// Returns `None` for a row of another kind, and a tombstone if there is no row.
    pub async fn read(
        sku: &str,
        reads: &Reads,
        table: &Table,
    ) -> Result<Option<Self>, HandlerError> {
        match reads.get_item(table, sku).await?.map(is_product) {
            Some(true) => Ok(reads.get_item(table, sku).await?),
            Some(false) => Ok(None),
            None => Ok(Some(Self::tombstone(sku, 0))),
        }
    }
}
