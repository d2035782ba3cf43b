//! What is wrong, as a function of the figures.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;

use super::concern::Concern;
use super::figures::{Consumer, MissingQueue, Outbox, Status};
use crate::commands::repair::resume;
use crate::commands::report::Report;
use crate::monitoring::metrics::RATE_MINUTES;
use crate::shell::{Command, Options, Suggest};
use crate::text::Text;
use crate::wording::{self, at_least, count};

/// Five conflicts a second, which an item has from about a third of the transactions that it can take.
const MANY_CONFLICTS: usize = 5 * 60 * RATE_MINUTES;

/// The relay normally needs a second, so an event that waits this long needs a person.
const MAX_BACKLOG_AGE: Duration = Duration::from_secs(600);
/// The sweeper publishes an event at the latest after this time, if nothing is wrong.
const USUAL_DELAY: Duration = Duration::from_secs(360);
/// The age of a waiting message at which the templates raise an alarm.
const SLOW_QUEUE_SECONDS: f64 = 900.0;
/// With this many messages in flight, SQS delivers no more. Messages that wait for a retry count.
const MAX_IN_FLIGHT: usize = 120_000;

const MOVE_BACK: &str = "check that no foreign queue has sent the dead letters (docs/operations.md#a-dead-letter-queue-has-messages), and send them back";

/// The state of an outbox whose oldest event should have been published.
pub(crate) const LATE: &str = "late";
/// The state of a consumer that has messages in quarantine.
pub(crate) const QUARANTINE: &str = "quarantine";
/// The state of a consumer whose last attempt has failed.
pub(crate) const RETRYING: &str = "retrying";

/// The figures, and what they mean.
#[derive(Debug, Serialize)]
pub(crate) struct Health {
    #[serde(flatten)]
    pub(crate) status: Status,
    /// Those that need a person come first.
    pub(crate) concerns: Vec<Concern>,
}

impl Health {
    pub(super) fn of(status: Status) -> Self {
        let scope = &status.scope;
        let mut concerns: Vec<Concern> = status.outboxes.iter().flat_map(|one| of_outbox(one, scope)).collect();
        concerns.extend(status.consumers.iter().flat_map(|one| of_consumer(one, scope)));
        concerns.extend(status.timers.iter().filter_map(|one| one.concern(scope)));
        concerns.extend(status.mistakes.iter().map(super::mistakes::Reported::concern));
        concerns.extend(dead_letters(&status.consumers));
        concerns.extend(quarantine(&status));
        // What is wrong with a function is found once for each of its queues.
        let mut said = BTreeSet::new();
        concerns.retain(|concern| said.insert((concern.parts.clone(), concern.finding.clone(), concern.next.clone())));
        concerns.sort_by_key(|concern| !concern.needs_person);
        Self { status, concerns }
    }
}

impl Report for Health {
    fn judges_system(&self) -> bool {
        true
    }

    fn needs_attention(&self) -> bool {
        self.concerns.iter().any(|concern| concern.needs_person)
    }
}

fn of_outbox(outbox: &Outbox, scope: &Options) -> Vec<Concern> {
    let (table, mut concerns) = (&outbox.table, Vec::new());
    let doctor = Suggest::Doctor.within(scope).which("finds out why events are not published");
    let age = Duration::from_secs(outbox.oldest_seconds);
    if let Some(event) = outbox.oldest_event.as_ref().filter(|_| age > USUAL_DELAY) {
        let text = outbox.backlog();
        let trace = Text::caption("this shows why the oldest event is not published")
            + Suggest::Trace.of(&outbox.oldest_aggregate, scope);
        let mut late = Concern { event_id: Some(event.clone()), ..Concern::warning(table, LATE, text, trace) };
        if age > MAX_BACKLOG_AGE {
            late.needs_person = true;
            late.next.push(doctor.clone());
        }
        concerns.push(late);
    }
    if let Some(first) = &outbox.first_unreadable {
        let rows = format!("{}{}", at_least(outbox.has_more), count(outbox.unreadable, "unreadable row"));
        let text = format!("{rows} in {table}, never published, the first one: {first}");
        let next = "correct or delete the unreadable rows; the log of the sweeper names the missing attribute";
        concerns.push(Concern::problem(table, "unreadable rows", text, next));
    }
    for relay in &outbox.relays {
        let name = &relay.name;
        if relay.is_paused {
            let text =
                format!("{name} is disabled, so events wait for the sweeper, and 23 hours for a FIFO destination");
            concerns.push(Concern::warning(table, "relay disabled", text, doctor.clone()));
        }
        if relay.dead_letters > 0 {
            let times = count(relay.dead_letters, "time");
            let text = format!("{name} gave up stream records {times}; the sweeper publishes them");
            let next = format!("read the log of {name}; to end the alarm, purge the queue {}", relay.failure_queue);
            concerns.push(Concern::warning(table, "relay failed", text, next));
        }
        concerns.extend(relay.missing_queues.iter().filter_map(|missing| deleted_queue(table, missing)));
    }
    concerns
}

