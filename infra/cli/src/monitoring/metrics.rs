//! The last hour of the system's metrics. CloudWatch bills each metric of a request, so all are read once, together.

use std::collections::{BTreeMap, BTreeSet};

use aws_sdk_cloudwatch::primitives::DateTime;
use aws_sdk_cloudwatch::types::{self, Dimension, MetricDataQuery, MetricStat, StatusCode};
use oncebox::outbox::{Destination, Routes};

use crate::aws::Aws;
use crate::aws::address::Address;
use crate::deployment::queue;
use crate::deployment::system::{Function, Setting, System};
use crate::failure::Failure;
use crate::text::text;

/// The minutes that are read, including the one that has begun.
pub(crate) const MINUTES: usize = 60;
/// SQS sends its metrics every minute, and CloudWatch can need some minutes more.
const RECENT_MINUTES: usize = 15;
/// The minutes over which a rate is the average.
pub(crate) const RATE_MINUTES: usize = 5;
/// Metrics that one request can ask for.
const MAX_QUERIES: usize = 500;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Metric {
    Applied,
    Duplicate,
    Retried,
    Quarantined,
    /// Calls that a circuit breaker held back.
    CircuitOpen,
    /// Transactions that were cancelled because another one was using an item.
    Conflicts,
    /// Milliseconds from an event to its effect.
    Lag,
    /// Invocations that could not start, crashed or timed out.
    Crashes,
    Published,
    NotPublished,
    /// Events that a topic or an event bus has accepted.
    Accepted,
    NotAccepted,
    /// Milliseconds that a relay is behind the stream.
    StreamLag,
    /// Seconds that the oldest message of a queue has waited.
    OldestMessage,
    /// Reports of all functions that have the same namespace.
    Mistakes,
}

/// One value for each minute, the oldest first.
pub(crate) type Series = [Option<f64>; MINUTES];

#[derive(Debug, Clone, Default)]
pub(crate) struct Metrics {
    /// Epoch seconds of the first minute.
    pub(crate) start: i64,
    read_at: i64,
    /// By metric, and by the name of the function or queue, or the ARN of the topic.
    series: BTreeMap<(Metric, String), Series>,
}

struct Query<'a> {
    metric: Metric,
    /// The name of the function, queue or namespace, or the ARN of the topic.
    of: &'a str,
    namespace: &'a str,
    dimension: Option<[&'a str; 2]>,
}

impl Metric {
    /// Returns its name and its statistic in CloudWatch.
    fn source(self) -> [&'static str; 2] {
        match self {
            Self::Applied => ["Applied", "Sum"],
            Self::Duplicate => ["Duplicate", "Sum"],
            Self::Retried => ["Transient", "Sum"],
            Self::Quarantined => ["Quarantined", "Sum"],
            Self::CircuitOpen => ["CircuitOpen", "Sum"],
            Self::Conflicts => ["Conflicts", "Sum"],
            Self::Lag => ["EventToCommitTime", "Maximum"],
            Self::Crashes => ["Errors", "Sum"],
            Self::Published => ["Published", "Sum"],
            Self::NotPublished => ["Failed", "Sum"],
            Self::Accepted => ["Accepted", "Sum"],
            Self::NotAccepted => ["NotAccepted", "Sum"],
            Self::StreamLag => ["IteratorAge", "Maximum"],
            Self::OldestMessage => ["ApproximateAgeOfOldestMessage", "Maximum"],
            Self::Mistakes => ["Mistakes", "Sum"],
        }
    }
}

impl Metrics {
    pub(crate) async fn read(aws: &Aws, system: &System) -> Result<Self, Failure> {
        let read_at = aws.database.now().as_second();
        let end = (read_at / 60 + 1) * 60;
        let mut metrics = Self { start: end - 3600, read_at, ..Self::default() };
        let routes: Vec<_> =
            system.values(Setting::OutboxTable).into_iter().map(|one| (one, system.routes(one))).collect();
        for queries in queries(system, &routes).chunks(MAX_QUERIES) {
            let request = aws
                .cloudwatch
                .get_metric_data()
                .start_time(DateTime::from_secs(metrics.start))
                .end_time(DateTime::from_secs(end));
            let numbered = queries.iter().enumerate().map(|(index, query)| query.build(index));
            let response = request.set_metric_data_queries(Some(numbered.collect())).send().await;
            for result in response.map_err(Failure::of("read the metrics"))?.metric_data_results() {
                if let Some(code @ (StatusCode::Forbidden | StatusCode::InternalError)) = result.status_code() {
                    return Err(Failure::Failed(text!("could not read the metrics: {code}")));
                }
                let index = result.id().and_then(|id| id.strip_prefix('m')?.parse::<usize>().ok());
                let Some(query) = index.and_then(|index| queries.get(index)) else { continue };
                let series = metrics.series.entry((query.metric, query.of.to_owned())).or_insert([None; MINUTES]);
                for (at, value) in result.timestamps().iter().zip(result.values()) {
                    let minute = usize::try_from((at.secs() - metrics.start).div_euclid(60)).ok();
                    if let Some(slot) = minute.and_then(|minute| series.get_mut(minute)) {
                        *slot = Some(*value);
                    }
                }
            }
        }
        Ok(metrics)
    }

