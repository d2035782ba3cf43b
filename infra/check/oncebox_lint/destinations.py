"""Checks the routes of a template, and compares those of outbox.yaml with the parameters that allow sending to their destinations."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from .nested import UNKNOWN, VARIABLE, as_text, from_text
from .routes_json import BUS, OWN_TOPIC, QUEUE, TOPIC, InvalidRoutesError, RoutesJson
from .rule import Problems
from .system import System
from .values import Json, alternatives, as_dict

PARAMETERS = {TOPIC: "RouteTopics", QUEUE: "RouteQueues", BUS: "RouteBuses"}


def written_routes(system: System) -> Iterator[tuple[tuple[str, ...], RoutesJson]]:
    """Each value of ROUTES once, at the parameter of outbox.yaml that it comes from, or else at the first function that has it."""
    settings = {name: system.settings(name).get("ROUTES") for name, _ in system.functions() if "OUTBOX_TABLE" in system.settings(name)}
    seen = []
    for stack in system.interfaces():
        outbox = stack.prefix + stack.name
        if "RouteQueues" in as_dict(stack.template.get("Parameters")):
            seen += [value for name, each in settings.items() if name.startswith(f"{outbox}/") for value in alternatives(each)]
            routes = as_dict(stack.arguments).get("Routes")
            for value in filter(None, alternatives(routes)):
                yield (outbox, "Properties", "Parameters", "Routes"), _read(system, value, routes, has_own_topic=True)
    for function, setting in settings.items():
        for value in filter(None, alternatives(setting)):
            if value not in seen:
                seen.append(value)
                yield (function, "Properties", "Environment", "Variables"), _read(system, value, setting, has_own_topic=False)


def _read(system: System, value: Any, setting: Any, has_own_topic: bool) -> RoutesJson:
    """Fills in each default that leaves the routes valid. Any other is a placeholder, which the deployment replaces.

    A branch of `!If` keeps its parameters, because the condition can exclude their defaults.
    """
    if system.value(value) == UNKNOWN:
        value = UNKNOWN
    elif as_dict(value).keys() & {"Ref", "Fn::Sub"} and "Fn::If" not in as_dict(setting):
        for name in VARIABLE.findall(as_text(value)):
            filled = from_text(as_text(value).replace(f"${{{name}}}", as_text(system.value({"Ref": name}))))
            with suppress(InvalidRoutesError):
                RoutesJson(system, filled, has_own_topic).parse()
                value = filled
    return RoutesJson(system, value, has_own_topic)


def destination_problems(system: System) -> Problems:
    applications = {stack.prefix + stack.name: as_dict(stack.arguments) for stack in system.interfaces()}
    for path, written in written_routes(system):
        try:
            kinds = {to.address: to.kind for listed in written.parse().values() for to in listed}
        except InvalidRoutesError as error:
            yield path, f"no function would start with these routes, because {error}"
            continue
        for address, kind in kinds.items():
            if path[0] in applications and kind and address != OWN_TOPIC:
                yield from ((path, each) for each in _permission_problems(system, path[0], address, PARAMETERS[kind], applications))


def _permission_problems(system: System, outbox: str, address: str, parameter: str, applications: dict[str, Json]) -> Iterator[str]:
    allowed = as_text(system.value(applications[outbox].get(parameter, ""))).split(",")
    with_defaults = as_text(system.value({"Fn::Sub": address}))
    if not any(_can_be_same(system, with_defaults, each.strip()) for each in allowed):
        yield f"relay and sweeper cannot send to {address}, so its events stay in the outbox; add its ARN to {parameter}"
    for consumer, arguments in applications.items():
        senders = as_text(arguments.get("Senders", ""))
        is_reader = parameter == "RouteQueues" and "QueueName" in arguments and as_text(arguments["QueueName"]) == _name_in(address)
        if is_reader and f"{outbox}/RelayRole" not in senders and "*" not in senders:
            yield (
                f"the queue of {consumer} denies relay and sweeper, so its events stay in the outbox; give {consumer} the parameter "
                f"Senders: !GetAtt {outbox}.Outputs.PublisherRoles"
            )


def _can_be_same(system: System, address: str, arn: str) -> bool:
    """A wildcard, a parameter without a default and an import can stand for any ARN."""
    is_unknown = arn.startswith("${") and not system.name({"Fn::Sub": arn})
    return "*" in arn or is_unknown or _identity(system, address) == _identity(system, arn)


def _identity(system: System, address: str) -> str:
    """Returns the name of a destination, or the reference to it if CloudFormation chooses its name."""
    resource = system.name({"Fn::Sub": address})
    if not resource:
        return _name_in(address)
    properties = system.properties({"Ref": resource})
    return as_text(next((properties[each] for each in ("QueueName", "TopicName", "Name") if each in properties), {"Ref": resource}))


def _name_in(address: str) -> str:
    """Returns the last part of an ARN or a URL. A variable can contain the separators."""
    return str(re.split(r"[:/](?![\w/:.]*\})", address)[-1])
