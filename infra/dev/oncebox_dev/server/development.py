"""What the emulator does only for `oncebox-dev`: it delivers every message twice, replaces code without ending an invocation, and fires
timers when they are due."""

import contextvars
import copy
import logging
import os
import threading
import time
from collections.abc import Callable
from typing import Any, NoReturn

from ministack.core import iam_evaluator, lambda_runtime
from ministack.core.responses import request_scope
from ministack.services import dynamodb, lambda_svc, sqs

from ..discovery import CONSUMER_TABLES, TABLES
from . import iam, journal, updates
from .journal import Json, Original, settings, wrap

LOOK_SECONDS = 0.1
FIRE_AGAIN_SECONDS = 30  # for a timer that a run has left behind
ENDED = "ended_delivery"  # in a message, the receipt handle of the last delivery on which no function works any more

_polling = threading.local()


def install() -> None:
    journal.install()
    updates.install()
    wrap(lambda_svc, "_run_sqs_batch", _batch)
    wrap(lambda_svc, "_execute_function", _invocation)
    wrap(lambda_svc, "_update_code", _new_code)
    wrap(lambda_svc, "_provided_worker_env", _no_look_ahead)
    wrap(lambda_runtime, "kill_workers", _retire)
    wrap(iam_evaluator, "enforce", _existence_first)
    _in_background(_fire_timers)


def _in_background(work: Callable[..., object], *arguments: object) -> None:
    """The work keeps the account and the Region of the request."""
    threading.Thread(target=contextvars.copy_context().run, args=(work, *arguments), daemon=True).start()


def _is_foreign(function: Json, tables: frozenset[str]) -> bool:
    """Whether another tool has deployed the function without any of these settings. `make dev` treats all functions alike."""
    return bool(os.environ.get("DEPLOYMENTS")) and tables.isdisjoint(settings(function))


def _existence_first(original: Original, *arguments: Any, **options: Any) -> Any:
    """Lets a request for a missing table fail for that reason, and not for lack of a permission."""
    denial = original(*arguments, **options)
    return None if iam.missing_table(options.get("resource_arn") or "".join(arguments[4:5])) else denial


def _batch(original: Original, mapping: Json, function: Json, event: Json, messages: list[Json], url: str, *more: Any) -> Any:
    handles = [each["receipt_handle"] for each in messages]
    _polling.batch = url, messages
    try:
        return original(mapping, function, event, messages, url, *more)
    finally:
        _polling.batch = None
        for message, handle in zip(messages, handles, strict=True):
            message[ENDED] = handle


def _invocation(original: Original, function: Json, event: Any, request_id: str | None = None) -> Json:
    result: Json = original(function, event, request_id)
    if (batch := getattr(_polling, "batch", None)) and not result.get("error") and not _is_foreign(function, CONSUMER_TABLES):
        url, messages = batch
        _undelete(url, messages, _failures(result))
        result = _deliver_again(original, function, event, result)
    journal.invocation(function, event, result)
    return result


def _undelete(url: str, messages: list[Json], failures: list[Json]) -> None:
    """A consumer can delete finished messages itself. Their receipt handles must be valid in the second delivery too."""
    with sqs._queues_lock:
        waiting = (sqs._queues.get(url) or {}).get("messages", [])
        ids = {each["id"] for each in waiting} | {each.get("itemIdentifier") for each in failures}
        waiting[:0] = [each for each in messages if each["id"] not in ids]


def _deliver_again(invoke: Original, function: Json, event: Json, first: Json) -> Json:
    """Delivers the acknowledged messages again, as SQS does when the acknowledgement is lost. Returns the result of both deliveries."""
    failed = {each.get("itemIdentifier") for each in _failures(first)}
    records = [copy.deepcopy(each) for each in event["Records"] if each["messageId"] not in failed]
    if not records:
        return first
    for attributes in (each["attributes"] for each in records):
        attributes["ApproximateReceiveCount"] = str(int(attributes["ApproximateReceiveCount"]) + 1)
    second: Json = invoke(function, {"Records": records})
    response = {} if second.get("error") else {"body": {"batchItemFailures": _failures(first) + _failures(second)}}
    return second | response | {"log": f"{first.get('log', '')}\n{second.get('log', '')}"}


