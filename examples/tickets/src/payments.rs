use crate::events::{HoldEnded, ReservationPaid};
use crate::inventory::UNPAID;
use crate::tables::{Reservation, Tables};
use oncebox::{decode, prelude::*};

#[derive(serde::Deserialize)]
struct Charge {
    amount: u64,
    reference: String,
}

/// Books the webhooks of the payment provider, and credits the organiser.
pub fn payments(env: &Env) -> impl Function {
    // The provider can report one charge in two events with different ids.
    let id = decode::join(["/type", "/data/object/id"]);
    let webhook = decode::json("/paylane").event_type("/type");
    let webhook = webhook.time("/created").data("/data/object");
    env.consumer("payments", Tables::new(env))
        .decode(webhook.clone().id(id).subject("/data/object/id"))
        // The second decoder gets only the objects without an id, such as a balance.
        .decode(webhook.id("/id"))
        .on_type("charge.succeeded", book)
        .ignore(["balance.available"])
}

async fn book(charge: Message<Charge>, reads: Reads, tables: Tables) -> Result<Effects, Error> {
    if charge.amount == 0 {
        return Err(Permanent::new("the payment has the amount 0").into());
    }
    let id = &charge.reference;
    let reservation: Reservation = reads.require(&tables.reservations, id).await?;
    match reservation.status.as_str() {
        "held" => {}
        "reserved" => return Err("the seats are not held yet".into()),
        other => return Err(Permanent::new(format!("refund: the reservation is {other}")).into()),
    }
    let organiser = tables.organiser(&reads, &reservation.concert_id).await?;
    // An organiser's balance begins with the first payment.
    let account = tables.accounts.item(organiser);
    Ok(Effects::new()
        .apply(tables.set_status(id, "paid"))
        .apply(account.add("balance_cents", charge.amount).or_create())
        .cancel::<HoldEnded>(id, UNPAID)
        .emit(ReservationPaid {
            reservation_id: id.clone(),
            email: reservation.customer.email,
        }))
}
