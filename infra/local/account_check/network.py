"""Lets the check in an account wait for a network that is down. Outside `patient`, nothing waits, so a dead emulator fails quickly.

A request without an answer may have been carried out, and is sent again. Every request of the check must therefore be safe to repeat.
Orders have idempotency keys, `AuditQueue` deletes only what it has read, and `ALREADY_DONE` has the requests that AWS refuses to repeat.
A request for a stack has a token, by which `oncebox_dev.operations` finds out whether it has run.
"""

import contextlib
import functools
import io
import sys
import time
from collections.abc import Callable, Iterator
from http.client import HTTPException
from typing import TypeVar
from urllib.error import HTTPError

from botocore import exceptions
from botocore.awsrequest import AWSPreparedRequest, AWSResponse
from oncebox_dev.clients import Clients, Json

T = TypeVar("T")
PATIENCE_SECONDS, PAUSE_SECONDS = 180, 2
NO_ANSWER = (exceptions.ConnectionError, exceptions.HTTPClientError, exceptions.IncompleteReadError, OSError, HTTPException)
# A part of each error. The check's names are random, so only its own earlier request can be the cause.
ALREADY_DONE = {"CreateBucket": "BucketAlreadyOwnedByYou"}

_is_patient = False
_given_up: dict[str, Exception] = {}  # the last error by service


class Unreachable(exceptions.BotoCoreError):
    fmt = "{service} does not answer; check your network: {error}"


def checking_lengths(aws: Clients) -> Clients:
    """Makes these clients treat an answer that is cut short as lost. boto3 would parse it, and take cut JSON for an empty result."""
    for client in aws.values():
        session = client._endpoint.http_session
        session.send = functools.partial(_whole_answer, session.send)
    return aws


@contextlib.contextmanager
def patient(aws: Clients) -> Iterator[None]:
    """Makes these clients and `answered` wait for the network."""
    global _is_patient
    # The retries of boto3 cover neither the renewal of credentials nor the body of a function's response.
    for service, client in aws.items():
        client._make_api_call = functools.partial(_request, service, client._make_api_call)
    _is_patient = True
    try:
        yield
    finally:
        _is_patient = False
        wait_again()


def answered(service: str, call: Callable[[], T]) -> T:
    """Repeats the call until it gets an answer. Once the patience has run out, each other service gets one attempt."""
    end = None
    while service not in _given_up:
        try:
            return call()
        except NO_ANSWER as error:
            if not _is_patient or isinstance(error, HTTPError):
                raise
            if _given_up or (end is not None and time.monotonic() >= end):
                _given_up[service] = error
                break
        if end is None:
            end = time.monotonic() + PATIENCE_SECONDS
            with contextlib.suppress(OSError):  # the terminal can be closed
                print(f"No answer from {service}. Retrying for up to {PATIENCE_SECONDS // 60} minutes.", file=sys.stderr, flush=True)
        time.sleep(PAUSE_SECONDS)
    raise Unreachable(service=service, error=_given_up[service])


def wait_again() -> None:
    """Renews the patience after it has run out."""
    _given_up.clear()


def _whole_answer(send: Callable[[AWSPreparedRequest], AWSResponse], request: AWSPreparedRequest) -> AWSResponse:
    answer = send(request)
    # A stream checks its own length when it is read.
    has_body = not request.stream_output and request.method != "HEAD"
    if has_body and len(answer.content) < int(answer.headers.get("content-length", 0)):
        raise exceptions.ConnectionClosedError(endpoint_url=request.url)
    return answer


def _request(service: str, send: Callable[[str, Json], Json], operation: str, parameters: Json) -> Json:
    def whole_response() -> Json:
        response = send(operation, dict(parameters))  # boto3 replaces a body with a stream, which can be read only once
        if "Payload" in response:
            response["Payload"] = io.BytesIO(response["Payload"].read())
        return response

    try:
        return answered(service, whole_response)
    except exceptions.ClientError as error:
        if operation in ALREADY_DONE and ALREADY_DONE[operation] in str(error):
            return {}
        raise
