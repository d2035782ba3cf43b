//! A consumer of payments, which most tests use.

use std::borrow::Cow;
use std::time::Duration;

use aws_sdk_dynamodb::types::Update;
use jiff::Timestamp;
use oncebox::consumer::{BuildError, Builder, Consumer, HandlerError, InvocationError};
use oncebox::dynamodb::{Database, Item};
use oncebox::effect::{Effects, OnConditionFailed};
use oncebox::event::{Event, Message};
use oncebox_testing::{Given, Kit, MemoryStore, PausedClock, Scenario, SqsMessage, database, item, number, text};
use oncebox_tests::sdk_action;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// An event that also says what its handler does.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Payment {
    pub(crate) account: String,
    pub(crate) handler: Does,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Does {
    /// Adds 1 to the account's `paid`.
    Pay,
    /// The same after 100 ms.
    PaySlowly,
    FailTemporarily,
    FailPermanently,
    Panic,
    Hang,
}

impl Event for Payment {
    const TYPE: &'static str = "Payment";
    const AGGREGATE_TYPE: &'static str = "Account";

    fn aggregate_id(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.account)
    }
}

/// How long a failing message is retried.
pub(crate) const RETRY_WINDOW: Duration = Duration::from_secs(48 * 3600);

pub(crate) fn payment(account: &str, handler: Does) -> SqsMessage {
    SqsMessage::new(&Payment { account: account.to_owned(), handler })
}

/// The body of a message with a payment, without a time.
pub(crate) fn event_json(id: &str, account: &str, handler: Does) -> String {
    let data = Payment { account: account.to_owned(), handler };
    json!({"specversion": "1.0", "id": id, "source": "/test", "type": "Payment", "data": data}).to_string()
}

pub(crate) async fn handle(event: Message<Payment>) -> Result<Effects, HandlerError> {
    match event.handler {
        Does::Pay => {}
        Does::PaySlowly => tokio::time::sleep(Duration::from_millis(100)).await,
        Does::FailTemporarily => return Err(HandlerError::transient("the bank is closed")),
        Does::FailPermanently => return Err(HandlerError::permanent("the account is blocked")),
        Does::Panic => panic!("on purpose"),
        Does::Hang => std::future::pending().await,
    }
    Ok(Effects::new()
        .write_or(sdk_action(pay(&event.account)?), OnConditionFailed::Permanent("no such account".into())))
}

/// Adds 1 to the `paid` of an account that must exist.
pub(crate) fn pay(account: &str) -> Result<Update, HandlerError> {
    let update = Update::builder()
        .table_name("accounts")
        .key("id", text(account))
        .update_expression("ADD paid :one")
        .condition_expression("attribute_exists(id)")
        .expression_attribute_values(":one", number(1));
    Ok(update.build()?)
}

pub(crate) fn given() -> Given {
    let given = Given::new().table("accounts", ["id"]);
    accounts().into_iter().fold(given, |given, account| given.item("accounts", account))
}

fn accounts() -> [Item; 3] {
    ["a", "b", "c"].map(|id| item([("id", text(id)), ("paid", number(0))]))
}

/// A consumer without handlers.
pub(crate) fn builder(kit: &Kit) -> Builder {
    builder_on(kit.database()).outbox(kit.outbox()).queue(kit.queue())
}

fn builder_on(database: Database) -> Builder {
    Consumer::new("payments", database).inbox("inbox").quarantine("quarantine").acknowledge_unhandled()
}

pub(crate) fn payment_consumer(kit: &Kit) -> Result<Consumer, BuildError> {
    builder(kit).on(handle).build()
}

pub(crate) fn payments() -> Scenario<Consumer> {
    given().consumer(payment_consumer)
}

/// Checks in `then_item` how often an account was paid.
pub(crate) fn paid(times: u32) -> impl FnOnce(&Item) {
    move |account| assert_eq!(account["paid"], number(times))
}

pub(crate) fn elapsed(scenario: &Scenario<Consumer>) -> Duration {
    let start = Timestamp::from_second(1_800_000_000).unwrap();
    scenario.kit().database().now().duration_since(start).unsigned_abs()
}

/// The consumer of payments as a Lambda function, for events that the test kit cannot create.
pub(crate) struct Function {
    pub(crate) memory: MemoryStore,
    pub(crate) database: Database,
    pub(crate) consumer: Consumer,
    clock: PausedClock,
}

impl Function {
    pub(crate) fn new() -> Self {
        Self::with(|builder| builder)
    }

    pub(crate) fn with(change: impl FnOnce(Builder) -> Builder) -> Self {
        let memory = MemoryStore::new().table("accounts", ["id"]);
        accounts().into_iter().for_each(|account| memory.put_item("accounts", account));
        let database = database(memory.clone());
        let consumer = change(builder_on(database.clone())).on(handle).build().unwrap();
        Self { memory, database, consumer, clock: PausedClock::start() }
    }

    /// Returns the ids of the messages that Lambda retries.
    pub(crate) async fn invoke(&self, event: &str) -> Result<Vec<String>, InvocationError> {
        let response = self.consumer.handle(event, self.clock.deadline_in(10_000)).await?;
        Ok(response.batch_item_failures.into_iter().map(|failure| failure.item_identifier).collect())
    }

    pub(crate) fn paid(&self, account: &str) -> u32 {
        self.memory.item("accounts", [account]).unwrap()["paid"].as_n().unwrap().parse().unwrap()
    }
}
