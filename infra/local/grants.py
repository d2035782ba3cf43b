"""Some settings that tests give to a function need permissions that the example system lacks. This adds them, as a user would."""

import re

from oncebox_dev.clients import Json
from oncebox_dev.template import CODE, Template, short_name


def grant_for_setting(template: Template, function: str, name: str, value: str) -> None:
    role = next(each["Properties"].get("Role") for key, each in template.resources(*CODE) if short_name(key, "Function") == function)
    if not role or not (statements := _needed(name, value)):
        return
    document = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow"} | each for each in statements]}
    properties = template.body["Resources"][role["Fn::GetAtt"][0]]["Properties"]
    properties.setdefault("Policies", []).append({"PolicyName": name, "PolicyDocument": document})
    if name == "PUBLISH_DIRECTLY":
        for _, policy in template.resources("AWS::SNS::TopicPolicy"):
            for statement in policy["Properties"]["PolicyDocument"]["Statement"]:
                statement["Condition"].get("StringNotEquals", {}).get("aws:PrincipalArn", []).append(role)


def _needed(name: str, value: str) -> list[Json]:
    if name == "PUBLISH_DIRECTLY":  # as in docs/how-to/options.md#publish-directly
        return [
            {"Action": "sns:Publish", "Resource": {"Ref": "OrdersTopic"}},
            {
                "Action": ["dynamodb:BatchWriteItem", "dynamodb:UpdateItem"],
                "Resource": {"Fn::GetAtt": ["OutboxTable", "Arn"]},
                "Condition": {"ForAllValues:StringLike": {"dynamodb:LeadingKeys": ["Order#*"]}},
            },
        ]
    if name == "ROUTES" and (buses := re.findall(r'arn:[^"]+:event-bus/[^"]+', value)):
        return [{"Action": ["events:PutEvents", "events:DescribeEventBus"], "Resource": buses}]
    if (name, value) == ("SABOTAGE", "ack-first"):
        return [{"Action": "sqs:GetQueueUrl", "Resource": {"Fn::GetAtt": ["BillingQueue", "Arn"]}}]
    return []
