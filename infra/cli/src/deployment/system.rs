use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use aws_sdk_lambda::types::{EventSourceMappingConfiguration, FilterCriteria, FunctionConfiguration, SystemLogLevel};
use jiff::Timestamp;
use oncebox::config::Reader;
use oncebox::inbox::{InboxTable, Retention};
use oncebox::operations::{AppliedEvent, Quarantine, Replay, StoredEvent, event_key};
use oncebox::outbox::Routes;
use serde_json::Value;

use super::address::Address;
use super::aws::Aws;
use super::scope::Scope;
use crate::failure::Failure;
use crate::shell::option;

/// Requests that are sent at the same time.
pub(crate) const CONCURRENT_REQUESTS: usize = 16;

pub(crate) const DAY_MILLIS: i64 = 86_400_000;

/// A function with one of these settings uses oncebox.
pub(super) const TABLES: [&str; 3] = ["OUTBOX_TABLE", "INBOX_TABLE", "QUARANTINE_TABLE"];

/// How templates set `OUTBOX_KEEP_DAYS`, for hints.
pub(crate) const KEEP_EVENTS: &str = "set KeepDays of the outbox (keepDays in CDK, keep_days in Terraform), or set OUTBOX_KEEP_DAYS on relay and sweeper";

/// The settings that the tool reads. Others can be secret.
const SETTINGS: &[&str] = &[
    "CONSUMED_SOURCES",
    "CONSUMER_NAME",
    "DLQ_RETENTION_DAYS",
    "EVENT_SOURCE",
    "FORMAT_1_INBOX_TABLE",
    "GUARDS",
    "INBOX_LAYOUT",
    "INBOX_PARTITION_KEY",
    "INBOX_SORT_KEY",
    "INBOX_TABLE",
    "INBOX_TTL_ATTRIBUTE",
    "INBOX_WINDOW_DAYS",
    "MAX_RECEIVE_COUNT",
    "METRICS_NAMESPACE",
    "OUTBOX_KEEP_DAYS",
    "OUTBOX_TABLE",
    "PENDING_CALLS_TABLE",
    "QUARANTINE_TABLE",
    "QUARANTINE_WINDOW_DAYS",
    "QUEUE_RETENTION_DAYS",
    "REMOTE_TABLE",
    "REPLAY_WINDOW_DAYS",
    "RESTORE_SPAN",
    "RETRY_HOURS",
    "ROUTES",
    "SNS_RETRY_DAYS",
    "SWEEP",
    "TIMERS_TABLE",
];

/// The deployed functions that use oncebox, from which everything else follows.
#[derive(Debug, Clone, Default)]
pub(crate) struct System {
    pub(crate) functions: Vec<Function>,
    /// The arguments that name the system, for commands that the tool suggests.
    pub(crate) scope: String,
    /// If the functions are of several stages although the user has not asked for that: how to choose one.
    pub(crate) mixed: Option<String>,
    /// What the user has selected.
    pub(crate) selection: Scope,
    pub(crate) unselected: Unselected,
}

/// What discovery has seen beside the selection.
#[derive(Debug, Clone, Default)]
pub(crate) struct Unselected {
    /// All functions with oncebox, without their mappings, or `None` if they were not listed.
    pub(super) functions: Option<Vec<Function>>,
    /// All mappings, with the ARNs of their functions.
    pub(super) mappings: Vec<(String, Mapping)>,
}

/// A Lambda function that uses oncebox.
#[derive(Debug, Clone, Default)]
pub(crate) struct Function {
    pub(crate) name: String,
    pub(crate) arn: String,
    /// The alias or version that gets the messages, if it is not `$LATEST`.
    pub(crate) qualifier: Option<String>,
    pub(crate) timeout: Duration,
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

/// An event source mapping: what starts a function.
#[derive(Debug, Clone, Default)]
pub(crate) struct Mapping {
    pub(crate) id: String,
    /// The ARN of the queue or stream.
    pub(crate) source: String,
    pub(crate) state: String,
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

impl System {
    /// Refuses to change anything in several stages at once.
    pub(crate) fn check_one_stage(&self) -> Result<(), Failure> {
        self.mixed.clone().map_or(Ok(()), |advice| Err(Failure::Usage(advice)))
    }

    /// Returns the functions that read a queue.
    pub(crate) fn consumers(&self) -> impl Iterator<Item = &Function> {
        self.functions.iter().filter(|function| function.queues().next().is_some())
    }

