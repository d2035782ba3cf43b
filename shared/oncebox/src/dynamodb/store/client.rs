use std::cell::Cell;
use std::error::Error;
use std::iter;
use std::sync::Arc;

use aws_sdk_dynamodb::Client;
use aws_sdk_dynamodb::config::interceptors::BeforeTransmitInterceptorContextRef;
use aws_sdk_dynamodb::config::retry::RetryConfig;
use aws_sdk_dynamodb::config::{ConfigBag, Intercept, RuntimeComponents};
use aws_sdk_dynamodb::error::{BuildError, ProvideErrorMetadata, SdkError};
use aws_sdk_dynamodb::operation::put_item::PutItemError;
use aws_sdk_dynamodb::operation::query::QueryInput;
use aws_sdk_dynamodb::operation::query::builders::QueryFluentBuilder;
use aws_sdk_dynamodb::operation::scan::builders::ScanFluentBuilder;
use aws_sdk_dynamodb::operation::transact_get_items::TransactGetItemsError;
use aws_sdk_dynamodb::operation::transact_write_items::TransactWriteItemsError;
use aws_sdk_dynamodb::operation::update_item::UpdateItemError;
use aws_sdk_dynamodb::types::error::ConditionalCheckFailedException;
use aws_sdk_dynamodb::types::{
    DeleteRequest, Get, Put, ReturnValuesOnConditionCheckFailure, TransactGetItem, TransactWriteItem, Update,
    WriteRequest,
};
use aws_smithy_runtime_api::client::interceptors::SharedInterceptor;
use futures::future::{BoxFuture, TryFutureExt};
use hyper_util::client::legacy::Error as HttpError;

use super::attributes::{number, string};
use super::interface::{DUE_AT, DUE_INDEX, DUE_SHARD, PAGE_SIZE, PageRead};
use super::shared_reads::SharedReads;
use super::write_headers::WriteHeaders;
use super::{CancelCode, CancelReason, Item, Page, Query, SentWrite, Store, StoreError, WriteError};
use crate::support::sdk::timeouts::{stream_protection, timeouts};

/// Sends the requests of a [`Database`](crate::dynamodb::Database) with the AWS SDK.
#[derive(Debug, Clone)]
pub struct DynamoStore {
    client: Client,
    /// For writes, without the SDK's retries, which report only the last error. If the response of the first attempt
    /// was lost and the second one was throttled, we would not know that the first one may have written.
    without_retries: Client,
    shared_reads: Arc<SharedReads>,
}

impl DynamoStore {
    /// Uses `client`. Share one HTTP client between all SDK clients of a function.
    ///
    /// An attempt is aborted after 5 s, unless the client has an `operation_attempt_timeout`.
    #[must_use]
    pub fn new(client: Client) -> Self {
        let chosen = client.config();
        let config = chosen
            .to_builder()
            .timeout_config(timeouts(chosen.timeout_config()))
            .stalled_stream_protection(stream_protection(chosen.stalled_stream_protection().cloned()));
        let client = Client::from_conf(config.clone().build());

        let mut config = config.retry_config(RetryConfig::disabled());
        // For another interceptor, the SDK looks up in each phase of each request whether it is disabled.
        config.push_interceptor(SharedInterceptor::permanent(NoteSending));
        config.push_interceptor(SharedInterceptor::permanent(WriteHeaders::default()));
        Self { client, without_retries: Client::from_conf(config.build()), shared_reads: Arc::default() }
    }
}

impl Store for DynamoStore {
    fn transact<'a>(&'a self, actions: Vec<TransactWriteItem>, token: &'a str) -> SentWrite<'a> {
        let request = self.without_retries.transact_write_items();
        let request = request.set_transact_items(Some(actions)).client_request_token(token);
        send_write(request.send().map_err(|error| explain(error, WriteError::from)))
    }

