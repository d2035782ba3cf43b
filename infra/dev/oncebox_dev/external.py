"""Deploys a project to an emulator that the user runs, such as LocalStack.

LocalStack reports success for the update of a nested stack, and changes nothing. So no stack is updated here. If only the code is new,
the functions get it directly. After any other change, the stack is deleted and created again.
"""

import hashlib
import json
import re
import time
import urllib.error
from contextlib import suppress
from http.client import HTTPException
from urllib.parse import urlsplit

from botocore.exceptions import ClientError, WaiterError
from botocore.parsers import ResponseParserError

from . import stack
from .binaries import Binaries
from .clients import Json, clients
from .conditions import simplify_conditions
from .emulator import http
from .portable import make_deletable, portable
from .routes import Route, function_urls, routes
from .seed import Seed
from .stack import MISSING, Names
from .template import Template, short_name
from .terminal import say, shortened
from .values.parameters import OF_RUNNER, WithoutValues

LOCALSTACK = "http://127.0.0.1:4566"
STACK_NAME = re.compile(r"[a-z][a-z0-9-]{1,38}[a-z0-9]")  # which also suits its bucket, and leaves room in the names of functions
FINGERPRINT = "deployed"  # the object in the stack's bucket that tells what was deployed and seeded completely
PROBE_SECONDS = 120  # LocalStack starts a service at its first request
DELETE_SECONDS = 300
REASON_LENGTH = 300
IMPORTED = re.compile(r"Export (\S+) is imported by stack ([\w-]+)")


def address(text: str) -> str:
    """Returns the URL of an endpoint as people write it."""
    text = text.strip() or LOCALSTACK
    if text.isdigit():  # a port, which would otherwise count as the number of a host
        text = f"127.0.0.1:{text}"
    url = (text if "://" in text else f"http://{text}").rstrip("/")
    with suppress(ValueError):
        parts = urlsplit(url)
        if (parts.hostname or "").endswith((".amazonaws.com", ".amazonaws.com.cn", ".api.aws")):
            raise RuntimeError(f"{url} is AWS itself, and the runner is only for emulators; use `sam deploy`")
        if parts.scheme in ("http", "https") and parts.hostname and parts.port != 0 and url == f"{parts.scheme}://{parts.netloc}":
            return url
    raise RuntimeError(f"{text!r} is not an endpoint; write it like {LOCALSTACK}")


def stack_name(given: str | None, folder: str) -> str:
    """By default, a stack has the name of the project's folder, so that projects can share an emulator."""
    if not given:
        name = re.sub("[^a-z0-9]+", "-", folder.lower())[:30].strip("-")
        return name if STACK_NAME.fullmatch(name) else f"project-{name}".rstrip("-")
    if not STACK_NAME.fullmatch(given):
        raise RuntimeError(f"{given!r} cannot name the stack and its bucket; use 3 to 40 small letters, digits and hyphens")
    return given


