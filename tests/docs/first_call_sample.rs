use oncebox::prelude::*;
use std::time::Duration;

async fn capture(order: Message<OrderPlaced>, orders: Table) -> Result<HttpCall, HandlerError> {
    let request = Request::post("/captures").json(&*order)?;
    let key_lifetime = Duration::from_secs(24 * 3600);
    Ok(HttpCall::idempotent(request, key_lifetime)
        .key_header("Idempotency-Key") // look this up: a provider that sees no key captures twice
        .accept_status([402]) // a declined card is a result, not an error
        .then(move |response, _reads| save(order, response, orders)))
}

#[derive(serde::Deserialize)]
struct Capture {
    status: String,
}

async fn save(
    order: Message<OrderPlaced>,
    response: Response,
    orders: Table,
) -> Result<Effects, HandlerError> {
    let payment = match response.status() {
        402 => "declined",
        _ => match response.json::<Capture>()?.status.as_str() {
            "succeeded" => "captured",
            "failed" => "declined",
            _ => return Err(HandlerError::permanent("the capture has no known final result")),
        },
    };
    Ok(Effects::new().apply(orders.item(&order.order_id).set("payment", payment)))
}

pub fn payment(env: &Env) -> impl Function {
    let orders = env.table("ORDERS_TABLE", ["order_id"]);
    env.consumer("payment", orders).http(env.provider("PAYMENT")).on(capture)
}
