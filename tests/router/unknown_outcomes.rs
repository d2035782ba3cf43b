//! If a commit may have happened, a client is told to repeat its request only if a key prevents a second write.

use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{MethodRouter, post};
use oncebox::outbox::CommitError;
use oncebox::prelude::*;
use oncebox_testing::{Fault, HttpRequest, Operation};
use serde_json::json;

use crate::shop::{Api, given, last, then_problem};

fn add_one() -> Transaction {
    Transaction::new().apply(Table::new("orders", ["id"]).item("o-1").add("quantity", 1).or_create())
}

/// Serves a route that may also commit through the outbox.
fn serving(route: MethodRouter<Outbox>) -> Api<()> {
    let given = given().setting("ALLOW_MISTAKES", "commit-without-key");
    given.producer_function(|env| env.router("shop", Router::new().route("/", route).with_state(env.outbox())))
}

fn keyless() -> HttpRequest {
    HttpRequest::post("/", json!({}))
}

/// Sends a request while DynamoDB's answers are lost. As the manual says, the client then repeats it after `Retry-After` or
/// status 500. Returns the first answer, and how often the request has written.
fn send(api: Api<()>, request: HttpRequest) -> (Api, usize) {
    let (api, first) = last(api.with_constant_fault(Fault::ResponseLost).when_requested(request.clone()));
    api.kit().store().always(Operation::Transact, Fault::Pass);
    let is_repeated = first.header("retry-after").is_some() || first.status() == 500;
    let api = if is_repeated { api.when_requested(request).then_status(200) } else { api };
    let writes = api.kit().memory().stream("orders").len();
    (api, writes)
}

