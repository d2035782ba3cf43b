//! Producers that publish their events themselves, right after the commit.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_config::{BehaviorVersion, Region, SdkConfig};
use aws_sdk_dynamodb::config::{Credentials, SharedCredentialsProvider};
use aws_sdk_sqs::types::MessageSystemAttributeName::SentTimestamp;
use futures::future::BoxFuture;
use jiff::Timestamp;
use oncebox::aws;
use oncebox::dynamodb::Database;
use oncebox::event::Emit;
use oncebox::outbox::{Destination, Outbox, Routes, Transaction};
use oncebox::relay::{OutboundMessage, PublishError, Publisher};
use oncebox_testing::{number, text};
use oncebox_tests::Stack;
use order_events::{OrderLine, OrderPlaced};

use crate::orders::{create_account_and_stock, order};

#[tokio::test]
async fn crashes_while_producers_publish_lose_no_event_and_apply_none_twice() {
    const STOCK: i64 = 100;
    // Each at its first chance, because a producer publishes only after a quick commit.
    let crashes = "FAULTS=producer-before-publish:1:1,producer-after-publish:1:1,producer-after-delete:1:1";
    let variables = ["order-api", "inventory"]
        .map(|function| [format!("--env={function}:PUBLISH_DIRECTLY=on"), format!("--env={function}:{crashes}")]);
    let stack = Stack::start(&variables.iter().flatten().map(String::as_str).collect::<Vec<_>>()).unwrap();
    // Its provider does not exist, and its retries would slow the commits.
    stack.enable_event_sources("payment", false).await.unwrap();
    create_account_and_stock(&stack).await;
    let stock = stack.dynamo.update_item().table_name(stack.name(["tables", "stock"])).key("sku", text("pen"));
    let stock = stock.update_expression("SET available = :all").expression_attribute_values(":all", number(STOCK));
    stock.send().await.unwrap();

    // A busy machine has few quick commits, so it needs more orders.
    let mut orders = 0;
    while stack.faults() < 6 {
        assert!(orders < STOCK, "the functions crashed at only {} of 6 points", stack.faults());
        let (status, placed) = stack.post_order(&order("pen", 1)).await.unwrap();
        assert!(matches!(status, 201 | 0), "{placed}");
        orders += 1;
        let is_done = async || {
            let status = stack.items("order-status").await;
            let reserved = status.iter().filter(|order| order["status"].as_s().unwrap() == "RESERVED").count();
            i64::try_from(reserved) == Ok(orders) && stack.items("outbox").await.is_empty()
        };
        stack.wait_for(&format!("{orders} reserved orders"), is_done).await;
    }
    stack.wait_for_empty_queue("billing").await;
    stack.wait_for_empty_queue("inventory").await;
    assert_eq!(stack.item("accounts", ["account_id", "a-1"]).await["balance_cents"], number(10_000 - 500 * orders));
    assert_eq!(stack.item("stock", ["sku", "pen"]).await["available"], number(STOCK - orders));
}

/// Notes when it is called, which is right after the commit.
#[derive(Debug)]
struct Noted {
    publisher: Arc<dyn Publisher>,
    database: Database,
    called_at: Mutex<Option<Timestamp>>,
}

impl Publisher for Noted {
    fn publish<'a>(
        &'a self,
        destination: &'a Destination,
        messages: &'a [OutboundMessage],
    ) -> BoxFuture<'a, Vec<Result<(), PublishError>>> {
        *self.called_at.lock().unwrap() = Some(self.database.now());
        self.publisher.publish(destination, messages)
    }
}

/// `make latency`: the time from the commit of an event until a queue behind the topic has it.
#[tokio::test]
#[ignore = "it measures, and needs a quiet machine"]
async fn publishing_directly_takes_at_most_a_third_of_the_time() {
    const ROUNDS: usize = 100;
    let stack = Stack::start(&[]).unwrap();
    // The test reads this queue itself.
    stack.enable_event_sources("billing", false).await.unwrap();
    let queue = stack.name(["queues", "billing"]);
    let variables = stack.aws_variables();
    let variable = |wanted| variables.iter().find(|(name, _)| *name == wanted).unwrap().1.to_owned();
    let credentials = Credentials::new(variable("AWS_ACCESS_KEY_ID"), "test", None, None, "tests");
    let config = SdkConfig::builder()
        .behavior_version(BehaviorVersion::latest())
        .region(Region::new(variable("AWS_REGION")))
        .credentials_provider(SharedCredentialsProvider::new(credentials))
        .endpoint_url(variable("AWS_ENDPOINT_URL"))
        .build();
    let database = aws::database(&config);
    let publisher = aws::publisher(&config);
    let publisher = Arc::new(Noted { publisher, database: database.clone(), called_at: Mutex::default() });
    let routes: Routes = format!(r#"{{"Order":["{}"]}}"#, stack.name(["topics", "orders"])).parse().unwrap();
    let stream = Outbox::new(database.clone(), stack.name(["tables", "outbox"]), "/latency");
    let direct = stream.clone().publish_directly(publisher.clone(), routes);

    let mut millis = [Vec::new(), Vec::new()];
    for round in 0..2 * ROUNDS {
        let outbox = [&stream, &direct][round % 2];
        let line = OrderLine {
            order_id: format!("o-{round}"),
            account_id: "a-1".into(),
            sku: "pen".into(),
            quantity: 1,
            amount_cents: 500,
        };
        outbox.commit(Transaction::new().emit(Emit::new(&OrderPlaced { line }))).await.unwrap();
        let committed_at = publisher.called_at.lock().unwrap().take().unwrap_or_else(|| database.now());
        let sent_at = loop {
            let receive = stack.sqs.receive_message().queue_url(queue).message_system_attribute_names(SentTimestamp);
            let response = receive.wait_time_seconds(5).send().await.unwrap();
            let Some(message) = response.messages.unwrap_or_default().pop() else { continue };
            let delete = stack.sqs.delete_message().queue_url(queue);
            delete.receipt_handle(message.receipt_handle.unwrap()).send().await.unwrap();
            // It can be a copy of an earlier event.
            if message.body.unwrap().contains(&format!("\"o-{round}\"")) {
                break message.attributes.unwrap()[&SentTimestamp].parse::<i64>().unwrap();
            }
        };
        millis[round % 2].push(sent_at - committed_at.as_millisecond());
        // The relay finishes its work, and the emulator becomes idle.
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    let [stream, direct] = millis.map(|mut millis| {
        millis.sort_unstable();
        [millis[ROUNDS / 2], millis[ROUNDS * 9 / 10]]
    });
    println!("median and 90th percentile in ms: {stream:?} through the stream, {direct:?} directly");
    assert!(direct[0] * 3 <= stream[0]);
}