    /// Returns a metric of a function or a queue.
    pub(crate) fn of(&self, metric: Metric, name: &str) -> Series {
        self.series.get(&(metric, name.to_owned())).copied().unwrap_or([None; MINUTES])
    }

    /// Returns a metric of the whole system, whose parts `merge` combines.
    pub(crate) fn overall(&self, metric: Metric, merge: fn(f64, f64) -> f64) -> Series {
        let parts = || self.series.iter().filter(|((kind, _), _)| *kind == metric);
        std::array::from_fn(|minute| parts().filter_map(|(_, series)| *series.get(minute)?).reduce(merge))
    }

    /// Returns the average of a counter per minute, over the last minutes.
    pub(crate) fn rate(&self, metric: Metric, name: &str) -> f64 {
        // The newest minute is not over.
        let minutes = (RATE_MINUTES - 1) as f64 + (self.read_at % 60) as f64 / 60.0;
        self.recent_sum(metric, name) / minutes
    }

    /// Returns the sum of a counter over the last [`RATE_MINUTES`].
    pub(crate) fn recent_sum(&self, metric: Metric, name: &str) -> f64 {
        self.of(metric, name).iter().rev().take(RATE_MINUTES).flatten().fold(0.0, |sum, value| sum + value)
    }

    /// Returns the newest value, if it is recent.
    pub(crate) fn latest(&self, metric: Metric, name: &str) -> Option<f64> {
        self.of(metric, name).into_iter().rev().take(RECENT_MINUTES).flatten().next()
    }

    /// Returns the epoch second at which the first minute with a value begins.
    pub(crate) fn first_second(&self, metric: Metric, name: &str) -> Option<i64> {
        (self.start..).step_by(60).zip(self.of(metric, name)).find_map(|(second, value)| value.and(Some(second)))
    }

    /// Returns the sum of a counter over the hour.
    pub(crate) fn sum(&self, metric: Metric, name: &str) -> u64 {
        self.of(metric, name).iter().flatten().sum::<f64>() as u64
    }
}

fn queries<'a>(system: &'a System, outboxes: &'a [(&str, Routes)]) -> Vec<Query<'a>> {
    let mut queries = Vec::new();
    for (outbox, routes) in outboxes {
        let Some(namespace) = system.relays(outbox).next().map(Function::namespace) else { continue };
        let topics: BTreeSet<&str> = routes.all().map(Destination::address).filter(|to| to.is_arn()).collect();
        for of in topics {
            queries.extend([Metric::Accepted, Metric::NotAccepted].map(|metric| Query {
                metric,
                of,
                namespace,
                dimension: Some(["destination", of]),
            }));
        }
    }
    for function in system.functions.iter().filter(|function| !function.fires_timers()) {
        let (of, namespace) = (&*function.name, function.namespace());
        let (metrics, dimension): (&[Metric], _) = if function.is_publisher() {
            (&[Metric::Published, Metric::NotPublished, Metric::Quarantined], ["relay", of])
        } else {
            (
                &[
                    Metric::Applied,
                    Metric::Duplicate,
                    Metric::Retried,
                    Metric::Quarantined,
                    Metric::CircuitOpen,
                    Metric::Conflicts,
                    Metric::Lag,
                ],
                ["consumer", function.owner()],
            )
        };
        queries.extend(metrics.iter().map(|&metric| Query { metric, of, namespace, dimension: Some(dimension) }));
        let of_lambda = |metric| Query { metric, of, namespace: "AWS/Lambda", dimension: Some(["FunctionName", of]) };
        if function.mappings.iter().any(|mapping| mapping.source.is_stream()) {
            queries.push(of_lambda(Metric::StreamLag));
        }
        if !function.is_publisher() {
            queries.push(of_lambda(Metric::Crashes));
        }
        for of in function.queues().map(|mapping| queue::name(&mapping.source)) {
            queries.push(Query {
                metric: Metric::OldestMessage,
                of,
                namespace: "AWS/SQS",
                dimension: Some(["QueueName", of]),
            });
        }
    }
    let namespaces: BTreeSet<&str> = system.functions.iter().map(Function::namespace).collect();
    queries.extend(namespaces.into_iter().map(|of| Query {
        metric: Metric::Mistakes,
        of,
        namespace: of,
        dimension: None,
    }));
    queries
}

impl Query<'_> {
    fn build(&self, index: usize) -> MetricDataQuery {
        let [name, statistic] = self.metric.source();
        let dimensions = self.dimension.map(|[name, value]| vec![Dimension::builder().name(name).value(value).build()]);
        let metric =
            types::Metric::builder().namespace(self.namespace).metric_name(name).set_dimensions(dimensions).build();
        let statistic = MetricStat::builder().metric(metric).period(60).stat(statistic).build();
        MetricDataQuery::builder().id(format!("m{index}")).metric_stat(statistic).build()
    }
}
