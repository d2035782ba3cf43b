"""Reads a SAM or CloudFormation template with its nested applications."""

import os
import re
from collections.abc import Container, Iterator
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from yaml import MappingNode, Node, SafeLoader, YAMLError, compose

from .clients import Json
from .files import read_text
from .scalars import parse

# The property that names the code of a function, or the template of a nested stack.
CODE = {"AWS::Serverless::Function": "CodeUri", "AWS::Lambda::Function": "Code"}
LOCATION = {"AWS::Serverless::Application": "Location", "AWS::CloudFormation::Stack": "TemplateURL"}
# The parameters of consumer.yaml that have a default only because Shared can give their values.
IN_SHARED = ("Topic", "Tables", "Stack", "AlarmTopic")
# These stand among the resources, and CloudFormation replaces them with resources.
GENERATORS = ("Fn::ForEach", "Fn::Transform")


@dataclass
class Template:
    body: Json
    nested: dict[str, "Template"]  # by logical id
    path: Path
    text: str

    @classmethod
    def read(cls, path: Path, parents: tuple[Path, ...] = ()) -> "Template":
        if path.resolve() in parents:
            raise RuntimeError(f"{path} is nested in itself")
        try:
            text = read_text(path)
            body = parse(text)
        except (OSError, YAMLError) as error:
            raise RuntimeError(f"the template {path} cannot be read: {error}") from error
        if not isinstance(body, dict) or not isinstance(body.get("Resources"), dict):
            raise RuntimeError(f"{path} has no Resources, so it is not a template")
        if body.get("Parameters", {}) is None:
            raise RuntimeError(f"{path} has an empty Parameters; remove any section without entries")
        nested = {}
        for name, resource in body["Resources"].items():
            if str(name).startswith(GENERATORS):
                raise RuntimeError(f"the runner does not expand {name} in {path}; write out each of its resources")
            if not isinstance(resource, dict) or "Type" not in resource:
                raise RuntimeError(f"the resource {name} in {path} has no Type; check its indentation")
            resource["Properties"] = resource.get("Properties") or {}
            if key := LOCATION.get(resource["Type"]):
                location = resource["Properties"].get(key)
                if not isinstance(location, str) or "://" in location:
                    raise RuntimeError(f"the {key} of {name} in {path} must be the path of a file, because the emulator downloads nothing")
                nested[name] = cls.read(path.parent / location, (*parents, path.resolve()))
                # CloudFormation refuses these, and the emulator would ignore them.
                known = nested[name].body.get("Parameters") or {}
                if unknown := [str(each) for each in resource["Properties"].get("Parameters") or {} if each not in known]:
                    raise RuntimeError(f"{name} in {path} has no parameter {', '.join(unknown)}; {location} has {list(known)}")
                # With the empty defaults of these, CloudFormation fails, and the emulator would deploy a consumer without permissions.
                given = resource["Properties"].get("Parameters") or {}
                missing = [each for each in IN_SHARED if each not in given]
                if missing and {"Shared", *IN_SHARED} <= known.keys() and "Shared" not in given:
                    raise RuntimeError(f"{name} in {path} needs the parameter Shared, or else {', '.join(missing)}")
        return cls(body, nested, path, text)

    @property
    def parameters(self) -> dict[str, Json]:
        return {name: each if isinstance(each, dict) else {} for name, each in (self.body.get("Parameters") or {}).items()}

    def resources(self, *types: str) -> Iterator[tuple[str, Json]]:
        """Yields the logical id and the definition of each resource of these types, also from nested applications."""
        yield from ((name, each) for name, each in self.body["Resources"].items() if each["Type"] in types)
        for template in self.nested.values():
            yield from template.resources(*types)

    def set_variable(self, function: str, name: str, value: str) -> None:
        functions = {short_name(logical_id, "Function"): each["Properties"] for logical_id, each in self.resources(*CODE)}
        if function not in functions:
            raise RuntimeError(f"there is no function {function}; the template has {', '.join(functions)}")
        functions[function].setdefault("Environment", {}).setdefault("Variables", {})[name] = value

    def files(self) -> list[Path]:
        return [each.path for _, each in self.applications()]

    def keep_rows(self, days: int, overrides: dict[str, str] | None = None) -> None:
        """Lets an outbox that would delete its published rows keep them."""
        values = {name: each.get("Default") for name, each in self.parameters.items()} | (overrides or {})
        for name, nested in self.nested.items():
            properties = self.body["Resources"][name]["Properties"]
            given = properties.get("Parameters") or {}
            if "OutboxTable" in nested.body["Resources"] and "KeepDays" in nested.body.get("Parameters", {}):
                value = given.get("KeepDays")
                if isinstance(value, dict):
                    value = values.get(str(value.get("Ref")))
                if str(value) == "0":
                    properties["Parameters"] = given | {"KeepDays": days}
            nested.keep_rows(days)

    def binaries(self) -> list[list[str]]:
        """Returns the binaries of this template's functions, and then the other ones of nested applications, which rarely change."""
        found = [(template is self, self.binary_of(name)) for name, (template, _) in self._functions().items()]
        own = {binary for is_own, binary in found if binary and is_own}
        return [sorted(group) for group in (own, {binary for _, binary in found if binary} - own) if group]

    def binary_of(self, function: str) -> str | None:
        if function not in self._functions():
            return None  # a transform has added it
        template, logical_id = self._functions()[function]
        resource = template.body["Resources"][logical_id]
        return None if has_inline_code(resource) else binary_name(logical_id, resource)

    def examples(self) -> dict[str, Json]:
        """Returns the `Example` in the metadata of each function that has one."""
        found = {}
        for name, (template, logical_id) in self._functions().items():
            example = template.body["Resources"][logical_id].get("Metadata", {}).get("Example")
            if example is None:
                continue
            if not isinstance(example, dict) or example.keys() - {"Path", "Body"} or not str(example.get("Path", "/")).startswith("/"):
                raise RuntimeError(f"{self.place(name)}: write the Example as {{ Body: {{ id: 1 }} }}, and for HTTP with Path: /orders")
            found[name] = example
        return found

    def places(self) -> dict[str, str]:
        """Returns the file and the line of each function."""
        return {name: self.place(name) for name in self._functions()}

    def place(self, function: str, variable: str = "") -> str:
        """Returns the file and the line of a function's variable, or else of the function."""
        template, logical_id = self._functions().get(function, (self, ""))
        setting = ("Environment", "Variables", variable)
        resource = ("Resources", logical_id)
        return template.place_of((*resource, "Properties", *setting), ("Globals", "Function", *setting), resource)

    def place_of(self, *paths: tuple[str, ...]) -> str:
        """Returns the file and the line of the first of these keys that exists."""
        return f"{os.path.relpath(self.path)}:{next(filter(None, map(self._lines.get, paths)), 1)}"

    @cached_property
    def root(self) -> Node | None:
        """The syntax tree, which has the lines. JSON can be indented with tabs, and YAML cannot."""
        return compose(self.text.replace("\t", " "), SafeLoader)

    @cached_property
    def _lines(self) -> dict[tuple[str, ...], int]:
        def lines(node: object, path: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], int]]:
            for key, value in node.value if isinstance(node, MappingNode) else ():
                yield (*path, str(key.value)), key.start_mark.line + 1
                yield from lines(value, (*path, str(key.value)))

        return dict(lines(self.root, ()))

    def _functions(self) -> dict[str, tuple["Template", str]]:
        """Returns the template and the logical id of each function, by the short name that `stack.names` gives it."""
        found: dict[str, tuple[Template, str]] = {}
        for application, template in sorted(self.applications(), key=lambda each: each[0]):
            for logical_id in (name for name, each in template.body["Resources"].items() if each["Type"] in CODE):
                found[free_name(application, logical_id, "Function", found)] = template, logical_id
        return found

    def applications(self, name: str = "") -> Iterator[tuple[str, "Template"]]:
        """Yields this template and the nested ones, each after the logical ids that lead to it."""
        yield name, self
        for logical_id, template in self.nested.items():
            yield from template.applications(name + logical_id)


def has_inline_code(function: Json) -> bool:
    return "InlineCode" in function["Properties"] or "ZipFile" in function["Properties"].get("Code", {})


def free_name(application: str, logical_id: str, kind: str, taken: Container[str]) -> str:
    """Returns the short name of a resource, which includes its application if it would otherwise be empty or taken."""
    name = short_name(logical_id, kind)
    return name if name not in ("", "fifo") and name not in taken else short_name(application + logical_id, kind)


def binary_name(logical_id: str, function: Json) -> str:
    """Returns the binary that `sam build` would choose, or else the function's short name."""
    return str(function.get("Metadata", {}).get("BuildProperties", {}).get("Binary") or short_name(logical_id, "Function"))


def short_name(logical_id: str, kind: str) -> str:
    """Returns `order-status` for the table `OrderStatusTable`."""
    return re.sub("(?<!^)(?=[A-Z])", "-", logical_id.removesuffix(kind)).lower()
