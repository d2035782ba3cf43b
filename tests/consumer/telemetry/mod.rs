//! What a consumer writes to logs, metrics and traces, and that no payload is among it.

mod logs;
mod metric_lines;
mod metrics;
mod no_payload;
mod runtime_log;
mod traces;
