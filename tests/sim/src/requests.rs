//! Orders that arrive at a router. Two clients send each of them at about the same time, and a third one afterwards.
//!
//! Each run of the route draws a receipt, which it writes with the order and returns. The audit expects one such write for
//! each key, and its receipt in every response.
//!
//! The key is also sent by a stranger, who must get the login's refusal, and with another request, which must be refused too.

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{FromRequestParts, Request};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::middleware::{from_extractor, map_request};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use oncebox::prelude::{ApiError, Caller, Commit, Reads, Table};
use serde_json::{Value, json};
use tower::ServiceExt;

use crate::audit::{Finding, Problem, string};
use crate::functions;
use crate::lambda::run;
use crate::plan::Target;
use crate::producer::{API_TIMEOUT, Order};
use crate::topology::Subscriber;
use crate::world::{World, lock, pause};

pub(crate) const TABLE: &str = "order-receipts";

/// What the route does with an order that exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Route {
    WritesAgain,
    RefusesInClosure,
    RefusesBeforeCommit,
}

/// Where the application checks its login.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Login {
    AroundRouter,
    OnRoute,
    BeforeCommit,
    AfterCommit,
    /// A layer names the caller, and an extractor then finds that the session has ended.
    AfterNaming,
}

/// Who sends a request with the key of an order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Client {
    Owner,
    /// Sends the same request, which the login refuses with this status.
    Stranger(StatusCode),
    /// Is logged in, and sends this target and body instead of the owner's.
    Other(&'static str, &'static str),
}

