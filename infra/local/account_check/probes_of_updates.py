"""Probes of CloudFormation: they update a stack of probes.yaml, and let some updates fail to see their rollback."""

import json
import uuid
from collections.abc import Iterator
from pathlib import Path

import stack
from account_check.probes import TEMPLATE, KnownFault, Probes, Result, event_row
from oncebox_dev import stack as stacks
from oncebox_dev.clients import Clients
from oncebox_dev.operations import OperationError
from oncebox_dev.stack import Names

NO_FILTER = {"EventTypes": ""}
# With this scope, CloudFormation has to change the scope and the filter together.
BODY_FILTER = {"EventTypes": "", "FilterPolicy": '{"type": ["Probed"]}', "FilterPolicyScope": "MessageBody"}
FIFO = {"Fifo": "true"}
NAME_TOO_LONG = "The name of a FIFO queue can only include"


class Updates(Probes):
    """A rollback that fails blocks all later updates, so each subclass has a stack of its own."""

    def __init__(self, aws: Clients, names: Names, patience: float, packages: Path, parameters: dict[str, str]) -> None:
        super().__init__(aws, names, patience)
        self._packages, self._parameters = packages, parameters

    def _update(self, parameters: dict[str, str]) -> str:
        """Returns why the update failed."""
        return "\n".join(self._outcome(parameters)[1])

    def _rolled_back(self, parameters: dict[str, str]) -> str:
        """Makes the same update with a resource that fails after all others."""
        status, failures = self._outcome(parameters | {"Fails": "true"})
        if status == "UPDATE_ROLLBACK_COMPLETE" and any(each.startswith("Failure: ") for each in failures):
            return ""
        return "\n".join([f"the stack is {status}", *failures])

    def _outcome(self, parameters: dict[str, str]) -> tuple[str, list[str]]:
        """Returns the status with which this update has ended, and its failures, also in nested stacks."""
        name = self._names.stack
        try:
            self._names = stack.update(self._aws, name, TEMPLATE, self._packages, self._parameters | parameters)
        except OperationError as error:
            failures = [f"{resource}: {reason}" for resource, reason in stack.failures(self._aws, name, error.events).values()]
            return error.status, failures or [f"{name}: {error}"]
        return "UPDATE_COMPLETE", []


class Filters(Updates):
    def results(self) -> Iterator[Result]:
        yield "an update removes a list of event types", self._update(NO_FILTER) or self._filter_is(None)
        yield "an update that adds a filter rolls back", self._rolled_back(BODY_FILTER) or self._filter_is(None)
        yield "an update adds a filter", self._update(BODY_FILTER) or self._filter_is(BODY_FILTER)
        yield "an update that removes a filter rolls back", self._rolled_back(NO_FILTER) or self._filter_is(BODY_FILTER)
        yield "an update removes a filter", self._update(NO_FILTER) or self._filter_is(None)

    def _filter_is(self, parameters: dict[str, str] | None) -> str:
        resources = (each for _, each in stacks.resources(self._aws, self._names.stack))
        arn = next(each["PhysicalResourceId"] for each in resources if each["ResourceType"] == "AWS::SNS::Subscription")
        expected = parameters and (json.loads(parameters["FilterPolicy"]), parameters["FilterPolicyScope"])

        def difference() -> str:
            attributes = self._aws["sns"].get_subscription_attributes(SubscriptionArn=arn)["Attributes"]
            policy, scope = json.loads(attributes.get("FilterPolicy") or "{}"), attributes.get("FilterPolicyScope")
            if ((policy, scope) if policy else None) == expected:
                return ""
            return f"the subscription filters by {list(policy) or 'nothing'}, with the scope {scope}"

        return self._eventually(difference)


class Fifo(Updates):
    def results(self) -> Iterator[Result]:
        yield "a switch to FIFO rolls back, and events still arrive", self._rolled_back(FIFO) or self._new_event_arrives()
        yield "after a switch to FIFO, an event passes the FIFO topic", self._update(FIFO) or self._new_event_arrives()
        yield "overlapping commits of one aggregate arrive in their order", self._overlapping_commits()
        yield "a consumer with a long logical id gets FIFO queues", self._long_names()

    def _overlapping_commits(self) -> str:
        """The events have no sequence, and their ids are random. So only the stream records of their head have their order."""
        entity = str(uuid.uuid4())
        committed = list(range(self._ask({"overlap": entity})["moves"]))

        def arrived() -> list[int]:
            selection = {"KeyConditionExpression": "pk = :entity", "ExpressionAttributeValues": {":entity": {"S": entity}}}
            rows = self._aws["dynamodb"].query(TableName=self._names.tables["rows"], ConsistentRead=True, **selection)["Items"]
            return list(dict.fromkeys(int(row["move"]["N"]) for row in rows))

        def missing() -> str:
            count = len(committed) - len(arrived())
            return f"{count} of {len(committed)} events did not arrive within {self._patience:g} seconds" if count else ""

        if not committed:
            return "no commit has succeeded"
        return self._eventually(missing) or ("" if arrived() == committed else f"the events arrived in the order {arrived()}")

    def _long_names(self) -> str:
        problem = self._update(FIFO | {"LongNames": "true"})
        return KnownFault("CloudFormation still generates names that are too long for SQS") if NAME_TOO_LONG in problem else problem

    def _new_event_arrives(self) -> str:
        event = event_row(self._names.tables["outbox"], "Probed", "Probe")
        self._aws["dynamodb"].put_item(**event)
        return self._arrival(event["Item"]["sk"], "outbox-sweeper")
