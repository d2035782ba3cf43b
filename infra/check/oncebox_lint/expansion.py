"""Expands SAM's resources into those that CloudFormation deploys. cfn-lint leaves them as they are written."""

import copy
import logging
from types import SimpleNamespace

from .values import Json, as_dict

SAM = "AWS::Serverless::"
PACKAGED = "s3://bucket/key"
# The property that `sam package` replaces, by the type of its resource.
FILES = {"Function": "CodeUri", "LayerVersion": "ContentUri", "Application": "Location"}
FILES |= dict.fromkeys(("Api", "HttpApi", "StateMachine"), "DefinitionUri")


def is_sam(resource: object) -> bool:
    return str(as_dict(resource).get("Type")).startswith(SAM)


def expanded_resources(template: Json) -> Json:
    """Returns the resources of a template in which cfn-lint has applied `Globals`. Sends no request."""
    resources = as_dict(template.get("Resources"))
    if not any(map(is_sam, resources.values())):
        return resources
    try:
        return _translated(template)
    except Exception:  # SAM raises many types for a mistake that other rules report, and a checkout of the rules can lack SAM
        return {name: _unmoved(each) if is_sam(each) else each for name, each in resources.items()}


def _translated(template: Json) -> Json:
    from samtranslator.parser.parser import Parser
    from samtranslator.translator.translator import Translator

    logging.getLogger("samtranslator").setLevel(logging.CRITICAL)  # it warns about its own metrics and feature toggles
    template = copy.deepcopy(template)
    as_dict(template.get("Globals")).pop("Function", None)  # its lists would be added twice
    for resource in filter(is_sam, template["Resources"].values()):
        resource.pop("IgnoreGlobals", None)
        _package(resource["Type"].removeprefix(SAM), as_dict(resource.get("Properties")))

    # SAM needs some value for a parameter that names an alias.
    values = {name: name for name, each in as_dict(template.get("Parameters")).items() if "Default" not in each}
    translator = Translator({}, Parser(), boto_session=SimpleNamespace(region_name="us-east-1"))
    return as_dict(translator.translate(template, values)["Resources"])


def _package(kind: str, properties: Json) -> None:
    """Replaces local files, which SAM refuses, and applications of the Serverless Application Repository, which it would download."""
    if properties.get("PackageType") == "Image":
        properties.setdefault("ImageUri", "image")
    elif kind == "Function" and "InlineCode" not in properties and not isinstance(properties.get("CodeUri"), dict):
        properties["CodeUri"] = PACKAGED
    elif (key := FILES.get(kind)) and (kind == "Application" or isinstance(properties.get(key), str)):
        properties[key] = PACKAGED


def _unmoved(resource: Json) -> Json:
    """Keeps only the parts that SAM never moves to another resource."""
    properties = {key: each for key, each in as_dict(resource.get("Properties")).items() if key in ("Environment", "Parameters", "Role")}
    return resource | {"Properties": properties, "Connectors": None}
