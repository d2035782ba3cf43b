"""Leaves a stack ready for the next update after one has failed, as CloudFormation does."""

import functools
import graphlib
from collections.abc import Iterator
from typing import Any

from ministack.services import cloudformation, dynamodb, lambda_svc, sqs
from ministack.services.cloudformation import engine, handlers, provisioners

from .journal import Json, Original, wrap

STACK = "AWS::CloudFormation::Stack"


def install() -> None:
    wrap(handlers, "validate_template_support", _refuse_cycle)
    wrap(handlers, "_deploy_stack_async", _keep_data)
    functions = provisioners._RESOURCE_HANDLERS["AWS::Lambda::Function"]
    functions["create"] = functools.partial(_refuse_taken_name, functions["create"])
    tables = provisioners._RESOURCE_HANDLERS["AWS::DynamoDB::Table"]
    tables["update"] = functools.partial(_update_table, tables["update"])


def _refuse_cycle(original: Original, template: Json, conditions: Json, **options: Any) -> Any:
    """MiniStack would begin the update, and then name every resource that waits for the cycle."""
    resources = {name: each for name, each in template.get("Resources", {}).items() if conditions.get(each.get("Condition"), True)}
    try:
        graphlib.TopologicalSorter({name: engine._extract_deps(each, set(resources)) for name, each in resources.items()}).prepare()
    except graphlib.CycleError as error:
        cycle = " -> ".join(reversed(error.args[1]))
        raise ValueError(f"these resources wait for each other: {cycle}; remove one DependsOn or reference") from error
    return original(template, conditions, **options)


def _refuse_taken_name(original: Original, logical_id: str, properties: Json, stack: str) -> Any:
    """MiniStack would let two resources share the function, and delete it with the first of them."""
    if (name := properties.get("FunctionName")) and name in lambda_svc._functions:
        raise ValueError(f"the function {name} already exists; give this one another FunctionName")
    return original(logical_id, properties, stack)


def _update_table(original: Original, name: str, old: Json, new: Json, *more: Any) -> Any:
    """MiniStack would empty the table for a key that DynamoDB refuses, and would ignore a key's new type."""
    if _has_valid_key(old) and not _has_valid_key(new):
        raise ValueError("the KeySchema must begin with a HASH key, and each of its attributes must be in AttributeDefinitions")
    if provisioners._requires_replacement_dynamodb(old, new):
        old = old | {"KeySchema": None}  # so that MiniStack replaces the table
    return original(name, old, new, *more)


def _has_valid_key(table: Json) -> bool:
    keys, defined = table.get("KeySchema") or [{}], {each.get("AttributeName") for each in table.get("AttributeDefinitions") or []}
    return keys[0].get("KeyType") == "HASH" and all(each.get("AttributeName") in defined for each in keys)


async def _keep_data(original: Original, name: str, *arguments: Any, **options: Any) -> None:
    """CloudFormation keeps what it replaces or removes until the update has succeeded. MiniStack's rollback creates it anew, empty."""
    tables = {place: dynamodb._tables.get(table) for place, table in _resources(name, "AWS::DynamoDB::Table")}
    queues = {place: sqs._queues.get(url) for place, url in _resources(name, "AWS::SQS::Queue")}
    await original(name, *arguments, **options)
    if cloudformation._stacks[name]["StackStatus"] != "UPDATE_ROLLBACK_COMPLETE":
        return
    for place, table in _resources(name, "AWS::DynamoDB::Table"):
        if (old := tables.get(place)) and old["TableName"] == table:
            dynamodb._tables[table] = old
    for place, url in _resources(name, "AWS::SQS::Queue"):
        if (old := queues.get(place)) and (new := sqs._queues.get(url)) and new is not old:
            new["messages"][:0], old["messages"] = old["messages"], []


def _resources(stack: str, kind: str) -> Iterator[tuple[tuple[str, str], str]]:
    """Yields the stack and the logical id of each resource of this type, also from nested stacks, and its physical id."""
    for logical_id, each in (cloudformation._stacks.get(stack) or {}).get("_resources", {}).items():
        if each["ResourceType"] == STACK:
            yield from _resources(provisioners._nested_stack_lookup_name(each["PhysicalResourceId"]), kind)
        elif each["ResourceType"] == kind:
            yield (stack, logical_id), each["PhysicalResourceId"]
