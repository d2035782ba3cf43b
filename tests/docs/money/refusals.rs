//! An accepted status can also answer the retry of a call that was carried out.

use std::time::Duration;

use oncebox::call::CallError;
use oncebox::prelude::*;
use oncebox_testing::ProviderResult::ResponseLost;
use serde::Deserialize;

use super::{SUCCEEDED, bank, given};
use crate::orders::OrderPlaced;

#[derive(Deserialize)]
struct Refusal {
    code: String,
}

fn booking(request: Request) -> HttpCall {
    let call = HttpCall::idempotent(request, Duration::from_secs(24 * 3600)).accept_status([409]);
    call.check_response(|response| {
        if response.status() == 409 && response.json::<Refusal>()?.code != "sold_out" {
            return Err(CallError::unknown("status 409 without a final result"));
        }
        Ok(())
    })
}

async fn book(order: Message<OrderPlaced>, orders: Table) -> Result<HttpCall, HandlerError> {
    Ok(booking(Request::post("/bookings").json(&*order)?).then(move |response, _| {
        let status = if response.status() == 409 { "sold out" } else { "booked" };
        std::future::ready(Ok(Effects::new().apply(orders.item(&order.order_id).set("status", status))))
    }))
}

#[test]
fn only_the_refusal_that_the_provider_has_stored_counts_as_sold_out() {
    let wire = |env: &'static Env| {
        env.consumer("bookings", env.table("ORDERS_TABLE", ["order_id"]))
            .http(env.provider("BANK"))
            .on(book)
    };
    let system = given()
        .table("orders", ["order_id"])
        .put("orders", serde_json::json!({ "order_id": "o-1" }))
        .system()
        .function(wire, oncebox_testing::Subscription::all())
        .seeds([0, 1, 2]);
    for (answer, status, bookings) in
        [(SUCCEEDED, "booked", 1), ((409, r#"{"code": "sold_out"}"#), "sold out", 0)]
    {
        system.run(|run| {
            let bank = bank(run, answer);
            bank.on_send(ResponseLost);
            for in_use in [r#"{"code": "key_in_use"}"#, "<html>", ""] {
                bank.on_send(Response::new(409, in_use));
            }
            run.publish(&OrderPlaced { order_id: "o-1".into(), account_id: "a-1".into(), amount_cents: 5 });
            run.settle();
            assert_eq!(run.item("orders", "o-1")["status"], status);
            assert_eq!((bank.carried_out().len(), bank.unused()), (bookings, 0));
        });
    }
}
