//! The route that runs the generated handlers, and its clients.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use oncebox::prelude::{ApiError, Commit, CommitError, Reads, Transaction};
use tower::ServiceExt;

use super::SUBSCRIBER;
use super::case::Case;
use super::function::{App, sdk_write, typed_write};
use super::handler::{Call, DELAY, Effect, Note, Task};
use super::mistakes::TOO_MANY_CHECKS;
use crate::lambda;
use crate::plan::Target;
use crate::producer::API_TIMEOUT;
use crate::world::{World, lock, pause};

/// Sends an event as a request, and repeats it as long as its process crashes, or its response asks for that. A stop ends it.
pub(super) async fn send(world: Arc<World>, case: Arc<Case>, task: Task) {
    loop {
        let app = App::for_request(&world, &case);
        let outbox = app.outbox.clone();
        let router =
            outbox.router("api", Router::new().route("/", post(move |commit, reads| route(commit, reads, app, task))));
        let request = Request::post("/").header("idempotency-key", task.number).body(Body::empty()).unwrap();
        let response = lambda::run(&world, Target::Consumer(SUBSCRIBER), API_TIMEOUT, router.oneshot(request)).await;
        let is_final = |response: Response| {
            !response.status().is_server_error() && !response.headers().contains_key("retry-after")
        };
        if response.map(Result::unwrap).is_some_and(is_final) || lock(&world.observed).was_refused(task.number) {
            return;
        }
        pause(100..5_000).await;
    }
}

async fn route(commit: Commit, outer: Reads, app: Arc<App>, task: Task) -> Response {
    let add = |transaction: Transaction, effect| match effect {
        Effect::Write { key, action, is_sdk: true, .. } => transaction.write(sdk_write(key, action)),
        Effect::Write { key, action, .. } => transaction.apply(typed_write(&app, key, action, Vec::new())),
        Effect::Emit(note) => transaction.emit(note),
        Effect::Schedule { name, due: Some(due), note } => transaction.schedule(name, due, note),
        Effect::Schedule { name, due: None, note } => transaction.schedule(name, DELAY, note),
        Effect::Cancel { name, about } => transaction.cancel::<Note>(about, name),
    };
    let decide =
        async |reads: &Reads| app.decide(task, reads).await?.ok_or(ApiError::new(409, "the route refuses the request"));
    let finish = |effects: Vec<Effect>| Ok((effects.into_iter().fold(Transaction::new(), add), ()));

    let connection = app.connection.clone();
    let commit = commit.on_error(move |error| {
        connection.observe(|invocation, _| match &error {
            CommitError::Stopped(stop) => drop(invocation.note_stop(task.number, stop)),
            // A request with too many checks is refused instead.
            CommitError::Invalid(_) => invocation.stops.push((task.number, TOO_MANY_CHECKS.to_owned())),
            _ => {}
        });
        ApiError::from(error)
    });
    match task.call {
        Some(Call::AfterReads) => match decide(&outer).await {
            Ok(decided) => commit.run(async |_| finish(decided)).await,
            Err(error) => error.into_response(),
        },
        Some(Call::WithOuterReads) => commit.run(async |_| finish(decide(&outer).await?)).await,
        Some(Call::BeforeReads | Call::WithoutThen) | None => {
            commit.run(async |reads| finish(decide(&reads).await?)).await
        }
    }
}
