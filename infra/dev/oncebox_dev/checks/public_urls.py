"""Finds public function URLs that nobody can call on AWS. The emulator serves them, because it checks no unsigned request."""

import json
import re
from collections.abc import Iterator

from ..template import Template

ACTIONS = ("lambda:InvokeFunctionUrl", "lambda:InvokeFunction")  # AWS needs both


def closed_urls(template: Template) -> Iterator[str]:
    """Yields a warning for each public URL that lacks a permission.

    It skips a conditional `AuthType`, with which the starter makes its URL public only on the emulator.
    """
    # cfn-lint names a resource whose properties are half written.
    resources = {name: each for name, each in template.body["Resources"].items() if isinstance(each["Properties"], dict)}
    permissions = [each["Properties"] for each in resources.values() if each["Type"] == "AWS::Lambda::Permission"]
    public = [(each.get("Action"), _named(template, each.get("FunctionName"))) for each in permissions if each.get("Principal") == "*"]

    for name, resource in resources.items():
        if resource["Type"] == "AWS::Lambda::Url" and resource["Properties"].get("AuthType") == "NONE":
            function = _named(template, resource["Properties"].get("TargetFunctionArn"))
            if any((action, function) not in public for action in ACTIONS):
                yield (
                    f"{template.place_of(('Resources', name))}: warning: on AWS, {name} answers every request with status 403, because "
                    f"it lacks public permissions for {' and '.join(ACTIONS)}; replace it with `FunctionUrlConfig: {{ AuthType: NONE }}` "
                    "in the Properties of its function, which adds both"
                )


def _named(template: Template, value: object) -> set[str]:
    """Returns the resources that a value refers to, in any notation."""
    return {word for word in re.findall(r"\w+", json.dumps(value)) if word in template.body["Resources"]}
