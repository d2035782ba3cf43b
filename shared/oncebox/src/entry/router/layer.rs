//! The middleware around a router: it prepares each request for a commit, and answers a repeated one that was refused.

use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{OriginalUri, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use futures::{FutureExt, StreamExt, stream};
use jiff::{SignedDuration, Timestamp};
use lambda_http::request::RequestContext;

use super::caller::Peer;
use super::problem::{ApiError, Kind, USES_KEY, is_final};
use super::request::{KEY_HEADER, missing_key, parse_key};
use super::sameness::Content;
use super::target::RequestTarget;
use super::{credentials, stored};
use crate::dynamodb::Database;
use crate::dynamodb::guard::{Run, read_log};
use crate::effect::in_route;
use crate::inbox::{IdempotentRequest, RepeatedRequest};
use crate::outbox::{CommitError, Outbox, unkeyed};
use crate::support::mistakes::report::count_for_alarm;
use crate::support::sync::lock;
use crate::telemetry::MISTAKES;

/// Bytes of a body that is compared with that of a repeated request. Lambda accepts no larger event.
const MAX_BODY: usize = 6 * 1024 * 1024;

/// How long a request can have waited for its function. An older event is a saved one, which somebody sends again.
const MAX_WAIT: SignedDuration = SignedDuration::from_mins(15);

/// How long the inbox keeps a key of `Commit::key`. Providers let a person send a webhook again weeks later.
const OWN_KEY_WINDOW: Duration = Duration::from_hours(90 * 24);

const ONLY_READS: &str = "the route takes Commit, but env.read_only_router cannot commit; take Reads instead, or use \
    env.router and set INBOX_TABLE, OUTBOX_TABLE and ROUTES";

/// The headers that belong to a refusal. Its others come from middleware such as CORS, so a replay keeps them.
const OF_THE_REFUSAL: [&str; 13] = [
    "allow",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-length",
    "content-range",
    "content-type",
    "etag",
    "location",
    "retry-after",
    "set-cookie",
    "transfer-encoding",
    "www-authenticate",
];

impl Outbox {
    /// Lets the routes of `router` take [`Commit`](crate::Commit), [`Caller`](crate::Caller) and
    /// [`Reads`](crate::effect::Reads), in any server. In Lambda, use [`Env::router`](crate::Env::router).
    ///
    /// `name` begins the keys of its inbox rows, so the outbox needs an [inbox](Self::inbox). Add all routes and layers first.
    pub fn router<S: Clone + Send + Sync + 'static>(&self, name: &str, router: Router<S>) -> Router<S> {
        let writer = Arc::new(Writer { name: name.to_owned(), outbox: self.clone() });
        Api { database: self.database.clone(), writer: Some(writer) }.wrap(router)
    }
}

/// What all requests of a router share.
pub(super) struct Api {
    pub(super) database: Database,
    /// `None` in a router that only reads.
    writer: Option<Arc<Writer>>,
}

impl Api {
    pub(super) fn read_only(database: Database) -> Self {
        Self { database, writer: None }
    }

    /// Puts the middleware around `router`.
    pub(super) fn wrap<S: Clone + Send + Sync + 'static>(self, router: Router<S>) -> Router<S> {
        router.layer(from_fn_with_state(Arc::new(self), handle))
    }

    pub(super) fn can_commit(&self) -> bool {
        self.writer.is_some()
    }

    pub(super) fn writer(&self) -> Result<&Arc<Writer>, ApiError> {
        self.writer.as_ref().ok_or_else(|| ONLY_READS.into())
    }
}

/// What a router needs to commit.
pub(super) struct Writer {
    /// Begins the keys of the router's inbox rows.
    name: String,
    pub(super) outbox: Outbox,
}

