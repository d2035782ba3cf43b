"""Reads IAM policies."""

import json
import re
from fnmatch import fnmatch
from typing import Any

from .values import Json, as_dict, as_list

# What the policy templates of SAM allow.
SAM_POLICIES = {
    "DynamoDBReadPolicy": ["dynamodb:GetItem"],
    "DynamoDBWritePolicy": ["dynamodb:PutItem", "dynamodb:UpdateItem"],
    "DynamoDBCrudPolicy": ["dynamodb:*"],
}


def statements(value: Any) -> list[Json]:
    """Every IAM statement in a resource's properties, conditional ones included."""
    if isinstance(value, dict) and "Effect" in value:
        return [value]
    for template in SAM_POLICIES.keys() & as_dict(value).keys():
        return [{"Effect": "Allow", "Action": SAM_POLICIES[template], "Resource": value[template].get("TableName")}]
    parts = value.values() if isinstance(value, dict) else value if isinstance(value, list) else []
    return [statement for part in parts for statement in statements(part)]


def includes(statement: Json, action: str) -> bool:
    """Whether a statement is about an action. `NotAction` is about all but a few."""
    return any(fnmatch(action.lower(), str(pattern).lower()) for pattern in as_list(statement.get("Action", "*")))


def allows(policy: Json, service: str, action: str) -> bool:
    """Whether a resource policy allows an action to a service. Conditions are not checked."""
    return bool(allowing(policy, service, action))


def allowing(policy: Json, service: str, action: str) -> list[Json]:
    """The statements of a resource policy that allow an action to a service."""
    return [
        each
        for each in statements(policy)
        if each["Effect"] == "Allow" and includes(each, action) and re.search(rf'"(\*|{service})"', json.dumps(each.get("Principal")))
    ]
