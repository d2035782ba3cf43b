//! A handler that changes something itself is stopped, and sends nothing. The closure of a call may do that.

use std::time::Duration;

use aws_config::SdkConfig;
use aws_sdk_dynamodb::types::{BatchStatementRequest, ParameterizedStatement};
use oncebox::call::{CallError, ClientCall, OnUnknown};
use oncebox::consumer::{Consumer, Verdict};
use oncebox::inbox::IdempotentRequest;
use oncebox::prelude::*;
use oncebox::time::Deadline;
use oncebox_testing::{Given, Scenario, SqsMessage};
use serde::Deserialize;
use serde_json::json;

#[derive(Deserialize)]
struct Account {
    cents: i64,
}

fn accounts() -> Table {
    Table::new("accounts", ["id"])
}

fn given() -> Given {
    let given = Given::new().table("accounts", ["id"]).put("accounts", json!({"id": "a", "cents": 100}));
    given.setting("EVENT_SOURCE", "/bank")
}

fn debit() -> Transaction {
    Transaction::new().apply(accounts().item("a").subtract("cents", 10))
}

fn step(how: &str) -> SqsMessage {
    SqsMessage::json("Step", &json!(how).to_string())
}

async fn commits_itself(how: Message<String>, outbox: Outbox) -> Result<Effects, HandlerError> {
    let key = IdempotentRequest::new("debits", "ann", &"k".parse()?, "");
    match how.as_str() {
        "commit" => drop(outbox.commit(debit()).await?),
        "ignores the error" => drop(outbox.commit(debit().safe_to_repeat()).await),
        "gives up" => drop(outbox.commit(debit()).await.map_err(|_| HandlerError::permanent("no"))?),
        "run" => drop(outbox.run(async |_| Ok::<_, CommitError>((debit(), ()))).await),
        "refuses with a key" => {
            let refuse = async |_| Err::<(Transaction, String), _>(HandlerError::permanent("no"));
            drop(outbox.run_idempotent(key, refuse).await);
        }
        _ => drop(outbox.commit(Transaction::new()).await?),
    }
    Ok(Effects::new())
}

#[test]
fn a_handler_that_commits_through_the_outbox_is_stopped() {
    let deliver = |given: Given, how| {
        given.function(|env| env.consumer("bank", env.outbox()).on_type("Step", commits_itself)).when(step(how))
    };
    for how in ["commit", "ignores the error", "gives up", "run", "refuses with a key"] {
        let scenario = deliver(given(), how);
        assert_eq!(scenario.kit().mistakes(), ["write-in-handler"], "{how}");
        scenario.then_transient("Return the write with .apply(…)").then_nothing_written();
    }
    deliver(given().strict(), "commits nothing").then_applied();
    let allowed = deliver(given().strict().setting("ALLOW_MISTAKES", "write-in-handler"), "commit");
    allowed.then_applied().then_has("accounts", "a", json!({"cents": 90}));
}

#[test]
fn a_dry_run_writes_nothing_although_its_handler_commits() {
    let body = r#"{"specversion":"1.0","id":"e-1","source":"/test","type":"Step","data":"ignores the error"}"#;
    let scenario = given()
        .producer(|kit| {
            let builder = Consumer::with_state("bank", kit.database(), kit.outbox()).inbox("inbox");
            (builder.quarantine("quarantine").on_type("Step", commits_itself).build().unwrap(), kit.database())
        })
        .when_called(async |(consumer, database)| {
            consumer.dry_run([body], Deadline::after(database.now(), Duration::from_mins(1))).await
        });
    assert_eq!(scenario.kit().mistakes(), ["write-in-handler"]);
    scenario.then_returned(|verdicts| assert!(matches!(verdicts[..], [Verdict::Transient(_)]))).then_nothing_written();
}

