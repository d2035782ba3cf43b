"""Rules for how long the inbox remembers an event."""

import math
from collections.abc import Iterator
from typing import Any

from .nested import VARIABLE, as_text
from .publishers import routes_of
from .queues import DAY, DEFAULT_RETENTION, QUEUE_RETENTION_DAYS
from .rule import Problems, rule
from .system import System
from .values import Json, as_dict, as_list

# Defaults of the library.
INBOX_WINDOW_DAYS, SNS_RETRY_DAYS, DLQ_RETENTION_DAYS, QUARANTINE_WINDOW_DAYS = 90, 23, 14, 30


@rule("E9107", "The inbox must remember an event for as long as it can be delivered")
def inbox_window(system: System) -> Problems:
    for (_, _, function, _), _, queue in system.queues():
        if "INBOX_TABLE" not in system.settings(function):
            continue
        path = (function, "Properties", "Environment", "Variables")
        for setting, stated, real in _queue_days(system, function, queue):
            if real > stated:
                yield (*path, setting), f"{setting} is {stated:g}, and the queue keeps messages for {real:g} days; use one value"
        window = _days(system, function, "INBOX_WINDOW_DAYS", INBOX_WINDOW_DAYS)
        needed = _days(system, function, "REPLAY_WINDOW_DAYS", 0) + _delivery_days(system, function, queue)
        if window < needed:
            yield (*path, "INBOX_WINDOW_DAYS"), (
                f"the inbox window of {function} is {window:g} days, and an event that is delivered again after {needed:g} would be "
                f"quarantined or applied twice; set INBOX_WINDOW_DAYS to at least {needed:g}"
            )


@rule("W9128", "A consumer must expect the replay of every event that its outbox keeps")
def replay_window(system: System) -> Problems:
    """With `REPLAY_WINDOW_DAYS`, a consumer says which events it expects, and E9107 checks that."""
    for (_, _, function, _), name, queue in system.queues():
        settings = system.settings(function)
        if "INBOX_TABLE" not in settings or system.value(settings.get("REPLAY_WINDOW_DAYS", "")) != "":
            continue
        kept = max((_days(system, relay, "OUTBOX_KEEP_DAYS", 0) for relay in _relays_to(system, name)), default=0)
        window, delivery = _days(system, function, "INBOX_WINDOW_DAYS", INBOX_WINDOW_DAYS), _delivery_days(system, function, queue)
        if delivery <= window < kept + delivery:
            yield (function, "Properties", "Environment", "Variables"), (
                f"an outbox keeps events for {kept:g} days, so a replay can send some that are too old for the inbox of {function}, "
                f"and they are quarantined; set REPLAY_WINDOW_DAYS to {kept:g} and INBOX_WINDOW_DAYS to at least {kept + delivery:g}. "
                f"Events older than {INBOX_WINDOW_DAYS} days also need INBOX_WINDOW_RAISED; see docs/cli.md#keep-events"
            )


def _days(system: System, function: str, setting: str, default: float) -> float:
    """An empty setting has its default. One that only the deployment knows is NaN, so that no rule reports it."""
    value = system.value(system.settings(function).get(setting, ""))
    days = system.number(default if value == "" else value)
    return math.nan if days is None else days


def _queue_days(system: System, function: str, queue: Json) -> Iterator[tuple[str, float, float]]:
    """For the queue and its dead-letter queue: the function's setting, its value, and the days for which messages are kept."""
    dead = system.properties(system.dead_letters(queue))
    for setting, default, each in (("QUEUE_RETENTION_DAYS", QUEUE_RETENTION_DAYS, queue), ("DLQ_RETENTION_DAYS", DLQ_RETENTION_DAYS, dead)):
        seconds = system.number(each.get("MessageRetentionPeriod"), DEFAULT_RETENTION) or 0
        yield setting, _days(system, function, setting, default), seconds / DAY


def _delivery_days(system: System, function: str, queue: Json) -> float:
    """The same sum as `oncebox::inbox::Retention`, without replays."""
    on_queue, on_dlq = (max(stated, real) for _, stated, real in _queue_days(system, function, queue))
    parked = max(on_dlq, _days(system, function, "QUARANTINE_WINDOW_DAYS", QUARANTINE_WINDOW_DAYS))
    return _days(system, function, "SNS_RETRY_DAYS", SNS_RETRY_DAYS) + on_queue + parked + on_queue


def _relays_to(system: System, queue: str) -> Iterator[str]:
    """The relays with a route to the queue, or to a topic or event bus that feeds it."""
    sources: list[Any] = [{"Ref": queue}]
    for _, subscription in system.of("AWS::SNS::Subscription"):
        if system.name(subscription.get("Endpoint")) == queue:
            sources.append(subscription.get("TopicArn"))
    for _, bus_rule in system.of("AWS::Events::Rule"):
        if any(system.name(as_dict(each).get("Arn")) == queue for each in as_list(bus_rule.get("Targets"))):
            sources.append(bus_rule.get("EventBusName"))
    for relay in system.relays():
        routes = routes_of(system, relay.function)
        names = {each.partition(".")[0] for each in VARIABLE.findall(routes)}
        if any(system.name(each) in names or f'"{as_text(system.value(each))}"' in routes for each in sources):
            yield relay.function
