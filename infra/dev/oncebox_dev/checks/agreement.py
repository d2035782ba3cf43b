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


def disagreements(aws: Clients, functions: dict[str, str], places: dict[str, str], printed: Sequence[str] = ()) -> list[str]:
    """Returns a warning for each difference, unless the lint rules have `printed` it. `functions` has full names by short ones."""
    found: list[str] = []
    for name, function in functions.items():
        place = f"{places[name]}: " if name in places else ""
        with suppress(BotoCoreError, ClientError):  # a deployment has removed something meanwhile
            found += (f"{place}warning: {name} {each}" for each in _of_function(aws, function, " ".join(printed)))
    return list(dict.fromkeys(found))  # with FIFO, a consumer has its filter twice


def unusable(filters: list[Filter], reads_only_outboxes: bool, printed: str = "") -> Iterator[str]:
    """Names the filters that SNS refuses, although the emulator takes them, and the keys that no event of an outbox has."""
    find_rules()
    from oncebox_lint.filter_keys import BUS, refusals, wrong_keys

    for each in filters:
        reasons = () if each.scope == BUS else refusals(each.policy, each.scope)
        yield from (f"has a filter policy that SNS refuses, because {why}" for why in reasons if why not in printed)
        if each.is_own or (each.is_imported and reads_only_outboxes):
            yield from (f"{key.problem}; {key.fix}" for key in wrong_keys(each.policy, each.scope) if key.problem not in printed)


def compare(answer: Json, filters: list[Filter], knows_senders: bool) -> Iterator[str]:
    """`answer` is that of the consumer to `REQUEST`."""
    handlers, has_decoders = set(answer["handlers"]), answer["has_decoders"]
    # A decoder can rename the types of another system. One known name in a filter shows that it does not.
    known = [each for each in filters if each.is_own or not has_decoders or each.types & handlers]
    listed = {name for each in known for name in each.types}
    # A decoder without another subscription or rule is for a role that sends to the queue.
    if knows_senders and known == filters and not (has_decoders and all(each.is_own for each in filters)):
        for name in sorted(name for name in handlers if not any(each.can_pass(name) for each in filters)):
            yield f"has a handler for {name}, but no subscription delivers this type; add it to the filter: {TYPE_SETTINGS}"
    for name in sorted(listed - handlers - set(answer["ignored"])):
        yield f"subscribes to {name}, but has no handler for this type, only for {', '.join(sorted(handlers))}"


def _of_function(aws: Clients, function: str, printed: str) -> Iterator[str]:
    mappings = aws["lambda"].list_event_source_mappings(FunctionName=function)["EventSourceMappings"]
    queues = [each["EventSourceArn"] for each in mappings if ":sqs:" in each["EventSourceArn"]]
    if not queues:
        return
    configurations = aws["lambda"].get_paginator("list_functions").paginate().search("Functions")
    settings = {each["FunctionName"]: each.get("Environment", {}).get("Variables", {}) for each in configurations}
    routes = " ".join(each.get("ROUTES", "") for each in settings.values())
    filters = [each for queue in queues for each in (*_subscriptions(aws, queue, routes), *_rules(aws, queue, routes))]
    if not any(each.policy for each in filters) or "QUARANTINE_TABLE" not in settings.get(function, {}):
        return

    answer = _handlers(aws, function)
    yield from unusable(filters, answer.get("has_decoders") is False and "CONSUMED_SOURCES" not in settings[function], printed)
    if answer:
        yield from compare(answer, filters, all(_has_only_filtered_senders(aws, queue, routes) for queue in queues))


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
            yield Filter(_policy(attributes.get("FilterPolicy")), scope, f'"{topic}"' in routes, f":{stand_ins.PREFIX}" in topic)


def _rules(aws: Clients, queue: str, routes: str) -> Iterator[Filter]:
    for bus in aws["events"].list_event_buses()["EventBuses"]:
        for name in aws["events"].list_rule_names_by_target(TargetArn=queue, EventBusName=bus["Name"])["RuleNames"]:
            rule = aws["events"].describe_rule(Name=name, EventBusName=bus["Name"])
            yield Filter(_policy(rule.get("EventPattern")), "EventPattern", f'"{bus["Arn"]}"' in routes)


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
