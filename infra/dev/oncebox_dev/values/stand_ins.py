"""Asks the emulator for the values of other services, and creates a topic in place of one that it lacks."""

import json
import re
from contextlib import suppress
from typing import Any

import boto3
from botocore.exceptions import ClientError

from ..clients import Clients
from ..emulator import ACCESS_KEY_ID, REGION, SECRET_ACCESS_KEY
from ..scalars import as_text
from .outside import EXPORT, SECRET, Need

PREFIX = "stand-in-"
NAME_LENGTH = 200  # of the 256 characters in a topic's name


def deployed_value(aws: Clients, need: Need) -> str | Need | None:
    """Returns the need itself if the emulator lacks the value. An import stays one, so that its export cannot be deleted."""
    with suppress(ClientError, ValueError, KeyError, TypeError):  # the value or its key does not exist
        if need.kind == EXPORT:
            return None if need.source in aws["cloudformation"].get_paginator("list_exports").paginate().search("Exports[].Name") else need
        if need.kind == SECRET:
            secret: str = _client(aws, "secretsmanager").get_secret_value(SecretId=need.source)["SecretString"]
            return str(as_text(json.loads(secret)[need.key])) if need.key else secret
        return str(_client(aws, "ssm").get_parameter(Name=need.source, WithDecryption=True)["Parameter"]["Value"])
    return need


def create_topic(aws: Clients, need: Need) -> str:
    """Returns the ARN of the stand-in, which can exist already."""
    name = PREFIX + re.sub(r"[^A-Za-z0-9_]+", "-", need.name).strip("-")[:NAME_LENGTH]
    if "fifo" in name.lower():
        return str(aws["sns"].create_topic(Name=f"{name}.fifo", Attributes={"FifoTopic": "true"})["TopicArn"])
    return str(aws["sns"].create_topic(Name=name)["TopicArn"])


def _client(aws: Clients, service: str) -> Any:
    session, like = boto3.session.Session(ACCESS_KEY_ID, SECRET_ACCESS_KEY, region_name=REGION), aws["sns"].meta
    return session.client(service, endpoint_url=like.endpoint_url, config=like.config)
