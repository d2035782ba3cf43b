"""Compares the handlers of each consumer with the types that its subscriptions and rules deliver, as `oncebox doctor` does.

It also names a filter that cannot work.
"""

import json
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from ..clients import Clients, Json, invoke
from ..values import stand_ins
from .lint import find_rules

REQUEST = {"Records": [], "list_handlers": True}
TYPE_KEYS = {"MessageAttributes": "event_type", "MessageBody": "type", "EventPattern": "detail-type"}
TYPE_SETTINGS = "EventTypes in SAM, eventTypes in CDK, event_types in Terraform"
FILTERING = ({"Service": "sns.amazonaws.com"}, {"Service": "events.amazonaws.com"})


@dataclass
class Filter:
    """The filter of a subscription or a rule."""

    policy: Json
    scope: str  # a key of TYPE_KEYS
    is_own: bool  # whether it is on a topic or an event bus of the routes
    is_imported: bool = False  # whether it is on the stand-in for another service's topic
    source: str = ""  # the ARN of the topic or event bus

    @property
    def conditions(self) -> list[Any] | None:
        """What it demands of an event's type, or `None` if it does not test the type."""
        conditions = self.policy.get(TYPE_KEYS[self.scope])
        return conditions if isinstance(conditions, list) else None

    @property
    def types(self) -> set[str]:
        return {each for each in self.conditions or () if isinstance(each, str)}

    def can_pass(self, event_type: str) -> bool:
        return self.conditions is None or any(_can_hold(each, event_type) for each in self.conditions)

    def passes(self, event_type: str) -> bool:
        """Whether every event of a type certainly passes."""
        if self.conditions is None or len(self.policy) > 1:
            return not self.policy
        return any(_can_hold(each, event_type, otherwise=False) for each in self.conditions)


@dataclass
class Receiver:
    """A consumer that has answered `REQUEST`."""

    name: str
    answer: Json
    filters: list[Filter]
    has_only_filters: bool  # whether only topics and rules send to its queues

    @property
    def handlers(self) -> set[str]:
        return set(self.answer["handlers"])

    @property
    def comparable(self) -> list[Filter]:
        """A decoder can rename the types of another system. One known name in a filter shows that it does not."""
        return [each for each in self.filters if each.is_own or not self.answer["has_decoders"] or each.types & self.handlers]

    @property
    def knows_senders(self) -> bool:
        """A decoder without another subscription or rule is for a role that sends to the queue."""
        has_role = self.answer["has_decoders"] and all(each.is_own for each in self.filters)
        return self.has_only_filters and self.comparable == self.filters and not has_role

    def sources(self, event_type: str) -> set[str]:
        """Returns the topics and event buses that can deliver a type."""
        return {each.source for each in self.comparable if each.can_pass(event_type)}

    def gets_from(self, other: "Receiver", event_type: str) -> bool:
        """Whether this consumer certainly gets the events of a type that another one handles."""
        sources = other.sources(event_type)
        return other.knows_senders and bool(sources) and sources <= {each.source for each in self.comparable if each.passes(event_type)}


def disagreements(aws: Clients, functions: dict[str, str], places: dict[str, str], printed: Sequence[str] = ()) -> list[str]:
    """Returns a warning for each difference, unless the lint rules have `printed` it. `functions` has full names by short ones."""
    found: list[tuple[str, str]] = []
    with suppress(BotoCoreError, ClientError):  # a deployment has removed something meanwhile, and is compared when it ends
        found += _differences(aws, functions, " ".join(printed))
    lines = (f"{places[name] + ': ' if name in places else ''}warning: {name} {problem}" for name, problem in found)
    return list(dict.fromkeys(lines))  # with FIFO, a consumer has its filter twice


def unusable(filters: list[Filter], reads_only_outboxes: bool, printed: str = "") -> Iterator[str]:
    """Names the filters that SNS refuses, although the emulator takes them, and the keys that no event of an outbox has."""
    find_rules()
    from oncebox_lint.filter_keys import BUS, refusals, wrong_keys

    for each in filters:
        reasons = () if each.scope == BUS else refusals(each.policy, each.scope)
        yield from (f"has a filter policy that SNS refuses, because {why}" for why in reasons if why not in printed)
        if each.is_own or (each.is_imported and reads_only_outboxes):
            yield from (f"{key.problem}; {key.fix}" for key in wrong_keys(each.policy, each.scope) if key.problem not in printed)


def compare(consumer: Receiver, consumers: Sequence[Receiver] = ()) -> Iterator[str]:
    """`consumers` can include this one."""
    handlers, listed = consumer.handlers, {name for each in consumer.comparable for name in each.types}
    known = handlers | set(consumer.answer["ignored"])
    for name in sorted(name for name in handlers if consumer.knows_senders and not consumer.sources(name)):
        # One program can run under two names. Both would then apply the event.
        other = next((each.name for each in consumers if name in each.handlers and each.sources(name)), None)
        removal = f"if {other} does the same work, remove this handler; otherwise " if other else ""
        yield f"has a handler for {name}, but no subscription delivers this type; {removal}add it to the filter: {TYPE_SETTINGS}"
    for name in sorted(listed - known):
        yield f"subscribes to {name}, but has no handler for this type, only for {', '.join(sorted(handlers))}"

    others = consumers if consumer.answer.get("retries_others") else ()
    if retried := sorted({name for each in others for name in each.handlers - known - listed if consumer.gets_from(each, name)}):
        remedy = f"add .ignore({json.dumps(retried, ensure_ascii=False)}) to its wiring function, or handlers"
        yield f"neither handles nor ignores types that another consumer handles, so it would retry them; {remedy}"


