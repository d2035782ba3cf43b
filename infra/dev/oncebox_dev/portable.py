"""Rewrites a template so that LocalStack deploys what CloudFormation would. The result means the same to every other emulator."""

import json
import re
from typing import Any

import boto3
from samtranslator.model.exceptions import InvalidDocumentException
from samtranslator.parser.parser import Parser
from samtranslator.translator.translator import Translator

from .checks.references import SAM
from .clients import Json
from .emulator import ACCESS_KEY_ID, REGION, SECRET_ACCESS_KEY
from .template import Template

# The attribute of a nested stack that has an output, and the same in the text of Fn::Sub.
OUTPUT = re.compile(r"(\w+)\.Outputs\.(\w+)")
SUBSTITUTED_OUTPUT = re.compile(rf"\$\{{{OUTPUT.pattern}\}}")
MARK, MARKED = "<output>", "Marked"


def portable(body: Json, parameters: dict[str, str], is_nested: bool) -> Json:
    """Takes a template whose code and nested templates are uploaded."""
    body = _expand_sam(body, parameters)
    body |= {section: _read_marked(body[section]) for section in ("Resources", "Outputs") if section in body}
    if is_nested and body.get("Outputs"):
        body["Outputs"] |= {f"{name}{MARKED}": _marked(output) for name, output in body["Outputs"].items()}
    return body


def _expand_sam(body: Json, parameters: dict[str, str]) -> Json:
    """LocalStack resolves references before it expands SAM, and so does not know the roles that SAM adds."""
    transforms = body.get("Transform") or []
    transforms = transforms if isinstance(transforms, list) else [transforms]
    if SAM not in transforms:
        return body
    translator = Translator(None, Parser(), boto_session=boto3.session.Session(ACCESS_KEY_ID, SECRET_ACCESS_KEY, region_name=REGION))
    try:
        expanded: Json = translator.translate(json.loads(json.dumps(body)), dict(parameters), get_managed_policy_map=dict)
    except InvalidDocumentException as error:
        raise RuntimeError("\n".join(["SAM refuses the template", *(each.message for each in error.causes)])) from error
    others = [each for each in transforms if each != SAM]
    return expanded | ({"Transform": others} if others else {})


def _marked(output: Json) -> Json:
    """LocalStack gives a parent `unknown` for an empty output. With a mark before it, no output is empty."""
    condition = {"Condition": output["Condition"]} if "Condition" in output else {}
    return condition | {"Value": {"Fn::Join": ["", [MARK, output["Value"]]]}}


def _without_mark(stack: str, output: str) -> Json:
    return {"Fn::Select": [1, {"Fn::Split": [MARK, {"Fn::GetAtt": [stack, f"Outputs.{output}{MARKED}"]}]}]}


def _read_marked(value: Any) -> Any:
    """Replaces each use of a nested stack's output."""
    match value:
        case {"Fn::GetAtt": target} if found := OUTPUT.fullmatch(".".join(map(str, target)) if isinstance(target, list) else str(target)):
            return _without_mark(*found.groups())
        case {"Fn::Sub": str(text)} if SUBSTITUTED_OUTPUT.search(text):
            return _read_marked({"Fn::Sub": [text, {}]})
        case {"Fn::Sub": [str(text), dict(variables)]}:
            outputs = {f"{stack}Outputs{name}": _without_mark(stack, name) for stack, name in SUBSTITUTED_OUTPUT.findall(text)}
            return {"Fn::Sub": [SUBSTITUTED_OUTPUT.sub(r"${\1Outputs\2}", text), _read_marked(variables) | outputs]}
        case dict():
            return {key: _read_marked(each) for key, each in value.items()}
        case list():
            return [_read_marked(each) for each in value]
    return value


def make_deletable(template: Template, arguments: Json | None = None) -> None:
    """Lets the stack delete all that it has, because a resource with a fixed name would otherwise block the next one.

    LocalStack does not split the parameters that are lists when it deletes a stack, and fails. So the template splits them itself.
    """
    body, lists = template.body, set()
    for name, parameter in (body.get("Parameters") or {}).items():
        if parameter.get("Type") == "CommaDelimitedList":
            lists.add(name)
            body["Parameters"][name] = {"Type": "String"} | ({"Default": _trimmed(parameter["Default"])} if "Default" in parameter else {})
            if arguments and name in arguments:
                arguments[name] = _trimmed(arguments[name])
    body |= {section: _split(body[section], lists) for section in ("Globals", "Conditions", "Resources", "Outputs") if section in body}
    # A rule cannot split a text. The lint rules have checked the same.
    for name in [name for name, rule in (body.get("Rules") or {}).items() if _split(rule, lists) != rule]:
        del body["Rules"][name]
    if body.get("Rules") == {}:
        del body["Rules"]
    for name, resource in body["Resources"].items():
        resource.pop("DeletionPolicy", None)
        resource["Properties"].pop("DeletionProtectionEnabled", None)
        if name in template.nested:
            make_deletable(template.nested[name], resource["Properties"].get("Parameters"))


def _trimmed(items: Any) -> Any:
    """CloudFormation drops the spaces around each item of a list, and `Fn::Split` does not."""
    if isinstance(items, str):
        return ",".join(each.strip() for each in items.split(","))
    return {"Fn::Join": [",", {"Fn::Split": [", ", items]}]} if isinstance(items, dict) else items


def _split(value: Any, lists: set[str]) -> Any:
    match value:
        case {"Ref": str(name)} if name in lists:
            return {"Fn::Split": [",", value]}
        case dict():
            return {key: _split(each, lists) for key, each in value.items()}
        case list():
            return [_split(each, lists) for each in value]
    return value
