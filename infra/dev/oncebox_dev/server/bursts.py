"""Lets the requests of a burst wait for a few processes of their function, whose time starts only then.

The emulator answers on one core. With a process for each request, all of them would time out together.
Only requests through a URL or an API wait, and never `Invoke`.

A function can call a URL itself, and its own process may then hold the place that the call needs. So a request from a function
does not wait. Only Linux shows who has sent a request, so one more request also starts whenever none has ended for a second.
"""

import asyncio
import contextlib
import contextvars
import os
import time
from collections import defaultdict
from pathlib import Path
from typing import Any

from hypercorn.config import Config
from ministack import app
from ministack.core import lambda_runtime
from ministack.services import apigateway, apigateway_v1, lambda_svc

from .journal import Json, Original, wrap

# With one, there would be no races.
PROCESSES_PER_FUNCTION = 2
STALL_SECONDS = 1.0
LOOK_SECONDS = 0.05
# The connections that can wait to be accepted. Beyond Hypercorn's 100, the kernel resets some.
BACKLOG = 4096
# The names of the threads in which MiniStack runs a function for an HTTP request.
HTTP_THREADS = ("ministack-lambda-url", "ministack-apigw-invoke", "ministack-apigw-authorizer")

_client_port = contextvars.ContextVar("client_port", default=0)


class _Line:
    """The requests for one function. Only the event loop uses it."""

    def __init__(self) -> None:
        self.running = 0
        self.waiting: dict[asyncio.Future[None], int] = {}  # with the port of each client, the oldest first
        self.moved_at = 0.0
        self.watcher: asyncio.Task[None] | None = None

    async def enter(self) -> None:
        turn = asyncio.get_running_loop().create_future()
        self.waiting[turn] = _client_port.get()
        self._fill()
        if self.waiting and (not self.watcher or self.watcher.done()):
            self.watcher = asyncio.create_task(self._watch())
        try:
            await asyncio.shield(turn)
        except asyncio.CancelledError:
            if self.waiting.pop(turn, None) is None:
                self.leave()
            raise

    def leave(self) -> None:
        self.running -= 1
        self.moved_at = time.monotonic()
        self._fill()

    def _fill(self) -> None:
        while self.waiting and self.running < PROCESSES_PER_FUNCTION:
            self._admit(next(iter(self.waiting)))

    def _admit(self, turn: asyncio.Future[None]) -> None:
        del self.waiting[turn]
        self.running += 1
        self.moved_at = time.monotonic()
        turn.set_result(None)

    async def _watch(self) -> None:
        while self.waiting:
            await asyncio.sleep(LOOK_SECONDS)
            ports = await asyncio.to_thread(_ports_of_functions)
            for turn in [turn for turn, port in self.waiting.items() if port in ports]:
                self._admit(turn)
            if self.waiting and time.monotonic() - self.moved_at >= STALL_SECONDS:
                self._admit(next(iter(self.waiting)))


_lines: dict[str, _Line] = defaultdict(_Line)


def install() -> None:
    serve = app.app

    async def with_client_port(scope: Json, receive: Any, send: Any) -> None:
        _client_port.set((scope.get("client") or ("", 0))[1])
        await serve(scope, receive, send)

    app.app, Config.backlog = with_client_port, BACKLOG
    for service in (lambda_svc, apigateway, apigateway_v1):
        wrap(service, "run_reentrant", _in_turn)
    wrap(lambda_svc, "acquire_worker", _with_current_code)


async def _in_turn(run: Original, *arguments: Any, **options: Any) -> Any:
    if options.get("thread_name") not in HTTP_THREADS:
        return await run(*arguments, **options)
    _execute, function, *_ = arguments
    line = _lines[function["config"]["FunctionArn"]]
    await line.enter()
    try:
        return await run(*arguments, **options)
    finally:
        line.leave()


def _with_current_code(acquire: Original, name: str, *arguments: Any, **options: Any) -> Any:
    """Gives a new process the function's current code.

    A request brings the code from before its wait, and its process would stay in the pool.
    """
    worker, reason = acquire(name, *arguments, **options)
    # The worker has not started, but is in the pool already. So a later update removes it.
    if reason == "spawn" and options.get("qualifier") == "$LATEST" and (function := lambda_svc._functions.get(name)):
        worker.code_zip = function["code_zip"]
    return worker, reason


def _ports_of_functions() -> set[int]:
    """Returns the local ports of the connections that running functions have opened."""
    workers = [worker for pool in list(lambda_runtime._workers.values()) for worker in list(pool) if worker.in_use]
    sockets = set()
    for process in filter(None, (worker._proc for worker in workers)):
        with contextlib.suppress(OSError):  # the process or one of its files is gone, or there is no /proc
            sockets |= {os.path.basename(os.path.realpath(file)) for file in Path(f"/proc/{process.pid}/fd").iterdir()}
    if not sockets:
        return set()
    connections = (line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:])
    return {int(address.partition(":")[2], 16) for _, address, *rest in connections if f"socket:[{rest[7]}]" in sockets}
