use crate::orders::OrderPlaced;

mod without_oncebox {
    use aws_sdk_dynamodb::types::AttributeValue;
    use aws_sdk_dynamodb::{Client, Error};

    use super::OrderPlaced;

    async fn charge(dynamodb: &Client, order: OrderPlaced) -> Result<(), Error> {
        dynamodb
            .update_item()
            .table_name("accounts")
            .key("account_id", AttributeValue::S(order.account_id))
            .update_expression("ADD balance_cents :amount")
            .expression_attribute_values(":amount", AttributeValue::N(format!("-{}", order.amount_cents)))
            .send()
            .await?;
        Ok(()) // If the function crashes before it returns, SQS delivers the message again.
    }
}

mod producer {
    use oncebox::prelude::*;

    use super::OrderPlaced;

    async fn place(outbox: &Outbox, orders: Table, order: OrderPlaced) -> Result<(), CommitError> {
        outbox.commit(Transaction::new().apply(orders.insert(&order)).emit(order)).await?;
        Ok(())
    }
}