class External:
    """One stack on a running emulator."""

    def __init__(self, endpoint: str, name: str) -> None:
        self.endpoint, self.name = address(endpoint), name
        self.is_ministack = self._has("/_ministack/health")
        self.aws = clients(self.endpoint)
        self._tag = {"Key": "oncebox-dev", "Value": name}  # of the stacks that the runner may delete

    def _has(self, path: str) -> bool:
        try:
            with http.open(self.endpoint + path, timeout=PROBE_SECONDS):
                return True
        except urllib.error.HTTPError:
            return False
        except OSError as error:
            reason = getattr(error, "reason", error)
            raise RuntimeError(f"nothing answers at {self.endpoint} ({reason}); start LocalStack, or set ENDPOINT") from error
        except HTTPException as error:
            raise self._is_no_emulator("it does not speak HTTP") from error

    def _is_no_emulator(self, reason: str) -> RuntimeError:
        return RuntimeError(f"{self.endpoint} does not answer as CloudFormation does ({reason}); set ENDPOINT to that of LocalStack")

    def names(self) -> Names:
        if not any(each["StackName"] == self.name for each in self._stacks()):
            raise RuntimeError(f"{self.endpoint} has no stack {self.name}; deploy it with `make localstack`")
        return stack.names(self.aws, self.name)

    def check(self) -> None:
        """Refuses the name of a stack that the runner has not created."""
        if any(each["StackName"] == self.name and self._tag not in each.get("Tags", ()) for each in self._stacks()):
            raise RuntimeError(f"{self.endpoint} has a stack {self.name} that is not the runner's; delete it, or set STACK to another name")

    def deploy(self, template: Template, binaries: Binaries, seed: Seed | None = None, parameters: dict[str, str] | None = None) -> Names:
        self.check()
        parameters = {name: value for name, value in OF_RUNNER.items() if name in template.parameters} | (parameters or {})
        inputs = [parameters, [each.body for _, each in template.applications()], seed and seed.file.read_bytes()]
        fingerprint = hashlib.sha256(json.dumps(inputs, default=str).encode()).hexdigest().encode()
        if self._can_keep(fingerprint):
            return self._replace_code(template, binaries)
        self._delete()
        make_deletable(template)
        if self.is_ministack:
            simplify_conditions(template)
        say(f"Creating the stack {self.name} at {self.endpoint}, which can take a few minutes.")
        try:
            names = stack.deploy(self.aws, self.name, template, binaries, parameters, self._adapt, [self._tag])
        except RuntimeError as error:
            reasons = self._reasons() or str(error).split("\n")[1:]
            if any("Unsupported resources" in each for each in reasons):
                reasons = [shortened(reasons[0], REASON_LENGTH), "Start LocalStack with CFN_IGNORE_UNSUPPORTED_RESOURCE_TYPES=1."]
            raise RuntimeError("\n".join(["the stack was not created", *reasons])) from error
        if self.is_ministack:
            stack.correct(self.aws, names)
            self._correct_mappings()
        if names.api == MISSING or (self.is_ministack and not any(routes(self.aws, Names(names.stack)))):
            for function in _http_routes(template).keys() & names.functions.keys():
                self._add_url(names.functions[function])
        if seed:
            seed.load(self.aws, names)
        self.aws["s3"].put_object(Bucket=self.name, Key=FINGERPRINT, Body=fingerprint)
        return names

    def _adapt(self, body: Json, parameters: dict[str, str], is_nested: bool) -> Json:
        body = portable(body, parameters, is_nested)
        for resource in body["Resources"].values():
            if resource["Type"] == "AWS::CloudFormation::Stack":  # LocalStack does not pass a stack's tags on
                resource["Properties"].setdefault("Tags", []).append(self._tag)
        return body

    def _stacks(self) -> list[Json]:
        try:
            pages = self.aws["cloudformation"].get_paginator("describe_stacks").paginate()
            return [each for page in pages for each in page["Stacks"] if each["StackStatus"] != "DELETE_COMPLETE"]
        except ClientError as error:
            raise self._is_no_emulator(shortened(str(error), REASON_LENGTH)) from error
        except (ResponseParserError, KeyError) as error:
            raise self._is_no_emulator("it lists no stacks") from error

    def _own_stacks(self) -> list[Json]:
        """Returns the stack and then its nested ones, which can outlive it after a failure."""
        own = (each for each in self._stacks() if self._tag in each.get("Tags", ()))
        return sorted(own, key=lambda each: each["StackName"] != self.name)

    def _can_keep(self, fingerprint: bytes) -> bool:
        with suppress(ClientError):  # the object or the stack does not exist
            deployed = self.aws["s3"].get_object(Bucket=self.name, Key=FINGERPRINT)["Body"].read()
            # A published version would keep its old code.
            has_versions = any(each["ResourceType"] == "AWS::Lambda::Version" for _, each in stack.resources(self.aws, self.name))
            return bool(deployed == fingerprint and self._own_stacks() and not has_versions)
        return False

    def _replace_code(self, template: Template, binaries: Binaries) -> Names:
        say(f"Replacing the code of the stack {self.name} at {self.endpoint}. It keeps its data.")
        names, client = stack.names(self.aws, self.name), self.aws["lambda"]
        for name, function in names.functions.items():
            if binary := template.binary_of(name):
                key = stack.put(self.aws, self.name, binaries.zip(binary).read_bytes())
                client.update_function_code(FunctionName=function, S3Bucket=self.name, S3Key=key)
                client.get_waiter("function_updated_v2").wait(FunctionName=function)
        return names

    def _delete(self) -> None:
        if not (stacks := self._own_stacks()):
            self._forget()
            return
        client = self.aws["cloudformation"]
        if stacks[0]["StackStatus"] == "CREATE_IN_PROGRESS" and any(stack.resources(self.aws, stacks[0]["StackId"])):
            with suppress(WaiterError):  # the emulator goes on with a deployment that was interrupted here
                client.get_waiter("stack_create_complete").wait(StackName=stacks[0]["StackId"], WaiterConfig=stack.WAIT)
            stacks = self._own_stacks()
        functions = {name for each in stacks for name in stack.names(self.aws, each["StackId"]).functions.values()}
        self._begin_deletion(stacks[0])  # first, so that a refusal changes nothing
        self._forget()
        say(f"Deleting the stack {self.name} with its data, because more than its code has changed.")
        self._await_deletion(stacks[0])
        for each in stacks[1:]:
            self._begin_deletion(each)
            self._await_deletion(each)
        for function in functions:  # whose last log line can have created its group again
            with suppress(ClientError):
                self.aws["logs"].delete_log_group(logGroupName=f"/aws/lambda/{function}")

    def _forget(self) -> None:
        with suppress(self.aws["s3"].exceptions.NoSuchBucket):
            self.aws["s3"].delete_object(Bucket=self.name, Key=FINGERPRINT)

    def _status(self, found: Json) -> str | None:
        return next((each["StackStatus"] for each in self._stacks() if each["StackId"] == found["StackId"]), None)

    def _begin_deletion(self, found: Json) -> None:
        try:
            if self._status(found) not in (None, "DELETE_IN_PROGRESS"):
                self.aws["cloudformation"].delete_stack(StackName=found["StackId"])
        except ClientError as error:
            if not (imported := IMPORTED.search(str(error))):
                raise
            export, importer = imported.groups()
            raise WithoutValues(
                f"the stack {self.name} must be created again, because more than its code has changed, but {importer} imports {export}\n"
                f"Delete {importer} with its data, or restart the emulator. Then deploy {self.name}, and {importer} after it.\n"
                f"  source .local/localstack.sh && aws cloudformation delete-stack --stack-name {importer}"
            ) from error

    def _await_deletion(self, found: Json) -> None:
        """After a failed creation, LocalStack reports a failure for each resource that never existed, and then completes the deletion."""
        deadline = time.monotonic() + DELETE_SECONDS
        while now := self._status(found):
            if time.monotonic() > deadline:
                raise RuntimeError(f"the stack {found['StackName']} stays in {now}; restart the emulator, or set STACK to another name")
            time.sleep(1)

    def _reasons(self) -> list[str]:
        """Returns why the stacks have failed. LocalStack does not tell a parent why a nested one has."""
        client, reasons = self.aws["cloudformation"], []
        for found in self._own_stacks():
            for event in client.describe_stack_events(StackName=found["StackId"])["StackEvents"]:
                if event["ResourceStatus"].endswith("FAILED") and event.get("ResourceStatusReason"):
                    reasons.append(f"{found['StackName']}/{event['LogicalResourceId']}: {event['ResourceStatusReason']}")
        return reasons

    def _correct_mappings(self) -> None:
        """MiniStack stores a concurrency from a parameter as text, and then does not poll the queue."""
        for _, each in stack.resources(self.aws, self.name):
            if each["ResourceType"] == "AWS::Lambda::EventSourceMapping":
                client, mapping = self.aws["lambda"], each["PhysicalResourceId"]
                if limit := client.get_event_source_mapping(UUID=mapping).get("ScalingConfig", {}).get("MaximumConcurrency"):
                    client.update_event_source_mapping(UUID=mapping, ScalingConfig={"MaximumConcurrency": int(limit)})

    def _add_url(self, function: str) -> None:
        """A function URL sends the same events as an HTTP API. LocalStack's free edition lacks those, and MiniStack their routes."""
        with suppress(self.aws["lambda"].exceptions.ResourceConflictException):  # the template gives it one
            self.aws["lambda"].create_function_url_config(FunctionName=function, AuthType="NONE")

    def routes(self, template: Template, names: Names) -> list[Route]:
        if self.is_ministack:
            return list(routes(self.aws, names))
        found, replaced = list(routes(self.aws, Names(names.stack))), _http_routes(template) if names.api == MISSING else {}
        for name, function in names.functions.items():
            for url in function_urls(self.aws, function):
                # LocalStack's own name for the URL would need a name server.
                host = f"{url}.lambda-url.{self.aws['lambda'].meta.region_name}.localhost"
                found += [Route(method, self.endpoint, path, host, function, name) for method, path in replaced.get(name, [("ANY", "/")])]
        return found

    def called_directly(self, names: Names) -> list[str]:
        """Returns the project's functions that read no queue or stream."""
        own = [function for name, function in names.functions.items() if not name.startswith("outbox-")]
        return [each for each in own if not self.aws["lambda"].list_event_source_mappings(FunctionName=each)["EventSourceMappings"]]

    def missing_types(self) -> list[str]:
        """Returns the types of the resources that LocalStack lacks. It reports them as created."""
        return sorted({each["ResourceType"] for _, each in stack.resources(self.aws, self.name) if each["PhysicalResourceId"] == MISSING})


def _http_routes(template: Template) -> dict[str, list[tuple[str, str]]]:
    """Returns the method and the path of each `HttpApi` event, by function."""
    found: dict[str, list[tuple[str, str]]] = {}
    for name, function in template.resources("AWS::Serverless::Function"):
        for event in (function["Properties"].get("Events") or {}).values():
            if event.get("Type") == "HttpApi":
                route = event.get("Properties") or {}
                path = str(route.get("Path", "/")).replace("$default", "/")
                found.setdefault(short_name(name, "Function"), []).append((str(route.get("Method", "ANY")).upper(), path))
    return found
