"""Probes of what the runbook for dead letters assumes about SQS."""

import json
from collections.abc import Iterator

from account_check.probes import Probes, Result
from botocore.exceptions import ClientError
from oncebox_dev.clients import Json

SOURCE = "DeadLetterQueueSourceArn"


class DeadLetters(Probes):
    """With two queues that no function reads. The clean-up of the stack deletes them."""

    def results(self) -> Iterator[Result]:
        dead, dead_arn = self._create("dead-letters", {})
        redrive, nobody = {"deadLetterTargetArn": dead_arn, "maxReceiveCount": 1}, {"redrivePermission": "denyAll"}
        queue, queue_arn = self._create("denies-all", {"RedrivePolicy": redrive, "RedriveAllowPolicy": nobody})
        self._aws["sqs"].send_message(QueueUrl=queue, MessageBody="{}")

        def names_source() -> str:
            self._peek(queue)  # the second delivery makes it a dead letter
            sources = [letter.get("Attributes", {}).get(SOURCE) for letter in self._peek(dead)]
            return "" if queue_arn in sources else f"its {SOURCE} is missing or wrong" if sources else "no dead letter has arrived"

        def has_returned() -> str:
            # A delivery would make it a dead letter again.
            attributes = self._aws["sqs"].get_queue_attributes(QueueUrl=queue, AttributeNames=["ApproximateNumberOfMessages"])
            return "it did not arrive" if attributes["Attributes"]["ApproximateNumberOfMessages"] == "0" else ""

        def is_empty() -> str:
            self._peek(queue)  # moves the second copy that a repeated SendMessage leaves
            return "" if has_returned() else "the queue did not become empty"

        yield "a dead letter names the queue that it came from", self._eventually(names_source)

        # The count can lag, and must not still include the first message.
        problem = self._eventually(is_empty)
        try:
            self._aws["sqs"].start_message_move_task(SourceArn=dead_arn, DestinationArn=queue_arn)
        except ClientError as error:
            problem = f"it failed with {error.response['Error']['Code']}"
        yield "a dead letter can be moved back into a queue with denyAll", problem or self._eventually(has_returned)

    def _create(self, name: str, policies: Json) -> tuple[str, str]:
        """Returns the URL and the ARN of a new queue."""
        sqs, attributes = self._aws["sqs"], {key: json.dumps(policy) for key, policy in policies.items()}
        url = sqs.create_queue(QueueName=f"{self._names.stack}-{name}", Attributes={"VisibilityTimeout": "0"} | attributes)["QueueUrl"]
        return url, sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]

    def _peek(self, queue: str) -> list[Json]:
        received = self._aws["sqs"].receive_message(QueueUrl=queue, MessageSystemAttributeNames=[SOURCE], WaitTimeSeconds=1)
        return list(received.get("Messages", []))
