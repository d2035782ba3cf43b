"""The emulator keeps the message group of a standard topic or queue, as AWS does."""

import tempfile
import unittest
from pathlib import Path

from oncebox_dev.clients import clients, subscribe_queue
from oncebox_dev.emulator import Emulator

MESSAGES = [("same", "acme"), ("same", "globex"), ("plain", None), ("last", "acme")]


def entries(body_field):
    return [{"Id": str(n), body_field: body} | ({"MessageGroupId": group} if group else {}) for n, (body, group) in enumerate(MESSAGES)]


class MessageGroups(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.aws = clients(cls.enterClassContext(Emulator(Path(cls.enterClassContext(tempfile.TemporaryDirectory())))).endpoint)
        cls.sqs = cls.aws["sqs"]

    def received(self, queue):
        messages = self.sqs.receive_message(QueueUrl=queue, MaxNumberOfMessages=10, AttributeNames=["All"])["Messages"]
        return [(each["Body"], each["Attributes"].get("MessageGroupId")) for each in messages]

    def arn(self, queue):
        return self.sqs.get_queue_attributes(QueueUrl=queue, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]

    def test_each_message_of_a_batch_reaches_every_subscriber_with_its_group(self):
        topic = self.aws["sns"].create_topic(Name="orders")["TopicArn"]
        queues = [subscribe_queue(self.aws, name, topic) for name in ("billing", "mail")]
        self.aws["sns"].publish_batch(TopicArn=topic, PublishBatchRequestEntries=entries("Message"))
        for queue in queues:
            self.assertCountEqual(self.received(queue), MESSAGES)

    def test_moved_dead_letters_keep_their_groups(self):
        letters, queue = (self.sqs.create_queue(QueueName=name)["QueueUrl"] for name in ("letters", "queue"))
        self.sqs.send_message_batch(QueueUrl=letters, Entries=entries("MessageBody"))
        self.sqs.start_message_move_task(SourceArn=self.arn(letters), DestinationArn=self.arn(queue))
        self.assertCountEqual(self.received(queue), MESSAGES)
