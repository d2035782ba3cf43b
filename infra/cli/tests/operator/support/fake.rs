//! A scripted AWS, for what the emulator cannot show: denied requests, aliases, and large logs and tables.
//!
//! It has a relay, a sweeper, and consumers `c0`, `c1` and so on, which get every event. Each one is a source too.
//! Its tables and queues are empty, unless a script answers with [`Tables`](super::tables::Tables).

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::AttributeValue;
use axum::Router;
use axum::body::Bytes;
use axum::extract::DefaultBodyLimit;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use futures::future::BoxFuture;
use oncebox::dynamodb::Item;
use oncebox::time::{Clock, SystemClock};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::aws::serve;
use crate::support::tool::Run;

pub(crate) const FUNCTION: &str = "arn:aws:lambda:us-east-1:1:function";
const MAX_INVOCATION_BYTES: usize = 6 * 1024 * 1024;

/// A request of the tool.
pub(crate) struct Call {
    /// The operation, or path and query if the service has no header for it.
    pub(crate) name: String,
    pub(crate) input: Value,
    /// The body of a request that is not JSON.
    pub(crate) form: String,
}

/// The answer to a call, which a test's script can change.
#[derive(Default)]
pub(crate) struct Answer {
    /// A string is sent as it is.
    pub(crate) output: Value,
    /// Replaces the empty answer of CloudWatch, which uses CBOR.
    pub(crate) cbor: Option<Vec<u8>>,
    /// The status of an error whose body is the output.
    pub(crate) status: Option<StatusCode>,
    pub(crate) is_denied: bool,
    pub(crate) is_throttled: bool,
    /// Whether Lambda has no concurrency left.
    pub(crate) is_too_many: bool,
    pub(crate) delay: Duration,
    /// Runs after the delay, and before the answer is sent.
    pub(crate) after: Option<BoxFuture<'static, ()>>,
}

pub(crate) struct FakeAws {
    endpoint: String,
    state: TempDir,
}

impl FakeAws {
    /// Needs a runtime with several threads, because running the tool blocks one.
    pub(crate) async fn start(consumers: usize, script: impl Fn(&Call, &mut Answer) + Send + Sync + 'static) -> Self {
        let script = Arc::new(script);
        let handler = move |uri: Uri, headers: HeaderMap, body: Bytes| {
            let target = headers.get("x-amz-target").and_then(|target| target.to_str().ok()?.rsplit('.').next());
            let call = Call {
                name: target.map_or_else(|| uri.to_string(), str::to_owned),
                input: serde_json::from_slice(&body).unwrap_or_default(),
                form: String::from_utf8_lossy(&body).into_owned(),
            };
            let mut answer = Answer { output: usual(&call, consumers), ..Answer::default() };
            script(&call, &mut answer);
            answer.send(headers.contains_key("smithy-protocol"))
        };
        let router = Router::new().fallback(handler).layer(DefaultBodyLimit::max(MAX_INVOCATION_BYTES));
        Self { endpoint: serve(router).await, state: tempfile::tempdir().unwrap() }
    }
}

impl Run for FakeAws {
    fn command(&self, arguments: &[&str]) -> Command {
        let other_build = std::env::var("ONCEBOX_CLI");
        let mut command = Command::new(other_build.as_deref().unwrap_or(env!("CARGO_BIN_EXE_oncebox")));
        command.args(arguments).env_clear().env("XDG_STATE_HOME", self.state.path());
        command.envs([
            ("AWS_ENDPOINT_URL", &*self.endpoint),
            ("AWS_REGION", "us-east-1"),
            ("AWS_ACCESS_KEY_ID", "test"),
            ("AWS_SECRET_ACCESS_KEY", "test"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
        ]);
        command
    }
}

impl Call {
    pub(crate) fn is(&self, operation: &str, table: &str) -> bool {
        self.name == operation && self.input["TableName"] == table
    }

