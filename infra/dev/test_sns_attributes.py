"""The emulator's topics drop and refuse the message attributes that SNS drops and refuses."""

import tempfile
import unittest
from pathlib import Path

from botocore.exceptions import ClientError
from oncebox_dev.clients import clients, depth, subscribe_queue
from oncebox_dev.emulator import Emulator

BY_TYPE = {"FilterPolicy": '{"type": ["Placed"]}'}
FILTERS = {"by-attribute": BY_TYPE, "by-body": BY_TYPE | {"FilterPolicyScope": "MessageBody"}, "empty": {"FilterPolicy": "{}"}, "none": {}}


def message(tenant):
    attributes = {name: {"DataType": "String", "StringValue": value} for name, value in (("type", "Placed"), ("tenant", tenant))}
    return {"Message": '{"type": "Placed"}', "MessageAttributes": attributes}


class Attributes(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.aws = clients(cls.enterClassContext(Emulator(Path(cls.enterClassContext(tempfile.TemporaryDirectory())))).endpoint)
        cls.topic = cls.aws["sns"].create_topic(Name="events")["TopicArn"]
        cls.queues = [subscribe_queue(cls.aws, name, cls.topic, **settings) for name, settings in FILTERS.items()]

    def publish(self, tenant):
        self.aws["sns"].publish(TopicArn=self.topic, **message(tenant))

    def publish_batch(self, tenant):
        entries = [message("plain") | {"Id": "plain"}, message(tenant) | {"Id": "other"}]
        self.assertFalse(self.aws["sns"].publish_batch(TopicArn=self.topic, PublishBatchRequestEntries=entries).get("Failed"))

    def depths(self):
        return [depth(self.aws, queue) for queue in self.queues]

    def test_only_a_filter_on_attributes_drops_a_value_that_is_invalid_in_json(self):
        for tenants, expected in ((('a "b"', r"C:\users", "a\tb"), [1, 3, 3, 3]), (("Müller 雪", r"\" \\ \t \ud83d\ude42"), [3] * 4)):
            for tenant in tenants:
                before = self.depths()
                self.publish(tenant)
                self.publish_batch(tenant)
                self.assertEqual([new - old for new, old in zip(self.depths(), before, strict=True)], expected, tenant)

    def test_an_emoji_fails_the_whole_request(self):
        before = self.depths()
        for publish in (self.publish, self.publish_batch):
            self.assertRaisesRegex(ClientError, "InvalidParameter.*tenant", publish, "a🙂")
        self.assertEqual(self.depths(), before)
