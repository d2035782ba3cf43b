//! Times a route that stores a large response. The file uses only names of version 0.1, so it also runs in that release.

use std::time::Instant;

use axum::{Json, Router};
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest};
use serde_json::{Value, json};

#[test]
#[ignore = "it only measures; run it with --ignored --nocapture"]
fn time_of_a_route_with_a_response_of_200_kb() {
    const REQUESTS: usize = 100;
    let row = |number| json!({ "sku": format!("sku-{number:05}"), "name": "A pan of cast iron, 28 cm", "cents": 4950, "tags": ["a"] });
    let rows: &'static [Value] = Vec::from_iter((0..2_500).map(row)).leak();
    let route = move |commit: Commit| async move { commit.run(async |_| Ok((Transaction::new(), Json(rows)))).await };

    Given::new().producer_function(|env| env.router("shop", Router::new().fallback(route))).when_called(
        async |invoke| {
            let mut times = Vec::new();
            for key in 0..REQUESTS {
                let request = HttpRequest::post("/", json!({ "quantity": 2 })).key(key.to_string());
                let event = json!(request.header("authorization", "Bearer ann")).to_string();
                let start = Instant::now();
                let response = invoke(&event).await.unwrap();
                times.push(start.elapsed());
                assert_eq!(response["body"].as_str().unwrap().len() / 10_000, 20);
            }
            times.sort();
            println!("median of {REQUESTS} requests: {:?}, fastest: {:?}", times[REQUESTS / 2], times[0]);
        },
    );
}