    /// Returns the answer in which a metric has `value` now, if this call asks for that metric.
    pub(crate) fn metric(&self, name: &str, value: f64) -> Option<Vec<u8>> {
        // In CBOR, a short text follows one byte with its length.
        let (_, id) = self.form.split_once(name)?.0.rsplit_once("bId")?;
        let id = &id.as_bytes()[..=usize::from(id.as_bytes()[0] - 0x60)];
        let number = |number: f64| [&[0xfb][..], &number.to_be_bytes()].concat();
        let (now, value) = (number(SystemClock.now().as_second() as f64), number(value));
        let parts: [&[u8]; 6] =
            [b"\xa1qMetricDataResults\x81\xa3bId", id, b"jTimestamps\x81\xc1", &now, b"fValues\x81", &value];
        Some(parts.concat())
    }
}

impl Answer {
    async fn send(self, is_cbor: bool) -> Response {
        const EMPTY_CBOR_MAP: [u8; 1] = [0xa0];
        tokio::time::sleep(self.delay).await;
        if let Some(work) = self.after {
            work.await;
        }
        match self.output {
            _ if self.is_too_many => {
                let kind = [("x-amzn-errortype", "TooManyRequestsException")];
                (StatusCode::TOO_MANY_REQUESTS, kind, r#"{"Type": "User", "message": "Rate Exceeded."}"#)
                    .into_response()
            }
            _ if self.is_denied => (StatusCode::BAD_REQUEST, r#"{"__type": "AccessDeniedException"}"#).into_response(),
            _ if self.is_throttled => (StatusCode::BAD_REQUEST, r#"{"__type": "ThrottlingException"}"#).into_response(),
            _ if is_cbor => {
                ([("smithy-protocol", "rpc-v2-cbor")], self.cbor.unwrap_or(EMPTY_CBOR_MAP.into())).into_response()
            }
            Value::String(text) => (self.status.unwrap_or_default(), text).into_response(),
            json => json.to_string().into_response(),
        }
    }
}

fn usual(call: &Call, consumers: usize) -> Value {
    let names = || (0..consumers).map(|number| format!("c{number}"));
    let function = |name: &str| {
        let mut settings = json!({"OUTBOX_TABLE": "outbox", "QUARANTINE_TABLE": "quarantine", "OUTBOX_KEEP_DAYS": "7"});
        if name.starts_with('c') {
            settings["INBOX_TABLE"] = json!("inbox");
            settings["EVENT_SOURCE"] = json!(name);
            settings["OUTBOX_FORMAT"] = json!("10");
        } else {
            let queues: Vec<String> = names().map(|name| format!("http://127.0.0.1/1/{name}")).collect();
            settings["ROUTES"] = json!(json!({"*": queues}).to_string());
        }
        let arn = format!("{FUNCTION}:{name}");
        json!({"FunctionName": name, "FunctionArn": arn, "Timeout": 30, "Environment": {"Variables": settings}})
    };
    let mapping = |name: &str, source: &str| json!({"UUID": name, "FunctionArn": format!("{FUNCTION}:{name}"), "EventSourceArn": source, "State": "Enabled"});
    let path: Vec<&str> = call.name.split('?').next().unwrap().trim_matches('/').split('/').collect();
    match path[..] {
        [_, "functions"] => {
            let all = names().chain(["relay".into(), "sweeper".into()]);
            json!({"Functions": all.map(|name| function(&name)).collect::<Value>()})
        }
        [_, "functions", name] => json!({"Configuration": function(name)}),
        [_, "event-source-mappings"] => {
            let queues = names().map(|name| mapping(&name, &format!("arn:aws:sqs:us-east-1:1:{name}")));
            let stream = mapping("relay", "arn:aws:dynamodb:us-east-1:1:table/outbox/stream/1");
            json!({"EventSourceMappings": queues.chain([stream]).collect::<Value>()})
        }
        ["GetQueueUrl"] => json!({"QueueUrl": call.input["QueueName"]}),
        ["BatchGetItem"] => json!({"Responses": {}}),
        ["DescribeTable"] => json!({"Table": {}}),
        _ => json!({}),
    }
}

/// Returns rows as the answer to a scan or a query.
pub(crate) fn page_of(rows: impl IntoIterator<Item = Item>) -> Value {
    Value::from_iter([("Items", Value::from_iter(rows.into_iter().map(json_of)))])
}

/// Returns a row of strings and numbers as DynamoDB sends it.
pub(crate) fn json_of(row: Item) -> Value {
    let attribute = |(name, value)| match value {
        AttributeValue::N(number) => (name, json!({"N": number})),
        AttributeValue::Bool(value) => (name, json!({"BOOL": value})),
        AttributeValue::L(list) if list.is_empty() => (name, json!({"L": []})),
        AttributeValue::B(bytes) if bytes.as_ref().is_empty() => (name, json!({"B": ""})),
        other => (name, json!({"S": other.as_s().unwrap()})),
    };
    row.into_iter().map(attribute).collect()
}

/// Reads a row of strings and numbers from a request.
pub(crate) fn item_of(json: &Value) -> Item {
    let attribute = |(name, value): (&String, &Value)| match value["N"].as_str() {
        Some(number) => (name.clone(), AttributeValue::N(number.to_owned())),
        None => (name.clone(), AttributeValue::S(value["S"].as_str().unwrap().to_owned())),
    };
    json.as_object().into_iter().flatten().map(attribute).collect()
}
