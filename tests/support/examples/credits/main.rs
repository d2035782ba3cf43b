//! A consumer of three producers that do not use oncebox. `template.yaml` deploys it, and `producers.py` sends to it.

use aws_sdk_dynamodb::types::{AttributeValue, Update};
use oncebox::config::Reader;
use oncebox::consumer::{Config, Consumer, serve};
use oncebox::decode::{self, S3Object, attribute};
use oncebox::effect::Effects;
use oncebox::event::Message;

#[derive(serde::Deserialize)]
struct Credited {
    account: String,
    cents: u64,
}

async fn credit(event: Message<Credited>) -> anyhow::Result<Effects> {
    add(format!("ACCOUNT#{}", event.account), event.cents)
}

async fn count_bytes(object: Message<S3Object>) -> anyhow::Result<Effects> {
    add(format!("FILE#{}", object.key), object.size.unwrap_or_default())
}

fn add(key: String, amount: u64) -> anyhow::Result<Effects> {
    let update = Update::builder()
        .table_name("app")
        .key("PK", AttributeValue::S(key))
        .key("SK", AttributeValue::S("SUM".into()))
        .update_expression("ADD amount :amount")
        .expression_attribute_values(":amount", AttributeValue::N(amount.to_string()));
    Ok(Effects::new().update(update.build()?))
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), lambda_runtime::Error> {
    tracing_subscriber::fmt().json().init();
    let mut settings = Reader::new(|name| std::env::var(name).ok());
    let config = Config::read(&mut settings);
    let consumer = Consumer::new("credits", oncebox::aws::database(&oncebox::aws::config().await))
        .config(&settings.finish(config)?)
        .decode(decode::s3())
        .decode(decode::event_bridge().id("/detail/refundId"))
        .decode(decode::json("/payments").id("/eventId").event_type(attribute("kind")))
        .on_type("credited", credit)
        .on_type("Refund Issued", credit)
        .on_type("ObjectCreated", count_bytes);
    serve(consumer.build()?).await
}
