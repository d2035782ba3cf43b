"""Turns a template and its nested stacks into one set of resources, so that rules need not know where a resource is defined.

The `Queue` of the nested stack `Billing` is called `Billing/Queue`. A parameter of a nested stack becomes the value that its parent passes,
and an output becomes the value behind it. Conditions are decided where these values are enough.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from cfnlint.decode import decode
from cfnlint.template import Template

from .values import Json, as_dict, as_list, without_dates

LOCATION = {"AWS::Serverless::Application": "Location", "AWS::CloudFormation::Stack": "TemplateURL"}
NO_VALUE, UNKNOWN = {"Ref": "AWS::NoValue"}, {"Ref": "AWS::Unknown"}
VARIABLE = re.compile(r"\$\{([^!}][^}]*)\}")

# By the content of their files. Every consumer nests the same file, and reading it takes most of the rules' time.
_templates: dict[bytes, Json] = {}


def _read_template(file: Path) -> Json | None:
    """Returns a template with SAM's Globals applied, or None if the file has no template. Copy it before you change it."""
    content = file.read_bytes()
    if content not in _templates:
        body = decode(str(file))[0]
        if not isinstance(body, dict):
            return None
        template = Template(str(file), body, ["us-east-1"])
        template.transform()
        _templates[content] = template.template
    return _templates[content]


class Interface(NamedTuple):
    """A nested stack and its parent, as they are written. Only the arguments are resolved."""

    prefix: str  # of the parent's resources
    name: str
    file: str
    template: Json
    arguments: Json
    parent: Json


