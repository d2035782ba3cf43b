"""Clients for the emulator or an account."""

import json
import os
from typing import Any

import boto3
from botocore.config import Config

from .emulator import ACCESS_KEY_ID, NO_REAL_CREDENTIALS, REGION, SECRET_ACCESS_KEY

Clients = dict[str, Any]
Json = dict[str, Any]
SERVICES = ("cloudformation", "cloudwatch", "dynamodb", "dynamodbstreams", "events", "iam", "lambda", "logs", "s3", "sns", "sqs", "sts")


def clients(endpoint: str | None = None, region: str = REGION) -> Clients:
    """Returns boto3 clients by service: of the emulator at `endpoint`, or with the caller's settings."""
    if endpoint:
        # A profile of the caller's would lead elsewhere, also in child processes.
        for name in [name for name in os.environ if name.startswith("AWS_")]:
            del os.environ[name]
        os.environ.update(NO_REAL_CREDENTIALS)
        session = boto3.session.Session(ACCESS_KEY_ID, SECRET_ACCESS_KEY, region_name=region)
    else:
        session = boto3.session.Session(region_name=os.environ.get("AWS_REGION"))  # which boto3 ignores

    def config(service: str) -> Config:
        attempts = 1 if service == "lambda" else 3  # only the caller knows whether an invocation is safe to repeat
        usual = Config(retries={"total_max_attempts": attempts}, read_timeout=120, max_pool_connections=32)
        # Hashing the functions' packages would be a large part of each deployment.
        local = Config(proxies={}, request_checksum_calculation="when_required", s3={"payload_signing_enabled": False})
        return usual.merge(local) if endpoint else usual

    return {service: session.client(service, endpoint_url=endpoint, config=config(service)) for service in SERVICES}


def invoke(aws: Clients, function: str, payload: Json) -> Any:
    """Returns the response of a function, or raises its error."""
    response = aws["lambda"].invoke(FunctionName=function, Payload=json.dumps(payload))
    body = response["Payload"].read().decode()
    if response.get("FunctionError"):
        raise RuntimeError(f"{function} failed: {body}")
    return json.loads(body or "null")


def depth(aws: Clients, queue: str) -> int:
    """Counts the messages on a queue: waiting, delayed and in flight."""
    names = [f"ApproximateNumberOfMessages{suffix}" for suffix in ("", "NotVisible", "Delayed")]
    found = aws["sqs"].get_queue_attributes(QueueUrl=queue, AttributeNames=names)["Attributes"]
    return sum(int(found.get(name, 0)) for name in names)


def subscribe_queue(aws: Clients, name: str, topic: str, **settings: str) -> str:
    """Creates a queue whose subscription has these settings, and returns its URL. A message that was read stays invisible."""
    allow = {
        "Effect": "Allow",
        "Principal": {"Service": "sns.amazonaws.com"},
        "Action": "sqs:SendMessage",
        "Resource": "*",
        "Condition": {"ArnEquals": {"aws:SourceArn": topic}},
    }
    attributes = {"VisibilityTimeout": "43200", "Policy": json.dumps({"Version": "2012-10-17", "Statement": [allow]})}
    url: str = aws["sqs"].create_queue(QueueName=name, Attributes=attributes)["QueueUrl"]
    arn = aws["sqs"].get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    aws["sns"].subscribe(TopicArn=topic, Protocol="sqs", Endpoint=arn, Attributes={"RawMessageDelivery": "true"} | settings)
    return url
