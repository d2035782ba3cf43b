use crate::events::SeatsHeld;
use crate::tables::{Reservation, Tables};
use oncebox::prelude::*;

/// Returns unpaid seats. Its queue delays every message by the time of the hold.
pub fn expiry(env: &Env) -> impl Function {
    env.consumer("expiry", Tables::new(env)).try_on(expire)
}

async fn expire(hold: Message<SeatsHeld>, reads: Reads, tables: Tables) -> Result<Effects, Error> {
    if hold.now().as_second() < hold.expires_at {
        return Err("the hold is not due yet".into());
    }
    let id = &hold.reservation_id;
    let found: Option<Reservation> = reads.get_item(&tables.reservations, id).await?;
    let Some(reservation) = found.filter(|reservation| reservation.status == "held") else {
        return Ok(Effects::new());
    };
    let concert = tables.concerts.item(reservation.concert_id);
    Ok(Effects::new()
        .apply(tables.transition(id, "held", "expired"))
        .apply(concert.add("available", reservation.seats.quantity)))
}
