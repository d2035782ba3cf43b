//! The data of the usual work, which both Rust contestants read into the same types.

use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(crate) struct Line {
    sku: String,
    title: String,
    quantity: u32,
    price_cents: i64,
}

/// The body of a request.
#[derive(Deserialize)]
pub(crate) struct Order {
    pub(crate) account_id: String,
    pub(crate) amount_cents: i64,
    pub(crate) lines: Vec<Line>,
}

#[derive(Serialize)]
pub(crate) struct Placed {
    pub(crate) lines: usize,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Account {
    account_id: String,
    pub(crate) balance_cents: i64,
    lines: Vec<Line>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Booking {
    pub(crate) account_id: String,
    pub(crate) order_id: String,
    pub(crate) amount_cents: i64,
}

/// Returns whether an account's bookings leave room for one more.
pub(crate) fn has_room(bookings: &[Booking]) -> bool {
    bookings.iter().map(|booking| booking.amount_cents).sum::<i64>() < 1_000_000
}

/// The body of a call.
#[derive(Serialize)]
pub(crate) struct Charge<'a> {
    pub(crate) account_id: &'a str,
    pub(crate) amount_cents: i64,
}
