//! examples/login/README.md

use std::time::Duration;

use axum::extract::{Request, State};
use axum::middleware::map_request_with_state;
use axum::response::Response;
use axum::routing::post;
use axum::{Json, Router};
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest};
use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest, Sha256};

#[derive(Serialize, Deserialize)]
struct Session {
    /// The hash of the token, so that a reader of the table cannot use the session.
    id: String,
    user_id: String,
    expires_at: i64,
}

fn session_id(token: &str) -> String {
    hex::encode(Sha256::digest(token))
}

async fn login(reads: Reads, State(sessions): State<Table>, mut request: Request) -> Result<Request, ApiError> {
    let refusal = || ApiError::new(401, "log in first");
    let header = request.headers().get("authorization").and_then(|value| value.to_str().ok());
    let token = header.and_then(|value| value.strip_prefix("Bearer ")).ok_or_else(refusal)?;
    let session: Session = reads.get_item(&sessions, session_id(token)).await?.ok_or_else(refusal)?;
    // TTL deletes an expired item up to days later.
    if session.expires_at <= reads.now().as_second() {
        return Err(refusal());
    }
    Caller::set(request.extensions_mut(), session.user_id);
    Ok(request)
}

pub fn shop(env: &Env) -> impl Function {
    let sessions = env.table("SESSIONS_TABLE", ["id"]).unchecked();
    let routes = Router::new()
        .route("/orders", post(place))
        .route_layer(map_request_with_state(sessions.clone(), login))
        .route("/users", post(sign_up));
    env.router("shop", routes.with_state((env.table("USERS_TABLE", ["email"]), sessions)))
}

async fn sign_up(commit: Commit, State(tables): State<(Table, Table)>, Json(form): Json<SignUp>) -> Response {
    let (commit, (users, sessions)) = (commit.never_store_response(), tables);
    let create = async |reads: Reads| {
        let user = User { email: form.email, id: commit.new_id(), password_hash: slow_hash(&form.password) };
        let (token, expires_at) = (random_token(), reads.now().as_second() + 86_400);
        let session = Session { id: session_id(&token), user_id: user.id.clone(), expires_at };
        let transaction = Transaction::new().apply(users.insert(&user)).apply(sessions.insert(&session));
        Ok((transaction, ([("x-session-token", token)], user.id)))
    };
    commit.run(create).await
}

#[derive(Clone, Deserialize)]
struct SignUp {
    email: String,
    password: String,
}

#[derive(Serialize)]
struct User {
    email: String,
    id: String,
    password_hash: String,
}

/// Stands for a generator that is fit for secrets.
fn random_token() -> String {
    format!("S3CRET-{:x}", fastrand::u128(..))
}

/// Stands for Argon2.
fn slow_hash(password: &str) -> String {
    session_id(password)
}

#[derive(Serialize, Deserialize)]
struct Placed {
    user_id: String,
}
oncebox::event!(Placed = "Placed", aggregate "User", id user_id);

async fn place(commit: Commit, caller: Caller) -> Response {
    let id = caller.id().to_owned();
    commit
        .run(async |_| Ok((Transaction::new().emit(Placed { user_id: id.clone() }), id)))
        .await
}

#[test]
fn a_session_names_its_user_until_it_expires() {
    let order = || HttpRequest::post("/orders", ()).key("k-1").header("authorization", "Bearer t-1");
    // The clock of a test starts at 1,800,000,000.
    let session = Session { id: session_id("t-1"), user_id: "ann".into(), expires_at: 1_800_000_060 };
    Given::new()
        .table("sessions", ["id"])
        .table("users", ["email"])
        .put("sessions", session)
        .producer_function(shop)
        .when_requested(order())
        .then_emitted(|placed: &Placed, _| assert_eq!(placed.user_id, "ann"))
        .wait(Duration::from_secs(60))
        .when_requested(order())
        .then_status(401);
}

#[test]
fn each_user_signs_up_once_and_gets_only_their_own_responses() {
    let sign_up = |name: &str, password: &str| {
        HttpRequest::post("/users", json!({ "email": name, "password": password })).key(name)
    };
    let given = Given::new().strict().table("sessions", ["id"]).table("users", ["email"]);
    given.system().seeds([0]).run(|run| {
        for name in ["ann", "bob"] {
            let welcome = run.request(shop, sign_up(name, "S3CRET"));
            for password in ["S3CRET", "guessed"] {
                let again = run.request(shop, sign_up(name, password));
                assert_eq!((again.status(), again.header("x-session-token")), (409, None));
            }

            let token = format!("Bearer {}", welcome.header("x-session-token").unwrap());
            let order = || HttpRequest::post("/orders", ()).key("k-1");
            for _ in 0..2 {
                assert_eq!(run.request(shop, order().header("authorization", &token)).body(), welcome.body());
            }
            assert_eq!(run.request(shop, order()).status(), 401);
        }
        assert_eq!((run.items("sessions").len(), run.events::<Placed>().len()), (2, 2));
        assert!(!format!("{:?}", ["inbox", "sessions"].map(|table| run.items(table))).contains("S3CRET"));
    });
}

#[test]
fn a_repeat_with_any_password_gets_no_token() {
    let replayed =
        async |commit: Commit, tables, form| sign_up(commit.identified_by("ann"), tables, form).await;
    let tables = (Table::new("users", ["email"]), Table::new("sessions", ["id"]));
    let request = || HttpRequest::post("/", json!({ "email": "ann", "password": "S3CRET" })).key("k");
    Given::new()
        .table("sessions", ["id"])
        .table("users", ["email"])
        .producer_function(|env| env.router("shop", Router::new().fallback(replayed).with_state(tables)))
        .when_requested(request())
        .when_requested(request())
        .then_returned(|again| assert_eq!((again.status(), again.header("x-session-token")), (409, None)));
}
