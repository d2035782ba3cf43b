"""The emulator's topics deliver what SNS delivers."""

import json
import tempfile
import unittest
from pathlib import Path

from oncebox_dev.clients import clients, depth, subscribe_queue
from oncebox_dev.emulator import Emulator

BODY = {"type": "Placed", "data": {"account_id": "a-1", "coupon": None, "zip": "5", "items": [{"sku": "pen"}, {"sku": "gift", "count": 5}]}}
ATTRIBUTES = {
    "floor": {"DataType": "String", "StringValue": "3"},
    "price": {"DataType": "Number", "StringValue": "3"},
    "tags": {"DataType": "String.Array", "StringValue": '["new", 7, true]'},
}


class Filters(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.aws = clients(cls.enterClassContext(Emulator(Path(cls.enterClassContext(tempfile.TemporaryDirectory())))).endpoint)

    def check(self, scope, *cases):
        sns = self.aws["sns"]
        topic = sns.create_topic(Name=scope)["TopicArn"]
        queue = subscribe_queue(self.aws, scope, topic)
        subscription = sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"][0]["SubscriptionArn"]
        sns.set_subscription_attributes(SubscriptionArn=subscription, AttributeName="FilterPolicyScope", AttributeValue=scope)
        for policy, is_delivered in cases:
            with self.subTest(policy):
                before, text = depth(self.aws, queue), json.dumps(policy)
                sns.set_subscription_attributes(SubscriptionArn=subscription, AttributeName="FilterPolicy", AttributeValue=text)
                sns.publish(TopicArn=topic, Message=json.dumps(BODY), MessageAttributes=ATTRIBUTES)
                self.assertEqual(depth(self.aws, queue) - before, is_delivered)

    def test_a_field_is_found_in_lists_and_by_dots_and_keeps_its_type(self):
        self.check(
            "MessageBody",
            ({"data": {"items": {"sku": ["gift"]}}}, True),
            ({"data": {"items": {"sku": ["ink"]}}}, False),
            ({"data.account_id": ["a-1"]}, True),
            ({"account_id": ["a-1"]}, False),
            ({"data": {"coupon": [None]}}, True),
            ({"data": {"absent": [None]}}, False),
            ({"data": {"buyer": {"name": [{"exists": False}]}}}, True),
            ({"data": [{"exists": True}]}, False),
            ({"data": {"$or": [{"zip": ["6"]}, {"items.count": [{"numeric": [">", 4]}]}]}}, True),
            ({"data": {"zip": [5]}}, False),
            ({"type": [{"anything-but": {"prefix": ["Pa", "Pl"]}}]}, False),
            ({"type": [{"anything-but": {"prefix": "Pa"}}]}, True),
        )

    def test_an_attribute_is_a_number_only_by_its_type(self):
        self.check(
            "MessageAttributes",
            ({"floor": ["3"]}, True),
            ({"floor": [{"numeric": ["=", 3]}]}, False),
            ({"price": [{"numeric": ["=", 3]}]}, True),
            *(({"tags": [each]}, True) for each in ("new", 7, True)),
        )
