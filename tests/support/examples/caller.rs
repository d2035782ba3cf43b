//! The consumer of `make check-providers`. It reads one call per line, makes it through the real transport to the URL in its
//! argument, and prints the verdict.

use std::io::stdin;
use std::sync::Arc;
use std::time::Duration;

use oncebox::consumer::Consumer;
use oncebox::http::{HeaderMap, HttpTransport, Provider};
use oncebox::prelude::*;
use oncebox_testing::{MemoryStore, PausedClock, SqsBatch, database};
use oncebox_tests::UntimedTransport;
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
struct Call {
    method: String,
    route: String,
    place: Place,
    value: String,
}

/// Where a request has the value.
#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "snake_case")]
enum Place {
    Segment,
    Query,
    Form,
    Agent,
    AgentOfCredentials,
    Nowhere,
}

async fn send(call: Message<Call>) -> Result<HttpCall, HandlerError> {
    let request = Request::with_encoded_path(call.method.parse()?, call.route.clone());
    let request = match call.place {
        Place::Segment => request.segment(&call.value),
        Place::Query => request.query(&[("value", &call.value)])?,
        Place::Form => request.form(&[("value", &call.value)])?,
        Place::Agent => request.header("User-Agent", &call.value),
        Place::AgentOfCredentials | Place::Nowhere => request,
    };
    Ok(HttpCall::idempotent(request.header("x-call", call.id()), Duration::from_secs(3600)))
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), Error> {
    let url = std::env::args().nth(1).ok_or("pass the provider's URL")?;
    let provider = Provider::new("pending-calls", &url, Arc::new(UntimedTransport(HttpTransport::new()?)))?;
    for (number, line) in stdin().lines().enumerate() {
        let data: Value = line?.parse()?;
        let (call, mut credentials) = (Call::deserialize(&data)?, HeaderMap::new());
        if call.place == Place::AgentOfCredentials {
            credentials.insert("user-agent", call.value.parse()?);
        }
        let consumer = Consumer::new("caller", database(MemoryStore::new()))
            .inbox("inbox")
            .quarantine("quarantine")
            .http(provider.clone().credentials(move || std::future::ready(Ok(credentials.clone()))))
            .on_type("Call", send)
            .build()?;

        let id = format!("call-{number}");
        let event = json!({ "specversion": "1.0", "id": id, "source": "check", "type": "Call", "data": data });
        let batch = SqsBatch::standard("queue").record(&id, &event.to_string()).to_json();
        for result in consumer.process(&batch, PausedClock::start().deadline_in(30_000)).await? {
            println!("{}", json!({ "verdict": result.verdict.name(), "error": result.verdict.error() }));
        }
    }
    Ok(())
}
