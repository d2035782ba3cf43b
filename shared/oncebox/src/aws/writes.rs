//! Keeps a handler, and the closure of a commit, from writing or sending with one of our SDK clients.
//!
//! An `SdkConfig` cannot carry an interceptor, so its HTTP client refuses these requests. The list is fixed, because no general
//! rule tells a write from a read, and a wrong guess would stop correct code.

use aws_smithy_runtime_api::client::http::{
    HttpClient, HttpConnector, HttpConnectorFuture, SharedHttpClient, SharedHttpConnector, http_client_fn,
};
use aws_smithy_runtime_api::client::orchestrator::HttpRequest;
use aws_smithy_runtime_api::client::result::ConnectorError;
use serde_json::Value;

use crate::dynamodb::guard::Run;

/// Returns a client that refuses writes while a handler or closure is polled, and otherwise only forwards.
pub(crate) fn refused_in_handlers(client: SharedHttpClient) -> SharedHttpClient {
    http_client_fn(move |settings, components| {
        let connector = client.http_connector(settings, components);
        if Run::is_in_handler() { SharedHttpConnector::new(WithoutWrites(connector)) } else { connector }
    })
}

#[derive(Debug)]
struct WithoutWrites(SharedHttpConnector);

impl HttpConnector for WithoutWrites {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        let refuse = |operation| Run::refuse_own_write(format_args!("sends {operation} with an SDK client"));
        match write_of(&request).map_or(Ok(()), refuse) {
            Ok(()) => self.0.call(request),
            // The SDK does not retry an error of no kind.
            Err(problem) => HttpConnectorFuture::ready(Err(ConnectorError::other(problem.into(), None))),
        }
    }
}

/// Returns the operation of a request that writes to DynamoDB, or that sends to SQS, SNS or EventBridge.
fn write_of(request: &HttpRequest) -> Option<&str> {
    const DYNAMODB: &str = "DynamoDB_20120810";

    let body = request.body().bytes().unwrap_or_default();
    let Some(target) = request.headers().get("x-amz-target") else {
        // SNS names its operation in a form.
        let is_sent = |operation: &&str| body.starts_with(format!("Action={operation}&Version=2010-03-31").as_bytes());
        return ["Publish", "PublishBatch"].into_iter().find(is_sent);
    };
    let (service, operation) = target.split_once('.')?;
    let is_write = match (service, operation) {
        (
            DYNAMODB,
            "PutItem" | "UpdateItem" | "DeleteItem" | "BatchWriteItem" | "TransactWriteItems" | "StartBulkPutItems",
        )
        | ("AmazonSQS", "SendMessage" | "SendMessageBatch")
        | ("AWSEvents", "PutEvents") => true,
        (DYNAMODB, "ExecuteStatement" | "BatchExecuteStatement" | "ExecuteTransaction") => has_partiql_write(body),
        _ => false,
    };
    is_write.then_some(operation)
}

fn has_partiql_write(body: &[u8]) -> bool {
    let request: Value = serde_json::from_slice(body).unwrap_or_default();
    let listed = ["Statements", "TransactStatements"].iter().filter_map(|name| request.get(name)?.as_array()).flatten();
    let mut verbs = listed.chain([&request]).filter_map(|each| each.get("Statement")?.as_str()?.trim_start().get(..6));
    verbs.any(|verb| ["INSERT", "UPDATE", "DELETE"].iter().any(|write| verb.eq_ignore_ascii_case(write)))
}
