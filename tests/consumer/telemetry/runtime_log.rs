//! What the Lambda runtime logs about a failed invocation. It reads the environment, so the function is a child process.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::Arc;

use axum::Router;
use oncebox::consumer::{self, Consumer};
use oncebox::relay::{self, Relay};
use oncebox_testing::{MemoryPublisher, MemoryStore, database};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

use crate::fixture::handle;
use crate::wiring::entry::TABLES;

const FUNCTION: &str = "FUNCTION_UNDER_TEST";
const TEST: &str = "telemetry::runtime_log::the_log_has_the_stable_type_of_an_error";

fn serve(function: &str) {
    if function == "run" {
        oncebox::run(|env| env.consumer("payments", ()).on(handle));
    }
    lambda_runtime::tracing::init_default_subscriber_with_writer(std::io::stderr);
    Runtime::new().unwrap().block_on(async {
        let database = database(MemoryStore::new());
        if function == "relay" {
            let routes = r#"{"*": ["https://queue"]}"#.parse().unwrap();
            relay::serve(Relay::new(database, Arc::new(MemoryPublisher::default()), "outbox", routes)).await.unwrap();
        } else {
            consumer::serve(Consumer::new("payments", database).inbox("inbox").on(handle).build().unwrap())
                .await
                .unwrap();
        }
    });
}

#[test]
fn the_log_has_the_stable_type_of_an_error() {
    if let Ok(function) = std::env::var(FUNCTION) {
        return serve(&function);
    }
    let runtime = Runtime::new().unwrap();
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let headers = [("lambda-runtime-aws-request-id", "1"), ("lambda-runtime-deadline-ms", "0")];
    runtime.spawn(axum::serve(listener, Router::new().fallback(async move |_: String| (headers, "{}"))).into_future());

    for function in ["relay", "consumer", "run"] {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args([TEST, "--exact", "--no-capture"])
            .env_clear()
            .envs([(FUNCTION, function), ("AWS_LAMBDA_FUNCTION_NAME", function), ("AWS_LAMBDA_RUNTIME_API", &address)])
            .envs([("AWS_LAMBDA_FUNCTION_MEMORY_SIZE", "128"), ("AWS_LAMBDA_FUNCTION_VERSION", "1")])
            .envs([("AWS_REGION", "eu-central-1"), ("AWS_ACCESS_KEY_ID", "any"), ("AWS_SECRET_ACCESS_KEY", "any")])
            .envs([("AWS_ENDPOINT_URL", &*format!("http://{address}")), ("AWS_EC2_METADATA_DISABLED", "true")])
            .envs(TABLES)
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut log = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
        let error = log.find(|line| line.contains("ERROR")).unwrap_or_default();
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(error.contains("Oncebox.NotABatch") && error.contains("is not a batch"), "{function}: {error}");
    }
}
