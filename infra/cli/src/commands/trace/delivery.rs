//! What a consumer's tables do not say about an event: whether it is on its way, retried or lost.
//!
//! [`Judge`] gives a kept event its state, and this module adds what logs and queues say about it. Without its row, an event
//! cannot be judged or replayed.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::TryStreamExt;
use jiff::Timestamp;
use oncebox::event::Envelope;
use oncebox::operations::{Selection, StoredEvent, event_key, event_time};
use oncebox::outbox::Destination;
use tokio::sync::Mutex;

use super::search::{Lead, id_in};
use super::story::{Step, What};
use crate::aws::Aws;
use crate::aws::address::Address;
use crate::commands::events::{Events, Skip, aggregate};
use crate::commands::reconcile::unproven_of_entity;
use crate::commands::repair::{self, MissingEvents, resume};
use crate::conditional::Conditional;
use crate::deployment::connections::{Connections, Outbox};
use crate::deployment::queue::Queue;
use crate::deployment::system::{Function, Setting, System};
use crate::failure::Failure;
use crate::invocations::answer::Verdict;
use crate::invocations::handled_types;
use crate::judge::{Doubt, Judge, Judgement, State};
use crate::monitoring::logs::{self, FailedAttempt, Fate, LAST_RETRY_MILLIS};
use crate::shell::Suggest;
use crate::tables::existing_keys;
use crate::tables::kept_events::KeptEvents;
use crate::tables::outbox::Row;
use crate::text::{Text, text};
use crate::wording::{self, CANCELLED, count};

/// How long an event can be on its way to a consumer that works.
const USUAL_DELAY: Duration = Duration::from_secs(60);
/// An event that was applied sooner was not retried.
const SHORTEST_RETRY_MILLIS: i64 = 1000;
const NO_RECORDS: &str = "no failure was found; this consumer keeps no record of what it applied";
const UNKNOWN_SOURCE: &str =
    "the log does not name the event's source, so trace SOURCE#ID to see whether it was applied or discarded since";

/// The lost events that can be from before their handler, by function, outbox and aggregate. `None` if they could not be read.
pub(super) type Unproven = Mutex<BTreeMap<[String; 3], Option<Vec<Skip>>>>;

/// One event on its way to one consumer.
pub(super) struct Delivery<'a> {
    pub(super) aws: &'a Aws,
    pub(super) system: &'a System,
    pub(super) connections: &'a Connections,
    pub(super) judge: &'a Judge<'a>,
    pub(super) unproven: &'a Unproven,
    pub(super) consumer: &'a Function,
    pub(super) lead: &'a Lead,
}

