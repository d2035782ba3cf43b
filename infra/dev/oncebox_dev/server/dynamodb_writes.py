"""Makes MiniStack's DynamoDB refuse the writes that DynamoDB refuses.

MiniStack checks a single write more strictly than the same action in a transaction, so most wrappers only call its own checks. They
depend on the pinned version of MiniStack. `tests/contract/refusals.rs` compares the results with DynamoDB's.
"""

import base64
import decimal
import functools
import json
from collections.abc import Iterator
from typing import Any

from ministack.services import dynamodb

from .journal import Json, Original, wrap

Token = tuple[str, str]
Path = tuple[str | int, ...]
CLAUSES = ("SET", "REMOVE", "ADD", "DELETE")
COMMA = ("COMMA", ",")
INVALID = "One or more parameter values were invalid"
INVALID_UPDATE = "Invalid UpdateExpression"
EXACT_SUMS = decimal.Context(prec=300)  # enough for 1E+125 plus 38 digits below 1E-130


def install() -> None:
    wrap(dynamodb, "_transact_write_items", _transaction)
    wrap(dynamodb, "_transact_write_action_error", _transacted_request)
    wrap(dynamodb, "_single_write_request_error", _single_request)
    wrap(dynamodb, "_transact_cancel_response", _cancellation)
    wrap(dynamodb, "_index_key_type_reason", _index_keys)
    wrap(dynamodb, "_apply_update_expression", _update)
    wrap(dynamodb, "_eval_set_value", _operands)
    dynamodb._DDB_NUM = EXACT_SUMS  # MiniStack would round a sum that DynamoDB refuses


def table_of(action: Json) -> Json | None:
    table: Json | None = dynamodb._tables.get(dynamodb._normalize_table_name(action.get("TableName", "")))
    return table


def key_names(table: Json) -> list[str]:
    return [name for name in (table["pk_name"], table["sk_name"]) if name]


def _rejection(message: str) -> Any:
    return dynamodb.error_response_json("ValidationException", message, 400)


def _transaction(original: Original, request: Json) -> Any:
    """Cancels a transaction with an invalid key. MiniStack would store all items with a misnamed key as one item."""
    actions = [dynamodb._extract_transact_op(each) for each in request.get("TransactItems") or []]
    reasons = {position: reason for position, (_, action) in enumerate(actions) if action and (reason := _key_problem(action))}
    if not reasons:
        return original(request)
    rejections = (dynamodb._transact_write_action_error(kind, action) for kind, action in actions)
    return next(filter(None, rejections), None) or dynamodb._transact_validation_cancel_response(len(actions), reasons)


def _key_problem(action: Json) -> str | None:
    """Leaves empty keys and keys of another type to MiniStack, which finds those in a transaction too."""
    if not (table := table_of(action)):
        return None
    keys, attributes = key_names(table), action.get("Item") or action.get("Key") or {}
    if "Item" in action and (missing := [name for name in keys if name not in attributes]):
        return f"{INVALID}: Missing the key {missing[0]} in the item"
    if "Item" not in action and attributes.keys() != set(keys):
        error = dynamodb._key_schema_validation_error()
    else:
        too_long = dynamodb._key_length_error(attributes, table["pk_name"], table["sk_name"])
        error = too_long or dynamodb._key_attribute_update_error(table, _targets(action))
    return str(json.loads(error[2])["message"]) if error else None


def _transacted_request(original: Original, kind: str, action: Json) -> Any:
    return original(kind, action) or _request_error(action)


def _single_request(original: Original, request: Json) -> Any:
    return original(request) or _request_error(request)


def _request_error(action: Json) -> Any:
    """Returns the rejection of a write that is invalid for every table."""
    values = action.get("ExpressionAttributeValues") or {}
    for value in _nested({"M": (action.get("Item") or {}) | values}):
        if "" in value.get("M", {}):
            return _rejection("Empty attribute name")
        if [] in (value.get("SS"), value.get("NS"), value.get("BS")):
            return dynamodb._validate_attribute_value("", value)

    paths = _targets(action)
    parents = {path[:length] for path in paths for length in range(1, len(path))}
    if len(set(paths)) < len(paths) or not parents.isdisjoint(paths):
        return _rejection(f"{INVALID_UPDATE}: Two document paths overlap with each other; must remove or rewrite one of these paths")
    return None


def _nested(value: Json) -> Iterator[Json]:
    """Yields a value and all values in it."""
    yield value
    for member in [*value.get("M", {}).values(), *value.get("L", [])]:
        yield from _nested(member)


def _targets(action: Json) -> list[Path]:
    """Returns the paths that an update changes."""
    names = action.get("ExpressionAttributeNames") or {}
    paths = (dynamodb._parse_path_from_tokens(each, names) for each in _changes(action.get("UpdateExpression") or ""))
    return [tuple(path) for path in paths if path]


@functools.lru_cache
def _changes(expression: str) -> list[list[Token]]:
    """Splits an update expression into parts that each begin with a path."""
    tokens = [COMMA if text.upper() in CLAUSES else (kind, text) for kind, text in dynamodb._tokenize(expression)]
    return list(dynamodb._split_by_comma(tokens))


def _cancellation(original: Original, count: int, failures: Json, reasons: dict[int, str]) -> Any:
    """Rejects the request if one of its expressions is invalid for every item."""
    message = next((each for each in reasons.values() if each.startswith(INVALID_UPDATE)), None)
    return _rejection(message) if message else original(count, failures, reasons)


def _index_keys(original: Original, table: Json, item: Json) -> Any:
    """Limits the keys of an index like those of a table."""
    if reason := original(table, item):
        return reason
    for index, partition_keys, sort_keys in dynamodb._index_key_schemas(table):
        for names, limit in ((partition_keys, dynamodb._DDB_KEY_MAX_BYTES), (sort_keys, dynamodb._DDB_SORT_KEY_MAX_BYTES)):
            for name in filter(item.get, names):
                if (size := len(item[name].get("S", "").encode() or base64.b64decode(item[name].get("B", "")))) > limit:
                    sizes = f"Actual Size: {size} bytes Max Size: {limit} bytes"
                    return f"{INVALID}: Size limit exceeded for Index Key {name} {sizes} IndexName: {index}"
    return None


def _update(original: Original, *arguments: Any, **options: Any) -> tuple[Json, set[Path]]:
    """Checks the numbers that an update writes."""
    updated, paths = original(*arguments, **options)
    for path in paths:
        if "N" in (value := dynamodb._get_at_path(updated, path) or {}):
            if problem := dynamodb._number_error(value["N"]):
                raise ValueError(problem)
            value["N"] = dynamodb._ddb_canonicalize_number(value["N"])
    return updated, paths


def _operands(original: Original, tokens: list[Token], *context: Any) -> Any:
    """Checks the types in a sum and in `list_append`. MiniStack would ignore an operand of another type."""
    kind, operands = "N", dynamodb._split_by_comma([COMMA if each[0] in ("PLUS", "MINUS") else each for each in tokens])
    if len(operands) < 2:
        kind, operands = "L", dynamodb._split_by_comma(tokens[2:-1]) if tokens[:1] == [("IDENT", "list_append")] else []

    for operand in operands:
        if kind not in (original(operand, *context) or {}):
            is_given = operand[0][0] == "VALUE_REF"
            given = f"{INVALID_UPDATE}: Incorrect operand type for operator or function"
            raise ValueError(given if is_given else "An operand in the update expression has an incorrect data type")
    return original(tokens, *context)