    fn put(&self, put: Put) -> SentWrite<'_> {
        let request = self
            .without_retries
            .put_item()
            .table_name(put.table_name)
            .set_item(Some(put.item))
            .set_condition_expression(put.condition_expression)
            .set_expression_attribute_names(put.expression_attribute_names)
            .set_expression_attribute_values(put.expression_attribute_values)
            .return_values_on_condition_check_failure(ReturnValuesOnConditionCheckFailure::AllOld);
        send_write(request.send().map_err(|error| match error.as_service_error() {
            Some(PutItemError::ConditionalCheckFailedException(failed)) => condition_failed(failed),
            _ => explain(error, write_error),
        }))
    }

    fn update(&self, update: Update) -> SentWrite<'_> {
        let request = self
            .without_retries
            .update_item()
            .table_name(update.table_name)
            .set_key(Some(update.key))
            .update_expression(update.update_expression)
            .set_condition_expression(update.condition_expression)
            .set_expression_attribute_names(update.expression_attribute_names)
            .set_expression_attribute_values(update.expression_attribute_values)
            .return_values_on_condition_check_failure(ReturnValuesOnConditionCheckFailure::AllOld);
        send_write(request.send().map_err(|error| match error.as_service_error() {
            Some(UpdateItemError::ConditionalCheckFailedException(failed)) => condition_failed(failed),
            Some(invalid) if does_not_fit_item(invalid.message()) => {
                WriteError::Cancelled(vec![CancelReason::invalid(invalid.message())])
            }
            _ => explain(error, write_error),
        }))
    }

    fn get<'a>(&'a self, table: &'a str, key: Item) -> BoxFuture<'a, Result<Option<Item>, StoreError>> {
        Box::pin(async move {
            if let Some(item) = self.shared_reads.get(&self.without_retries, table, &key).await {
                return Ok(item);
            }
            let request = self.client.get_item().table_name(table).set_key(Some(key)).consistent_read(true);
            // In a box, so that a shared read does not pay for the SDK's large future.
            let response = Box::pin(request.send()).await.map_err(|error| store_error("GetItem", table, error))?;
            Ok(response.item)
        })
    }

    fn transact_get<'a>(&'a self, table: &'a str, keys: Vec<Item>) -> BoxFuture<'a, Result<bool, StoreError>> {
        const OPERATION: &str = "TransactGetItems";
        Box::pin(async move {
            let get = |key: Item| {
                // The caller needs no item, so the response has only a key.
                let name = key.keys().min().cloned().unwrap_or_default();
                let get = Get::builder().table_name(table).set_key(Some(key)).projection_expression("#key");
                Ok(TransactGetItem::builder().get(get.expression_attribute_names("#key", name).build()?).build())
            };
            let gets: Result<Vec<_>, BuildError> = keys.into_iter().map(get).collect();
            let gets = gets.map_err(|error| StoreError::new(OPERATION, table, "request", error))?;
            let Err(error) = self.client.transact_get_items().set_transact_items(Some(gets)).send().await else {
                return Ok(true);
            };
            let Some(TransactGetItemsError::TransactionCanceledException(cancelled)) = error.as_service_error() else {
                return Err(store_error(OPERATION, table, error));
            };
            // Only a conflict means that an item is being written. Asking again at once would add to any other failure.
            let mut codes = cancelled.cancellation_reasons().iter().filter_map(|reason| reason.code());
            let code = match codes.find(|code| !matches!(*code, "None" | "TransactionConflict")) {
                None => return Ok(false),
                Some("ValidationError") => "ValidationException".to_owned(),
                Some(code) => code.to_owned(),
            };
            Err(StoreError::new(OPERATION, table, &code, error))
        })
    }

    fn scan<'a>(&'a self, table: &'a str, index: Option<&'a str>, start: Option<Item>) -> PageRead<'a> {
        let request = self
            .client
            .scan()
            .table_name(table)
            .set_index_name(index.map(str::to_owned))
            .consistent_read(index.is_none())
            .set_exclusive_start_key(start)
            .limit(page_size());
        Box::pin(send_scan(request))
    }

    fn query<'a>(&'a self, query: Query<'a>, start: Option<Item>) -> PageRead<'a> {
        let request = self
            .client
            .query()
            .table_name(query.table)
            .set_index_name(query.index.map(str::to_owned))
            .consistent_read(query.index.is_none())
            .key_condition_expression("#key = :value")
            .expression_attribute_names("#key", query.key)
            .expression_attribute_values(":value", string(query.value))
            .set_exclusive_start_key(start)
            .limit(page_size());
        Box::pin(send_query(request))
    }

    fn query_due<'a>(&'a self, table: &'a str, shard: u8, until: i64, start: Option<Item>) -> PageRead<'a> {
        let request = self
            .client
            .query()
            .table_name(table)
            .index_name(DUE_INDEX)
            .key_condition_expression(format!("{DUE_SHARD} = :shard AND {DUE_AT} <= :until"))
            .expression_attribute_values(":shard", number(shard))
            .expression_attribute_values(":until", number(until))
            .set_exclusive_start_key(start)
            .limit(page_size());
        Box::pin(send_query(request))
    }

    fn list(&self, request: QueryInput) -> PageRead<'_> {
        let table = request.table_name.unwrap_or_default();
        if request.key_condition_expression.is_none() {
            let scan = self
                .client
                .scan()
                .table_name(table)
                .set_index_name(request.index_name)
                .set_consistent_read(request.consistent_read)
                .set_projection_expression(request.projection_expression)
                .set_expression_attribute_names(request.expression_attribute_names)
                .set_exclusive_start_key(request.exclusive_start_key)
                .set_limit(request.limit);
            return Box::pin(send_scan(scan));
        }
        let query = self
            .client
            .query()
            .table_name(table)
            .set_index_name(request.index_name)
            .set_consistent_read(request.consistent_read)
            .set_key_condition_expression(request.key_condition_expression)
            .set_projection_expression(request.projection_expression)
            .set_expression_attribute_names(request.expression_attribute_names)
            .set_expression_attribute_values(request.expression_attribute_values)
            .set_scan_index_forward(request.scan_index_forward)
            .set_exclusive_start_key(request.exclusive_start_key)
            .set_limit(request.limit);
        Box::pin(send_query(query))
    }

    fn delete_batch<'a>(&'a self, table: &'a str, keys: Vec<Item>) -> BoxFuture<'a, Result<Vec<Item>, StoreError>> {
        Box::pin(async move {
            let delete = |key| {
                let delete = DeleteRequest::builder().set_key(Some(key)).build()?;
                Ok(WriteRequest::builder().delete_request(delete).build())
            };
            let deletes: Result<Vec<_>, BuildError> = keys.into_iter().map(delete).collect();
            let deletes = deletes.map_err(|error| StoreError::new("BatchWriteItem", table, "request", error))?;
            let response = self.client.batch_write_item().request_items(table, deletes).send().await;
            let response = response.map_err(|error| store_error("BatchWriteItem", table, error))?;
            let unprocessed = response.unprocessed_items.and_then(|mut tables| tables.remove(table));
            Ok(unprocessed.into_iter().flatten().filter_map(|request| Some(request.delete_request?.key)).collect())
        })
    }
}

