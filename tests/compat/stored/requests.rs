//! Before 0.2, `env.api` stored responses without a status or headers. A router answers the retries of those requests.

use axum::http::StatusCode;
use oncebox::prelude::*;
use oncebox_testing::Given;
use serde_json::{Value, json};

/// A request as its gateway sent it, and the rows that `env.api` stored for it.
#[derive(serde::Deserialize)]
struct Answered {
    request: Value,
    inbox: Vec<serde_dynamo::Item>,
}

fn router(env: &Env) -> impl Function {
    let response = (StatusCode::ACCEPTED, axum::Json(json!({ "by": "router" })));
    let place = async move |commit: Commit| commit.run(async |_| Ok((Transaction::new(), response))).await;
    env.router("orders", axum::Router::new().route("/orders/{name}", axum::routing::post(place)))
}

#[test]
fn a_router_returns_the_response_that_env_api_has_stored() {
    // The rows of format 4 have no exact hash of their request.
    let answered = ["api-format-4", "api-format-7"].map(crate::frozen::<[Answered; 3]>);
    for Answered { request, inbox } in answered.into_iter().flatten() {
        let rows: Vec<oncebox::dynamodb::Item> = inbox.into_iter().map(Into::into).collect();
        let given = rows.iter().fold(Given::new(), |given, row| given.item("inbox", row.clone()));

        let sent = given.producer_function(router).when_invoked(&request).then_returned(|result| {
            let response = result.as_ref().unwrap();
            assert_eq!(response["statusCode"], 201, "{request}");
            assert_eq!(response["body"], r#"{"by":"api"}"#, "{request}");
        });
        assert_eq!(sent.kit().memory().items("inbox"), rows, "{request}");
    }
}
