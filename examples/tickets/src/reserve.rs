use crate::events::{Order, SeatsReserved};
use oncebox::prelude::*;
use serde_json::{Value, json};

/// `POST /reservations`. A client that repeats its request gets the first response.
pub fn reserve(env: &Env) -> impl Function {
    let reservations = env.table("RESERVATIONS_TABLE", ["reservation_id"]);
    env.api("reserve", reservations, post)
}

async fn post(order: ApiRequest<Order>, table: Table) -> Result<(Transaction, Value), ApiError> {
    if order.seats.quantity == 0 {
        return Err(ApiError::new(400, "the quantity must be at least 1"));
    }
    let reservation_id = order.new_id();
    let response = json!({ "reservation_id": reservation_id });
    let insert = table.insert(json!({
        "reservation_id": reservation_id, "concert_id": order.concert_id,
        "customer": order.customer, "seats": order.seats, "status": "reserved",
    }));
    let reserved = SeatsReserved {
        reservation_id,
        order: order.body,
    };
    Ok((Transaction::new().apply(insert).emit(reserved), response))
}
