"""Explains a request that DynamoDB has refused for its keys.

DynamoDB's message names neither the table nor the keys, and a function has no permission to look them up. The explanation therefore goes
into the journal. It never has the values of the keys.
"""

import json
from typing import Any

from ministack.core import iam_evaluator
from ministack.services import dynamodb, lambda_svc

from . import journal
from .dynamodb_writes import key_names, table_of
from .journal import Json, Original, settings, wrap

REQUESTS = ("_get_item", "_query", "_put_item", "_update_item", "_delete_item", "_transact_write_items")
REMEDY = "use the same keys in the code and in the template"
REPLACEMENT = "A table whose key changes in the template starts empty, as on AWS."


def install() -> None:
    for name in REQUESTS:
        wrap(dynamodb, name, _explained)


def _explained(original: Original, request: Json) -> Any:
    response = original(request)
    if response[0] == 400 and (function := lambda_svc._functions.get(iam_evaluator.caller_arn().rpartition("/")[2])):
        for action in [action for each in request.get("TransactItems") or [] for action in each.values()] or [request]:
            if (table := table_of(action)) and not _looks_for_format(function, table, action) and (text := _mistake(table, action)):
                journal.mistake(function, table["TableName"], text)
    return response


def _looks_for_format(function: Json, table: Json, action: Json) -> bool:
    """Tables of the first release have the sort key `sk`, which the library notices by a refusal."""
    own = {settings(function).get(name, "").rpartition("/")[2] for name in ("INBOX_TABLE", "PENDING_CALLS_TABLE")}
    return table["TableName"] in own and key_names(table) == ["pk", "sk"] and "pk" in (action.get("Item") or action.get("Key") or {})


def _mistake(table: Json, action: Json) -> str | None:
    if "KeyConditionExpression" in action:
        return _mistake_in_query(table, action)
    keys, attributes, name = key_names(table), action.get("Item") or action.get("Key") or {}, table["TableName"]

    if set(keys) - attributes.keys() or ("Key" in action and len(attributes) > len(keys)):
        given = json.dumps([key for key in keys if key in attributes] + sorted(attributes.keys() - keys))
        what = "uses the key" if "Key" in action else "puts an item with"
        return f"{what} {given}, but the table {name} has the key {json.dumps(keys)}; {REMEDY}. {REPLACEMENT}"

    for key in keys:
        if (expected := dynamodb._get_attr_type(table, key)) != (kind := dynamodb._operand_type(attributes[key])):
            return f'gives the key "{key}" the type {kind}, but in the table {name} it has the type {expected}; {REMEDY}. {REPLACEMENT}'
    return None


def _mistake_in_query(table: Json, query: Json) -> str | None:
    source, keys = f"the table {table['TableName']}", key_names(table)
    if name := query.get("IndexName"):
        if not (index := dynamodb._index_def(table, name)):
            return None  # DynamoDB's message says so
        source, keys = f"the index {name} of {source}", [key for part in dynamodb._index_key_lists(index) for key in part]

    aliases = query.get("ExpressionAttributeNames") or {}
    words = (text for kind, text in dynamodb._tokenize(query["KeyConditionExpression"]) if kind in ("IDENT", "NAME_REF"))
    given = list(dict.fromkeys(aliases.get(word, word) for word in words if word.upper() not in ("AND", "BETWEEN", "BEGINS_WITH")))
    if keys[0] in given and set(given) <= set(keys):
        return None
    return f"queries by the key {json.dumps(given)}, but {source} has the key {json.dumps(keys)}; {REMEDY}."
