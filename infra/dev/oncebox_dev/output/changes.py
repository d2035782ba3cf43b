"""Says in a few words what a write in the journal has changed."""

import json
import re
import time
from collections.abc import Iterator
from dataclasses import dataclass
from decimal import Decimal
from itertools import zip_longest
from typing import Any

from ..clients import Json
from ..terminal import shortened

VALUE_LENGTH, ID_LENGTH, ID_TAIL = 32, 24, 6
# The changes that a line names within one attribute.
MOST_PATHS = 4
# What `Change`, `Insert` and `Upsert` keep in an item.
BOOKKEEPING = re.compile(r"applied_by_.*|inserted_by.*|content_hash|event_(id|hash|consumer|advanced_.*|skipped_.*)")
UNITS = {"d": 86400, "h": 3600, "m": 60, "s": 1}


@dataclass(frozen=True)
class Change:
    table: str
    setting: str | None  # such as OUTBOX_TABLE, if the table is one of the library's
    keys: list[str]
    old: Json
    new: Json

    @classmethod
    def read(cls, entry: Json, table: str) -> "Change":
        return cls(table, entry["setting"], entry["keys"], plain({"M": entry["old"] or {}}), plain({"M": entry["new"] or {}}))

    @property
    def is_inbox_row(self) -> bool:
        # The inbox can share a table with the user's items. Its attributes then have a prefix, unless its layout is plain.
        is_marked = "processed_at" in self.new or "oncebox_processed_at" in self.new
        return self.setting == "INBOX_TABLE" and (self.table == "inbox" or is_marked)

    @property
    def lists_events(self) -> bool:
        return any(name.startswith("applied_by_") and value != self.old.get(name) for name, value in self.new.items())

    @property
    def emitted(self) -> tuple[str, str] | None:
        """The type and the aggregate id of a new event."""
        if self.setting != "OUTBOX_TABLE" or self.old or self.new.get("sk") == "#head":
            return None
        return str(self.new.get("event_type")), str(self.new.get("pk")).partition("#")[2]

    def names_event(self, event_id: str) -> bool:
        """Whether this is the event's inbox row, or an item that `Insert` or `Upsert` has marked with it."""
        marks = self.new.values() if self.is_inbox_row else [self.new.get("event_id"), self.new.get("inserted_by")]
        return self.setting in (None, "INBOX_TABLE") and any(f"#{each}".endswith(f"#{event_id}") for each in marks)

    def describe(self, aggregate_id: str | None) -> str | None:
        """Leaves out the library's own rows, and a key that is the aggregate's id."""
        if self.emitted:
            return f"emits {self.emitted[0]}"
        if self.setting == "TIMERS_TABLE" and not self.new:
            return f"cancels {self.old.get('event_type')}"
        # A fired timer and the mark of its claim have no event_id.
        if self.setting == "TIMERS_TABLE" and self.new.get("event_id") not in (None, self.old.get("event_id")):
            return f"schedules {self.new.get('event_type')} in {duration(float(self.new.get('due_at', 0)) / 1000 - time.time())}"
        if self.is_inbox_row or self.setting not in (None, "INBOX_TABLE"):
            return None
        key = [str((self.new or self.old).get(name)) for name in self.keys]
        item = " ".join([self.table, *(short_id(each) for each in key if each != aggregate_id)])
        if not self.new:
            return f"{item}: deleted"
        names = [name for name in sorted(self.old.keys() | self.new.keys()) if name not in self.keys and not BOOKKEEPING.fullmatch(name)]
        attributes = [self._attribute(name) for name in names if self.old.get(name, ...) != self.new.get(name, ...)]
        return f"{item}: {', '.join(attributes) or 'created'}" if attributes or not self.old else None

    def _attribute(self, name: str) -> str:
        paths = list(_paths(name, self.old.get(name, ...), self.new.get(name, ...)))
        rest = [f"and {len(paths) - MOST_PATHS} more in {name}"] if len(paths) > MOST_PATHS else []
        return ", ".join(paths[:MOST_PATHS] + rest)


def _paths(path: str, old: Any, new: Any) -> Iterator[str]:
    """Describes each difference with its path, such as `milestones[1].status open -> paid`. A missing value is `...`."""
    if old == new:
        return
    if new is ...:
        yield f"{path} removed"
    elif old is ...:
        yield f"{path}={_value(new)}"
    elif isinstance(old, dict) and isinstance(new, dict):
        for name in sorted(old.keys() | new.keys()):
            yield from _paths(f"{path}.{name}", old.get(name, ...), new.get(name, ...))
    elif isinstance(old, list) and isinstance(new, list):
        # An added or removed member shifts the later ones, which have not changed. So the equal end is left out.
        while old and new and old[-1] == new[-1]:
            old, new = old[:-1], new[:-1]
        for index, members in enumerate(zip_longest(old, new, fillvalue=...)):
            yield from _paths(f"{path}[{index}]", *members)
    else:
        yield f"{path} {_value(old)} -> {_value(new)}"


def plain(value: Json) -> Any:
    """Returns a value of DynamoDB's JSON without its types. Bytes stay in base64."""
    [(kind, content)] = value.items()
    match kind:
        case "M":
            return {name: plain(each) for name, each in content.items()}
        case "L":
            return [plain(each) for each in content]
        case "N":
            return Decimal(content)
        case "NS":
            return sorted(map(Decimal, content))
        case "SS" | "BS":
            return sorted(content)
    return None if kind == "NULL" else content


def as_json(value: Any) -> str:
    return json.dumps(value, default=lambda number: int(number) if number == int(number) else float(number), ensure_ascii=False)


def _value(value: Any) -> str:
    if isinstance(value, Decimal) or (isinstance(value, str) and re.fullmatch(r"[^\W\d][\w@.-]*", value)):
        return shortened(str(value), VALUE_LENGTH)
    if isinstance(value, dict | list) and len(as_json(value)) > VALUE_LENGTH:
        return "{...}" if isinstance(value, dict) else f"[{len(value)} items]"
    return shortened(as_json(value), VALUE_LENGTH)


def short_id(text: str) -> str:
    """Keeps the end of a long id, because ids that are sorted by time begin alike."""
    return text if len(text) <= ID_LENGTH else f"..{text[-ID_TAIL:]}"


def duration(seconds: float) -> str:
    """Returns `15m` for 899 seconds."""
    unit, size = next(((unit, size) for unit, size in UNITS.items() if seconds >= 2 * size), ("s", 1))
    return f"{max(0, round(seconds / size))}{unit}"
