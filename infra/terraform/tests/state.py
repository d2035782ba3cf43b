"""Translates what Terraform has deployed into the resources of a CloudFormation template, as far as facts.py reads them."""

import json
import re
from collections.abc import Iterator
from typing import Any

Json = dict[str, Any]
# The attributes by which others refer to a resource.
IDENTITIES = {
    "aws_dynamodb_table": ("arn", "name"),
    "aws_sqs_queue": ("arn", "url", "name"),
    "aws_sns_topic": ("arn", "name"),
    "aws_lambda_function": ("arn", "function_name"),
    "aws_iam_role": ("arn", "name"),
    "aws_lambda_event_source_mapping": ("arn",),
}


def as_template(resources: Json, operator_policies: list[str]) -> Json:
    template = {
        address + suffix: {"Type": f"AWS::{kind}", "Properties": properties}
        for address, each in resources.items()
        for suffix, kind, properties in _translate(address, each["type"], each["attributes"], resources)
    }
    for number, policy in enumerate(operator_policies):
        template[f"OperatorPolicy{number}"] = {"Type": "AWS::IAM::ManagedPolicy", "Properties": {"PolicyDocument": json.loads(policy)}}
    references: dict[str, str] = {}
    for address, each in resources.items():
        references |= {each["attributes"][key]: f"${{{_id(address)}}}" for key in IDENTITIES.get(each["type"], ())}
        if stream := each["attributes"].get("stream_arn"):
            references[stream] = f"${{{_id(address)}.StreamArn}}"
    known = "|".join(map(re.escape, sorted(references, key=len, reverse=True)))
    # A name can also be the beginning of a row's key, which ends with #.
    text = re.sub(rf'(?<=")({known})(?=["/\\])', lambda found: references[found[1]], json.dumps(template))
    return {_id(address): each for address, each in json.loads(text).items()}


def _id(address: str) -> str:
    return re.sub(r"\W", "_", address)


def _translate(address: str, kind: str, has: Json, resources: Json) -> Iterator[tuple[str, str, Json]]:
    """Yields an addition to the address, the type and the properties of each resource that CloudFormation would need."""
    reference = f"${{{_id(address)}}}"
    match kind:
        case "aws_dynamodb_table":
            yield "", "DynamoDB::Table", _table(has)
        case "aws_sqs_queue":
            queue = _same(has, "delay_seconds", "kms_master_key_id", "fifo_queue") | {
                # AWS turns this off when a queue gets a key, and the emulator does not.
                "SqsManagedSseEnabled": has["sqs_managed_sse_enabled"] and not has["kms_master_key_id"],
                "VisibilityTimeout": has["visibility_timeout_seconds"],
                "MessageRetentionPeriod": has["message_retention_seconds"],
                "MaximumMessageSize": has["max_message_size"],
                "RedrivePolicy": _json(has["redrive_policy"]),
                "RedriveAllowPolicy": _json(has["redrive_allow_policy"]),
            }
            order = _same(has, "deduplication_scope", "fifo_throughput_limit") if has["fifo_queue"] else {}
            yield "", "SQS::Queue", queue | order
            if has["policy"]:
                yield "policy", "SQS::QueuePolicy", {"Queues": [reference], "PolicyDocument": _json(has["policy"])}
        case "aws_sns_topic":
            yield "", "SNS::Topic", _same(has, "kms_master_key_id", "fifo_topic", "fifo_throughput_scope")
        case "aws_sns_topic_policy":
            yield "", "SNS::TopicPolicy", {"Topics": [has["arn"]], "PolicyDocument": _json(has["policy"])}
        case "aws_sns_topic_subscription":
            policies = {"FilterPolicy": _json(has["filter_policy"]), "RedrivePolicy": _json(has["redrive_policy"])}
            subscription = _same(has, "topic_arn", "protocol", "endpoint", "raw_message_delivery", "filter_policy_scope")
            yield "", "SNS::Subscription", subscription | policies
        case "aws_lambda_event_source_mapping":
            yield "", "Lambda::EventSourceMapping", _mapping(has)
        case "aws_lambda_function":
            variables = {"Environment": {"Variables": has["environment"][0]["variables"]}}
            yield "", "Lambda::Function", _same(has, "timeout", "memory_size", "runtime", "architectures", "role") | variables
        case "aws_iam_role":
            yield "", "IAM::Role", {}
        case "aws_iam_role_policy":
            yield "", "IAM::Policy", {"Roles": [has["role"]], "PolicyDocument": _json(has["policy"])}
        case "aws_lambda_permission":
            yield "", "Lambda::Permission", _same(has, "function_name", "action", "principal")
        case "aws_lambda_function_event_invoke_config":
            yield "", "Lambda::EventInvokeConfig", _same(has, "function_name", "maximum_event_age_in_seconds", "maximum_retry_attempts")
        case "aws_cloudwatch_event_target":
            rules = [each["attributes"] for each in resources.values() if each["type"] == "aws_cloudwatch_event_rule"]
            [rule] = [each for each in rules if each["name"] == has["rule"]]
            yield "", "Events::Rule", _same(rule, "schedule_expression", "state") | {"Targets": [{"Arn": has["arn"]}]}
        case "aws_cloudwatch_metric_alarm":
            alarm = _same(has, "namespace", "metric_name", "statistic", "comparison_operator", "threshold", "period", "evaluation_periods")
            alarm |= _same(has, "datapoints_to_alarm", "treat_missing_data", "alarm_actions")
            dimensions = [{"Name": name, "Value": of} for name, of in (has["dimensions"] or {}).items()]
            yield "", "CloudWatch::Alarm", alarm | {"Dimensions": dimensions}


