//! Every consumer that `make check-changes` deploys. Its setting `HANDLERS` stands for the version of its code.

#[allow(unreachable_pub, reason = "the code is written as the reader's project has it")]
#[path = "../docs/changes.rs"]
mod page;

use oncebox::prelude::*;
use page::App;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct OrderPlaced {
    order_id: String,
}
oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);

async fn charge(event: Message<OrderPlaced>, app: App) -> Result<Effects, HandlerError> {
    Ok(page::book(&event.order_id, &app))
}

fn consumer(env: &Env) -> impl Function {
    let accounts = env.table("ACCOUNTS_TABLE", ["account_id"]);
    let app = App { accounts, move_at: env.setting("REFUNDS_MOVE_AT") };
    let consumer = env.consumer(&env.setting::<String>("CONSUMER_NAME"), app);
    env.setting::<String>("HANDLERS").split(' ').fold(consumer, |consumer, handler| match handler {
        "charge" => consumer.on(charge),
        "refund" => consumer.on(page::refund),
        "old_handler" => consumer.on(page::old_handler),
        "new_handler" => consumer.on(page::new_handler),
        other => panic!("HANDLERS names {other}, which does not exist"),
    })
}

fn main() {
    oncebox::run(consumer)
}