fn of_consumer(consumer: &Consumer, scope: &Options) -> Vec<Concern> {
    let Consumer { name, queue, in_progress, .. } = consumer;
    let unique_name = if consumer.has_namesake { &consumer.function } else { name };
    let mut concerns = Vec::from_iter(consumer.missing_queues.iter().filter_map(|missing| {
        let mut concern = deleted_queue(name, missing)?;
        // Lambda disables the mapping of a deleted queue.
        if missing.name == *queue {
            concern.next.extend(resume(unique_name, consumer.is_restored, scope));
        }
        Some(concern)
    }));
    if consumer.is_paused {
        let by = consumer.paused_by.as_ref().map(|user| format!(" by {user}")).unwrap_or_default();
        let only = if consumer.reads_other_queue { format!(", but only for its queue {queue}") } else { String::new() };
        let paused = Concern::problem(name, "paused", format!("{unique_name} was paused{by}{only}"), String::new());
        concerns.push(Concern { next: resume(unique_name, consumer.is_restored, scope), ..paused });
    } else if let Some(age) = consumer.oldest_seconds.filter(|age| *age > SLOW_QUEUE_SECONDS && consumer.waiting > 0) {
        let text = format!("{name} has a message that has waited for {}", wording::seconds(age));
        concerns.push(Concern::warning(name, "slow", text, format!("look for crashes and throttling of {name}")));
    }
    if consumer.crashes && !consumer.is_paused && consumer.waiting + in_progress > 0 {
        // Such a function logs no failed attempt, and SQS leaves its messages out of the queue's age.
        let text = format!("{name} cannot start, crashes or times out, and its queue has messages");
        let next = Text::caption(&format!("this shows why {name} fails")) + read_log(consumer);
        concerns.push(Concern::warning(name, "crashing", text, next));
    }
    if *in_progress >= MAX_IN_FLIGHT / 2 {
        let text = format!("{name} has {in_progress} messages in flight; at {MAX_IN_FLIGHT}, SQS delivers no more");
        let next = format!("fix what {name} retries, or ask AWS to raise the quota of messages in flight");
        concerns.push(Concern::problem(name, "near the limit", text, next));
    }
    if let Some(times) = consumer.circuit_open.filter(|times| *times > 0 && consumer.waiting + in_progress > 0) {
        let times = count(times, "time");
        let text = format!("a circuit breaker of {name} held a call back {times} in the last {RATE_MINUTES} minutes");
        let next = Text::caption("this names the provider, whose calls resume when it answers") + read_log(consumer);
        concerns.push(Concern::warning(name, "circuit open", text, next));
    }
    if let Some(conflicts) = consumer.conflicts.filter(|conflicts| *conflicts >= MANY_CONFLICTS) {
        let text = format!(
            "{name} had {conflicts} conflicts in the last {RATE_MINUTES} minutes, because many of its events write or check one item"
        );
        let next = "the errors in its log name the table; read an item that may be out of date through table.unchecked(); change a \
                    busy item only with add or subtract of a Table, which share a transaction, and raise BatchSize to 100 with a \
                    BatchingWindow of 1; see docs/how-to/busy-items.md";
        concerns.push(Concern::warning(name, "busy item", text, next));
    }
    if let Some(last) = consumer.retrying.as_ref().filter(|_| !consumer.is_paused) {
        let trace = Suggest::Trace.of(&last.event_id, scope).which(&format!("shows what {name} retries"));
        let retries = Concern::warning(name, RETRYING, format!("{name} retries messages"), trace);
        concerns.push(Concern { event_id: Some(last.event_id.clone()), ..retries.caused_by(Some(&last.error)) });
        if let Some(error) = &last.quarantine_error {
            // The whole error, because its beginning names neither table nor cause.
            let text = format!("{name} could not write its quarantine table; {error}");
            let next = format!("check QUARANTINE_TABLE of {name}, and the function's permissions on that table");
            concerns.push(Concern::warning(name, "cannot quarantine", text, next));
        }
    }
    concerns
}

