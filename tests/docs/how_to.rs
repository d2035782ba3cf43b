mod first_http_call {
    use crate::orders::OrderPlaced;

    include!("first_call_sample.rs");

    mod tests {
        use futures::FutureExt;
        use oncebox::consumer::Consumer;
        use oncebox::operations::{PendingCalls, Resolution};
        use oncebox::quarantine::Reason;
        use oncebox::time::Deadline;
        use oncebox_testing::{Given, Scenario};
        use serde_json::json;

        use super::{Duration, OrderPlaced, Response, payment};

        const SUCCEEDED: &str = r#"{"status": "succeeded"}"#;

        fn answered(status: u16, body: &str) -> Scenario<Consumer> {
            let given = Given::new()
                .strict()
                .table("orders", ["order_id"])
                .put("orders", json!({ "order_id": "o-1" }));
            let scenario = given.setting("PAYMENT_URL", "https://pay.test").function(payment);
            scenario.kit().provider("PAYMENT").on_send(Response::new(status, body));
            scenario.when(&OrderPlaced { order_id: "o-1".into(), account_id: "a-1".into(), amount_cents: 1 })
        }

        #[test]
        fn a_known_final_result_is_booked() {
            for (status, body, booked) in [
                (200, SUCCEEDED, "captured"),
                (201, "\u{feff}{\"id\": 7,\r\n\"status\": \"succeeded\"}\r\n", "captured"),
                (200, r#"{"status": "failed"}"#, "declined"),
                (402, "", "declined"),
            ] {
                answered(status, body)
                    .then_applied()
                    .then_has("orders", "o-1", json!({ "payment": booked }));
            }
        }

        #[test]
        fn any_other_answer_is_quarantined_and_books_nothing() {
            for (status, body, cause) in [
                (200, r#"{"resultCode": "Refused"}"#, "it has no `status`"),
                (200, r#"{"status": null}"#, "must be a string"),
                (202, r#"{"status": "pending"}"#, "no known final result"),
                (200, "<html>Sign in</html>", "is not JSON"),
                (204, "", "is empty"),
                (400, SUCCEEDED, "status 400"),
            ] {
                answered(status, body).then_quarantined(Reason::Permanent, cause).then_item(
                    "orders",
                    ["o-1"],
                    |order| assert_eq!(order.len(), 1),
                );
            }
        }

        #[test]
        fn a_pending_capture_is_booked_without_a_second_request_once_an_operator_supplies_the_body() {
            let resolve = |scenario: Scenario<Consumer>, body: &str| {
                let database = scenario.kit().database();
                let deadline = Deadline::after(database.now(), Duration::from_secs(1));
                let calls = PendingCalls::new(database, "pending-calls");
                let call = calls.find(&scenario.quarantined()[0]).now_or_never().unwrap().unwrap();
                let executed = Resolution::Executed(Response::new(200, body));
                calls.resolve(&call, executed, deadline).now_or_never().unwrap().unwrap();
                scenario.republished()
            };
            let scenario = answered(200, r#"{"status": "pending"}"#);
            let scenario = resolve(scenario, "").then_quarantined(Reason::Permanent, "is empty");
            let scenario =
                resolve(scenario, SUCCEEDED).then_has("orders", "o-1", json!({ "payment": "captured" }));
            assert_eq!(scenario.kit().provider("PAYMENT").requests().len(), 1);
        }
    }
}

mod http_calls {
    use oncebox::http::HeaderMap;
    use oncebox::prelude::*;
    use order_events::PaymentCaptured;

    async fn send_mail(event: Message<PaymentCaptured>) -> Result<HttpCall, HandlerError> {
        let request = Request::post("/messages").json(&event.line)?;
        Ok(HttpCall::not_idempotent(request, OnUnknown::Quarantine).not_executed_status([429, 503]))
    }

    async fn bearer(token: String) -> Result<HeaderMap, HandlerError> {
        let mut headers = HeaderMap::new();
        headers.insert("authorization", format!("Bearer {token}").parse()?);
        Ok(headers)
    }

    pub fn mail_with_token(env: &Env) -> impl Function {
        let token: String = env.setting("MAIL_TOKEN");
        let provider = env.provider("MAIL").credentials(move || bearer(token.clone()));
        env.consumer("mail", ()).http(provider).on(send_mail)
    }
}

mod ordered_events {
    use oncebox::dynamodb::to_item;
    use oncebox::effect::Upsert;
    use oncebox::prelude::*;
    use order_events::StockReserved;
    use serde_json::json;

    async fn reserved(event: Message<StockReserved>, orders: Table) -> Result<Upsert, HandlerError> {
        let sequence = event.sequence().ok_or_else(|| HandlerError::permanent("the event has no sequence"))?;
        let key = to_item(&json!({ "order_id": event.line.order_id }))?;
        Ok(Upsert::if_newer(orders.name(), key, sequence).set_all(&json!({ "status": "RESERVED" }))?)
    }
}

mod extensions {
    use oncebox::prelude::*;
    use order_events::OrderPlaced;

    async fn of_tenant(placed: OrderPlaced, outbox: Outbox, orders: Table) -> Result<(), Error> {
        let event = Emit::new(&placed).attribute("tenant", "acme").extension("user", "u-17");
        outbox.commit(Transaction::new().apply(orders.insert(&placed)).emit(event)).await?;
        Ok(())
    }
}

mod fair_queues {
    use oncebox::prelude::*;

    #[derive(serde::Serialize, serde::Deserialize)]
    struct OrderPlaced {
        order_id: String,
        account_id: String,
    }
    oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);

    fn in_fair_group(transaction: Transaction, order: OrderPlaced) -> Transaction {
        transaction.emit(Emit::new(&order).extension("fairgroup", &order.account_id))
    }
}
