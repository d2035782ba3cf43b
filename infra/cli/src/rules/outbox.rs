//! Checks an outbox with its relays and its sweeper.

use std::collections::BTreeSet;

use oncebox::outbox::{Destination, Routes};
use serde_json::Value;

use super::doctor::Doctor;
use super::stream_filter::{heads_pattern, passes_heads, passes_inserts};
use crate::aws::address::Address;
use crate::deployment::facts::Table;
use crate::deployment::queue;
use crate::deployment::system::{Function, Mapping, Setting};
use crate::shell::Command;

const WAIT_FOR_SWEEPER: &str = "events wait 5 minutes for the sweeper, or 23 hours for a FIFO destination";

impl<'a> Doctor<'a> {
    pub(super) fn check_outbox(&mut self, outbox: &str) {
        let system = &self.facts.system;
        let Some(table) = self.facts.tables.get(outbox) else { return };
        let relays: Vec<&Function> = system.relays(outbox).collect();
        let sweepers = self.sweepers(outbox);

        self.check_stream(outbox, table, &relays);
        for relay in &relays {
            self.check_relay(relay);
            self.check_old_stream(outbox, table, relay);
        }
        self.check_shared_events(outbox, &relays);

        self.check_has_sweeper(outbox, &sweepers);
        self.check_outbox_alarms(outbox, &relays, &sweepers);
        for sweeper in &sweepers {
            self.check_sweeper_alarm(&sweeper.name);
        }
        self.check_publisher_settings(outbox, &relays, &sweepers);

        if system.keep_days(outbox) > 0 {
            self.check_pending_index(outbox, table);
            self.check_ttl(outbox, "expires_at", "outbox-ttl", "published events are kept and paid for without end");
            self.check_replay_window(outbox);
        }
    }

