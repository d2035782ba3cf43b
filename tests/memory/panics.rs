//! A function survives many panics, so each must free its message.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use jiff::Timestamp;
use lambda_runtime::{Context, LambdaEvent};
use oncebox::consumer::{Builder, Consumer, InvocationError};
use oncebox::decode;
use oncebox::dynamodb::Database;
use oncebox::event::Envelope;
use oncebox::http::Provider;
use oncebox::prelude::*;
use oncebox::quarantine::Reason;
use oncebox::time::Clock;
use oncebox_testing::{CountedIds, Given, MemoryStore, ScriptedTransport, SqsBatch, SqsMessage};
use oncebox_tests::Paid;
use tower::ServiceExt;

/// Much more than everything else that a test leaves behind.
const MESSAGE_BYTES: usize = 4 << 20;

/// Skips the panic hook, whose output the test runner would keep.
fn panic_with_long_message<T>() -> T {
    std::panic::resume_unwind(Box::new("x".repeat(MESSAGE_BYTES)))
}

#[track_caller]
fn assert_frees_the_message(test: impl FnOnce()) {
    let memory = allocation_counter::measure(test);
    assert!(memory.bytes_max >= MESSAGE_BYTES as u64, "the message was not counted: {memory:?}");
    assert!(memory.bytes_current < MESSAGE_BYTES as i64 / 2, "the message has stayed: {memory:?}");
}

fn consumer(database: Database) -> Builder {
    Consumer::new("billing", database).inbox("inbox").quarantine("quarantine")
}

async fn panics(_: Message<Paid>) -> Result<Effects, HandlerError> {
    panic_with_long_message()
}

fn paid() -> Paid {
    Paid { account: "a".into() }
}

#[test]
fn the_message_of_a_handler_is_freed() {
    assert_frees_the_message(|| {
        let scenario = Given::new().consumer(|kit| consumer(kit.database()).on(panics).build());
        scenario.when(&paid()).then_transient("the handler panicked");
    });
}

#[test]
fn the_message_of_a_decoder_is_freed() {
    assert_frees_the_message(|| {
        let decoder = decode::with(|_| Ok(panic_with_long_message::<Vec<Envelope>>()));
        let scenario = Given::new().consumer(|kit| consumer(kit.database()).decode(decoder).on(panics).build());
        scenario.when(SqsMessage::body("text")).then_quarantined(Reason::Malformed, "the decoder panicked");
    });
}

#[test]
fn the_message_of_a_refusal_reason_is_freed() {
    async fn call(_: Message<Paid>) -> Result<HttpCall, HandlerError> {
        Ok(HttpCall::not_idempotent(Request::post("/"), OnUnknown::Quarantine))
    }
    assert_frees_the_message(|| {
        let transport = ScriptedTransport::default();
        transport.on_send(Response::new(400, ""));
        let provider = Provider::new("pending-calls", "https://bank.test", Arc::new(transport)).unwrap();
        let provider = provider.refusal_reason(|_| panic_with_long_message());

        let scenario = Given::new().consumer(|kit| consumer(kit.database()).http(provider).on(call).build());
        scenario.when(&paid()).then_quarantined(Reason::Permanent, "refusal_reason panicked");
    });
}

/// Works until the service has computed its deadline.
#[derive(Debug, Default)]
struct BreakingClock(AtomicU32);

impl Clock for BreakingClock {
    fn now(&self) -> Timestamp {
        if self.0.fetch_add(1, Ordering::Relaxed) < 2 { Timestamp::UNIX_EPOCH } else { panic_with_long_message() }
    }
}

#[test]
fn the_message_of_a_whole_invocation_is_freed() {
    assert_frees_the_message(|| {
        let database = Database::new(MemoryStore::new()).with_time(BreakingClock::default(), CountedIds::default());
        let service = consumer(database).on(panics).build().unwrap().into_service();
        let batch = serde_json::from_str(&SqsBatch::standard("billing").record("m-1", "{}").to_json()).unwrap();

        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let response = runtime.block_on(service.oneshot(LambdaEvent::new(batch, Context::default())));
        assert!(matches!(response, Err(InvocationError::Panicked)));
    });
}
