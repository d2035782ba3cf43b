use crate::events::{Order, SeatsReserved};
use crate::tables::{Concert, Tables, live};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::post;
use axum::{Json, Router};
use oncebox::prelude::*;
use serde_json::json;

/// `POST /reservations`, or `POST /` at a function URL. A client that repeats its request gets the
/// first response.
pub fn reserve(env: &Env) -> impl Function {
    let routes = Router::new()
        .route("/reservations", post(create))
        .route("/", post(create));
    env.router("reserve", routes.with_state(Tables::new(env)))
}

async fn create(
    commit: Commit,
    State(tables): State<Tables>,
    JsonBody(order): JsonBody<Order>,
) -> Response {
    let decide = async |reads: Reads| {
        if order.seats.quantity == 0 {
            return Err(ApiError::new(400, "the quantity must be at least 1"));
        }
        // All buyers read this item, and `inventory` decides by it again, so it needs no check.
        let concerts = tables.concerts.unchecked();
        let concert: Concert = reads.require(&concerts, &order.concert_id).await?;
        if live(concert.organiser_id).is_none() {
            return Err(ApiError::new(404, "the concert was deleted"));
        }
        let reservation_id = commit.new_id();
        let response = Json(json!({ "reservation_id": reservation_id }));
        let insert = tables.reservations.insert(json!({
            "reservation_id": reservation_id, "concert_id": order.concert_id,
            "customer": order.customer, "seats": order.seats, "status": "reserved",
        }));
        let reserved = SeatsReserved {
            reservation_id,
            order,
        };
        let transaction = Transaction::new().apply(insert).emit(reserved);
        Ok((transaction, (StatusCode::CREATED, response)))
    };
    commit.run(decide).await
}
