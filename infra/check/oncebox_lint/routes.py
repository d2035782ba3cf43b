"""Rules for the routes of an outbox. A topic or event bus accepts an event that it has no subscription for, and drops it."""

import json
import re
from collections.abc import Iterator
from typing import Any

from .dependencies import references, waits_for
from .destinations import written_routes
from .policies import includes, statements
from .publishers import routes_of, sweepers
from .roles import POLICIES, grants
from .routes_json import InvalidRoutesError
from .rule import Problems, rule
from .system import System
from .values import Json, as_dict, as_list, as_object

# The defaults of CloudFormation, and of `max_bytes`.
LARGEST_MESSAGE = {"AWS::SNS::Topic": 262_144, "AWS::SQS::Queue": 1_048_576}
PUBLISH = ("sns:Publish", "events:PutEvents")


@rule("W9130", "A route must reach a consumer")
def unsubscribed(system: System) -> Problems:
    """Another stack can subscribe to a topic or event bus that is in an output."""
    exported = references(system.outputs)
    if any(system.name(each.get("TopicArn")) not in system.resources for _, each in system.of("AWS::SNS::Subscription")):
        return  # only the deployment knows the topic of this subscription
    for relay in dict.fromkeys(each.function for each in system.relays()):
        for route, destinations in _routes(system, relay):
            event_type = route.partition("/")[2]
            for name in sorted(destinations - exported):
                is_source = system.is_a(name, "SNS::Topic", "Events::EventBus")
                if is_source and not any(_accepts(each, event_type) for _, each in _subscribers(system, name)):
                    yield (name,), (
                        f"the route {route} sends events here, but nothing subscribes to them, so they are dropped; subscribe a "
                        "consumer. If another stack does, name this resource in an output"
                    )


@rule("W9131", "No event must be published before its consumers have subscribed")
def order(system: System) -> Problems:
    for relay in dict.fromkeys(each.function for each in system.relays()):
        outbox = system.name(system.settings(relay)["OUTBOX_TABLE"])
        destinations = {name for _, names in _routes(system, relay) for name in names}
        subscriptions = {name for source in destinations for name, each in _subscribers(system, source) if _has_queue(system, each)}
        publishers = {relay, *sweepers(system, outbox)}
        for function, _ in system.functions():
            if function not in publishers and not writes_events(system, function, outbox):
                continue
            missing = subscriptions - waits_for(system, function)
            # A function cannot wait for a subscription that waits for it. What publishes its events must then wait instead.
            later = {each for each in missing if function in waits_for(system, each)}
            if function in publishers or _publishing(system, function):
                missing -= _permission_waits_for(system, function)
            else:
                missing -= later
            if missing:
                yield (function,), _remedy(function, missing, is_cycle=bool(missing & later))


@rule("W9132", "A destination must accept the largest event of its route")
def message_size(system: System) -> Problems:
    """A producer checks an event against its own routes, which can allow more than those of the relay."""
    too_small: dict[str, tuple[float, float]] = {}
    for function, _ in system.functions():
        for name, allowed in _limits(system, function):
            queues = [system.name(each.get("Endpoint")) for _, each in _subscribers(system, name)]
            for each in filter(lambda one: system.is_a(one, *LARGEST_MESSAGE), (name, *queues)):
                accepted = system.number(system.properties({"Ref": each}).get("MaximumMessageSize"), _usual_limit(system, each))
                if accepted and accepted < allowed:
                    too_small[each] = (accepted, allowed)
    for name, (accepted, allowed) in too_small.items():
        yield (name,), (
            f"this accepts messages of {accepted:.0f} bytes, but ROUTES lets producers commit {allowed:.0f}, so a larger event does not "
            f"reach its consumer; set MaximumMessageSize to {allowed:.0f}, or max_bytes in ROUTES to {accepted:.0f}"
        )


@rule("W9137", "The name of a route must match its events")
def unmatched(system: System) -> Problems:
    """Only a warning, because an event can choose a route of any name with `Emit::route`. Without a filter that lists it, an event type is
    known only by its form, such as OrderPlaced."""
    aggregate_types = _aggregate_types(system)
    spellings = {each.lower(): each for each in aggregate_types}
    example = aggregate_types[0] if len(aggregate_types) == 1 else "AGGREGATE_TYPE"
    event_types = [name for _, each in system.of("AWS::SNS::Subscription", "AWS::Events::Rule") for name in _event_types(each)]
    for path, written in written_routes(system):
        try:
            routes = written.parse()
        except InvalidRoutesError:  # which E9125 reports
            continue
        for route in routes:
            first, slash, rest = route.partition("/")
            if first == "*" or first in aggregate_types:
                continue
            if right := spellings.get(first.lower()):
                yield path, f'events of {right} do not take the route "{route}", because case matters; name it "{right}{slash}{rest}"'
            elif route in event_types or any(re.fullmatch(rf"{re.escape(each)}[A-Z]\w*", route) for each in aggregate_types):
                yield path, (
                    f'events of the type {route} do not take the route "{route}", because a name begins with the aggregate type; '
                    f'name it "{example}/{route}"'
                )


