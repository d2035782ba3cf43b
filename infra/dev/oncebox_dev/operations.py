"""Creates, updates or deletes a stack, and waits for the result of exactly this operation.

`DescribeStacks` is eventually consistent, and its status does not say which operation it belongs to. So each request has a token, which
CloudFormation copies into the events of that operation. A stale list of events lacks the last one, and only delays the result.
"""

import time
import uuid
from contextlib import suppress
from typing import Any

from botocore.exceptions import ClientError

from .clients import Clients, Json

PAUSE_SECONDS = 1
POLLS = 3600  # on AWS, an update of nested stacks and its rollback can take a long time
QUICK_POLLS = 5  # with shorter pauses, because the emulator is often done by then
IDLE_POLLS = 120  # while nothing is in progress, and the operation has no result
REQUESTS = 10  # while the stack seems to be busy
REFUSALS = ("AlreadyExistsException", "ValidationError")  # also of a request that is repeated because its answer was lost
BUSY = ("AlreadyExistsException", "_IN_PROGRESS")  # parts of errors
BEFORE_ROLLBACK = ("CREATE_FAILED", "UPDATE_FAILED")


class OperationError(RuntimeError):
    """The operation has not succeeded. Its events begin with the newest one."""

    def __init__(self, operation: str, status: str, events: list[Json]) -> None:
        told = (each for each in events if not (_is_of_stack(each) and each["ResourceStatus"] == f"{operation.upper()}_IN_PROGRESS"))
        reasons = [f"{each['LogicalResourceId']}: {each['ResourceStatusReason']}" for each in told if each.get("ResourceStatusReason")]
        super().__init__("\n".join([f"the stack was not {operation}d", *(reasons or [f"it is {status}"])]))
        self.status, self.events = status, events


def create(aws: Clients, stack: str, **request: object) -> None:
    _Operation(aws["cloudformation"], "create", stack, []).run(request)


def update(aws: Clients, stack: str, **request: object) -> None:
    """Does nothing if the stack has this template and these parameters already."""
    client = aws["cloudformation"]
    try:
        _Operation(client, "update", stack, _latest_events(client, stack)).run(request)
    except ClientError as error:
        if "No updates are to be performed" not in str(error):
            raise


def delete(aws: Clients, stack: str) -> None:
    """Waits for an update first, during which CloudFormation refuses the deletion. The stack need not exist."""
    client, events = aws["cloudformation"], []
    with suppress(ClientError):  # the deletion reports what is wrong
        for _ in range(POLLS):
            events = _latest_events(client, stack)
            if not (_status(events).startswith("UPDATE_") and _status(events).endswith("_IN_PROGRESS")):
                break
            time.sleep(PAUSE_SECONDS)
    _Operation(client, "delete", stack, events).run({})


class _Operation:
    def __init__(self, client: Any, kind: str, stack: str, earlier: list[Json]) -> None:
        self._client, self._kind, self._stack = client, kind, stack
        self._stack_id = earlier[0]["StackId"] if earlier else None  # only the id finds a deleted stack
        self._earlier = {each["EventId"] for each in earlier}
        self._token = f"oncebox-{uuid.uuid4()}"

    def run(self, request: Json) -> None:
        self._start(request)
        status, latest = self._result()
        if status != f"{self._kind.upper()}_COMPLETE":
            pages = self._client.get_paginator("describe_stack_events").paginate(StackName=self._stack_id or self._stack)
            events = {each["EventId"]: each for each in latest}  # which a further answer can lack again
            with suppress(ClientError):
                events |= {each["EventId"]: each for page in pages for each in self._own(page["StackEvents"])}
            raise OperationError(self._kind, status, list(events.values()))

    def _start(self, request: Json) -> None:
        """Returns when CloudFormation has accepted this request, or an earlier copy of it."""
        send = getattr(self._client, f"{self._kind}_stack")
        for attempt in range(1, REQUESTS + 1):
            try:
                self._stack_id = send(StackName=self._stack, ClientRequestToken=self._token, **request).get("StackId", self._stack_id)
                return
            except ClientError as error:
                code = error.response["Error"].get("Code")
                if code == "TokenAlreadyExistsException" or (code in REFUSALS and self._with_token(self._poll())):
                    return
                if attempt == REQUESTS or not any(part in str(error) for part in BUSY):
                    raise
            time.sleep(PAUSE_SECONDS)

    def _result(self) -> tuple[str, list[Json]]:
        """Returns the status with which the operation has ended, and its latest events."""
        idle = 0
        for poll in range(1, POLLS):
            events = self._poll()
            if self._kind == "delete" and (_status(events) == "DELETE_COMPLETE" or not (events or self._stack_id)):
                return "DELETE_COMPLETE", []  # whoever has deleted it
            status = _status(self._own(events))
            if self._is_final(status):
                return status, self._own(events)

            # A long operation can push all events of the stack itself off the first page.
            is_running = bool(events) and (_status(events) or "_IN_PROGRESS").endswith("_IN_PROGRESS")
            idle = 0 if is_running else idle + 1
            if idle == IDLE_POLLS:
                break
            time.sleep(PAUSE_SECONDS * min(1, poll / QUICK_POLLS))
        raise RuntimeError(f"CloudFormation reports no result of the request to {self._kind} {self._stack}; see the events of that stack")

    def _is_final(self, status: str) -> bool:
        if status in BEFORE_ROLLBACK:  # the stack stays in this status only if no rollback follows
            with suppress(ClientError):
                return bool(self._client.describe_stacks(StackName=self._stack_id or self._stack)["Stacks"][0]["StackStatus"] == status)
            return False
        return bool(status) and not status.endswith("_IN_PROGRESS")

    def _poll(self) -> list[Json]:
        try:
            return _latest_events(self._client, self._stack_id or self._stack)
        except ClientError as error:
            if "Throttling" not in str(error) or (self._kind == "delete" and not self._stack_id):
                raise
            return []

    def _own(self, events: list[Json]) -> list[Json]:
        """LocalStack has no tokens and no stale answers, so there the new events count."""
        if any("ClientRequestToken" in each for each in events):
            return self._with_token(events)
        return [each for each in events if each["EventId"] not in self._earlier]

    def _with_token(self, events: list[Json]) -> list[Json]:
        return [each for each in events if each.get("ClientRequestToken") == self._token]


def _latest_events(client: Any, stack: str) -> list[Json]:
    """Returns the first page, which begins with the newest event. It is empty if CloudFormation does not know the stack, or not yet."""
    try:
        return list(client.describe_stack_events(StackName=stack)["StackEvents"])
    except ClientError as error:
        if "does not exist" not in str(error):
            raise
        return []


def _status(events: list[Json]) -> str:
    return next((str(each["ResourceStatus"]) for each in events if _is_of_stack(each)), "")


def _is_of_stack(event: Json) -> bool:
    return bool(event.get("PhysicalResourceId") == event["StackId"])
