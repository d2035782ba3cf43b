use oncebox::prelude::*;
use opentelemetry::trace::TracerProvider;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::prelude::*;

fn main() {
    let provider = tracer_provider();
    let logs = tracing_subscriber::fmt::layer().json();
    let traces = tracing_opentelemetry::layer().with_tracer(provider.tracer("billing"));
    tracing_subscriber::registry().with(logs).with(traces).with(LevelFilter::INFO).init();

    oncebox::run(|env| {
        let consumer = env.consumer("billing", ()).on(charge).build()?;
        let service = consumer.into_service().flush_with(move || provider.force_flush());
        Ok::<_, Error>(env.serve(lambda_runtime::run(service)))
    })
}

fn tracer_provider() -> opentelemetry_sdk::trace::SdkTracerProvider {
    opentelemetry_sdk::trace::SdkTracerProvider::builder().build()
}

async fn charge(_: Message<order_events::OrderPlaced>) -> Result<Effects, HandlerError> {
    Ok(Effects::new())
}