/// Sends a write with its own [`IS_SENT`]. An `async` block would copy the SDK's large future once more.
fn send_write<'a, T: 'a>(write: impl Future<Output = Result<T, WriteError>> + Send + 'a) -> SentWrite<'a> {
    Box::pin(IS_SENT.scope(Cell::new(false), write.map_ok(drop)))
}

async fn send_query(request: QueryFluentBuilder) -> Result<Page, StoreError> {
    let table = request.get_table_name().clone().unwrap_or_default();
    let response = request.send().await.map_err(|error| store_error("Query", &table, error))?;
    Ok(Page { items: response.items.unwrap_or_default(), next: response.last_evaluated_key })
}

async fn send_scan(request: ScanFluentBuilder) -> Result<Page, StoreError> {
    let table = request.get_table_name().clone().unwrap_or_default();
    let response = request.send().await.map_err(|error| store_error("Scan", &table, error))?;
    Ok(Page { items: response.items.unwrap_or_default(), next: response.last_evaluated_key })
}

fn page_size() -> i32 {
    i32::try_from(PAGE_SIZE).unwrap_or(i32::MAX)
}

/// Returns the service's error code, or the phase in which the SDK failed.
fn code_of<E: ProvideErrorMetadata, R>(error: &SdkError<E, R>) -> String {
    match error {
        SdkError::TimeoutError(_) => "timeout".to_owned(),
        SdkError::DispatchFailure(_) => "connection".to_owned(),
        SdkError::ConstructionFailure(_) => "request".to_owned(),
        SdkError::ServiceError(service) => service.err().code().unwrap_or("response").to_owned(),
        _ => "response".to_owned(),
    }
}

tokio::task_local! {
    /// Whether the current write was sent.
    static IS_SENT: Cell<bool>;
}

/// Sets [`IS_SENT`]. Without a Region or credentials, the SDK does not get that far, but its error looks like that of a
/// lost connection.
#[derive(Debug)]
struct NoteSending;

impl Intercept for NoteSending {
    fn name(&self) -> &'static str {
        "NoteSending"
    }

    fn read_before_transmit(
        &self,
        _context: &BeforeTransmitInterceptorContextRef<'_>,
        _components: &RuntimeComponents,
        _config: &mut ConfigBag,
    ) -> Result<(), crate::Error> {
        // A shared read has none.
        _ = IS_SENT.try_with(|is_sent| is_sent.set(true));
        Ok(())
    }
}

