"""Makes the emulator check permissions as AWS does, and records every decision.

With `AUTH=true`, MiniStack runs functions under their roles and evaluates IAM policies. Each wrapper here corrects one of its functions
where it differs from AWS's documentation. They depend on the pinned version of MiniStack.

The account's root is never checked, and an unsigned request counts as root. It deploys stacks, creates test data and sends duplicates.
"""

import functools
import json
import os
import re
from collections.abc import Callable, Iterator
from typing import Any

from ministack.core import iam_actions, iam_evaluator
from ministack.core.lambda_runtime import execution_credentials
from ministack.core.responses import request_scope
from ministack.services import dynamodb, lambda_svc, sqs, sts

from ..emulator import ACCOUNT, OPERATOR, SECRET_ACCESS_KEY

Json = dict[str, Any]
Original = Callable[..., Any]
LEADING_KEYS = "dynamodb:LeadingKeys"
# What Lambda does with a function's role to read its queue or stream.
POLLING = {
    "sqs": ("ReceiveMessage", "DeleteMessage", "GetQueueAttributes"),
    "dynamodb": ("DescribeStream", "GetShardIterator", "GetRecords"),
}


def install() -> None:
    wrappers: list[tuple[Any, str, Original]] = [
        (iam_evaluator, "enforce", _enforce),
        (iam_evaluator, "_resolve_condition_key", _condition_key),
        (iam_evaluator, "_action_matches", _action_matches),
        (iam_actions, "dynamodb_transaction_checks", _transaction_checks),
        (iam_actions, "dynamodb_resource_arns", _table_arns),
        (iam_actions, "extract_resource_arn", _resource),
        (sqs, "queue_policy_decision", _delivery),
        (lambda_svc, "_iter_all_esms", _readable_mappings),
    ]
    for module, name, wrapper in wrappers:
        setattr(module, name, functools.partial(wrapper, getattr(module, name)))
    # SQS and SNS would evaluate their policies a second time, also for root.
    iam_evaluator.resource_policy_allows = lambda *_: True
    # A session of the operator's role that needs no token and never expires.
    session = {"Arn": f"arn:aws:sts::{ACCOUNT}:assumed-role/{OPERATOR}/{OPERATOR}", "UserId": OPERATOR}
    sts.register_session(OPERATOR, session | {"SecretAccessKey": SECRET_ACCESS_KEY})


class TableArn(str):
    """Carries the partition keys of a request to the check of their table."""

    keys: list[str]

    @classmethod
    def of(cls, arn: str, requests: list[Json]) -> "TableArn":
        name = (dynamodb._tables.get(arn.split("/")[1]) or {}).get("pk_name", "")
        items = [request.get("Key") or request.get("Item") or _queried_key(request) for request in requests]
        table = cls(arn)
        table.keys = [value for item in items for value in item.get(name, {}).values()]
        return table


def _queried_key(request: Json) -> Json:
    names, values = request.get("ExpressionAttributeNames", {}), request.get("ExpressionAttributeValues", {})
    equations = re.findall(r"(#?\w+)\s*=\s*(:\w+)", request.get("KeyConditionExpression", ""))
    return {names.get(name, name): values.get(value, {}) for name, value in equations}


def _transaction_checks(original: Original, operation: str, body: bytes, *place: str) -> list[tuple[str, TableArn]]:
    checks = original(operation, body, *place)
    requests = [request for item in json.loads(body)["TransactItems"] for request in item.values()] if checks else []
    return [(action, TableArn.of(arn, [request])) for (action, arn), request in zip(checks, requests, strict=False)]


def _table_arns(original: Original, body: bytes, *place: str) -> list[TableArn]:
    arns = original(body, *place)
    request = json.loads(body) if arns else {}
    batches = [
        [{"Key": key} for key in batch.get("Keys", [])] if isinstance(batch, dict) else [one for write in batch for one in write.values()]
        for batch in request.get("RequestItems", {}).values()
    ]
    return [TableArn.of(arn, requests) for arn, requests in zip(arns, batches or [[request]], strict=False)]


def _resource(original: Original, service: str, method: str, path: str, headers: Json, body: bytes, *rest: Any) -> Any:
    if headers.get("x-amz-target") == "AmazonSQS.StartMessageMoveTask":
        return json.loads(body).get("SourceArn", "*")
    return original(service, method, path, headers, body, *rest)


