"""`make check-terraform`: a consumer is removed as docs/how-to/changes.md says, by a role that its queues' policies apply to."""

import re
import tempfile
import unittest
import zipfile
from pathlib import Path

from bootstrap import LOCAL, ROOT
from for_each_test import write
from manual import BUSINESS, CONSUMER, FUNCTION, STAGE
from oncebox_dev.clients import clients
from oncebox_dev.emulator import Emulator
from stage import deploy_as_administrator
from tools.terraform import Configuration

[UNPROTECTED] = re.findall(r"`shared = (.*?)`", (ROOT / "docs/how-to/changes.md").read_text())
WITHOUT_CONSUMER = STAGE.replace("module.billing.subscription", "")


class Removal(unittest.TestCase):
    def setUp(self):
        endpoint = self.enterContext(Emulator(LOCAL)).endpoint
        self.aws, self.folder = clients(endpoint), Path(self.enterContext(tempfile.TemporaryDirectory()))
        deploy_as_administrator(self.aws, self.folder)
        with zipfile.ZipFile(self.folder / "code.zip", "w") as archive:
            archive.writestr("bootstrap", "")
        write(self.folder, STAGE + CONSUMER + FUNCTION + BUSINESS)
        self.terraform = Configuration(self.folder, endpoint)
        self.apply(STAGE + CONSUMER + FUNCTION)

    def apply(self, text):
        write(self.folder, re.sub(r"target/lambda/\S+\.zip", "code.zip", text) + BUSINESS)
        self.terraform.apply("-var=stage=dev", "-var=alarm_email=none")

    def queues(self):
        return self.aws["sqs"].list_queues(QueueNamePrefix="shop-dev-billing").get("QueueUrls", [])

    def test_the_protection_must_end_one_apply_before_the_removal(self):
        at_once = WITHOUT_CONSUMER.replace('module "tables" {', 'module "tables" {\n deletion_protection = false')
        self.assertRaisesRegex(RuntimeError, "DeleteQueue.*AccessDenied", self.apply, at_once)
        self.assertEqual(len(self.queues()), 2)

        self.apply(STAGE + CONSUMER.replace("module.outbox.shared", UNPROTECTED) + FUNCTION)
        self.apply(WITHOUT_CONSUMER)

        self.assertEqual(self.queues(), [])
        self.assertTrue(self.aws["dynamodb"].describe_table(TableName="shop-dev-inbox")["Table"]["DeletionProtectionEnabled"])