/// Sends the request of an operation with a real client, and ignores its result.
async fn send(operation: &str, aws: &SdkConfig) {
    let (dynamodb, sqs) = (aws_sdk_dynamodb::Client::new(aws), aws_sdk_sqs::Client::new(aws));
    let (sns, bus) = (aws_sdk_sns::Client::new(aws), aws_sdk_eventbridge::Client::new(aws));
    let (operation, text) = operation.split_once(':').unwrap_or((operation, ""));
    match operation {
        "PutItem" => drop(dynamodb.put_item().table_name("accounts").send().await),
        "UpdateItem" => drop(dynamodb.update_item().table_name("accounts").send().await),
        "DeleteItem" => drop(dynamodb.delete_item().table_name("accounts").send().await),
        "BatchWriteItem" => drop(dynamodb.batch_write_item().send().await),
        "StartBulkPutItems" => drop(dynamodb.start_bulk_put_items().table_name("accounts").send().await),
        "TransactWriteItems" => drop(dynamodb.transact_write_items().send().await),
        "ExecuteStatement" => drop(dynamodb.execute_statement().statement(text).send().await),
        "BatchExecuteStatement" => {
            let statement = BatchStatementRequest::builder().statement(text).build().unwrap();
            drop(dynamodb.batch_execute_statement().statements(statement).send().await);
        }
        "ExecuteTransaction" => {
            let statement = ParameterizedStatement::builder().statement(text).build().unwrap();
            drop(dynamodb.execute_transaction().transact_statements(statement).send().await);
        }
        "SendMessage" => drop(sqs.send_message().message_body("x").send().await),
        "SendMessageBatch" => drop(sqs.send_message_batch().send().await),
        "Publish" => drop(sns.publish().message("x").send().await),
        "PublishBatch" => drop(sns.publish_batch().send().await),
        "PutEvents" => drop(bus.put_events().send().await),
        "GetItem" => drop(dynamodb.get_item().table_name("accounts").send().await),
        "TransactGetItems" => drop(dynamodb.transact_get_items().send().await),
        "GetQueueUrl" => drop(sqs.get_queue_url().send().await),
        "ListTopics" => drop(sns.list_topics().send().await),
        _ => unreachable!("{operation}"),
    }
}

fn with_aws(scenario: Scenario<Consumer>) -> Scenario<Consumer> {
    scenario.kit().provider("AWS").always(|_| Response::new(200, "{}"));
    scenario
}

fn sent(scenario: &Scenario<Consumer>) -> usize {
    scenario.kit().provider("AWS").requests().len()
}

#[test]
fn our_clients_refuse_the_writes_of_a_handler_and_send_its_reads() {
    async fn handler(operation: Message<String>, aws: SdkConfig) -> Result<Effects, HandlerError> {
        Box::pin(send(&operation, &aws)).await;
        Ok(Effects::new())
    }
    let deliver = |operation| {
        let scenario = given().function(|env| env.consumer("bank", env.aws().clone()).on_type("Step", handler));
        with_aws(scenario).when(step(operation))
    };
    for write in [
        "PutItem",
        "UpdateItem",
        "DeleteItem",
        "BatchWriteItem",
        "StartBulkPutItems",
        "TransactWriteItems",
        "ExecuteStatement: update accounts SET cents = 0 WHERE id = 'a'",
        "BatchExecuteStatement:INSERT INTO accounts VALUE {'id': 'b'}",
        "ExecuteTransaction:DELETE FROM accounts WHERE id = 'a'",
        "SendMessage",
        "SendMessageBatch",
        "Publish",
        "PublishBatch",
        "PutEvents",
    ] {
        let scenario = deliver(write);
        assert_eq!((scenario.kit().mistakes(), sent(&scenario)), (vec!["write-in-handler"], 0), "{write}");
        let operation = write.split(':').next().unwrap();
        scenario.then_transient(&format!("sends {operation} with an SDK client")).then_nothing_written();
    }
    for read in ["GetItem", "TransactGetItems", "ExecuteStatement:SELECT * FROM updates", "GetQueueUrl", "ListTopics"] {
        assert_eq!(sent(&deliver(read).then_applied()), 1, "{read}");
    }
}

#[test]
fn the_closure_of_a_call_may_commit_and_send_but_its_then_may_not() {
    async fn handler(how: Message<String>, (outbox, aws): (Outbox, SdkConfig)) -> Result<ClientCall, HandlerError> {
        let (how, later) = (how.to_string(), aws.clone());
        let is_reader = how == "reads";
        let call = ClientCall::not_idempotent("bank", OnUnknown::Quarantine, async move || {
            if is_reader {
                return Ok(outbox.get_item::<Account>(&accounts(), "a").await.unwrap().unwrap().cents);
            }
            Box::pin(send("SendMessage", &aws)).await;
            // Meanwhile, the call of another event has read outside of a closure.
            tokio::time::sleep(Duration::from_secs(1)).await;
            outbox.commit(debit()).await.map(|_| 0).map_err(|error| CallError::unknown(error.to_string()))
        });
        let sends_later = how == "then sends";
        let then = move |_, _| {
            let aws = later.clone();
            async move {
                if sends_later {
                    Box::pin(send("SendMessage", &aws)).await;
                }
                Ok(Effects::new())
            }
        };
        Ok(if how.starts_with("then") { call.then(then) } else { call })
    }
    let consumer = |given: Given| {
        with_aws(given.function(|env| env.consumer("bank", (env.outbox(), env.aws().clone())).on_type("Step", handler)))
    };
    let scenario = consumer(given().strict()).when_batch([step("reads"), step("commits"), step("then returns")]);
    assert_eq!(sent(&scenario.then_has("accounts", "a", json!({"cents": 80}))), 2);

    let scenario = consumer(given()).when(step("then sends"));
    assert_eq!((scenario.kit().mistakes(), sent(&scenario)), (vec!["write-in-handler"], 1));
}
