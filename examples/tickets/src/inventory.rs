use crate::events::{SeatsHeld, SeatsReserved, SoldOut};
use crate::tables::Tables;
use oncebox::prelude::*;

/// Holds the seats of a reservation, or reports that they are sold out.
pub fn inventory(env: &Env) -> impl Function {
    let state = (Tables::new(env), env.setting_or("HOLD_SECONDS", 900));
    env.consumer("inventory", state).on(hold)
}

async fn hold(
    event: Message<SeatsReserved>,
    reads: Reads,
    (tables, hold_seconds): (Tables, i64),
) -> Result<Effects, HandlerError> {
    let (reservation_id, order) = (event.reservation_id.clone(), &event.order);
    let quantity = order.seats.quantity;
    if tables.concert(&reads, &order.concert_id).await?.available < quantity {
        let mark = tables.transition(&reservation_id, "reserved", "sold_out");
        return Ok(Effects::new().apply(mark).emit(SoldOut { reservation_id }));
    }
    // If another reservation takes the seats first, this handler runs again.
    let concert = tables.concerts.item(&order.concert_id);
    let take = concert.subtract("available", quantity).leaving_at_least(0);
    let mark = tables.transition(&reservation_id, "reserved", "held");
    let expires_at = event.now().as_second() + hold_seconds;
    Ok(Effects::new().apply(take).apply(mark).emit(SeatsHeld {
        reservation_id,
        expires_at,
    }))
}
