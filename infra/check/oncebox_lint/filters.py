"""Whether the filter of a stream lets new rows and heads through. What only the deployment or the row decides counts as a match."""

import json
from collections.abc import Callable
from fnmatch import fnmatchcase
from typing import Any

from .nested import as_text
from .system import System
from .values import alternatives, as_dict, as_list

ANY = object()
# The record of a new row. It has no OldImage and no userIdentity.
INSERT = {
    "eventName": "INSERT",
    "eventSource": "aws:dynamodb",
    **dict.fromkeys(("eventID", "eventVersion", "eventSourceARN", "awsRegion"), ANY),
    "dynamodb": dict.fromkeys(("Keys", "NewImage", "SequenceNumber", "SizeBytes", "StreamViewType", "ApproximateCreationDateTime"), ANY),
}
# The first and every later record of an aggregate's head. It lacks the attributes of a row, such as route.
HEAD_KEYS = {"pk": ANY, "sk": {"S": "#head"}}
HEAD_IMAGE = HEAD_KEYS | dict.fromkeys(("rows", "region", "published_at", "expires_at"), ANY)
HEAD_CHANGE = as_dict(INSERT["dynamodb"]) | {"Keys": HEAD_KEYS, "NewImage": HEAD_IMAGE}
HEADS = [INSERT | {"eventName": name, "dynamodb": HEAD_CHANGE} for name in ("INSERT", "MODIFY")]
HEADS_PATTERN = '{"eventName":["INSERT","MODIFY"],"dynamodb":{"Keys":{"sk":{"S":["#head"]}}}}'


def passes_inserts(system: System, criteria: Any) -> bool:
    """A row can have any key, so the pattern of the heads would match too."""
    return _passes(system, criteria, INSERT, lambda pattern: "#head" not in pattern)


def passes_heads(system: System, criteria: Any) -> bool:
    return all(_passes(system, criteria, head, lambda _: True) for head in HEADS)


def _passes(system: System, criteria: Any, record: Any, counts: Callable[[str], bool]) -> bool:
    """One matching pattern is enough, in any branch of `!If`."""
    filters = [each for branch in alternatives(criteria) for each in alternatives(as_dict(branch).get("Filters"))]
    patterns = [pattern for each in filters for pattern in alternatives(as_dict(each).get("Pattern"))]
    try:
        texts = (as_text(system.value(pattern)) for pattern in patterns)
        return any(_matches(json.loads(text), record) and counts(text) for text in texts)
    except ValueError:  # no pattern, or one that the deployment completes
        return True


def _matches(pattern: Any, value: Any) -> bool:
    if value is ANY:
        return True
    if not isinstance(pattern, dict):
        return any("${" in str(each) or _holds(each, value) is not False for each in as_list(pattern))
    return all(
        any(_matches(each, value) for each in as_list(inner)) if name == "$or" else _matches(inner, as_dict(value).get(name))
        for name, inner in pattern.items()
        if "${" not in name
    )


def _holds(condition: Any, value: Any) -> bool | None:
    """Returns `None` for an unknown operator. A value of `None` is a field that the record lacks."""
    match condition, value:
        case {"exists": bool(exists)}, _:
            return exists == (value is not None)
        case str(), _:
            return bool(condition == value)
        case dict(), None:
            return False
        case {"anything-but": excluded}, str():
            return not any(_holds(each, value) for each in as_list(excluded))
        case {"prefix": str(text)}, str(found):
            return found.startswith(text)
        case {"suffix": str(text)}, str(found):
            return found.endswith(text)
        case {"equals-ignore-case": str(text)}, str(found):
            return found.lower() == text.lower()
        case {"wildcard": str(text)}, str(found):
            return fnmatchcase(found, text)
    return None
