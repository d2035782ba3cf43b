"""Deploys the example system as a temporary stack, to the emulator or to an account, and removes it."""

import contextlib
import functools
import socket
from datetime import datetime
from pathlib import Path

from bootstrap import LOCAL
from botocore.exceptions import BotoCoreError, ClientError
from grants import grant_for_setting
from oncebox_dev import operations
from oncebox_dev import stack as stacks
from oncebox_dev.binaries import Binaries, Copied
from oncebox_dev.permissions import OPERATOR_ROLE_ARN
from oncebox_dev.stack import Names
from oncebox_dev.template import Template
from synthesized import as_sam

TIMEOUT = 3  # seconds, of consumers and their queues, so that messages are redelivered soon
HTTP_TIMEOUT = 6  # the same for consumers that call a provider, because the library needs 3 seconds for a call
CONCURRENCY = 2  # of each consumer, because the emulator uses one core, and a new account runs only 10 instances
GONE = ("AWS.SimpleQueueService.NonExistentQueue", "QueueDoesNotExist", "ResourceNotFoundException", "NoSuchBucket")


def deploy(aws: dict, stack: str, path: Path, binaries: Path, parameters: dict[str, str], variables: list[tuple[str, str, str]],
           adapt: stacks.Adapt | None = None, copies: Path | None = None) -> Names:
    """Creates the stack, and a bucket with the same name. `variables` are additional ones: function, name and value.

    With the folder `copies`, the emulator runs the binaries from there, which saves the seconds for packing them.
    """
    template, parameters = _temporary(path, parameters, variables)
    packages = Copied(binaries, copies) if copies else Binaries(binaries, LOCAL / "package")
    return stacks.deploy(aws, stack, template, packages, parameters, adapt)


def update(aws: dict, stack: str, path: Path, binaries: Path, parameters: dict[str, str]) -> Names:
    """Updates a stack that `deploy` created without variables."""
    template, parameters = _temporary(path, parameters, [])
    return stacks.update(aws, stack, template, Binaries(binaries, LOCAL / "package"), parameters)


def failures(aws: dict, stack: str, events: list[dict] | None = None, since: datetime | None = None) -> dict[str, tuple[str, str]]:
    """Returns the logical id and the reason of each failure by its event, also in nested stacks, whose parent omits the reason.

    With the `events` of an operation, it returns only the failures of that operation.
    """
    if events:
        since = min(each["Timestamp"] for each in events)
    else:
        pages = aws["cloudformation"].get_paginator("describe_stack_events").paginate(StackName=stack)
        events = [each for page in pages for each in page["StackEvents"] if not since or each["Timestamp"] >= since]
    failed = [each for each in events if each["ResourceStatus"].endswith("_FAILED")]
    nested = {each.get("PhysicalResourceId") for each in failed if each["ResourceType"] == "AWS::CloudFormation::Stack"}
    found = {}
    for each in filter(None, nested - {each["StackId"] for each in failed}):
        with contextlib.suppress(ClientError):  # it failed before it was created
            found |= failures(aws, each, since=since)
    return found | {each["EventId"]: (each["LogicalResourceId"], each.get("ResourceStatusReason", "")) for each in reversed(failed)}


def _temporary(path: Path, parameters: dict[str, str], variables: list[tuple[str, str, str]]) -> tuple[Template, dict[str, str]]:
    template = Template.read(path)
    if "Transform" not in template.body:
        template.body = as_sam(template.body, parameters, TIMEOUT, HTTP_TIMEOUT)
        parameters = {name: value for name, value in parameters.items() if name in template.body["Parameters"]}
    for _, each in template.resources("AWS::DynamoDB::Table", "AWS::SQS::Queue", "AWS::CloudWatch::Alarm"):
        each["DeletionPolicy"] = "Delete"  # the stack is temporary
    for _, each in template.resources("AWS::Serverless::Function", "AWS::Lambda::EventSourceMapping"):
        for mapping in (each, *each["Properties"].get("Events", {}).values()):
            if "ScalingConfig" in mapping.get("Properties", {}) and "MaximumConcurrency" not in template.body.get("Parameters", ()):
                mapping["Properties"]["ScalingConfig"] = {"MaximumConcurrency": CONCURRENCY}
    for variable in variables:
        template.set_variable(*variable)
        grant_for_setting(template, *variable)
    providers = {"PaymentUrl", "MailUrl"} & set(template.body.get("Parameters", ()))
    parameters = dict.fromkeys(providers, f"http://127.0.0.1:{_closed_port().getsockname()[1]}") | parameters
    if "OutboxKeepDays" in template.body.get("Parameters", ()):
        parameters = {"OutboxKeepDays": "0"} | parameters  # nobody replays the events of a temporary stack unasked
    if "OperatorRoleArn" in template.body.get("Parameters", ()):
        parameters = {"OperatorRoleArn": OPERATOR_ROLE_ARN} | parameters
    timeouts = {
        name: str(HTTP_TIMEOUT if name.startswith("Http") else TIMEOUT)
        for name in template.body.get("Parameters", ())
        if name.endswith("TimeoutSeconds")
    }
    return template, timeouts | parameters


def remove(aws: dict, stack: str) -> list[str]:
    """Deletes what `deploy` created, or has begun to create. Returns the errors, none of which stops the other deletions."""
    errors = []

    @contextlib.contextmanager
    def step():
        try:
            yield
        except (BotoCoreError, ClientError, RuntimeError) as error:
            if not isinstance(error, ClientError) or error.response["Error"]["Code"] not in GONE:
                errors.append(str(error))

    with step():
        delete_stack(aws, stack)
    # Logs and the queue of the audit begin with the stack's name too. For a minute, SQS still lists the queues that the stack had.
    with step():
        for url in aws["sqs"].list_queues(QueueNamePrefix=f"{stack}-").get("QueueUrls", []):
            with step():
                aws["sqs"].delete_queue(QueueUrl=url)
    with step():
        for each in aws["logs"].describe_log_groups(logGroupNamePrefix=f"/aws/lambda/{stack}-")["logGroups"]:
            with step():
                aws["logs"].delete_log_group(logGroupName=each["logGroupName"])
    with step():
        for each in aws["s3"].list_objects_v2(Bucket=stack).get("Contents", []):
            aws["s3"].delete_object(Bucket=stack, Key=each["Key"])
        aws["s3"].delete_bucket(Bucket=stack)
    return errors


def delete_stack(aws: dict, stack: str) -> None:
    operations.delete(aws, stack)


@functools.cache
def _closed_port() -> socket.socket:
    """Holds a port that refuses connections. It replaces a missing provider, whose default address would need a name server."""
    closed = socket.socket()
    closed.bind(("127.0.0.1", 0))
    return closed