    pub(super) fn sweepers(&self, outbox: &str) -> Vec<&'a Function> {
        let system = &self.facts.system;
        // A schedule can also start a producer, which has a source and needs no routes. Both can be set for all functions of a
        // template, but only a sweeper has the alarm.
        let functions =
            system.functions.iter().filter(|function| function.setting(Setting::OutboxTable) == Some(outbox));
        let functions = functions.filter(|function| !function.fires_timers());
        let has_alarm = |function: &Function| self.has_alarm("BacklogAge", &function.name);
        let is_known = functions.clone().any(has_alarm);
        let is_sweeper = |function: &&Function| {
            let has_settings =
                function.setting(Setting::Routes).is_some() && function.setting(Setting::EventSource).is_none();
            let is_scheduled = self.facts.scheduled.contains(&function.name);
            is_scheduled && if is_known { has_alarm(function) } else { has_settings }
        };
        functions.filter(is_sweeper).collect()
    }

    fn check_stream(&mut self, outbox: &str, table: &Table, relays: &[&Function]) {
        if !matches!(table.stream.as_deref(), Some("NEW_IMAGE" | "NEW_AND_OLD_IMAGES")) {
            self.report(
                "stream-view",
                outbox,
                "its stream does not contain new items",
                "events wait 5 minutes for the sweeper, 23 hours for a FIFO destination, or for ever without a sweeper",
                "set StreamViewType to NEW_IMAGE",
            );
        } else if relays.is_empty() {
            self.report(
                "relay",
                outbox,
                "no function reads its stream",
                "events wait 5 minutes for the sweeper, 23 hours for a FIFO destination, or for ever without a sweeper",
                "start the relay from the table's stream (AWS::Lambda::EventSourceMapping)",
            );
        }
    }

    fn check_old_stream(&mut self, outbox: &str, table: &Table, relay: &Function) {
        let reads_stream = |arn: &String| relay.mappings.iter().any(|mapping| mapping.source == *arn);
        if table.stream.is_some() && !table.stream_arn.as_ref().is_none_or(reads_stream) {
            self.report(
                "old-stream",
                &relay.name,
                format!("it reads an old stream of the table {outbox}, which gets no new rows"),
                WAIT_FOR_SWEEPER,
                "set EventSourceArn of its event source mapping to the table's StreamArn",
            );
        }
    }

    fn check_shared_events(&mut self, outbox: &str, relays: &[&Function]) {
        for (index, relay) in relays.iter().enumerate() {
            if let Some(other) = relays.iter().take(index).find(|other| share_events(relay, other)) {
                self.report(
                    "shared-events",
                    outbox,
                    format!("{} and {} have routes for the same events in ROUTES", other.name, relay.name),
                    "an event is lost for one of them, because the first one that publishes it deletes its row",
                    "give each event one relay, with all destinations of the event",
                );
            }
            // Every relay gets every head, and takes the rows from it for which it has a FIFO route.
            let mut others = relays.iter().filter(|other| other.name != relay.name && has_fifo_default(relay));
            if let Some(other) = others.find(|other| other.has_fifo_route()) {
                self.report(
                    "shared-events",
                    outbox,
                    format!("{} has the FIFO route \"*\", and {} has a FIFO route too", relay.name, other.name),
                    "the first one also publishes the FIFO events of the second, whose own destinations never get them",
                    "name the routes in ROUTES instead of \"*\"",
                );
            }
        }
    }

    fn check_has_sweeper(&mut self, outbox: &str, sweepers: &[&Function]) {
        if sweepers.is_empty() {
            self.report(
                "sweeper",
                outbox,
                "no schedule starts a sweeper",
                "events that the relay could not publish are never published",
                "start the function outbox-sweeper every minute with an EventBridge rule or with EventBridge Scheduler",
            );
        }
    }

    fn check_outbox_alarms(&mut self, outbox: &str, relays: &[&Function], sweepers: &[&Function]) {
        let mut alarms: Vec<_> = relays.iter().chain(sweepers).map(|one| ("Quarantined", &*one.name)).collect();
        alarms.extend(sweepers.iter().map(|sweeper| ("BacklogAge", &*sweeper.name)));
        // A key that SNS cannot use blocks a queue and its dead-letter queue, so no other alarm notices it.
        let routes = self.facts.system.routes(outbox);
        let is_topic = |arn: &&String| arn.is_topic() && routes.all().any(|to| to.address() == *arn);
        let topics = self.facts.topics.keys().filter(is_topic);
        alarms.extend(topics.map(|arn| ("NumberOfNotificationsFailed", queue::name(arn))));
        self.check_alarms(outbox, &alarms);
    }

    fn check_sweeper_alarm(&mut self, sweeper: &str) {
        let mut alarms = self.facts.alarms.iter().filter(|alarm| alarm.metric == "BacklogAge" && alarm.of == sweeper);
        if self.has_alarm("BacklogAge", sweeper) && !alarms.any(|alarm| alarm.fires_without_data) {
            self.report(
                "sweeper-alarm",
                sweeper,
                "its alarm on BacklogAge is silent without data",
                "nobody notices that the sweeper does not run",
                "set TreatMissingData to breaching",
            );
        }
    }

    fn check_publisher_settings(&mut self, outbox: &str, relays: &[&Function], sweepers: &[&Function]) {
        let publishers = || relays.iter().chain(sweepers);
        for (setting, cost) in [
            (Setting::OutboxKeepDays, "the sweeper deletes events that are to be kept, or keeps others"),
            (Setting::Routes, "an event goes to different destinations, depending on who publishes it"),
        ] {
            let values: BTreeSet<&str> = publishers().map(|one| one.setting(setting).unwrap_or_default()).collect();
            // Several relays can share a table, and each has its own part of the routes.
            if values.len() > 1 && (setting != Setting::Routes || relays.len() == 1) {
                let fix = "give relay and sweeper the same value";
                self.report(
                    "publisher-settings",
                    outbox,
                    format!("relay and sweeper have different {setting}"),
                    cost,
                    fix,
                );
            }
        }
    }

    fn check_pending_index(&mut self, outbox: &str, table: &Table) {
        if !table.has_index("pending", [("pending", true), ("sk", true)]) {
            self.report(
                "outbox-index",
                outbox,
                "it keeps published events, but has no index \"pending\" with the keys pending and sk",
                "the sweeper fails, so events that the relay could not publish are never published",
                "add the index, as docs/cli.md#keep-events describes",
            );
        }
    }

    fn check_relay(&mut self, relay: &Function) {
        let name = relay.name.as_str();
        for mapping in relay.mappings.iter().filter(|mapping| mapping.source.is_stream()) {
            self.check_reports_failures(name, mapping);
            self.check_stream_start(name, mapping);
            self.check_stream_order(relay, mapping);
            self.check_stream_failures(name, mapping);
            self.check_stream_filter(relay, mapping);
        }
    }

    /// Checks that the relay reads the stream, and from its beginning.
    fn check_stream_start(&mut self, name: &str, mapping: &Mapping) {
        if matches!(mapping.state.as_str(), "Disabled" | "Disabling") {
            self.report(
                "relay-paused",
                name,
                "its event source mapping is disabled",
                WAIT_FOR_SWEEPER,
                Command::aws("lambda update-event-source-mapping --enabled").option("uuid", &mapping.id),
            );
        } else if let Some(problem) = &mapping.problem {
            self.report(
                "relay-problem",
                name,
                format!("the last result of its event source mapping is {problem:?}"),
                WAIT_FOR_SWEEPER,
                "if Lambda cannot read the stream, allow the relay's role dynamodb:DescribeStream, GetRecords, GetShardIterator and \
                 ListStreams, and check the table's KMS key; if the function fails, read its log",
            );
        }
        if mapping.starts_at_latest {
            self.report(
                "starting-position",
                name,
                "it starts at the end of the stream (LATEST)",
                "events that are written before its first poll wait for the sweeper",
                "set StartingPosition to TRIM_HORIZON; CloudFormation needs two deployments for that: remove the mapping, and then add it \
                 again",
            );
        }
    }

    /// Checks that the relay keeps the order of the stream if a destination needs it, and otherwise limits its retries.
    fn check_stream_order(&mut self, relay: &Function, mapping: &Mapping) {
        let name = relay.name.as_str();
        let keeps_order = relay.has_fifo_route();

        if mapping.gives_up && keeps_order {
            self.report(
                "stream-order",
                name,
                "it gives up failing stream records, although its destinations need their order",
                "later events reach a FIFO destination before the event of such a record",
                "set MaximumRetryAttempts and MaximumRecordAgeInSeconds to -1",
            );
        }
        if keeps_order && mapping.parallelization.is_some_and(|factor| factor > 1) {
            self.report(
                "stream-parallelization",
                name,
                "several of its invocations process one shard, although its destinations need their order",
                "the events of one aggregate reach a FIFO destination out of order",
                "set ParallelizationFactor to 1",
            );
        }
        if !mapping.gives_up && !keeps_order {
            self.report(
                "stream-retries",
                name,
                "it retries a failing stream record without limit",
                "one record stops a shard for up to 24 hours, and then others are lost from the stream",
                "set MaximumRetryAttempts and MaximumRecordAgeInSeconds",
            );
        }
    }

    fn check_stream_failures(&mut self, name: &str, mapping: &Mapping) {
        match &mapping.failure_destination {
            Some(arn) if arn.is_queue() => drop(self.find_queue(arn)),
            None => self.report(
                "stream-failures",
                name,
                "stream records that it gives up leave no trace",
                "nobody notices that the sweeper does the work of the relay",
                "add a DestinationConfig with a queue for failures",
            ),
            Some(_) => (),
        }
    }

    fn check_stream_filter(&mut self, relay: &Function, mapping: &Mapping) {
        let name = relay.name.as_str();
        if !mapping.has_filter {
            self.report(
                "stream-filter",
                name,
                "it also runs for rows that were deleted after their publication",
                "each event is paid for twice",
                format!(r#"add a filter with the patterns {{"eventName":["INSERT"]}} and {}"#, heads_pattern()),
            );
        }
        // A function without routes is no relay. It can archive deleted rows, for example.
        if relay.setting(Setting::Routes).is_some() && !passes_inserts(&mapping.filter_patterns) {
            self.report(
                "stream-filter-pattern",
                name,
                "the filter of its event source mapping lets no INSERT record through",
                WAIT_FOR_SWEEPER,
                r#"use the pattern {"eventName":["INSERT"]}"#,
            );
        }
        let mut functions = self.facts.system.functions.iter();
        let has_heads = functions
            .any(|one| one.has_format_10() && one.setting(Setting::OutboxTable) == relay.setting(Setting::OutboxTable));
        if has_heads && relay.has_fifo_route() && !passes_heads(&mapping.filter_patterns) {
            self.report(
                "stream-filter-pattern",
                name,
                "the filter of its event source mapping does not let every head through",
                "the events of FIFO destinations wait 23 hours for the sweeper, and can lose their order",
                format!("add the pattern {}", heads_pattern()),
            );
        }
    }
}

/// Returns whether the routes of two relays match the same events. A default route is compared only with another one,
/// because the stream's filter can leave it the events without a route of their own.
fn has_fifo_default(relay: &Function) -> bool {
    let routes = relay.setting(Setting::Routes).and_then(|routes| routes.parse::<Routes>().ok());
    routes.is_some_and(|routes| routes.destinations("*", "").iter().any(Destination::is_fifo))
}

fn share_events(one: &Function, other: &Function) -> bool {
    let names = |relay: &Function| -> Vec<String> {
        let routes = relay.setting(Setting::Routes).and_then(|json| serde_json::from_str::<Value>(json).ok());
        routes.iter().filter_map(Value::as_object).flat_map(|routes| routes.keys().cloned()).collect()
    };
    // `Order` matches the events of `Order/OrderShipped` too.
    let includes = |general: &str, name: &str| name == general || name.split('/').next() == Some(general);
    let others = names(other);
    names(one).iter().any(|name| others.iter().any(|other| includes(name, other) || includes(other, name)))
}
