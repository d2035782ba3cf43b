//! Who receives which event. [`read`] asks SNS and EventBridge.

mod read;

use std::collections::BTreeSet;

use oncebox::operations::StoredEvent;
use oncebox::outbox::{Destination, Routes};
use serde_json::Value;

pub(super) use self::read::{other_rules, rules_to, subscribed_topics};
use super::queue::{self, Queue};
use super::system::Function;
use crate::aws::address::Address;
use crate::aws::pattern::{Message, Tested};
use crate::aws::policy::Request;
use crate::failure::Failure;

/// The subscriptions of the system's topics and the rules of its event buses, which say who receives which event.
#[derive(Debug, Clone, Default)]
pub(crate) struct Subscriptions {
    pub(crate) all: Vec<Subscription>,
    /// Topics and event buses that a route names, but that do not exist.
    pub(crate) missing_topics: Vec<String>,
    /// Topics and event buses of other accounts or Regions, whose subscriptions and rules cannot be read.
    pub(crate) remote: Vec<String>,
    /// What could not be read of the others.
    pub(crate) unread: Vec<Unread>,
    /// The subscribers that are no queue of a consumer.
    pub(crate) others: Vec<Subscriber>,
    /// All topics and event buses that were asked for.
    pub(crate) tried: BTreeSet<String>,
}

#[derive(Debug, Clone)]
pub(crate) struct Unread {
    pub(crate) topic: String,
    /// The queue whose subscription or rules could not be read, or `None` for the whole topic.
    queue: Option<String>,
    pub(crate) problem: String,
}

#[derive(Debug, Clone)]
pub(crate) struct Subscriber {
    /// The ARN of the topic or event bus.
    pub(crate) topic: String,
    /// An ARN, or else only the protocol, because an address can be personal or have a password.
    pub(crate) endpoint: String,
}

/// Whether an event is sent to a consumer. Of several ways to the consumer, the highest counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reach {
    /// No route leads there, or the filter refuses the event.
    Refused,
    /// The queue admits the event's topic, but has no subscription.
    Unsubscribed,
    /// The filter cannot be evaluated.
    Unevaluated,
    /// The event has no route, or a subscription could not be read.
    Unread,
    /// A rule sends something other than the event, or may do so.
    Transformed,
    Accepted,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Subscription {
    /// The ARN of the topic or event bus.
    pub(crate) topic: String,
    /// The rule of an event bus, or the topic: what the queue's policy must allow to send.
    pub(crate) sender: String,
    /// The ARN of the queue.
    pub(crate) queue: String,
    /// The ARN of the queue for what cannot be delivered.
    pub(crate) dead_letters: Option<String>,
    /// The filter policy, or null. The pattern of a rule is one, too. One that is not JSON stays text.
    pub(crate) filter: Value,
    pub(crate) filters_body: bool,
    /// Whether a rule sends with a role, and not as the service.
    pub(crate) has_role: bool,
    /// Whether a rule sends something other than the event, so that a replay would not send what the rule does.
    pub(crate) transforms: bool,
}

impl Subscriptions {
    pub(super) fn add(&mut self, more: Self) {
        self.all.extend(more.all);
        self.missing_topics.extend(more.missing_topics);
        self.remote.extend(more.remote);
        self.unread.extend(more.unread);
        self.others.extend(more.others);
        self.tried.extend(more.tried);
    }

    /// Fails if something in this account and Region could not be read.
    pub(crate) fn check_read(&self) -> Result<(), Failure> {
        self.unread.first().map_or(Ok(()), |unread| Err(Failure::Failed(unread.problem.clone().into())))
    }

    /// Returns whether an event is sent to a consumer from its destinations.
    pub(crate) fn reach(&self, consumer: &Function, destinations: &[Destination], event: &StoredEvent) -> Reach {
        self.best(consumer, destinations, |one| match one.accepts(event) {
            Some(false) => Reach::Refused,
            _ if one.transforms => Reach::Transformed,
            Some(true) => Reach::Accepted,
            None => Reach::Unevaluated,
        })
    }