const TARGET: &str = "/orders?sku=1&sku=9";
const BODY: &str = r#"{"share":0.1,"count":2}"#;
/// The owner's request, as another HTTP library writes it.
const RESPELLED: (&str, &str) = ("/orders?sku=%31&sku=9", r#"{ "count": 2.0, "share": 1e-1 }"#);
const OTHERS: [Client; 4] = [
    Client::Other("/orders?sku=2&sku=9", BODY),
    Client::Other("/orders?sku=1,9", BODY),
    Client::Other(TARGET, r#"{"share":0.1,"count":3}"#),
    Client::Other(TARGET, r#"{"share":0.10000000000000000001,"count":2}"#),
];

/// The extractor of the login.
struct User;

impl<S: Sync> FromRequestParts<S> for User {
    type Rejection = StatusCode;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, StatusCode> {
        if let Some(Client::Stranger(refusal)) = parts.extensions.get() { Err(*refusal) } else { Ok(Self) }
    }
}

impl Login {
    const ALL: [Self; 5] =
        [Self::AroundRouter, Self::OnRoute, Self::BeforeCommit, Self::AfterCommit, Self::AfterNaming];

    fn router(self, world: Arc<World>, route: Route, order: Order) -> Router {
        let place = move |commit: Commit, reads: Reads| route.place(world, order, commit, reads);
        let name = async |mut request: Request| {
            Caller::set(request.extensions_mut(), "owner");
            request
        };
        let at = |route| Router::new().route("/orders", route);
        match self {
            Self::AroundRouter => at(post(place)).layer(from_extractor::<User>()),
            Self::OnRoute => at(post(place).layer(from_extractor::<User>())),
            Self::BeforeCommit => at(post(move |_: User, commit: Commit, reads: Reads| place(commit, reads))),
            Self::AfterCommit => at(post(move |commit: Commit, _: User, reads: Reads| place(commit, reads))),
            Self::AfterNaming => at(post(place).layer(from_extractor::<User>())).layer(map_request(name)),
        }
    }
}

/// A response that does not tell the client to repeat its request.
pub(crate) struct Answer {
    key: String,
    client: Client,
    status: StatusCode,
    body: String,
    is_replayed: bool,
}

impl Route {
    /// Returns the route of every fourth order.
    pub(crate) fn of(world: &World, order: &Order) -> Option<Self> {
        match order.number % 12 {
            _ if world.mutant.is_some() || world.plan.is_measured() => None,
            3 => Some(Self::WritesAgain),
            6 => Some(Self::RefusesInClosure),
            9 => Some(Self::RefusesBeforeCommit),
            _ => None,
        }
    }

    async fn place(self, world: Arc<World>, order: Order, commit: Commit, reads: Reads) -> Response {
        let orders = Table::new(TABLE, ["id"]);
        if self == Self::RefusesBeforeCommit
            && let Err(refusal) = refuse_if_placed(&reads, &orders.unchecked(), &order).await
        {
            return refusal.into_response();
        }
        let decide = async |reads: Reads| {
            if self == Self::RefusesInClosure {
                refuse_if_placed(&reads, &orders, &order).await?;
            }
            let receipt = commit.new_id();
            let put = orders.replace(json!({ "id": order.fact.name, "receipt": receipt }));
            Ok((order.with_timer(&world).apply(put), (StatusCode::ACCEPTED, receipt)))
        };
        commit.run(decide).await
    }
}

async fn refuse_if_placed(reads: &Reads, orders: &Table, order: &Order) -> Result<(), ApiError> {
    let receipt: Option<Value> = reads.get_item(orders, &order.fact.name).await?;
    receipt.map_or(Ok(()), |_| Err(ApiError::new(410, "the order exists")))
}

pub(crate) async fn send_copies(world: &Arc<World>, route: Route, order: &Order) {
    let login = fastrand::choice(Login::ALL).unwrap();
    let send = |client| send_until_answered(world, route, login, order, client);
    let impatient = async {
        pause(0..60).await;
        send(Client::Owner).await;
    };
    futures::future::join(send(Client::Owner), impatient).await;
    let stranger = Client::Stranger(fastrand::choice([StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN]).unwrap());
    futures::future::join3(send(stranger), send(fastrand::choice(OTHERS).unwrap()), send(Client::Owner)).await;
}

async fn send_until_answered(world: &Arc<World>, route: Route, login: Login, order: &Order, client: Client) {
    loop {
        let sent = send(world, route, login, order, client);
        if let Some(answer) = run(world, Target::Api, API_TIMEOUT, sent).await.flatten() {
            let note = || format!("{client:?} gets {} with {}, and the login is {login:?}", answer.status, answer.body);
            world.note(&answer.key, None, note);
            return lock(&world.answers).push(answer);
        }
        pause(100..5_000).await;
    }
}

/// Sends the order to a new process, and returns `None` if that says to repeat it.
async fn send(world: &Arc<World>, route: Route, login: Login, order: &Order, client: Client) -> Option<Answer> {
    let (outbox, key) = (functions::outbox(world), order.fact.name.clone());
    let (target, body) = match client {
        Client::Other(target, body) => (target, body),
        Client::Owner | Client::Stranger(_) => fastrand::choice([(TARGET, BODY), RESPELLED]).unwrap(),
    };
    let request = Request::post(target).header("idempotency-key", &key).extension(client);
    let router = outbox.router("orders", login.router(Arc::clone(world), route, order.clone()));
    let (head, body) = router.oneshot(request.body(Body::from(body)).unwrap()).await.unwrap().into_parts();
    let body = String::from_utf8(to_bytes(body, usize::MAX).await.unwrap().into()).unwrap();
    let is_final = !head.status.is_server_error() && !head.headers.contains_key("retry-after");
    let is_replayed = head.headers.contains_key("idempotent-replayed");
    is_final.then_some(Answer { key, client, status: head.status, body, is_replayed })
}

impl Answer {
    fn is_right(&self, receipt: &str) -> bool {
        match self.client {
            Client::Owner => self.status == StatusCode::ACCEPTED && self.body == receipt,
            Client::Stranger(refusal) => self.status == refusal && self.body.is_empty(),
            // A route that refuses before its commit does not get to compare the requests.
            Client::Other(..) => [StatusCode::UNPROCESSABLE_ENTITY, StatusCode::GONE].contains(&self.status),
        }
    }
}

pub(crate) fn replays(world: &World) -> usize {
    lock(&world.answers).iter().filter(|answer| answer.is_replayed).count()
}

pub(crate) fn findings(world: &World) -> Vec<Finding> {
    let writes: Vec<_> = world.tables.stream(TABLE).into_iter().filter_map(|record| record.new_image).collect();
    let answers = lock(&world.answers);
    let finding = |answer: &Answer| {
        let writes = writes.iter().filter(|write| string(write, "id") == answer.key);
        let is_first = |other: &&Answer| other.key == answer.key && other.client == Client::Owner && !other.is_replayed;
        let firsts = answers.iter().filter(is_first).count();
        let problem = match Vec::from_iter(writes.map(|write| string(write, "receipt")))[..] {
            [receipt] if answer.is_right(receipt) && firsts <= 1 => return None,
            [] | [_] => Problem::WrongResponse,
            _ => Problem::AppliedTwice,
        };
        Some(Finding { problem, event: answer.key.clone(), subscriber: Subscriber::Billing })
    };
    answers.iter().filter_map(finding).collect()
}
