"""Reads the filter of one subscription or rule, for the lint rules and for the runner.

The doctor's `rules/filter_keys.rs` judges keys in the same way. `filter_cases.json` has the cases of both.
"""

import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from .values import Json, as_dict, as_list

ATTRIBUTES, BODY, BUS = "MessageAttributes", "MessageBody", "EventPattern"
PLACES = {ATTRIBUTES: "as a message attribute", BODY: "in the message body", BUS: "to an event bus"}
# The keys that have another name in each scope.
SYNONYMS = (
    {ATTRIBUTES: "event_type", BODY: "type", BUS: "detail-type"},
    {ATTRIBUTES: "aggregate_type", BODY: "aggregatetype", BUS: "detail.aggregatetype"},
)
# The fields of an event's JSON. No extension, and therefore no message attribute, can have one of these names.
ENVELOPE = {
    "specversion", "id", "source", "type", "subject", "time", "datacontenttype", "dataschema", "data", "data_base64", "aggregatetype",
    "sequence", "schemaversion", "traceparent", "correlationid", "causationid", "hops",
}
BUS_FIELDS = {"version", "id", "detail-type", "source", "account", "time", "region", "resources", "detail", "replay-name"}
OPERATORS = {"anything-but", "cidr", "equals-ignore-case", "exists", "prefix", "suffix", "wildcard"}
EXTENSION = re.compile("[a-z0-9]+")


class WrongKey(NamedTuple):
    problem: str
    fix: str
    refuses_all: bool  # whether it is certain that the filter refuses every event of an outbox


class Remedy(NamedTuple):
    fix: str
    is_certain: bool = True  # a producer in another language can add a key that the library would refuse


def wrong_keys(policy: Json, scope: str) -> Iterator[WrongKey]:
    """Yields each key that the filter requires, but that an outbox does not send in this scope."""
    refuses_all = _refuses_all(policy, scope)
    for key in sorted({key for key, conditions in _terms(policy) if _requires_key(conditions)}):
        if remedy := _remedy(key, scope):
            yield WrongKey(f'filters by the key "{key}", which an outbox does not send {PLACES[scope]}', remedy.fix, refuses_all)


def refusals(policy: Json, scope: str) -> Iterator[str]:
    """Yields the reasons why SNS does not accept a filter policy, each with its remedy."""
    for key, conditions in _terms(policy):
        if operator := _operator(conditions):
            yield f'the operator "{operator}" of the key "{key}" is not in a list; put its object in brackets'
        elif not is_unknown(conditions) and not (isinstance(conditions, list) and conditions):
            yield f'the key "{key}" has no list of values; put one or more values in brackets'
    if scope == ATTRIBUTES and _has_nested_keys(policy):
        yield "message attributes have no nested keys; set the filter's scope to MessageBody"


def is_unknown(value: Any) -> bool:
    """Whether only the deployment knows a value."""
    return any(key == "Ref" or str(key).startswith("Fn::") for key in as_dict(value))


def _remedy(key: str, scope: str) -> Remedy | None:
    """Returns `None` if an event can have the key."""
    if "${" in key or _is_sent(key, scope):
        return None
    first = key.partition(".")[0]
    for names in SYNONYMS:
        if _as_extension(key) in map(_as_extension, names.values()):
            return Remedy(f'use the key "{names[scope]}"')
    if scope == BUS:
        return Remedy('the fields of an event are below "detail", and its data is below "detail.data"')
    if scope == BODY:
        return Remedy(f'for a field of the event\'s data, use the key "data.{key}"', is_certain=False)
    if first in ENVELOPE:
        return Remedy("set the filter's scope to MessageBody")
    fix = f'use an extension such as "{_as_extension(key)}", or the key "data.{key}" with the scope MessageBody'
    return Remedy(fix, is_certain=False)


def _is_sent(key: str, scope: str) -> bool:
    if scope == BUS:
        return key.partition(".")[0] in BUS_FIELDS
    if scope == BODY:
        return key in ENVELOPE or key.startswith("data.") or bool(EXTENSION.fullmatch(key))
    return any(key == names[ATTRIBUTES] for names in SYNONYMS) or (key not in ENVELOPE and bool(EXTENSION.fullmatch(key)))


def _as_extension(key: str) -> str:
    return "".join(EXTENSION.findall(key.lower()))


def _terms(policy: Any, prefix: str = "") -> Iterator[tuple[str, Any]]:
    """Yields each key with its conditions, also those in `$or`. Nested keys are joined with dots."""
    for name, inner in _fields(policy).items():
        if name == "$or":
            yield from (term for branch in as_list(inner) for term in _terms(branch, prefix))
        elif _nested(inner):
            yield from _terms(inner, f"{prefix}{name}.")
        else:
            yield f"{prefix}{name}", inner


def _refuses_all(policy: Any, scope: str, prefix: str = "") -> bool:
    def refuses(name: str, inner: Any) -> bool:
        if name == "$or":
            return all(_refuses_all(branch, scope, prefix) for branch in as_list(inner))
        if _nested(inner):
            return _refuses_all(inner, scope, f"{prefix}{name}.")
        remedy = _remedy(f"{prefix}{name}", scope)
        return _requires_key(inner) and remedy is not None and remedy.is_certain

    return any(refuses(name, inner) for name, inner in _fields(policy).items())


def _has_nested_keys(policy: Any) -> bool:
    return any(any(map(_has_nested_keys, as_list(inner))) if name == "$or" else _nested(inner) for name, inner in _fields(policy).items())


def _fields(value: Any) -> Json:
    return {} if is_unknown(value) else as_dict(value)


def _nested(value: Any) -> Json:
    return {} if _operator(value) else _fields(value)


def _operator(value: Any) -> str | None:
    """Finds an operator whose brackets are missing. With a list, `prefix` and the others can also be fields of the data."""
    return next((name for name, operand in as_dict(value).items() if name in OPERATORS and not isinstance(operand, list | dict)), None)


def _requires_key(conditions: Any) -> bool:
    """Only `exists: false` holds without the key. An undecided `!If` can have that, or can remove the key."""
    return all(as_dict(each).get("exists", True) is True and "Fn::If" not in as_dict(each) for each in as_list(conditions))
