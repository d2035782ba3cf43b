use oncebox::{decode, prelude::*};

#[derive(serde::Deserialize)]
struct Charge {
    customer: Option<String>,
    amount: u64,
}

async fn credit(charge: Message<Charge>, accounts: Table) -> Result<Effects, HandlerError> {
    let account = match charge.customer.as_deref() {
        None | Some("") => return Ok(Effects::new()),
        Some(customer) => accounts.item(customer),
    };
    Ok(Effects::new().apply(account.add("balance_cents", charge.amount)))
}

pub fn payments(env: &Env) -> impl Function {
    let decoder = decode::json("/provider").event_type("/type");
    let decoder = decoder.time("/created").data("/data/object");
    // Stripe can report one charge in two events with different ids.
    let id = decode::join(["/type", "/data/object/id"]);
    env.consumer("payments", env.table("ACCOUNTS_TABLE", ["account_id"]))
        .decode(decoder.clone().id(id).subject("/data/object/id"))
        // The second decoder gets only the objects without an id, such as a balance.
        .decode(decoder.id("/id"))
        .on_type("charge.succeeded", credit)
        .ignore(["balance.available"])
}

fn main() {
    oncebox::run(payments)
}
