//! The log lines and metrics of a consumer, which contain names, counts, times and error messages, but never payload.

use std::collections::BTreeMap;

use jiff::Timestamp;

use super::record::Record;
use super::result::RecordResult;
use crate::engine::{Sample, Verdict};
use crate::telemetry::Metrics;

/// Emits the metrics of an invocation.
pub(super) fn batch(
    consumer: &str,
    records: &[Record<'_>],
    results: &[RecordResult],
    conflicts: usize,
    now: Timestamp,
) {
    let mut metrics = Metrics::new("batch done", "consumer", consumer);
    metrics.count("BatchSize", records.len());
    let mut verdicts: BTreeMap<&'static str, usize> = BTreeMap::new();
    let events = || results.iter().flat_map(RecordResult::event_results).map(|(_, result)| result);
    for result in events() {
        *verdicts.entry(result.verdict.metric()).or_default() += 1;
    }
    for (name, count) in verdicts {
        metrics.count(name, count);
    }
    metrics.count("Quarantined", results.iter().filter(|result| result.quarantined).count());
    metrics.count("Conflicts", conflicts);
    metrics.numbers("Receives", records.iter().map(Record::receive_count));
    let samples = || events().filter_map(|result| Some((&result.verdict, result.sample?)));
    metrics.count("CallRepeated", samples().filter(|(_, sample)| sample.call_repeated).count());
    metrics.count("CallAbandoned", samples().filter(|(_, sample)| sample.call_abandoned).count());
    metrics.count("CircuitOpen", samples().filter(|(_, sample)| sample.circuit_open).count());
    let times = |of: fn(Sample) -> u64| samples().map(move |(_, sample)| of(sample)).filter(|time| *time > 0);
    metrics.durations("HandlerTime", times(|sample| sample.handler));
    metrics.durations("CommitTime", times(|sample| sample.commit));
    let applied = samples().filter(|(verdict, _)| matches!(verdict, Verdict::Applied));
    metrics.durations("EventToCommitTime", applied.filter_map(|(_, sample)| sample.age));
    metrics.emit(now);
}
