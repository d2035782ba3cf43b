"""Computes the texts and conditions of one template before its deployment, as far as they depend on no resource."""

import re
from collections.abc import Callable
from typing import Any

from ..clients import Json
from ..emulator import ACCOUNT, REGION
from ..scalars import as_text

# The pieces of a text. Each is known text, or an expression that only the deployment can compute.
Parts = list[Any]
PSEUDO_PARAMETERS = {"AWS::AccountId": ACCOUNT, "AWS::Region": REGION, "AWS::Partition": "aws", "AWS::URLSuffix": "amazonaws.com"}


class Scope:
    """`find_export` returns the value of an export, or `None` to leave the import to the deployment."""

    def __init__(self, body: Json, stack: str | None, find_export: Callable[[str], Any]) -> None:
        self._body, self._find_export = body, find_export
        self.references: Json = PSEUDO_PARAMETERS | ({"AWS::StackName": stack} if stack else {})  # the known values of `Ref`

    def text(self, value: Any) -> str | None:
        parts = self.parts(value)
        return "".join(parts) if all(isinstance(each, str) for each in parts) else None

    def parts(self, value: Any) -> Parts:
        match value:
            case {"Ref": str(name)} if name in self.references:
                return [self.references[name]]
            case {"Fn::Sub": str(text)}:
                return self._substitute(text, {})
            case {"Fn::Sub": [str(text), dict(variables)]}:
                return self._substitute(text, variables)
            case {"Fn::Join": [str(separator), list(items)]} if not any(map(self._can_vanish, items)):
                return merged([part for item in items for part in (separator, *self.parts(item))][1:])
            case {"Fn::If": [name, yes, no]} if (holds := self.holds({"Condition": name})) is not None:
                return self.parts(yes if holds else no)
            case {"Fn::FindInMap": list(keys)} if (found := self._look_up(keys)) is not None:
                return [found]
            case {"Fn::ImportValue": name} if (export := self.text(name)) and (found := self._find_export(export)) is not None:
                return [found]
        return [as_text(value)]

    def holds(self, condition: Any, within: tuple[str, ...] = ()) -> bool | None:
        """Returns `None` if only the deployment knows."""
        match condition:
            case {"Condition": str(name)} if name not in within:
                return self.holds((self._body.get("Conditions") or {}).get(name), (*within, name))
            case {"Fn::Equals": [one, other]} if None not in (texts := (self.text(one), self.text(other))):
                return texts[0] == texts[1]
            case {"Fn::Not": [inner]} if (holds := self.holds(inner, within)) is not None:
                return not holds
            case {"Fn::And": list(members)} | {"Fn::Or": list(members)}:
                decisive, results = "Fn::Or" in condition, [self.holds(each, within) for each in members]
                return decisive if decisive in results else None if None in results else not decisive
        return None

    def _can_vanish(self, item: Any) -> bool:
        """`Fn::Join` leaves out the separator of `AWS::NoValue`."""
        return "AWS::NoValue" in str(self.parts(item))

    def _substitute(self, text: str, variables: Json) -> Parts:
        parts: Parts = []
        for position, piece in enumerate(re.split(r"\$\{([^!}][^}]*)\}", text)):
            if position % 2 == 0:
                parts.append(piece.replace("${!", "${"))
            else:
                parts += self.parts(variables.get(piece, {"Fn::GetAtt": piece.split(".", 1)} if "." in piece else {"Ref": piece}))
        return merged(parts)

    def _look_up(self, keys: list[Any]) -> str | None:
        found = self._body.get("Mappings")
        for key in keys[:3]:
            found = found.get(self.text(key)) if isinstance(found, dict) else None
        return str(as_text(found)) if isinstance(found, str | int | float) else None


def merged(parts: Parts) -> Parts:
    """Joins the known texts that follow each other."""
    result: Parts = []
    for part in (each for each in parts if each != ""):
        if result and isinstance(part, str) and isinstance(result[-1], str):
            result[-1] += part
        else:
            result.append(part)
    return result or [""]