class Stack:
    def __init__(self, template: Json, file: Path, parent: "Stack | None" = None, name: str = "") -> None:
        self._template, self._file, self._parent = template, file.resolve(), parent
        self._prefix: str = f"{parent._prefix}{name}/" if parent else ""
        self._arguments: Json = as_dict(parent._properties(name).get("Parameters")) if parent else {}
        self._resolving: set[tuple[str, str]] = set()
        self._nested: dict[str, Stack] = {}
        self.unreadable: dict[str, str] = {}  # the name of a nested stack, and the reason
        for each in self._section("Resources"):
            self._read_nested(each)

    def resources(self) -> Iterator[tuple[str, Json]]:
        for name, resource in self._section("Resources").items():
            if isinstance(resource, dict) and self._decide({"Condition": resource.get("Condition")}) is not False:
                yield self._prefix + name, self._resolve(resource)
                if name in self._nested:
                    yield from self._nested[name].resources()

    def outputs(self) -> Any:
        return self._resolve(self._section("Outputs"))

    def global_settings(self, function: str) -> Json:
        """The environment variables that SAM's `Globals` give to this function and to all others of its template."""
        stack, _, inner = function.partition("/")
        if inner:
            return self._nested[stack].global_settings(inner)
        return as_dict(as_dict(as_dict(self._section("Globals").get("Function")).get("Environment")).get("Variables"))

    def interfaces(self) -> Iterator[Interface]:
        """Yields each nested stack, at any depth."""
        for name, stack in self._nested.items():
            yield Interface(self._prefix, name, stack._file.name, stack._template, self._resolve(stack._arguments), self._template)
            yield from stack.interfaces()

    def _section(self, name: str) -> Json:
        return as_dict(self._template.get(name))

    def _properties(self, name: str) -> Json:
        return as_dict(self._section("Resources")[name].get("Properties"))

    def _read_nested(self, name: str) -> None:
        resource = as_dict(self._section("Resources")[name])
        if not (key := LOCATION.get(str(resource.get("Type")))):
            return
        # CDK uploads the template, and notes its file in the metadata.
        location = as_dict(resource.get("Metadata")).get("aws:asset:path") or self._properties(name).get(key)
        if not isinstance(location, str) or "://" in location:
            return
        file = (self._file.parent / location).resolve()
        body = _read_template(file) if file.is_file() else None
        if body is None or self._is_within(file):
            self.unreadable[self._prefix + name] = f"{location} is {'nested in itself' if body else 'missing or not a template'}"
            return
        self._nested[name] = Stack(without_dates(body), file, self, name)
        self.unreadable |= self._nested[name].unreadable

    def _is_within(self, file: Path) -> bool:
        return file == self._file or (self._parent is not None and self._parent._is_within(file))

    def _resolve(self, value: Any) -> Any:
        match value:
            case {"Ref": str(name)} | {"Fn::GetAtt": str(name)}:
                return self._reference(name)
            case {"Fn::GetAtt": list(parts)}:
                return self._reference(".".join(map(str, parts)))
            case {"Fn::Sub": str(text)}:
                return self._substitute(text, {})
            case {"Fn::Sub": [str(text), dict(variables)]}:
                return self._substitute(text, variables)
            case {"Fn::Join": [str(separator), parts]} if self._parent and isinstance(known := self._resolve(parts), list):
                return from_text(separator.join(as_text(_optional(each)) for each in known))
            case {"Fn::Split": [str(separator), text]} if self._parent:
                return list(map(from_text, self._parts(as_text(self._resolve(text)), separator)))
            case {"Fn::Select": [int(index), items]} if self._parent and isinstance(known := self._resolve(items), list):
                return known[index] if index < len(known) else UNKNOWN
            case {"Fn::If": [name, yes, no]} if (is_true := self._decide({"Condition": name})) is not None:
                return self._resolve(yes if is_true else no)
            case dict():
                return {key: known for key, each in value.items() if (known := self._resolve(each)) != NO_VALUE}
            case list():
                return [known for each in value if (known := self._resolve(each)) != NO_VALUE]
        return value

    def _parts(self, text: str, separator: str) -> list[str]:
        """Splits a text outside of its variables. The ARN of a FIFO topic ends in `.fifo`, which its reference does not show."""
        if separator.startswith("."):
            text = VARIABLE.sub(self._with_suffix, text)
        elif separator == ":" and (topic := re.match(r"\$\{([\w/]+)(?:\.TopicArn)?\}(?=:::::)", text)):
            return ["arn", "", "sns", "", "", f"${{{topic[1]}}}"]  # the applications take the name of a topic from its ARN
        return re.split(re.escape(separator) + r"(?![\w/:.]*\})", text) if "${" in text else text.split(separator)

    def _with_suffix(self, variable: re.Match[str]) -> str:
        """Adds `.fifo` to the reference to a FIFO topic or queue. If it is named after another topic, the rest is that one's ARN."""
        stack, resource = self._find(variable)
        topic = as_dict(resource.get("Properties"))
        if as_text(stack._resolve(topic.get("FifoTopic", topic.get("FifoQueue")))) != "true":
            return variable[0]
        twin = re.fullmatch(r"(\$\{[\w/]+)\.TopicName\}\.fifo", as_text(stack._resolve(topic.get("TopicName"))))
        return f"{twin[1]}}}.fifo" if twin else f"{variable[0]}.fifo"

    def _find(self, variable: re.Match[str]) -> tuple["Stack", Json]:
        """Returns the stack and the definition of the resource behind a resolved reference. That of a parameter is empty."""
        stack = self
        while stack._parent:
            stack = stack._parent
        *path, own = variable[1].removesuffix(".TopicArn").split("/")
        for each in path:
            stack = stack._nested.get(each, stack)
        return stack, as_dict(stack._section("Resources").get(own))

    def _is_arn(self, text: str) -> bool:
        variable = VARIABLE.fullmatch(text)
        return text.endswith((".Arn}", ".Alias}")) or (variable is not None and self._find(variable)[1].get("Type") == "AWS::SNS::Topic")

    def _reference(self, target: str) -> Any:
        name, _, attribute = target.partition(".")
        if name in self._nested and attribute.startswith("Outputs."):
            return as_dict(self._nested[name]._entry("Outputs", attribute.removeprefix("Outputs."))).get("Value", UNKNOWN)
        if self._parent and (parameter := as_dict(self._section("Parameters").get(name))):
            value = self._parent._resolve(self._arguments.get(name, parameter.get("Default", UNKNOWN)))
            return _split(value) if "List" in str(parameter.get("Type")) else value
        name = name if name.startswith("AWS::") else self._prefix + name
        return {"Fn::GetAtt": [name, attribute]} if attribute else {"Ref": name}

    def _entry(self, section: str, name: str) -> Any:
        """Resolves an output or decides a condition. One that depends on itself is unknown."""
        if (section, name) in self._resolving:
            return None
        self._resolving.add((section, name))
        entry = self._section(section).get(name)
        value = self._decide(entry) if section == "Conditions" else self._resolve(entry)
        self._resolving.remove((section, name))
        return value

    def _substitute(self, text: str, variables: Json) -> Any:
        return from_text(VARIABLE.sub(lambda found: as_text(self._resolve(variables.get(found[1], {"Ref": found[1]}))), text))

    def _decide(self, condition: Any) -> Any:
        """Returns whether a condition holds, or `None` if that is unknown."""
        match condition:
            case {"Condition": str(name)}:
                return self._entry("Conditions", name)
            case {"Fn::Not": [inner]} if (holds := self._decide(inner)) is not None:
                return not holds
            case {"Fn::And": list(parts)}:
                decided = list(map(self._decide, parts))
                return False if False in decided else None if None in decided else True
            case {"Fn::Or": list(parts)}:
                decided = list(map(self._decide, parts))
                return True if True in decided else None if None in decided else False
            case {"Fn::Equals": [one, other]}:
                texts = [as_text(self._resolve(each)) for each in (one, other)]
                if "" in texts and any(map(self._is_arn, texts)):
                    return False
                if any(map(VARIABLE.search, texts)):
                    return None if _can_be(*texts) or _can_be(*texts[::-1]) or all(map(VARIABLE.search, texts)) else False
                return texts[0] == texts[1]
        return None


def _can_be(pattern: str, text: str) -> bool:
    """Whether some values of its variables turn a pattern into a text."""
    return bool(re.fullmatch(".*".join(map(re.escape, VARIABLE.split(pattern)[::2])), text, re.DOTALL))


def as_text(value: Any) -> str:
    """Returns a resolved value as it is written in `!Sub`."""
    match value:
        case {"Ref": target} | {"Fn::GetAtt": target}:
            return "${" + ".".join(map(str, as_list(target))) + "}"
        case {"Fn::Sub": str(text)}:
            return text
        case {"Fn::Join": [str(separator), list(parts)]}:
            return separator.join(map(as_text, parts))
        case dict() | list():
            return as_text(UNKNOWN)
    return str(value).lower() if isinstance(value, bool) else str(value)


def from_text(text: str) -> Any:
    return {"Fn::Sub": text} if VARIABLE.search(text) else text


def _optional(value: Any) -> Any:
    """Returns the value of an undecided `!If` whose other branch is `AWS::NoValue`, so that the fields of a list keep their places."""
    match value:
        case {"Fn::If": [_, only]}:
            return only
    return value


def _split(value: Any) -> list[Any]:
    return [from_text(part.strip()) for part in as_text(value).split(",")]
