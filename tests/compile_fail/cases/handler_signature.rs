//! A wrong signature of a handler is explained.

use std::sync::Arc;

use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::Database;
use oncebox::effect::{Effects, Reads};
use oncebox::event::Message;
use oncebox_tests::{Paid, oncebox};

async fn bare_event(_: Paid, _: Reads) -> Result<Effects, HandlerError> {
    Ok(Effects::new())
}

async fn reads_last(_: Message<Paid>, _: u32, _: Reads) -> Result<Effects, HandlerError> {
    Ok(Effects::new())
}

fn not_async(_: Message<Paid>, _: Reads) -> Result<Effects, HandlerError> {
    Ok(Effects::new())
}

async fn without_effects(_: Message<Paid>, _: Reads) -> Result<(), HandlerError> {
    Ok(())
}

async fn without_result(_: Message<Paid>, _: Reads) -> Effects {
    Effects::new()
}

async fn with_state(_: Message<Paid>, _: Reads, _: Arc<String>) -> Result<Effects, HandlerError> {
    Ok(Effects::new())
}

async fn not_send(_: Message<Paid>) -> Result<Effects, HandlerError> {
    let shared = std::rc::Rc::new(());
    std::future::ready(()).await;
    drop(shared);
    Ok(Effects::new())
}

fn build(database: Database) {
    let builder = || Consumer::new("c", database.clone());
    builder().on(bare_event); //~ a handler is `async fn(Message<E>) -> Result<O, HandlerError>`
    builder().on(reads_last); //~ after the event, it can take `Reads`
    builder().on(not_async); //~ is not a handler
    builder().on(without_effects); //~ O is Effects, Change, Insert, Upsert, UpsertNext, (feature
    builder().on(without_result); //~ is not a handler
    builder().on(with_state); //~ not a handler of a consumer with the state `()`
    Consumer::with_state("c", database.clone(), 7_u32).on(with_state); //~ the consumer's state
    builder().on(not_send); //~ future must be `Send`
    builder().try_on(not_send); //~ future must be `Send`
}

fn main() {}
