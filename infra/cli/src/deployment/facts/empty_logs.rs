//! Finds functions that run, but whose log stays empty.
//!
//! A role, a boundary, a policy of the organization or a deleted log group can each cause that. Comparing Lambda's own count
//! of invocations with the log finds them all, and needs no permission to read IAM.

use std::collections::BTreeSet;

use aws_sdk_cloudwatch::primitives::DateTime;
use aws_sdk_cloudwatch::types::{Dimension, Metric, MetricDataQuery, MetricStat};
use aws_sdk_cloudwatchlogs::operation::filter_log_events::FilterLogEventsError;

use crate::aws::Aws;
use crate::deployment::system::{Function, System};
use crate::failure::Failure;

/// Invocations count if they are at most this old.
const OLDEST_SECONDS: i64 = 3600;
/// The lines of younger invocations can still be on their way.
const YOUNGEST_SECONDS: i64 = 600;
/// CloudWatch rounds the start of a request for metrics down.
const ROUNDING_SECONDS: i64 = 300;
/// Metrics that one request can ask for.
const MAX_QUERIES: usize = 500;
/// CloudWatch returns empty pages while it searches a large log. After so many, the log does not count as empty.
const MAX_PAGES: usize = 10;

/// Returns the names of these functions. `scheduled` are those that a schedule starts.
pub(super) async fn without_logs(aws: &Aws, system: &System, scheduled: &BTreeSet<String>) -> BTreeSet<String> {
    // Consumers, relays and sweepers write metrics in each invocation. A producer can have only Lambda's own lines.
    let always_logs =
        |one: &&Function| !one.hides_invocations || !one.mappings.is_empty() || scheduled.contains(&one.name);
    let functions: Vec<&Function> = system.functions.iter().filter(always_logs).collect();
    let now = aws.database.now().as_second();
    let mut names = BTreeSet::new();
    for functions in functions.chunks(MAX_QUERIES) {
        for function in aws.gaps.note_detail(invoked(aws, functions, now).await).unwrap_or_default() {
            let since = now - OLDEST_SECONDS - ROUNDING_SECONDS;
            if aws.gaps.note_detail(is_empty(aws, &function.log_group, since).await) == Some(true) {
                names.insert(function.name.clone());
            }
        }
    }
    names
}

async fn invoked<'a>(aws: &Aws, functions: &[&'a Function], now: i64) -> Result<Vec<&'a Function>, Failure> {
    let query = |(index, function): (usize, &&Function)| {
        let dimension = Dimension::builder().name("FunctionName").value(&function.name).build();
        let metric = Metric::builder().namespace("AWS/Lambda").metric_name("Invocations").dimensions(dimension).build();
        let sum = MetricStat::builder().metric(metric).period(60).stat("Sum").build();
        MetricDataQuery::builder().id(format!("m{index}")).metric_stat(sum).build()
    };
    let request = aws
        .cloudwatch
        .get_metric_data()
        .start_time(DateTime::from_secs(now - OLDEST_SECONDS))
        .end_time(DateTime::from_secs(now - YOUNGEST_SECONDS))
        .set_metric_data_queries(Some(functions.iter().enumerate().map(query).collect()));
    let response = request.send().await.map_err(Failure::of("read the invocations of the functions"))?;
    let used = response.metric_data_results().iter().filter(|result| result.values().iter().any(|sum| *sum > 0.0));
    Ok(used
        .filter_map(|result| functions.get(result.id()?.strip_prefix('m')?.parse::<usize>().ok()?).copied())
        .collect())
}

/// Returns whether a log has no line since a time in epoch seconds.
async fn is_empty(aws: &Aws, group: &str, since: i64) -> Result<bool, Failure> {
    let request = aws.logs.filter_log_events().log_group_name(group).start_time(since * 1000).limit(1);
    let mut pages = request.into_paginator().send();
    for _ in 0..MAX_PAGES {
        match pages.next().await {
            None => return Ok(true),
            Some(Ok(page)) if page.events().is_empty() => {}
            Some(Ok(_)) => return Ok(false),
            Some(Err(error))
                if error.as_service_error().is_some_and(FilterLogEventsError::is_resource_not_found_exception) =>
            {
                return Ok(true);
            }
            Some(Err(error)) => return Err(Failure::of(format!("read the log {group}"))(error)),
        }
    }
    Ok(false)
}
