//! The feature `opentelemetry`: one trace from the producer through every consumer.

use std::time::Duration;

use oncebox::consumer::Consumer;
use oncebox::dynamodb::Database;
use oncebox::effect::Effects;
use oncebox::event::{Cause, Emit, Envelope, Message};
use oncebox::outbox::{Outbox, Transaction};
use oncebox_testing::{MemoryStore, database};
use oncebox_tests::subscribe_thread;
use opentelemetry::trace::{SpanId, SpanKind, TracerProvider};
use opentelemetry_sdk::trace::{BatchConfigBuilder, BatchSpanProcessor, InMemorySpanExporter, SdkTracerProvider};
use tower::ServiceExt;
use tracing::subscriber::DefaultGuard;
use tracing::{Instrument, info_span};
use tracing_subscriber::prelude::*;

use crate::fixture::{Does, Payment, event_json};
use crate::wiring::service::batch;

struct System {
    memory: MemoryStore,
    database: Database,
    provider: SdkTracerProvider,
    exporter: InMemorySpanExporter,
    _subscriber: DefaultGuard,
}

impl System {
    fn new() -> Self {
        let exporter = InMemorySpanExporter::default();
        // As in a frozen process, spans leave only with a flush.
        let never = BatchConfigBuilder::default().with_scheduled_delay(Duration::from_secs(3600)).build();
        let processor = BatchSpanProcessor::builder(exporter.clone()).with_batch_config(never).build();
        let provider = SdkTracerProvider::builder().with_span_processor(processor).build();
        let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
        let _subscriber = subscribe_thread(tracing_subscriber::registry().with(layer));
        let memory = MemoryStore::new();
        Self { database: database(memory.clone()), memory, provider, exporter, _subscriber }
    }

    fn outbox(&self) -> Outbox {
        Outbox::new(self.database.clone(), "outbox", "/test")
    }

    fn last_event(&self) -> String {
        self.memory.stream("outbox").pop().unwrap().new_image.unwrap()["body"].as_s().unwrap().clone()
    }

    async fn produce(&self, cause: Cause) -> String {
        let event = Emit::new(&Payment { account: "a".to_owned(), handler: Does::Pay }).cause(cause);
        self.outbox().commit(Transaction::new().emit(event)).instrument(info_span!("producer")).await.unwrap();
        self.last_event()
    }

    /// Delivers an event to a consumer, and returns the event that it emits.
    async fn consume(&self, name: &str, body: String) -> String {
        let forward = |event: Message<Payment>| async move {
            Ok(info_span!("handler").in_scope(|| Effects::new().emit(Payment::clone(&event))))
        };
        let consumer = Consumer::new(name, self.database.clone()).inbox("inbox").outbox(self.outbox()).on(forward);
        let provider = self.provider.clone();
        let service = consumer.build().unwrap().into_service().flush_with(move || provider.force_flush());
        service.oneshot(batch(&[body])).await.unwrap();
        self.last_event()
    }

    /// Checks that exactly these spans were exported, in one trace. Each has a name and the position of its parent.
    fn assert_exported(&self, expected: &[(&str, Option<usize>)]) {
        let spans = self.exporter.get_finished_spans().unwrap();
        assert_eq!(spans.len(), expected.len());
        for (span, (name, parent)) in spans.iter().zip(expected) {
            let parent = parent.map_or(SpanId::INVALID, |index| spans[index].span_context.span_id());
            assert_eq!((&*span.name, span.parent_span_id), (*name, parent));
            assert_eq!(span.span_context.trace_id(), spans[0].span_context.trace_id());
            assert_eq!(span.span_kind == SpanKind::Consumer, *name == "record");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn producer_and_two_consumers_export_one_trace_in_which_every_parent_exists() {
    let (system, invocation) = (System::new(), info_span!("invocation"));
    let first = system.produce(Cause::default()).await;
    let second = system.consume("billing", first).instrument(invocation.clone()).await;
    system.consume("mail", second).instrument(invocation.clone()).await;
    system.assert_exported(&[
        ("producer", None),
        ("handler", Some(2)),
        ("record", Some(0)),
        ("handler", Some(4)),
        ("record", Some(2)),
    ]);
}

#[tokio::test(start_paused = true)]
async fn an_event_without_a_trace_starts_one_that_links_to_the_invocation_and_matches_the_log() {
    let system = System::new();
    system.consume("billing", event_json("1", "a", Does::Pay)).instrument(info_span!("invocation")).await;
    system.assert_exported(&[("handler", Some(1)), ("record", None)]);
    let record = system.exporter.get_finished_spans().unwrap().remove(1);
    assert_eq!(record.links.len(), 1);
    let logged = record.attributes.iter().find(|field| field.key.as_str() == "trace_id").unwrap();
    assert_eq!(logged.value.as_str(), record.span_context.trace_id().to_string());
}

#[tokio::test(start_paused = true)]
async fn a_traceparent_that_the_producer_sets_is_kept_with_its_sampling_decision() {
    let system = System::new();
    let traceparent = Some("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00".to_owned());
    let first = system.produce(Cause { traceparent, ..Cause::default() }).await;
    let second = Envelope::parse(&system.consume("billing", first).await).unwrap().cause.traceparent.unwrap();
    assert!(second.starts_with("00-4bf92f3577b34da6a3ce929d0e0e4736-") && second.ends_with("-00"), "{second}");
    system.assert_exported(&[("producer", None)]);
}
