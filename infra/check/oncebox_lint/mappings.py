"""Rules for what starts a function."""

import json
import re

from .filters import HEADS_PATTERN, passes_heads, passes_inserts
from .rule import Problems, rule
from .system import System


@rule("E9101", "A failed message must not count as a success")
def partial_failures(system: System) -> Problems:
    for path, properties, _, _ in system.mappings():
        if "SqsSubscription" in properties:
            yield (*path, "SqsSubscription"), (
                "SAM creates a mapping without ReportBatchItemFailures and a queue without dead-letter queue, which lose events; "
                "write an event of the type SQS, its queue and an AWS::SNS::Subscription"
            )
        elif system.lacks(properties.get("FunctionResponseTypes"), "ReportBatchItemFailures"):
            yield (*path, "FunctionResponseTypes"), (
                "FunctionResponseTypes lacks ReportBatchItemFailures, so reported failures count as successes"
            )


@rule("W9102", "A full queue must not use up the concurrency of the account")
def concurrency(system: System) -> Problems:
    for path, properties, _, source in system.mappings():
        is_queue = "Queue" in properties or system.is_queue(source)
        # Provisioned pollers have their own limit, and Lambda refuses both.
        is_limited = "ProvisionedPollerConfig" in properties or not system.lacks(properties.get("ScalingConfig"), "MaximumConcurrency")
        if is_queue and not is_limited:
            yield (*path, "ScalingConfig"), (
                "without ScalingConfig.MaximumConcurrency, a full queue can use up the concurrency of all functions in the account"
            )


@rule("E9103", "The relay must get every row of the outbox")
def stream(system: System) -> Problems:
    for path, properties, function, source in system.relays():
        if system.lacks(properties["StartingPosition"], "TRIM_HORIZON"):
            yield (*path, "StartingPosition"), (
                "StartingPosition is not TRIM_HORIZON, so rows written before the first poll are skipped. A deployed mapping "
                "needs two deployments: remove it, and then add it again"
            )
        if re.search(r"/stream/\d", json.dumps(system.value(source))):
            yield path, (
                "the stream's ARN is written out, and a new stream of the table has another one; use !GetAtt TABLE.StreamArn. "
                "Events would otherwise wait for the sweeper"
            )
        if system.lacks(properties.get("DestinationConfig"), "OnFailure"):
            yield (*path, "DestinationConfig"), "DestinationConfig has no OnFailure, so records are given up silently"
        if _must_publish(system, function, source) and not passes_inserts(system, properties.get("FilterCriteria")):
            yield (*path, "FilterCriteria"), (
                'this filter lets no INSERT record through, so events wait for the sweeper; use the pattern {"eventName":["INSERT"]}'
            )
        has_heads = any(has_format_10(system, name) for name, _ in system.functions())
        if has_heads and has_fifo_route(system, function) and not passes_heads(system, properties.get("FilterCriteria")):
            yield (*path, "FilterCriteria"), (
                "this filter does not let every head through, so the events of FIFO destinations wait 23 hours for the sweeper, and can "
                f"lose their order; add the pattern {HEADS_PATTERN}"
            )
    for name, properties in system.all_tables():
        if name in system.tables("OUTBOX_TABLE") and "StreamSpecification" not in properties:
            yield (name, "Properties"), "this outbox has no stream, so its events wait for the sweeper; set StreamViewType to NEW_IMAGE"
        view = system.value((properties.get("StreamSpecification") or {}).get("StreamViewType", "NEW_IMAGE"))
        if name in system.tables("OUTBOX_TABLE") and view in ("KEYS_ONLY", "OLD_IMAGE"):
            yield (name, "Properties", "StreamSpecification", "StreamViewType"), (
                f"a stream with StreamViewType {view} lacks the row, so the relay has nothing to publish"
            )


@rule("E9104", "A failing record must neither block the stream nor be overtaken")
def stream_order(system: System) -> Problems:
    for path, properties, function, _ in system.relays():
        keeps_order = has_fifo_route(system, function)
        may_be_fifo = "Fn::ImportValue" in json.dumps(system.value(system.settings(function).get("ROUTES")))
        for limit in ("MaximumRetryAttempts", "MaximumRecordAgeInSeconds"):
            value = system.number(properties.get(limit), -1)
            if value == -1 and not keeps_order and not may_be_fifo:
                yield (*path, limit), f"without {limit}, one failing record blocks its shard for a day"
            if value not in (-1, None) and keeps_order:
                yield (*path, limit), (
                    f"{limit} must be -1, because later events reach the FIFO destination before those of a discarded record"
                )
        if keeps_order and system.number(properties.get("ParallelizationFactor"), 1) not in (1, None):
            yield (*path, "ParallelizationFactor"), (
                "with a ParallelizationFactor above 1, events of one aggregate reach FIFO destinations out of order"
            )


@rule("W9117", "A function must get its events")
def disabled(system: System) -> Problems:
    for path, properties, _, _ in system.mappings():
        if system.is_disabled(properties):
            yield (*path, "Enabled"), "this mapping is disabled, and its queue or stream deletes what waits too long; enable it"


@rule("W9118", "The relay must run only for new rows")
def stream_filter(system: System) -> Problems:
    for path, properties, _, _ in system.relays():
        if "FilterCriteria" not in properties:
            yield path, (
                "the relay also runs for deleted rows, so each event is paid for twice; add a filter with the patterns "
                f'{{"eventName":["INSERT"]}} and {HEADS_PATTERN}'
            )


@rule("W9119", "Events must keep their order behind a FIFO topic")
def fifo_order(system: System) -> Problems:
    for (path, properties, _, source), queue, _ in system.queues():
        if system.is_fifo(source) and (system.number(properties.get("BatchSize")) or 10) < 10:
            yield (*path, "BatchSize"), "a consumer sorts events that were swapped only within a batch; set BatchSize to 10"
        for name, subscription in system.of("AWS::SNS::Subscription"):
            is_from_fifo = system.name(subscription.get("Endpoint")) == queue and system.is_fifo(subscription.get("TopicArn"))
            if is_from_fifo and not system.is_fifo(source):
                yield (name, "Properties", "Endpoint"), "a standard queue loses the order of a FIFO topic; use a FIFO queue"


def has_fifo_route(system: System, function: str) -> bool:
    return names_fifo(system, json.dumps(system.value(system.settings(function).get("ROUTES"))))


def names_fifo(system: System, routes: str) -> bool:
    return any(each.endswith(".fifo") or system.is_fifo({"Ref": each}) for each in re.findall(r"[\w./]+", routes))


def has_format_10(system: System, function: str) -> bool:
    """A value that only the deployment knows counts."""
    return system.number(system.settings(function).get("OUTBOX_FORMAT") or None, 9) != 9


def _must_publish(system: System, function: str, source: object) -> bool:
    """Others have `OUTBOX_TABLE` and a stream too: an archive of deleted rows, or a producer that reads a table of another stack."""
    settings = system.settings(function)
    return "ROUTES" in settings and (system.name(source) in system.tables("OUTBOX_TABLE") or "EVENT_SOURCE" not in settings)
