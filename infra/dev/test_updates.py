"""Failed updates on the emulator of `make dev`, and the advice for the mistakes that deploy."""

import re
import shutil
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from botocore.exceptions import ClientError
from oncebox_dev import stack
from oncebox_dev.binaries import Installed
from oncebox_dev.clients import clients, depth
from oncebox_dev.emulator import Emulator
from oncebox_dev.output.advice import Advice
from oncebox_dev.seed import Seed
from oncebox_dev.template import Template
from test_dev import STARTER

TEMPLATE = (STARTER / "template.yaml").read_text().replace("Timers: 'false'", "Timers: 'true'")
# The outputs come last, so every resource has changed when this fails.
FAILS_LATE = ("Outputs:\n", "Outputs:\n  Wrong: { Value: [a] }\n")
IN_ROLE, FORBIDDEN = "allow it with this ARN in the policies of its role", "a policy of the resource denies it"


class Deployed(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.enterClassContext(mock.patch.dict(stack.WAIT, Delay=0.2))
        shutil.copytree(STARTER / "oncebox", cls.folder / "oncebox")
        cls.binaries = Installed(cls.folder, cls.folder)
        for source in STARTER.glob("src/bin/*.rs"):
            cls.binaries.install(source.stem, source)
        cls.aws = clients(cls.enterClassContext(Emulator(cls.folder, is_development=True)).endpoint)
        cls.names = stack.deploy(cls.aws, "shop", cls.edited(), cls.binaries, {})

    @classmethod
    def edited(cls, *edits):
        text = TEMPLATE
        for old, new in edits:
            assert old in text, old
            text = text.replace(old, new)
        (cls.folder / "template.yaml").write_text(text)
        return Template.read(cls.folder / "template.yaml")

    def update(self, *edits):
        return stack.update(self.aws, "shop", self.edited(*edits), self.binaries, {})

    def test_a_change_set_can_add_only_an_output(self):
        client, name = self.aws["cloudformation"], {"StackName": "publisher"}
        template = "Resources: { Events: { Type: 'AWS::SNS::Topic' } }\n"
        client.create_stack(**name, TemplateBody=template)
        client.get_waiter("stack_create_complete").wait(**name, WaiterConfig=stack.WAIT)

        client.create_change_set(**name, ChangeSetName="same", TemplateBody=template)
        self.assertEqual(client.describe_change_set(**name, ChangeSetName="same")["Status"], "FAILED")
        client.create_change_set(**name, ChangeSetName="output", TemplateBody=template + "Outputs: { Topic: { Value: !Ref Events } }")
        client.execute_change_set(**name, ChangeSetName="output")
        client.get_waiter("stack_update_complete").wait(**name, WaiterConfig=stack.WAIT)
        self.assertEqual(client.describe_stacks(**name)["Stacks"][0]["Outputs"][0]["OutputKey"], "Topic")

    def test_a_cycle_is_refused_with_only_its_members(self):
        with self.assertRaises(ClientError) as raised:
            self.update(("  ChargeOrderFunction:\n", "  ChargeOrderFunction:\n    DependsOn: Publishing\n"))
        members = re.search("wait for each other: (.*);", str(raised.exception))[1].split(" -> ")
        self.assertEqual(set(members), {"ChargeOrderFunction", "Publishing", "ChargeOrder"})
        self.update(("MemorySize: 256", "MemorySize: 512"))

    def test_a_failed_update_keeps_what_it_would_have_replaced_or_removed(self):
        names, client = self.update(), self.aws["dynamodb"]
        client.put_item(TableName=names.tables["accounts"], Item={"account_id": {"S": "a-1"}})
        client.put_item(TableName=names.tables["timers"], Item={"pk": {"S": "Order#1"}, "sk": {"S": "a"}})
        self.aws["sqs"].send_message(QueueUrl=names.queues["charge-order"], MessageBody="waits", DelaySeconds=900)
        queue = ("Function: !Ref Charge", "QueueName: fixed\n        Function: !Ref Charge")
        edits = (("account_id", "id"), ("Timers: 'true'", "Timers: 'false'"), queue)
        self.assertRaisesRegex(RuntimeError, "not updated", self.update, *edits, FAILS_LATE)
        names = self.update(("MemorySize: 256", "MemorySize: 300"))
        self.assertEqual([client.scan(TableName=names.tables[each])["Count"] for each in ("accounts", "timers")], [1, 1])
        self.assertEqual(depth(self.aws, names.queues["charge-order"]), 1)

    def test_a_key_that_dynamodb_refuses_does_not_empty_the_table(self):
        table, key = self.update().tables["accounts"], {"account_id": {"S": "a-1"}}
        self.aws["dynamodb"].put_item(TableName=table, Item=key)
        for slip in ("KeySchema: [{ AttributeName: accountId, KeyType: HASH }]", "Keyschema: []"):
            edit = ("KeySchema: [{ AttributeName: account_id, KeyType: HASH }]", slip)
            self.assertRaisesRegex(RuntimeError, "AccountsTable: the KeySchema must", self.update, edit)
        self.assertEqual(self.aws["dynamodb"].get_item(TableName=self.update().tables["accounts"], Key=key)["Item"], key)

    def test_a_new_type_of_a_key_replaces_the_table_and_its_undo_restores_the_seed(self):
        file, client = self.folder / "seed.json", self.aws["dynamodb"]
        file.write_text('{"accounts": [{"account_id": "a-1", "by": "seed"}, {"account_id": "a-2", "by": "seed"}]}')
        seed, names, item = Seed(file), self.update(), {"account_id": {"S": "a-1"}, "by": {"S": "function"}}
        self.assertEqual([seed.load(self.aws, names) for _ in range(2)], [2, 0])
        table = self.update(("account_id, AttributeType: S }]", "account_id, AttributeType: N }]")).tables["accounts"]
        self.assertRaises(ClientError, client.put_item, TableName=table, Item=item)

        names = self.update()
        client.put_item(TableName=table, Item=item)
        seed.load(self.aws, names)
        items = client.scan(TableName=table)["Items"]
        self.assertEqual({each["account_id"]["S"]: each["by"]["S"] for each in items}, {"a-1": "function", "a-2": "seed"})

    def test_a_copy_of_a_function_cannot_take_its_name(self):
        copy = re.search(r"(?s)  PlaceOrderFunction:.*?(?=  PlaceOrderUrl:)", TEMPLATE)[0].replace("PlaceOrder", "Refund")
        self.assertRaisesRegex(RuntimeError, "RefundFunction: .*another FunctionName", self.update, ("Outputs:\n", f"{copy}Outputs:\n"))
        self.aws["lambda"].get_function(FunctionName=self.update().functions["place-order"])

    def test_each_denial_names_its_parameter_and_application(self):
        names = self.update()
        advice = Advice(self.edited(), stack.resources(self.aws, "shop"))
        queue, topic = f"arn:aws:sqs:r:0:{names.queues['charge-order'].rpartition('/')[2]}", names.topics["events"]
        tables = {name: f"arn:aws:dynamodb:r:0:table/{table}" for name, table in names.tables.items()}

        def remedy(caller, action, resource, given=IN_ROLE, owner=None):
            keys = f', for the keys ["{owner}#*"]' if owner else ""
            line = f"denied: {names.functions.get(caller, caller)} has no permission for {action} on {resource}; {given}{keys}"
            return advice.denial(line).partition("; ")[2]

        def put(caller, table, owner):
            return remedy(caller, "dynamodb:PutItem", tables[table], owner=owner)

        line = TEMPLATE[: TEMPLATE.index("Emits:")].count("\n") + 1
        for found, expected in (
            (put("place-order", "outbox", "Invoice"), rf"^add Invoice to the parameter Emits of PlaceOrder \(.*template.yaml:{line}\)$"),
            (put("charge-order", "timers", "Order"), "add Order to the parameter Emits of ChargeOrder"),
            (put("charge-order", "inbox", "charge"), "write charge, .* Name of ChargeOrder"),
            (put("place-order", "inbox", "api"), "write api, .* IdempotentApi of PlaceOrder"),
            (put("charge-order", "pending-calls", "charge-order"), "Tables.Outputs.* PendingCallsTable of ChargeOrder"),
            (put("charge-order", "orders", "Order"), "^allow dynamodb:PutItem on OrdersTable in the Policies of ChargeOrderFunction"),
            (remedy("place-order", "sqs:SendMessage", queue, FORBIDDEN), "role of PlaceOrderFunction to .* Senders of ChargeOrder"),
            (remedy("place-order", "sqs:SendMessage", queue), "separate AWS::IAM::Policy"),
            (remedy("place-order", "sns:Publish", topic, FORBIDDEN), "Senders of Outbox"),
            (remedy("outbox-relay", "sqs:SendMessage", queue, FORBIDDEN), "Outbox.Outputs.PublisherRoles to .* Senders of ChargeOrder"),
            (remedy("outbox-relay", "sqs:SendMessage", queue), "RouteQueues of Outbox"),
            (remedy("sns.amazonaws.com", "sqs:SendMessage", queue), "SenderTopics of ChargeOrder"),
        ):
            with self.subTest(expected):
                self.assertRegex(found, expected)

    def test_the_parameter_timers_is_named_only_while_timers_are_off(self):
        outbox = STARTER.parents[1] / "shared/oncebox/src/outbox"
        timers = re.search(r'no_table = "(.*)"', (outbox / "outgoing.rs").read_text())[1]
        route = re.search(r'has no route: (.*)"', (outbox / "routes.rs").read_text())[1]
        for edits, expected in (([("Timers: 'true'", "Timers: 'false'")], ["Timers", "Routes"]), ([], ["Routes"])):
            self.update(*edits)
            remedies = Advice(self.edited(*edits), stack.resources(self.aws, "shop")).errors(f"{timers}\n{route}")
            self.assertEqual(re.findall(r"parameter (\w+) of Outbox", " ".join(remedies)), expected)

    def test_the_error_for_a_large_event_gets_both_places_to_edit(self):
        source = (STARTER.parents[1] / "shared/oncebox/src/outbox/routes.rs").read_text()
        error = re.search(r'a destination accepts only[^"]*', re.sub(r"\\\n *", "", source))[0]
        [remedy] = Advice(self.edited(), stack.resources(self.aws, "shop")).errors(error)
        self.assertRegex(remedy, r"MaximumMessageSize of EventsTopic \(\S*outbox.yaml:\d\d+\), and max_bytes in .* Routes of Outbox")
