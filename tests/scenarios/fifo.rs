//! `infra/fifo.yaml`: a FIFO topic and a FIFO queue.

use oncebox::dynamodb::{Database, DynamoStore};
use oncebox::event::{Emit, Envelope, Event};
use oncebox::outbox::{Format, Outbox, Transaction};
use oncebox_testing::number;
use oncebox_tests::Stack;
use order_events::{OrderLine, OrderPlaced, PaymentCaptured, StockReserved};

use crate::orders::wait_for_status;

const TEMPLATE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../infra/fifo.yaml");
const ORDERS: [&str; 3] = ["o-1", "o-2", "o-3"];

async fn emit<E: Event>(outbox: &Outbox, sequence: u64, event: impl Fn(OrderLine) -> E) {
    for order_id in ORDERS {
        let event = event(OrderLine {
            order_id: order_id.into(),
            account_id: "a-1".into(),
            sku: "pen".into(),
            quantity: 1,
            amount_cents: 100,
        });
        outbox.commit(Transaction::new().emit(Emit::new(&event).sequence(sequence))).await.unwrap();
    }
}

#[tokio::test]
async fn the_events_of_each_order_arrive_in_order_and_once() {
    // The relay crashes twice after it has published and then publishes again, but the topic drops the copies.
    let crashes = ["--env", "outbox-relay:FAULTS=relay-after-publish:1:2"];
    let stack = Stack::start(&[["--template", TEMPLATE], crashes].concat()).unwrap();
    stack.enable_event_sources("order-projection", false).await.unwrap();
    let database = Database::new(DynamoStore::new(stack.dynamo.clone()));
    let outbox = Outbox::new(database, stack.name(["tables", "outbox"]), "/test");
    emit(&outbox, 1, |line| OrderPlaced { line }).await;
    emit(&outbox, 2, |line| StockReserved { line }).await;
    emit(&outbox, 3, |line| PaymentCaptured { line, capture_id: "c".into() }).await;
    stack.wait_for("an empty outbox", async || stack.items("outbox").await.is_empty()).await;

    let queue = stack.sqs.receive_message().queue_url(stack.name(["queues", "order-projection"]));
    let received = queue.max_number_of_messages(10).visibility_timeout(1).send().await.unwrap();
    let events: Vec<Envelope> =
        received.messages().iter().map(|message| Envelope::parse(message.body().unwrap()).unwrap()).collect();
    for order_id in ORDERS {
        let events = events.iter().filter(|event| event.aggregate_id == order_id);
        assert_eq!(events.filter_map(|event| event.sequence).collect::<Vec<_>>(), [1, 2, 3], "{order_id}");
    }

    stack.enable_event_sources("order-projection", true).await.unwrap();
    for order_id in ORDERS {
        wait_for_status(&stack, order_id, "PAID").await;
        assert_eq!(stack.item("order-status", ["order_id", order_id]).await["version"], number(3));
    }
    assert!(stack.items("quarantine").await.is_empty());
}

/// `make check-localstack` runs it on LocalStack too.
#[tokio::test]
async fn the_events_of_one_commit_arrive_in_their_order_without_a_sequence() {
    let emulator = std::env::var_os("ON_LOCALSTACK").map(|_| "--localstack");
    let stack = Stack::start(&Vec::from_iter(["--template", TEMPLATE].into_iter().chain(emulator))).unwrap();
    stack.enable_event_sources("order-projection", false).await.unwrap();
    let routes = serde_json::json!({"Order": [stack.name(["topics", "orders"])]}).to_string().parse().unwrap();
    let database = Database::new(DynamoStore::new(stack.dynamo.clone()));
    let outbox = Outbox::new(database, stack.name(["tables", "outbox"]), "/test").routes(routes).format(Format::V10);
    let line = || OrderLine {
        order_id: "o-1".into(),
        account_id: "a-1".into(),
        sku: "pen".into(),
        quantity: 1,
        amount_cents: 100,
    };
    // The later commits usually change a head that still exists, which the stream's filter must pass too.
    let mut committed = Vec::new();
    for _ in 0..3 {
        let transaction = Transaction::new().emit(OrderPlaced { line: line() }).emit(StockReserved { line: line() });
        let transaction = transaction.emit(PaymentCaptured { line: line(), capture_id: "c".into() });
        committed.extend(outbox.commit(transaction).await.unwrap().event_ids);
    }
    stack.wait_for("an outbox without rows and heads", async || stack.items("outbox").await.is_empty()).await;

    // LocalStack's topic delivers after it has answered.
    let (url, mut arrived) = (stack.name(["queues", "order-projection"]), Vec::new());
    while arrived.len() < committed.len() {
        let receive = stack.sqs.receive_message().queue_url(url).max_number_of_messages(10).wait_time_seconds(20);
        for message in receive.send().await.unwrap().messages.filter(|messages| !messages.is_empty()).unwrap() {
            arrived.push(Envelope::parse(message.body().unwrap()).unwrap().id);
            stack.sqs.delete_message().queue_url(url).set_receipt_handle(message.receipt_handle).send().await.unwrap();
        }
    }
    assert_eq!(arrived, committed);
}