    /// Returns whether a consumer receives events of this type from the destinations, or `None` if that is not known.
    /// The aggregate type can be empty if it is unknown.
    pub(crate) fn reaches_with_type(
        &self,
        consumer: &Function,
        destinations: &[Destination],
        event_type: &str,
        aggregate_type: &str,
    ) -> Option<bool> {
        let reach = self.best(consumer, destinations, |one| match one.accepts_type(event_type, aggregate_type) {
            Some(true) => Reach::Accepted,
            Some(false) => Reach::Refused,
            None => Reach::Unevaluated,
        });
        match reach {
            Reach::Accepted => Some(true),
            Reach::Refused | Reach::Unsubscribed => Some(false),
            Reach::Unevaluated | Reach::Unread | Reach::Transformed => None,
        }
    }

    /// Returns whether one of the routes is known to lead to a consumer.
    pub(crate) fn any_leads_to(&self, routes: &Routes, consumer: &Function) -> bool {
        routes.all().any(|to| self.leads_to(to.address(), consumer))
    }

    /// Returns whether a topic, an event bus or the URL of a queue is known to lead to a consumer, whatever its filter.
    pub(crate) fn leads_to(&self, address: &str, consumer: &Function) -> bool {
        consumer.queues().any(|mapping| queue::is_at(&mapping.source, address))
            || self.between(address, consumer).next().is_some()
    }

    /// Returns whether a topic or event bus can have a subscription of the consumer that could not be read.
    pub(crate) fn is_unknown(&self, address: &str, consumer: &Function) -> bool {
        let hides = |one: &Unread| one.topic == address && one.queue.as_ref().is_none_or(|arn| consumer.reads(arn));
        self.remote.iter().any(|remote| remote == address) || self.unread.iter().any(hides)
    }

    /// Returns whether the consumer's subscriptions of a topic or event bus were all read.
    pub(crate) fn is_known(&self, address: &str, consumer: &Function) -> bool {
        self.tried.contains(address) && !self.is_unknown(address, consumer)
    }

    /// Returns the subscriptions or rules from a topic or event bus to a consumer.
    pub(super) fn between(&self, address: &str, consumer: &Function) -> impl Iterator<Item = &Subscription> {
        self.all.iter().filter(move |one| one.topic == address && consumer.reads(&one.queue))
    }

    fn best(&self, consumer: &Function, destinations: &[Destination], of: impl Fn(&Subscription) -> Reach) -> Reach {
        let through = |address: &str| {
            if consumer.queues().any(|mapping| queue::is_at(&mapping.source, address)) {
                return Reach::Accepted;
            }
            let least = if self.is_unknown(address, consumer) { Reach::Unread } else { Reach::Refused };
            self.between(address, consumer).map(&of).fold(least, Reach::max)
        };
        destinations.iter().map(|to| through(to.address())).max().unwrap_or(Reach::Unread)
    }
}

impl Subscription {
    /// Returns the AWS service that sends to the queue.
    pub(crate) fn service(&self) -> &'static str {
        if self.sender.is_of_event_bridge() { "events.amazonaws.com" } else { "sns.amazonaws.com" }
    }

    /// Returns whether the policy of its queue lets it send, or `None` if that policy cannot be evaluated.
    pub(crate) fn is_admitted_by(&self, queue: &Queue) -> Option<bool> {
        // A rule with a role sends as that role, which needs no statement.
        if self.has_role {
            return Some(true);
        }
        Request::to_send(self.service(), &self.sender, &queue.arn).is_allowed_by(&queue.policy)
    }

    /// Returns the event types that its filter names in full.
    pub(crate) fn listed_types(&self) -> impl Iterator<Item = &str> {
        let names: &[&str] = if self.filters_body { &["type"] } else { &["event_type", "detail-type"] };
        names.iter().filter_map(|name| self.filter.get(name)?.as_array()).flatten().filter_map(Value::as_str)
    }

    /// Returns whether its filter lets an event through, or `None` if that is not known.
    pub(crate) fn accepts(&self, event: &StoredEvent) -> Option<bool> {
        if self.filter.is_null() { Some(true) } else { Message::of_event(self.tested(), event).matches(&self.filter) }
    }

    /// Returns whether its filter lets the events of a type through, or `None` if that depends on more than their types.
    /// The aggregate type can be empty if it is unknown.
    pub(crate) fn accepts_type(&self, event_type: &str, aggregate_type: &str) -> Option<bool> {
        if self.filter.is_null() {
            return Some(true);
        }
        Message::of_type(self.tested(), event_type, aggregate_type).matches(&self.filter)
    }

    /// Returns whether a rule can accept events of a source.
    pub(super) fn may_take_source(&self, source: &str) -> bool {
        Message::of_source(source).matches(&self.filter) != Some(false)
    }

    fn tested(&self) -> Tested<'_> {
        match (self.topic.is_of_event_bridge(), self.filters_body) {
            (true, _) => Tested::BusEvent(&self.topic),
            (false, true) => Tested::Body,
            (false, false) => Tested::Attributes,
        }
    }
}

