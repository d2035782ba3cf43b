use std::collections::HashMap;
use std::fmt::Display;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_config::{Region, SdkConfig};
use aws_sdk_eventbridge::types::PutEventsRequestEntry;
use aws_sdk_sns::error::{BuildError, ProvideErrorMetadata};
use aws_sdk_sns::types::{MessageAttributeValue as SnsAttribute, PublishBatchRequestEntry};
use aws_sdk_sqs::types::{MessageAttributeValue as SqsAttribute, SendMessageBatchRequestEntry};
use futures::future::BoxFuture;
use tokio::time::Instant;

use super::{OutboundMessage, PublishError, Publisher};
use crate::event::Envelope;
use crate::event::extensions::MAX_ATTRIBUTES;
use crate::outbox::{Destination, Service, escaped_for_sns};
use crate::support::sdk::codes::Code;
use crate::support::sdk::timeouts::for_own_clients;
use crate::support::sync::lock;
use crate::telemetry::without_values;

/// The error code of SNS and SQS for a request that is too large. Source: errors of `PublishBatch` and
/// `SendMessageBatch`.
const REQUEST_TOO_LARGE: &str = "BatchRequestTooLong";
/// Our code for a message that SNS would accept and then drop on its way to a queue.
const TOO_MANY_ATTRIBUTES: &str = "TooManyMessageAttributes";
/// The codes with which a service refuses a whole request because of what it contains, which can be a single message.
/// Every other code is a problem of the destination, of the permissions or of the service.
const INVALID_REQUEST: [&str; 8] = [
    TOO_MANY_ATTRIBUTES,
    REQUEST_TOO_LARGE,
    "InvalidParameter",
    "InvalidParameterValue",
    "ParameterValueInvalid",
    "InvalidMessageContents",
    "ValidationError",
    "ValidationException",
];

/// How long an event bus counts as existing after it was found.
const BUS_CHECK_PERIOD: Duration = Duration::from_secs(10);

/// [`Publisher`] with the AWS SDK.
#[derive(Debug)]
pub(crate) struct AwsPublisher {
    config: SdkConfig,
    home: Arc<Clients>,
    /// A client calls its own Region whatever the address says, so each other Region needs its own.
    other_regions: Mutex<HashMap<String, Arc<Clients>>>,
}

/// The clients of one Region.
#[derive(Debug)]
struct Clients {
    sns: aws_sdk_sns::Client,
    sqs: aws_sdk_sqs::Client,
    event_bridge: aws_sdk_eventbridge::Client,
    /// When each event bus was last found, or could not be asked for.
    checked_buses: Mutex<HashMap<String, Instant>>,
}

/// The result of each message in a batch, by the id of its entry, which is its position.
type Acks = Vec<(Option<usize>, Result<(), PublishError>)>;

impl AwsPublisher {
    pub(crate) fn new(config: &SdkConfig) -> Self {
        let config = for_own_clients(config);
        Self { home: Clients::new(&config), config, other_regions: Mutex::default() }
    }

    fn clients(&self, destination: &Destination) -> Arc<Clients> {
        let home = self.config.region().map(Region::as_ref);
        let Some(region) = destination.region().filter(|region| Some(*region) != home) else {
            return Arc::clone(&self.home);
        };
        let create = || Clients::new(&self.config.to_builder().region(Region::new(region.to_owned())).build());
        let mut others = lock(&self.other_regions);
        Arc::clone(others.entry(region.to_owned()).or_insert_with(create))
    }
}

impl Clients {
    fn new(config: &SdkConfig) -> Arc<Self> {
        Arc::new(Self {
            sns: aws_sdk_sns::Client::new(config),
            sqs: aws_sdk_sqs::Client::new(config),
            event_bridge: aws_sdk_eventbridge::Client::new(config),
            checked_buses: Mutex::default(),
        })
    }

    /// # Errors
    /// Returns the error code if the whole request failed.
    async fn publish_to_sns(&self, topic: &Destination, messages: &[OutboundMessage]) -> Result<Acks, PublishError> {
        if messages.iter().any(|message| message.extensions.len() > MAX_ATTRIBUTES) {
            return Err(PublishError::Rejected(TOO_MANY_ATTRIBUTES.to_owned()));
        }
        let entries = messages.iter().enumerate().map(|(id, message)| sns_entry(id, message, topic));
        let entries = entries.collect::<Result<Vec<_>, _>>().map_err(retryable)?;
        let request =
            self.sns.publish_batch().topic_arn(topic.address()).set_publish_batch_request_entries(Some(entries));
        let response = request.send().await.map_err(|error| request_error(&error))?;
        let accepted = response.successful().iter().filter_map(|entry| Some((entry.id()?.parse().ok(), Ok(()))));
        let failed = response
            .failed()
            .iter()
            .map(|entry| (entry.id.parse().ok(), Err(entry_error(&entry.code, entry.message(), entry.sender_fault))));
        Ok(accepted.chain(failed).collect())
    }

