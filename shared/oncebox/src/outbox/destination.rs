use std::fmt;
use std::str::FromStr;

use crate::config::trim;

/// Bytes of a message that an SNS topic accepts (SNS quotas), unless its attribute `MaximumMessageSize` allows more.
pub(super) const TOPIC_BYTES: usize = 256 * 1024;
/// Bytes of a message that an SQS queue accepts, and a topic too if its `MaximumMessageSize` allows it.
const QUEUE_BYTES: usize = 1024 * 1024;
/// Bytes of a request that an EventBridge event bus accepts. Source: `PutEvents` in the EventBridge user guide.
const EVENT_BUS_BYTES: usize = 1024 * 1024;

/// A topic, a queue or an event bus.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Destination {
    service: Service,
    address: String,
    max_bytes: usize,
    fair: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Service {
    /// An SNS topic, whose address is the ARN.
    Sns,
    /// An SQS queue, whose address is the URL.
    Sqs,
    /// An EventBridge event bus. Its address is the ARN.
    EventBridge,
}

impl Service {
    /// Returns whether messages can have a group, as those of fair and of FIFO destinations do.
    fn has_groups(self) -> bool {
        match self {
            Self::Sns | Self::Sqs => true,
            Self::EventBridge => false,
        }
    }

    /// Returns whether the publisher escapes the values of message attributes.
    pub(super) fn escapes_attributes(self) -> bool {
        match self {
            Self::Sns => true,
            Self::Sqs | Self::EventBridge => false,
        }
    }
}

/// Routes or a destination that cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidRoutes(pub(super) String);

impl Destination {
    /// Applies the settings of a route.
    pub(super) fn with_settings(self, max_bytes: Option<usize>, fair: bool) -> Result<Self, String> {
        let max_bytes = max_bytes.unwrap_or(self.max_bytes);
        if !(1..=QUEUE_BYTES).contains(&max_bytes) {
            return Err(format!("max_bytes of destination {:?} must be from 1 to {QUEUE_BYTES}", self.address));
        }
        if fair && !self.service.has_groups() {
            return Err(format!("destination {:?} cannot be fair: an event bus has no message groups", self.address));
        }
        Ok(Self { max_bytes, fair, ..self })
    }

    /// Sets whether a standard destination gets message groups.
    pub(crate) fn with_groups(self, has_groups: bool) -> Self {
        if self.is_fifo() { self } else { Self { fair: has_groups, ..self } }
    }

    pub(crate) fn service(&self) -> Service {
        self.service
    }

    /// Returns the Region in the address. The URL of an emulator's queue can have none.
    #[cfg(all(feature = "aws", feature = "relay"))]
    pub(crate) fn region(&self) -> Option<&str> {
        let host: Vec<&str> = match self.service {
            Service::Sns | Service::EventBridge => return self.address.split(':').nth(3),
            Service::Sqs => self.address.split('/').nth(2)?.split('.').collect(),
        };
        match host.as_slice() {
            ["queue", "amazonaws", ..] => Some("us-east-1"),
            ["sqs" | "sqs-fips", region, "amazonaws" | "api", ..]
            | [_, "sqs" | "sqs-fips", region, "vpce", ..]
            | [region, "queue", "amazonaws", ..] => Some(region),
            _ => None,
        }
    }

    /// Returns the ARN of the topic or event bus, or the queue's URL.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns whether the destination is FIFO: SNS and SQS both require the suffix `.fifo`. An event bus never is,
    /// whatever its name.
    #[must_use]
    pub fn is_fifo(&self) -> bool {
        self.service.has_groups() && self.address.ends_with(".fifo")
    }

    /// Returns the size of the largest request, and so of the largest message with its attributes (default: 256 KiB for
    /// a topic, 1 MiB for a queue or an event bus).
    #[must_use]
    pub fn max_bytes(&self) -> usize {
        self.max_bytes
    }

    /// Returns whether messages need a group id, as they always do for FIFO destinations. For a standard destination,
    /// `"fair": true` in the route sends one, which makes the queue behind it a fair queue.
    #[must_use]
    pub fn has_groups(&self) -> bool {
        self.fair || self.is_fifo()
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}

impl FromStr for Destination {
    type Err = InvalidRoutes;

    fn from_str(address: &str) -> Result<Self, InvalidRoutes> {
        let address = trim(address).trim_end_matches('/');
        let arn: Vec<&str> = address.split(':').collect();
        let (service, max_bytes) = match arn.as_slice() {
            // These parts can be secret, so the address is not repeated.
            _ if address.contains(['@', '?', '#']) => {
                let problem = "the URL of a destination has a user, a query or a fragment, which queue URLs never have";
                return Err(InvalidRoutes(problem.to_owned()));
            }
            ["arn", _, "sns", _, _, name] if !name.is_empty() => (Service::Sns, TOPIC_BYTES),
            ["arn", _, "events", _, _, bus] if bus.strip_prefix("event-bus/").is_some_and(|name| !name.is_empty()) => {
                (Service::EventBridge, EVENT_BUS_BYTES)
            }
            ["arn", _, _, _, _, bus] if bus.starts_with("event-busv2/") => {
                return Err(InvalidRoutes(format!(
                    "destination {address:?} is not supported; use a classic event bus, whose ARN ends with event-bus/NAME"
                )));
            }
            ["https" | "http", ..] => (Service::Sqs, QUEUE_BYTES),
            _ => {
                let problem =
                    format!("destination {address:?} is no SNS topic ARN, SQS queue URL or EventBridge event bus ARN");
                return Err(InvalidRoutes(problem));
            }
        };
        if has_placeholder(address) {
            return Err(InvalidRoutes(format!(
                "destination {address:?} has a placeholder, a space or an empty part; fill in its Region, account and name, \
                 in CloudFormation with !Sub"
            )));
        }
        Ok(Self { service, address: address.to_owned(), max_bytes, fair: false })
    }
}

/// Returns whether a part of the address is missing or was never filled in, such as `${Region}` or `ACCOUNT_ID`.
fn has_placeholder(address: &str) -> bool {
    let is_valid = |character: char| character.is_ascii_alphanumeric() || "-_.:/[]".contains(character);
    let is_region = |region: &str| !region.is_empty() && !region.contains(char::is_uppercase);
    let is_account = |account: &str| account.parse::<u64>().is_ok();
    let parts: Vec<&str> = address.split([':', '/']).collect();
    let is_complete = match parts.as_slice() {
        ["arn", _, _, region, account, ..] => is_region(region) && is_account(account) && !address.contains('['),
        [_, ""] => false,
        [_, "", "", host, account, name] if host.contains(".amazonaws.") => {
            host.split('.').all(is_region) && is_account(account) && !name.is_empty()
        }
        _ => true,
    };
    !is_complete || !address.chars().all(is_valid)
}
