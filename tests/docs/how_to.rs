mod http_calls {
    use std::time::Duration;

    use oncebox::consumer::HandlerError;
    use oncebox::effect::Effects;
    use oncebox::event::Message;
    use oncebox::http::{HttpCall, OnUnknown, Request, Response};
    use order_events::{PaymentCaptured, StockReserved};

    async fn capture(event: Message<StockReserved>) -> Result<HttpCall, HandlerError> {
        let request = Request::post("/captures").json(&event.line)?;
        let key_lifetime = Duration::from_secs(24 * 3600);
        Ok(HttpCall::idempotent(request, key_lifetime)
            .accept_status([402]) // a declined card is a result, not an error
            .then(move |response, _reads| save_result(event.clone(), response)))
    }

    async fn save_result(_event: Message<StockReserved>, _response: Response) -> Result<Effects, HandlerError> {
        Ok(Effects::new())
    }

    async fn send_mail(event: Message<PaymentCaptured>) -> Result<HttpCall, HandlerError> {
        let request = Request::post("/messages").json(&event.line)?;
        Ok(HttpCall::not_idempotent(request, OnUnknown::Quarantine).not_executed_status([429, 503]))
    }
}

mod idempotent_api {
    use aws_sdk_dynamodb::types::Put;
    use oncebox::event::Emit;
    use oncebox::inbox::{IdempotencyKey, IdempotentRequest};
    use oncebox::outbox::{CommitError, Outbox, Transaction};

    struct Posted {
        client: String,
        key: IdempotencyKey,
        method: String,
        path: String,
        body: String,
    }

    async fn post(
        outbox: &Outbox,
        posted: Posted,
        response: String,
        order: Put,
        order_placed: Emit,
    ) -> (u16, String) {
        let Posted { client, key, method, path, body } = posted;
        let created = |response: &str| (201, response.to_owned());
        let status = |status: u16| (status, String::new());
        let failed = |error: &CommitError| (500, error.to_string());
        let content = format!("{method} {path}\n{body}");
        let request = IdempotentRequest::new("place-order", &client, &key, &content).response(&response);
        let transaction = Transaction::new().put(order).emit(order_placed).idempotent(request);
        match outbox.commit(transaction).await {
            Ok(_) => created(&response),
            Err(CommitError::AlreadyCommitted { response }) => created(&response),
            Err(CommitError::IdempotencyKeyReused) => status(422),
            Err(CommitError::RequestInProgress) => status(409),
            Err(error) => failed(&error),
        }
    }
}

mod ordered_events {
    use aws_sdk_dynamodb::types::AttributeValue;
    use oncebox::consumer::HandlerError;
    use oncebox::dynamodb::Item;
    use oncebox::effect::Upsert;
    use oncebox::event::Message;
    use order_events::StockReserved;

    fn key(event: &StockReserved) -> Item {
        Item::from([("order_id".to_owned(), AttributeValue::S(event.line.order_id.clone()))])
    }

    async fn reserved(event: Message<StockReserved>) -> Result<Upsert, HandlerError> {
        let sequence = event.sequence().ok_or_else(|| HandlerError::permanent("the event has no sequence"))?;
        let status = AttributeValue::S("RESERVED".into());
        Ok(Upsert::if_newer("order_status", key(&event), sequence).set("status", status))
    }
}

mod extensions {
    use oncebox::event::Emit;
    use order_events::OrderPlaced;

    fn of_tenant(placed: OrderPlaced) -> Emit {
        let event = Emit::new(&placed).attribute("tenant", "acme").extension("user", "u-17");
        event.sequence(1)
    }
}

mod publish_directly {
    use std::sync::Arc;

    use oncebox::dynamodb::Database;
    use oncebox::outbox::{Outbox, Routes};
    use oncebox::relay::Publisher;

    fn outbox(database: Database, publisher: Arc<dyn Publisher>, routes: Routes) -> Outbox {
        let outbox = Outbox::new(database, "outbox", "/shop/order-api").publish_directly(publisher, routes);
        outbox.inbox("inbox")
    }
}
