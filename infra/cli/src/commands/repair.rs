//! The advice for lost events, which `trace` and `reconcile` share.

use super::events::Events;
use crate::deployment::connections::{Broken, Connections, Outbox};
use crate::deployment::system::{Function, System};
use crate::shell::option;

/// SNS and EventBridge keep no history of their subscriptions.
pub(crate) const ONLY_LOOKS_LOST: &str = "if the consumer has subscribed later or its filter was widened, earlier events only look lost; a replay with --from excludes them";

/// Returns the command that sends a consumer the selected events that it has not applied.
pub(crate) fn replay(
    system: &System,
    connections: &Connections,
    consumer: &Function,
    outbox: &Outbox,
    events: &Events,
) -> String {
    let is_only_one = connections.kept().filter(|kept| kept.is_selected).count() == 1 && system.mixed.is_none();
    let is_default = is_only_one && outbox.is_selected && !outbox.is_foreign_to(consumer);
    let table = if is_default { String::new() } else { option("outbox", &outbox.table) };
    let consumer = option("consumer", system.unique_name(consumer));
    format!("oncebox replay --missing{consumer}{table}{}{}", events.options(), system.scope)
}

/// Returns the command that shows what a restore has lost.
pub(crate) fn restore(system: &System) -> String {
    format!("oncebox replay --restore --dry-run{}", system.scope)
}

/// Returns what must happen before a replay can reach a consumer.
pub(crate) fn subscribe(who: &str, broken: &Broken) -> String {
    format!("{who} is not connected: {}; first {}, and then replay", broken.problem(), broken.remedy())
}

/// Names the consumers whose only topic is gone.
pub(crate) fn cut_off(system: &System, connections: &Connections) -> Vec<String> {
    connections.cut_off(system).iter().map(|(consumer, broken)| subscribe(system.label(consumer), broken)).collect()
}
