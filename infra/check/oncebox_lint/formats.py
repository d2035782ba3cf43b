"""The rule for the environment variable OUTBOX_FORMAT."""

from .mappings import has_fifo_route, has_format_10
from .routes import writes_events
from .rule import Problems, rule
from .system import System


@rule("W9144", "A function with timers or a FIFO route needs format 10")
def outbox_format(system: System) -> Problems:
    """A function in another language writes its rows itself."""
    firing = system.firing_functions()
    for name, properties in system.functions():
        path, outbox = (name, "Properties"), system.name(system.settings(name).get("OUTBOX_TABLE"))
        is_rust = str(system.value(properties.get("Runtime", "provided"))).startswith("provided")
        if not is_rust or not (name in firing or writes_events(system, name, outbox)):
            continue
        relays = [each.function for each in system.relays() if system.name(system.settings(each.function)["OUTBOX_TABLE"]) == outbox]
        if not has_format_10(system, name):
            if system.value(system.settings(name).get("TIMERS_TABLE")) or has_fifo_route(system, name):
                yield path, (
                    "without OUTBOX_FORMAT=10, a function with timers or a FIFO route does not start; "
                    "take the steps of version 0.4.0 in the changelog"
                )
        elif name in firing and "ROUTES" not in system.settings(name) and any(has_fifo_route(system, each) for each in relays):
            yield path, "without the ROUTES of the sweeper, the event of a timer can reach a FIFO destination out of order"
