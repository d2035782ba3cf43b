#!/usr/bin/env python3
"""Changes the template of the emulator's stack as docs/how-to/restore.md says, and deploys it. A test of the tool runs this.

    python3 infra/local/deploy_restored.py ENDPOINT SPAN --table StockTable=stock-restored --function InventoryFunction
"""

import argparse
import json
from typing import Any

import bootstrap

if __name__ == "__main__":
    bootstrap.enter()

from oncebox_dev import operations
from oncebox_dev.clients import clients
from oncebox_dev.stack import CAPABILITIES, put

STACK = "oncebox"
TABLE_ARN = "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/"


def with_tables(node: Any, tables: dict[str, str]) -> Any:
    """Replaces the references to each table by the name or the ARN of the restored one."""
    for resource, name in tables.items():
        if node == {"Ref": resource}:
            return name
        if node in ({"Fn::GetAtt": [resource, "Arn"]}, {"Fn::GetAtt": f"{resource}.Arn"}):
            return {"Fn::Sub": TABLE_ARN + name}
    if isinstance(node, dict):
        return {key: with_tables(value, tables) for key, value in node.items()}
    return [with_tables(value, tables) for value in node] if isinstance(node, list) else node


def main(options: argparse.Namespace) -> None:
    aws = clients(options.endpoint)
    template = aws["cloudformation"].get_template(StackName=STACK, TemplateStage="Original")["TemplateBody"]
    resources = template["Resources"] = with_tables(template["Resources"], dict(each.split("=") for each in options.table))
    for function in options.function:
        resources[function]["Properties"]["Environment"]["Variables"]["RESTORE_SPAN"] = options.span
    url = f"{options.endpoint}/{STACK}/{put(aws, STACK, json.dumps(template).encode())}"
    parameters = [{"ParameterKey": name, "UsePreviousValue": True} for name in template.get("Parameters", ())]
    operations.update(aws, STACK, TemplateURL=url, Capabilities=CAPABILITIES, Parameters=parameters)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("endpoint")
    parser.add_argument("span")
    parser.add_argument("--table", action="append", default=[], metavar="RESOURCE=NAME")
    parser.add_argument("--function", action="append", default=[], metavar="RESOURCE")
    main(parser.parse_args())
