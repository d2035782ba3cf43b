"""Finds references to nothing. CloudFormation refuses them, but the emulator deploys them, and cfn-lint misses those in SAM's resources."""

import difflib
import re
from collections.abc import Iterator

from yaml import MappingNode, Node, ScalarNode, SequenceNode

from ..clients import Json

SAM = "AWS::Serverless-2016-10-31"
VARIABLE = re.compile(r"\$\{([^!}][^}]*)\}")
# SAM names the resources that it adds to a function with these words, or with the names of its events.
ADDED_TO_FUNCTION = ("Role", "Url", "Version", "Alias", "DeploymentGroup", "EventInvokeConfig")
ADDED_TO_STACK = ("ServerlessHttpApi", "ServerlessRestApi", "ServerlessDeploymentApplication", "CodeDeployServiceRole")


def broken_references(template: Json, root: Node | None) -> Iterator[tuple[int, str]]:
    """Yields the line and the cause of each one."""
    if template.get("Transform", SAM) not in (SAM, [SAM]):
        return  # a macro can add any resource
    known = [*template["Resources"], *(template.get("Parameters") or {})]
    added = tuple(_added_by_sam(template["Resources"]))
    for node, target in _references(root):
        name = target.partition(".")[0].strip()
        if name not in known and not name.startswith(("AWS::", *added)):
            similar = "".join(f"; did you mean {each}?" for each in difflib.get_close_matches(name, [*known, *added], 1))
            yield node.start_mark.line + 1, f"the template has no resource or parameter {name}{similar}"


def _added_by_sam(resources: Json) -> Iterator[str]:
    """Yields how the logical ids of SAM's own resources begin."""
    yield from ADDED_TO_STACK
    for name, resource in resources.items():
        if resource["Type"] == "AWS::Serverless::Function":
            yield from (f"{name}{each}" for each in (*ADDED_TO_FUNCTION, *(resource["Properties"].get("Events") or {})))
        elif resource["Type"].startswith("AWS::Serverless::") and not resource["Type"].endswith(("SimpleTable", "Application")):
            yield name
        yield from (f"{name}{each}" for each in resource.get("Connectors") or {})


def _references(node: Node | None, function: str = "") -> Iterator[tuple[Node, str]]:
    """`function` is the key above the node, for the long form of a function."""
    if node is None:
        return
    function = node.tag[1:] if node.tag.startswith("!") else function
    items = node.value if isinstance(node, SequenceNode) else [node]
    if items and isinstance(items[0], ScalarNode) and (items[0] is node or not items[0].tag.startswith("!")):
        if function in ("Ref", "GetAtt"):
            yield items[0], items[0].value
        elif function == "Sub":
            own = [key.value for each in items[1:] if isinstance(each, MappingNode) for key, _ in each.value]
            yield from ((items[0], name) for name in VARIABLE.findall(items[0].value) if name not in own)
    if isinstance(node, SequenceNode):
        yield from (found for each in node.value for found in _references(each))
    elif isinstance(node, MappingNode):
        for key, value in node.value:
            is_function = len(node.value) == 1 and key.value in ("Ref", "Fn::GetAtt", "Fn::Sub")
            yield from _references(value, key.value.removeprefix("Fn::") if is_function else "")
