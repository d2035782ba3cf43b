"""Keeps the emulator usable under load, and on a busy machine."""

from typing import Any

import h11
from hypercorn.events import RawData
from hypercorn.protocol.h11 import H11Protocol
from ministack.services import lambda_svc

# The emulator answers on one core, so more processes only wait for each other until they time out. With one, there would be no races.
PROCESSES_PER_QUEUE = 2


def install() -> None:
    limit_processes()
    send_head_with_body()


def limit_processes() -> None:
    """Limits the batches of a queue that run at the same time. The mapping keeps its `MaximumConcurrency`."""
    allowed = lambda_svc._sqs_esm_concurrency
    lambda_svc._sqs_esm_concurrency = lambda *arguments: min(allowed(*arguments), PROCESSES_PER_QUEUE)


def send_head_with_body() -> None:
    """Sends the head of a response in one write with its body.

    If the body is late, Terraform's provider closes the connection, and repeats a request that has succeeded.
    A stream has no length, and its head leaves at once.
    """
    send = H11Protocol._send_h11_event

    async def together(protocol: Any, event: Any) -> None:
        if isinstance(event, h11.Response) and b"content-length" in dict(event.headers):
            protocol.held_head = event
        elif head := vars(protocol).pop("held_head", None):
            try:
                await protocol.send(RawData(protocol.connection.send(head) + protocol.connection.send(event)))
            except h11.LocalProtocolError:
                # Like Hypercorn, drop the answer to a client that has broken the protocol.
                if protocol.connection.their_state != h11.ERROR:
                    raise
        else:
            await send(protocol, event)

    H11Protocol._send_h11_event = together
