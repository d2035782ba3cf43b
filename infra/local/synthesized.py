"""Makes the template that `cdk synth` wrote look like infra/template.yaml, so that the demo can deploy both."""

import json
import re


def as_sam(template: dict, parameters: dict[str, str], timeout: int, http_timeout: int) -> dict:
    """Gives resources the names that they have in infra/template.yaml, and applies parameters that only that template has. Consumers and
    their queues get `timeout`, or `http_timeout` if the consumer calls a provider."""
    text = json.dumps(template)
    for name, resource in template["Resources"].items():
        kind = "Function" if resource["Type"] == "AWS::Lambda::Function" else ""
        text = text.replace(f'"{name}"', f'"{_sam_name(name).removesuffix(kind)}{kind}"')
    body = json.loads(text)
    # The version of a preparation that the emulator does not need, and the packages, which the caller sets.
    del body["Parameters"]["BootstrapVersion"], body["Rules"]
    body["Parameters"] = {name: each for name, each in body["Parameters"].items() if "Default" in each}
    for name, resource in body["Resources"].items():
        properties = resource.get("Properties", {})
        if resource["Type"] == "AWS::Lambda::Function":
            properties["Architectures"] = [parameters["Architecture"]]
            variables = properties["Environment"]["Variables"]
            if "MAX_RECEIVE_COUNT" in variables:
                properties["Timeout"] = http_timeout if "PENDING_CALLS_TABLE" in variables else timeout
            if "SWEEP" in variables:
                resource["Metadata"] = {"BuildProperties": {"Binary": "outbox-sweeper"}}
            if name == "OutboxSweeperFunction" and "SweepAfterSeconds" in parameters:
                variables["SWEEP_AFTER_SECONDS"] = parameters["SweepAfterSeconds"]
        elif resource["Type"] == "AWS::SQS::Queue" and "RedrivePolicy" in properties:
            # Lambda refuses a queue whose visibility timeout is shorter than the timeout of its function.
            function = body["Resources"].get(name.removesuffix("Queue") + "Function")
            makes_calls = function and "PENDING_CALLS_TABLE" in function["Properties"]["Environment"]["Variables"]
            properties["VisibilityTimeout"] = http_timeout if makes_calls else timeout
    return body


def _sam_name(name: str) -> str:
    """`BillingDeadLetterQueue373F1377` is `BillingDlq`."""
    name = re.sub("[0-9A-F]{8}$", "", name)
    return re.sub("(DeadLetterQueue|Failures)$", "Dlq", re.sub("Outbox(QuarantineTable|TimersTable)", r"\1", name))