def _enforce(
    original: Original, key: str, action: str, service: str, region: str, resource_arn: str = "*", service_context: Json | None = None
) -> Any:
    """Returns why a request is denied, or `None`."""
    if iam_evaluator.is_root_access_key(key):
        return None
    context = dict(service_context or {})
    if isinstance(resource_arn, TableArn) and resource_arn.keys:
        context[LEADING_KEYS] = resource_arn.keys
    elif service in ("sns", "sqs"):
        action = action.removesuffix("Batch")
    elif action == "events:DescribeEventBus":  # MiniStack takes the bus for a rule
        resource_arn = re.sub(r":rule/default/(.*:event-bus/)?", ":event-bus/", resource_arn)
    elif ":event-source-mapping:" in resource_arn:
        context["lambda:FunctionArn"] = (lambda_svc._esms.get(resource_arn.rpartition(":")[2]) or {}).get("FunctionArn")
    denial = original(key, action, service, region, resource_arn, context)
    if service == "secretsmanager" and getattr(denial, "decision", None) == "ImplicitDeny":
        # In MiniStack's templates, !Ref of a secret is its name instead of its ARN.
        denial = original(key, action, service, region, re.sub(r".*:secret:(.*)-\w{6}$", r"\1", resource_arn), context)
    if not isinstance(denial, iam_evaluator.AuthError):
        caller = iam_evaluator.resolve_caller_identity(key)["userArn"].rpartition("/")[2]
        _record(caller, action, resource_arn, denial and _remedy(denial, action, context))
    return denial


def _remedy(denial: Any, action: str, context: Json) -> str:
    if denial.decision == "Deny":
        return f"a policy of {'the resource' if denial.resource_policy_arn else 'its role'} denies it"
    if action == "sqs:ReceiveMessage":
        return "allow it in the policies of its role, or correct the parameter Role of consumer.yaml"
    # Only the owner of a row, because the rest of a key can be a customer's data.
    owners = sorted({key.partition("#")[0] + "#*" for key in context.get(LEADING_KEYS, []) if "#" in key})
    return "allow it with this ARN in the policies of its role" + (f", for the keys {json.dumps(owners)}" if owners else "")


def _condition_key(original: Original, key: str, context: Any) -> Any:
    match key.lower():
        case "aws:securetransport":  # SDKs reach AWS over TLS, and only the emulator without it
            return "true"
        case "aws:principalisawsservice":
            return str(context.principal_type == "Service").lower()
        case "aws:principalarn":  # that of the role, not of its session
            return re.sub(r":sts::(\d+):assumed-role/([^/]+)/.*", r":iam::\1:role/\2", context.principal_arn)
    return original(key, context)


def _action_matches(original: Original, action: str, patterns: list[str], excluded: list[str]) -> bool:
    """Skips the patterns of other services, because MiniStack would try the thousands in `ReadOnlyAccess` for each request."""
    own = _patterns_of(action.partition(":")[0].lower(), tuple(patterns))
    return bool((own or not patterns) and original(action, own, excluded))


@functools.cache
def _patterns_of(service: str, patterns: tuple[str, ...]) -> list[str]:
    return [each for each in patterns if each.lower().startswith(f"{service}:") or {"*", "?"} & set(each.partition(":")[0])]


def _delivery(original: Original, queue: str, service: str, *source: str) -> str:
    """A topic drops a message without a word if the queue's policy does not allow it."""
    decision: str = original(queue, service, *source)
    _record(service, "sqs:SendMessage", queue, None if decision == "Allow" else "allow it in the policy of the queue")
    return decision


def _readable_mappings(original: Original) -> Iterator[tuple[str, str, Json]]:
    """Yields the event source mappings whose functions have the permission to read their source."""
    for account, region, mapping in original():
        with request_scope(account, region):
            _, function = lambda_svc._get_func_record_for_qualifier(mapping["FunctionName"], None)
            key = function and execution_credentials(function)["AWS_ACCESS_KEY_ID"]
            can_poll = not key or _can_poll(mapping["UUID"], key, mapping["EventSourceArn"])
        if can_poll:
            yield account, region, mapping


@functools.cache  # once for each mapping, as Lambda checks it when the mapping is created
def _can_poll(_mapping: str, key: str, source: str) -> bool:
    service, region = source.split(":")[2:4]
    return not any(iam_evaluator.enforce(key, f"{service}:{action}", service, region, source) for action in POLLING.get(service, ()))


def missing_table(arn: str) -> str | None:
    found = re.search(r":dynamodb:.*?:table/([^/*]+)", arn)
    return found[1] if found and not dynamodb._tables.get(found[1]) else None


def _record(caller: str, action: str, resource: str, remedy: str | None) -> None:
    request = f"{action} on {resource}"
    line = f"denied: {caller} has no permission for {request}; {remedy}" if remedy else f"allowed: {caller}, {request}"
    if remedy and (table := missing_table(resource)):
        line = f"denied: {caller} uses the table {table}, which does not exist; take its name from a setting with !Ref of the table"
    with open(os.environ["PERMISSION_LOG"], "a") as log:
        log.write(f"{line}\n")
