//! A deployed function, and what its settings say.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use aws_sdk_lambda::types::{FunctionConfiguration, SystemLogLevel};
use jiff::Timestamp;
use oncebox::config::Reader;
use oncebox::inbox::Retention;
use oncebox::operations::{DEFAULT_RETRY_HOURS, StoredEvent};
use oncebox::outbox::{Destination, Format, Routes};

use super::mapping::Mapping;
use super::setting::Setting;
use crate::aws::address::Address;

pub(crate) const DAY_MILLIS: i64 = 86_400_000;

/// A function with one of these settings uses oncebox.
pub(in crate::deployment) const TABLES: [Setting; 3] =
    [Setting::OutboxTable, Setting::InboxTable, Setting::QuarantineTable];

/// A Lambda function that uses oncebox.
#[derive(Debug, Clone, Default)]
pub(crate) struct Function {
    pub(crate) name: String,
    pub(crate) arn: String,
    /// The alias or version that gets the messages, if it is not `$LATEST`.
    pub(crate) qualifier: Option<String>,
    pub(crate) timeout: Duration,
    /// When its code or its settings last changed, in epoch milliseconds.
    pub(crate) deployed_at: Option<i64>,
    pub(crate) log_group: String,
    /// Whether its `SystemLogLevel` leaves out the lines that Lambda writes for each invocation.
    pub(crate) hides_invocations: bool,
    /// Whether it has the runtime of another language than Rust.
    pub(crate) is_other_language: bool,
    pub(crate) settings: HashMap<String, String>,
    /// The user's tables that its settings name.
    pub(crate) tables: BTreeSet<String>,
    pub(crate) mappings: Vec<Mapping>,
}

impl Function {
    /// Returns the namespace of its metrics.
    pub(crate) fn namespace(&self) -> &str {
        self.setting(Setting::MetricsNamespace).unwrap_or("oncebox")
    }

    /// Reads a configuration, or returns `None` if the function does not use oncebox.
    pub(in crate::deployment) fn new(configuration: &FunctionConfiguration) -> Option<Self> {
        let environment = configuration.environment().and_then(|environment| environment.variables());
        let is_known = |(name, value): &(&String, &String)| Setting::is_known(name) && !value.trim().is_empty();
        let mut settings: HashMap<String, String> = environment
            .into_iter()
            .flatten()
            .filter(is_known)
            .map(|(name, value)| (name.clone(), value.trim().trim_matches(['"', '\'']).to_owned()))
            .collect();
        // The former name of the setting.
        if let Some(table) = settings.remove(Setting::RemoteTable.name()) {
            settings.entry(Setting::PendingCallsTable.name().to_owned()).or_insert(table);
        }
        if !TABLES.iter().any(|table| settings.contains_key(table.name())) {
            return None;
        }
        let name = configuration.function_name()?.to_owned();
        let log_group = configuration.logging_config().and_then(|logging| logging.log_group());
        let system_level = configuration.logging_config().and_then(|logging| logging.system_log_level());
        Some(Self {
            hides_invocations: system_level == Some(&SystemLogLevel::Warn),
            arn: split_qualifier(configuration.function_arn()?).0.to_owned(),
            qualifier: None,
            timeout: Duration::from_secs(
                configuration.timeout().and_then(|time| u64::try_from(time).ok()).unwrap_or(3),
            ),
            deployed_at: configuration.last_modified().and_then(|at| at.parse().ok()).map(Timestamp::as_millisecond),
            log_group: log_group.map_or_else(|| format!("/aws/lambda/{name}"), str::to_owned),
            is_other_language: configuration.runtime().is_some_and(|runtime| !runtime.as_str().starts_with("provided")),
            name,
            settings,
            tables: environment.into_iter().flatten().filter_map(|(name, value)| own_table(name, value)).collect(),
            mappings: Vec::new(),
        })
    }

    pub(crate) fn setting(&self, setting: Setting) -> Option<&str> {
        self.settings.get(setting.name()).map(String::as_str)
    }

    /// Returns the name in stored keys, which is the function's name unless `CONSUMER_NAME` says otherwise.
    pub(crate) fn owner(&self) -> &str {
        self.setting(Setting::ConsumerName).unwrap_or(&self.name)
    }

