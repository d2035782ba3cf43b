"""Corrects the writes of MiniStack's DynamoDB. This runs in the emulator's process."""

import re
from typing import Any

from ministack.services import dynamodb


def install() -> None:
    require_whole_keys()
    remove_without_creating()


def require_whole_keys() -> None:
    """Cancels a transaction whose item lacks the sort key, as DynamoDB does. MiniStack would store it."""
    mismatch = dynamodb._key_type_mismatch_reason

    def strict(table: dict[str, Any], item: Any) -> Any:
        if (name := table.get("sk_name")) and isinstance(item, dict) and name not in item:
            return f"One or more parameter values were invalid: Missing the key {name} in the item"
        return mismatch(table, item)

    dynamodb._key_type_mismatch_reason = strict


def remove_without_creating() -> None:
    """Creates no item for an update that only removes, as DynamoDB does. MiniStack would store the key."""
    class OnlyRemoved(dict[str, Any]):
        pass

    apply, store, emit = dynamodb._apply_update_expression, dynamodb._set_item, dynamodb._emit_stream_event

    def applied(item: Any, expression: str, *rest: Any, **options: Any) -> Any:
        updated, names = apply(item, expression, *rest, **options)
        return updated if re.search(r"(?i)(?<![\w#:.])(SET|ADD)\b", expression) else OnlyRemoved(updated), names

    def stored(table: dict[str, Any], partition: Any, sort: Any, item: Any) -> None:
        if not isinstance(item, OnlyRemoved):
            store(table, partition, sort, item)
        elif sort in table["items"].get(partition, {}):
            store(table, partition, sort, dict(item))

    def emitted(table: str, event: str, old: Any, new: Any, *rest: Any, **options: Any) -> None:
        if old or not isinstance(new, OnlyRemoved):
            emit(table, event, old, new, *rest, **options)

    dynamodb._apply_update_expression, dynamodb._set_item, dynamodb._emit_stream_event = applied, stored, emitted
