//! Builds the facts of the system in `infra/check/mistakes.json`.

use std::collections::{BTreeSet, HashMap};
use std::sync::LazyLock;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::deployment::facts::alarms::{Alarm, AlarmTopic};
use crate::deployment::facts::topics::{DEFAULT_TOPIC_BYTES, Topic};
use crate::deployment::facts::{Facts, Key, Table};
use crate::deployment::queue::Queue;
use crate::deployment::senders::Senders;
use crate::deployment::subscriptions::{Subscription, Subscriptions};
use crate::deployment::system::{Function, Mapping, System};

const STREAM: &str = "arn:aws:dynamodb:r:1:table/outbox/stream/2026";
pub(super) const ALARMS: &str = "arn:aws:sns:r:1:alarms";
pub(super) const QUEUE: &str = "arn:aws:sqs:r:1:billing-queue";
pub(super) const DEAD: &str = "arn:aws:sqs:r:1:billing-dead";
pub(super) const RELAY_DEAD: &str = "arn:aws:sqs:r:1:relay-dead";

pub(super) static CASES: LazyLock<Value> = LazyLock::new(|| {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../check/mistakes.json");
    serde_json::from_str(&std::fs::read_to_string(file).unwrap()).unwrap()
});

pub(super) fn function(name: &str, settings: &[(&str, &str)], mappings: Vec<Mapping>) -> Function {
    let routes = r#"{"Order": ["arn:aws:sns:r:1:orders"]}"#;
    let common = [
        ("OUTBOX_TABLE", "outbox"),
        ("OUTBOX_FORMAT", "10"),
        ("QUARANTINE_TABLE", "quarantine"),
        ("ROUTES", routes),
        ("OUTBOX_KEEP_DAYS", "7"),
    ];
    Function {
        name: name.to_owned(),
        arn: format!("arn:aws:lambda:r:1:function:{name}"),
        settings: common.iter().chain(settings).map(|&(name, value)| (name.to_owned(), value.to_owned())).collect(),
        mappings,
        ..Function::default()
    }
}

/// The system with a change.
pub(super) struct Changed<'a>(pub(super) &'a Value);