#[derive(Debug, thiserror::Error)]
enum ShopError {
    #[error(transparent)]
    Commit(#[from] CommitError),
}

#[test]
fn a_route_that_commits_through_the_outbox_writes_once() {
    let run = async |State(outbox): State<Outbox>| outbox.run(async |_| Ok::<_, ApiError>((add_one(), ()))).await;
    let commit = async |State(outbox): State<Outbox>| Ok::<_, ApiError>(outbox.commit(add_one()).await.map(drop)?);
    let with_anyhow = async |State(outbox): State<Outbox>| {
        Ok::<_, ApiError>(outbox.run(async |_| anyhow::Ok((add_one(), ()))).await?)
    };
    let with_own_error = async |State(outbox): State<Outbox>| {
        Ok::<_, ApiError>(outbox.run(async |_| Ok::<_, ShopError>((add_one(), ()))).await?)
    };
    let with_handler_error = async |State(outbox): State<Outbox>| {
        Ok::<_, ApiError>(outbox.run(async |_| Ok::<_, HandlerError>((add_one(), ()))).await?)
    };
    let with_both = async |State(outbox): State<Outbox>| {
        let result = outbox.run(async |_| Ok::<_, HandlerError>((add_one(), ()))).await;
        Ok::<_, ApiError>(result.map_err(anyhow::Error::from)?)
    };
    let wrapped = [post(with_anyhow), post(with_own_error), post(with_handler_error), post(with_both)];
    for route in [post(run), post(commit)].into_iter().chain(wrapped) {
        // Many clients send a key with every request, but these routes do not store it.
        for request in [keyless(), keyless().key("k")] {
            let (api, writes) = send(serving(route.clone()), request);
            assert_eq!(writes, 1);
            let detail = then_problem(api, 504, "outcome-unknown").body()["detail"].to_string();
            assert!(!detail.contains("Key"), "{detail}");
        }
    }
}

#[test]
fn an_error_after_a_commit_without_a_key_invites_no_repeat() {
    let later = async |State(outbox): State<Outbox>| {
        outbox.commit(add_one()).await?;
        Err::<(), ApiError>("the mail server is down".into())
    };
    let as_text = async |State(outbox): State<Outbox>| {
        let result = outbox.run(async |_| Ok::<_, Error>((add_one(), ()))).await;
        Ok::<_, ApiError>(result.map_err(|error| format!("cannot order: {error}"))?)
    };
    let cancelled = async |State(outbox): State<Outbox>| {
        Ok::<_, ApiError>(tokio::time::timeout(Duration::from_millis(1), outbox.commit(add_one())).await?.map(drop)?)
    };
    let before_run = async |commit: Commit, State(outbox): State<Outbox>| {
        outbox.commit(add_one()).await?;
        let failing = async |_| Err::<(Transaction, ()), _>("the price is unknown".into());
        Ok::<_, ApiError>(commit.key_optional().run(failing).await)
    };
    let spawned = async |State(outbox): State<Outbox>| {
        tokio::spawn(async move { outbox.commit(add_one()).await }).await??;
        Err::<(), ApiError>("the mail server is down".into())
    };
    let committed = [post(later), post(before_run), post(spawned)].map(|route| (route, Fault::Pass));
    let unknown = [post(as_text), post(cancelled)].map(|route| (route, Fault::ResponseLost));
    for (route, fault) in committed.into_iter().chain(unknown) {
        for request in [keyless(), keyless().key("k")] {
            let api = serving(route.clone()).with_constant_fault(fault.clone()).when_requested(request);
            let api = then_problem(api, 504, "outcome-unknown").then_has("orders", "o-1", json!({ "quantity": 1 }));
            assert!(!api.body()["detail"].to_string().contains("Key"), "{}", api.body());
            api.then_returned(|response| assert_eq!(response.header("retry-after"), None));
        }
    }
}

#[test]
fn an_error_after_a_refused_commit_or_one_with_a_key_still_invites_a_repeat() {
    let refused = async |State(outbox): State<Outbox>| Ok::<_, ApiError>(outbox.commit(add_one()).await.map(drop)?);
    let api = serving(post(refused)).with_constant_fault(Fault::Throttled);
    then_problem(api.when_requested(keyless()), 503, "unavailable");

    let later = async |commit: Commit| {
        commit.key_optional().run(async |_| Ok((add_one(), ()))).await;
        ApiError::from("the mail server is down")
    };
    then_problem(serving(post(later)).when_requested(keyless().key("k")), 500, "failed");
    then_problem(serving(post(later)).when_requested(keyless()), 504, "outcome-unknown");
}

fn committing(options: fn(Commit) -> Commit) -> Api<()> {
    serving(post(move |commit: Commit| async move { options(commit).run(async |_| Ok((add_one(), ()))).await }))
}

#[test]
fn a_request_whose_key_is_committed_is_told_to_repeat_and_writes_once() {
    let apis = || {
        [
            committing(|commit| commit),
            committing(|commit| commit.on_error(ApiError::from)),
            committing(|commit| commit.on_error(|error| ([("x-shop", "1")], ApiError::from(error)))),
        ]
    };
    for (position, api) in apis().into_iter().enumerate() {
        let api = api.with_constant_fault(Fault::ResponseLost).when_requested(keyless().key("k"));
        let (api, first) = last(then_problem(api, 503, "unavailable"));
        assert_eq!((first.header("retry-after"), first.header("x-shop").is_some()), (Some("1"), position == 2));

        api.kit().store().always(Operation::Transact, Fault::Pass);
        let (api, second) = last(api.when_requested(keyless().key("k")));
        assert_eq!((second.is_success(), api.kit().memory().stream("orders").len()), (true, 1));
    }
}

#[test]
fn a_route_that_can_take_a_key_recommends_one() {
    let options: [fn(Commit) -> Commit; 3] = [
        Commit::key_optional,
        |commit| commit.key_optional().on_error(ApiError::from),
        |commit| commit.key_optional().on_error(|_| StatusCode::CONFLICT),
    ];
    for options in options {
        let (api, writes) = send(committing(options), keyless());
        let detail = then_problem(api, 504, "outcome-unknown").body()["detail"].to_string();
        assert_eq!((writes, detail.contains("before you repeat it, and send future requests with an")), (1, true));
    }
}

#[test]
fn a_run_after_a_cancelled_commit_writes_once() {
    let route = async |commit: Commit| {
        let (commit, add) = (commit.key_optional(), async |_| Ok((add_one(), ())));
        match tokio::time::timeout(Duration::from_millis(500), commit.run(add)).await {
            Ok(response) => response,
            Err(_) => commit.run(add).await,
        }
    };
    for (request, status) in [(keyless(), 504), (keyless().key("k"), 200)] {
        let api = serving(post(route));
        // DynamoDB commits, its answer is lost, and the retry is slow.
        let slow = || tokio::time::sleep(Duration::from_secs(1));
        api.kit().store().on(Operation::Transact, Fault::ResponseLost).before(Operation::Transact, slow);

        let api = api.when_requested(request).then_status(status);
        assert_eq!(api.kit().memory().stream("orders").len(), 1);
    }
}
