"""Names the parameter or the policy in the template that cures a failure. Errors of IAM and of the library cannot know these places."""

import json
import re
from collections.abc import Iterable, Iterator

from ..clients import Json
from ..template import Template

# As `server/iam.py` writes it.
DENIAL = re.compile(r"(denied: (\S+) has no permission for (\S+) on (\S+)); (.*?)(?:, for the keys (\[.*\]))?")
KINDS = ("::Function", "::Table", "::Queue", "::Topic")  # a log group or a policy can have the name of one of these
OF_SERVICE = {"sns.amazonaws.com": "SenderTopics", "s3.amazonaws.com": "SenderBuckets", "events.amazonaws.com": "SenderRules"}
OF_ROUTE = {"sns:Publish": "RouteTopics", "sqs:SendMessage": "RouteQueues", "events:PutEvents": "RouteBuses"}


class Advice:
    def __init__(self, template: Template, resources: Iterable[tuple[str, Json]]) -> None:
        """`resources` are the deployed ones, each after its application."""
        self._template = template
        self._resources = {
            _name(each["PhysicalResourceId"]): (application, each["LogicalResourceId"])
            for application, each in resources
            if each["ResourceType"].endswith(KINDS)
        }
        self._outbox = next((name for name in template.nested if self._has(name, "Timers") and self._has(name, "Routes")), None)

    def denial(self, line: str) -> str:
        """Returns a line of the permission log, with a better remedy if there is one."""
        found = DENIAL.fullmatch(line)
        if not found:
            return line
        request, caller, action, resource, remedy, keys = found.groups()
        if action.startswith("dynamodb:"):
            better = self._for_table(caller, action, resource, ", ".join(each.removesuffix("#*") for each in json.loads(keys or "[]")))
        else:
            better = self._for_messages(caller, action, resource, is_forbidden=remedy == "a policy of the resource denies it")
        return f"{request}; {better}" if better and remedy != "a policy of its role denies it" else line

    def errors(self, log: str) -> Iterator[str]:
        """Yields the remedies for errors of the library that ask for a setting which the template has."""
        if not self._outbox:
            return
        if "set TIMERS_TABLE" in log and (self._outbox, "TimersTable") not in self._resources.values():
            yield f"needs timers, which are off; write 'true' in {self._parameter(self._outbox, 'Timers')}"
        if "add one of the two to ROUTES" in log:
            yield f"has an event without a route; add one to {self._parameter(self._outbox, 'Routes')}"
        if "topic's MaximumMessageSize" in log:
            topic = "FifoTopic" if (self._outbox, "FifoTopic") in self._resources.values() else "EventsTopic"
            place = self._template.nested[self._outbox].place_of(("Resources", topic))
            routes = self._parameter(self._outbox, "Routes")
            remedy = f"set MaximumMessageSize of {topic} ({place}), and max_bytes in {routes}"
            yield f"has an event that is too large; if it goes to the stack's topic, {remedy}"

    def _for_table(self, caller: str, action: str, table: str, owners: str) -> str | None:
        home, function = self._find(caller)
        application, logical_id = self._find(table)
        if home or not function or not logical_id:
            return None
        if not application:
            return f"allow {action} on {logical_id} in {self._policies(function)}" + (f", for the keys of {owners}" if owners else "")
        if not owners:
            return None
        if logical_id in ("OutboxTable", "TimersTable") and action in ("dynamodb:PutItem", "dynamodb:DeleteItem"):
            if own := self._application_of(function, "Emits"):
                return f"add {owners} to {self._parameter(own, 'Emits')}"
            return f"add an application with producer.yaml for {function}, with the parameter Emits: {owners}"
        if consumer := self._application_of(function, "Name"):
            if logical_id == "PendingCallsTable" and "PendingCallsTable" not in self._arguments(consumer):
                return f"write !GetAtt {application}.Outputs.PendingCallsTable in {self._parameter(consumer, 'PendingCallsTable')}"
            if logical_id in ("InboxTable", "QuarantineTable", "PendingCallsTable") and self._arguments(consumer).get("Name") != owners:
                return f"write {owners}, the consumer's name, in {self._parameter(consumer, 'Name')}"
        elif logical_id == "InboxTable" and action == "dynamodb:PutItem" and (own := self._application_of(function, "IdempotentApi")):
            return f"write {owners}, the router's name, in {self._parameter(own, 'IdempotentApi')}"
        return None

    def _for_messages(self, caller: str, action: str, destination: str, is_forbidden: bool) -> str | None:
        home, function = self._find(caller)
        application, _ = self._find(destination)
        if caller in OF_SERVICE and self._has(application, OF_SERVICE[caller]):
            return f"add the ARN of the sender to {self._parameter(application, OF_SERVICE[caller])}"
        if action == "sqs:ReceiveMessage" and self._has(application, "Role"):
            return f"write the role of {function} in {self._parameter(application, 'Role')}"
        if action not in OF_ROUTE or not function:
            return None
        if is_forbidden and self._has(application, "Senders"):
            role = f"!GetAtt {home}.Outputs.PublisherRoles" if home == self._outbox else f"the ARN of the role of {function}"
            return f"add {role} to {self._parameter(application, 'Senders')}"
        if not is_forbidden and home == self._outbox and application != home:
            return f"add this ARN to {self._parameter(home, OF_ROUTE[action])}"
        if not is_forbidden and not home and self._has(application, "Senders"):
            return f"allow it in a separate AWS::IAM::Policy, because the Policies of {function} can form a cycle with {application}"
        return None

    def _find(self, arn: str) -> tuple[str, str]:
        """Returns the application and the logical id of a resource. Both are empty if the stack does not have it."""
        return self._resources.get(_name(arn), ("", ""))

    def _has(self, application: str, parameter: str) -> bool:
        return application in self._template.nested and parameter in self._template.nested[application].parameters

    def _arguments(self, application: str) -> Json:
        return self._template.body["Resources"][application]["Properties"].get("Parameters") or {}

    def _application_of(self, function: str, parameter: str) -> str | None:
        own = (name for name in self._template.nested if self._arguments(name).get("Function") == {"Ref": function})
        return next((name for name in own if self._has(name, parameter)), None)

    def _policies(self, function: str) -> str:
        resource = ("Resources", function)
        place = self._template.place_of(*((*resource, "Properties", each) for each in ("Role", "Policies")), resource)
        has_role = "Role" in self._template.body["Resources"][function]["Properties"]
        return f"the {'Role' if has_role else 'Policies'} of {function} ({place})"

    def _parameter(self, application: str, parameter: str) -> str:
        resource = ("Resources", application)
        place = self._template.place_of((*resource, "Properties", "Parameters", parameter), resource)
        return f"the parameter {parameter} of {application} ({place})"


def _name(arn: str) -> str:
    """Returns the name at the end of an ARN or a URL."""
    return re.split("[:/]", arn)[-1]
