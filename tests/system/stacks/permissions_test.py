"""The emulator denies what AWS would deny. Needs the built functions, so `make test-all` runs it by name."""

import json
import os
import tempfile
import time
import unittest
from pathlib import Path

import boto3
import orders
from auditor.observe import scan
from bootstrap import ROOT, TARGET
from botocore.exceptions import ClientError
from oncebox_dev.emulator import OPERATOR
from oncebox_dev.permissions import Decisions
from up import running

BINARIES = os.environ.get("BINARIES") or str(TARGET / "debug")
# Each consumer of the example gets one mistake. Only the first match is replaced.
MISTAKES = {
    "dynamodb:UpdateItem, Resource: !GetAtt StockTable": "dynamodb:GetItem, Resource: !GetAtt StockTable",
    "'billing#*'": "'invoices#*'",
    "{ Effect: Allow, Resource: !GetAtt PaymentQueue.Arn": "{ Effect: Allow, Resource: !GetAtt PaymentDlq.Arn",
    "!Ref OrderProjectionQueue, ": "",
}


class Permissions(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        text = (ROOT / "infra" / "template.yaml").read_text()
        for right, wrong in MISTAKES.items():
            text = text.replace(right, wrong, 1)
        template = Path(cls.enterClassContext(tempfile.TemporaryDirectory()), "template.yaml")
        template.write_text(text)
        cls.system = cls.enterClassContext(running("--template", str(template), "--binaries", BINARIES))
        cls.decisions = Decisions(Path(cls.system.permission_log))
        order = orders.plan(10)[0]
        orders.seed(cls.system, [order])
        orders.place(cls.system, order)

    def denial(self, caller: str, action: str) -> str:
        for _ in range(1200):
            self.decisions.read()
            for denial in self.decisions.denials:
                if f"{caller} has no permission for {action} on " in denial:
                    return denial
            time.sleep(0.1)
        raise AssertionError(f"{caller} was not denied {action}: {self.decisions.denials}")

    def client(self, service: str, key: str, secret: str):
        return boto3.Session(key, secret, region_name=self.system.region).client(service, endpoint_url=self.system.endpoint)

    def test_a_missing_permission_is_named_with_its_resource(self):
        self.assertIn(f"table/{self.system.tables['stock']}", self.denial("inventory", "dynamodb:UpdateItem"))
        self.assertEqual({row["available"] for row in scan(self.system.aws, self.system.tables["stock"])}, {orders.STOCK})

    def test_a_consumer_cannot_write_an_inbox_row_that_is_foreign_to_its_role(self):
        self.assertRegex(self.denial("billing", "dynamodb:PutItem"), rf'table/{self.system.tables["inbox"]};.*"billing#\*"')
        self.assertEqual([row["pk"].partition("#")[0] for row in scan(self.system.aws, self.system.tables["inbox"])], ["order-api"])

    def test_a_function_needs_the_permission_to_read_its_queue(self):
        self.assertRegex(self.denial("payment", "sqs:ReceiveMessage"), "PaymentQueue.*the parameter Role")

    def test_a_topic_needs_the_permission_of_the_queue(self):
        self.assertIn("OrderProjectionQueue", self.denial("sns.amazonaws.com", "sqs:SendMessage"))

    def test_the_operator_can_read_business_tables_but_not_change_them(self):
        dynamodb, table = self.client("dynamodb", OPERATOR, self.system.secret_access_key), self.system.tables["accounts"]
        [account] = dynamodb.scan(TableName=table)["Items"]
        self.assertRaisesRegex(ClientError, "AccessDenied", dynamodb.put_item, TableName=table, Item=account)

    def test_the_operator_can_send_dead_letters_back(self):
        sqs, urls = self.system.aws["sqs"], (self.system.dlqs["payment"], self.system.queues["payment"])
        source, destination = (sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]["QueueArn"] for url in urls)
        sqs.send_message(QueueUrl=urls[0], MessageBody="dead letter")
        self.client("sqs", OPERATOR, self.system.secret_access_key).start_message_move_task(SourceArn=source, DestinationArn=destination)
        # The function of this queue lacks the permission to read it.
        left, returned = (sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10).get("Messages", []) for url in urls)
        self.assertEqual((left, [each["Body"] for each in returned].count("dead letter")), ([], 1))

    def user(self, name: str, service: str, **statement):
        iam = self.system.aws["iam"]
        iam.create_user(UserName=name)
        policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": f"{service}:*", "Resource": "*"} | statement]}
        iam.put_user_policy(UserName=name, PolicyName=name, PolicyDocument=json.dumps(policy))
        key = iam.create_access_key(UserName=name)["AccessKey"]
        return self.client(service, key["AccessKeyId"], key["SecretAccessKey"])

    def test_a_queue_refuses_other_senders(self):
        send, entries = self.user("sender", "sqs").send_message_batch, [{"Id": "1", "MessageBody": "{}"}]
        self.assertRaises(ClientError, send, QueueUrl=self.system.queues["billing"], Entries=entries)
        self.assertIn("a policy of the resource denies it", self.denial("sender", "sqs:SendMessage"))

    def test_leading_keys_limit_every_kind_of_request(self):
        client = self.user("owner", "dynamodb", Condition={"ForAllValues:StringLike": {"dynamodb:LeadingKeys": ["own#*"]}})
        table = self.system.tables["pending-calls"]
        for request in (
            lambda key: client.put_item(TableName=table, Item={"pk": key}),
            lambda key: client.query(TableName=table, KeyConditionExpression="pk = :k", ExpressionAttributeValues={":k": key}),
            lambda key: client.batch_get_item(RequestItems={table: {"Keys": [{"pk": {"S": "own#0"}}, {"pk": key}]}}),
            lambda key: client.batch_write_item(RequestItems={table: [{"DeleteRequest": {"Key": {"pk": key}}}]}),
        ):
            request({"S": "own#1"})
            self.assertRaisesRegex(ClientError, "AccessDenied", request, {"S": "other#1"})


if __name__ == "__main__":
    unittest.main()
