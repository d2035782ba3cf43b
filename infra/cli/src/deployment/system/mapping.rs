//! An event source mapping.

use std::time::Duration;

use aws_sdk_lambda::types::{EventSourceMappingConfiguration, FilterCriteria};

/// An event source mapping: what starts a function.
#[derive(Debug, Clone, Default)]
pub(crate) struct Mapping {
    pub(crate) id: String,
    /// The ARN of the queue or stream.
    pub(crate) source: String,
    pub(crate) state: String,
    /// The last result, if Lambda calls it a problem, such as a stream that it may not read.
    pub(crate) problem: Option<String>,
    pub(crate) reports_failures: bool,
    pub(crate) batching_window: Duration,
    /// The ARN of the queue, topic or bucket for stream records that were given up.
    pub(crate) failure_destination: Option<String>,
    pub(crate) starts_at_latest: bool,
    /// Whether a failing stream record is given up before the stream deletes it.
    pub(crate) gives_up: bool,
    pub(crate) has_filter: bool,
    /// The JSON of each pattern of the filter. Empty if there is no filter, or if it could not be decrypted.
    pub(crate) filter_patterns: Vec<String>,
    pub(crate) batch_size: Option<i32>,
    pub(crate) limits_concurrency: bool,
    /// How many invocations process one shard of a stream at the same time.
    pub(crate) parallelization: Option<i32>,
}

impl Mapping {
    pub(crate) fn reads_table(&self, table: &str) -> bool {
        self.source.contains(&format!(":table/{table}/stream/"))
    }

    pub(crate) fn is_disabled(&self) -> bool {
        matches!(self.state.as_str(), "Disabled" | "Disabling")
    }

    pub(in crate::deployment) fn new(mapping: &EventSourceMappingConfiguration) -> Self {
        let failures = mapping.destination_config().and_then(|config| config.on_failure());
        // Provisioned pollers have their own limit, and Lambda refuses both.
        let has_pollers = mapping
            .provisioned_poller_config()
            .is_some_and(|pollers| pollers.minimum_pollers().or(pollers.maximum_pollers()).is_some());
        let is_limited = |limit: Option<i32>| limit.is_some_and(|limit| limit >= 0);
        Self {
            id: mapping.uuid().unwrap_or_default().to_owned(),
            source: mapping.event_source_arn().unwrap_or_default().to_owned(),
            state: mapping.state().unwrap_or_default().to_owned(),
            problem: mapping.last_processing_result().filter(|result| result.starts_with("PROBLEM")).map(str::to_owned),
            reports_failures: mapping
                .function_response_types()
                .iter()
                .any(|one| one.as_str() == "ReportBatchItemFailures"),
            batching_window: Duration::from_secs(
                mapping
                    .maximum_batching_window_in_seconds()
                    .and_then(|time| u64::try_from(time).ok())
                    .unwrap_or_default(),
            ),
            failure_destination: failures.and_then(|failures| failures.destination()).map(str::to_owned),
            batch_size: mapping.batch_size(),
            limits_concurrency: mapping.scaling_config().is_some_and(|scaling| scaling.maximum_concurrency().is_some())
                || has_pollers,
            parallelization: mapping.parallelization_factor(),
            starts_at_latest: mapping.starting_position().is_some_and(|position| position.as_str() == "LATEST"),
            gives_up: is_limited(mapping.maximum_retry_attempts())
                || is_limited(mapping.maximum_record_age_in_seconds()),
            // An error says that there is a filter, which Lambda could not decrypt.
            has_filter: mapping.filter_criteria_error().is_some()
                || mapping.filter_criteria().is_some_and(|criteria| !criteria.filters().is_empty()),
            filter_patterns: filter_patterns(mapping.filter_criteria()),
        }
    }
}

/// Returns the pattern of each filter. A filter without one matches every record.
pub(in crate::deployment) fn filter_patterns(criteria: Option<&FilterCriteria>) -> Vec<String> {
    let filters = criteria.map(FilterCriteria::filters).unwrap_or_default();
    filters.iter().map(|filter| filter.pattern().unwrap_or("{}").to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use aws_sdk_lambda::types::ProvisionedPollerConfig;

    use super::*;

    #[test]
    fn provisioned_pollers_limit_the_concurrency() {
        for pollers in [Some(10), None] {
            let config = ProvisionedPollerConfig::builder().set_maximum_pollers(pollers).build();
            let mapping = EventSourceMappingConfiguration::builder().provisioned_poller_config(config).build();
            assert_eq!(Mapping::new(&mapping).limits_concurrency, pollers.is_some());
        }
    }
}
