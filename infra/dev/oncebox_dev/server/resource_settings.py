"""Gives tables and topics the settings that MiniStack leaves out, and that deployment tools and `oncebox doctor` read."""

import functools
from typing import Any

from ministack.services import dynamodb, sns
from ministack.services.cloudformation import provisioners

from .journal import Json, Original, wrap


def install() -> None:
    for kind in ("AWS::DynamoDB::Table", "AWS::DynamoDB::GlobalTable"):  # CDK's TableV2 is the second
        tables = provisioners._RESOURCE_HANDLERS[kind]
        tables["create"] = functools.partial(_create_table, tables["create"])
        tables["update"] = functools.partial(_update_table, tables["update"])
    topics = provisioners._RESOURCE_HANDLERS["AWS::SNS::Topic"]
    topics["create"] = functools.partial(_create_topic, topics["create"])
    wrap(dynamodb, "_table_description", _warm_indexes)


def _create_table(original: Original, logical_id: str, properties: Json, stack: str) -> tuple[str, Json]:
    return _with_ttl_and_backups(original(logical_id, _with_boolean(properties), stack), properties)


def _update_table(original: Original, name: str, old: Json, new: Json, *more: Any) -> tuple[str, Json]:
    return _with_ttl_and_backups(original(name, _with_boolean(old), _with_boolean(new), *more), new)


def _with_boolean(properties: Json) -> Json:
    """MiniStack would store the text of a parameter, which the clients for Rust cannot read, and take `'false'` for true."""
    return properties | {"DeletionProtectionEnabled": str(properties.get("DeletionProtectionEnabled")).lower() == "true"}


def _with_ttl_and_backups(table: tuple[str, Json], properties: Json) -> tuple[str, Json]:
    ttl = properties.get("TimeToLiveSpecification") or {}
    dynamodb._ttl_settings.pop(table[0], None)
    if str(ttl.get("Enabled")).lower() == "true":
        dynamodb._update_ttl({"TableName": table[0], "TimeToLiveSpecification": ttl | {"Enabled": True}})
    backups = properties.get("PointInTimeRecoverySpecification") or {}
    if str(backups.get("PointInTimeRecoveryEnabled")).lower() == "true":
        dynamodb._update_continuous_backups({"TableName": table[0], "PointInTimeRecoverySpecification": backups})
    return table


def _create_topic(original: Original, logical_id: str, properties: Json, stack: str) -> tuple[str, Json]:
    arn, attributes = original(logical_id, properties, stack)
    if arn.endswith(".fifo"):
        sns._topics[arn]["attributes"]["FifoTopic"] = "true"
    return arn, attributes


def _warm_indexes(original: Original, name: str) -> Json:
    """After adding an index, Terraform waits until its `WarmThroughput` is active."""
    table: Json = original(name)
    if indexes := table.get("GlobalSecondaryIndexes"):
        warm = table["WarmThroughput"]
        table["GlobalSecondaryIndexes"] = [each | {"WarmThroughput": warm | each.get("WarmThroughput", {})} for each in indexes]
    return table
