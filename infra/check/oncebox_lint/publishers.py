"""Rules for how the relays and the sweeper of an outbox work together."""

import itertools
import re
from collections.abc import Iterator

from .mappings import has_fifo_route, names_fifo
from .nested import as_text
from .rule import Problems, rule
from .system import System
from .values import as_dict, as_list


@rule("E9112", "An outbox must have a sweeper")
def sweeper(system: System) -> Problems:
    for outbox in _relays_by_outbox(system):
        if not sweepers(system, outbox):
            yield (outbox,), (
                "no schedule starts a sweeper for this outbox, so events that the relay could not publish are never published; start "
                "outbox-sweeper with rate(1 minute), and give it OUTBOX_TABLE and ROUTES"
            )


@rule("E9116", "An event must get the same treatment from every function that can publish it")
def publisher_settings(system: System) -> Problems:
    for outbox, relays in _relays_by_outbox(system).items():
        for relay, other in itertools.product(relays, sweepers(system, outbox)):
            path = (other, "Properties", "Environment", "Variables")
            if system.setting(relay, "OUTBOX_KEEP_DAYS", 0) != system.setting(other, "OUTBOX_KEEP_DAYS", 0):
                yield path, f"OUTBOX_KEEP_DAYS differs from that of {relay}, so events that are to be kept are deleted; use one value"
            # Several relays can share a table, and each has its own part of the routes.
            if len(relays) == 1 and _words(system, relay) != _words(system, other):
                yield path, f"ROUTES differs from that of {relay}, so an event's destinations depend on who publishes it; use one value"
        for relay, other in itertools.combinations(relays, 2):
            names = [re.findall(r'"([^"]+)"\s*:\s*\[', routes_of(system, each)) for each in (relay, other)]
            if any(f"{a}/".startswith(f"{b}/") or b.startswith(f"{a}/") for a, b in itertools.product(*names)):
                yield (other, "Properties", "Environment", "Variables"), (
                    f"{relay} has ROUTES for the same events, and the first relay that publishes an event deletes its row; give each "
                    "event one relay, with all of its destinations"
                )
        for relay, other in itertools.permutations(relays, 2):
            if has_fifo_route(system, other) and _has_fifo_default(system, relay):
                yield (relay, "Properties", "Environment", "Variables"), (
                    f'the FIFO route "*" also takes the FIFO events of {other}, whatever the filter says, and their own destinations '
                    'never get them; name the routes in ROUTES instead of "*"'
                )


@rule("I9134", "Scheduled runs must not pile up")
def scheduled_runs(system: System) -> Problems:
    """Only informational, because such runs lose nothing."""
    configured = {system.function(each.get("FunctionName")) for _, each in system.of("AWS::Lambda::EventInvokeConfig")}
    configured |= {name for name, each in system.functions() if "EventInvokeConfig" in each}
    swept = {name for outbox in system.tables("OUTBOX_TABLE") for name in sweepers(system, outbox)}
    for name in sorted((swept | set(system.firing_functions())) - configured):
        yield (name, "Properties"), (
            "Lambda keeps throttled runs for 6 hours, and then starts them all; add an EventInvokeConfig with "
            "MaximumEventAgeInSeconds: 60 and MaximumRetryAttempts: 0"
        )


def sweepers(system: System, outbox: str) -> list[str]:
    """The sweepers of an outbox that a schedule starts. A schedule can also start a producer, but only a sweeper has `BacklogAge`."""
    functions = [name for name, _ in system.functions() if system.name(system.settings(name).get("OUTBOX_TABLE")) == outbox]
    functions = [name for name in functions if name not in system.firing_functions()]
    known = [name for name in functions if system.has_alarm("BacklogAge", {"Ref": name}) or "sweeper" in name.lower()]
    likely = [name for name in functions if "ROUTES" in system.settings(name) and "EVENT_SOURCE" not in system.settings(name)]
    started = set(scheduled(system))
    return [name for name in known or likely if name in started]


def scheduled(system: System) -> Iterator[str]:
    for name, function in system.of("AWS::Serverless::Function"):
        for event in map(as_dict, as_dict(function.get("Events")).values()):
            if event.get("Type") in ("Schedule", "ScheduleV2") and not system.is_disabled(as_dict(event.get("Properties"))):
                yield name
    for _, schedule in system.of("AWS::Events::Rule", "AWS::Scheduler::Schedule"):
        if "ScheduleExpression" in schedule and not system.is_disabled(schedule):
            yield from (system.function(as_dict(each).get("Arn")) for each in as_list(schedule.get("Targets", schedule.get("Target"))))


def _relays_by_outbox(system: System) -> dict[str, list[str]]:
    """An outbox of another stack is left out, because its sweeper can be there too."""
    relays = {each.function: system.name(system.settings(each.function)["OUTBOX_TABLE"]) for each in system.relays()}
    outboxes = [name for name, _ in system.all_tables() if name in relays.values()]
    return {outbox: [relay for relay, table in relays.items() if table == outbox] for outbox in outboxes}


def routes_of(system: System, function: str) -> str:
    return as_text(system.value(system.settings(function).get("ROUTES")))


def _has_fifo_default(system: System, function: str) -> bool:
    default = re.search(r'"\s*\*\s*(?:/\s*\*\s*)?"\s*:\s*\[([^\]]*)', routes_of(system, function))
    return default is not None and names_fifo(system, default[1])


def _words(system: System, function: str) -> list[str]:
    """The routes without their spaces and order."""
    return sorted(re.findall(r"[\w*]+", routes_of(system, function)))
