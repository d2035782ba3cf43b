//! Every consumer that `make check-changes` and `make check-filters` deploy. Its setting `HANDLERS` stands for the version of its code.

#[allow(unreachable_pub, reason = "the code is written as the reader's project has it")]
#[path = "../../docs/changes.rs"]
mod page;

use oncebox::prelude::*;
use page::App;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct OrderPlaced {
    order_id: String,
}
oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);

#[derive(Serialize, Deserialize)]
struct OrderReturned {
    order_id: String,
}
oncebox::event!(OrderReturned = "OrderReturned", aggregate "Order", id order_id);

async fn take_back(event: Message<OrderReturned>, app: App) -> Result<Effects, HandlerError> {
    Ok(page::book(&event.order_id, &app))
}

async fn charge(event: Message<OrderPlaced>, app: App) -> Result<Effects, HandlerError> {
    Ok(page::book(&event.order_id, &app))
}

/// Also emits the order's refund, which has an id of its own so that it is counted apart.
async fn charge_and_emit(event: Message<OrderPlaced>, app: App) -> Result<Effects, HandlerError> {
    let refund = page::OrderRefunded { order_id: format!("refund-of-{}", event.order_id) };
    Ok(page::book(&event.order_id, &app).emit(refund))
}

async fn audit(event: Message<OrderPlaced>, app: App) -> Result<Effects, HandlerError> {
    Ok(page::book(&format!("audit-of-{}", event.order_id), &app))
}

fn consumer(env: &Env) -> impl Function {
    let accounts = env.table("ACCOUNTS_TABLE", ["account_id"]);
    let app = App { accounts, move_at: env.setting("REFUNDS_MOVE_AT") };
    let consumer = env.consumer(&env.setting::<String>("CONSUMER_NAME"), app);
    env.setting::<String>("HANDLERS").split(' ').fold(consumer, |consumer, handler| match handler {
        "charge" => consumer.on(charge),
        "charge_and_emit" => consumer.on(charge_and_emit),
        "audit" => consumer.on(audit),
        "ignore_refunds" => consumer.ignore(["OrderRefunded"]),
        "take_back" => consumer.on(take_back),
        "ignore_returns" => consumer.ignore(["OrderReturned"]),
        "refund" => consumer.on(page::refund),
        "old_handler" => consumer.on(page::old_handler),
        "new_handler" => consumer.on(page::new_handler),
        other => panic!("HANDLERS names {other}, which does not exist"),
    })
}

fn main() {
    oncebox::run(consumer)
}