def _differences(aws: Clients, functions: dict[str, str], printed: str) -> Iterator[tuple[str, str]]:
    """Yields each problem with the short name of its function."""
    configurations = aws["lambda"].get_paginator("list_functions").paginate().search("Functions")
    settings = {each["FunctionName"]: each.get("Environment", {}).get("Variables", {}) for each in configurations}
    routes = " ".join(each.get("ROUTES", "") for each in settings.values())
    queues = {name: _queues(aws, function) for name, function in functions.items() if "QUARANTINE_TABLE" in settings.get(function, {})}
    filters = {
        name: [each for queue in own for each in (*_subscriptions(aws, queue, routes), *_rules(aws, queue, routes))]
        for name, own in queues.items()
    }

    consumers = []
    for name, own in filters.items():
        shared = {each.source for other, theirs in filters.items() if other != name for each in theirs}
        if not any(each.policy or each.source in shared for each in own):
            continue
        answer = _handlers(aws, functions[name])
        reads_only_outboxes = answer.get("has_decoders") is False and "CONSUMED_SOURCES" not in settings[functions[name]]
        yield from ((name, problem) for problem in unusable(own, reads_only_outboxes, printed))
        if answer:
            consumers.append(Receiver(name, answer, own, all(_has_only_filtered_senders(aws, queue, routes) for queue in queues[name])))
    yield from ((each.name, problem) for each in consumers for problem in compare(each, consumers))


def _queues(aws: Clients, function: str) -> list[str]:
    mappings = aws["lambda"].list_event_source_mappings(FunctionName=function)["EventSourceMappings"]
    return [each["EventSourceArn"] for each in mappings if ":sqs:" in each["EventSourceArn"]]


def _handlers(aws: Clients, function: str) -> Json:
    """Returns nothing for a function that cannot start, or does not know the question."""
    with suppress(RuntimeError, ValueError):
        if isinstance(answer := invoke(aws, function, REQUEST), dict) and "handlers" in answer:
            return answer
    return {}


def _subscriptions(aws: Clients, queue: str, routes: str) -> Iterator[Filter]:
    for each in aws["sns"].get_paginator("list_subscriptions").paginate().search("Subscriptions"):
        if each["Endpoint"] == queue:
            attributes = aws["sns"].get_subscription_attributes(SubscriptionArn=each["SubscriptionArn"])["Attributes"]
            scope, topic = "MessageBody" if attributes.get("FilterPolicyScope") == "MessageBody" else "MessageAttributes", each["TopicArn"]
            yield Filter(_policy(attributes.get("FilterPolicy")), scope, f'"{topic}"' in routes, f":{stand_ins.PREFIX}" in topic, topic)


def _rules(aws: Clients, queue: str, routes: str) -> Iterator[Filter]:
    for bus in aws["events"].list_event_buses()["EventBuses"]:
        for name in aws["events"].list_rule_names_by_target(TargetArn=queue, EventBusName=bus["Name"])["RuleNames"]:
            rule = aws["events"].describe_rule(Name=name, EventBusName=bus["Name"])
            yield Filter(_policy(rule.get("EventPattern")), "EventPattern", f'"{bus["Arn"]}"' in routes, source=bus["Arn"])


def _has_only_filtered_senders(aws: Clients, queue: str, routes: str) -> bool:
    """Whether only topics and rules send to the queue, and no route, bucket or account."""
    url = aws["sqs"].get_queue_url(QueueName=(name := queue.rpartition(":")[2]))["QueueUrl"]
    policy = aws["sqs"].get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"].get("Policy") or "{}"
    statements = json.loads(policy).get("Statement", [])
    allowing = [each for each in (statements if isinstance(statements, list) else [statements]) if each["Effect"] == "Allow"]
    return f'/{name}"' not in routes and all(each.get("Principal") in FILTERING for each in allowing)


def _policy(text: str | None) -> Json:
    with suppress(ValueError):
        if isinstance(policy := json.loads(text or "{}"), dict):
            return policy
    return {}


def _can_hold(condition: Any, event_type: str, otherwise: bool = True) -> bool:
    """Returns `otherwise` for an operator that it does not know."""
    match condition:
        case str(name):
            return event_type == name
        case {"prefix": str(prefix)}:
            return event_type.startswith(prefix)
        case {"suffix": str(suffix)}:
            return event_type.endswith(suffix)
        case {"anything-but": str(name)}:
            return event_type != name
        case {"anything-but": list(names)}:
            return event_type not in names
        case {"exists": bool(exists)}:
            return exists
    return otherwise
