use crate::events::{HoldEnded, SeatsHeld, SeatsReserved, SoldOut};
use crate::tables::{Reservation, Tables};
use oncebox::prelude::*;
use std::time::Duration;

/// The name of the timer that ends a hold.
pub const UNPAID: &str = "unpaid";

/// The tables, and the seconds for which seats are held.
type State = (Tables, u32);

/// Holds the seats of a reservation, or reports that they are sold out. Unpaid seats return.
pub fn inventory(env: &Env) -> impl Function {
    let state = (Tables::new(env), env.setting_or("HOLD_SECONDS", 900));
    env.consumer("inventory", state)
        .on(hold)
        .on(expire)
        .ignore(["SeatsHeld", "SoldOut", "ReservationPaid"])
}

async fn hold(
    event: Message<SeatsReserved>,
    reads: Reads,
    (tables, seconds): State,
) -> Result<Effects, HandlerError> {
    let (reservation_id, order) = (event.reservation_id.clone(), &event.order);
    let quantity = order.seats.quantity;
    // This handler does not read the reservation, so its write needs a condition.
    let mark = |status| {
        let change = tables.set_status(&event.reservation_id, status);
        change.if_eq("status", "reserved")
    };
    if tables.available(&reads, &order.concert_id).await? < quantity {
        let sold_out = Effects::new().apply(mark("sold_out"));
        return Ok(sold_out.emit(SoldOut { reservation_id }));
    }
    // If another reservation takes the seats first, this handler runs again.
    let concert = tables.concerts.item(&order.concert_id);
    let take = concert.subtract("available", quantity);
    let held = SeatsHeld {
        reservation_id: reservation_id.clone(),
        expires_at: event.now().as_second() + i64::from(seconds),
    };
    let due = Duration::from_secs(seconds.into());
    let effects = Effects::new().apply(take).apply(mark("held")).emit(held);
    Ok(effects.schedule(UNPAID, due, HoldEnded { reservation_id }))
}

async fn expire(
    event: Message<HoldEnded>,
    reads: Reads,
    (tables, _): State,
) -> Result<Effects, HandlerError> {
    let id = &event.reservation_id;
    let found: Option<Reservation> = reads.get_item(&tables.reservations, id).await?;
    let Some(reservation) = found.filter(|found| found.status == "held") else {
        return Ok(Effects::new());
    };
    let concert = tables.concerts.item(reservation.concert_id);
    Ok(Effects::new()
        .apply(tables.set_status(id, "expired"))
        .apply(concert.add("available", reservation.seats.quantity)))
}
