//! Gathers the facts about the deployment that the rules check.
//!
//! Each file here reads one kind of fact that the rest of the model does without.

pub(crate) mod alarms;
mod denied_topics;
mod empty_logs;
mod keys;
mod schedules;
pub(crate) mod topics;

use std::collections::{BTreeMap, BTreeSet};

use aws_sdk_dynamodb::operation::describe_table::DescribeTableError;
use aws_sdk_dynamodb::types::{KeySchemaElement, ScalarAttributeType, TableDescription, TimeToLiveStatus};
use futures::stream::{self, StreamExt, TryStreamExt};
use serde_json::Value;

use self::alarms::{Alarm, AlarmTopic};
use self::empty_logs::without_logs;
use self::schedules::scheduled;
use self::topics::Topic;
use super::connections::{Broken, Connections};
use super::queue::Queue;
use super::senders::Senders;
use super::subscriptions::Subscriptions;
use super::system::{CONCURRENT_REQUESTS, Function, Setting, System};
use crate::aws::Aws;
use crate::aws::address::Address;
use crate::failure::Failure;

/// Everything that the checks need.
#[derive(Debug, Clone, Default)]
pub(crate) struct Facts {
    pub(crate) system: System,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) senders: Senders,
    /// The ARNs of a consumer's queue, and of a topic that it is subscribed to but does not admit.
    pub(crate) denied_topics: BTreeSet<(String, String)>,
    pub(crate) broken: Vec<Broken>,
    /// The topics and event buses of the routes, by ARN.
    pub(crate) topics: BTreeMap<String, Topic>,
    /// The queues of the consumers, and those for failures, by ARN. Those that cannot be found are missing.
    pub(crate) queues: BTreeMap<String, Queue>,
    /// By name. A table that does not exist is missing.
    pub(crate) tables: BTreeMap<String, Table>,
    /// The names of functions that a schedule starts.
    pub(crate) scheduled: BTreeSet<String>,
    /// All alarms of the Region.
    pub(crate) alarms: BTreeSet<Alarm>,
    /// The topics that the system's alarms notify, by ARN. Those that cannot be read are missing.
    pub(crate) alarm_topics: BTreeMap<String, AlarmTopic>,
    /// The names of functions that have run without writing to their log.
    pub(crate) without_logs: BTreeSet<String>,
    /// The policies of this account's keys that encrypt queues, by the name that the queue uses.
    pub(crate) keys: BTreeMap<String, Value>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Table {
    /// The partition key, and the sort key if there is one.
    pub(crate) keys: Vec<Key>,
    /// What the stream contains, or `None` without a stream.
    pub(crate) stream: Option<String>,
    /// The ARN of the stream, which changes if it is created again.
    pub(crate) stream_arn: Option<String>,
    /// The keys of each global index.
    pub(crate) indexes: BTreeMap<String, Vec<Key>>,
    /// The TTL attribute, if TTL is enabled.
    pub(crate) ttl: Option<String>,
}

