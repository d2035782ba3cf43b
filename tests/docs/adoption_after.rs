//! The same consumer with oncebox.

use oncebox::decode;
use oncebox::prelude::*;

#[derive(serde::Deserialize)]
struct Credited {
    account: String,
    cents: u64,
}

async fn credit(event: Message<Credited>, app: Table) -> anyhow::Result<Effects> {
    anyhow::ensure!(event.cents > 0, Permanent::new("the amount is zero"));
    let balance = app.item((format!("ACCOUNT#{}", event.account), "BALANCE"));
    Ok(Effects::new().apply(balance.add("cents", event.cents)))
}

pub fn credits(env: &Env) -> impl Function {
    env.consumer("credits", env.table("APP_TABLE", ["PK", "SK"]))
        .decode(decode::json("/payments").id("/eventId").event_type("/kind"))
        .on_type("credited", credit)
}

fn main() {
    oncebox::run(credits)
}

#[test]
fn a_copy_is_credited_once() {
    use oncebox_testing::{Given, SqsMessage};

    Given::new()
        .strict()
        .table("app", ["PK", "SK"])
        .put("app", serde_json::json!({ "PK": "ACCOUNT#a-1", "SK": "BALANCE" }))
        .function(credits)
        .when(SqsMessage::body(r#"{"eventId": "e-1", "kind": "credited", "account": "a-1", "cents": 250}"#))
        .republished()
        .then_duplicate()
        .then_has("app", ("ACCOUNT#a-1", "BALANCE"), serde_json::json!({ "cents": 250 }));
}

mod own_main {
    use std::time::Duration;

    use oncebox::config::Reader;
    use oncebox::consumer::{Config, Consumer};

    use super::{Table, credit, decode};

    #[tokio::main]
    async fn main() -> Result<(), lambda_runtime::Error> {
        tracing_subscriber::fmt().json().init();
        std::panic::set_hook(Box::new(oncebox::telemetry::log_panic));
        let aws = oncebox::aws::config().await;
        let app = Table::new("app", ["PK", "SK"]);
        let mut settings = Reader::from_env();
        let config = Config::read(&mut settings);
        let consumer = Consumer::with_state("credits", oncebox::aws::database(&aws), app)
            .config(&settings.finish(config)?)
            .decode(decode::json("/payments").id("/eventId").event_type("/kind"))
            .on_type("credited", credit)
            .build()?;
        let timeout = Duration::from_secs(60);
        let service = consumer.into_service().timeout(timeout);
        lambda_runtime::run(tower::ServiceBuilder::new().timeout(timeout).service(service)).await
    }
}