    /// Returns the consumer with this name.
    pub(crate) fn consumer(&self, name: &str) -> Result<&Function, Failure> {
        let is_named = |function: &&Function| function.owner() == name || function.name == name;
        let found: Vec<&Function> = self.consumers().filter(is_named).collect();
        match found.as_slice() {
            [only] => Ok(only),
            [] => {
                let names: Vec<&str> = self.consumers().map(Function::owner).collect();
                Err(Failure::Usage(format!("there is no consumer {name:?}; the system has {}", names.join(", "))))
            }
            several => {
                let names: Vec<&str> = several.iter().map(|function| &*function.name).collect();
                Err(Failure::Usage(format!(
                    "several functions are the consumer {name}: {}; choose its stage with --system, or type the name of the \
                     function",
                    names.join(", ")
                )))
            }
        }
    }

    /// Returns the name by which `--consumer` finds exactly this consumer.
    pub(crate) fn unique_name<'a>(&self, consumer: &'a Function) -> &'a str {
        if self.consumer(consumer.owner()).is_ok() { consumer.owner() } else { &consumer.name }
    }

    /// Returns the consumer's name, or that of its function if another service has a consumer of that name.
    pub(crate) fn label<'a>(&self, consumer: &'a Function) -> &'a str {
        let is_namesake =
            |other: &Function| other.owner() == consumer.owner() && !other.own_tables().eq(consumer.own_tables());
        if self.consumers().any(is_namesake) { &consumer.name } else { consumer.owner() }
    }

    /// Returns the arguments for a command that names a consumer, which must not reach a namesake in another service or stage.
    pub(crate) fn scope_of(&self, function: &Function) -> String {
        if self.mixed.is_none() && self.label(function) == function.owner() {
            return self.scope.clone();
        }
        Scope { system: vec![function.name.clone()], ..self.selection.clone() }.arguments()
    }

    /// Returns the arguments that add a function to the selection. `--system` chooses among the named functions.
    pub(crate) fn arguments_to_add(&self, function: &Function) -> String {
        let flags = [("function", self.selection.names_functions()), ("system", !self.selection.system.is_empty())];
        flags.into_iter().filter(|(_, is_used)| *is_used).map(|(flag, _)| option(flag, &function.name)).collect()
    }

    pub(crate) fn is_in_region(&self, arn: &str) -> bool {
        self.functions.first().is_some_and(|function| function.arn.split(':').nth(3) == arn.split(':').nth(3))
    }

    /// Returns whether a resource belongs to another account or Region, where the tool cannot read it.
    pub(crate) fn is_remote(&self, arn: &str) -> bool {
        let is_other = |function: &Function| function.arn.split(':').skip(3).take(2).ne(arn.split(':').skip(3).take(2));
        arn.is_arn() && self.functions.first().is_some_and(is_other)
    }

    /// Returns the distinct values of a setting.
    pub(crate) fn values(&self, setting: &str) -> BTreeSet<&str> {
        self.functions.iter().filter_map(|function| function.setting(setting)).collect()
    }

    /// Returns the functions that read the stream of an outbox table.
    pub(crate) fn relays<'a>(&'a self, outbox: &'a str) -> impl Iterator<Item = &'a Function> {
        let reads_stream = move |mapping: &Mapping| mapping.source.contains(&format!(":table/{outbox}/stream/"));
        self.functions.iter().filter(move |function| function.mappings.iter().any(reads_stream))
    }

    /// Returns the routes of an outbox table. Several relays can share it, and each has its own part of the routes. Other
    /// functions count only if no relay has routes.
    pub(crate) fn routes(&self, outbox: &str) -> Routes {
        let has_relay = self.relays(outbox).any(|relay| relay.setting("ROUTES").is_some());
        let users = self.functions.iter().filter(|user| !has_relay && user.setting("OUTBOX_TABLE") == Some(outbox));
        let (mut merged, mut routes) = (serde_json::Map::new(), Routes::default());
        for json in self.relays(outbox).chain(users).filter_map(|function| function.setting("ROUTES")) {
            let Ok(Value::Object(mut own)) = serde_json::from_str(json) else { continue };
            own.extend(merged.clone());
            if let Ok(parsed) = Value::Object(own.clone()).to_string().parse() {
                (merged, routes) = (own, parsed);
            }
        }
        routes
    }

    /// Returns the names of all routes, such as `Order/OrderPlaced`.
    pub(crate) fn route_names(&self) -> BTreeSet<String> {
        let routes = self
            .values("ROUTES")
            .into_iter()
            .filter_map(|json| serde_json::from_str::<HashMap<String, Value>>(json).ok());
        routes.flat_map(HashMap::into_keys).collect()
    }

    /// Returns the aggregate types that the routes name.
    pub(crate) fn aggregate_types(&self) -> BTreeSet<String> {
        let names = self.route_names().into_iter().filter(|name| name != "*");
        names.filter_map(|name| name.split('/').next().map(str::to_owned)).collect()
    }

    /// Returns the replay of an outbox table.
    pub(crate) fn replay(&self, aws: &Aws, outbox: &str) -> Replay {
        Replay::new(aws.database.clone(), aws.publisher.clone(), outbox, self.routes(outbox))
    }

    /// Returns the days for which an outbox table keeps published events.
    pub(crate) fn keep_days(&self, outbox: &str) -> u32 {
        let days = |function: &Function| function.reader().parse("OUTBOX_KEEP_DAYS");
        self.relays(outbox).filter_map(days).max().unwrap_or_default()
    }

    /// Returns each quarantine table with its name.
    pub(crate) fn quarantines(&self, aws: &Aws) -> Vec<(String, Quarantine)> {
        let tables = self.values("QUARANTINE_TABLE").into_iter();
        tables.map(|table| (table.to_owned(), Quarantine::new(aws.database.clone(), table))).collect()
    }

    /// Returns the possible keys of an event. An event that has no function of the system as its source needs `text` to
    /// be its key, which is source and id.
    pub(crate) fn event_keys(&self, text: &str) -> Vec<String> {
        // An id can contain this sign too.
        let key = text.contains('#').then(|| text.to_owned());
        let consumed = self.values("CONSUMED_SOURCES").into_iter().flat_map(|list| list.split(',').map(str::trim));
        let mut sources: BTreeSet<&str> = self.functions.iter().filter_map(Function::event_source).collect();
        sources.extend(consumed.filter(|source| !source.is_empty()));
        // The relay does not know the source of a row whose body is not an event.
        sources.into_iter().chain([""]).map(|source| event_key(source, text)).chain(key).collect()
    }
}

