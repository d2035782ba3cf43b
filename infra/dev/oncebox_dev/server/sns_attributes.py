"""Drops and refuses message attributes as SNS does. MiniStack delivers any value.

SNS reads a text as the inside of a JSON string. If one is not valid there, every filter on attributes drops the message.
A character above U+FFFF fails the whole request.
"""

import json
from typing import Any

from ministack.services import sns

from .journal import Json, Original, wrap


def install() -> None:
    wrap(sns, "_publish", _refuse_high_characters)
    wrap(sns, "_publish_batch", _refuse_high_characters)
    wrap(sns, "_matches_filter_policy", _matches)


def _refuse_high_characters(original: Original, request: Json) -> Any:
    for key in request:
        if key.endswith(".Value.StringValue") and any(character > "\uffff" for character in sns._p(request, key)):
            name = sns._p(request, key.removesuffix("Value.StringValue") + "Name")
            return sns._error("InvalidParameter", f"Invalid parameter: the message attribute {name} has a character above U+FFFF", 400)
    return original(request)


def _matches(original: Original, subscription: Json, attributes: Json, message: str = "") -> bool:
    settings = subscription.get("attributes", {})
    if not all(map(_is_valid, attributes.values())) and settings.get("FilterPolicyScope") != "MessageBody":
        return not json.loads(settings.get("FilterPolicy") or "{}")
    return bool(original(subscription, attributes, message))


def _is_valid(attribute: Json) -> bool:
    text = attribute.get("StringValue", "")
    try:
        json.loads(text if attribute.get("DataType") == "String.Array" else f'"{text}"')
    except ValueError:
        return False
    return True