impl Delivery<'_> {
    /// Returns the steps that complete the stored ones.
    pub(super) async fn complete(self, stored: &[Step]) -> Vec<Step> {
        let mut steps = Vec::from_iter(self.retries(stored).await);
        steps.extend(self.abandoned_call(stored).await);
        if stored.iter().any(|step| step.what == What::Unread) {
            return steps;
        }
        let is_final = stored.iter().any(|step| step.what.is_final());
        let Some(row) = &self.lead.row else {
            return if is_final { steps } else { Vec::from_iter(self.without_row().await) };
        };
        let outbox = self.connections.outbox(&row.table);
        let Some(outbox) = outbox.filter(|outbox| self.connections.is_judged_at(outbox, self.consumer)) else {
            return steps;
        };

        // Only after a restore can a dry run contradict what is stored.
        if !is_final || self.consumer.is_restored() {
            for judgement in self.judge.judge(self.consumer, outbox, &[&row.event]).await {
                if matches!(judgement.state, State::NotSent | State::Ignored) {
                    return steps;
                }
                steps.extend(self.explain(outbox, &row.event, judgement, is_final).await);
            }
        }
        steps.extend(self.broken_connection(outbox, &row.event).await);
        steps
    }

    /// Finds the failures of an event that was applied late.
    async fn retries(&self, stored: &[Step]) -> Option<Step> {
        let find = |what| stored.iter().find(|step| step.what == what);
        let applied_at = find(What::Applied).filter(|_| find(What::FailedEarlier).is_none())?.at?;
        let written_at = self.lead.written_at().unwrap_or_default();
        if applied_at - written_at < SHORTEST_RETRY_MILLIS {
            return None;
        }
        // The event is applied, so a log that cannot be read does not change the answer.
        let aws = self.aws.without_gaps();
        let attempts = logs::failed_attempts(&aws, self.consumer, &self.lead.id, written_at..=applied_at).await;
        aws.gaps.all().into_iter().for_each(|gap| self.aws.gaps.add_expected(gap));
        self.failed_earlier(&attempts)
    }

    /// Finds the call that the handler has abandoned instead of finishing it. Only the log remembers that.
    async fn abandoned_call(&self, stored: &[Step]) -> Option<Step> {
        self.consumer.setting(Setting::PendingCallsTable)?;
        let (who, at) = (self.consumer.owner(), stored.iter().find(|step| step.what == What::Applied)?.at?);
        if at - self.lead.written_at().unwrap_or_default() < SHORTEST_RETRY_MILLIS {
            return None;
        }
        let found = logs::has_abandoned_call(&self.aws.without_gaps(), self.consumer, &self.lead.id, at).await;
        let unknown = |failure| {
            self.aws.gaps.add_expected(format!("{failure}; it is not known whether {who} has abandoned a call"))
        };
        let detail = "the handler has given up its call, which the provider may have carried out";
        found.map_err(unknown).ok()?.then(|| Step::new(Some(at), who, What::CallAbandoned, detail))
    }

    /// Returns the step of a state. `is_stored` says that the consumer's tables already show a result.
    async fn explain(&self, outbox: &Outbox, event: &StoredEvent, judged: Judgement, is_stored: bool) -> Option<Step> {
        let step = |what, detail: &str| Step::new(None, self.consumer.owner(), what, detail);
        let doubt = match &judged.state {
            State::Unpublished | State::NotSent | State::Ignored | State::Unsubscribed => return None,
            State::Applied => return (!is_stored).then(|| step(What::Applied, "its item says so, without a time")),
            State::Cancelled => return (!is_stored).then(|| step(What::Cancelled, CANCELLED)),
            // Their steps come from the tables, with what people have done.
            State::Quarantined | State::Discarded | State::FinallyDiscarded => return None,
            State::LostInRestore => {
                let next = vec![
                    "finish the restore, which this command begins:".into(),
                    Suggest::RestoreDryRun.within(&self.system.scope).into(),
                ];
                return Some(Step { next, ..step(What::LostInRestore, "the inbox row is there, but not the writes") });
            }
            State::Doubtful(doubt) => Some(doubt),
            State::Unknown | State::Missing => None,
        };
        let attempts = self.attempts().await;
        match attempts.last().filter(|last| self.can_be_in_queue(last)).map(|last| last.fate) {
            Some(Fate::Retried) => return self.retried(&attempts),
            Some(Fate::Rejected) => return self.ended(&attempts),
            Some(Fate::Quarantined) | None => {}
        }
        if let Some(doubt) = doubt {
            return Some(self.doubtful(outbox, event, doubt, &judged));
        }

        let answer = judged.answer?;
        if answer.is_inconclusive() {
            let who = self.consumer.owner();
            self.aws.gaps.add_expected(text!("{who} did not say what it has applied: ") + answer.cause());
        }
        if answer.is_unanswered() && self.consumer.setting(Setting::InboxTable).is_none() {
            return Some(step(What::NoRecord, NO_RECORDS));
        }
        let record = if answer.verdict == Verdict::New { "not applied" } else { "no inbox row" };
        let advice = text!("send {} what it has not applied:", self.consumer.owner());
        let (repair, conditional) = self.replay(outbox, event).await;
        let step =
            self.in_queue(record, [Vec::from_iter(conditional.is_none().then_some(advice)), repair].concat()).await;
        Some(Step { conditional: conditional.filter(|_| step.replays_to.is_some()), ..step })
    }

    fn doubtful(&self, outbox: &Outbox, event: &StoredEvent, doubt: &Doubt, judged: &Judgement) -> Step {
        let (who, check) = (self.consumer.owner(), repair::check(doubt));
        let detail = format!("it {}{}", doubt.text(), repair::leave_out(doubt, event.created_at));
        let mut step = Step::new(None, who, What::Doubtful, detail);
        if judged.weigh_doubt(who, &self.aws.gaps) {
            step.next.push(text!("decide about the doubtful events of {who}; {check}"));
        } else {
            step.detail = text!("{}; {check}", step.detail);
        }
        if step.is_stop() && matches!(doubt, Doubt::Moved(_) | Doubt::OlderThanQueue) {
            step.next.push(
                Suggest::Reconcile.within(&self.system.scope).which("finds all such events, also of other entities"),
            );
        }
        if *doubt == Doubt::OlderThanQueue {
            step.conditional = Some(self.missing(outbox, event).after_recreated_queue(who));
            step.replays_to = Some(self.consumer.name.clone());
        }
        step
    }

    /// Reports a missing subscription, also if this event was applied in time, because the next one will be lost.
    async fn broken_connection(&self, outbox: &Outbox, event: &StoredEvent) -> Option<Step> {
        let (who, broken) = (self.consumer.owner(), self.connections.broken_for(self.consumer, outbox, event)?);
        let (repair, conditional) = self.replay(outbox, event).await;
        let next = [vec![Text::from(repair::subscribe(who, &broken)) + ":"], repair].concat();
        let replays_to = Some(self.consumer.name.clone());
        Some(Step { next, replays_to, conditional, ..Step::new(None, who, What::Unsubscribed, broken.problem()) })
    }

    /// Returns the advice for a lost event, and its replay if a person must decide about that. The replay under "Next" leaves
    /// out every such event of the entity.
    async fn replay(&self, outbox: &Outbox, event: &StoredEvent) -> (Vec<Text>, Option<Conditional>) {
        let Self { aws, judge, consumer, .. } = *self;
        let (name, mut known) =
            ([&consumer.name, &outbox.table, &event.aggregate].map(String::clone), self.unproven.lock().await);
        if !known.contains_key(&name) {
            let read = unproven_of_entity(aws, judge, consumer, outbox, &event.aggregate).await;
            known.insert(name.clone(), aws.gaps.note(read));
        }
        let unread = || vec![Skip { event_type: event.event_type.clone(), until: Timestamp::MAX }];
        let unproven = known.get(&name).cloned().flatten().unwrap_or_else(unread);

        let (who, missing) = (consumer.owner(), self.missing(outbox, event));
        if !unproven.iter().any(|skip| skip.covers(&event.event_type, event.created_at)) {
            return (vec![missing.skipping(&unproven).replay().into()], None);
        }
        let compare = Suggest::Reconcile.within(&self.system.scope).option("type", &event.event_type);
        let advice = vec![
            text!(
                "the event can be older than the handler or the name of {who}, so decide about the replay under \"Only if\""
            ),
            compare.which("shows whether it has applied earlier events of this type"),
        ];
        (advice, Some(missing.without_earlier_event(who, &unproven)))
    }

    /// Returns the replay of the event's whole entity, which keeps the order of its lost events.
    fn missing(&self, outbox: &Outbox, event: &StoredEvent) -> MissingEvents<'_> {
        // Another program can write a partition key that is not TYPE#ID.
        let aggregate = aggregate(&event.aggregate).ok();
        let events =
            Events { event: aggregate.is_none().then(|| self.lead.id.clone()), aggregate, ..Events::default() };
        MissingEvents::new(self.system, self.connections, self.consumer, outbox, &events)
    }

    /// Explains why the consumer has no result for an event that is in no outbox. It can come from another system.
    async fn without_row(&self) -> Option<Step> {
        let attempts = self.attempts().await;
        if let Some(last) = attempts.last() {
            match last.fate {
                Fate::Retried if self.can_be_in_queue(last) => return self.retried(&attempts),
                Fate::Retried | Fate::Rejected => return self.ended(&attempts),
                Fate::Quarantined if self.lead.key.is_none() => {
                    self.aws.gaps.add_expected(text!("the result of {} is not known; {UNKNOWN_SOURCE}", self.lead.id));
                    return self.failed_earlier(&attempts);
                }
                Fate::Quarantined => {}
            }
        }
        let selected = self.connections.outboxes.iter().filter(|outbox| outbox.is_selected);
        let destinations: Vec<Destination> = selected.flat_map(|outbox| outbox.routes.all()).cloned().collect();
        let no_record = |detail: &str| Step::new(None, self.consumer.owner(), What::NoRecord, detail);
        let Lead { event_type, aggregate_type, .. } = self.lead;
        let subscriptions = &self.connections.own_subscriptions;
        let is_reached = subscriptions.reaches_with_type(self.consumer, &destinations, event_type, aggregate_type);
        if is_reached == Some(false) || handled_types::ignores(self.aws, self.consumer, event_type).await {
            return None;
        }

        Some(match is_reached {
            _ if self.consumer.setting(Setting::InboxTable).is_none() => no_record(NO_RECORDS),
            None if event_type.is_empty() => no_record("it may not receive this event, whose type is not known"),
            None => no_record("it may not receive this event; its type is not enough to tell"),
            Some(_) => self.in_queue(&self.lacks_row(), Vec::new()).await,
        })
    }

    /// Says that the inbox has no row. The subscriptions say nothing about an event that was sent straight to another queue.
    fn lacks_row(&self) -> String {
        let is_own =
            |source| self.connections.publishing.functions.iter().any(|one| one.event_source() == Some(source));
        match self.lead.key.as_deref().and_then(|key| key.split_once('#')) {
            Some((source, _)) if !source.is_empty() && !is_own(source) => {
                format!("no inbox row; it is not known whether {source} sends it such events")
            }
            _ => "no inbox row".to_owned(),
        }
    }

    async fn attempts(&self) -> Vec<FailedAttempt> {
        logs::failed_attempts(self.aws, self.consumer, &self.lead.id, 0..=i64::MAX).await
    }

    /// Returns the last failure of an event that the consumer will try again.
    fn retried(&self, attempts: &[FailedAttempt]) -> Option<Step> {
        let (who, last) = (self.consumer.owner(), attempts.last()?);
        // The log does not say when the retry window of a message with several events has ended.
        if self.lead.row.is_none() && self.is_overdue(last) && !self.consumer.has_paused_queue() {
            return self.ended(attempts);
        }
        let mut detail = format!("{}; it is retried, {} so far", last.error, count(attempts.len(), "attempt"));
        detail.extend(last.quarantine_error.as_ref().map(|error| format!("; it was not quarantined: {error}")));
        let mut next = vec![text!("fix the cause; {who} retries the event by itself")];
        next.extend(self.resume());
        next.extend(self.lead.key.is_none().then(|| UNKNOWN_SOURCE.into()));
        Some(Step { next, ..Step::new(Some(last.at), who, What::Failed, detail) })
    }

    /// Returns a failure after which no retry is expected, although the tables have no result.
    fn ended(&self, attempts: &[FailedAttempt]) -> Option<Step> {
        let (who, last) = (self.consumer.owner(), attempts.last()?);
        let finding =
            if last.fate == Fate::Rejected { "this failure is permanent" } else { "no later attempt was found" };
        let detail = format!("{}; {finding}, and it is not known what became of the message", last.error);
        let mut next = vec![
            "look for the message in quarantine, which lists it under its first failed event once all its events have ended:".into(),
            Suggest::ListQuarantine.within(&self.system.scope_of(self.consumer)).option("consumer", who).into(),
            "if it is not there, look for waiting messages and dead letters:".into(),
            Suggest::Status.within(&self.system.scope).into(),
        ];
        next.extend(self.resume());
        next.extend(self.lead.key.is_none().then(|| UNKNOWN_SOURCE.into()));
        Some(Step { next, ..Step::new(Some(last.at), who, What::Failed, detail) })
    }

    /// Returns how to resume the consumer, if any of its queues is paused.
    fn resume(&self) -> Vec<Text> {
        if !self.consumer.has_paused_queue() {
            return Vec::new();
        }
        resume(self.system.unique_name(self.consumer), self.consumer.is_restored(), &self.system.scope)
    }

    fn is_overdue(&self, failure: &FailedAttempt) -> bool {
        self.aws.database.now().as_millisecond() - failure.at > LAST_RETRY_MILLIS
    }

    /// Returns false if the message of a failure has left the queue, as after a purge.
    fn can_be_in_queue(&self, failure: &FailedAttempt) -> bool {
        let has_it = |queue: &Queue| queue.waiting > 0 || queue.in_flight > 0 && !self.is_overdue(failure);
        self.consumer.queues().any(|mapping| {
            !self.connections.deleted_queues.contains(&mapping.source)
                && self.connections.queue(&mapping.source).is_none_or(has_it)
        })
    }

    fn failed_earlier(&self, attempts: &[FailedAttempt]) -> Option<Step> {
        let last = attempts.last()?;
        let detail = format!("{} ({})", last.error, count(attempts.len(), "attempt"));
        Some(Step::new(Some(last.at), self.consumer.owner(), What::FailedEarlier, detail))
    }

    /// Looks whether the event can still be in a queue. `repair` is the advice if it is overdue.
    async fn in_queue(&self, record: &str, repair: Vec<Text>) -> Step {
        let step = self.aws.gaps.note(self.read_queues(record, repair).await);
        step.unwrap_or_else(|| Step::new(None, self.consumer.owner(), What::NoRecord, "its queue could not be read"))
    }

    async fn read_queues(&self, record: &str, repair: Vec<Text>) -> Result<Step, Failure> {
        let (who, scope) = (self.consumer.owner(), &self.system.scope);
        let (mut waiting, mut in_progress, mut dead, mut paused) = (0, 0, 0, 0);
        for mapping in self.consumer.queues() {
            let source = &mapping.source;
            let Some(queue) = Queue::read(self.aws, source).await? else {
                let gap = format!("the queue {source} does not exist or cannot be read");
                self.aws.gaps.add_expected(gap.clone());
                return Ok(Step::new(None, who, What::NoRecord, format!("{record}; {gap}")));
            };
            (waiting, in_progress) = (waiting + queue.waiting, in_progress + queue.in_flight);
            if mapping.is_disabled() {
                paused += queue.waiting + queue.in_flight;
            }
            if let Some(arn) = &queue.dead_letters {
                dead += Queue::read(self.aws, arn).await?.unwrap_or_default().waiting;
            }
        }

        let queues = format!("its queue has {waiting} waiting and {in_progress} in progress");
        let mut step =
            Step::new(None, who, What::NoRecord, format!("{record}; {queues}, its dead-letter queue {dead}"));
        step.next = self.resume();
        if self.consumer.is_paused() {
            return Ok(Step { what: What::Paused, ..step });
        } else if paused > 0 {
            step.what = What::Paused;
        }

        // Beside a paused queue, another one can have lost the event.
        if let Some(first) = self.waits_for(waiting + in_progress).await {
            step.detail = text!("it waits in the FIFO queue behind {first}, which is retried");
            step.next.extend([
                text!("the later events wait for {first}, so fix its cause:"),
                Suggest::Trace.of(&first, scope).into(),
            ]);
        } else if wording::age(self.lead.written_at().unwrap_or_default(), self.aws.database.now()) < USUAL_DELAY {
            step.detail = text!("it may need some seconds more; {}", step.detail);
        } else {
            if waiting + in_progress + dead > paused {
                let log = &self.consumer.log_group;
                step.next.push(text!("look for crashes in the log {log}, because no failure of this event was found"));
            }
            // The queue of a busy consumer is never empty, and a second copy does no harm.
            step.replays_to = (!repair.is_empty()).then(|| self.consumer.name.clone());
            step.next.extend(repair);
        }
        Ok(step)
    }

    /// Returns the id of an earlier event of the same entity that is being retried, and so blocks its group in a FIFO queue.
    async fn waits_for(&self, messages: usize) -> Option<String> {
        if messages == 0 || !self.consumer.queues().any(|mapping| mapping.source.is_fifo()) {
            return None;
        }
        let entity = if self.lead.row.is_some() { id_in(&self.lead.aggregate) } else { &self.lead.aggregate };
        let since = self.aws.database.now().as_millisecond() - LAST_RETRY_MILLIS;
        let last = logs::failed_attempts(self.aws, self.consumer, entity, since..=i64::MAX).await.pop();
        let last = last.filter(|last| last.fate == Fate::Retried && last.event_id != self.lead.id)?;

        // A producer without oncebox has no setting with its source.
        let source = self.lead.key.as_deref().and_then(|key| key.split_once('#')).map(|(source, _)| source);
        let mut keys = self.connections.publishing.event_keys(&last.event_id);
        keys.extend(source.map(|source| event_key(source, &last.event_id)).filter(|key| !keys.contains(key)));
        let applied = self.aws.gaps.note(existing_keys::applied(self.aws, self.consumer, &keys).await)?;
        (applied.is_empty() && !self.precedes(&last.event_id).await).then_some(last.event_id)
    }

    /// Returns whether this event is known to come before another one of its entity, which can be failing for lack of it.
    async fn precedes(&self, other_id: &str) -> bool {
        let Some(Row { table, event, .. }) = &self.lead.row else {
            return event_time(&self.lead.id).zip(event_time(other_id)).is_some_and(|(own, other)| own < other);
        };
        let selection = Selection {
            aggregate: Some(event.aggregate.clone()),
            event_id: Some(other_id.to_owned()),
            ..Selection::default()
        };
        let others: Result<Vec<StoredEvent>, Failure> =
            KeptEvents::new(self.aws, table, &selection).batches().try_concat().await;
        let sequence = |event: &StoredEvent| Envelope::parse(&event.body).ok()?.sequence;
        self.aws.gaps.note(others).iter().flatten().any(|other| match sequence(event).zip(sequence(other)) {
            Some((own, theirs)) if own != theirs => own < theirs,
            _ => event.created_at < other.created_at,
        })
    }
}
