"""Passes the message groups of a `PublishBatch` from a standard topic to its queues, as SNS does.

MiniStack does that only for `Publish` and for FIFO topics.
"""

from typing import Any

from ministack.services import sns

from .journal import Json, Original, wrap


class _Attributes(dict[str, Any]):
    """The message attributes of an entry. They carry its group, because MiniStack passes them on unchanged."""

    def __init__(self, entry: Json) -> None:
        super().__init__(entry["message_attributes"])
        self.group: str = entry["message_group_id"]


def install() -> None:
    wrap(sns, "_parse_batch_entries", _parse_entries)
    wrap(sns, "_fanout", _fanout)


def _parse_entries(original: Original, request: Json) -> list[Json]:
    return [entry | {"message_attributes": _Attributes(entry)} for entry in original(request)]


def _fanout(original: Original, *arguments: Any, **options: Any) -> Any:
    if isinstance(arguments[-1], _Attributes):
        options["message_group_id"] = arguments[-1].group
    return original(*arguments, **options)