impl Table {
    /// Returns whether an index has these keys: their names, and whether they are strings.
    pub(crate) fn has_index(&self, name: &str, keys: [(&str, bool); 2]) -> bool {
        self.indexes.get(name).is_some_and(|found| found.iter().map(|key| (key.name.as_str(), key.is_string)).eq(keys))
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Key {
    pub(crate) name: String,
    pub(crate) is_string: bool,
}

impl Key {
    fn new(table: &TableDescription, key: &KeySchemaElement) -> Self {
        let name = key.attribute_name();
        let attribute = table.attribute_definitions().iter().find(|attribute| attribute.attribute_name() == name);
        let is_string = attribute.is_some_and(|attribute| *attribute.attribute_type() == ScalarAttributeType::S);
        Self { name: name.to_owned(), is_string }
    }
}

impl Facts {
    pub(crate) async fn read(aws: &Aws, system: System) -> Result<Self, Failure> {
        let (queues, tables, scheduled, alarms) =
            futures::try_join!(queues(aws, &system), tables(aws, &system), scheduled(aws, &system), alarms::read(aws))?;
        let mut connections = Connections::of_queues(aws, &system, queues.values().cloned()).await;
        let subscriptions = connections.own_subscriptions.clone();
        subscriptions.check_read()?;
        let senders = Senders::read(aws, &system, &mut connections).await;
        connections.try_other_accounts(aws, &system).await.into_iter().for_each(|gap| aws.gaps.add_expected(gap));
        let broken = system.consumers().flat_map(|consumer| connections.broken(consumer)).collect();

        for subscription in subscriptions.all.iter().chain(&senders.subscriptions) {
            if let Some(queue) =
                queues.get(&subscription.queue).filter(|queue| subscription.is_admitted_by(queue).is_none())
            {
                let (queue, sender) = (queue.name(), &subscription.sender);
                aws.gaps.add(format!(
                    "the policy of the queue {queue} could not be evaluated; check that it lets {sender} send"
                ));
            }
        }

        let names: BTreeSet<&String> = queues.values().filter_map(|queue| queue.kms_key.as_ref()).collect();
        let sources = system.consumers().flat_map(Function::queues).map(|mapping| &mapping.source);
        let unread =
            sources.filter(|arn| !queues.contains_key(*arn)).chain(&subscriptions.remote).chain(names.iter().copied());
        for arn in unread.filter(|arn| system.is_remote(arn)) {
            aws.gaps.add_expected(format!("{arn} was not checked, because it is in another account or Region"));
        }
        let mut keys = BTreeMap::new();
        for name in names.into_iter().filter(|name| !system.is_remote(name)) {
            keys.insert(name.clone(), keys::policy(aws, name).await?);
        }
        let topics = topics::read(aws, &system, &subscriptions).await;
        let denied_topics = denied_topics::read(aws, &system, &queues).await;
        let without_logs = without_logs(aws, &system, &scheduled).await;
        let alarm_topics = BTreeMap::new();
        let mut facts = Self {
            system,
            subscriptions,
            senders,
            denied_topics,
            broken,
            topics,
            queues,
            tables,
            scheduled,
            alarms,
            alarm_topics,
            without_logs,
            keys,
        };
        let actions = facts.own_alarms().flat_map(|alarm| alarm.actions.iter().cloned()).collect();
        facts.alarm_topics = alarms::topics(aws, &facts.system, actions).await;
        Ok(facts)
    }

    /// Returns the alarms on the system's functions and queues.
    pub(crate) fn own_alarms(&self) -> impl Iterator<Item = &Alarm> {
        self.alarms.iter().filter(|alarm| {
            let mut functions = self.system.functions.iter();
            match alarm.namespace.as_str() {
                "AWS/SQS" => self.queues.values().any(|queue| queue.name() == alarm.of),
                "AWS/Lambda" => functions.any(|function| function.name == alarm.of),
                namespace => functions.any(|function| {
                    function.namespace() == namespace && ["", &*function.name, function.owner()].contains(&&*alarm.of)
                }),
            }
        })
    }
}

async fn queues(aws: &Aws, system: &System) -> Result<BTreeMap<String, Queue>, Failure> {
    let read = |arns: BTreeSet<String>| async move {
        let queues = stream::iter(arns).map(|arn| async move { Queue::read(aws, &arn).await });
        let queues: Vec<Option<Queue>> = queues.buffered(CONCURRENT_REQUESTS).try_collect().await?;
        Ok::<Vec<Queue>, Failure>(queues.into_iter().flatten().collect())
    };
    let sources = system.consumers().flat_map(Function::queues).map(|mapping| &mapping.source);
    let mappings = system.functions.iter().flat_map(|function| &function.mappings);
    let failures = mappings.filter_map(|mapping| mapping.failure_destination.as_ref());
    let failures = failures.filter(|arn| arn.is_queue());
    let mut queues = read(sources.chain(failures).cloned().collect()).await?;
    queues.extend(read(queues.iter().filter_map(|queue| queue.dead_letters.clone()).collect()).await?);
    Ok(queues.into_iter().map(|queue| (queue.arn.clone(), queue)).collect())
}

async fn tables(aws: &Aws, system: &System) -> Result<BTreeMap<String, Table>, Failure> {
    let names: BTreeSet<&str> = Setting::ALL_TABLES.into_iter().flat_map(|setting| system.values(setting)).collect();
    let tables = stream::iter(names).map(|name| async move {
        let described = match aws.dynamodb.describe_table().table_name(name).send().await {
            Ok(described) => described.table,
            Err(error) if error.as_service_error().is_some_and(DescribeTableError::is_resource_not_found_exception) => {
                return Ok(None);
            }
            Err(error) => return Err(Failure::of(format!("read the table {name}"))(error)),
        };
        let ttl = aws.dynamodb.describe_time_to_live().table_name(name).send().await;
        let ttl = ttl.map_err(Failure::of(format!("read the TTL of the table {name}")))?.time_to_live_description;
        let is_enabled =
            |status: &TimeToLiveStatus| matches!(status, TimeToLiveStatus::Enabled | TimeToLiveStatus::Enabling);
        let ttl = ttl.filter(|ttl| ttl.time_to_live_status().is_some_and(is_enabled));
        let Some(described) = described else { return Ok(None) };
        let stream = described.stream_specification().filter(|stream| stream.stream_enabled());
        let keys = |schema: &[KeySchemaElement]| schema.iter().map(|key| Key::new(&described, key)).collect();
        let indexes = described.global_secondary_indexes().iter();
        let table = Table {
            keys: keys(described.key_schema()),
            stream: stream.and_then(|stream| stream.stream_view_type()).map(|view| view.as_str().to_owned()),
            stream_arn: described.latest_stream_arn().map(str::to_owned),
            indexes: indexes.filter_map(|index| Some((index.index_name.clone()?, keys(index.key_schema())))).collect(),
            ttl: ttl.and_then(|ttl| ttl.attribute_name),
        };
        Ok(Some((name.to_owned(), table)))
    });
    let tables: Vec<Option<(String, Table)>> = tables.buffered(CONCURRENT_REQUESTS).try_collect().await?;
    Ok(tables.into_iter().flatten().collect())
}
