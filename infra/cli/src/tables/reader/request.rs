//! One attempt to read one page.

use std::error::Error;

use aws_config::retry::RetryConfig;
use aws_sdk_dynamodb::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_dynamodb::types::{AttributeValue, ReturnConsumedCapacity};
use aws_sdk_dynamodb::{Client, Config};
use oncebox::dynamodb::{Item, Page, StoreError};

use crate::tables::scan_filter::{Expression, Filter};

const THROTTLING_CODES: [&str; 3] =
    ["ProvisionedThroughputExceededException", "ThrottlingException", "RequestLimitExceeded"];

#[derive(Clone, Default)]
pub(super) struct Request {
    pub(super) table: String,
    pub(super) index: Option<String>,
    /// The name and the value of the partition key, if this is a query.
    pub(super) partition: Option<(&'static str, String)>,
    pub(super) filter: Filter,
    pub(super) is_keys_only: bool,
    /// The number of the segment, and how many there are.
    pub(super) segment: Option<(i32, i32)>,
    pub(super) start: Option<Item>,
}

pub(super) struct Response {
    pub(super) page: Page,
    /// The rows before the filter.
    pub(super) scanned: usize,
    /// The consumed read units.
    pub(super) units: f64,
}

pub(super) struct Failed {
    pub(super) cause: Cause,
    pub(super) error: StoreError,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    Throttled,
    /// The network or DynamoDB has failed.
    Unavailable,
    /// A retry would fail too, as after a missing permission.
    Refused,
}

impl Request {
    /// Reads up to `rows` rows and 1 MB.
    pub(super) async fn send(&self, client: &Client, rows: usize) -> Result<Response, Failed> {
        // The SDK's types for a scan and for a query have the same names, but no common trait.
        macro_rules! send {
            ($request:expr) => {{
                let request = $request
                    .table_name(&self.table)
                    .set_index_name(self.index.clone())
                    .consistent_read(self.index.is_none())
                    .set_exclusive_start_key(self.start.clone())
                    .limit(i32::try_from(rows).unwrap_or(i32::MAX))
                    .return_consumed_capacity(ReturnConsumedCapacity::Total);
                // The SDK's retries would hide throttling from the pace.
                let once = Config::builder().retry_config(RetryConfig::disabled());
                let output = request.customize().config_override(once).send().await;
                let output = output.map_err(|error| self.failed(error))?;
                Ok(Response {
                    page: Page { items: output.items.unwrap_or_default(), next: output.last_evaluated_key },
                    scanned: usize::try_from(output.scanned_count).unwrap_or_default(),
                    units: output.consumed_capacity.and_then(|used| used.capacity_units).unwrap_or_default(),
                })
            }};
        }

        if let Some((key, value)) = &self.partition {
            let query = client
                .query()
                .key_condition_expression("#key = :value")
                .expression_attribute_names("#key", *key)
                .expression_attribute_values(":value", AttributeValue::S(value.clone()));
            return send!(query);
        }
        let (Expression { text, names, values }, (segment, segments)) =
            (self.filter.expression(), self.segment.unzip());
        let scan = client
            .scan()
            .set_filter_expression(text)
            .set_expression_attribute_names(names)
            .set_expression_attribute_values(values)
            .set_projection_expression(self.is_keys_only.then(|| "pk".to_owned()))
            .set_segment(segment)
            .set_total_segments(segments);
        send!(scan)
    }

    pub(super) fn error(&self, code: &str, source: impl Error + Send + Sync + 'static) -> StoreError {
        let operation = if self.partition.is_some() { "Query" } else { "Scan" };
        StoreError { operation, table: self.table.clone(), code: code.to_owned(), source: source.into() }
    }

    fn failed<E: ProvideErrorMetadata + Error + Send + Sync + 'static>(&self, error: SdkError<E>) -> Failed {
        let code = error.code().unwrap_or("response").to_owned();
        let (cause, code) = match &error {
            SdkError::ServiceError(_) if THROTTLING_CODES.contains(&&*code) => (Cause::Throttled, &*code),
            SdkError::ServiceError(service) if service.raw().status().is_client_error() => (Cause::Refused, &*code),
            SdkError::ConstructionFailure(_) => (Cause::Refused, "request"),
            SdkError::TimeoutError(_) => (Cause::Unavailable, "timeout"),
            SdkError::DispatchFailure(_) => (Cause::Unavailable, "connection"),
            _ => (Cause::Unavailable, &*code),
        };
        Failed { cause, error: self.error(code, error) }
    }
}
