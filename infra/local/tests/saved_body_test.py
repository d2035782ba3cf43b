"""The part of `make check-repairs` that follows "Apply a saved body" of the runbook, with the operator's role."""

import hashlib
import json
import re
import shlex
import unittest
import uuid

from bootstrap import LOCAL
from oncebox_dev.emulator import Emulator

from tests.changes import manual
from tests.services import build, denials, replaced
from tests.shop import BLOCKED, Shop


def group_of(saved):
    """Returns the original message group as the runbook says."""
    event = json.loads(saved["body"])
    entity = f"{event['aggregatetype']}#{event['subject']}"
    return entity if re.fullmatch("[!-~]{1,128}", entity) else hashlib.sha256(entity.encode()).hexdigest()


def send(shop, saved):
    """Sends a saved message as the runbook says."""
    sqs = shop.operator_client("sqs")
    queue = sqs.get_queue_url(QueueName=saved["received_from"].rpartition(":")[2])["QueueUrl"]
    attributes = {name: {"DataType": each["data_type"], "StringValue": each["value"]} for name, each in saved["message_attributes"].items()}
    fifo = {"MessageGroupId": group_of(saved), "MessageDeduplicationId": uuid.uuid4().hex}
    sqs.send_message(QueueUrl=queue, MessageBody=saved["body"], MessageAttributes=attributes, **(fifo if queue.endswith(".fifo") else {}))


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

    def apply_twice(self, name, is_fifo, entity="o-1"):
        shop = Shop(self.emulator, name, is_fifo)
        shop.set_blocked_account(balance_cents={"S": "blocked"})
        event, order = shop.emit(entity, BLOCKED)
        shop.expect_in_quarantine(1)
        group = shop.quarantined()[0].get("message_group")
        saved = self.save_and_discard(shop, event)
        self.assertEqual(group, group_of(saved) if is_fifo else None)
        for field in ("body", "message_attributes", "received_from", "DataType", "StringValue"):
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
        self.assertIn("SHA-256", manual.section("Apply a saved body"))
        for name, entity in {"space": "o 1", "umlaut": "Müller", "long": "o" * (129 - len("Order#"))}.items():
            with self.subTest(name):
                self.apply_twice(name, is_fifo=True, entity=entity)
