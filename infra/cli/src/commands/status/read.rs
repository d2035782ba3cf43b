//! Reads the figures. A part that cannot be read is left out, and noted as a gap.

use std::collections::BTreeSet;

use futures::stream::{self, StreamExt};
use oncebox::dynamodb::Item;
use oncebox::operations::StoredEvent;

use super::concerns::Health;
use super::figures::{Consumer, MAX_COUNTED, MissingQueue, Outbox, Relay, Retrying, Status};
use crate::aws::Aws;
use crate::aws::address::Address;
use crate::deployment::queue::{self, Queue};
use crate::deployment::system::{CONCURRENT_REQUESTS, Function, Mapping, Setting, System};
use crate::failure::Failure;
use crate::monitoring::logs::{self, FailedAttempt};
use crate::monitoring::metrics::{Metric, Metrics};
use crate::shell::Suggest;
use crate::tables::audit;
use crate::tables::existing_keys;
use crate::tables::inbox;
use crate::tables::outbox::is_published;
use crate::tables::reader::Reader;
use crate::text::text;
use crate::wording;

/// Failed events of a consumer that are looked up in its inbox.
const MAX_CHECKED: usize = 20;

/// The unpublished rows of an outbox. [`Outbox`] explains the fields.
#[derive(Default)]
struct Backlog {
    unpublished: usize,
    has_more: bool,
    /// When the oldest event was written, with its id and its entity.
    oldest: Option<(i64, (String, String))>,
    unreadable: usize,
    first_unreadable: Option<String>,
}

pub(crate) async fn run(aws: &Aws, system: &System) -> Health {
    let metrics = aws.gaps.note(Metrics::read(aws, system).await);
    with_metrics(aws, system, metrics.as_ref()).await
}

/// Reads everything except the metrics, which a page uses for a whole minute.
pub(crate) async fn with_metrics(aws: &Aws, system: &System, metrics: Option<&Metrics>) -> Health {
    let outboxes = stream::iter(system.values(Setting::OutboxTable)).map(|table| outbox(aws, system, metrics, table));
    let queues = system.consumers().flat_map(|function| function.queues().map(move |one| (function, one)));
    let consumers = stream::iter(queues).map(|(function, one)| consumer(aws, system, metrics, function, one));
    let timers = stream::iter(system.values(Setting::TimersTable)).then(|table| super::timers::read(aws, table));
    let (timers, outboxes, consumers, counted): (Vec<_>, Vec<_>, Vec<_>, _) = futures::join!(
        timers.collect(),
        outboxes.buffered(CONCURRENT_REQUESTS).collect(),
        consumers.buffered(CONCURRENT_REQUESTS).collect(),
        super::quarantine::read(aws, system)
    );
    let mistakes = match metrics {
        Some(metrics) => super::mistakes::read(aws, system, metrics).await,
        None => Vec::new(),
    };
    let (is_quarantine_read, counted) = (counted.is_ok(), aws.gaps.note(counted).unwrap_or_default());
    Health::of(Status {
        mistakes,
        outboxes: outboxes.into_iter().filter_map(|outbox| aws.gaps.note(outbox)).collect(),
        consumers: consumers.into_iter().filter_map(|consumer| aws.gaps.note(consumer)).collect(),
        timers: timers.into_iter().filter_map(|timers| aws.gaps.note(timers)).collect(),
        is_quarantine_read,
        quarantine: counted.messages,
        quarantine_has_more: counted.has_more,
        exact_owners: counted.exact_owners,
        scope: system.scope.clone(),
    })
}

async fn outbox(aws: &Aws, system: &System, metrics: Option<&Metrics>, table: &str) -> Result<Outbox, Failure> {
    let Backlog { unpublished, has_more, oldest, unreadable, first_unreadable } = backlog(aws, system, table).await?;
    let mut relays = Vec::new();
    for function in system.relays(table) {
        relays.push(relay(aws, system, metrics, table, function).await?);
    }

    let (oldest, oldest_event) = oldest.unzip();
    let (oldest_event, oldest_aggregate) = oldest_event.unzip();
    let oldest_seconds = oldest.map(|at| wording::age(at, aws.database.now()).as_secs()).unwrap_or_default();
    let table = table.to_owned();
    Ok(Outbox {
        table,
        unpublished,
        has_more,
        oldest_seconds,
        oldest_event,
        oldest_aggregate: oldest_aggregate.unwrap_or_default(),
        unreadable,
        first_unreadable,
        relays,
    })
}

