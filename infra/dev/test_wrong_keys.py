"""The lines that are printed if a function uses other keys than its table has. `tickets_test.py` has such a mistake in a real project."""

import io
import json
import tempfile
import unittest
import zipfile
from contextlib import redirect_stdout
from pathlib import Path

import boto3
from botocore.exceptions import ClientError
from oncebox_dev.clients import clients
from oncebox_dev.emulator import ACCOUNT, REGION, Emulator
from oncebox_dev.output.story import Story
from oncebox_dev.stack import Names

SECRET = {"S": "secret-customer"}
LEDGER, MONTHS, INBOX = "shop-LedgerTable-1", "shop-MonthsTable-1", "shop-InboxTable-1"
NAMES = Names("shop", functions={"payments": "shop-Payments-1"}, tables={"ledger": LEDGER, "months": MONTHS})
ADD = {"UpdateExpression": "ADD cents :n", "ExpressionAttributeValues": {":n": {"N": "1"}}}
MISNAMED = 'payments  uses the key ["customerId"], but the table ledger has the key ["customer_id"]; use the same keys in the code and in'


def schema(*keys):
    return [{"AttributeName": name, "KeyType": kind} for name, kind in zip(keys, ("HASH", "RANGE"), strict=False)]


def create_table(aws, name, *keys, **more):
    attributes = [{"AttributeName": key, "AttributeType": "S"} for key in keys]
    table = {"TableName": name, "KeySchema": schema(*keys), "AttributeDefinitions": attributes, "BillingMode": "PAY_PER_REQUEST"}
    aws["dynamodb"].create_table(**table, **more)


def client_of_function(aws, endpoint, name):
    """Creates a function, and returns a client of DynamoDB in a session of its role."""
    trust = {"Effect": "Allow", "Principal": {"AWS": f"arn:aws:iam::{ACCOUNT}:root"}, "Action": "sts:AssumeRole"}
    role = aws["iam"].create_role(RoleName=name, AssumeRolePolicyDocument=json.dumps({"Statement": [trust]}))["Role"]["Arn"]
    policy = {"Statement": [{"Effect": "Allow", "Action": "dynamodb:*", "Resource": "*"}]}
    aws["iam"].put_role_policy(RoleName=name, PolicyName="tables", PolicyDocument=json.dumps(policy))

    with zipfile.ZipFile(code := io.BytesIO(), "w") as package:
        package.writestr("bootstrap", "")
    settings = {"Environment": {"Variables": {"INBOX_TABLE": INBOX}}, "Runtime": "provided.al2023", "Handler": "bootstrap"}
    aws["lambda"].create_function(FunctionName=name, Role=role, Code={"ZipFile": code.getvalue()}, **settings)

    keys = aws["sts"].assume_role(RoleArn=role, RoleSessionName=name)["Credentials"]
    session = boto3.Session(keys["AccessKeyId"], keys["SecretAccessKey"], keys["SessionToken"], REGION)
    return session.client("dynamodb", endpoint_url=endpoint, config=aws["dynamodb"].meta.config)


class WrongKeys(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        emulator = cls.enterClassContext(Emulator(folder, is_development=True))
        aws, cls.story = clients(emulator.endpoint), Story(emulator.journal, verbose=False)
        by_month = {"IndexName": "by_month", "KeySchema": schema("month"), "Projection": {"ProjectionType": "ALL"}}
        create_table(aws, LEDGER, "customer_id")
        create_table(aws, MONTHS, "customer_id", "month", GlobalSecondaryIndexes=[by_month])
        create_table(aws, INBOX, "pk", "sk")
        cls.dynamodb = client_of_function(aws, emulator.endpoint, NAMES.functions["payments"])

    def refused(self, operation, is_reloaded=True, **request):
        """Sends a request that must fail, and returns what is printed."""
        if is_reloaded:
            self.story.deployed(NAMES, {})
        self.assertRaises(ClientError, getattr(self.dynamodb, operation), **request)
        with redirect_stdout(io.StringIO()) as output:
            self.story.print_news()
        self.assertNotIn(SECRET["S"], output.getvalue())
        return output.getvalue()

    def test_every_request_with_a_key_names_the_table_and_both_keys(self):
        item = {"TableName": LEDGER, "Key": {"customerId": SECRET}}
        for operation, request in (("get_item", item), ("delete_item", item), ("update_item", item | ADD)):
            self.assertIn(MISNAMED, self.refused(operation, **request))
        valid = {"Put": {"TableName": LEDGER, "Item": {"customer_id": SECRET}}}
        for action in ({"Delete": item}, {"Update": item | ADD}, {"ConditionCheck": item | {"ConditionExpression": "attribute_exists(a)"}}):
            self.assertIn(MISNAMED, self.refused("transact_write_items", TransactItems=[valid, action]))

    def test_a_put_names_the_attributes_of_its_item(self):
        put = {"TableName": LEDGER, "Item": {"customerId": SECRET, "note": SECRET}}
        for printed in (self.refused("put_item", **put), self.refused("transact_write_items", TransactItems=[{"Put": put}])):
            self.assertIn('puts an item with ["customerId", "note"], but the table ledger has the key ["customer_id"]', printed)

    def test_a_sort_key_can_be_missing_or_one_too_many_and_a_key_can_have_another_type(self):
        for table, key, expected in (
            (MONTHS, {"customer_id": SECRET}, '["customer_id"], but the table months has the key ["customer_id", "month"]'),
            (LEDGER, {"at": SECRET, "customer_id": SECRET}, '["customer_id", "at"], but the table ledger has the key ["customer_id"]'),
            (LEDGER, {"customer_id": {"N": "7"}}, '"customer_id" the type N, but in the table ledger it has the type S'),
        ):
            self.assertIn(expected, self.refused("transact_write_items", TransactItems=[{"Delete": {"TableName": table, "Key": key}}]))

    def test_a_query_names_the_keys_of_its_table_or_index(self):
        query = {"TableName": MONTHS, "KeyConditionExpression": "#p = :v AND begins_with(#s, :v)"}
        query |= {"ExpressionAttributeNames": {"#p": "customer_id", "#s": "at"}, "ExpressionAttributeValues": {":v": SECRET}}
        self.assertIn('["customer_id", "at"], but the table months has the key ["customer_id", "month"]', self.refused("query", **query))
        self.assertIn('the index by_month of the table months has the key ["month"]', self.refused("query", IndexName="by_month", **query))

    def test_a_mistake_is_printed_once_until_the_next_reload(self):
        item = {"TableName": LEDGER, "Key": {"customerId": SECRET}}
        self.assertEqual(len(self.refused("get_item", **item).splitlines()), 1)
        self.assertEqual(self.refused("get_item", is_reloaded=False, **item), "")

    def test_other_refusals_are_no_mistakes_in_keys(self):
        false = {"TableName": LEDGER, "Item": {"customer_id": SECRET, "note": SECRET}, "ConditionExpression": "attribute_exists(note)"}
        self.assertEqual(self.refused("put_item", **false), "")
        self.assertEqual(self.refused("get_item", TableName="missing", Key={"id": SECRET}), "")
        # The library asks like this whether an inbox is that of the first release.
        self.assertEqual(self.refused("get_item", TableName=INBOX, Key={"pk": SECRET}), "")
