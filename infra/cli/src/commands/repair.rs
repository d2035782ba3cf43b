//! The advice for lost events, which `trace`, `reconcile` and `replay` share.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use super::events::{Events, Skip};
use crate::aws::Aws;
use crate::conditional::Conditional;
use crate::deployment::connections::{Broken, Connections, Outbox};
use crate::deployment::queue::{self, Queue};
use crate::deployment::system::{Function, System};
use crate::judge::Doubt;
use crate::shell::{Command, Options, Suggest};
use crate::text::{Text, text};
use crate::wording::count;

/// SNS and EventBridge keep no history of their subscriptions, and nothing records the earlier name of a consumer.
pub(crate) const ONLY_LOOKS_LOST: &str = "If the consumer has subscribed later or its filter was widened, earlier events only look lost, and a replay would apply them. To leave them out, set --from to the time of that change plus 15 minutes, for which SNS can keep an old filter. If the consumer was renamed, what it applied under its earlier name looks lost too, and a replay would apply that twice.";

/// The replay that sends a consumer the selected events that it has not applied.
pub(crate) struct MissingEvents<'a> {
    system: &'a System,
    options: Options,
}

impl<'a> MissingEvents<'a> {
    pub(crate) fn new(
        system: &'a System,
        connections: &Connections,
        consumer: &Function,
        outbox: &Outbox,
        events: &Events,
    ) -> Self {
        let is_only_one = connections.kept().filter(|kept| kept.is_selected).count() == 1 && system.mixed.is_none();
        let is_default = is_only_one && outbox.is_selected && !outbox.is_foreign_to(consumer);
        let options = Options::NONE
            .with("consumer", system.unique_name(consumer))
            .with_each("outbox", (!is_default).then_some(&outbox.table))
            .and(events.options());
        Self { system, options }
    }

    pub(crate) fn replay(self) -> Command {
        Suggest::ReplayMissing.within(&self.system.scope).options(self.options)
    }

    pub(crate) fn skipping(self, skipped: &[Skip]) -> Self {
        Self { options: self.options.with_each("skip", skipped), ..self }
    }

    /// Returns the replay of events before which the consumer is not known to have applied any of their type.
    pub(crate) fn without_earlier_event(self, who: &str, unproven: &[Skip]) -> Conditional {
        let types = Vec::from_iter(unproven.iter().map(|skip| skip.event_type.as_str())).join(" and ");
        Conditional::new(
            format!("{who} should have had its earliest missing {types} events, and was not renamed"),
            self.replay(),
        )
    }

    /// Extends the replay to the events whose only doubt is that they are older than the queue.
    pub(crate) fn after_recreated_queue(self, who: &str) -> Conditional {
        Conditional::new(
            format!("the queue of {who} was created again, and {who} has kept its name and its handlers"),
            Suggest::ReplayToRecreatedQueue.within(&self.system.scope).options(self.options),
        )
    }
}

/// Returns the commands that start a paused consumer again.
pub(crate) fn resume(consumer: &str, is_restored: bool, scope: &Options) -> Vec<Text> {
    if !is_restored {
        return vec![Text::caption(&format!("resume {consumer}")) + Suggest::Resume.of(consumer, scope)];
    }
    vec![
        Text::step(1, "see what is left to redo") + Suggest::RestoreDryRun.within(scope),
        Text::step(2, &format!("finish the redo, which prints how to resume {consumer}"))
            + Suggest::Restore.within(scope),
    ]
}

/// Returns what a person must check before a doubtful event is sent.
pub(crate) fn check(doubt: &Doubt) -> String {
    const CATCH_UP: &str = "if the consumer is new, replay with --catch-up as in docs/cli.md#let-a-new-consumer-catch-up, or leave such events out with --from";
    match doubt {
        Doubt::UnreadSubscription | Doubt::UnevaluatedFilter => {
            "compare the event with the subscription's filter".into()
        }
        Doubt::Transformed => "check in the consumer's data whether the transformed event has arrived".into(),
        Doubt::Edited => "check in the consumer's data whether the edited message has arrived".into(),
        Doubt::NoKey | Doubt::UnreadRecords => "check the consumer's data and its quarantine".into(),
        Doubt::OlderThan(_) => {
            format!("check in the consumer's data whether old code or an earlier inbox has applied it; {CATCH_UP}")
        }
        Doubt::OlderThanWindow => {
            "check in the consumer's data whether it was applied, or leave such events out with --from".into()
        }
        Doubt::Moved(other) => {
            format!(
                "if its handler has moved from {other} since then, send nothing, or the effect happens twice; otherwise check your data, and replay a lost event with --event and --consumer, and without --missing"
            )
        }
        Doubt::UnknownHandlers(other) => format!(
            "repeat this command when the function of {other} can be invoked; if no handler has moved, you can instead leave {other} out of the selection"
        ),
        Doubt::OlderThanQueue => format!("if only the queue is new, run the replay under \"Only if\"; {CATCH_UP}"),
    }
}

