"""Finds the values that a template takes from outside of its stack, and writes local values in their place.

These are exports, parameters of SSM, and secrets. The runner creates none of them on the emulator, because the service that owns them may
be deployed there later.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from ..clients import Json
from ..template import Template
from .expressions import Parts, Scope, merged

EXPORT, PARAMETER, SECURE_PARAMETER, SECRET = "export", "ssm", "ssm-secure", "secretsmanager"
DYNAMIC = re.compile(rf"\{{\{{resolve:({PARAMETER}|{SECURE_PARAMETER}|{SECRET}):([^{{}}]+)\}}\}}")
SECRET_REFERENCE = re.compile(r"(?P<id>arn(?::[^:]*){6}|[^:]*)(?::[^:]*(?::(?P<key>[^:]*))?)?")
SSM_TYPE = re.compile(r"AWS::SSM::Parameter::Value<(.+)>")
# The properties, parameters and variables that take the ARN of a topic.
TAKES_TOPIC = re.compile(r"Topic|TopicArn|AlarmTopic|SenderTopics|AlarmActions|OKActions|\w*TOPIC_ARN")
CREATED_BY = {"AWS::SSM::Parameter": PARAMETER, "AWS::SecretsManager::Secret": SECRET}


@dataclass(frozen=True)
class Need:
    kind: str
    source: str  # the name of the export, the parameter or the secret
    key: str = ""  # in the JSON of a secret
    parameter: str = field(default="", compare=False)  # of the template, if its type is one of SSM

    @property
    def name(self) -> str:
        """The name in PARAMETERS."""
        return f"{self.source}:{self.key}" if self.key else self.source


# Returns the value, or `None` to leave the reference to the deployment, or the need itself if there is no value yet.
Find = Callable[[Need], str | Need | None]


class Substitution:
    """Goes through a template and its nested ones. It skips what a false condition leaves out."""

    def __init__(self, find: Find) -> None:
        self._find = find
        self._created: set[Need] = set()  # by the template itself
        self._asked: dict[Need, None] = {}
        self._replacements = 0
        self.topics: set[Need] = set()  # the needs without a value that are used as a topic

    @property
    def needs(self) -> list[Need]:
        return [need for need in self._asked if Need(need.kind, need.source) not in self._created]

    def apply(self, template: Template, arguments: Json, stack: str | None = None) -> Json:
        """Changes the template, and returns the values of its parameters that had a type of SSM."""
        body = template.body
        scope = Scope(body, stack, lambda name: self._value(Need(EXPORT, name)))
        looked_up = {}
        for name, parameter in template.parameters.items():
            value = arguments.get(name, scope.parts(parameter.get("Default"))[0])
            if (kind := SSM_TYPE.fullmatch(str(parameter.get("Type")))) and isinstance(value, str):
                value = self._value(Need(PARAMETER, value, parameter=name if stack else ""))
                if isinstance(value, str):
                    plain = "CommaDelimitedList" if "List" in kind[1] else "String"
                    body["Parameters"][name] = {"Type": plain, "NoEcho": parameter.get("NoEcho", False)}
                    looked_up[name] = value
            elif kind:
                continue
            if isinstance(value, str | Need):
                scope.references[name] = value

        resources = {name: each for name, each in body["Resources"].items() if scope.holds(each) is not False}
        for each in resources.values():
            if each["Type"] in CREATED_BY and (own := scope.text(each["Properties"].get("Name"))):
                self._created.add(Need(CREATED_BY[each["Type"]], own))

        if "Globals" in body:
            body["Globals"] = self._rewritten(body["Globals"], scope)
        for name, resource in resources.items():
            if name in template.nested:
                given = {key: self._argument(each, scope) for key, each in (resource["Properties"].get("Parameters") or {}).items()}
                if values := self.apply(template.nested[name], {key: each for key, each in given.items() if each is not None}):
                    resource["Properties"]["Parameters"] = (resource["Properties"].get("Parameters") or {}) | values
            resource["Properties"] = self._rewritten(resource["Properties"], scope)
        for name, output in (body.get("Outputs") or {}).items():
            if isinstance(output, dict) and scope.holds(output) is not False:
                body["Outputs"][name] = self._rewritten(output, scope)
                if export := scope.text((output.get("Export") or {}).get("Name")):
                    self._created.add(Need(EXPORT, export))
        return looked_up

    def _value(self, need: Need) -> str | Need | None:
        value = None if Need(need.kind, need.source) in self._created else self._find(need)
        self._asked[need] = None
        self._replacements += isinstance(value, str)
        return value

    def _argument(self, value: Any, scope: Scope) -> Any:
        """Returns what a nested template knows of its parameter. `None` stands for its default."""
        parts = self._parts(value, scope)
        return None if parts == [{"Ref": "AWS::NoValue"}] else parts[0] if len(parts) == 1 else parts

    def _parts(self, value: Any, scope: Scope) -> Parts:
        """Also resolves the dynamic references, whose names can have several parts."""
        parts: Parts = []
        for part in scope.parts(value):
            while isinstance(part, str) and (reference := DYNAMIC.search(part)):
                found = self._value(_need(*reference.groups()))
                parts += [part[: reference.start()], reference[0] if found is None else found]
                part = part[reference.end() :]
            parts.append(part)
        return merged(parts)

    def _rewritten(self, value: Any, scope: Scope, is_topic: bool = False) -> Any:
        match value:
            case {"Fn::If": [name, yes, no]}:
                holds = scope.holds({"Condition": name})
                yes = yes if holds is False else self._rewritten(yes, scope, is_topic)
                return {"Fn::If": [name, yes, no if holds else self._rewritten(no, scope, is_topic)]}
            case str() | {"Ref": _} | {"Fn::Sub": _} | {"Fn::Join": _} | {"Fn::FindInMap": _} | {"Fn::ImportValue": _}:
                count, parts = self._replacements, self._parts(value, scope)
                needs = [each for each in parts if isinstance(each, Need)]
                if is_topic and not any(isinstance(each, str) and each.strip(", ") for each in parts):
                    self.topics.update(needs)
                if self._replacements > count and not needs and parts != [value]:
                    parts = [each if isinstance(each, str) else self._rewritten(each, scope) for each in parts]
                    return parts[0] if len(parts) == 1 else {"Fn::Join": ["", parts]}
        if isinstance(value, dict):
            is_inside = is_topic and any(key.startswith("Fn::") for key in value)
            return {key: self._rewritten(each, scope, is_inside or bool(TAKES_TOPIC.fullmatch(key))) for key, each in value.items()}
        return [self._rewritten(each, scope, is_topic) for each in value] if isinstance(value, list) else value


def _need(kind: str, reference: str) -> Need:
    """Leaves out the version, because there is only one local value."""
    if kind == SECRET and (secret := SECRET_REFERENCE.match(reference)):
        return Need(kind, secret["id"], secret["key"] or "")
    return Need(kind, re.sub(r":\d+$", "", reference))
