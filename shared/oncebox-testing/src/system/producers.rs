//! Invokes producers as their clients do, who try again after a crash.

use std::rc::Rc;
use std::time::Duration;

use oncebox::http::Response;
use oncebox::{Env, Error, Function};
use serde_json::Value;

use super::failure::fail;
use crate::invocation::{Gate, History};
use crate::kit::{HttpRequest, Kit, received, to_json};

/// The longest timeout of a Lambda function.
const PRODUCER_TIMEOUT: Duration = Duration::from_secs(900);

pub(super) struct Client {
    kit: Rc<Kit>,
    history: Rc<History>,
    /// How the history names the producer.
    name: String,
    /// Without a gate, producers take turns at each request.
    gate: Option<Rc<Gate>>,
}

impl Client {
    pub(super) fn new(kit: &Rc<Kit>, history: &Rc<History>) -> Self {
        Self { kit: Rc::clone(kit), history: Rc::clone(history), name: "producer".to_owned(), gate: None }
    }

    /// Makes it the client of the request with this number in a race, whose producer waits at `gate`.
    pub(super) fn in_race(self, number: usize, gate: &Rc<Gate>) -> Self {
        Self { name: format!("producer[{number}]"), gate: Some(Rc::clone(gate)), ..self }
    }

    /// Sends a request to a new instance of a router.
    pub(super) async fn request<F: Function<M>, M>(
        &self,
        wire: impl Fn(&'static Env) -> F,
        request: HttpRequest,
    ) -> Response {
        let to = if self.gate.is_some() { format!(" to {}", self.name) } else { String::new() };
        self.history.add(format_args!("the test sends {}{to}", request.describe()));
        let response = received(self.invoke(wire, &to_json(&request)).await);
        self.kit.last_cause.explain(&request, &response);
        self.note_cause();
        let body = String::from_utf8_lossy(response.body());
        self.history.add(format_args!("    {}: status {}: {body}", self.name, response.status()));
        response
    }

    /// Starts an instance of a producer, and invokes it.
    pub(super) async fn invoke<F: Function<M>, M>(
        &self,
        wire: impl Fn(&'static Env) -> F,
        event: &str,
    ) -> Result<Value, Error> {
        let producer = async |kit: &Kit| match kit.wire_producer(&wire).await {
            Ok(invoke) => invoke(event).await,
            Err(error) => fail(format_args!("the producer cannot be built: {error}")),
        };
        self.call(producer).await
    }

    /// Calls a producer until it returns without a crash.
    pub(super) async fn call<T>(&self, producer: impl AsyncFn(&Kit) -> T) -> T {
        loop {
            self.history.add("the test calls a producer");
            let database = self.kit.database();
            let work = database.reporting(producer(&self.kit));
            let invocation = self.history.invoke_behind(self.gate.clone(), &self.name, None, work);
            let result = tokio::time::timeout(PRODUCER_TIMEOUT, invocation).await;
            self.note_cause();
            match result {
                Ok(Some(result)) => return result,
                Ok(None) => {}
                Err(_elapsed) => fail("the producer did not return within 15 minutes"),
            }
        }
    }

    fn note_cause(&self) {
        if let Some(cause) = self.kit.last_cause.take() {
            self.history.add(format_args!("    {}: the request has failed: {cause}", self.name));
        }
    }
}