    /// # Errors
    /// Returns the error code if the whole request failed.
    async fn publish_to_sqs(&self, queue: &Destination, messages: &[OutboundMessage]) -> Result<Acks, PublishError> {
        let entries = messages.iter().enumerate().map(|(id, message)| sqs_entry(id, message, queue));
        let entries = entries.collect::<Result<Vec<_>, _>>().map_err(retryable)?;
        let request = self.sqs.send_message_batch().queue_url(queue.address()).set_entries(Some(entries));
        let response = request.send().await.map_err(|error| request_error(&error))?;
        let accepted = response.successful().iter().map(|entry| (entry.id.parse().ok(), Ok(())));
        let failed = response
            .failed()
            .iter()
            .map(|entry| (entry.id.parse().ok(), Err(entry_error(&entry.code, entry.message(), entry.sender_fault))));
        Ok(accepted.chain(failed).collect())
    }

    /// # Errors
    /// Returns the error code if the whole request failed.
    async fn publish_to_event_bus(
        &self,
        bus: &Destination,
        messages: &[OutboundMessage],
    ) -> Result<Acks, PublishError> {
        let mut results = Acks::new();
        let (mut ids, mut entries) = (Vec::new(), Vec::new());
        for (id, message) in messages.iter().enumerate() {
            match Envelope::parse(&message.body) {
                Ok(event) => {
                    ids.push(Some(id));
                    entries.push(event_bus_entry(event, message, bus));
                }
                // An entry needs the event's source and type. One without them can make the whole request fail.
                Err(error) => {
                    results.push((Some(id), Err(PublishError::Rejected(error.to_string()))));
                }
            }
        }
        if entries.is_empty() {
            return Ok(results);
        }
        self.check_event_bus(bus.address()).await?;
        let request = self.event_bridge.put_events().set_entries(Some(entries));
        let response = request.send().await.map_err(|error| match error.message() {
            // The code is `ValidationException`, which has other causes too.
            Some(message) if message.starts_with("Total size of the entries") => {
                PublishError::Rejected(REQUEST_TOO_LARGE.to_owned())
            }
            _ => request_error(&error),
        })?;
        // The results have the order of the entries.
        results.extend(ids.into_iter().zip(response.entries()).filter_map(|(id, entry)| {
            let result = match entry.error_code() {
                // Source: `PutEventsResultEntry`. An operator can repair the causes of the other codes.
                Some(code) => {
                    Err(entry_error(code, entry.error_message(), matches!(code, "InvalidArgument" | "MalformedDetail")))
                }
                None => entry.event_id().map(|_id| Ok(()))?,
            };
            Some((id, result))
        }));
        Ok(results)
    }

    /// Checks whether the event bus exists, because `PutEvents` succeeds without one, and the events are lost.
    ///
    /// # Errors
    /// Returns why the bus cannot be used now.
    async fn check_event_bus(&self, arn: &str) -> Result<(), PublishError> {
        let checked = lock(&self.checked_buses).get(arn).copied();
        if checked.is_some_and(|checked| checked.elapsed() < BUS_CHECK_PERIOD) {
            return Ok(());
        }
        match self.event_bridge.describe_event_bus().name(arn).send().await {
            Ok(_) => {}
            // An account has only 50 such requests a second, so the last answer stays. So does a denial, which is logged once.
            Err(error)
                if checked.is_some()
                    && matches!(error.code(), Some("ThrottlingException" | "AccessDeniedException")) => {}
            // The owner of a bus in another account may allow only `PutEvents`.
            Err(error) if error.code() == Some("AccessDeniedException") => tracing::warn!(
                event_bus = arn,
                "it is unknown whether the event bus exists, and events for a missing one are lost; allow \
                 events:DescribeEventBus"
            ),
            Err(error) if error.code() == Some("ResourceNotFoundException") => {
                lock(&self.checked_buses).remove(arn);
                return Err(retryable("the event bus does not exist"));
            }
            Err(error) => {
                return Err(retryable(format!("DescribeEventBus: {}", describe(code_of(&error), error.message()))));
            }
        }
        lock(&self.checked_buses).insert(arn.to_owned(), Instant::now());
        Ok(())
    }
}

impl Publisher for AwsPublisher {
    fn needs_deduplication_id(&self, destination: &Destination) -> bool {
        destination.is_fifo()
    }

