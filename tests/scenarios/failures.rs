use oncebox_testing::number;
use oncebox_tests::Stack;

use crate::orders::{create_account_and_stock, entries};

fn order_placed(id: u32) -> String {
    format!(
        r#"{{"specversion":"1.0","id":"01900000-0000-4000-8000-{id:012}","source":"/test","type":"OrderPlaced","subject":"o-{id}","data":{{"order_id":"o-{id}","account_id":"a-1","sku":"pen","quantity":1,"amount_cents":100}}}}"#
    )
}

async fn send(stack: &Stack, bodies: impl IntoIterator<Item = String>) {
    for body in bodies {
        let queue = stack.name(["queues", "billing"]);
        stack.sqs.send_message().queue_url(queue).message_body(body).send().await.unwrap();
    }
}

#[tokio::test]
async fn invalid_messages_are_quarantined_and_do_not_affect_the_others() {
    let stack = Stack::start(&[]).unwrap();
    create_account_and_stock(&stack).await;
    let invalid = ["not json".to_owned(), "{}".to_owned(), order_placed(9).replace("a-1", "nobody")];
    send(&stack, [order_placed(1)].into_iter().chain(invalid).chain([order_placed(2), order_placed(1)])).await;
    stack.wait_for("3 quarantined messages", async || stack.items("quarantine").await.len() == 3).await;
    stack.wait_for("2 charges", async || entries(&stack, "accounts").await == 2).await;
    let quarantined = stack.items("quarantine").await;
    let errors: Vec<&str> = quarantined.iter().map(|message| message["detail"].as_s().unwrap().as_str()).collect();
    for expected in
        ["the account does not exist", "plain JSON needs .decode(", "the text is not JSON (line 1, column 2)"]
    {
        assert!(errors.iter().any(|error| error.starts_with(expected)), "{errors:?}");
    }
    assert_eq!(stack.items("inbox").await.len(), 2);
}

#[tokio::test]
async fn a_panic_or_a_crash_after_the_commit_charges_nobody_twice() {
    let faults = "billing:FAULTS=handler-panic:3:2,consumer-after-commit:4:2";
    let stack = Stack::start(&["--env", faults]).unwrap();
    create_account_and_stock(&stack).await;
    send(&stack, (1..=20).map(order_placed)).await;
    stack.wait_for_empty_queue("billing").await;
    assert_eq!(stack.item("accounts", ["account_id", "a-1"]).await["balance_cents"], number(10_000 - 20 * 100));
    assert_eq!(stack.items("inbox").await.len(), 20);
}
