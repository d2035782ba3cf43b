"""Probes of what SNS does with a message attribute that the relay has escaped."""

import json
from collections.abc import Iterator

from account_check.probes import Observation, Probes, Result, event_row
from botocore.exceptions import ClientError
from oncebox_dev.clients import Json, subscribe_queue

TENANT = 'Bar "Zum Anker" \\ \t\N{SLICE OF PIZZA}'
PLAIN = "plain"
POLL_SECONDS = 5


class Escapes(Probes):
    """On a stack of probes.yaml, whose consumer filters by type."""

    def results(self) -> Iterator[Result]:
        yield "an event with a quote, a backslash, a tab and an emoji in an attribute passes a filter by type", self._send(TENANT)
        try:
            answer = self._filter_by_value()
        except ClientError as error:
            answer = f"unknown, because a request failed with {error.response['Error']['Code']}"
        yield "a filter on that value itself", Observation(answer)

    def _send(self, tenant: str) -> str:
        put = event_row(self._names.tables["outbox"], "Probed", "Probe")
        body: Json = put["Item"]["body"]
        body["S"] = json.dumps(json.loads(body["S"]) | {"tenant": tenant, "messageattributes": "tenant"})
        self._aws["dynamodb"].put_item(**put)
        return self._arrival(put["Item"]["sk"], "outbox-sweeper")

    def _filter_by_value(self) -> str:
        """A plain value goes first, to show that the new subscription works. The clean-up of the stack deletes the queue."""
        policy = json.dumps({"tenant": [PLAIN, TENANT]})
        queue = subscribe_queue(self._aws, f"{self._names.stack}-escapes", self._names.topics["events"], FilterPolicy=policy)
        if self._send(PLAIN) or not self._receives(queue, PLAIN):
            return "unknown, because a plain value did not arrive either"
        if self._send(TENANT):
            return "unknown, because the event did not pass the filter by type"
        return "it matched" if self._receives(queue, TENANT) else "it did not match"

    def _receives(self, queue: str, tenant: str) -> bool:
        while messages := self._aws["sqs"].receive_message(QueueUrl=queue, WaitTimeSeconds=POLL_SECONDS).get("Messages"):
            if json.loads(messages[0]["Body"]).get("tenant") == tenant:
                return True
        return False
