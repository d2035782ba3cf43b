"""Reads a SAM or CloudFormation template with its nested applications."""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from samtranslator.yaml_helper import yaml_parse
from yaml import YAMLError

from .clients import Json

# The property that names the code of a function, or the template of a nested stack.
CODE = {"AWS::Serverless::Function": "CodeUri", "AWS::Lambda::Function": "Code"}
LOCATION = {"AWS::Serverless::Application": "Location", "AWS::CloudFormation::Stack": "TemplateURL"}
# The parameters of consumer.yaml that have a default only because Shared can give their values.
IN_SHARED = ("Topic", "Tables", "Stack", "AlarmTopic")


@dataclass
class Template:
    body: Json
    nested: dict[str, "Template"]  # by logical id

    @classmethod
    def read(cls, path: Path, parents: tuple[Path, ...] = ()) -> "Template":
        if path.resolve() in parents:
            raise RuntimeError(f"{path} is nested in itself")
        try:
            # Through JSON, so that YAML's aliases become copies and its dates become text.
            body = json.loads(json.dumps(yaml_parse(path.read_text(encoding="utf-8-sig")), default=str))
        except (OSError, UnicodeError, YAMLError) as error:
            raise RuntimeError(f"the template {path} cannot be read: {error}") from error
        if not isinstance(body, dict) or not isinstance(body.get("Resources"), dict):
            raise RuntimeError(f"{path} has no Resources, so it is not a template")
        nested = {}
        for name, resource in body["Resources"].items():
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
        return cls(body, nested)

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


def binary_name(logical_id: str, function: Json) -> str:
    """Returns the binary that `sam build` would choose, or else the function's short name."""
    return str(function.get("Metadata", {}).get("BuildProperties", {}).get("Binary") or short_name(logical_id, "Function"))


def short_name(logical_id: str, kind: str) -> str:
    """Returns `order-status` for the table `OrderStatusTable`."""
    return re.sub("(?<!^)(?=[A-Z])", "-", logical_id.removesuffix(kind)).lower()
