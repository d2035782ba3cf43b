use std::{fmt, io};

use serde::Serialize;
use tracing::field::{Field, Visit};
use tracing::span::Record;
use tracing::{Event, Subscriber};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::writer::MakeWriterExt;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, FormattedFields, MakeWriter};
use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;

use super::{METRICS, MISTAKES, SPANS};

/// Libraries that log requests and responses with their bodies below `info`.
const LIBRARIES_THAT_LOG_BODIES: [&str; 7] = ["aws_", "lambda_", "hyper", "h2", "reqwest", "rustls", "tower"];

/// Starts logging to standard error and removes the message from panics, which can quote an event. Call it first in
/// `main`. Metrics go to standard output, also without this call.
///
/// `RUST_LOG` sets the level, such as `info` (the default) or `warn,my_crate=debug`. Libraries that log bodies below
/// `info` stay at `info`.
pub fn init() {
    let levels = std::env::var("RUST_LOG").unwrap_or_default();
    let writer = io::stdout.with_filter(|line| line.target() == METRICS).or_else(io::stderr);
    // A second call keeps the first subscriber.
    let _ = subscriber(&levels, writer).try_init();
    std::panic::set_hook(Box::new(log_panic));
    if !levels.trim().is_empty() && levels.parse::<Targets>().is_err() {
        tracing::error!("RUST_LOG is not valid, so the level is info; valid is, for example, \"warn,my_crate=debug\"");
    }
}

/// Returns the subscriber that [`init`] installs, which writes one JSON object per line, for logs and for metrics.
pub fn subscriber<W>(levels: &str, writer: W) -> impl Subscriber + Send + Sync
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    tracing_subscriber::registry().with(json_lines(writer)).with(filter(levels))
}

fn json_lines<S, W>(writer: W) -> impl Layer<S>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    W: for<'a> MakeWriter<'a> + 'static,
{
    tracing_subscriber::fmt::layer()
        .json()
        .flatten_event(true)
        .with_current_span(false)
        .fmt_fields(JsonObject)
        .map_event_format(Lines)
        .with_writer(writer)
}

/// Returns whether the current subscriber is [`subscriber`], without a further filter that drops metrics.
pub(super) fn subscriber_writes_metrics() -> bool {
    tracing::dispatcher::get_default(tracing::Dispatch::is::<JsonObject>)
        && tracing::event_enabled!(target: METRICS, tracing::Level::INFO)
}

/// Logs where a panic happened, without its message.
pub fn log_panic(panic: &std::panic::PanicHookInfo<'_>) {
    let location = panic.location().map(ToString::to_string);
    tracing::error!(location, "panic");
    if std::env::var_os("AWS_LAMBDA_RUNTIME_API").is_none() {
        tracing::error!(
            "this program was started outside of Lambda, where a Lambda function panics; use `cargo lambda watch` to run \
             it on this machine"
        );
    }
}

fn filter(levels: &str) -> Targets {
    let info = || Targets::new().with_default(LevelFilter::INFO);
    let wanted: Targets = if levels.trim().is_empty() { info() } else { levels.parse().unwrap_or_else(|_| info()) };
    let general = wanted.default_level().unwrap_or(LevelFilter::ERROR);
    let at_most_info = |level: LevelFilter| level.min(LevelFilter::INFO);
    let mut targets = Targets::new()
        .with_default(general)
        .with_targets(LIBRARIES_THAT_LOG_BODIES.map(|library| (library, at_most_info(general))));
    for (target, level) in wanted.iter() {
        let logs_bodies = LIBRARIES_THAT_LOG_BODIES.iter().any(|library| target.starts_with(library));
        targets = targets.with_target(target, if logs_bodies { at_most_info(level) } else { level });
    }
    // Every log line needs the event id of its span, alarms need the metrics, and a mistake must not be missed.
    targets.with_targets([SPANS, METRICS, MISTAKES].map(|target| (target, LevelFilter::INFO)))
}

/// Writes the fields of a span as a JSON object. The formatter of `tracing_subscriber` builds a map first, which takes 2 % of a
/// consumer's CPU time.
struct JsonObject;

impl<'w> FormatFields<'w> for JsonObject {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> fmt::Result {
        writer.write_str(&JsonFields::object(fields))
    }

    fn add_fields(&self, current: &'w mut FormattedFields<Self>, fields: &Record<'_>) -> fmt::Result {
        // An `Option` without a value adds nothing.
        if let Some(added) = JsonFields::object(fields).strip_prefix('{').filter(|added| *added != "}") {
            let separator = if current.fields == "{}" { "" } else { "," };
            current.fields.pop();
            current.fields.extend([separator, added]);
        }
        Ok(())
    }
}

struct JsonFields(Vec<u8>);

impl JsonFields {
    /// Enough for the span of a record.
    const CAPACITY: usize = 512;

    fn object(fields: impl RecordFields) -> String {
        let mut json = Self(Vec::with_capacity(Self::CAPACITY));
        json.0.push(b'{');
        fields.record(&mut json);
        json.0.push(b'}');
        String::from_utf8(json.0).unwrap_or_default()
    }

    fn add(&mut self, field: &Field, value: &impl Serialize) {
        if self.0.len() > 1 {
            self.0.push(b',');
        }
        let name = field.name();
        // Writing text and numbers to memory cannot fail.
        let _ = serde_json::to_writer(&mut self.0, name.strip_prefix("r#").unwrap_or(name));
        self.0.push(b':');
        let _ = serde_json::to_writer(&mut self.0, value);
    }
}

impl Visit for JsonFields {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field, &value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, &value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, &value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field, &value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, &value);
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field, &format!("{value:?}"));
    }
}

/// Writes the field `line` of metric events as it is, and other events in the format `F`.
struct Lines<F>(F);

impl<S, N, F> FormatEvent<S, N> for Lines<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        if event.metadata().target() != METRICS {
            return self.0.format_event(context, writer, event);
        }
        let mut line = MetricsLine(writer);
        event.record(&mut line);
        writeln!(line.0)
    }
}

struct MetricsLine<'w>(Writer<'w>);

impl Visit for MetricsLine<'_> {
    fn record_str(&mut self, _field: &Field, line: &str) {
        // Writing to memory cannot fail.
        let _ = self.0.write_str(line);
    }

    fn record_debug(&mut self, _field: &Field, _value: &dyn fmt::Debug) {}
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn spans_are_enabled_at_any_level() {
        for levels in ["off", "error", "info", "oncebox=off", "nonsense=="] {
            assert!(filter(levels).would_enable(SPANS, &Level::INFO), "{levels}");
        }
    }

    #[test]
    fn libraries_that_log_bodies_stay_at_info() {
        for levels in ["trace", "debug,aws_smithy_runtime::client=trace", "lambda_runtime=trace"] {
            for target in ["aws_smithy_runtime::client::orchestrator", "lambda_runtime::layers", "hyper::proto"] {
                assert!(!filter(levels).would_enable(target, &Level::DEBUG), "{levels}: {target}");
            }
        }
        assert!(filter("trace").would_enable("aws_config", &Level::INFO));
        assert!(!filter("warn").would_enable("aws_config", &Level::INFO));
    }

    #[test]
    fn the_default_level_is_info() {
        for levels in ["", " ", "nonsense=="] {
            let filter = filter(levels);
            assert!(filter.would_enable("billing", &Level::INFO), "{levels:?}");
            assert!(!filter.would_enable("billing", &Level::DEBUG), "{levels:?}");
        }
        assert!(filter("billing=debug,warn").would_enable("billing", &Level::DEBUG));
    }
}