    /// Returns the source of the events that it emits. That of a consumer with an outbox is its name by default.
    pub(crate) fn event_source(&self) -> Option<&str> {
        let can_emit = self.setting(Setting::OutboxTable).is_some() && !self.is_publisher();
        self.setting(Setting::EventSource).or(can_emit.then(|| self.owner()))
    }

    /// Returns the mappings of queues.
    pub(crate) fn queues(&self) -> impl Iterator<Item = &Mapping> {
        self.mappings.iter().filter(|mapping| mapping.source.is_queue())
    }

    /// Returns whether it reads the queue with this ARN.
    pub(crate) fn reads(&self, queue: &str) -> bool {
        self.queues().any(|mapping| mapping.source == queue)
    }

    /// Returns the outbox, the inbox and the quarantine that it has.
    pub(crate) fn own_tables(&self) -> impl Iterator<Item = &str> {
        TABLES.into_iter().filter_map(|setting| self.setting(setting))
    }

    /// Returns whether this is a relay or a sweeper, or a producer.
    pub(crate) fn is_publisher(&self) -> bool {
        self.queues().next().is_none()
    }

    /// Returns whether this function fires timers. It has the sweeper's binary and settings, but publishes nothing.
    pub(crate) fn fires_timers(&self) -> bool {
        self.setting(Setting::Sweep).is_some_and(|value| value.eq_ignore_ascii_case("timers"))
    }

    pub(crate) fn has_fifo_route(&self) -> bool {
        let routes = self.setting(Setting::Routes).and_then(|routes| routes.parse::<Routes>().ok());
        routes.is_some_and(|routes| routes.all().any(Destination::is_fifo))
    }

    /// Returns whether it puts heads for FIFO destinations, and lets a cancel reach a timer that has fired.
    pub(crate) fn has_format_10(&self) -> bool {
        self.reader().parse_or(Setting::OutboxFormat.name(), Format::default()) >= Format::V10
    }

    /// Returns whether it gets no messages at all, as a restore requires.
    pub(crate) fn is_paused(&self) -> bool {
        self.queues().all(Mapping::is_disabled)
    }

    /// Returns whether the mapping of any queue is disabled. Lambda disables one whose queue or function was missing.
    pub(crate) fn has_paused_queue(&self) -> bool {
        self.queues().any(Mapping::is_disabled)
    }

    /// Returns whether it has the span of a restore.
    pub(crate) fn is_restored(&self) -> bool {
        self.setting(Setting::RestoreSpan).is_some()
    }

    /// Returns whether an event is older than the inbox window, so that its inbox row can have expired.
    pub(crate) fn has_forgotten(&self, event: &StoredEvent, now: Timestamp) -> bool {
        let at = event.occurred_at.map_or(event.created_at, |at| at.as_millisecond().min(event.created_at));
        self.setting(Setting::InboxTable).is_some()
            && at < now.as_millisecond() - i64::from(self.retention().inbox) * DAY_MILLIS
    }

    /// Returns for how long it retries an event.
    pub(crate) fn retry_window(&self) -> Duration {
        let hours = self.setting(Setting::RetryHours).and_then(|hours| hours.parse::<u32>().ok());
        Duration::from_hours(hours.map_or(DEFAULT_RETRY_HOURS.into(), u64::from))
    }

    /// Returns the retention settings as the function reads them.
    pub(crate) fn retention(&self) -> Retention {
        Retention::read(&mut self.reader())
    }

    /// Returns a reader that accepts the same spellings as the function.
    pub(crate) fn reader(&self) -> Reader {
        let settings = self.settings.clone();
        Reader::new(move |name| settings.get(name).cloned())
    }
}

/// Returns the user's table that a setting such as `ORDERS_TABLE` or `TABLE_NAME` names. Other settings can be secret.
fn own_table(setting: &str, value: &str) -> Option<String> {
    let name = setting.to_ascii_uppercase();
    let mut words = name.rsplit('_').skip_while(|word| matches!(*word, "NAME" | "ARN"));
    let table = value.trim().trim_matches(['"', '\'']);
    (words.next() == Some("TABLE") && !Setting::is_known(setting) && !table.is_empty()).then(|| table.to_owned())
}

/// Splits the ARN of a function from the alias or version at its end.
pub(in crate::deployment) fn split_qualifier(arn: &str) -> (&str, Option<&str>) {
    match arn.rsplit_once(':') {
        Some((function, qualifier)) if function.contains(":function:") => (function, Some(qualifier)),
        _ => (arn, None),
    }
}