def _aggregate_types(system: System) -> list[str]:
    """The types that functions can emit. Their permissions on the outbox name keys such as `Order#*`."""
    outboxes = system.tables("OUTBOX_TABLE")
    allowed = (each for function in system.own_functions() for each in grants(system, function) or [])
    conditions = [each.get("Condition") for each in allowed if outboxes & references(each.get("Resource"))]
    return sorted(set(re.findall(r'"([^"#*$]+)#\*"', json.dumps(conditions, ensure_ascii=False))))


def _limits(system: System, function: str) -> Iterator[tuple[str, float]]:
    """Each topic and queue of the template that is in the routes of a function, with its `max_bytes`."""
    try:
        routes = as_dict(json.loads(routes_of(system, function)))
    except ValueError:  # only the deployment knows them
        return
    for destination in (each for destinations in routes.values() for each in as_list(destinations)):
        name = system.name({"Fn::Sub": as_dict(destination).get("to", destination)})
        if system.is_a(name, *LARGEST_MESSAGE):
            yield name, system.number(as_dict(destination).get("max_bytes")) or _usual_limit(system, name)


def _usual_limit(system: System, name: str) -> int:
    return LARGEST_MESSAGE[system.resources[name]["Type"]]


def _remedy(function: str, missing: set[str], is_cycle: bool) -> str:
    names = ", ".join(sorted({each.partition("/")[0] for each in missing}))
    if not is_cycle:
        remedy = f"add {names} to the DependsOn of {function.partition('/')[0]}"
    elif "/" in function:
        remedy = f"add {names} to the DependsOn of publishing.yaml"
    else:
        remedy = f"allow it to publish only in an AWS::IAM::Policy with {names} in its DependsOn"
    return f"this function does not wait for {names} to subscribe, so a deployment can lose its events; {remedy}"


def _routes(system: System, relay: str) -> Iterator[tuple[str, set[str]]]:
    """Each route with those of its destinations that are in the template."""
    for route, destinations in re.findall(r'"([^"]+)"\s*:\s*\[(.*?)\]', routes_of(system, relay), re.DOTALL):
        yield route, references({"Fn::Sub": destinations}) & system.resources.keys()


def _subscribers(system: System, source: str) -> Iterator[tuple[str, Json]]:
    """The name and properties of everything that receives from a topic or event bus."""
    for name, properties in system.of("AWS::SNS::Subscription", "AWS::Events::Rule"):
        if system.name(properties.get("TopicArn", properties.get("EventBusName"))) == source:
            yield name, properties
    for name, function in system.functions():
        yield from ((name, {}) for event in as_dict(function.get("Events")).values() if source in references(event))
    if system.properties({"Ref": source}).get("Subscription"):
        yield source, {}


def _event_types(subscriber: Json) -> list[Any]:
    listed = as_object(subscriber.get("FilterPolicy")).get("event_type") or as_object(subscriber.get("EventPattern")).get("detail-type")
    return as_list(listed or [])


def _accepts(subscriber: Json, event_type: str) -> bool:
    listed = _event_types(subscriber)
    return not event_type or not listed or any(each == event_type or not isinstance(each, str) for each in listed)


def _has_queue(system: System, subscriber: Json) -> bool:
    targets = as_list(subscriber.get("Targets"))
    return subscriber.get("Protocol") == "sqs" or any(system.is_queue(as_dict(each).get("Arn")) for each in targets)


def writes_events(system: System, function: str, outbox: str) -> bool:
    """`Globals` can give the outbox to every function, so the permission shows which of them write events."""
    settings = system.settings(function)
    if not outbox or system.name(settings.get("OUTBOX_TABLE")) != outbox or function in system.firing_functions():
        return False
    if (allowed := grants(system, function)) is None:
        return "EVENT_SOURCE" in settings
    return any(includes(each, "dynamodb:PutItem") and outbox in references(each.get("Resource")) for each in allowed)


def _publishing(system: System, function: str) -> list[Json]:
    """The statements that allow a function to send to a destination of its routes."""
    destinations = {name for _, names in _routes(system, function) for name in names}
    allowed = (each for each in grants(system, function) or [] if any(includes(each, action) for action in PUBLISH))
    return [each for each in allowed if each.get("Resource") == "*" or destinations & references(each.get("Resource"))]


def _permission_waits_for(system: System, function: str) -> set[str]:
    """The resources that are complete before the function can publish."""
    policies = {id(each): name for name, policy in system.of(*POLICIES) for each in statements(policy)}
    awaited = [waits_for(system, policies[id(each)]) if id(each) in policies else set() for each in _publishing(system, function)]
    return set.intersection(*awaited) if awaited else set()
