//! The examples of docs/how-to/producer.md and of the crate's README.

mod invoked {
    use oncebox::prelude::*;
    use serde::{Deserialize, Serialize};

    #[derive(Serialize, Deserialize)]
    pub struct OrderPlaced {
        pub order_id: String,
        pub quantity: u32,
    }
    oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);

    async fn place(order: OrderPlaced, outbox: Outbox, orders: Table) -> Result<(), Error> {
        outbox.commit(Transaction::new().apply(orders.insert(&order)).emit(order)).await?;
        Ok(())
    }

    pub fn place_order(env: &Env) -> impl Function {
        env.producer(env.table("ORDERS_TABLE", ["order_id"]), place)
    }

    fn main() {
        oncebox::run(place_order)
    }
}

mod api {
    use oncebox::prelude::*;
    use serde::Deserialize;
    use serde_json::{Value, json};

    use super::invoked::OrderPlaced;

    #[derive(Deserialize)]
    struct NewOrder {
        quantity: u32,
    }

    async fn post(request: ApiRequest<NewOrder>, orders: Table) -> Result<(Transaction, Value), ApiError> {
        if request.quantity == 0 {
            return Err(ApiError::new(400, "the quantity must be at least 1"));
        }
        let order = OrderPlaced { order_id: request.new_id(), quantity: request.quantity };
        let response = json!({ "order_id": order.order_id });
        Ok((Transaction::new().apply(orders.insert(&order)).emit(order), response))
    }

    pub fn order_api(env: &Env) -> impl Function {
        env.api("order-api", env.table("ORDERS_TABLE", ["order_id"]), post)
    }
}

mod own_service {
    use lambda_runtime::{LambdaEvent, service_fn};
    use oncebox::prelude::*;

    use super::invoked::OrderPlaced;

    async fn handle(request: LambdaEvent<OrderPlaced>, outbox: Outbox) -> Result<(), Error> {
        outbox.commit(Transaction::new().emit(request.payload)).await?;
        Ok(())
    }

    pub fn own_service(env: &Env) -> impl Function {
        let outbox = env.outbox();
        env.serve(lambda_runtime::run(service_fn(move |request| handle(request, outbox.clone()))))
    }
}

mod relay {
    fn main() {
        oncebox::run(oncebox::Env::relay)
    }
}

mod tests {
    use oncebox_testing::Given;
    use serde_json::json;

    use super::invoked::{OrderPlaced, place_order};

    #[test]
    fn an_order_is_placed_once_by_its_id() {
        let order = json!({ "order_id": "o-1", "quantity": 2 });
        Given::new()
            .table("orders", ["order_id"])
            .producer_function(place_order)
            .when_invoked(&order)
            .then_emitted(|event: &OrderPlaced, _| assert_eq!(event.quantity, 2))
            .when_invoked(&order)
            .then_nothing_written();
    }

    #[test]
    fn an_order_is_placed_once_by_its_idempotency_key() {
        Given::new()
            .table("orders", ["order_id"])
            .producer_function(super::api::order_api)
            .when_posted("k-1", json!({ "quantity": 2 }))
            .then_emitted(|event: &OrderPlaced, _| assert_eq!(event.quantity, 2))
            .when_posted("k-1", json!({ "quantity": 2 }))
            .then_returned(|(status, _)| assert_eq!(*status, 201))
            .then_nothing_written();
    }
}
