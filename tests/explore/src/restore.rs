//! A restore of the user's table to its state at the start, and the command that follows it.

use std::time::Duration;

use aws_sdk_dynamodb::types::AttributeValue;
use jiff::Timestamp;
use oncebox::consumer::Consumer;
use oncebox::operations::restore::{Answer, Consumers, Decision, Lost, Request, Restore, Wait};
use oncebox::time::Deadline;
use serde_json::Value;

use crate::code::{Action, App, CONSUMER, Code, Handler, Mood, Operation, Reading, Repeat};
use crate::discard::rules::Discard;
use crate::scenario::Scenario;
use crate::step::{State, Step};
use crate::world::START;

pub(crate) const RECEIPT: &str = "oncebox_receipt";
/// The attribute with the end of a span, which no wait changes.
pub(crate) const MARK: &str = "oncebox_restore";
/// The restores in one history.
const MAX_RESTORES: u8 = 2;

/// Returns the span of the deployment after this many restores. The clock stands still, so each ends a little later.
pub(crate) fn span(restores: u8) -> (Timestamp, Timestamp) {
    (START - Duration::from_hours(1), START + Duration::from_millis(restores.into()))
}

/// Returns the steps of a restore that can follow a state.
pub(crate) fn steps(state: &State) -> impl Iterator<Item = Step> {
    // A request to the replaced table cannot reach the restored one.
    let can_restore = state.code.restores < MAX_RESTORES && state.outside.late.is_none();
    let is_lost = state.fates.iter().any(|fate| fate.lost.is_some());
    let is_discarded = state.code.restores > 0 && state.fates.iter().any(|fate| fate.discard != Discard::None);
    can_restore.then_some(Step::Restore).into_iter().chain((is_lost || is_discarded).then_some(Step::Redo))
}

/// Returns the step that brings a lost event nearer to its end: the handler must read what it read before.
pub(crate) fn next(state: &State) -> Option<Step> {
    let booked = state.fates[0].lost?;
    let mood = match booked {
        Some(Action { operation: Operation::Void, .. }) => Mood::CallsOtherOperation,
        None if state.code.handler.is_call() => Mood::CallsNothing,
        _ => Mood::Usual,
    };
    let reading = Reading::of(0, mood);
    Some(if state.reading == reading { Step::Redo } else { Step::Read(reading) })
}

/// Returns whether the provider cannot repeat its response, which is the only reason for an operator to decide anything.
pub(crate) fn needs_response(state: &State) -> bool {
    let has_key = matches!(state.code.handler, Handler::Call(_, Repeat::WithKey));
    !has_key || state.outside.calls.iter().any(|call| !call.is_remembered)
}

/// Moves the time of a receipt's call into the past.
pub(crate) fn make_earlier(value: &mut AttributeValue, millis: i64) {
    let mut receipt: Value = serde_json::from_str(value.as_s().unwrap()).unwrap();
    if let Some(time) = receipt.pointer_mut("/call/started_at") {
        *time = (time.as_i64().unwrap() - millis).into();
    }
    *value = AttributeValue::S(receipt.to_string());
}

/// Returns what a later step can learn from a receipt, and the time of its call.
pub(crate) fn facts(receipt: &str) -> (String, Option<i64>) {
    let receipt: Value = serde_json::from_str(receipt).unwrap();
    let facts = [
        "/no_writes",
        "/discarded",
        "/sent",
        "/data",
        "/wrote",
        "/saw",
        "/call/operation",
        "/call/code",
        "/call/key",
        "/call/place",
    ];
    let facts = facts.map(|fact| receipt.pointer(fact).map(Value::to_string).unwrap_or_default());
    (facts.join(" "), receipt.pointer("/call/started_at").and_then(Value::as_i64))
}

struct Function(Consumer<App>, Deadline);

impl Consumers for Function {
    type Error = String;

    async fn ask(&self, _: &str, request: &Request) -> Result<Vec<Answer>, String> {
        self.0.answer_restore(request, self.1).await
    }
}

/// Does what `oncebox replay --restore` does, and returns the error that has ended it.
pub(crate) async fn redo(
    scenario: &Scenario,
    consumer: Consumer<App>,
    states_response: bool,
    deadline: Deadline,
) -> Result<(), String> {
    let (function, mut restore) = (Function(consumer, deadline), Restore::default());
    let bodies = scenario.start.bodies().iter().map(|content| content.body.clone().into()).collect::<Vec<_>>();
    restore.find(&function, (CONSUMER, scenario.is_fifo), bodies).await?;
    let response = Decision { response: Some((200, String::new())), ..Decision::default() };
    let decide =
        |event: &Lost| (states_response && event.answer.wait == Some(Wait::Response)).then(|| response.clone());
    restore.run(&function, decide).await.map(drop)
}

/// One event whose effects emit, with the restore as a step.
pub(crate) fn scenarios() -> Vec<Scenario> {
    use crate::code::Client::{Http, Sdk};
    let code = |handler| Code { emits: true, ..Code::new(handler) };
    let one = |is_fifo, handler| Scenario::new(crate::message::Start::CloudEvent, is_fifo, code(handler));
    let moods = [Mood::CallsOtherOperation, Mood::CallsNothing].map(|mood| Reading::of(0, mood));
    vec![
        one(true, Handler::Call(Http, Repeat::WithKey)).reading(moods),
        one(true, Handler::Call(Sdk, Repeat::WithKey)),
        one(true, Handler::Call(Sdk, Repeat::Never)),
        one(false, Handler::Effects).deploying([code(Handler::Change)]).reading([Reading::of(0, Mood::Refuses)]),
    ]
}
