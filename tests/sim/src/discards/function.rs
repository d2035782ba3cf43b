//! The consumer of refunds. By its number, a refund is a write, a call with a key, or a call without one.

use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{BoxFuture, Either};
use jiff::Timestamp;
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::Table;
use oncebox::effect::Effects;
use oncebox::event::Message;
use oncebox::http::{HttpCall, OnUnknown, Provider, Request, Response, Transport, TransportError};
use oncebox::time::Deadline;
use oncebox_testing::SqsBatch;
use serde_json::{Value, json};

use super::audit::{Audit, Meeting};
use crate::events::number;
use crate::plan::Target;
use crate::provider::{KEY_LIFETIME, ProviderApi};
use crate::restores::shop::TABLE;
use crate::topology::Subscriber;
use crate::world::{World, lock, random};
use crate::{functions, lambda};

/// The consumer whose name, timeout and faults the function has.
pub(super) const SUBSCRIBER: Subscriber = Subscriber::Payment;
pub(super) const PATH: &str = "/payment";
pub(super) const SOURCE: &str = "/sim";
const EVENT_TYPE: &str = "RefundRequested";

/// One deployment.
#[derive(Debug, Clone)]
pub(super) struct Function {
    pub(super) world: Arc<World>,
    pub(super) audit: Arc<Mutex<Audit>>,
    /// Whether it has a release that does not know final discards, and a handler that makes no calls yet.
    pub(super) is_rolled_back: bool,
    pub(super) span: Option<(Timestamp, Timestamp)>,
}

impl Function {
    pub(super) fn body(&self, refund: &str) -> String {
        let event = json!({
            "specversion": "1.0", "id": refund, "source": SOURCE, "type": EVENT_TYPE, "time": self.world.time_at(0).to_string(),
            "aggregatetype": "Refund", "subject": refund, "data": {},
        });
        event.to_string()
    }

    /// Delivers a refund to a handler that fails permanently.
    pub(super) async fn refuse(&self, refund: &str) {
        self.deliver(refund, self.start_with(true)).await;
    }

    /// Delivers a refund to a handler that accepts it. One process in four stops early, which can leave a call behind.
    pub(super) async fn deliver_copy(&self, refund: &str) {
        if self.is_rolled_back {
            lock(&self.audit).meet_if_discarded(refund, Meeting::RollbackAfter);
        }
        let life = if fastrand::u8(..4) == 0 { random(0..200) } else { functions::timeout(SUBSCRIBER) };
        let _ = tokio::time::timeout(life, self.deliver(refund, self.start())).await;
    }

    async fn deliver(&self, refund: &str, (consumer, deadline): (Consumer, Deadline)) {
        let id = format!("{refund}-{}", self.world.now());
        let batch = SqsBatch::standard(SUBSCRIBER.name()).record(&id, &self.body(refund)).sent_at(self.world.time());
        self.world.note(refund, Some(SUBSCRIBER), || "received".to_owned());
        if let Some(results) = self.invoke(consumer.process(&batch.to_json(), deadline)).await {
            self.world.note(refund, Some(SUBSCRIBER), || results.unwrap()[0].verdict.to_string());
        }
    }

    pub(super) async fn invoke<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        lambda::run(&self.world, Target::Consumer(SUBSCRIBER), functions::timeout(SUBSCRIBER), Box::pin(work)).await
    }

    /// Starts a process for one invocation, and returns it with its deadline.
    pub(super) fn start(&self) -> (Consumer, Deadline) {
        self.start_with(false)
    }

    fn start_with(&self, is_broken: bool) -> (Consumer, Deadline) {
        let (database, makes_calls) = (functions::database(&self.world), !self.is_rolled_back);
        let handler = move |event: Message<Value>| {
            ready(if is_broken {
                Err(HandlerError::permanent("no such account"))
            } else {
                Ok(pay(event.id(), makes_calls))
            })
        };
        let mut builder = Consumer::new(SUBSCRIBER.name(), database.clone())
            .inbox("inbox")
            .quarantine("quarantine")
            .http(Provider::new("pending-calls", "https://provider.test", Arc::new(self.clone())).unwrap())
            .on_type(EVENT_TYPE, handler);
        if let Some((from, until)) = self.span {
            builder = builder.restore_span(from, until);
        }
        (builder.build().unwrap(), Deadline::after(database.now(), functions::timeout(SUBSCRIBER)))
    }
}

fn pay(refund: &str, makes_calls: bool) -> Either<HttpCall, Effects> {
    let (request, id) = (Request::post(PATH).body(refund), refund.to_owned());
    let book = move || Effects::new().apply(Table::new(TABLE, ["id"]).item(&id).add("n", 1).or_create());
    let call = match number(refund) % 3 {
        1 if makes_calls => HttpCall::idempotent(request, Duration::from_millis(KEY_LIFETIME)),
        2 if makes_calls => HttpCall::not_idempotent(request, OnUnknown::Quarantine),
        _ => return Either::Right(book()),
    };
    Either::Left(call.not_executed_status([429, 503]).then(move |_response, _reads| ready(Ok(book()))))
}

/// The audit sees each request when it is sent, because a slow provider can carry it out much later.
impl Transport for Function {
    fn send(&self, request: reqwest::Request, max_body: usize) -> BoxFuture<'_, Result<Response, TransportError>> {
        lock(&self.audit).sent(str::from_utf8(request.body().unwrap().as_bytes().unwrap()).unwrap());
        Box::pin(async move { ProviderApi(Arc::clone(&self.world)).send(request, max_body).await })
    }
}