/// Returns how to leave out a moved handler's events, as the end of a sentence. `last` is when the last one was written.
pub(crate) fn leave_out(doubt: &Doubt, last: i64) -> String {
    let from = Timestamp::from_millisecond(last + 1).ok().filter(|_| matches!(doubt, Doubt::Moved(_)));
    from.map(|from| format!("; to compare only later events, run reconcile with --from {from}")).unwrap_or_default()
}

/// Returns what to do or to know before events are replayed to these consumers. Each caution appears once.
pub(crate) async fn cautions<'a>(
    aws: &Aws,
    system: &System,
    connections: &Connections,
    consumers: impl IntoIterator<Item = &'a Function>,
) -> Vec<Text> {
    let consumers = BTreeMap::from_iter(consumers.into_iter().map(|consumer| (&consumer.name, consumer)));
    let (mut cautions, scope) = (Vec::new(), &system.scope);
    for &consumer in consumers.values() {
        let who = system.label(consumer);
        if consumer.has_paused_queue() {
            let (first, command) = if consumer.is_restored() {
                ("First finish its redo, which prints how to resume it", Suggest::Restore.within(scope))
            } else {
                ("Resume it first", Suggest::Resume.of(system.unique_name(consumer), scope))
            };
            cautions.push(text!("{who} is paused, so these events can still be in its queue. {first}: ") + command);
        }
        let letters = dead_letters(aws, connections, consumer).await;
        if letters > 0 {
            cautions.push(text!(
                "{who} has {}, which can include these events. Move dead letters back first, with the command from: ",
                count(letters, "dead letter")
            ) + Suggest::Status.within(scope));
        }
    }

    cautions.extend((!consumers.is_empty()).then(|| ONLY_LOOKS_LOST.into()));
    cautions
}

/// Counts the messages in the dead-letter queues of a consumer's queues and subscriptions.
async fn dead_letters(aws: &Aws, connections: &Connections, consumer: &Function) -> usize {
    let of_queues = consumer.queues().filter_map(|mapping| connections.queue(&mapping.source)?.dead_letters.as_deref());
    let subscriptions = connections.subscriptions.all.iter().filter(|one| consumer.reads(&one.queue));
    let arns = BTreeSet::from_iter(of_queues.chain(subscriptions.filter_map(|one| one.dead_letters.as_deref())));
    let queues = aws.gaps.note_detail(Queue::read_each(aws, &Vec::from_iter(arns)).await);
    queues.iter().flatten().map(|queue| queue.waiting + queue.in_flight).sum()
}

/// Returns what must happen before a replay can reach a consumer.
pub(crate) fn subscribe(who: &str, broken: &Broken) -> String {
    format!("{who} is not connected: {}; first {}, and then replay", broken.problem(), broken.remedy())
}

/// Names the consumers whose queue or only topic is gone.
pub(crate) fn cut_off(system: &System, connections: &Connections) -> Vec<Text> {
    let without_topic =
        connections.cut_off(system).into_iter().map(|(consumer, broken)| subscribe(system.label(consumer), &broken));
    let without_queue = connections.deleted_queues.iter().filter_map(|arn| {
        let consumer = system.consumers().find(|consumer| consumer.reads(arn))?;
        let (who, name) = (system.label(consumer), queue::name(arn));
        Some(
            text!("{who} is not connected: its queue {name} does not exist; ")
                + "first create the queue again, with its policy and its subscription; "
                + "Lambda disables the mapping of a deleted queue, so then run: "
                + Suggest::Resume.of(system.unique_name(consumer), &system.scope),
        )
    });
    without_topic.map(Text::from).chain(without_queue).collect()
}
