//! Published rows that are kept, and replays of them.

use std::sync::Arc;
use std::time::Duration;

use oncebox::dynamodb::{Database, DynamoStore};
use oncebox::operations::{Replay, Selection};
use oncebox_testing::{MemoryPublisher, SqsBatch};
use oncebox_tests::Stack;
use serde_json::{Value, json};

use crate::orders::{LONG_TIMEOUT, LONG_VISIBILITY, create_account_and_stock, entries, order, wait_for_status};

#[tokio::test]
async fn kept_rows_expire_after_publication_and_a_replay_applies_nothing_twice() {
    let stack =
        Stack::start(&["--parameter=OutboxKeepDays=7", "--parameter=SweepAfterSeconds=0", LONG_TIMEOUT]).unwrap();
    create_account_and_stock(&stack).await;
    // Without the stream, the sweeper publishes the unpublished rows that it finds by their index.
    stack.enable_event_sources("outbox-relay", false).await.unwrap();
    for _ in 0..3 {
        assert_eq!(stack.post_order(&order("pen", 1)).await.unwrap().0, 201);
    }
    let all_published = async || {
        stack.invoke("outbox-sweeper", &json!({})).await.unwrap();
        let rows = stack.items("outbox").await;
        let published = rows.iter().filter(|row| row.contains_key("published_at")).count();
        (rows.len(), published, entries(&stack, "accounts").await) == (6, 6, 3)
    };
    stack.wait_for("6 published events of 3 orders", all_published).await;
    for row in stack.items("outbox").await {
        let number = |name: &str| row[name].as_n().unwrap().parse::<i64>().unwrap();
        assert_eq!(number("expires_at") - number("published_at") / 1000, 7 * 86_400);
        assert!(!row.contains_key("pending"));
    }

    let database = Database::new(DynamoStore::new(stack.dynamo.clone()));
    let publisher = MemoryPublisher::default();
    let routes = r#"{"Order": ["https://billing"]}"#.parse().unwrap();
    let replay = Replay::new(database, Arc::new(publisher.clone()), stack.name(["tables", "outbox"]), routes);
    let placed = Selection { event_type: Some("OrderPlaced".to_owned()), ..Selection::default() };
    assert_eq!(replay.rows(&placed, None, Duration::from_secs(60)).await.unwrap().published, 3);
    let messages = publisher.accepted();
    let batch = messages
        .iter()
        .fold(SqsBatch::standard("billing"), |batch, (_, message)| batch.record(&message.event_id, &message.body));
    let response = stack.invoke("billing", &serde_json::from_str(&batch.to_json()).unwrap()).await.unwrap();
    assert_eq!(response["batchItemFailures"], json!([]), "{response}");
    assert_eq!(entries(&stack, "accounts").await, 3);
}

#[tokio::test]
async fn events_of_a_consumer_are_published_even_if_its_message_is_never_acknowledged() {
    let stack = Stack::start(&[LONG_TIMEOUT, LONG_VISIBILITY]).unwrap();
    create_account_and_stock(&stack).await;
    // The test delivers the message itself and ignores the response.
    stack.enable_event_sources("inventory", false).await.unwrap();
    let (_, placed) = stack.post_order(&order("pen", 2)).await.unwrap();
    let queue = stack.name(["queues", "inventory"]);
    let receive = async || {
        let response = stack.sqs.receive_message().queue_url(queue).visibility_timeout(0).send().await.ok()?;
        response.messages?.first()?.body.clone()
    };
    stack.wait_for("a message for inventory", async || receive().await.is_some()).await;
    let batch = SqsBatch::standard("inventory").record("m-1", &receive().await.unwrap()).to_json();
    stack.invoke("inventory", &serde_json::from_str::<Value>(&batch).unwrap()).await.unwrap();
    wait_for_status(&stack, placed["order_id"].as_str().unwrap(), "RESERVED").await;
    assert!(receive().await.is_some());
}
