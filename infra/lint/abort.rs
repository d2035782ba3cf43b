//! Starts a consumer without a subscriber. It sends no request.

use aws_sdk_dynamodb::{Client, Config, config::BehaviorVersion};
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::{Database, DynamoStore};
use oncebox::effect::Effects;
use oncebox::event::Message;

async fn ignore(_: Message<u32>) -> Result<Effects, HandlerError> {
    Ok(Effects::new())
}

fn main() {
    let client = Client::from_conf(Config::builder().behavior_version(BehaviorVersion::latest()).build());
    let consumer = Consumer::new("aborts", Database::new(DynamoStore::new(client))).inbox("inbox");
    drop(consumer.on_type("Counted", ignore).build().unwrap().into_service());
}
