"""Compares the handlers of each consumer with the types that its subscriptions and rules deliver, as `oncebox doctor` does."""

import json
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from ..clients import Clients, Json, invoke
from ..stack import Names

REQUEST = {"Records": [], "list_handlers": True}
FILTERING = ({"Service": "sns.amazonaws.com"}, {"Service": "events.amazonaws.com"})


@dataclass
class Filter:
    """What a subscription or a rule demands of an event's type."""

    conditions: list[Any] | None  # None if it does not test the type
    is_own: bool  # whether it is on a topic or an event bus of the routes

    @property
    def types(self) -> set[str]:
        return {each for each in self.conditions or () if isinstance(each, str)}

    def can_pass(self, event_type: str) -> bool:
        return self.conditions is None or any(_can_hold(each, event_type) for each in self.conditions)


def disagreements(aws: Clients, names: Names, places: dict[str, str]) -> list[str]:
    """Returns a warning for each difference. A function that cannot start or answer has none."""
    found: list[str] = []
    for name, function in names.functions.items():
        with suppress(RuntimeError, BotoCoreError, ClientError):
            found += (f"{places.get(name, names.stack)}: warning: {name} {each}" for each in _of_function(aws, function))
    return found


def compare(answer: Json, filters: list[Filter], knows_senders: bool) -> Iterator[str]:
    """`answer` is that of the consumer to `REQUEST`."""
    handlers, has_decoders = set(answer["handlers"]), answer["has_decoders"]
    # A decoder can rename the types of another system. One known name in a filter shows that it does not.
    known = [each for each in filters if each.is_own or not has_decoders or each.types & handlers]
    listed = {name for each in known for name in each.types}
    # A decoder without another subscription or rule is for a role that sends to the queue.
    if knows_senders and known == filters and not (has_decoders and all(each.is_own for each in filters)):
        for name in sorted(name for name in handlers if not any(each.can_pass(name) for each in filters)):
            yield f"has a handler for {name}, but no subscription delivers this type; add it to EventTypes, or to the filter"
    for name in sorted(listed - handlers - set(answer["ignored"])):
        yield f"subscribes to {name}, but has no handler for this type, only for {', '.join(sorted(handlers))}"


def _of_function(aws: Clients, function: str) -> Iterator[str]:
    mappings = aws["lambda"].list_event_source_mappings(FunctionName=function)["EventSourceMappings"]
    queues = [each["EventSourceArn"] for each in mappings if ":sqs:" in each["EventSourceArn"]]
    if not queues:
        return
    configurations = aws["lambda"].list_functions()["Functions"]
    settings = {each["FunctionName"]: each.get("Environment", {}).get("Variables", {}) for each in configurations}
    routes = " ".join(each.get("ROUTES", "") for each in settings.values())
    filters = [each for queue in queues for each in (*_subscriptions(aws, queue, routes), *_rules(aws, queue, routes))]
    if any(each.conditions for each in filters) and "QUARANTINE_TABLE" in settings.get(function, {}):
        answer = invoke(aws, function, REQUEST)
        if isinstance(answer, dict) and "handlers" in answer:
            yield from compare(answer, filters, all(_has_only_filtered_senders(aws, queue, routes) for queue in queues))


def _subscriptions(aws: Clients, queue: str, routes: str) -> Iterator[Filter]:
    for each in aws["sns"].get_paginator("list_subscriptions").paginate().search("Subscriptions"):
        if each["Endpoint"] == queue:
            attributes = aws["sns"].get_subscription_attributes(SubscriptionArn=each["SubscriptionArn"])["Attributes"]
            key = "type" if attributes.get("FilterPolicyScope") == "MessageBody" else "event_type"
            yield Filter(_conditions(attributes.get("FilterPolicy"), key), f'"{each["TopicArn"]}"' in routes)


def _rules(aws: Clients, queue: str, routes: str) -> Iterator[Filter]:
    for bus in aws["events"].list_event_buses()["EventBuses"]:
        for name in aws["events"].list_rule_names_by_target(TargetArn=queue, EventBusName=bus["Name"])["RuleNames"]:
            rule = aws["events"].describe_rule(Name=name, EventBusName=bus["Name"])
            yield Filter(_conditions(rule.get("EventPattern"), "detail-type"), f'"{bus["Arn"]}"' in routes)


def _has_only_filtered_senders(aws: Clients, queue: str, routes: str) -> bool:
    """Whether only topics and rules send to the queue, and no route, bucket or account."""
    url = aws["sqs"].get_queue_url(QueueName=(name := queue.rpartition(":")[2]))["QueueUrl"]
    policy = aws["sqs"].get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"].get("Policy") or "{}"
    statements = json.loads(policy).get("Statement", [])
    allowing = [each for each in (statements if isinstance(statements, list) else [statements]) if each["Effect"] == "Allow"]
    return f'/{name}"' not in routes and all(each.get("Principal") in FILTERING for each in allowing)


def _conditions(policy: str | None, key: str) -> list[Any] | None:
    with suppress(ValueError, AttributeError):
        if isinstance(conditions := json.loads(policy or "{}").get(key), list):
            return conditions
    return None


def _can_hold(condition: Any, event_type: str) -> bool:
    """Any other operator can match every type."""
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
    return True
