//! After a restore, no client is told that a request has succeeded whose writes are gone.

use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::routing::post;
use oncebox::config::Reader;
use oncebox::operations::{EnvParts, Wired};
use oncebox::prelude::*;
use oncebox_testing::{HttpRequest, MemoryStore, ScriptedTransport, aws_config, database};
use serde_json::json;

/// Routes that commit or refuse in each place. `State` says whether they refuse.
fn routes() -> Router<bool> {
    let commit = async |commit: Commit, refuses: bool| {
        let decide =
            async |_| if refuses { Err(ApiError::new(409, "closed")) } else { Ok((Transaction::new(), "placed")) };
        commit.run(decide).await
    };
    let early = move |own: Commit, State(refuses): State<bool>| async move {
        if refuses { StatusCode::CONFLICT.into_response() } else { commit(own, false).await }
    };
    Router::new()
        .route("/again", post(move |own: Commit| commit(own, false)))
        .route("/closure", post(move |own: Commit, State(refuses): State<bool>| commit(own, refuses)))
        .route(
            "/own-errors",
            post(move |own: Commit| commit(own.on_error(|_| StatusCode::INTERNAL_SERVER_ERROR), false)),
        )
        .route("/early", post(early))
}

#[tokio::test(start_paused = true)]
async fn the_repeat_of_a_lost_request_is_refused_in_every_route_and_layout() {
    let layouts = [("inbox", None, "plain"), ("app", Some("sk"), "prefixed"), ("app", Some("sk"), "spread")];
    for ((inbox, sort_key, layout), path) in layouts
        .into_iter()
        .flat_map(|layout| ["/again", "/closure", "/early", "/own-errors"].map(|path| (layout, path)))
    {
        let database = database(MemoryStore::new().table("app", ["pk", "sk"]));
        let send = async |span: &str, refuses: bool, key: &str| {
            let span = span.to_owned();
            let reader = Reader::new(move |name| match name {
                "OUTBOX_TABLE" => Some("outbox".to_owned()),
                "ROUTES" => Some(r#"{"*": ["arn:aws:sns:eu-west-1:000000000000:all"]}"#.to_owned()),
                "INBOX_TABLE" => Some(inbox.to_owned()),
                "INBOX_SORT_KEY" => sort_key.map(str::to_owned),
                "INBOX_LAYOUT" => Some(layout.to_owned()),
                "RESTORE_SPAN" => Some(span.clone()),
                _ => None,
            });
            let parts = EnvParts::new(reader, database.clone(), aws_config(ScriptedTransport::default()));
            let wired = parts.wire(|env| env.router("shop", routes().with_state(refuses))).await;
            let Wired::Producer(invoke) = wired.unwrap() else { panic!() };
            let response = invoke(&json!(HttpRequest::post(path, json!({})).key(key)).to_string()).await.unwrap();
            tokio::time::sleep(Duration::from_mins(1)).await;
            (response["statusCode"].as_u64().unwrap(), response["body"].as_str().unwrap().to_owned())
        };
        let first = send("", false, "kept").await;
        let backup = database.now();
        assert_eq!(send("", false, "edge").await, first);
        assert_eq!(send("", false, "lost").await, first);
        let span = format!("{backup}/{}", database.now());
        assert_eq!(send(&span, false, "new").await, first);
        for key in ["kept", "new"] {
            assert_eq!(send(&span, true, key).await, first, "{key} at {path} with {layout}");
        }
        for key in ["edge", "lost"] {
            let (status, body) = send(&span, true, key).await;
            assert!(
                status == 410 && body.contains("urn:oncebox:request-lost"),
                "{key} at {path} with {layout}: {body}"
            );
        }
    }
}
