use crate::events::{Customer, Seats};
use oncebox::{dynamodb::Write, prelude::*};

#[derive(serde::Deserialize)]
pub struct Reservation {
    pub concert_id: String,
    pub customer: Customer,
    pub seats: Seats,
    pub status: String,
}

/// The tombstone of a deleted concert has no organiser.
#[derive(serde::Deserialize)]
pub struct ConcertRow {
    available: Option<u32>,
    organiser_id: Option<String>,
}

impl ConcertRow {
    pub fn live(self) -> Option<Concert> {
        Some(Concert {
            available: self.available.unwrap_or(0),
            organiser_id: self.organiser_id.filter(|id| !id.is_empty())?,
        })
    }
}

pub struct Concert {
    pub available: u32,
    pub organiser_id: String,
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

    pub async fn concert(&self, reads: &Reads, id: &str) -> Result<Concert, HandlerError> {
        let row = reads.get_item(&self.concerts, id).await?;
        let concert = row.and_then(ConcertRow::live);
        concert.ok_or(HandlerError::permanent("the concert does not exist"))
    }

    pub fn set_status(&self, id: &str, status: &str) -> Write {
        self.reservations.item(id).set("status", status)
    }
}
