"""Rules for timers."""

from .publishers import scheduled
from .rule import Problems, rule
from .system import TABLES, System


@rule("E9129", "Every timer must be fired")
def firing(system: System) -> Problems:
    """A table of another stack is left out, because its function can be there too."""
    tables = {name: system.name(system.settings(name).get("TIMERS_TABLE")) for name in system.firing_functions()}
    started = set(scheduled(system))
    fired = {table for name, table in tables.items() if name in started}
    for table in sorted(system.tables("TIMERS_TABLE") - fired):
        if system.is_a(table, *TABLES):
            yield (table,), (
                "no schedule starts a function that fires these timers, so they wait without end; start a second outbox-sweeper with "
                "rate(1 minute), and give it SWEEP: timers, TIMERS_TABLE and OUTBOX_TABLE"
            )
    for name in tables:
        for setting in ("TIMERS_TABLE", "OUTBOX_TABLE"):
            if not system.settings(name).get(setting):
                yield (name, "Properties", "Environment", "Variables"), f"a function that fires timers cannot start without {setting}"


@rule("W9145", "Every consumer must drop the events of cancelled timers")
def cancelled_events(system: System) -> Problems:
    """A consumer without an inbox applies them in any case."""
    if not system.firing_functions():
        return
    for function in dict.fromkeys(mapping.function for mapping, _, _ in system.queues()):
        settings = system.settings(function)
        if "INBOX_TABLE" in settings and not settings.get("TIMERS_TABLE"):
            yield (function, "Properties", "Environment", "Variables"), (
                "this consumer also applies the event of a timer that was cancelled or moved after it had fired; set TIMERS_TABLE, and "
                "allow what docs/how-to/timers.md#turn-timers-on lists"
            )
