//! The selected functions, and the tables and routes that they share.

mod function;
mod mapping;
mod names;
mod setting;

use std::collections::{BTreeSet, HashMap};

use oncebox::operations::{Quarantine, Replay, event_key};
use oncebox::outbox::Routes;
use serde_json::Value;

pub(crate) use self::function::{DAY_MILLIS, Function};
pub(super) use self::function::{TABLES, split_qualifier};
pub(crate) use self::mapping::Mapping;
pub(super) use self::mapping::filter_patterns;
pub(crate) use self::setting::Setting;
use super::scope::Scope;
use crate::aws::Aws;
use crate::aws::address::Address;
use crate::failure::Failure;
use crate::shell::Options;

/// Requests that are sent at the same time.
pub(crate) const CONCURRENT_REQUESTS: usize = 16;

/// How templates set `OUTBOX_KEEP_DAYS`, for hints.
pub(crate) const KEEP_EVENTS: &str = "set KeepDays of the outbox (keepDays in CDK, keep_days in Terraform), or set OUTBOX_KEEP_DAYS on relay and sweeper";

/// The deployed functions that use oncebox, from which everything else follows.
#[derive(Debug, Clone, Default)]
pub(crate) struct System {
    pub(crate) functions: Vec<Function>,
    /// The arguments that name the system, for commands that the tool suggests.
    pub(crate) scope: Options,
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

impl System {
    /// Refuses to change anything in several stages at once.
    pub(crate) fn check_one_stage(&self) -> Result<(), Failure> {
        self.mixed.clone().map_or(Ok(()), |advice| Err(Failure::Usage(advice.into())))
    }

    /// Returns the functions that read a queue.
    pub(crate) fn consumers(&self) -> impl Iterator<Item = &Function> {
        self.functions.iter().filter(|function| function.queues().next().is_some())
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
    pub(crate) fn values(&self, setting: Setting) -> BTreeSet<&str> {
        self.functions.iter().filter_map(|function| function.setting(setting)).collect()
    }

    /// Returns the functions that read the stream of an outbox table.
    pub(crate) fn relays<'a>(&'a self, outbox: &'a str) -> impl Iterator<Item = &'a Function> {
        self.functions
            .iter()
            .filter(move |function| function.mappings.iter().any(|mapping| mapping.reads_table(outbox)))
    }

    /// Returns the routes of an outbox table. Several relays can share it, and each has its own part of the routes. Other
    /// functions count only if no relay has routes.
    pub(crate) fn routes(&self, outbox: &str) -> Routes {
        let has_relay = self.relays(outbox).any(|relay| relay.setting(Setting::Routes).is_some());
        let users =
            self.functions.iter().filter(|user| !has_relay && user.setting(Setting::OutboxTable) == Some(outbox));
        let (mut merged, mut routes) = (serde_json::Map::new(), Routes::default());
        for json in self.relays(outbox).chain(users).filter_map(|function| function.setting(Setting::Routes)) {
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
            .values(Setting::Routes)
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
        let days = |function: &Function| function.reader().parse(Setting::OutboxKeepDays.name());
        self.relays(outbox).filter_map(days).max().unwrap_or_default()
    }

    /// Returns each quarantine table with its name.
    pub(crate) fn quarantines(&self, aws: &Aws) -> Vec<(String, Quarantine)> {
        let tables = self.values(Setting::QuarantineTable).into_iter();
        tables.map(|table| (table.to_owned(), Quarantine::new(aws.database.clone(), table))).collect()
    }

    /// Returns the possible keys of an event. An event that has no function of the system as its source needs `text` to
    /// be its key, which is source and id.
    pub(crate) fn event_keys(&self, text: &str) -> Vec<String> {
        // An id can contain this sign too.
        let key = text.contains('#').then(|| text.to_owned());
        // The relay does not know the source of a row whose body is not an event.
        self.event_sources().into_iter().chain([""]).map(|source| event_key(source, text)).chain(key).collect()
    }

    /// Returns the sources of the events that the functions emit, or say that they consume.
    pub(crate) fn event_sources(&self) -> BTreeSet<&str> {
        let consumed =
            self.values(Setting::ConsumedSources).into_iter().flat_map(|list| list.split(',').map(str::trim));
        self.functions
            .iter()
            .filter_map(Function::event_source)
            .chain(consumed.filter(|source| !source.is_empty()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use oncebox::outbox::Destination;

    use super::*;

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
