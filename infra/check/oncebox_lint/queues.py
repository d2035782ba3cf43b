"""Rules for the queues of consumers."""

from .rule import Problems, rule
from .system import System
from .values import Json, as_dict

DAY = 86_400
# The defaults of the library.
QUEUE_RETENTION_DAYS, DEFAULT_RETRY_HOURS = 14, 48
# The delay of a retry doubles up to this many seconds, and a random part of it is left out.
LONGEST_DELAY, JITTER = 900, 0.25
# What AWS uses if the template states nothing.
DEFAULT_RETENTION, DEFAULT_VISIBILITY, DEFAULT_TIMEOUT = 4 * DAY, 30, 3


@rule("E9105", "A message must not be delivered again while it is processed")
def visibility(system: System) -> Problems:
    for mapping, queue, properties in system.queues():
        visible = system.number(properties.get("VisibilityTimeout"), DEFAULT_VISIBILITY)
        timeout = system.number(system.properties({"Ref": mapping.function}).get("Timeout"), DEFAULT_TIMEOUT)
        window = system.number(mapping.properties.get("MaximumBatchingWindowInSeconds"), 0)
        if visible is not None and timeout is not None and window is not None and visible < 6 * timeout + window:
            yield (queue, "Properties", "VisibilityTimeout"), (
                f"the VisibilityTimeout is {visible:g} s, and must be at least 6 times the Timeout of {mapping.function}, which is "
                f"{timeout:g} s, plus its batching window of {window:g} s; messages are otherwise delivered again while they are "
                "processed"
            )


@rule("E9106", "A queue must keep a message until it is applied, quarantined or in the dead-letter queue")
def queue_limits(system: System) -> Problems:
    for (_, _, function, _), queue, properties in system.queues():
        redrive = (queue, "Properties", "RedrivePolicy")
        if not properties.get("RedrivePolicy"):
            yield redrive[:2], f"without a RedrivePolicy, the queue deletes messages that always stop {function}"
        count = system.number(as_dict(properties.get("RedrivePolicy")).get("maxReceiveCount"))
        yield from _receive_count(system, function, queue, properties)
        kept = system.number(properties.get("MessageRetentionPeriod"), DEFAULT_RETENTION)
        visible = system.number(properties.get("VisibilityTimeout"), DEFAULT_VISIBILITY)
        if count and visible and kept and count * visible > kept:
            yield redrive, (
                f"if {function} cannot start, messages move to the dead-letter queue after {count * visible / DAY:.0f} days "
                f"(maxReceiveCount times VisibilityTimeout), but the queue deletes them after {kept / DAY:g}; decrease the Timeout of "
                f"{function} and the VisibilityTimeout, or maxReceiveCount"
            )
        dead = system.dead_letters(properties)
        kept_dead = system.number(system.properties(dead).get("MessageRetentionPeriod"), DEFAULT_RETENTION)
        if system.is_queue(dead) and kept and kept_dead and kept_dead <= kept and kept_dead < 14 * DAY:
            yield (system.name(dead), "Properties", "MessageRetentionPeriod"), (
                f"this dead-letter queue deletes messages soon after they arrive, because their age counts from {queue}; set "
                "MessageRetentionPeriod to 1209600"
            )
        expected = system.number(system.settings(function).get("QUEUE_RETENTION_DAYS"), QUEUE_RETENTION_DAYS)
        if "QUARANTINE_TABLE" in system.settings(function) and kept and expected and kept < expected * DAY:
            yield (queue, "Properties", "MessageRetentionPeriod"), (
                f"the queue keeps messages for {kept / DAY:g} days, and {function} expects {expected:g}; a message that waited long "
                f"and then fails is deleted before it is quarantined. Set MessageRetentionPeriod to {expected * DAY:.0f}"
            )


def _receive_count(system: System, function: str, queue: str, properties: Json) -> Problems:
    """The same limits as `oncebox::operations::check_receive_count`."""
    count = system.number(as_dict(properties.get("RedrivePolicy")).get("maxReceiveCount"))
    if not count:
        return
    redrive = (queue, "Properties", "RedrivePolicy")
    hours = system.number(system.settings(function).get("RETRY_HOURS"), DEFAULT_RETRY_HOURS)
    kept = system.number(properties.get("MessageRetentionPeriod"), DEFAULT_RETENTION)
    if hours and count < _deliveries(hours * 3600, JITTER):
        yield redrive, (
            f"maxReceiveCount is {count:g}, so messages move to the dead-letter queue before they were retried for {hours:g} "
            "hours; set it to 1000"
        )
    elif kept and count > (most := _deliveries(kept - DAY / 2, 0) - 1):
        yield redrive, (
            f"maxReceiveCount is {count:g}, but the queue deletes a failing message after {most} deliveries; set "
            "MessageRetentionPeriod to 1209600, or decrease maxReceiveCount"
        )
    elif (stated := system.setting(function, "MAX_RECEIVE_COUNT", count)) != count:
        yield (function, "Properties", "Environment", "Variables", "MAX_RECEIVE_COUNT"), (
            f"MAX_RECEIVE_COUNT is {stated:g}, but {queue} delivers a message {count:g} times; use the same number in both places"
        )


def _deliveries(seconds: float, jitter: float) -> int:
    """How often a failing message is delivered in this time, counted to just beyond the limit of SQS."""
    count, elapsed = 1, 0.0
    while elapsed < seconds and count <= 1000:
        elapsed += min(2**count, LONGEST_DELAY) * (1 - jitter)
        count += 1
    return count