def _failures(result: Json) -> list[Json]:
    return list(result["body"].get("batchItemFailures") or []) if isinstance(result.get("body"), dict) else []


def _new_code(original: Original, name: str, request: Json) -> Any:
    response = original(name, request)
    iam._can_poll.cache_clear()  # the runner replaces the code after each change of the template, which can grant permissions
    if function := lambda_svc._functions.get(name):
        if not _is_foreign(function, TABLES):
            _in_background(_start, function)
        _retry_now(name)
    return response


def _retry_now(function: str) -> None:
    """Ends the retry delays in the function's queues, because the new code may be the repair."""
    for mapping in (each for each in list(lambda_svc._esms.values()) if each["FunctionName"] == function):
        queue = sqs._queues.get(sqs._queue_url(mapping["EventSourceArn"].rpartition(":")[2])) or {}
        with sqs._queues_lock:
            for message in queue.get("messages", []):
                if message["receive_count"] and message.get(ENDED) == message["receipt_handle"]:
                    message["visible_at"] = 0


def _start(function: Json) -> None:
    """Starts a function before its first event, so that a missing setting shows at once."""
    worker, _ = lambda_runtime.acquire_worker(function["config"]["FunctionName"], function["config"], function["code_zip"])
    try:
        lambda_runtime.ensure_spawned(worker)
    except lambda_runtime.ProvidedInitTimeout:
        pass  # the first invocation gives it more time
    except RuntimeError as error:
        journal.invocation(function, None, {"error": True, "body": {"errorMessage": str(error)}})
    finally:
        lambda_runtime.release_worker(worker)


def _retire(kill: Original, workers: list[Any]) -> None:
    """Lets running invocations finish on their old code, as Lambda does."""

    def when_idle(worker: Any) -> None:
        # MiniStack never releases a worker that could not start.
        deadline = time.monotonic() + worker.config.get("Timeout", 0) + lambda_runtime._PROVIDED_INIT_TIMEOUT
        while worker.in_use and time.monotonic() < deadline:
            time.sleep(LOOK_SECONDS)
        kill([worker])

    busy = [each for each in workers if each and each.in_use]
    kill([each for each in workers if each not in busy])
    for worker in busy:
        _in_background(when_idle, worker)


def _no_look_ahead(original: Original, *arguments: Any) -> dict[str, str]:
    """A run of the firing function need not wait for timers, because `_fire_timers` starts one for each."""
    return {**original(*arguments), "TIMERS_LOOK_AHEAD_SECONDS": "0"}


def _fire_timers() -> NoReturn:
    tried: dict[str, float] = {}  # when a run was started for each timer that is still due
    while True:
        time.sleep(LOOK_SECONDS)
        try:
            now = time.time()
            tried = {timer: at for timer, at in tried.items() if now - at < FIRE_AGAIN_SECONDS}
            for (account, region, _name), function in list(lambda_svc._functions._data.items()):
                if settings(function).get("SWEEP") != "timers":
                    continue
                with request_scope(account, region):
                    if due := _due(settings(function).get("TIMERS_TABLE", ""), now) - tried.keys():
                        tried |= dict.fromkeys(due, now)
                        lambda_svc._execute_function(function, {})
        except Exception:
            logging.exception("timers were not fired")


def _due(table: str, now: float) -> set[str]:
    partitions = list((dynamodb._tables.get(table.rpartition("/")[2]) or {}).get("items", {}).values())
    rows = [row for partition in partitions for row in list(partition.values())]
    return {str(row.get("event_id")) for row in rows if float(row.get("due_at", {}).get("N", "inf")) <= now * 1000}