fn read_log(consumer: &Consumer) -> Command {
    Command::read_log(&consumer.log_group, "1h")
}

fn deleted_queue(part: &str, MissingQueue { name, is_remote }: &MissingQueue) -> Option<Concern> {
    let text = format!("the queue {name} does not exist");
    (!is_remote).then(|| Concern::problem(part, "queue missing", text, format!("create the queue {name} again")))
}

fn dead_letters(consumers: &[Consumer]) -> Vec<Concern> {
    let mut queues: BTreeMap<&str, Vec<&Consumer>> = BTreeMap::new();
    for consumer in consumers.iter().filter(|consumer| consumer.dead_letters > 0) {
        queues.entry(consumer.dead_letter_queue.as_deref().unwrap_or_default()).or_default().push(consumer);
    }
    let concern = |(from, consumers): (&str, Vec<&Consumer>)| {
        // Without a destination, SQS returns each message to the queue that it came from, but none that a topic could not
        // deliver.
        let mut move_back = Command::aws("sqs start-message-move-task").option("source-arn", from);
        if let [only] = consumers.as_slice() {
            move_back = move_back.option("destination-arn", &only.queue_arn);
        }
        let parts: Vec<String> = consumers.iter().map(|consumer| consumer.name.clone()).collect();
        let names = Vec::from_iter(BTreeSet::from_iter(parts.clone())).join(" and ");
        let letters = consumers.first().map_or(0, |first| first.dead_letters);
        let logs = consumers
            .iter()
            .map(|consumer| Text::step(1, &format!("fix what the log of {} says", consumer.name)) + read_log(consumer));
        let next = logs.chain([Text::step(2, MOVE_BACK) + move_back]).collect();
        let text = format!("{} of {names}", count(letters, "dead letter"));
        Concern { needs_person: true, parts, state: "dead letters", finding: text.into(), event_id: None, next }
    };
    queues.into_iter().map(concern).collect()
}