/// One request, as the layer and the extractors share it.
pub(super) struct Exchange {
    pub(super) api: Arc<Api>,
    pub(super) method: Method,
    /// Whether the response goes to Lambda, which limits its size.
    pub(super) is_for_lambda: bool,
    /// The values of the header `Idempotency-Key`, joined with commas as an HTTP API joins them. A router that only
    /// reads ignores the header.
    key: Option<String>,
    /// What a repeated request must have in common with this one, or `None` without a key or with too large a body.
    content: Option<Arc<Content>>,
    /// The headers of a request with a key, before a login can remove its credentials.
    headers: HeaderMap,
    /// When the request began. If another attempt is refused after that, this one cannot commit.
    pub(super) began: Mutex<Timestamp>,
    /// The key of [`Commit::key`](crate::Commit::key), which replaces the header, and the request's path.
    pub(super) own_key: Mutex<Option<(String, String)>>,
    /// What the route compares instead of the content.
    pub(super) identity: Mutex<Option<String>>,
    pub(super) sender: Mutex<Peer>,
    pub(super) progress: Mutex<RequestProgress>,
    /// The cause of the last failed commit, if the request cannot be stored.
    pub(super) why_not_storable: Mutex<Option<String>>,
    /// What the request has read outside of the closure of a commit.
    pub(super) reads: Run,
    /// The first response, while the request passes the middleware a second time to fetch it from `Commit`.
    pub(super) first: Mutex<Option<Response>>,
}

/// How far a request has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestProgress {
    /// No `Commit` was extracted: the route commits nothing, or the request was refused earlier.
    Routed,
    Extracted,
    /// `Commit::run` has a transaction without a key. If the route cancels it now, its outcome stays unknown.
    SendingWithoutKey,
    /// `Commit::run` has returned an error, and has looked for the first response itself.
    Refused,
    Committed,
}

impl Exchange {
    pub(super) fn of(parts: &Parts) -> Result<Arc<Self>, ApiError> {
        let exchange = parts.extensions.get::<Arc<Self>>().cloned();
        Ok(exchange.ok_or(
            "the router has no outbox; pass it to env.router or outbox.router after its last route, or to \
             env.read_only_router if it only reads",
        )?)
    }

    pub(super) fn has_key(&self) -> bool {
        self.key.is_some() || lock(&self.own_key).is_some()
    }

    /// Returns whether a repeat gets only the first status. With `Commit::key`, no credentials are compared, so among people who share
    /// one identity, the stored body could reach somebody else.
    pub(super) fn replays_only_status(&self) -> bool {
        lock(&self.own_key).is_some() && lock(&self.sender).can_be_shared()
    }

    pub(super) fn request(&self) -> Result<IdempotentRequest, ApiError> {
        if let Some((key, path)) = &*lock(&self.own_key) {
            let content = lock(&self.identity).clone().unwrap_or_else(|| format!("{} {path}", self.method));
            let request =
                IdempotentRequest::of_own_key(&self.api.writer()?.name, lock(&self.sender).scope()?, key, &content);
            return Ok(request.remember_for(OWN_KEY_WINDOW).begun_at(*lock(&self.began)));
        }
        let key = parse_key(self.key.as_deref().ok_or_else(missing_key)?)?;
        let (api, sender) = (&self.api.writer()?.name, lock(&self.sender));
        let mut request = match (&*lock(&self.identity), &self.content) {
            (Some(identity), _) => IdempotentRequest::new(api, sender.scope()?, &key, identity),
            (None, Some(content)) => content.request(api, sender.scope()?, &key),
            (None, None) => {
                let detail = "the body of a request with an Idempotency-Key can have 6 MiB";
                return Err(ApiError::of(413, Kind::InvalidBody, detail));
            }
        };
        if sender.can_be_shared() {
            let query = self.content.as_ref().map_or(&[][..], |content| &content.target.query);
            request =
                request.belonging_to(credentials::of(&self.headers, query, &key.to_string(), sender.has_signed()));
        }
        Ok(request.begun_at(*lock(&self.began)))
    }