#[cfg(test)]
mod tests {
    use aws_sdk_dynamodb::types::AttributeValue;
    use aws_sdk_eventbridge::types::{InputTransformer, Target};
    use serde_json::json;

    use super::read::{parse_filter, transforms};
    use super::*;

    fn on_attributes(filter: Value) -> Subscription {
        Subscription { filter, ..Subscription::default() }
    }

    fn on_body(filter: Value) -> Subscription {
        Subscription { filters_body: true, ..on_attributes(filter) }
    }

    fn rule(filter: Value) -> Subscription {
        Subscription { topic: "arn:aws:events:eu-west-1:1:event-bus/x".into(), ..on_attributes(filter) }
    }

    fn stored(body: &str) -> StoredEvent {
        let row = [("pk", "Order#o-1"), ("sk", "1"), ("route", "Order"), ("event_type", "Placed"), ("body", body)];
        StoredEvent::read(&row.map(|(name, text)| (name.to_owned(), AttributeValue::S(text.to_owned()))).into())
            .unwrap()
    }

    #[test]
    fn a_filter_sees_what_the_relay_publishes_and_less_of_a_type() {
        let event = json!({
            "specversion": "1.0", "id": "1", "source": "/shop", "type": "Placed", "data": {"account": "a-1"},
            "tenant": "acme", "floor": 3, "note": "a \"b\"", "user": "u-1", "messageattributes": "tenant,floor,note",
        });
        let event = stored(&event.to_string());
        let (yes, no) = (Some(true), Some(false));
        for (subscription, of_event, of_type) in [
            (on_attributes(Value::Null), yes, yes),
            (on_attributes(parse_filter("{")), None, None),
            (on_attributes(json!({"event_type": [{"wildcard": "*ced"}], "aggregate_type": ["Order"]})), yes, yes),
            (on_attributes(json!({"event_type": ["Placed"], "aggregate_type": ["Invoice"]})), no, no),
            (on_attributes(json!({"event_type": ["Paid"], "tenant": ["acme"]})), no, no),
            (on_attributes(json!({"$or": [{"event_type": ["Paid"]}, {"tenant": ["acme"]}]})), yes, None),
            (on_attributes(json!({"tenant": ["other"]})), no, None),
            (on_attributes(json!({"user": [{"exists": false}]})), yes, None),
            (on_attributes(json!({"floor": ["3"]})), yes, None),
            (on_attributes(json!({"floor": [{"numeric": ["=", 3]}]})), no, None),
            (on_attributes(json!({"note": ["a \"b\""]})), None, None),
            (on_body(json!({"type": ["Placed"]})), yes, yes),
            (on_body(json!({"type": ["Paid"], "data": {"account": ["a-1"]}})), no, no),
            (on_body(json!({"data": {"account": ["a-1"]}, "floor": [3]})), yes, None),
            (on_body(json!({"data": {"account": ["a-2"]}})), no, None),
            (on_body(json!({"event_type": ["Placed"]})), no, None),
            (rule(json!({"detail-type": ["Placed"], "detail": {"type": ["Placed"]}})), yes, yes),
            (rule(json!({"detail-type": ["Paid"], "id": ["1"]})), no, no),
            (rule(json!({"source": ["/shop"], "detail": {"data": {"account": ["a-1"]}}})), yes, None),
            (rule(json!({"source": ["/till"]})), no, None),
            (rule(json!({"account": ["1"], "region": ["eu-west-1"], "version": ["0"]})), yes, None),
            (rule(json!({"resources": [{"exists": true}]})), no, None),
            (rule(json!({"event_type": ["Placed"]})), no, None),
            (rule(json!({"id": ["1"]})), None, None),
            (rule(json!({"time": [{"prefix": "2"}]})), None, None),
        ] {
            let answers = (subscription.accepts(&event), subscription.accepts_type("Placed", "Order"));
            assert_eq!(answers, (of_event, of_type), "{}", subscription.filter);
        }
    }

