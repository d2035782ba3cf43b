use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use aws_sdk_dynamodb::Client as Dynamo;
use aws_sdk_dynamodb::config::Region;
use aws_sdk_sqs::Client as Sqs;
use aws_sdk_sqs::types::QueueAttributeName::{ApproximateNumberOfMessages, ApproximateNumberOfMessagesNotVisible};
use oncebox::dynamodb::Item;
use oncebox_testing::text;
use serde_json::{Value, json};

use crate::real_time::HANGS_AFTER;
use crate::{dynamo_client, sqs_client};

/// The IAM user that sends the requests of [`http_event`].
pub const CLIENT: &str = "arn:aws:iam::1:user/shop";

/// The example system on its own emulator, which `infra/local/up.py` runs until the value is dropped.
#[derive(Debug)]
pub struct Stack {
    process: Child,
    /// Closing it stops the process.
    stdin: Option<ChildStdin>,
    names: Value,
    taken_denials: AtomicUsize,
    http: reqwest::Client,
    /// The client of its DynamoDB.
    pub dynamo: Dynamo,
    /// The client of its SQS.
    pub sqs: Sqs,
}

impl Stack {
    /// Starts the functions that were built together with this test, with `arguments` for `up.py`.
    ///
    /// # Errors
    /// Returns an error if `up.py` fails, with the reason on standard error.
    pub fn start(arguments: &[&str]) -> io::Result<Self> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap_or(Path::new("."));
        let mut process = Command::new("python3")
            .arg(root.join("infra/local/up.py"))
            .arg("--binaries")
            .arg(functions_folder())
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let stdin = process.stdin.take();
        let stdout = process.stdout.take().ok_or_else(|| io::Error::other("up.py has no output"))?;
        let mut line = String::new();
        BufReader::new(stdout).read_line(&mut line)?;
        let names: Value = serde_json::from_str(&line).map_err(|_| {
            let _ = process.kill();
            io::Error::other("up.py ended before the stack was ready")
        })?;
        let text = |name: &str| names.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
        let (endpoint, account, region) = (text("endpoint"), text("access_key_id"), text("region"));
        let config =
            dynamo_client(&endpoint, &account).config().to_builder().region(Region::new(region.clone())).build();
        let sqs = sqs_client(&endpoint, &account, &region);
        Ok(Self {
            process,
            stdin,
            names,
            taken_denials: AtomicUsize::new(0),
            http: reqwest::Client::new(),
            dynamo: Dynamo::from_conf(config),
            sqs,
        })
    }

    /// Returns a name from the output of `up.py`, such as `["tables", "accounts"]`.
    #[must_use]
    pub fn name(&self, path: [&str; 2]) -> &str {
        self.names.pointer(&format!("/{}/{}", path[0], path[1])).and_then(Value::as_str).unwrap_or_default()
    }

    /// Returns the environment variables with which an AWS SDK uses the emulator.
    #[must_use]
    pub fn aws_variables(&self) -> [(&'static str, &str); 5] {
        let variable =
            |variable, name: &str| (variable, self.names.get(name).and_then(Value::as_str).unwrap_or_default());
        [
            variable("AWS_ENDPOINT_URL", "endpoint"),
            variable("AWS_REGION", "region"),
            variable("AWS_DEFAULT_REGION", "region"),
            variable("AWS_ACCESS_KEY_ID", "access_key_id"),
            variable("AWS_SECRET_ACCESS_KEY", "secret_access_key"),
        ]
    }

    /// Returns the same variables with the access key of the operator's role.
    #[must_use]
    pub fn operator_variables(&self) -> [(&'static str, &str); 5] {
        let key = self.names.get("operator_access_key_id").and_then(Value::as_str).unwrap_or_default();
        self.aws_variables().map(|(name, value)| (name, if name == "AWS_ACCESS_KEY_ID" { key } else { value }))
    }

    /// Returns the requests that were denied since the last call. A denial that no test takes fails the test.
    #[must_use]
    pub fn take_denials(&self) -> Vec<String> {
        let log = self.names.get("permission_log").and_then(Value::as_str).unwrap_or_default();
        let log = std::fs::read_to_string(log).unwrap_or_default();
        let denials: Vec<&str> = log.lines().filter(|line| line.starts_with("denied")).collect();
        let taken = self.taken_denials.swap(denials.len(), Ordering::Relaxed);
        denials.into_iter().skip(taken).map(str::to_owned).collect()
    }

    /// Returns how many of the crashes and panics in `FAULTS` have happened, in all functions.
    #[must_use]
    pub fn faults(&self) -> usize {
        let log = self.names.get("log").and_then(Value::as_str).unwrap_or_default();
        Path::new(log).with_file_name("faults").read_dir().map_or(0, Iterator::count)
    }

    fn assert_nothing_denied(&self) {
        let denials = self.take_denials();
        for denial in &denials {
            eprintln!("{denial}");
        }
        assert!(denials.is_empty() || std::thread::panicking(), "a permission is missing");
    }

    fn lambda_url(&self, path: &str) -> String {
        let endpoint = self.names.get("endpoint").and_then(Value::as_str).unwrap_or_default();
        format!("{endpoint}/2015-03-31/{path}")
    }

    /// Invokes a function and returns its response.
    ///
    /// # Errors
    /// Returns an error if the emulator does not respond with JSON.
    pub async fn invoke(&self, function: &str, payload: &Value) -> Result<Value, reqwest::Error> {
        let url = self.lambda_url(&format!("functions/{}/invocations", self.name(["functions", function])));
        let request = self.http.post(url).body(payload.to_string()).timeout(HANGS_AFTER);
        request.send().await?.json().await
    }

    /// Enables or disables the event source mappings of a function.
    ///
    /// # Errors
    /// Returns an error if the emulator does not respond with JSON.
    pub async fn enable_event_sources(&self, function: &str, enabled: bool) -> Result<(), reqwest::Error> {
        let url = self.lambda_url("event-source-mappings");
        // LocalStack finds the service in the scope of a signature, which it does not check.
        let scope = "AWS4-HMAC-SHA256 Credential=test/20270101/us-east-1/lambda/aws4_request";
        let list = self.http.get(format!("{url}?FunctionName={}", self.name(["functions", function])));
        let list: Value = list.header("authorization", scope).send().await?.error_for_status()?.json().await?;
        for mapping in list.get("EventSourceMappings").and_then(Value::as_array).into_iter().flatten() {
            let id = mapping.get("UUID").and_then(Value::as_str).unwrap_or_default();
            let change = json!({ "Enabled": enabled });
            let request = self.http.put(format!("{url}/{id}")).header("authorization", scope);
            request.json(&change).send().await?.error_for_status()?;
        }
        Ok(())
    }

    /// Sends a request to `order-api` as a client does: up to 100 times, while the status asks for it again.
    ///
    /// # Errors
    /// Returns an error if the emulator does not respond with JSON.
    pub async fn request(&self, request: &Value) -> Result<Value, reqwest::Error> {
        for _ in 1..100 {
            let response = self.invoke("order-api", request).await?;
            if !matches!(response.get("statusCode").and_then(Value::as_u64), Some(409 | 503 | 504)) {
                return Ok(response);
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        self.invoke("order-api", request).await
    }

    /// Sends `POST /orders` as API Gateway does, and returns status and body. The status is 0 after a crash.
    ///
    /// # Errors
    /// Returns an error if the emulator does not respond with JSON.
    pub async fn post_order(&self, order: &Value) -> Result<(u64, Value), reqwest::Error> {
        let response = self.request(&http_event("POST", "/orders", &order.to_string())).await?;
        let status = response.get("statusCode").and_then(Value::as_u64).unwrap_or_default();
        let body = response.get("body").and_then(Value::as_str).and_then(|body| serde_json::from_str(body).ok());
        Ok((status, body.unwrap_or_default()))
    }

    /// Returns the item with this key, such as `["account_id", "a-1"]`, or an empty item.
    pub async fn item(&self, table: &str, [name, value]: [&str; 2]) -> Item {
        let table = self.name(["tables", table]);
        let read = self.dynamo.get_item().table_name(table).key(name, text(value)).consistent_read(true);
        read.send().await.ok().and_then(|response| response.item).unwrap_or_default()
    }

    /// Returns the items of a small table.
    pub async fn items(&self, table: &str) -> Vec<Item> {
        let scan = self.dynamo.scan().table_name(self.name(["tables", table])).consistent_read(true);
        scan.send().await.ok().and_then(|response| response.items).unwrap_or_default()
    }

    /// Returns how many messages the queue of a consumer has, waiting or in flight, or `None` if SQS does not respond.
    pub async fn messages(&self, consumer: &str) -> Option<u32> {
        let counts = [ApproximateNumberOfMessages, ApproximateNumberOfMessagesNotVisible];
        let request = self.sqs.get_queue_attributes().queue_url(self.name(["queues", consumer]));
        let attributes = request.set_attribute_names(Some(counts.into())).send().await.ok()?.attributes?;
        attributes.values().map(|count| count.parse::<u32>().ok()).sum()
    }

    /// Waits until a consumer has acknowledged every message, also those that are delivered again after a crash.
    pub async fn wait_for_empty_queue(&self, consumer: &str) {
        self.wait_for(&format!("an empty queue of {consumer}"), async || self.messages(consumer).await == Some(0))
            .await;
    }

    /// Waits until `condition` is true.
    ///
    /// # Panics
    /// Panics if it stays false for minutes, or if a request is denied.
    pub async fn wait_for(&self, what: &str, condition: impl AsyncFn() -> bool) {
        let start = Instant::now();
        while !condition().await {
            self.assert_nothing_denied();
            assert!(start.elapsed() < HANGS_AFTER, "waited {HANGS_AFTER:?} for {what}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

impl Drop for Stack {
    fn drop(&mut self) {
        drop(self.stdin.take());
        let start = Instant::now();
        while start.elapsed() < Duration::from_secs(10) {
            if !matches!(self.process.try_wait(), Ok(None)) {
                break;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        let _ = self.process.kill();
        let _ = self.process.wait();
        self.assert_nothing_denied();
    }
}

/// Returns the folder with the functions that were built together with this test.
#[must_use]
pub fn functions_folder() -> PathBuf {
    // A test is in `build/PACKAGE/HASH/out` of that folder.
    let test = std::env::current_exe().unwrap_or_default();
    test.ancestors().nth(5).map(Path::to_owned).unwrap_or_default()
}

/// Returns a request of API Gateway (payload format 2.0), signed by [`CLIENT`] and with a new `Idempotency-Key`.
#[must_use]
pub fn http_event(method: &str, path: &str, body: &str) -> Value {
    static REQUESTS: AtomicU32 = AtomicU32::new(0);
    let key = format!("request-{}", REQUESTS.fetch_add(1, Ordering::Relaxed));
    json!({
        "version": "2.0",
        "routeKey": "$default",
        "rawPath": path,
        "rawQueryString": "",
        "headers": { "content-type": "application/json", "host": "localhost", "idempotency-key": key },
        "requestContext": {
            "accountId": "000000000000",
            "apiId": "api",
            "authorizer": { "iam": { "userArn": CLIENT } },
            "domainName": "localhost",
            "domainPrefix": "localhost",
            "http": {
                "method": method, "path": path, "protocol": "HTTP/1.1", "sourceIp": "127.0.0.1", "userAgent": "test"
            },
            "requestId": "request",
            "routeKey": "$default",
            "stage": "$default",
            "time": "30/Nov/2026:12:00:00 +0000",
            "timeEpoch": 1_796_040_000_000_u64
        },
        "body": body,
        "isBase64Encoded": false
    })
}
