//! Compares the handlers of each consumer with the types that its subscriptions deliver.
//!
//! A difference is only a warning, because the deployment of a new type passes through both states. No deployment needs a filter
//! with a wrong key, so that is a mistake if it certainly keeps all events from a handler.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::filter_keys::WrongKeys;
use super::finding::Finding;
use crate::aws::Aws;
use crate::deployment::senders::Senders;
use crate::deployment::subscriptions::{Subscription, Subscriptions};
use crate::deployment::system::{Function, Setting, System};
use crate::invocations::handled_types::{self, Handlers};

/// A finding that a correct deployment can also pass through.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Warning {
    /// The type that only the code or only the deployment has. Empty if the warning is about something else.
    pub(crate) event_type: String,
    #[serde(flatten)]
    pub(crate) finding: Finding,
    /// Whether the loss is certain, so that the doctor lists it among the mistakes.
    #[serde(skip)]
    pub(crate) loses_events: bool,
}

impl std::fmt::Display for Warning {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Finding { resource, problem, fix, .. } = &self.finding;
        write!(formatter, "{resource}: {problem}; {fix}")
    }
}

/// Asks the consumers for their handlers, and returns the wrong keys and the differences.
pub(crate) async fn disagreements(
    aws: &Aws,
    system: &System,
    subscriptions: &Subscriptions,
    senders: &Senders,
) -> Vec<Warning> {
    let all: Vec<&Subscription> = subscriptions.all.iter().chain(&senders.subscriptions).collect();
    let answers = handled_types::read(aws, system, &all).await;

    let mut warnings = Vec::new();
    for consumer in system.consumers() {
        let handlers = answers.iter().find(|(asked, _)| asked.name == consumer.name).map(|(_, handlers)| handlers);
        warnings.extend(wrong_keys(consumer, handlers, subscriptions, senders));
        warnings.extend(handlers.into_iter().flat_map(|handlers| compare(consumer, handlers, subscriptions, senders)));
    }
    warnings
}

/// Names the keys that a consumer's filters require, but that the outbox behind them does not send.
pub(super) fn wrong_keys(
    consumer: &Function,
    handlers: Option<&Handlers>,
    subscriptions: &Subscriptions,
    senders: &Senders,
) -> Vec<Warning> {
    // The standard topic stays beside the FIFO topic that replaces it, with the same filter.
    let has_outbox = |topic: &str| {
        let mut routed = subscriptions.all.iter().map(|one| &one.topic).chain(&senders.routed);
        routed.any(|to| to == topic || to.strip_suffix(".fifo") == Some(topic))
    };
    let own = subscriptions.all.iter().chain(&senders.subscriptions).filter(|one| consumer.reads(&one.queue));
    let own = Vec::from_iter(
        own.map(|one| (one, if has_outbox(&one.topic) { WrongKeys::of(one) } else { WrongKeys::default() })),
    );

    // A decoder or a source of another system shows that the filter can be meant for another publisher's messages.
    let is_undelivered =
        |name: &String| own.iter().all(|(one, keys)| keys.refuses_all || one.accepts_type(name, "") == Some(false));
    let has_idle_handler = handlers
        .is_some_and(|handlers| !handlers.has_decoders && handlers.types.iter().any(is_undelivered))
        && consumer.setting(Setting::ConsumedSources).is_none()
        && consumer.queues().all(|mapping| senders.known.contains(&mapping.source));

    let mut warnings = Warnings { consumer, all: Vec::new() };
    for (problem, fix) in own.iter().flat_map(|(_, keys)| &keys.fixes).collect::<BTreeMap<_, _>>() {
        let cost = "the filter drops the events that lack this key, and no alarm reports that";
        warnings.report("filter-key", "", problem.clone(), cost, fix.clone());
    }
    for warning in warnings.all.iter_mut().filter(|_| has_idle_handler) {
        warning.loses_events =
            own.iter().any(|(_, keys)| keys.refuses_all && keys.fixes.contains_key(&warning.finding.problem));
    }
    warnings.all
}

fn compare(consumer: &Function, handlers: &Handlers, subscriptions: &Subscriptions, senders: &Senders) -> Vec<Warning> {
    let is_own = |one: &&Subscription| consumer.queues().any(|mapping| mapping.source == one.queue);
    let is_handled = |name: &str| handlers.types.iter().any(|one| one == name);
    // A decoder can rename the types of another system. One known name in a filter shows that it does not.
    let (others, renamed): (Vec<_>, Vec<_>) = senders
        .subscriptions
        .iter()
        .filter(is_own)
        .partition(|one| !handlers.has_decoders || one.listed_types().any(is_handled));
    // A decoder without such a sender is for a role, which the queue's policy does not tell from an operator.
    let knows_senders = consumer.queues().all(|mapping| senders.known.contains(&mapping.source))
        && renamed.is_empty()
        && !(handlers.has_decoders && others.is_empty());
    let own: Vec<&Subscription> = subscriptions.all.iter().filter(is_own).chain(others).collect();
    let listed: BTreeSet<&str> = own.iter().flat_map(|one| one.listed_types()).collect();

    let mut warnings = Warnings { consumer, all: Vec::new() };
    for name in handlers.types.iter().filter(|_| knows_senders) {
        if own.iter().all(|one| one.accepts_type(name, "") == Some(false)) {
            warnings.report(
                "handler-without-subscription",
                name,
                format!("it has a handler for {name}, but no subscription delivers this type, only {listed:?}"),
                "the handler never runs, and these events are not kept for it",
                format!("add {name} to the filter: EventTypes in SAM, eventTypes in CDK, event_types in Terraform"),
            );
        }
    }
    for name in listed.iter().filter(|name| !is_handled(name) && !handlers.ignored.iter().any(|one| one == *name)) {
        warnings.report(
            "subscription-without-handler",
            name,
            format!("it subscribes to {name}, but has no handler for this type, only for {:?}", handlers.types),
            "such events are retried until they are quarantined, or acknowledged without an effect",
            format!("correct or remove {name} in the filter, deploy its handler, or add it to .ignore(…)"),
        );
    }
    warnings.all
}