impl Function {
    /// Returns the namespace of its metrics.
    pub(crate) fn namespace(&self) -> &str {
        self.setting("METRICS_NAMESPACE").unwrap_or("oncebox")
    }

    /// Reads a configuration, or returns `None` if the function does not use oncebox.
    pub(super) fn new(configuration: &FunctionConfiguration) -> Option<Self> {
        let environment = configuration.environment().and_then(|environment| environment.variables());
        let is_known =
            |(name, value): &(&String, &String)| SETTINGS.contains(&name.as_str()) && !value.trim().is_empty();
        let mut settings: HashMap<String, String> = environment
            .into_iter()
            .flatten()
            .filter(is_known)
            .map(|(name, value)| (name.clone(), value.trim().trim_matches(['"', '\'']).to_owned()))
            .collect();
        // The former name of the setting.
        if let Some(table) = settings.remove("REMOTE_TABLE") {
            settings.entry("PENDING_CALLS_TABLE".to_owned()).or_insert(table);
        }
        if !TABLES.iter().any(|table| settings.contains_key(*table)) {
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
            log_group: log_group.map_or_else(|| format!("/aws/lambda/{name}"), str::to_owned),
            is_other_language: configuration.runtime().is_some_and(|runtime| !runtime.as_str().starts_with("provided")),
            name,
            settings,
            tables: environment.into_iter().flatten().filter_map(|(name, value)| own_table(name, value)).collect(),
            mappings: Vec::new(),
        })
    }

    pub(crate) fn setting(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(String::as_str)
    }

    /// Returns the name in stored keys, which is the function's name unless `CONSUMER_NAME` says otherwise.
    pub(crate) fn owner(&self) -> &str {
        self.setting("CONSUMER_NAME").unwrap_or(&self.name)
    }

    /// Returns the source of the events that it emits. That of a consumer with an outbox is its name by default.
    pub(crate) fn event_source(&self) -> Option<&str> {
        let can_emit = self.setting("OUTBOX_TABLE").is_some() && !self.is_publisher();
        self.setting("EVENT_SOURCE").or(can_emit.then(|| self.owner()))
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
        self.setting("SWEEP").is_some_and(|value| value.eq_ignore_ascii_case("timers"))
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.queues().all(Mapping::is_disabled)
    }

    /// Returns whether it has the span of a restore.
    pub(crate) fn is_restored(&self) -> bool {
        self.setting("RESTORE_SPAN").is_some()
    }

    /// Returns the inbox row of an event, if the function has an inbox and has applied the event.
    pub(crate) async fn applied(&self, aws: &Aws, event_key: &str) -> Result<Option<AppliedEvent>, Failure> {
        let Some(table) = self.setting("INBOX_TABLE") else { return Ok(None) };
        let found =
            AppliedEvent::find_in(&aws.database, &InboxTable::read(&mut self.reader()), self.owner(), event_key).await;
        found.map_err(Failure::of(format!("read the inbox {table}")))
    }

    /// Returns whether an event is older than the inbox window, so that its inbox row can have expired.
    pub(crate) fn has_forgotten(&self, event: &StoredEvent, now: Timestamp) -> bool {
        let at = event.occurred_at.map_or(event.created_at, |at| at.as_millisecond().min(event.created_at));
        self.setting("INBOX_TABLE").is_some()
            && at < now.as_millisecond() - i64::from(self.retention().inbox) * DAY_MILLIS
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

impl Mapping {
    pub(crate) fn is_disabled(&self) -> bool {
        matches!(self.state.as_str(), "Disabled" | "Disabling")
    }

    pub(super) fn new(mapping: &EventSourceMappingConfiguration) -> Self {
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

/// Returns the user's table that a setting such as `ORDERS_TABLE` or `TABLE_NAME` names. Other settings can be secret.
fn own_table(setting: &str, value: &str) -> Option<String> {
    let name = setting.to_ascii_uppercase();
    let mut words = name.rsplit('_').skip_while(|word| matches!(*word, "NAME" | "ARN"));
    let table = value.trim().trim_matches(['"', '\'']);
    (words.next() == Some("TABLE") && !SETTINGS.contains(&setting) && !table.is_empty()).then(|| table.to_owned())
}

/// Returns the pattern of each filter. A filter without one matches every record.
pub(super) fn filter_patterns(criteria: Option<&FilterCriteria>) -> Vec<String> {
    let filters = criteria.map(FilterCriteria::filters).unwrap_or_default();
    filters.iter().map(|filter| filter.pattern().unwrap_or("{}").to_owned()).collect()
}

/// Splits the ARN of a function from the alias or version at its end.
pub(super) fn split_qualifier(arn: &str) -> (&str, Option<&str>) {
    match arn.rsplit_once(':') {
        Some((function, qualifier)) if function.contains(":function:") => (function, Some(qualifier)),
        _ => (arn, None),
    }
}

#[cfg(test)]
mod tests {
    use oncebox::outbox::Destination;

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

    #[test]
    fn a_consumer_of_two_stacks_is_not_chosen_by_chance() {
        let billing = |name: &str| Function {
            name: name.to_owned(),
            settings: [("CONSUMER_NAME".to_owned(), "billing".to_owned())].into(),
            mappings: vec![Mapping { source: format!("arn:aws:sqs:r:1:{name}"), ..Mapping::default() }],
            ..Function::default()
        };
        let system = System { functions: vec![billing("dev-billing"), billing("shop-billing")], ..System::default() };
        assert!(system.consumer("billing").unwrap_err().to_string().contains("dev-billing, shop-billing"));
        assert_eq!(system.consumer("shop-billing").unwrap().name, "shop-billing");
    }

    #[test]
    fn a_resource_of_another_account_or_region_is_remote() {
        let function = Function { arn: "arn:aws:lambda:r:1:function:billing".to_owned(), ..Function::default() };
        let system = System { functions: vec![function], ..System::default() };
        let remote =
            ["arn:aws:sns:r:2:orders", "arn:aws:sns:s:1:orders", "arn:aws:sns:r:1:orders", "https://sqs/2/orders"];
        assert_eq!(remote.map(|address| system.is_remote(address)), [true, true, false, false]);
    }

    #[test]
    fn relays_that_share_an_outbox_have_their_routes_in_common() {
        let function = |name: &str, stream: Option<&str>, routes: &str| Function {
            name: name.to_owned(),
            settings: [("OUTBOX_TABLE", "outbox"), ("ROUTES", routes)]
                .map(|(k, v)| (k.to_owned(), v.to_owned()))
                .into(),
            mappings: stream
                .map(|source| Mapping { source: source.to_owned(), ..Mapping::default() })
                .into_iter()
                .collect(),
            ..Function::default()
        };
        let stream = Some("arn:aws:dynamodb:r:1:table/outbox/stream/2026");
        let functions = vec![
            function("a-producer", None, r#"{"Order": ["https://old"], "Audit": ["https://audit"]}"#),
            function("b-broken", None, "{"),
            function("c-relay", stream, r#"{"*": ["https://all"], "Order": ["https://orders"]}"#),
            function("d-relay", stream, r#"{"Ledger": ["https://ledger.fifo"]}"#),
            function("e-other-size", None, r#"{"Invoice": [{"to": "https://all", "max_bytes": 5}]}"#),
        ];
        let routes = System { functions, ..System::default() }.routes("outbox");
        let address = |route| routes.destinations(route, "").iter().map(Destination::address).collect::<Vec<_>>();
        assert_eq!([address("Order"), address("Ledger")], [["https://orders"], ["https://ledger.fifo"]]);
        assert_eq!([address("Audit"), address("Invoice")], [["https://all"], ["https://all"]]);
    }
}
