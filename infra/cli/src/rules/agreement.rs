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
    let receivers =
        answers.iter().map(|(consumer, handlers)| Receiver::new(consumer, handlers, subscriptions, senders));
    let receivers = Vec::from_iter(receivers);

    let mut warnings = Vec::new();
    for consumer in system.consumers() {
        let receiver = receivers.iter().find(|one| one.consumer.name == consumer.name);
        warnings.extend(wrong_keys(consumer, receiver.map(|one| one.handlers), subscriptions, senders));
        warnings.extend(receiver.into_iter().flat_map(|one| one.compare(&receivers)));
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

/// A consumer's handlers, and the subscriptions whose types they can be compared with.
struct Receiver<'a> {
    consumer: &'a Function,
    handlers: &'a Handlers,
    subscriptions: Vec<&'a Subscription>,
    /// Whether all of its events come through these subscriptions.
    knows_senders: bool,
}

impl<'a> Receiver<'a> {
    fn new(
        consumer: &'a Function,
        handlers: &'a Handlers,
        subscriptions: &'a Subscriptions,
        senders: &'a Senders,
    ) -> Self {
        let is_own = |one: &&Subscription| consumer.reads(&one.queue);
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
        let subscriptions = subscriptions.all.iter().filter(is_own).chain(others).collect();
        Self { consumer, handlers, subscriptions, knows_senders }
    }

    fn handles(&self, name: &str) -> bool {
        self.handlers.types.iter().any(|one| one == name)
    }

    /// Returns the topics and event buses that can deliver a type.
    fn sources(&self, name: &str) -> Vec<&str> {
        let delivering = self.subscriptions.iter().filter(|one| one.accepts_type(name, "") != Some(false));
        delivering.map(|one| &*one.topic).collect()
    }

    /// Returns whether this consumer certainly gets the events of a type that another one handles.
    fn gets_from(&self, other: &Self, name: &str) -> bool {
        let gets = |topic: &&str| {
            self.subscriptions.iter().any(|one| one.topic == *topic && one.accepts_type(name, "") == Some(true))
        };
        let sources = other.sources(name);
        other.knows_senders && !sources.is_empty() && sources.iter().all(gets)
    }

    /// `all` can include this consumer.
    fn compare(&self, all: &[Self]) -> Vec<Warning> {
        let listed: BTreeSet<&str> = self.subscriptions.iter().flat_map(|one| one.listed_types()).collect();
        let is_known = |name: &str| self.handles(name) || self.handlers.ignored.iter().any(|one| one == name);
        let mut warnings = Warnings { consumer: self.consumer, all: Vec::new() };

        for name in self.handlers.types.iter().filter(|name| self.knows_senders && self.sources(name).is_empty()) {
            // One program can run under two names. Both would then apply the event.
            let other = all.iter().find(|other| other.handles(name) && !other.sources(name).is_empty());
            let removal = other.map_or_else(String::new, |other| {
                format!("if {} does the same work, remove this handler; otherwise ", other.consumer.owner())
            });
            warnings.report(
                "handler-without-subscription",
                name,
                format!("it has a handler for {name}, but no subscription delivers this type, only {listed:?}"),
                "the handler never runs, and these events are not kept for it",
                format!(
                    "{removal}add {name} to the filter: EventTypes in SAM, eventTypes in CDK, event_types in Terraform"
                ),
            );
        }
        for name in listed.iter().filter(|name| !is_known(name)) {
            warnings.report(
                "subscription-without-handler",
                name,
                format!(
                    "it subscribes to {name}, but has no handler for this type, only for {:?}",
                    self.handlers.types
                ),
                "such events are retried until they are quarantined, or acknowledged without an effect",
                format!("correct or remove {name} in the filter, deploy its handler, or add .ignore([{name:?}])"),
            );
        }

        let mut retried = BTreeMap::new();
        for other in all.iter().filter(|_| self.handlers.retries_others) {
            let unknown = other.handlers.types.iter().filter(|name| !is_known(name) && !listed.contains(name.as_str()));
            retried
                .extend(unknown.filter(|name| self.gets_from(other, name)).map(|name| (name, other.consumer.owner())));
        }
        for (name, other) in retried {
            warnings.report(
                "subscription-without-handler",
                name,
                format!("it also gets {name}, which {other} handles, but neither handles nor ignores this type"),
                "such events are retried, and block their FIFO group, until they are quarantined",
                format!("add .ignore([{name:?}]) to its wiring function, or a handler"),
            );
        }
        warnings.all
    }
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
        let (types, ignored) = (vec!["Paid".into(), "Placed".into()], vec!["Viewed".into()]);
        let handlers = Handlers { types, ignored, retries_others: true, has_decoders };
        let subscriptions = Subscriptions { all: vec![subscription(filter)], ..Subscriptions::default() };
        let on_bus = |one| Subscription { topic: "arn:aws:events:r:1:event-bus/x".into(), ..one };
        let senders = Senders {
            subscriptions: rule.map(|types| on_bus(subscription(json!({"detail-type": types})))).into_iter().collect(),
            known: is_known.then(|| QUEUE.to_owned()).into_iter().collect(),
            ..Senders::default()
        };
        let consumer = Function { mappings, ..Function::default() };
        let warnings = Receiver::new(&consumer, &handlers, &subscriptions, &senders).compare(&[]);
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