impl Changed<'_> {
    pub(super) fn facts(&self) -> Facts {
        let dead = Queue { arn: DEAD.into(), retention: self.days("dead_letters.days"), ..Queue::default() };
        let queues = [self.queue(), dead, Queue { arn: RELAY_DEAD.into(), ..Queue::default() }];
        Facts {
            system: System { functions: [self.consumers(), self.publishers()].concat(), ..System::default() },
            subscriptions: Subscriptions { all: self.subscriptions(), ..Subscriptions::default() },
            senders: Senders::default(),
            denied_topics: BTreeSet::new(),
            broken: Vec::new(),
            topics: [(
                self.topic(),
                Topic { max_bytes: Some(DEFAULT_TOPIC_BYTES), subscribers: self.subscriptions().len() },
            )]
            .into(),
            queues: queues.map(|queue| (queue.arn.clone(), queue)).into(),
            tables: ["inbox", "quarantine", "pending_calls", "outbox", "timers"]
                .map(|name| (name.to_owned(), self.table(name)))
                .into(),
            scheduled: [
                self.only("sweeper.scheduled", "outbox-sweeper"),
                self.only("timers.scheduled", "outbox-timers"),
            ]
            .into_iter()
            .flatten()
            .collect(),
            alarms: self.alarms(),
            alarm_topics: [(ALARMS.to_owned(), AlarmTopic::Delivers)].into(),
            without_logs: (!self.get::<bool>("consumer.writes_logs"))
                .then(|| "billing".to_owned())
                .into_iter()
                .collect(),
            keys: [].into(),
        }
    }

    fn get<T: DeserializeOwned>(&self, name: &str) -> T {
        serde_json::from_value(self.0.get(name).unwrap_or(&CASES["system"][name]).clone()).expect(name)
    }

    fn only(&self, switch: &str, text: &str) -> Option<String> {
        self.get::<bool>(switch).then(|| text.to_owned())
    }

    fn days(&self, name: &str) -> Duration {
        Duration::from_secs(self.get::<u64>(name) * 86_400)
    }

    fn topic(&self) -> String {
        format!("arn:aws:sns:r:1:orders{}", self.only("topic.fifo", ".fifo").unwrap_or_default())
    }

    fn queue(&self) -> Queue {
        let policy = json!({"Statement": {"Effect": "Allow", "Principal": {"Service": "sns.amazonaws.com"},
            "Action": ["sqs:SendMessage"], "Condition": {"ArnEquals": {"aws:SourceArn": self.topic()}}}});
        let max_receive_count: Option<u32> = self.get("queue.max_receive_count");
        Queue {
            arn: format!("{QUEUE}{}", self.only("queue.fifo", ".fifo").unwrap_or_default()),
            visibility_timeout: Duration::from_secs(self.get("queue.visibility_timeout")),
            retention: self.days("queue.days"),
            dead_letters: max_receive_count.map(|_| DEAD.into()),
            max_receive_count,
            max_bytes: self.get("queue.max_bytes"),
            kms_key: self.get("queue.key"),
            policy: if self.get("queue.allows_topic") { policy } else { Value::Null },
            ..Queue::default()
        }
    }

    fn subscriptions(&self) -> Vec<Subscription> {
        let subscription = |queue| Subscription {
            topic: self.topic(),
            sender: self.topic(),
            queue,
            dead_letters: self.only("subscription.dead_letters", DEAD),
            filter: self.get("subscription.filter"),
            ..Subscription::default()
        };
        let queues = [self.only("subscription.exists", &self.queue().arn), self.only("dead_letters.shared", "other")];
        queues.into_iter().flatten().map(subscription).collect()
    }

    fn table(&self, name: &str) -> Table {
        let is_string = self.get::<String>(&format!("{name}.key_type")) == "S";
        let keys: Vec<String> = self.get(&format!("{name}.keys"));
        let index = |index: String| {
            let keys: Vec<(String, String)> = self.get(&format!("{name}.index_keys"));
            (index, keys.into_iter().map(|(name, kind)| Key { name, is_string: kind == "S" }).collect())
        };
        Table {
            keys: keys.into_iter().map(|name| Key { name, is_string }).collect(),
            stream: self.get(&format!("{name}.stream")),
            stream_arn: Some(STREAM.into()),
            indexes: self.get::<Vec<String>>(&format!("{name}.indexes")).into_iter().map(index).collect(),
            ttl: self.get(&format!("{name}.ttl")),
        }
    }

    fn mapping(&self, of: &str, source: String) -> Mapping {
        Mapping {
            source,
            state: if self.get(&format!("{of}.enabled")) { "Enabled" } else { "Disabled" }.into(),
            reports_failures: self.get(&format!("{of}.reports_failures")),
            ..Mapping::default()
        }
    }

    fn consumers(&self) -> Vec<Function> {
        let mapping = Mapping {
            batch_size: self.get("consumer.batch_size"),
            batching_window: Duration::from_secs(self.get("consumer.batching_window")),
            limits_concurrency: self.get("consumer.limits_concurrency"),
            ..self.mapping("consumer", self.queue().arn)
        };
        let count = self.queue().max_receive_count.unwrap_or_default().to_string();
        let settings = [
            ("CONSUMER_NAME", "billing"),
            ("INBOX_TABLE", "inbox"),
            ("PENDING_CALLS_TABLE", "pending_calls"),
            ("MAX_RECEIVE_COUNT", count.as_str()),
        ];
        let mut billing = function("billing", &settings, vec![mapping]);
        billing.timeout = Duration::from_secs(self.get("consumer.timeout"));
        billing.settings.extend(self.get::<HashMap<String, String>>("consumer.settings"));
        billing.settings.retain(|name, _| name != "QUARANTINE_TABLE" || self.get("consumer.quarantine"));
        let timers = self.only("timers.exists", "timers").filter(|_| self.get("timers.checked"));
        billing.settings.extend(timers.map(|table| ("TIMERS_TABLE".to_owned(), table)));
        billing
            .settings
            .insert("OUTBOX_FORMAT".to_owned(), self.get::<Option<String>>("outbox.format").unwrap_or_default());
        // As `Function::new` does.
        billing.settings.retain(|_, value| !value.is_empty());
        let twin = self.only("consumer.twin", "twin").map(|name| Function { name, ..billing.clone() });
        [billing].into_iter().chain(twin).collect()
    }

    fn publishers(&self) -> Vec<Function> {
        let stream = format!("{STREAM}{}", self.only("relay.old_stream", "-old").unwrap_or_default());
        let mapping = Mapping {
            failure_destination: self.only("relay.failure_queue", RELAY_DEAD),
            starts_at_latest: self.get::<String>("relay.starting_position") == "LATEST",
            gives_up: self.get("relay.gives_up"),
            has_filter: self.get("relay.filter"),
            filter_patterns: self.get::<Vec<Value>>("relay.patterns").iter().map(Value::to_string).collect(),
            parallelization: self.get("relay.parallelization"),
            ..self.mapping("relay", stream)
        };
        let routes = json!({"Order": [self.topic()]}).to_string();
        let keep_days = self.get::<u16>("outbox.keep_days").to_string();
        let settings = [("ROUTES", routes.as_str()), ("OUTBOX_KEEP_DAYS", keep_days.as_str())];
        let mut sweeper = function("outbox-sweeper", &settings, Vec::new());
        sweeper.settings.extend(self.get::<HashMap<String, String>>("sweeper.settings"));
        let relays = ["outbox-relay", "second-relay"].into_iter().take(self.get("relay.count"));
        let mut firing = function("outbox-timers", &[("SWEEP", "timers"), ("TIMERS_TABLE", "timers")], Vec::new());
        firing.settings.retain(|name, _| name != "ROUTES" || self.get("timers.routes"));
        let firing = (self.get("timers.exists") && self.get("timers.function")).then_some(firing);
        relays.map(|name| function(name, &settings, vec![mapping.clone()])).chain([sweeper]).chain(firing).collect()
    }

    fn alarms(&self) -> BTreeSet<Alarm> {
        let (queue, topic) = (self.queue(), self.topic());
        let alarms = [
            ("NumberOfNotificationsFailed", crate::deployment::queue::name(&topic)),
            ("ApproximateNumberOfMessagesVisible", "billing-dead"),
            ("ApproximateNumberOfMessagesNotVisible", queue.name()),
            ("Receives", "billing"),
            ("Unhandled", "billing"),
            ("Quarantined", "billing"),
            ("Quarantined", "outbox-relay"),
            ("Quarantined", "outbox-sweeper"),
            ("BacklogAge", "outbox-sweeper"),
            ("TimerLateSeconds", "outbox-timers"),
            ("Mistakes", ""),
        ];
        let without: Option<String> = self.get("alarms.without");
        let missing_data = |of| if of == "outbox-timers" { "timers.missing_run" } else { "alarms.missing_sweep" };
        let alarms = alarms.map(|(metric, of)| Alarm {
            namespace: match metric {
                "NumberOfNotificationsFailed" => "AWS/SNS",
                _ if metric.starts_with("Approximate") => "AWS/SQS",
                _ => "oncebox",
            }
            .into(),
            metric: metric.into(),
            of: of.into(),
            fires_without_data: self.get::<String>(missing_data(of)) == "breaching",
            actions: self.only("alarms.notify", ALARMS).into_iter().collect(),
        });
        alarms.into_iter().filter(|alarm| Some(&alarm.metric) != without.as_ref()).collect()
    }
}