    /// Triggers the alarm if a request with the code's key cannot be stored, unless its caller is a person, who can correct it.
    /// This waits for the end of the route, which can still commit less.
    fn report_lost_webhook(&self) {
        const NAME: &str = "not-storable";
        let Some(cause) = lock(&self.why_not_storable).take() else { return };
        if self.replays_only_status() && *lock(&self.progress) == RequestProgress::Refused {
            let message = format!(
                "a request with commit.key is lost: {cause}. Let the route store less, and have the request sent again, as \
                 docs/how-to/webhook.md#limits says"
            );
            tracing::warn!(target: MISTAKES, mistake = NAME, "{message}");
            self.api.database.reporter.add_to_log(NAME, &message);
            count_for_alarm(NAME, 1, self.api.database.now());
        }
    }

    /// Returns whether a response that has not come from `Commit::run` can be the answer to a committed request.
    fn can_be_repeated(&self, status: StatusCode) -> bool {
        let is_open = match *lock(&self.progress) {
            RequestProgress::SendingWithoutKey | RequestProgress::Refused | RequestProgress::Committed => false,
            RequestProgress::Extracted => true,
            RequestProgress::Routed => !self.method.is_safe() && (status.is_client_error() || status.is_server_error()),
        };
        // A replay would bypass the login, or a permission that the caller has lost.
        is_open && self.has_key() && !matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)
    }

    /// Returns the first response, if the route has answered a committed request with `status` instead.
    async fn find_first(&self, status: StatusCode) -> Option<Response> {
        let request = self.can_be_repeated(status).then(|| self.request().ok())??;
        let outbox = &self.api.writer().ok()?.outbox;
        let found = if is_final(status.as_u16()) {
            outbox.refuse_request(&request).await
        } else {
            outbox.find_request(&request).await
        };
        let first = match found {
            Ok(Some(RepeatedRequest::Same(first))) => stored::replay(first, &self.method).map_err(ApiError::from),
            Ok(Some(RepeatedRequest::Lost)) => Err(CommitError::RequestLost.into()),
            Ok(Some(RepeatedRequest::NotStored)) => Err(CommitError::ResponseNotStored.into()),
            Ok(Some(RepeatedRequest::OtherCredentials { has_password_field })) => {
                Err(ApiError::of_other_credentials(has_password_field))
            }
            Ok(Some(RepeatedRequest::Different | RepeatedRequest::InProgress) | None) => return None,
            // The route may have committed without the key, and the answer to this error would invite a second write.
            Err(_) if status == StatusCode::GATEWAY_TIMEOUT => return None,
            Err(error) => Err(error.into()),
        };
        Some(first.into_response())
    }
}

async fn handle(State(api): State<Arc<Api>>, request: Request, next: Next) -> Response {
    let uses_key = api.can_commit() && !request.method().is_safe() && request.headers().contains_key(KEY_HEADER);
    let reads = Run::of_route();
    let response = unkeyed::watch(reads.clone(), respond(Arc::clone(&api), reads, request, next));
    let response = USES_KEY.scope(uses_key.into(), response);
    api.database.reporting(read_log::begin(in_route(response))).await
}