def _table(has: Json) -> Json:
    keys = {"HASH": has["hash_key"], "RANGE": has["range_key"]}
    key = next((each["kms_key_arn"] for each in has["server_side_encryption"] if each["enabled"]), None)
    return _same(has, "billing_mode", "deletion_protection_enabled") | {
        "AttributeDefinitions": [{"AttributeName": each["name"], "AttributeType": each["type"]} for each in has["attribute"]],
        "KeySchema": [{"AttributeName": name, "KeyType": kind} for kind, name in keys.items() if name],
        "GlobalSecondaryIndexes": [
            {
                "IndexName": index["name"],
                "KeySchema": [_same(each, "attribute_name", "key_type") for each in index["key_schema"]],
                "Projection": _same(index, "projection_type", "non_key_attributes"),
            }
            for index in has["global_secondary_index"]
        ],
        "TimeToLiveSpecification": _same(has["ttl"][0], "attribute_name", "enabled"),
        "StreamSpecification": _same(has, "stream_view_type"),
        "PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": has["point_in_time_recovery"][0]["enabled"]},
        "SSESpecification": {"SSEEnabled": True, "SSEType": "KMS", "KMSMasterKeyId": key} if key else {},
    }


def _mapping(has: Json) -> Json:
    mapping = _same(has, "function_name", "event_source_arn", "batch_size", "maximum_batching_window_in_seconds", "function_response_types")
    mapping |= _same(has, "enabled", "starting_position", "bisect_batch_on_function_error", "parallelization_factor")
    mapping |= _same(has, "maximum_retry_attempts", "maximum_record_age_in_seconds")
    for each in has["scaling_config"]:
        mapping["ScalingConfig"] = _same(each, "maximum_concurrency")
    for each in has["filter_criteria"]:
        mapping["FilterCriteria"] = {"Filters": [_same(one, "pattern") for one in each["filter"]]}
    for each in has["destination_config"]:
        mapping["DestinationConfig"] = {"OnFailure": {"Destination": each["on_failure"][0]["destination_arn"]}}
    return mapping


def _same(has: Json, *names: str) -> Json:
    """Returns attributes whose names differ from CloudFormation's only in their spelling."""
    return {name.title().replace("_", ""): has[name] for name in names}


def _json(text: str | None) -> Any:
    return json.loads(text) if text else None
