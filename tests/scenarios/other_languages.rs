//! The producers and consumers in `examples/`, together with the functions in Rust.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use oncebox_testing::{SqsBatch, number};
use oncebox_tests::Stack;
use serde_json::{Value, json};

use crate::orders::{LONG_TIMEOUT, LONG_VISIBILITY, create_account_and_stock, wait_for_status};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Language {
    Python,
    TypeScript,
    Rust,
}

impl Language {
    /// Calls an exported function with `arguments`, a JSON list. Returns its result, or what it has printed about its failure.
    fn call(self, stack: &Stack, [module, function]: [&str; 2], arguments: &Value) -> Result<Value, String> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize().unwrap();
        let (folder, program, options, code) = match self {
            Self::Python => (
                "examples/python",
                root.join(".local/emulator/bin/python"),
                ["-B", "-c"],
                format!(
                    "import json, sys; from {module} import {function}\n\
                     print(json.dumps({function}(*json.load(sys.stdin))))"
                ),
            ),
            Self::TypeScript => (
                "examples/typescript",
                "node".into(),
                ["--input-type=module", "--eval"],
                format!(
                    "import {{ readFileSync }} from 'node:fs'; import {{ {function} }} from './dist/{module}.js';
                     const result = await {function}(...JSON.parse(readFileSync(0, 'utf8')));
                     console.log(JSON.stringify(result ?? null));"
                ),
            ),
            Self::Rust => panic!("Rust functions are invoked"),
        };
        let mut process = Command::new(program)
            .current_dir(root.join(folder))
            .args(options)
            .arg(code)
            .env_remove("AWS_PROFILE")
            .envs(stack.aws_variables())
            .env("ORDERS_TABLE", stack.name(["tables", "orders"]))
            .env("OUTBOX_TABLE", stack.name(["tables", "outbox"]))
            .env("ACCOUNTS_TABLE", stack.name(["tables", "accounts"]))
            .env("INBOX_TABLE", stack.name(["tables", "inbox"]))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("`make test-all` installs Python's packages, and Node 26 must be on the PATH");
        process.stdin.take().unwrap().write_all(arguments.to_string().as_bytes()).unwrap();
        let output = process.wait_with_output().unwrap();
        if !output.status.success() {
            return Err(format!("{self:?} {module}: {}", String::from_utf8_lossy(&output.stderr)));
        }
        Ok(serde_json::from_slice(&output.stdout).unwrap())
    }

    fn place(self, stack: &Stack, order_id: &str, cents: &Value) -> Result<Value, String> {
        let order =
            json!({"order_id": order_id, "account_id": "a-1", "sku": "pen", "quantity": 1, "amount_cents": cents});
        let function = if self == Self::Python { "place_order" } else { "placeOrder" };
        self.call(stack, ["producer", function], &json!([order]))
    }

    /// Checks that the producer refuses an invalid amount, and that the consumer lets an event with one fail.
    fn refuses_invalid_amounts(self, stack: &Stack) {
        for cents in [json!(-500), json!(4.5), json!(0), json!(u64::MAX)] {
            let error = self.place(stack, "invalid", &cents).unwrap_err();
            assert!(error.contains("amount_cents must be an integer from 1 to 1000000000000"), "{error}");
        }
        let record = |cents: Value| {
            let data = json!({"account_id": "a-1", "amount_cents": cents});
            let event = json!({"id": cents.to_string(), "source": "/shop", "type": "OrderPlaced", "data": data});
            json!({"messageId": cents.to_string(), "body": event.to_string()})
        };
        let batch = json!({"Records": [record(json!(-500)), record(json!(4.5))]});
        let response = self.call(stack, ["consumer", "handler"], &json!([batch, null])).unwrap();
        assert_eq!(response["batchItemFailures"], json!([{"itemIdentifier": "-500"}, {"itemIdentifier": "4.5"}]));
    }

    fn retries_an_unknown_type_or_version(self, stack: &Stack) {
        let data = json!({"account_id": "a-1", "amount_cents": 500});
        for (event_type, version) in [("OrderRefunded", "1"), ("OrderPlaced", "2")] {
            let event =
                json!({"id": "1", "source": "/shop", "type": event_type, "schemaversion": version, "data": data});
            let batch = json!({"Records": [{"messageId": "m-1", "body": event.to_string()}]});
            let response = self.call(stack, ["consumer", "handler"], &json!([batch, null])).unwrap();
            assert_eq!(response["batchItemFailures"], json!([{"itemIdentifier": "m-1"}]), "{self:?}");
        }
    }

    /// Delivers a message to the consumer `billing` in this language, and returns the account's balance afterwards.
    async fn bill(self, stack: &Stack, body: &str) -> i64 {
        let batch: Value = serde_json::from_str(&SqsBatch::standard("billing").record("m-1", body).to_json()).unwrap();
        let response = match self {
            Self::Rust => stack.invoke("billing", &batch).await.unwrap(),
            Self::Python | Self::TypeScript => {
                self.call(stack, ["consumer", "handler"], &json!([batch, null])).unwrap()
            }
        };
        assert_eq!(response["batchItemFailures"], json!([]), "{self:?}: {response}");
        let account = stack.item("accounts", ["account_id", "a-1"]).await;
        account["balance_cents"].as_n().unwrap().parse().unwrap()
    }
}

/// Waits until the queue of `billing` has the order, and returns the message.
async fn order_placed(stack: &Stack, order_id: &str) -> String {
    let find = async || {
        let queue = stack.name(["queues", "billing"]);
        let receive = stack.sqs.receive_message().queue_url(queue).max_number_of_messages(10).visibility_timeout(0);
        let bodies = receive.send().await.ok()?.messages?.into_iter().filter_map(|message| message.body);
        bodies.into_iter().find(|body| body.contains(order_id) && body.contains("OrderPlaced"))
    };
    stack.wait_for(order_id, async || find().await.is_some()).await;
    find().await.unwrap()
}

#[tokio::test]
async fn orders_of_a_python_or_typescript_producer_are_applied_once_by_consumers_in_every_language() {
    use Language::{Python, Rust, TypeScript};

    let stack = Stack::start(&[LONG_TIMEOUT, LONG_VISIBILITY]).unwrap();
    create_account_and_stock(&stack).await;
    // The test delivers the messages itself.
    stack.enable_event_sources("billing", false).await.unwrap();
    for language in [Python, TypeScript] {
        language.refuses_invalid_amounts(&stack);
        language.retries_an_unknown_type_or_version(&stack);
    }
    assert!(stack.items("orders").await.is_empty());
    let mut balance = 10_000;
    for (producer, consumers) in [
        (Python, [Python, Python, Rust, TypeScript]),
        (Python, [Rust, Python, TypeScript, Rust]),
        (TypeScript, [TypeScript, TypeScript, Rust, Python]),
    ] {
        let order_id = format!("o-{balance}");
        producer.place(&stack, &order_id, &json!(500)).expect("`make examples` builds what the tests need");
        let message = order_placed(&stack, &order_id).await;
        balance -= 500;
        for consumer in consumers {
            assert_eq!(consumer.bill(&stack, &message).await, balance, "{producer:?} {consumers:?} {consumer:?}");
        }
        wait_for_status(&stack, &order_id, "RESERVED").await;
        assert_eq!(stack.item("orders", ["order_id", &order_id]).await["amount_cents"], number(500));
    }
    stack.wait_for("an empty outbox", async || stack.items("outbox").await.is_empty()).await;
}