/// Counts the unpublished rows of an outbox, and notes a gap if there are too many.
async fn backlog(aws: &Aws, system: &System, table: &str) -> Result<Backlog, Failure> {
    // Where published events are kept, this index has the others.
    let index = (system.keep_days(table) > 0).then_some("pending");
    let mut reader = Reader::scan(aws, table).index(index).max_rows(MAX_COUNTED).showing("unpublished events");
    let mut backlog = Backlog::default();
    while let Some(rows) = reader.next().await.map_err(Failure::of(format!("read the outbox {table}")))? {
        rows.iter().filter(|item| !is_published(item)).for_each(|item| backlog.add(item));
    }

    backlog.has_more = !reader.is_complete();
    if backlog.has_more {
        let remedy = match index {
            Some(_) => text!("this counts all: ") + Suggest::Reconcile.within(&system.scope),
            None => "see the sweeper's metric BacklogAge".into(),
        };
        aws.gaps.add(text!("the backlog of {table} is too large to count, so older events can wait; ") + remedy);
    }
    Ok(backlog)
}

impl Backlog {
    fn add(&mut self, item: &Item) {
        let Some(event) = StoredEvent::read(item) else {
            self.unreadable += 1;
            let key = ["pk", "sk"].map(|name| item.get(name).and_then(|value| value.as_s().ok()).map_or("", |key| key));
            self.first_unreadable.get_or_insert_with(|| key.join(" "));
            return;
        };
        self.unpublished += 1;
        // The row of another program can have no time.
        let written = Some((event.created_at, (event.event_id, event.aggregate))).filter(|(at, _)| *at > 0);
        self.oldest = self.oldest.take().into_iter().chain(written).min();
    }
}

async fn relay(
    aws: &Aws,
    system: &System,
    metrics: Option<&Metrics>,
    table: &str,
    relay: &Function,
) -> Result<Relay, Failure> {
    let (mut failure_queue, mut dead_letters, mut missing_queues) = (String::new(), 0, Vec::new());
    let destinations = relay.mappings.iter().filter_map(|mapping| mapping.failure_destination.as_ref());
    // Lambda can also send them to a topic or a bucket.
    for arn in destinations.filter(|arn| arn.is_queue()) {
        queue::name(arn).clone_into(&mut failure_queue);
        dead_letters += read_queue(aws, system, arn, &mut missing_queues).await?.waiting;
    }
    Ok(Relay {
        name: relay.name.clone(),
        is_paused: relay.mappings.iter().filter(|one| one.reads_table(table)).all(Mapping::is_disabled),
        lag_millis: metrics.and_then(|metrics| metrics.latest(Metric::StreamLag, &relay.name)),
        failure_queue,
        dead_letters,
        missing_queues,
    })
}

/// Reads a queue, or adds it to the missing ones.
async fn read_queue(aws: &Aws, system: &System, arn: &str, missing: &mut Vec<MissingQueue>) -> Result<Queue, Failure> {
    let queue = Queue::read(aws, arn).await?;
    if queue.is_none() {
        let (name, is_remote) = (queue::name(arn).to_owned(), system.is_remote(arn));
        if is_remote {
            aws.gaps
                .add_expected(format!("the queue {name} is not counted, because its account does not let you read it"));
        }
        missing.push(MissingQueue { name, is_remote });
    }
    Ok(queue.unwrap_or_default())
}

