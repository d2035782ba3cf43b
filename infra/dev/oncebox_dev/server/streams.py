"""Delivers a stream again from the record that a function reports as failed, as Lambda does. MiniStack continues after the batch.

This concerns mappings without a limit on retries, which relays with a FIFO destination have. Their sweeper would wait a day for the relay.
"""

import threading
import time
from dataclasses import dataclass
from typing import Any

from ministack.core.responses import get_account_id, get_region, request_scope
from ministack.services import lambda_svc

from .journal import Json, Original, wrap

RETRY_SECONDS = 1


@dataclass
class Batch:
    """The records that a mapping has read from its stream, before its filter."""

    scope: tuple[str, str]
    mapping: str
    position: int
    sequence_numbers: list[str]
    first_failed: int | None = None


_polling = threading.local()


def install() -> None:
    wrap(lambda_svc, "_poll_dynamodb_streams", _poll)
    wrap(lambda_svc, "_apply_filter_criteria", _note_batch)
    wrap(lambda_svc, "_execute_function", _note_failure)


def _poll(original: Original) -> Any:
    batches: list[Batch] = []
    _polling.batches = batches
    try:
        return original()
    finally:
        _polling.batches = _polling.batch = None
        for batch in batches:
            if batch.first_failed is not None:
                with request_scope(*batch.scope), lambda_svc._dynamodb_stream_positions_lock:
                    lambda_svc._dynamodb_stream_positions[batch.mapping] = batch.position + batch.first_failed
                    lambda_svc._esm_backoff_until[batch.mapping] = time.time() + RETRY_SECONDS


def _note_batch(original: Original, records: list[Json], mapping: Json) -> Any:
    _polling.batch = None
    retries = "ReportBatchItemFailures" in mapping.get("FunctionResponseTypes", []) and int(mapping.get("MaximumRetryAttempts", -1)) < 0
    if retries and getattr(_polling, "batches", None) is not None:
        position = lambda_svc._dynamodb_stream_positions[mapping["UUID"]]
        numbers = [record["dynamodb"]["SequenceNumber"] for record in records]
        _polling.batch = Batch((get_account_id(), get_region()), mapping["UUID"], position, numbers)
        _polling.batches.append(_polling.batch)
    return original(records, mapping)


def _note_failure(original: Original, *arguments: Any, **options: Any) -> Any:
    batch, _polling.batch = getattr(_polling, "batch", None), None
    result = original(*arguments, **options)
    if batch and not result.get("error") and isinstance(result.get("body"), dict):
        failed = {each.get("itemIdentifier") for each in result["body"].get("batchItemFailures") or []}
        batch.first_failed = next((index for index, number in enumerate(batch.sequence_numbers) if number in failed), None)
    return result