fn quarantine(status: &Status) -> Option<Concern> {
    let messages: usize = status.quarantine.values().flat_map(BTreeMap::values).sum();
    let parts: Vec<String> = status.quarantine.keys().cloned().collect();
    let bound = at_least(status.quarantine_has_more);
    let text = format!("{bound}{} in quarantine, of {}", count(messages, "message"), parts.join(", "));
    let next = vec![Suggest::ListQuarantine.within(&status.scope).which("shows what needs a person")];
    (messages > 0).then_some(Concern {
        needs_person: true,
        parts,
        state: QUARANTINE,
        finding: text.into(),
        event_id: None,
        next,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn health(consumer: Consumer) -> Health {
        Health::of(Status { consumers: vec![consumer], ..Status::default() })
    }

    #[test]
    fn a_person_is_called_long_before_sqs_stops_delivering() {
        let with = |in_progress| health(Consumer { in_progress, ..Consumer::default() });
        assert!(with(59_999).concerns.is_empty());
        assert!(with(60_000).needs_attention() && with(60_000).concerns[0].finding.summary.contains("at 120000"));
    }

    #[test]
    fn a_crash_is_a_warning_until_the_queue_is_empty() {
        let with = |crashes, in_progress| health(Consumer { crashes, in_progress, ..Consumer::default() });
        assert!(with(true, 0).concerns.is_empty() && with(false, 1).concerns.is_empty());
        assert!(with(true, 1).concerns[0].state == "crashing" && !with(true, 1).needs_attention());
    }

    #[test]
    fn an_open_breaker_is_a_warning_until_the_queue_is_empty() {
        let with = |circuit_open, in_progress| health(Consumer { circuit_open, in_progress, ..Consumer::default() });
        assert!([with(Some(3), 0), with(Some(0), 1), with(None, 1)].iter().all(|health| health.concerns.is_empty()));
        assert!(with(Some(3), 1).concerns[0].state == "circuit open" && !with(Some(3), 1).needs_attention());
    }

    #[test]
    fn many_conflicts_are_a_warning_with_the_remedy() {
        let with = |conflicts| health(Consumer { conflicts, ..Consumer::default() });
        assert!([with(None), with(Some(MANY_CONFLICTS - 1))].iter().all(|health| health.concerns.is_empty()));
        let busy = with(Some(MANY_CONFLICTS));
        assert!(busy.concerns[0].state == "busy item" && busy.concerns[0].next[0].to_string().contains("BatchSize"));
        assert!(!busy.needs_attention());
    }

    #[test]
    fn only_a_queue_of_this_account_is_called_deleted() {
        let with = |is_remote| {
            let missing_queues = vec![MissingQueue { name: "payments".to_owned(), is_remote }];
            health(Consumer { missing_queues, ..Consumer::default() })
        };
        assert!(!with(true).needs_attention() && with(false).needs_attention());
        assert_eq!(with(false).concerns[0].next, ["create the queue payments again".into()]);
    }

    #[test]
    fn a_consumer_with_two_queues_has_a_row_for_each_and_is_paused_once() {
        let row =
            |queue: &str| Consumer { name: "mail".into(), queue: queue.into(), is_paused: true, ..Consumer::default() };
        let Health { status, concerns } =
            Health::of(Status { consumers: vec![row("q"), row("q.fifo")], ..Status::default() });
        assert_eq!(status.consumers.iter().map(|one| status.label(one)).collect::<Vec<_>>(), ["mail", "mail (FIFO)"]);
        assert_eq!(concerns.len(), 1);
    }

    #[test]
    fn a_restore_comes_before_the_advice_to_resume() {
        let next = |is_restored| {
            let consumer = Consumer { name: "mail".into(), is_paused: true, is_restored, ..Consumer::default() };
            Vec::from_iter(health(consumer).concerns[0].next.iter().map(Text::to_string))
        };
        assert_eq!(next(false), ["oncebox resume mail"]);
        assert_eq!(next(true), ["oncebox replay --restore --dry-run", "oncebox replay --restore"]);
    }

    #[test]
    fn dead_letters_of_a_shared_queue_return_to_their_own_queues() {
        let consumer = |(name, dead): (&str, &str)| Consumer {
            name: name.to_owned(),
            queue_arn: format!("arn:{name}"),
            dead_letter_queue: Some(format!("arn:{dead}")),
            dead_letters: 1,
            log_group: format!("/aws/lambda/shop-{name}"),
            ..Consumer::default()
        };
        let found = dead_letters(&[("billing", "shared"), ("mail", "own"), ("stock", "shared")].map(consumer));
        let [own, shared] = &found[..] else { panic!("{found:?}") };
        assert!(own.next[1].to_string().ends_with("--source-arn arn:own --destination-arn arn:mail"), "{own:?}");
        assert!(own.next[1].parts()[0].shown().contains("no foreign queue"), "{own:?}");
        assert!(own.next[0].to_string().starts_with("aws logs tail /aws/lambda/shop-mail --since 1h"), "{own:?}");
        assert!(
            shared.next[2].to_string().ends_with("--source-arn arn:shared") && shared.parts == ["billing", "stock"]
        );
    }

    #[test]
    fn unreadable_rows_need_a_person() {
        assert!(of_outbox(&Outbox::default(), &Options::NONE).is_empty());
        let first_unreadable = Some("Order#1 e-1".to_owned());
        let found = of_outbox(
            &Outbox { table: "outbox".into(), unreadable: 2, first_unreadable, ..Outbox::default() },
            &Options::NONE,
        );
        assert_eq!(
            found[0].finding.summary,
            "2 unreadable rows in outbox, never published, the first one: Order#1 e-1"
        );
        assert!(found[0].needs_person);
    }
}