async fn consumer(
    aws: &Aws,
    system: &System,
    metrics: Option<&Metrics>,
    function: &Function,
    mapping: &Mapping,
) -> Result<Consumer, Failure> {
    let (arn, mut missing_queues) = (&mapping.source, Vec::new());
    let queue = read_queue(aws, system, arn, &mut missing_queues).await?;
    let is_empty = missing_queues.is_empty() && queue.waiting + queue.in_flight == 0;
    let dead_letters = match &queue.dead_letters {
        Some(arn) => read_queue(aws, system, arn, &mut missing_queues).await?.waiting,
        None => 0,
    };
    // A retry needs no person, so nothing in the log could change the exit status.
    let reader = aws.without_gaps();
    let newest = if is_empty { Ok(None) } else { newest_retry(&reader, system, function).await };
    let log_error = newest.as_ref().err().map(ToString::to_string);
    let retrying = reader.gaps.note(newest).flatten().map(|attempt| {
        let FailedAttempt { at, event_id, receive_count, error, quarantine_error, .. } = attempt;
        Retrying { at, event_id, receive_count, error, quarantine_error }
    });
    reader.gaps.all().into_iter().for_each(|gap| aws.gaps.add_expected(gap));
    let mut actions = Vec::new();
    if let Some(table) = function.setting(Setting::QuarantineTable).filter(|_| mapping.is_disabled()) {
        actions = aws.gaps.note(audit::find(aws, table, function.owner()).await).unwrap_or_default();
    }
    let paused_by = actions.pop().filter(|last| last.name == "pause").map(|last| last.user);
    // The newest value of the whole hour, because a message can be invisible for longer than a value counts as recent.
    let crashes = metrics.and_then(|metrics| metrics.of(Metric::Crashes, &function.name).into_iter().flatten().last());
    Ok(Consumer {
        name: function.owner().to_owned(),
        queue: queue::name(arn).to_owned(),
        is_paused: mapping.is_disabled(),
        reads_other_queue: function.queues().any(|other| other.source != *arn && !other.is_disabled()),
        function: function.name.clone(),
        has_namesake: system.unique_name(function) != function.owner(),
        applied: metrics.map(|metrics| metrics.sum(Metric::Applied, &function.name)),
        duplicates: metrics.map(|metrics| metrics.sum(Metric::Duplicate, &function.name)),
        circuit_open: metrics.map(|metrics| metrics.recent_sum(Metric::CircuitOpen, &function.name) as usize),
        conflicts: metrics.map(|metrics| metrics.recent_sum(Metric::Conflicts, &function.name) as usize),
        crashes: crashes > Some(0.0),
        waiting: queue.waiting,
        in_progress: queue.in_flight,
        oldest_seconds: metrics.and_then(|metrics| metrics.latest(Metric::OldestMessage, queue::name(arn))),
        queue_arn: arn.to_owned(),
        missing_queues,
        dead_letter_queue: queue.dead_letters,
        dead_letters,
        retrying,
        log_error,
        paused_by,
        is_restored: function.is_restored(),
        log_group: function.log_group.clone(),
    })
}

/// Finds the newest failure of an event that the consumer has not applied since. One that could not be quarantined goes
/// first, because other retries must not hide it.
async fn newest_retry(aws: &Aws, system: &System, function: &Function) -> Result<Option<FailedAttempt>, Failure> {
    let mut checked = BTreeSet::new();
    // A minute is enough for a busy log.
    for millis in [60_000, logs::LAST_RETRY_MILLIS] {
        let (mut failures, result) = logs::last_failures(aws, function, millis).await;
        failures.sort_by_key(|failure| failure.quarantine_error.is_none());
        for failure in failures {
            if !checked.insert(failure.event_id.clone()) {
                continue;
            }
            if checked.len() > MAX_CHECKED {
                let who = function.owner();
                aws.gaps.add_expected(format!(
                    "{who} has applied the last {MAX_CHECKED} events that failed; earlier ones were not checked"
                ));
                return Ok(None);
            }
            if !is_in_inbox(aws, function, &system.event_keys(&failure.event_id)).await {
                return Ok(Some(failure));
            }
        }
        result?;
    }
    Ok(None)
}

async fn is_in_inbox(aws: &Aws, function: &Function, keys: &[String]) -> bool {
    for key in existing_keys::in_inbox(aws, function, keys).await {
        if aws.gaps.note(inbox::applied(aws, function, key).await).flatten().is_some() {
            return true;
        }
    }
    false
}
