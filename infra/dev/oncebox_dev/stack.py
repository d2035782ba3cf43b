"""Deploys a template, and finds the names of its resources."""

import hashlib
import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from . import operations
from .binaries import Binaries
from .clients import Clients, Json
from .scalars import quote
from .template import CODE, LOCATION, Template, binary_name, free_name, has_inline_code

WAIT = {"Delay": operations.PAUSE_SECONDS, "MaxAttempts": operations.POLLS}  # for the waiters of boto3
CAPABILITIES = ["CAPABILITY_IAM", "CAPABILITY_NAMED_IAM", "CAPABILITY_AUTO_EXPAND"]
MISSING = "unknown"  # the id that LocalStack gives to a resource whose type it lacks
# Rewrites a template just before its upload. It also gets the parameters that are known, and whether the template is a nested one.
Adapt = Callable[[Json, dict[str, str], bool], Json]


@dataclass
class Names:
    """The names, URLs and ARNs of a stack's resources, by their short names."""

    stack: str
    functions: dict[str, str] = field(default_factory=dict)
    tables: dict[str, str] = field(default_factory=dict)
    queues: dict[str, str] = field(default_factory=dict)
    dlqs: dict[str, str] = field(default_factory=dict)
    topics: dict[str, str] = field(default_factory=dict)
    api: str | None = None


def deploy(
    aws: Clients,
    stack: str,
    template: Template,
    binaries: Binaries,
    parameters: dict[str, str],
    adapt: Adapt | None = None,
    tags: list[dict[str, str]] | None = None,
) -> Names:
    """Creates the stack, and a bucket with the same name for its code."""
    region = aws["s3"].meta.region_name
    elsewhere = {} if region == "us-east-1" else {"CreateBucketConfiguration": {"LocationConstraint": region}}
    aws["s3"].create_bucket(Bucket=stack, **elsewhere)
    operations.create(aws, stack, **_request(upload(aws, stack, template, binaries, adapt, parameters), parameters), Tags=tags or [])
    return names(aws, stack)


def update(aws: Clients, stack: str, template: Template, binaries: Binaries, parameters: dict[str, str]) -> Names:
    """Updates a stack that `deploy` created."""
    operations.update(aws, stack, **_request(upload(aws, stack, template, binaries), parameters))
    return names(aws, stack)


def _request(url: str, parameters: dict[str, str]) -> Json:
    values = [{"ParameterKey": name, "ParameterValue": value} for name, value in parameters.items()]
    return {"TemplateURL": url, "Capabilities": CAPABILITIES, "Parameters": values}


def upload(
    aws: Clients, bucket: str, template: Template, binaries: Binaries, adapt: Adapt | None = None, parameters: dict[str, str] | None = None
) -> str:
    """Uploads the functions and the nested applications, as `sam package` does, and then the template. Returns its URL.

    A nested template has no `parameters`, because its parent decides them during the deployment.
    """
    quote(template.body)
    for name, resource in template.body["Resources"].items():
        properties = resource.get("Properties", {})
        if name in template.nested:
            properties[LOCATION[resource["Type"]]] = upload(aws, bucket, template.nested[name], binaries, adapt)
        elif (code := CODE.get(resource["Type"])) and not has_inline_code(resource):
            key = put(aws, bucket, binaries.zip(binary_name(name, resource)).read_bytes())
            properties[code] = {"S3Bucket": bucket, "S3Key": key} if code == "Code" else {"Bucket": bucket, "Key": key}
    body = adapt(template.body, parameters or {}, parameters is None) if adapt else template.body
    return f"{aws['s3'].meta.endpoint_url}/{bucket}/{put(aws, bucket, json.dumps(body).encode())}"


def put(aws: Clients, bucket: str, content: bytes) -> str:
    key = hashlib.sha256(content).hexdigest()
    aws["s3"].put_object(Bucket=bucket, Key=key, Body=content)
    return key


def resources(aws: Clients, stack: str, application: str = "") -> Iterator[tuple[str, Json]]:
    """Yields each deployed resource, after the logical id of the nested application that it belongs to."""
    for page in aws["cloudformation"].get_paginator("list_stack_resources").paginate(StackName=stack):
        for each in (each for each in page["StackResourceSummaries"] if each.get("PhysicalResourceId")):  # which a failed one can lack
            if each["ResourceType"] == "AWS::CloudFormation::Stack":
                yield from resources(aws, each["PhysicalResourceId"], application + each["LogicalResourceId"])
            else:
                yield application, each


def names(aws: Clients, stack: str) -> Names:
    """Finds the resources of a stack. The `Queue` of the application `ChargeOrder` has the short name `charge-order`."""
    found = Names(stack)
    kinds = {"Function": found.functions, "Table": found.tables, "Queue": found.queues, "Dlq": found.dlqs, "Topic": found.topics}
    # The parent comes first, so that its resources keep their names.
    for application, resource in sorted(resources(aws, stack), key=lambda each: each[0]):
        logical_id, kind = resource["LogicalResourceId"], resource["ResourceType"].rpartition("::")[2]
        if kind == "Queue" and logical_id.endswith("Dlq"):
            kind = "Dlq"
        if kind == "Api":
            found.api = resource["PhysicalResourceId"]
        elif kind in kinds:
            kinds[kind][free_name(application, logical_id, kind, kinds[kind])] = resource["PhysicalResourceId"]
    return found


def correct(aws: Clients, deployed: Names) -> None:
    """Sets what the emulator does not take from a template."""
    for arn in deployed.topics.values():
        if arn.endswith(".fifo"):
            aws["sns"].set_topic_attributes(TopicArn=arn, AttributeName="FifoTopic", AttributeValue="true")
    for name, table in deployed.tables.items():
        # Another emulator can store the template's value as text, which the clients for Rust cannot read.
        aws["dynamodb"].update_table(TableName=table, DeletionProtectionEnabled=False)
        expiry = aws["dynamodb"].describe_time_to_live(TableName=table)["TimeToLiveDescription"]
        if name in ("inbox", "outbox") and expiry["TimeToLiveStatus"] != "ENABLED":
            aws["dynamodb"].update_time_to_live(TableName=table, TimeToLiveSpecification={"AttributeName": "expires_at", "Enabled": True})