    fn publish<'a>(
        &'a self,
        destination: &'a Destination,
        messages: &'a [OutboundMessage],
    ) -> BoxFuture<'a, Vec<Result<(), PublishError>>> {
        Box::pin(async move {
            let clients = self.clients(destination);
            let response = match destination.service() {
                Service::Sns => clients.publish_to_sns(destination, messages).await,
                Service::Sqs => clients.publish_to_sqs(destination, messages).await,
                Service::EventBridge => clients.publish_to_event_bus(destination, messages).await,
            };
            match response {
                Ok(results) => {
                    let missing = || Err(retryable("missing in the response"));
                    let result =
                        |id| results.iter().rfind(|(other, _)| *other == Some(id)).map(|(_, result)| result.clone());
                    (0..messages.len()).map(|id| result(id).unwrap_or_else(missing)).collect()
                }
                // The destination accepts less than its route says, or one message is invalid. The others can still be
                // accepted alone.
                Err(PublishError::Rejected(_)) if messages.len() > 1 => {
                    let mut results = Vec::with_capacity(messages.len());
                    for message in messages.chunks(1) {
                        results.extend(self.publish(destination, message).await);
                    }
                    results
                }
                Err(error) => vec![Err(error); messages.len()],
            }
        })
    }
}

fn sns_entry(
    id: usize,
    message: &OutboundMessage,
    topic: &Destination,
) -> Result<PublishBatchRequestEntry, BuildError> {
    let mut entry = PublishBatchRequestEntry::builder().id(id.to_string()).message(&message.body);
    for (name, value) in message.message_attributes() {
        let value = SnsAttribute::builder().data_type("String").string_value(escaped_for_sns(value)).build()?;
        entry = entry.message_attributes(name, value);
    }
    if topic.has_groups() {
        entry = entry.message_group_id(&message.group_id);
    }
    // Standard topics reject a deduplication id.
    if topic.is_fifo() {
        entry = entry.message_deduplication_id(&message.deduplication_id);
    }
    entry.build()
}

fn sqs_entry(
    id: usize,
    message: &OutboundMessage,
    queue: &Destination,
) -> Result<SendMessageBatchRequestEntry, BuildError> {
    let mut entry = SendMessageBatchRequestEntry::builder().id(id.to_string()).message_body(&message.body);
    for (name, value) in message.message_attributes() {
        let value = SqsAttribute::builder().data_type("String").string_value(value).build()?;
        entry = entry.message_attributes(name, value);
    }
    if let Some(original) = &message.original_attributes {
        entry = entry.set_message_attributes(None);
        for (name, attribute) in original {
            let value = SqsAttribute::builder().data_type(&attribute.data_type);
            let value = match attribute.bytes() {
                Some(bytes) => value.binary_value(bytes.into()),
                None => value.string_value(&attribute.value),
            };
            entry = entry.message_attributes(name, value.build()?);
        }
    }
    if queue.has_groups() {
        entry = entry.message_group_id(&message.group_id);
    }
    // Standard queues reject a deduplication id.
    if queue.is_fifo() {
        entry = entry.message_deduplication_id(&message.deduplication_id);
    }
    entry.build()
}

/// Rules can filter by source and type, and by everything in the event itself.
fn event_bus_entry(event: Envelope, message: &OutboundMessage, bus: &Destination) -> PutEventsRequestEntry {
    PutEventsRequestEntry::builder()
        .event_bus_name(bus.address())
        .source(event.source)
        .detail_type(event.event_type)
        .detail(&message.body)
        .build()
}

fn code_of(error: &impl ProvideErrorMetadata) -> &str {
    error.code().unwrap_or("no response")
}

fn retryable(problem: impl Display) -> PublishError {
    PublishError::Retryable(problem.to_string())
}

/// Returns the error of a request that failed as a whole.
fn request_error(error: &impl ProvideErrorMetadata) -> PublishError {
    // An address that the service does not accept has the same code as an invalid message, but `ROUTES` can be repaired.
    const ADDRESSES: [&str; 3] = ["TopicArn", "QueueUrl", "eventBusName"];
    let (code, message) = (code_of(error), error.message());
    if is_invalid(code) && message.is_some_and(|message| ADDRESSES.iter().any(|name| message.contains(name))) {
        return retryable("the address is invalid");
    }
    entry_error(code, message, is_invalid(code))
}

/// Returns the code with the service's message, unless that can quote the request. Only the message of a denial says which
/// kind of policy to change.
fn describe(code: &str, message: Option<&str>) -> String {
    match message.and_then(|message| without_values(code, message)) {
        Some(message) => format!("{code}: {message}"),
        None => code.to_owned(),
    }
}

fn is_invalid(code: &str) -> bool {
    // Some codes of SQS begin with `AWS.SimpleQueueService.`.
    code.rsplit('.').next().is_some_and(|name| INVALID_REQUEST.contains(&name))
}

/// Decides whether one entry of a batch can be retried.
///
/// SNS and SQS mark throttling, missing permissions and disabled keys as the sender's fault too. An operator can repair
/// these, so they must not send an event to quarantine.
fn entry_error(code: &str, message: Option<&str>, sender_fault: bool) -> PublishError {
    if sender_fault && Code::of(code) == Code::Other {
        PublishError::Rejected(code.to_owned())
    } else {
        retryable(describe(code, message))
    }
}
