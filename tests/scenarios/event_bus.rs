//! An EventBridge event bus between the relay and a consumer.

use aws_sdk_eventbridge::config::{BehaviorVersion, Credentials, Region};
use aws_sdk_eventbridge::types::Target;
use aws_sdk_eventbridge::{Client, Config};
use aws_sdk_sqs::types::QueueAttributeName::{Policy, QueueArn};
use oncebox_testing::number;
use oncebox_tests::Stack;
use serde_json::json;

use crate::orders::{create_account_and_stock, entries, order};

const BUS: &str = "arn:aws:events:us-east-1:000000000000:event-bus/default";
const RULE: &str = "placed-orders";

/// Creates a rule that sends `OrderPlaced` to these queues, and replaces their policies with one that allows it.
async fn send_placed_orders(stack: &Stack, queues: [&str; 2]) {
    let variables = stack.aws_variables();
    let variable = |wanted| variables.iter().find(|(name, _)| *name == wanted).unwrap().1.to_owned();
    let config = Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .region(Region::new(variable("AWS_REGION")))
        .credentials_provider(Credentials::new(variable("AWS_ACCESS_KEY_ID"), "test", None, None, "tests"))
        .endpoint_url(variable("AWS_ENDPOINT_URL"));
    let event_bridge = Client::from_conf(config.build());
    // The emulator describes a bus only by its name, but the relay asks for its ARN.
    event_bridge.create_event_bus().name(BUS).send().await.unwrap();
    let pattern = r#"{"source":["order-api"],"detail-type":["OrderPlaced"],"detail":{"data":{"sku":["pen"]}}}"#;
    event_bridge.put_rule().name(RULE).event_pattern(pattern).send().await.unwrap();
    for (id, queue) in queues.iter().enumerate() {
        let attributes = stack.sqs.get_queue_attributes().queue_url(*queue).attribute_names(QueueArn).send().await;
        let arn = attributes.unwrap().attributes.unwrap().remove(&QueueArn).unwrap();
        let allow = json!({
            "Effect": "Allow", "Principal": {"Service": "events.amazonaws.com"}, "Action": "sqs:SendMessage", "Resource": arn,
        });
        let policy = json!({"Version": "2012-10-17", "Statement": [allow]}).to_string();
        stack.sqs.set_queue_attributes().queue_url(*queue).attributes(Policy, policy).send().await.unwrap();
        let target = Target::builder().id(id.to_string()).arn(arn).build().unwrap();
        let response = event_bridge.put_targets().rule(RULE).targets(target).send().await.unwrap();
        assert_eq!(response.failed_entry_count, 0, "{response:?}");
    }
}

#[tokio::test]
async fn an_event_that_a_bus_delivers_twice_is_applied_once() {
    // The relay crashes after it has published, and publishes again.
    let crash = "outbox-relay:FAULTS=relay-after-publish:1:1";
    let stack =
        Stack::start(&["--env", &format!(r#"outbox-relay:ROUTES={{"Order":["{BUS}"]}}"#), "--env", crash]).unwrap();
    create_account_and_stock(&stack).await;
    // Nobody reads this queue, so it has every copy.
    stack.enable_event_sources("inventory", false).await.unwrap();
    let [billing, copies] = ["billing", "inventory"].map(|name| stack.name(["queues", name]));
    send_placed_orders(&stack, [billing, copies]).await;

    let (status, placed) = stack.post_order(&order("pen", 1)).await.unwrap();
    assert_eq!(status, 201, "{placed}");
    stack.wait_for("two copies", async || stack.messages("inventory").await >= Some(2)).await;
    stack.wait_for_empty_queue("billing").await;
    assert_eq!(entries(&stack, "accounts").await, 1);
    assert_eq!(stack.item("accounts", ["account_id", "a-1"]).await["balance_cents"], number(9_500));
    assert!(stack.items("quarantine").await.is_empty());
}