async fn respond(api: Arc<Api>, reads: Run, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    let keys = parts.headers.get_all(KEY_HEADER).iter();
    let key = keys.map(|key| String::from_utf8_lossy(key.as_bytes()).into_owned()).reduce(|all, key| all + "," + &key);
    let key = key.filter(|_| api.can_commit());
    let (whole, body) = if key.is_some() { buffer(body).await } else { (None, body) };
    // A route that only reads can read a whole table, which is too much to remember. With GET, only `Commit` shows that it writes.
    if api.can_commit() && !parts.method.is_safe() {
        reads.begin();
    }
    let exchange = Arc::new(Exchange {
        began: beginning(&parts, api.database.now()).into(),
        api,
        method: parts.method.clone(),
        is_for_lambda: parts.extensions.get::<RequestTarget>().is_some()
            || parts.extensions.get::<RequestContext>().is_some(),
        headers: if key.is_some() { parts.headers.clone() } else { HeaderMap::new() },
        key,
        content: whole.clone().map(|body| Arc::new(content(&parts, body))),
        own_key: Mutex::default(),
        identity: Mutex::default(),
        sender: sender(&parts).into(),
        progress: RequestProgress::Routed.into(),
        why_not_storable: Mutex::default(),
        reads,
        first: Mutex::default(),
    });
    // In another server, a task can belong to any request, or to none.
    let _invocation = exchange.is_for_lambda.then(|| exchange.api.database.invocations.begin(&exchange.reads));
    parts.extensions.insert(Arc::clone(&exchange));
    let copy = whole.map(|body| (next.clone(), Request::from_parts(parts.clone(), Body::from(body))));

    // A route can also panic because of what the first request has written.
    let route = exchange.reads.clone().enter(next.run(Request::from_parts(parts, body)));
    let answer = AssertUnwindSafe(route).catch_unwind().await;
    exchange.reads.end();
    exchange.report_lost_webhook();
    let status = answer.as_ref().map_or(StatusCode::INTERNAL_SERVER_ERROR, Response::status);
    let Some(first) = exchange.find_first(status).await else {
        return answer.unwrap_or_else(|panic| resume_unwind(panic));
    };
    // Middleware has changed the first response after it was stored, so it must change this one too.
    *lock(&exchange.first) = Some(first);
    let reaches_commit = *lock(&exchange.progress) == RequestProgress::Extracted;
    let answer = match copy.filter(|_| reaches_commit) {
        Some((next, request)) => next.run(request).await,
        None => answer.unwrap_or_default(),
    };
    let first = lock(&exchange.first).take();
    match first {
        Some(first) => with_headers_of_middleware(first, answer.headers()),
        None => answer,
    }
}

/// Returns the whole body unless it is too large or breaks off, and a body that the route can read in any case.
async fn buffer(body: Body) -> (Option<Bytes>, Body) {
    let (mut rest, mut start) = (body.into_data_stream(), Vec::new());
    while let Some(chunk) = rest.next().await {
        match chunk {
            Ok(chunk) if start.len() + chunk.len() <= MAX_BODY => start.extend_from_slice(&chunk),
            last => return (None, Body::from_stream(stream::iter([Ok(start.into()), last]).chain(rest))),
        }
    }
    let whole = Bytes::from(start);
    (Some(whole.clone()), whole.into())
}

fn content(parts: &Parts, body: Bytes) -> Content {
    let uri = parts.extensions.get::<OriginalUri>().map_or(&parts.uri, |original| &original.0);
    let content_type = parts.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    Content {
        method: parts.method.to_string(),
        target: parts.extensions.get::<RequestTarget>().cloned().unwrap_or_else(|| RequestTarget::of_uri(uri)),
        content_type: content_type.unwrap_or_default().to_owned(),
        body,
    }
}

/// Returns when the gateway has received the request. Its client can have given up while it waited for a cold start.
fn beginning(parts: &Parts, now: Timestamp) -> Timestamp {
    let received = match parts.extensions.get() {
        Some(RequestContext::ApiGatewayV1(context)) => context.request_time_epoch,
        Some(RequestContext::ApiGatewayV2(context)) => context.time_epoch,
        _ => return now,
    };
    let received = Timestamp::from_millisecond(received).ok().filter(|time| now.duration_since(*time) <= MAX_WAIT);
    received.map_or(now, |time| time.min(now))
}

/// Returns who has sent the request. A program that runs `lambda_http` itself has only the request's context.
fn sender(parts: &Parts) -> Peer {
    parts.extensions.get::<Peer>().cloned().unwrap_or_else(|| {
        let context = parts.extensions.get::<RequestContext>().and_then(|context| serde_json::to_value(context).ok());
        Peer::of(&context.unwrap_or_default())
    })
}

fn with_headers_of_middleware(mut response: Response, refusal: &HeaderMap) -> Response {
    for name in refusal.keys().filter(|name| !OF_THE_REFUSAL.contains(&name.as_str())) {
        if !response.headers().contains_key(name) {
            response.headers_mut().extend(refusal.get_all(name).iter().map(|value| (name.clone(), value.clone())));
        }
    }
    response
}
