//! Checks a timers table, and the function that fires its timers.

use super::doctor::Doctor;
use crate::deployment::system::{Function, Setting};

const NEVER_FIRE: &str = "timers never fire";

impl Doctor<'_> {
    pub(super) fn check_timers(&mut self) {
        let system = &self.facts.system;
        for function in system.functions.iter().filter(|function| function.fires_timers()) {
            self.check_firing(function);
            self.check_consumers_of(function);
        }
        for name in system.values(Setting::TimersTable) {
            let users =
                || system.functions.iter().filter(|function| function.setting(Setting::TimersTable) == Some(name));
            match users().find(|function| function.fires_timers()) {
                None => self.report(
                    "timers-function",
                    name,
                    "no function fires its timers",
                    NEVER_FIRE,
                    "deploy the sweeper's binary as a second function with SWEEP=timers, TIMERS_TABLE and OUTBOX_TABLE",
                ),
                Some(firing) => {
                    let outbox = firing.setting(Setting::OutboxTable);
                    let is_other =
                        |user: &&Function| user.setting(Setting::OutboxTable).is_some_and(|own| Some(own) != outbox);
                    if let Some(other) = users().find(is_other) {
                        self.report(
                            "timers-outbox",
                            name,
                            format!("{} and {} do not have the same OUTBOX_TABLE", firing.name, other.name),
                            "a timer fires into another outbox than that of its entity, or not at all",
                            "give each outbox its own timers table, with its own function",
                        );
                    }
                }
            }
            self.check_keys(name, &["pk", "sk"], "use a table with these keys");
            let Some(table) = self.facts.tables.get(name) else { continue };
            if !table.has_index("due", [("due_shard", false), ("due_at", false)]) {
                self.report(
                    "timers-index",
                    name,
                    "it has no index \"due\" with the keys due_shard and due_at (both numbers)",
                    NEVER_FIRE,
                    "add the index, as docs/reference.md describes",
                );
            }
            // No waiting timer has `expires_at`.
            if table.ttl.as_deref().is_some_and(|attribute| attribute != "expires_at") {
                let cost = "timers can disappear before they fire";
                self.report("unexpected-ttl", name, "its rows expire", cost, "use the TTL attribute expires_at");
            } else if users().any(|user| user.fires_timers()) {
                self.check_ttl(name, "expires_at", "timers-ttl", "fired timers are kept and paid for without end");
            }
        }
    }

    /// The functions of one stack share their namespace. A consumer without an inbox applies every event in any case.
    fn check_consumers_of(&mut self, firing: &Function) {
        let is_unchecked = |consumer: &&Function| {
            consumer.namespace() == firing.namespace()
                && consumer.setting(Setting::InboxTable).is_some()
                && consumer.setting(Setting::TimersTable).is_none()
        };
        let facts = self.facts;
        for consumer in facts.system.consumers().filter(is_unchecked) {
            self.report(
                "timers-consumer",
                &consumer.name,
                "it has no TIMERS_TABLE",
                "it applies the event of a timer that was cancelled or moved after it had fired",
                "set TIMERS_TABLE, and allow what docs/how-to/timers.md#turn-timers-on lists",
            );
        }
    }

    fn check_firing(&mut self, function: &Function) {
        const METRIC: &str = "TimerLateSeconds";
        let name = function.name.as_str();
        if function.setting(Setting::TimersTable).is_none() {
            let problem = "it has SWEEP=timers, but no TIMERS_TABLE";
            self.report(
                "timers-function",
                name,
                problem,
                "it cannot start",
                "set TIMERS_TABLE, or remove the function",
            );
        }
        if !self.facts.scheduled.contains(name) {
            self.report(
                "timers-schedule",
                name,
                "no enabled schedule starts it",
                NEVER_FIRE,
                "start it every minute with an EventBridge rule or with EventBridge Scheduler",
            );
        }
        let mut alarms = self.facts.alarms.iter().filter(|alarm| alarm.metric == METRIC && alarm.of == name);
        let (problem, fix) = if !self.has_alarm(METRIC, name) {
            ("there is no alarm on its metric TimerLateSeconds", "add the alarm of docs/operations.md")
        } else if !alarms.any(|alarm| alarm.fires_without_data && alarm.namespace == function.namespace()) {
            ("its alarm on TimerLateSeconds is silent without data", "set TreatMissingData to breaching")
        } else {
            return;
        };
        self.report("timers-alarm", name, problem, "nobody notices that timers do not fire", fix);
    }
}