struct Warnings<'a> {
    consumer: &'a Function,
    all: Vec<Warning>,
}

impl Warnings<'_> {
    fn report(&mut self, check: &'static str, event_type: &str, problem: String, cost: &'static str, fix: String) {
        let finding = Finding { check, resource: self.consumer.owner().to_owned(), problem, cost, fix: fix.into() };
        self.all.push(Warning { event_type: event_type.to_owned(), finding, loses_events: false });
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::deployment::system::Mapping;

    const QUEUE: &str = "arn:aws:sqs:r:1:billing";

    /// Returns `-TYPE` for a handler that starves, and `+TYPE` for a type without a handler. The consumer handles `Placed` and `Paid`.
    fn found(filter: Value, rule: Option<Value>, has_decoders: bool, is_known: bool) -> Vec<String> {
        let mappings = vec![Mapping { source: QUEUE.into(), ..Mapping::default() }];
        let subscription = |filter| Subscription { queue: QUEUE.into(), filter, ..Subscription::default() };
        let handlers =
            Handlers { types: vec!["Paid".into(), "Placed".into()], ignored: vec!["Viewed".into()], has_decoders };
        let subscriptions = Subscriptions { all: vec![subscription(filter)], ..Subscriptions::default() };
        let on_bus = |one| Subscription { topic: "arn:aws:events:r:1:event-bus/x".into(), ..one };
        let senders = Senders {
            subscriptions: rule.map(|types| on_bus(subscription(json!({"detail-type": types})))).into_iter().collect(),
            known: is_known.then(|| QUEUE.to_owned()).into_iter().collect(),
            ..Senders::default()
        };
        let warnings = compare(&Function { mappings, ..Function::default() }, &handlers, &subscriptions, &senders);
        let sign = |one: &Warning| if one.finding.check.starts_with("handler") { '-' } else { '+' };
        warnings.iter().map(|one| format!("{}{}", sign(one), one.event_type)).collect()
    }

    #[test]
    fn a_filter_is_compared_with_the_handlers_in_both_directions() {
        for (filter, expected) in [
            (json!({"event_type": ["Paid", "Placed", "Viewed"]}), &[][..]),
            (json!({"event_type": ["Paid", "Place"]}), &["-Placed", "+Place"]),
            (json!({"event_type": ["Paid"], "tenant": ["acme"]}), &["-Placed"]),
            (json!({"event_type": [{"prefix": "Pl"}]}), &["-Paid"]),
            (json!({"event_type": [{"wildcard": "P*"}]}), &[]),
            (json!({"tenant": ["acme"]}), &[]),
            (Value::Null, &[]),
        ] {
            assert_eq!(found(filter.clone(), None, false, true), expected, "{filter}");
        }
    }

    #[test]
    fn a_wrong_key_is_a_mistake_only_if_a_handler_certainly_gets_nothing() {
        let (wrong, right) = (json!({"type": ["Placed"]}), json!({"event_type": ["Placed"]}));
        let either = json!({"$or": [wrong, right]});
        for (filters, has_decoders, losses) in [
            (&[("shop.fifo", &wrong), ("shop", &wrong)][..], false, &[true][..]),
            (&[("shop.fifo", &wrong)], true, &[false]),
            (&[("shop.fifo", &either)], false, &[false]),
            (&[("shop.fifo", &wrong), ("without-outbox", &right)], false, &[false]),
            (&[("without-outbox", &wrong)], false, &[]),
        ] {
            let subscription = |&(topic, filter): &(&str, &Value)| Subscription {
                topic: topic.into(),
                queue: QUEUE.into(),
                filter: filter.clone(),
                ..Subscription::default()
            };
            let senders = Senders {
                subscriptions: filters.iter().map(subscription).collect(),
                known: [QUEUE.to_owned()].into(),
                routed: ["shop.fifo".to_owned()].into(),
            };
            let mappings = vec![Mapping { source: QUEUE.into(), ..Mapping::default() }];
            let consumer = Function { mappings, ..Function::default() };
            let handlers = Handlers { types: vec!["Placed".into()], ignored: Vec::new(), has_decoders };
            let found = wrong_keys(&consumer, Some(&handlers), &Subscriptions::default(), &senders);
            assert_eq!(Vec::from_iter(found.iter().map(|one| one.loses_events)), losses, "{filters:?}");
        }
    }

    #[test]
    fn a_handler_can_be_for_another_sender() {
        for (rule, has_decoders, is_known, expected) in [
            (Some(json!(["Paid"])), true, true, &[][..]),
            (Some(json!(["Placed", "Payd"])), true, true, &["-Paid", "+Payd"]),
            (Some(json!(["payment.succeeded"])), true, true, &[]),
            (None, true, true, &[]),
            (None, false, false, &[]),
        ] {
            assert_eq!(
                found(json!({"event_type": ["Placed"]}), rule.clone(), has_decoders, is_known),
                expected,
                "{rule:?}"
            );
        }
    }
}