/// Converts the error of the current write with `convert`, unless the write was not sent.
fn explain<E>(error: SdkError<E>, convert: impl FnOnce(SdkError<E>) -> WriteError) -> WriteError
where
    E: Error + Send + Sync + 'static,
{
    if IS_SENT.with(Cell::get) {
        convert(error)
    } else {
        WriteError::Unavailable { code: "configuration".to_owned(), source: error.into() }
    }
}

/// Returns whether no connection was opened, so that nothing was sent.
fn was_not_connected(error: &(dyn Error + 'static)) -> bool {
    iter::successors(Some(error), |&error| error.source())
        .any(|source| source.downcast_ref::<HttpError>().is_some_and(HttpError::is_connect))
}

/// Returns whether an update is valid but does not fit the present item, for which `UpdateItem` has no code of its own.
fn does_not_fit_item(message: Option<&str>) -> bool {
    const MESSAGES: [&str; 3] = [
        "An operand in the update expression has an incorrect data type",
        "The provided expression refers to an attribute that does not exist in the item",
        "The document path provided in the update expression is invalid for update",
    ];
    message.is_some_and(|message| MESSAGES.iter().any(|known| message.contains(known)))
}

fn store_error<E>(operation: &'static str, table: &str, error: SdkError<E>) -> StoreError
where
    E: ProvideErrorMetadata + Error + Send + Sync + 'static,
{
    StoreError::new(operation, table, &code_of(&error), error)
}

fn condition_failed(failed: &ConditionalCheckFailedException) -> WriteError {
    let item = failed.item().filter(|item| !item.is_empty()).cloned();
    WriteError::Cancelled(vec![CancelReason { code: CancelCode::ConditionalCheckFailed, item }])
}

fn write_error<E>(error: SdkError<E>) -> WriteError
where
    E: ProvideErrorMetadata + Error + Send + Sync + 'static,
{
    let code = code_of(&error);
    match code.as_str() {
        // The request is valid, but the table's key is disabled or about to be deleted.
        "ValidationException" if error.message().is_some_and(|message| message.starts_with("KMS ")) => {
            WriteError::Unavailable { code: "encryption".to_owned(), source: error.into() }
        }
        // A token that was used for another request: this request was not and will not be carried out.
        "ValidationException" | "IdempotentParameterMismatchException" | "ItemCollectionSizeLimitExceededException" => {
            WriteError::Rejected { code, source: error.into() }
        }
        // Missing permissions and tables are errors of the deployment, which must not send an event to quarantine.
        "ProvisionedThroughputExceededException"
        | "ThrottlingException"
        | "RequestLimitExceeded"
        | "LimitExceededException"
        | "TransactionConflictException"
        | "ReplicatedWriteConflictException"
        | "AccessDeniedException"
        | "UnrecognizedClientException"
        | "ExpiredTokenException"
        | "InvalidSignatureException"
        | "MissingAuthenticationTokenException"
        | "ResourceNotFoundException"
        | "request" => WriteError::Unavailable { code, source: error.into() },
        "connection" if was_not_connected(&error) => WriteError::Unavailable { code, source: error.into() },
        _ => WriteError::OutcomeUnknown { code, source: error.into() },
    }
}

/// For transactions of your own: [`InboxKey::explain`](crate::inbox::InboxKey::explain) takes this error.
impl From<SdkError<TransactWriteItemsError>> for WriteError {
    fn from(error: SdkError<TransactWriteItemsError>) -> Self {
        let Some(TransactWriteItemsError::TransactionCanceledException(cancelled)) = error.as_service_error() else {
            return write_error(error);
        };
        let reasons = cancelled.cancellation_reasons().iter().map(|reason| match CancelCode::parse(reason.code()) {
            CancelCode::ValidationError => CancelReason::invalid(reason.message()),
            code => CancelReason { code, item: reason.item().filter(|item| !item.is_empty()).cloned() },
        });
        Self::Cancelled(reasons.collect())
    }
}