    #[test]
    fn a_filter_on_an_escaped_value_has_no_known_answer() {
        for (value, expected) in [("a\"", None), ("a\\n", None), ("a\tb", None), ("🙂", None), ("Mü 雪", Some(true))]
        {
            let event = json!({
                "specversion": "1.0", "id": "1", "source": "/shop", "type": "Placed", "tenant": value, "messageattributes": "tenant",
            });
            let event = stored(&event.to_string());
            assert_eq!(on_attributes(json!({"tenant": [value]})).accepts(&event), expected, "{value}");
            assert_eq!(on_attributes(json!({"event_type": [value]})).accepts_type(value, "Order"), expected, "{value}");
            assert_eq!(on_attributes(json!({"event_type": ["Placed"]})).accepts(&event), Some(true), "{value}");
        }
    }

    #[test]
    fn of_a_body_that_cannot_be_read_only_the_types_are_known() {
        let event = stored("{");
        assert_eq!(on_attributes(json!({"event_type": ["Paid"]})).accepts(&event), Some(false));
        assert_eq!(on_attributes(json!({"tenant": ["acme"]})).accepts(&event), None);
        assert_eq!(on_body(json!({"data": {"account": ["a-1"]}})).accepts(&event), None);
    }

    #[test]
    fn a_target_transforms_unless_the_event_arrives_whole() {
        let target = || Target::builder().id("1").arn("queue");
        let transformer = InputTransformer::builder().input_template("{}").build().unwrap();
        for (target, expected) in [
            (target(), false),
            (target().input_path("$"), false),
            (target().input_path("$.detail"), false),
            (target().input_path("$.detail.data"), true),
            (target().input("{}"), true),
            (target().input_transformer(transformer), true),
        ] {
            let target = target.build().unwrap();
            assert_eq!(transforms(&target), expected, "{target:?}");
        }
    }

    #[test]
    fn a_consumer_receives_events_from_its_topic_and_from_its_queue() {
        let queue = |name: &str| format!("arn:aws:sqs:r:1:{name}");
        let consumer = |name: &str| Function {
            mappings: vec![crate::deployment::system::Mapping { source: queue(name), ..Default::default() }],
            ..Function::default()
        };
        let topic = "arn:aws:sns:r:1:orders".to_owned();
        let bus = "arn:aws:events:r:1:event-bus/x".to_owned();
        let all = [topic, bus].map(|topic| Subscription { topic, queue: queue("a"), ..Subscription::default() }).into();
        let remote = vec!["arn:aws:events:r:2:event-bus/x".to_owned()];
        let subscriptions = Subscriptions { all, remote, ..Subscriptions::default() };
        let delivers = |name: &str, routes: &str| {
            let routes: Routes = routes.parse().unwrap();
            subscriptions.reaches_with_type(&consumer(name), routes.destinations("Order", ""), "OrderPlaced", "Order")
        };
        let topic = r#"{"*": ["arn:aws:sns:r:1:orders"]}"#;
        assert_eq!([delivers("a", topic), delivers("b", topic)], [Some(true), Some(false)]);
        let direct = r#"{"*": ["https://sqs/1/b"]}"#;
        assert_eq!([delivers("a", direct), delivers("b", direct)], [Some(false), Some(true)]);
        let bus = r#"{"*": ["arn:aws:events:r:1:event-bus/x"]}"#;
        assert_eq!([delivers("a", bus), delivers("b", bus)], [Some(true), Some(false)]);
        assert_eq!(delivers("b", r#"{"*": ["arn:aws:events:r:2:event-bus/x"]}"#), None);
    }
}
