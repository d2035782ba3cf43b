"""Records writes, publications and invocations as lines of JSON, which `output/story.py` prints."""

import json
import os
import select
import threading
import time
from collections.abc import Callable
from typing import IO, Any

from ministack.core import iam_evaluator, lambda_runtime
from ministack.services import dynamodb, lambda_svc, sns, sqs

Json = dict[str, Any]
Original = Callable[..., Any]
WRITES = ("_put_item", "_update_item", "_delete_item", "_batch_write_item", "_transact_write_items")
# The settings that name the library's tables.
OWN_TABLES = ("INBOX_TABLE", "OUTBOX_TABLE", "QUARANTINE_TABLE", "TIMERS_TABLE", "PENDING_CALLS_TABLE")
PIPE_SECONDS = 2  # only against a function that prints without end

_appending = threading.Lock()
_request = threading.local()


def install() -> None:
    for name in WRITES:
        wrap(dynamodb, name, _write)
    wrap(dynamodb, "_emit_stream_event", _change)
    wrap(sns, "_fanout", _publication)
    wrap(lambda_svc, "_provided_worker_env", _log_verdicts)
    wrap(lambda_runtime.ProvidedWorker, "_drain_stderr_bounded", _whole_log)


def wrap(owner: Any, name: str, wrapper: Original) -> None:
    """Replaces a function of MiniStack with `wrapper`, which gets the original as its first argument."""
    original = getattr(owner, name)
    setattr(owner, name, lambda *arguments, **options: wrapper(original, *arguments, **options))


def settings(function: Json) -> dict[str, str]:
    return dict((function.get("config", {}).get("Environment") or {}).get("Variables") or {})


def invocation(function: Json, event: Any, result: Json) -> None:
    _append({"kind": "invocation", "function": function["config"]["FunctionName"], "event": event, **result})


def mistake(function: Json, table: str, text: str) -> None:
    """Records what a function does wrong with a table, which `text` calls by its full name."""
    _append({"kind": "mistake", "function": function["config"]["FunctionName"], "table": table, "text": text})


def _append(entry: Json) -> None:
    with _appending, open(os.environ["JOURNAL"], "a") as file:
        file.write(json.dumps(entry, default=str) + "\n")


def _write(original: Original, request: Json) -> Any:
    changes: list[Json] = []
    _request.changes = changes
    response = original(request)
    name = iam_evaluator.caller_arn().rpartition("/")[2]  # a function's session has its name
    if changes and (function := lambda_svc._functions.get(name)):
        own = {table.rpartition("/")[2]: setting for setting, table in settings(function).items() if setting in OWN_TABLES}
        _append({"kind": "write", "function": name, "changes": [each | {"setting": own.get(each["table"])} for each in changes]})
    return response


def _change(original: Original, table: str, kind: str, old: Json | None, new: Json | None, **options: Any) -> Any:
    if described := dynamodb._tables.get(table):
        keys = [described[each] for each in ("pk_name", "sk_name") if described.get(each)]
        getattr(_request, "changes", []).append({"table": table, "keys": keys, "old": old, "new": new})
    return original(table, kind, old, new, **options)


def _publication(original: Original, topic: str, message_id: str, body: str, *more: Any, **options: Any) -> Any:
    attributes = (more[2] if len(more) > 2 else options.get("message_attributes")) or {}
    subscribers = []
    for each in (sns._topic_by_arn_any_scope(topic) or {}).get("subscriptions", []):
        name = each.get("endpoint", "").rpartition(":")[2]
        queue = sqs._queues.get(sqs._queue_url(name)) or {}
        subscribers.append({
            "name": name,
            "filter": each.get("attributes", {}).get("FilterPolicy"),
            "matches": sns._matches_filter_policy(each, attributes, body),
            "delay": int(queue.get("attributes", {}).get("DelaySeconds") or 0),
        })
    _append({"kind": "publication", "body": body, "subscribers": subscribers})
    return original(topic, message_id, body, *more, **options)


def _log_verdicts(original: Original, *arguments: Any) -> dict[str, str]:
    """The library logs a successful verdict only at the level `debug`."""
    environment = original(*arguments)
    return {**environment, "RUST_LOG": f"{environment.get('RUST_LOG') or 'info'},oncebox=debug"}


def _whole_log(original: Original, worker: Any, **options: Any) -> Any:
    """On a busy machine, MiniStack would leave the last lines of an invocation in the pipe until the next one."""
    process, deadline = worker._proc, time.monotonic() + PIPE_SECONDS
    while process and process.poll() is None and time.monotonic() < deadline and _is_readable(process.stdout):
        time.sleep(0.005)
    return original(worker, **options)


def _is_readable(pipe: IO[bytes]) -> bool:
    """Uses `poll`, because `select` refuses descriptors above 1023."""
    poller = select.poll()
    poller.register(pipe, select.POLLIN)
    return bool(poller.poll(0))
