"""Skips ahead in time. The clock of the functions cannot move, so the timers move instead."""

import json
import re
import time
from contextlib import suppress
from datetime import UTC, datetime
from decimal import Decimal

from .clients import Clients, Json
from .output.changes import UNITS, duration, plain, short_id
from .stack import Names
from .terminal import say

PART = re.compile(r"(\d{1,9}(?:\.\d+)?) *(d(?:ays?)?|h(?:ours?|rs?)?|m(?:in(?:ute)?s?)?|s(?:ec(?:ond)?s?)?) *", re.IGNORECASE)
LOOK_SECONDS = 0.1
FIRE_SECONDS = 60  # only against a firing function that does not work
SETTLE_SECONDS = 15  # a message that takes longer is probably waiting for a retry
FIXED_DATES = (
    "A timer that a handler has set during the skip counts as a duration, because its row cannot tell that from a date.",
    "If it is for a fixed date, it is now late by the time that was skipped before it was set. Skip further to fire it.",
)


def milliseconds(text: str) -> int:
    if not re.fullmatch(f" *(?:{PART.pattern})+", text, re.IGNORECASE):
        raise RuntimeError(f"{text!r} is not a duration; write it like 90s, 15m, 1h30m or 7d")
    return round(sum(float(number) * UNITS[unit[0].lower()] for number, unit in PART.findall(text)) * 1000)


class Skip:
    def __init__(self, aws: Clients, names: Names, starts_runs: bool = False) -> None:
        """`starts_runs` is for an emulator that runs the firing function only on its schedule."""
        self._aws, self._names, self._starts_runs = aws, names, starts_runs
        functions = [aws["lambda"].get_function_configuration(FunctionName=name) for name in names.functions.values()]
        settings = {each["FunctionName"]: each.get("Environment", {}).get("Variables", {}) for each in functions}
        self._function = next((name for name, each in settings.items() if each.get("SWEEP") == "timers"), None)
        firing = settings.get(self._function)
        if not firing:
            raise RuntimeError("the project has no timers; add the parameter Timers: true to the application Outbox in the template")
        self._table, self._outbox = firing["TIMERS_TABLE"], firing["OUTBOX_TABLE"]
        self._stuck = 0  # messages that it is no use waiting for

    def ahead(self, total: int) -> None:
        """Fires the timers of the next milliseconds one by one. Consumers run in between, so they can cancel and schedule timers."""
        skipped, fired = 0, 0
        seen_at: dict[str, int] = {}  # how much was skipped before each timer existed
        while True:
            self._settle()
            # Fired timers and the marks of their claims have no due time.
            timers = [each for each in self._scan(self._table) if "due_at" in each and "problem" not in each]
            for each in timers:
                each["due"] = int(each["due_at"]) - skipped + seen_at.setdefault(each["event_id"], skipped)
            first, now = min(timers, key=lambda each: each["due"], default=None), int(time.time() * 1000)
            if not first or first["due"] - now > total - skipped:
                break
            skipped += max(0, first["due"] - now)
            if self._move(first, now):
                self._wait_until_fired(first)
                fired += 1
                say(f"after {duration(skipped / 1000)}: {first['event_type']} {short_id(first['pk'].partition('#')[2])}")
        for each in timers:
            self._move(each, each["due"] - (total - skipped))
        say(f"Skipped {duration(total / 1000)}. Timers that fired: {fired}. Still waiting: {len(timers)}.")
        if any(seen_at[each["event_id"]] for each in timers):
            say(*FIXED_DATES)

    def _move(self, timer: Json, due_at: int) -> bool:
        """Returns false if the timer has fired, or was cancelled or scheduled again."""
        client = self._aws["dynamodb"]
        # The event's time is its due time. Only that text is replaced, because Python would write the numbers of the data differently.
        moved = datetime.fromtimestamp(due_at / 1000, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
        body = timer["body"].replace(f'"time":"{json.loads(timer["body"])["time"]}"', f'"time":"{moved}"', 1)
        with suppress(client.exceptions.ConditionalCheckFailedException):
            client.update_item(
                TableName=self._table,
                Key=_key(timer),
                UpdateExpression="SET due_at = :due_at, body = :body",
                ConditionExpression="event_id = :event_id",
                ExpressionAttributeValues={":due_at": {"N": str(due_at)}, ":body": {"S": body}, ":event_id": {"S": timer["event_id"]}},
            )
            return True
        return False

    def _wait_until_fired(self, timer: Json) -> None:
        if self._starts_runs:
            self._aws["lambda"].invoke(FunctionName=self._function, InvocationType="Event", Payload="{}")
        deadline = time.monotonic() + FIRE_SECONDS
        while time.monotonic() < deadline:
            row = self._aws["dynamodb"].get_item(TableName=self._table, Key=_key(timer), ConsistentRead=True).get("Item", {})
            if row.get("event_id") != {"S": timer["event_id"]} or "problem" in row:
                return
            time.sleep(LOOK_SECONDS)
        raise RuntimeError(f"the timer {timer['sk']} did not fire; the terminal of the running project has the reason")

    def _settle(self) -> None:
        # Twice, because an event can move from a queue to the outbox between the reads of one look.
        deadline, quiet_looks = time.monotonic() + SETTLE_SECONDS, 0
        while quiet_looks < 2 and time.monotonic() < deadline:
            time.sleep(LOOK_SECONDS)
            backlog = self._backlog()
            quiet_looks = quiet_looks + 1 if backlog <= self._stuck else 0
        self._stuck = backlog

    def _backlog(self) -> int:
        unpublished = sum(not _is_published(row) for row in self._scan(self._outbox))
        names = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"]
        counts = [self._aws["sqs"].get_queue_attributes(QueueUrl=url, AttributeNames=names) for url in self._names.queues.values()]
        return unpublished + sum(int(each["Attributes"][name]) for each in counts for name in names)

    def _scan(self, table: str) -> list[Json]:
        pages = self._aws["dynamodb"].get_paginator("scan").paginate(TableName=table, ConsistentRead=True)
        return [plain({"M": item}) for item in pages.search("Items")]


def _is_published(row: Json) -> bool:
    published_at = row.get("published_at")
    return isinstance(published_at, Decimal) and published_at > 0


def _key(timer: Json) -> Json:
    return {name: {"S": timer[name]} for name in ("pk", "sk")}
