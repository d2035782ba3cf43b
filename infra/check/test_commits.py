"""W9143 finds the permissions that a commit needs for the items that its code has read."""

import re
import shutil
import tempfile
import unittest
from pathlib import Path

from test_nested import STARTER, check

EXAMPLES = STARTER.parents[1] / "examples"
CHECK, UPDATE = "dynamodb:ConditionCheckItem", "dynamodb:UpdateItem"
ORDERS = "!GetAtt OrdersTable.Arn"


def allow(actions, resource=ORDERS):
    listed = ", ".join(f"dynamodb:{each}" for each in actions.split(", "))
    return f"{{ Statement: [{{ Effect: Allow, Action: [{listed}], Resource: {resource} }}] }}"


def sam(name):
    return f"{{ DynamoDB{name}Policy: {{ TableName: !Ref OrdersTable }} }}"


class Commits(unittest.TestCase):
    def missing(self, text):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(STARTER / "oncebox", folder / "oncebox")
        (folder / "template.yaml").write_text(text)
        found = [(place, message) for rule, place, message in check(folder / "template.yaml") if rule == "W9143"]
        return [(place, *re.search(r"allow (\S+) on (\w+)", message).groups()) for place, message in found]

    def test_a_consumer_is_told_what_its_policies_lack(self):
        starter = (STARTER / "template.yaml").read_text()
        anywhere = f"{{ Statement: [{{ Effect: Allow, Action: {CHECK}, Resource: '*' }}] }}"
        for policies, expected in (
            ([allow("GetItem")], [CHECK]),
            ([allow("Query")], [CHECK]),
            ([allow("GetItem, PutItem")], [CHECK, UPDATE]),
            ([allow("GetItem"), allow("PutItem"), anywhere], [UPDATE]),
            ([allow("PutItem")], []),
            ([allow("Query", "!Sub '${OrdersTable.Arn}/index/by_account'")], []),
            ([sam("Read")], [CHECK]),
            ([sam("Read"), sam("Write")], [CHECK]),
            ([sam("Crud")], []),
            ([allow("GetItem"), "AmazonDynamoDBFullAccess"], []),
        ):
            with self.subTest(policies):
                text = re.sub(r"Policies: \{ Statement: .*AccountsTable.*", f"Policies: [{', '.join(policies)}]", starter)
                self.assertEqual(self.missing(text), [("ChargeOrderFunction", each, "OrdersTable") for each in expected])

    def test_a_producer_is_told_too(self):
        text = (STARTER / "template.yaml").read_text().replace(f"dynamodb:PutItem, {UPDATE}]", "dynamodb:PutItem]")
        self.assertEqual(self.missing(text), [("PlaceOrderFunction", UPDATE, "OrdersTable")])

    def test_an_api_that_only_reads_needs_neither(self):
        text = (EXAMPLES / "catalog/template.yaml").read_text().replace(f", {CHECK}", "")
        self.assertEqual({each[0] for each in self.missing(text)}, {"EditFunction", "ViewFunction", "SearchFunction"})
