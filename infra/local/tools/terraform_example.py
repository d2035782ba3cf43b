"""Deploys infra/terraform/examples/complete to the emulator, so that the demo can run it like a stack."""

import json
import os
import subprocess
import sys
from pathlib import Path

import boto3
from bootstrap import LOCAL, ROOT
from oncebox_dev.binaries import Binaries
from oncebox_dev.clients import Clients
from oncebox_dev.emulator import ACCESS_KEY_ID, OPERATOR, REGION, SECRET_ACCESS_KEY, Emulator, variables
from oncebox_dev.permissions import OPERATOR_ROLE_ARN, create_operator_role
from oncebox_dev.stack import Names
from stack import CONCURRENCY, HTTP_TIMEOUT, TIMEOUT
from tools.terraform import Configuration, changes, describe, errors

Settings = list[tuple[str, str, str]]  # function, name and value


def deploy(aws: Clients, emulator: Emulator, name: str, example: Path, binaries: Path, parameters: dict[str, str], own: Settings) -> Names:
    """Fails unless a second plan is empty and the doctor finds nothing. `parameters` are those of infra/template.yaml."""
    folder = emulator.log.parent / "terraform"
    folder.mkdir()
    environment = {"outbox-sweeper": {"SWEEP_AFTER_SECONDS": parameters.get("SweepAfterSeconds", "")}}
    for function, variable, value in own:
        environment.setdefault(function, {})[variable] = value
    arguments = {
        "source": os.path.relpath(example, folder),
        "name": name,
        "packages": str(link_packages(binaries, folder / "packages")),
        "architecture": parameters["Architecture"],
        "payment_url": parameters["PaymentUrl"],
        "mail_url": parameters["MailUrl"],
        "keep_days": parameters.get("OutboxKeepDays", 0),
        "alarm_email": "none",
        "operator_role_arn": OPERATOR_ROLE_ARN,
        "environment": environment,
    }
    (folder / "main.tf.json").write_text(json.dumps({"module": {"example": arguments}}))
    create_operator_role(aws)
    configuration = Configuration(folder, emulator.endpoint)
    print("Applying the example, which takes a few minutes.", file=sys.stderr, flush=True)
    configuration.apply()
    second = configuration.plan()
    if left := changes(second) or list(map(describe, errors(second))):
        raise RuntimeError(f"a second plan in {folder} is not empty: {left}")
    doctor = [str(binaries / "oncebox"), "doctor"]
    if subprocess.call(doctor, env=variables(emulator.endpoint, OPERATOR), stdout=sys.stderr):
        raise RuntimeError("oncebox doctor has found something")
    print("A second plan is empty, and the doctor finds nothing.", file=sys.stderr, flush=True)
    deployed = names(configuration, name)
    _set_tokens(configuration, emulator.endpoint)
    _shorten_timeouts(aws, deployed)
    return deployed


def link_packages(binaries: Path, folder: Path) -> Path:
    """Fills a folder as `cargo lambda build` does."""
    for function in (manifest.parent for manifest in ROOT.glob("functions/*/Cargo.toml")):
        (folder / function.name).mkdir(parents=True)
        (folder / function.name / "bootstrap.zip").symlink_to(Binaries(binaries, LOCAL / "package").zip(function.name))
    return folder


def names(configuration: Configuration, system: str) -> Names:
    found = Names(system)
    for resource in configuration.resources().values():
        attributes = resource["attributes"]
        name = attributes.get("name") or attributes.get("function_name") or ""
        short = name.removeprefix(f"{system}-")
        match resource["type"]:
            case "aws_lambda_function":
                found.functions[short] = name
            case "aws_dynamodb_table":
                found.tables[short] = name
            case "aws_sqs_queue":
                (found.dlqs if short.endswith("-dlq") else found.queues)[short.removesuffix("-dlq")] = attributes["url"]
            case "aws_sns_topic" if short == "events":
                found.topics["orders"] = attributes["arn"]
            case "aws_apigatewayv2_api":
                found.api = attributes["id"]
    return found


def _set_tokens(configuration: Configuration, endpoint: str) -> None:
    client = boto3.Session(ACCESS_KEY_ID, SECRET_ACCESS_KEY, region_name=REGION).client("secretsmanager", endpoint_url=endpoint)
    for each in configuration.resources().values():
        if each["type"] == "aws_secretsmanager_secret":
            client.put_secret_value(SecretId=each["attributes"]["arn"], SecretString="demo")


def _shorten_timeouts(aws: Clients, deployed: Names) -> None:
    """Sets the timeouts of stack.py, which the module `consumer` refuses."""
    for consumer, queue in deployed.queues.items():
        function = aws["lambda"].get_function_configuration(FunctionName=deployed.functions[consumer])
        seconds = HTTP_TIMEOUT if "PENDING_CALLS_TABLE" in function["Environment"]["Variables"] else TIMEOUT
        aws["lambda"].update_function_configuration(FunctionName=function["FunctionName"], Timeout=seconds)
        aws["sqs"].set_queue_attributes(QueueUrl=queue, Attributes={"VisibilityTimeout": str(seconds)})
        [mapping] = aws["lambda"].list_event_source_mappings(FunctionName=function["FunctionName"])["EventSourceMappings"]
        aws["lambda"].update_event_source_mapping(UUID=mapping["UUID"], ScalingConfig={"MaximumConcurrency": CONCURRENCY})
