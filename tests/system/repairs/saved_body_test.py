"""The part of `make check-repairs` that follows "Apply a saved body" and "Fair queues" of the manual, with the operator's role."""

import base64
import hashlib
import json
import re
import shlex
import unittest
import uuid

from bootstrap import LOCAL, ROOT
from oncebox_dev.emulator import Emulator

from system.helpers import manual
from system.helpers.services import build, denials, replaced
from system.repairs.helpers.shop import BLOCKED, Shop


def group_of(saved):
    """Returns the group of a FIFO message by the manual's rule for older files."""
    event = json.loads(saved["body"])
    entity = f"{event['aggregatetype']}#{event['subject']}"
    return entity if re.fullmatch("[!-~]{1,128}", entity) else hashlib.sha256(entity.encode()).hexdigest()


def attribute(data_type, value):
    is_binary = data_type.startswith("Binary")
    return {"DataType": data_type} | ({"BinaryValue": base64.b64decode(value)} if is_binary else {"StringValue": value})


def send(shop, saved):
    """Sends a saved message as the runbook says."""
    sqs = shop.operator_client("sqs")
    queue = sqs.get_queue_url(QueueName=saved["received_from"].rpartition(":")[2])["QueueUrl"]
    attributes = {name: attribute(**each) for name, each in saved["message_attributes"].items()}
    group = {"MessageGroupId": saved["message_group"]} if "message_group" in saved else {}
    fifo = {"MessageDeduplicationId": uuid.uuid4().hex} if queue.endswith(".fifo") else {}
    sqs.send_message(QueueUrl=queue, MessageBody=saved["body"], MessageAttributes=attributes, **group, **fifo)


class SavedBody(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        build()
        cls.emulator = cls.enterClassContext(Emulator(LOCAL))

    def save_and_discard(self, shop, event):
        commands = manual.sample("Discard a message", "sh")
        commands = replaced(commands, ("EVENT_ID", event), ("billing", "charge-order"), ("--final", "--yes"))
        show, discard = (shlex.split(line.partition(">>")[0])[1:] for line in commands.splitlines())
        [saved] = json.loads(shop.oncebox(*show).stdout)["messages"]
        self.assertEqual(shop.oncebox(*discard).returncode, 0)
        return saved

    def queued_groups(self, shop, action):
        """Returns the groups of the messages that an action puts into the consumer's queue, and then lets the consumer have them."""
        with shop.paused("charge-order") as [queue]:
            action()
            shop.wait_until_published()
            found = shop.aws["sqs"].receive_message(QueueUrl=queue, MaxNumberOfMessages=10, AttributeNames=["All"], VisibilityTimeout=1)
        shop.settle()
        return [each["Attributes"].get("MessageGroupId") for each in found["Messages"]]

    def apply_twice(self, name, is_fifo, entity="o-1"):
        shop = Shop(self.emulator, name, is_fifo)
        shop.set_blocked_account(balance_cents={"S": "blocked"})
        event, order = shop.emit(entity, BLOCKED)
        shop.expect_in_quarantine(1)
        group = shop.quarantined()[0].get("message_group")
        saved = self.save_and_discard(shop, event)
        self.assertEqual(group, group_of(saved) if is_fifo else None)
        self.assertEqual(saved.get("message_group", "missing"), group or "missing")
        for field in ("body", "message_attributes", "message_group", "received_from", "DataType", "StringValue", "BinaryValue"):
            self.assertIn(f"`{field}`", manual.section("Apply a saved body"))

        shop.set_blocked_account(balance_cents={"N": "0"})
        self.assertEqual(shop.effects(), [])
        for _ in range(2):
            send(shop, saved)
            shop.expect_in_quarantine(0)
            self.assertEqual(shop.effects(), [order])
        self.assertEqual([row["balance_cents"] for row in shop.rows("accounts")], [-100])
        self.assertEqual(denials(self.emulator), [])

    def test_a_body_that_is_sent_twice_to_a_standard_queue_is_applied_once(self):
        self.apply_twice("standard", is_fifo=False)

    def test_a_body_that_is_sent_twice_to_a_fifo_queue_is_applied_once(self):
        self.apply_twice("fifo", is_fifo=True)

    def test_an_entity_that_is_no_valid_group_is_sent_with_its_hash(self):
        self.assertIn("SHA-256 in lower-case hex", (ROOT / "docs" / "appendix" / "formats.md").read_text())
        for name, entity in {"space": "o 1", "umlaut": "Müller", "long": "o" * (129 - len("Order#"))}.items():
            with self.subTest(name):
                self.apply_twice(name, is_fifo=True, entity=entity)

    def test_a_tenant_stays_the_group_after_a_redrive_in_a_saved_body_and_in_a_replay(self):
        route = ("Publishing: separate\n", f"Publishing: separate\n        {manual.sample('Fair queues', 'yaml')}")
        shop = Shop(self.emulator, "fair", False, route)
        shop.set_blocked_account(balance_cents={"S": "blocked"})
        self.assertEqual(self.queued_groups(shop, lambda: [shop.order(each, BLOCKED) for each in ("o-1", "o-2")]), [BLOCKED] * 2)
        shop.expect_in_quarantine(2)
        events = {row["pk"]: row["sk"] for row in shop.rows("outbox")}
        self.assertNotIn("message_group", shop.ask("quarantine", "show", events["Order#o-2"])[1]["messages"][0])
        saved = self.save_and_discard(shop, events["Order#o-2"])

        shop.set_blocked_account(balance_cents={"N": "0"})
        for repair, groups, effects in (
            (lambda: shop.oncebox("quarantine", "redrive", events["Order#o-1"], "--yes"), [BLOCKED], ["o-1"]),
            (lambda: [send(shop, saved) for _ in range(2)], [BLOCKED] * 2, ["o-1", "o-2"]),
            (lambda: shop.oncebox("replay", "--yes"), [BLOCKED] * 2, ["o-1", "o-2"]),
            (lambda: shop.oncebox("replay", "--consumer", "charge-order", "--yes"), [None] * 2, ["o-1", "o-2"]),
        ):
            self.assertEqual((self.queued_groups(shop, repair), shop.effects()), (groups, effects))
        self.assertEqual((shop.quarantined(), denials(self.emulator)), ([], []))

    def test_a_binary_attribute_arrives_again_as_it_was(self):
        shop = Shop(self.emulator, "binary", False)
        shop.set_blocked_account(balance_cents={"S": "blocked"})
        event, _ = shop.emit("o-1", BLOCKED)
        shop.expect_in_quarantine(1)
        attributes = {"signature": {"data_type": "Binary", "value": "AP8Q"}}
        send(shop, self.save_and_discard(shop, event) | {"message_attributes": attributes})
        shop.expect_in_quarantine(1)
        self.assertEqual(self.save_and_discard(shop, event)["message_attributes"], attributes)
