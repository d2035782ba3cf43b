use crate::events::{Customer, Seats};
use oncebox::{dynamodb::Write, prelude::*};

#[derive(serde::Deserialize)]
pub struct Reservation {
    pub concert_id: String,
    pub customer: Customer,
    pub seats: Seats,
    pub status: String,
}

/// A commit checks every field that was read, so this lacks `available`, which keeps changing.
#[derive(serde::Deserialize)]
pub struct Concert {
    pub organiser_id: Option<String>,
}

#[derive(serde::Deserialize)]
struct Stock {
    available: Option<u32>,
    organiser_id: Option<String>,
}

/// Returns the organiser, unless the row is the tombstone of a deleted concert.
pub fn live(organiser_id: Option<String>) -> Option<String> {
    organiser_id.filter(|id| !id.is_empty())
}

fn no_concert() -> HandlerError {
    HandlerError::permanent("the concert does not exist")
}

#[derive(Clone)]
pub struct Tables {
    pub concerts: Table,
    pub reservations: Table,
    pub accounts: Table,
}

impl Tables {
    pub fn new(env: &Env) -> Self {
        Self {
            concerts: env.table("CONCERTS_TABLE", ["concert_id"]),
            reservations: env.table("RESERVATIONS_TABLE", ["reservation_id"]),
            accounts: env.table("ACCOUNTS_TABLE", ["account_id"]),
        }
    }

    pub async fn organiser(&self, reads: &Reads, id: &str) -> Result<String, HandlerError> {
        let concert: Concert = reads.require(&self.concerts, id).await?;
        live(concert.organiser_id).ok_or_else(no_concert)
    }

    pub async fn available(&self, reads: &Reads, id: &str) -> Result<u32, HandlerError> {
        let stock: Stock = reads.require(&self.concerts, id).await?;
        live(stock.organiser_id).ok_or_else(no_concert)?;
        Ok(stock.available.unwrap_or(0))
    }

    pub fn set_status(&self, id: &str, status: &str) -> Write {
        self.reservations.item(id).set("status", status)
    }
}