    /// Returns the fixes for the first of two consumers. Each has its handlers, its topic and its filter.
    fn fixes(consumers: [(Handlers, &str, Value); 2]) -> Vec<String> {
        let names = ["audit", "billing"];
        let function = |name: &str| Function {
            name: name.into(),
            mappings: vec![Mapping { source: format!("{QUEUE}-{name}"), ..Mapping::default() }],
            ..Function::default()
        };
        let all = names.iter().zip(&consumers).map(|(name, (_, topic, filter))| Subscription {
            topic: (*topic).into(),
            queue: format!("{QUEUE}-{name}"),
            filter: filter.clone(),
            ..Subscription::default()
        });
        let subscriptions = Subscriptions { all: all.collect(), ..Subscriptions::default() };
        let senders = Senders { known: names.map(|name| format!("{QUEUE}-{name}")).into(), ..Senders::default() };
        let functions = names.map(function);
        let receivers = functions.iter().zip(&consumers);
        let receivers = Vec::from_iter(
            receivers.map(|(one, (handlers, ..))| Receiver::new(one, handlers, &subscriptions, &senders)),
        );
        receivers[0].compare(&receivers).iter().map(|one| one.finding.fix.to_string()).collect()
    }

    fn handling(name: &str) -> Handlers {
        Handlers { types: vec![name.into()], retries_others: true, ..Handlers::default() }
    }

    #[test]
    fn a_consumer_that_would_retry_the_type_of_another_is_named_with_the_line_to_add() {
        let billing = || (handling("Paid"), "shop", Value::Null);
        let but = |name: &str| json!({"event_type": [{"anything-but": [name]}]});
        for filter in [Value::Null, but("Viewed")] {
            let found = fixes([(handling("Placed"), "shop", filter), billing()]);
            assert_eq!(found, [r#"add .ignore(["Paid"]) to its wiring function, or a handler"#]);
        }

        let audit = || (handling("Placed"), "shop", Value::Null);
        for consumers in [
            [(handling("Paid"), "shop", Value::Null), billing()],
            [(Handlers { ignored: vec!["Paid".into()], ..handling("Placed") }, "shop", Value::Null), billing()],
            [(Handlers { retries_others: false, ..handling("Placed") }, "shop", Value::Null), billing()],
            [(handling("Placed"), "shop", but("Paid")), billing()],
            [(handling("Placed"), "ledger", Value::Null), billing()],
            [audit(), (Handlers { has_decoders: true, ..handling("Paid") }, "shop", Value::Null)],
            [audit(), (handling("Paid"), "shop", but("Paid"))],
        ] {
            assert_eq!(fixes(consumers.clone()), [""; 0], "{consumers:?}");
        }
    }

    #[test]
    fn a_handler_whose_type_another_consumer_applies_is_first_to_be_removed() {
        for (other, start) in [("Paid", "if billing does the same work, remove this handler"), ("Placed", "add Paid")] {
            let found = fixes([
                (handling("Paid"), "shop", json!({"event_type": [{"prefix": "X"}]})),
                (handling(other), "shop", Value::Null),
            ]);
            assert!(matches!(&found[..], [fix] if fix.starts_with(start)), "{found:?}");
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
            let handlers = Handlers { types: vec!["Placed".into()], has_decoders, ..Handlers::default() };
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
