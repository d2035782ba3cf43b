"""What `make dev` prints about the starter's template, with functions that cannot start."""

import io
import json
import shutil
import tempfile
import time
import unittest
import zipfile
from contextlib import redirect_stdout
from pathlib import Path
from unittest.mock import patch

from botocore.exceptions import ClientError
from oncebox_dev.binaries import Binaries
from oncebox_dev.clients import clients, invoke
from oncebox_dev.emulator import Emulator
from oncebox_dev.permissions import Decisions
from oncebox_dev.project import Project
from oncebox_dev.stack import deploy
from oncebox_dev.template import Template

STARTER = Path(__file__).parents[2] / "templates" / "starter"
FILTER = "{ event_type: [{ prefix: Order }], aggregate_type: [Order] }"


@patch("oncebox_dev.project.RETRY_SECONDS", 0)
class Printed(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        shutil.copytree(STARTER, folder, dirs_exist_ok=True)
        consumer = folder / "oncebox" / "consumer.yaml"
        consumer.write_text(consumer.read_text().replace("{ event_type: !Ref EventTypes }", FILTER))
        for source in STARTER.glob("src/bin/*.rs"):
            (folder / source.stem).mkdir()
            with zipfile.ZipFile(folder / source.stem / "bootstrap.zip", "w") as archive:
                archive.writestr("bootstrap", "#!/bin/sh\necho 'Error: TABLE is not set' >&2\nexit 1\n")
        emulator = cls.enterClassContext(Emulator(folder))
        cls.aws = clients(emulator.endpoint)
        cls.names = deploy(cls.aws, "shop", Template.read(folder / "template.yaml"), Binaries(folder, folder), {})
        cls.project = Project(cls.aws, cls.names, Decisions(emulator.permission_log))

    def printed_until(self, text):
        with redirect_stdout(io.StringIO()) as output:
            for _ in range(300):
                self.project.poll()
                if text in output.getvalue():
                    break
                time.sleep(0.1)
        return output.getvalue()

    def test_a_function_that_cannot_start_says_why(self):
        self.assertRaises(RuntimeError, invoke, self.aws, self.names.functions["charge-order"], {})
        self.assertRegex(self.printed_until("charge-order:"), "charge-order: .*TABLE is not set")

    def test_the_second_delivery_follows_the_whole_filter(self):
        for aggregate, result in (("Stock", "was delivered to nobody"), ("Order", "is still being retried")):
            values = {"event_type": "OrderPlaced", "aggregate_type": aggregate}
            self.aws["sns"].publish(
                TopicArn=self.names.topics["events"],
                Message=json.dumps({"type": "OrderPlaced", "id": "1"}),
                MessageAttributes={name: {"DataType": "String", "StringValue": value} for name, value in values.items()},
            )
            self.assertIn(result, self.printed_until("OrderPlaced of 1"))

    def test_a_filter_that_excludes_an_event_is_shown_once(self):
        for expected in (1, 0):
            self.aws["sns"].publish(TopicArn=self.names.topics["events"], Message=json.dumps({"type": "Shipped", "id": "1"}))
            printed = self.printed_until("Shipped of 1")
            self.assertEqual(printed.count('charge-order does not get Shipped, because its filter is {"event_type"'), expected, printed)

    def test_the_record_of_a_replay_is_not_shown_as_a_message_in_quarantine(self):
        for key in ("audit#replay", "charge-order#1"):
            self.aws["dynamodb"].put_item(TableName=self.names.tables["quarantine"], Item={"pk": {"S": key}, "sk": {"S": "1"}})
        self.aws["sns"].publish(TopicArn=self.names.topics["events"], Message=json.dumps({"type": "Paid", "id": "1"}))
        printed = self.printed_until("Paid of 1")
        self.assertEqual(["charge-order#1" in printed, "audit#" in printed], [True, False], printed)

    def test_a_misspelled_parameter_of_an_application_is_refused(self):
        file = self.folder / "misspelled.yaml"
        file.write_text((STARTER / "template.yaml").read_text().replace("EventTypes:", "EventType:"))
        self.assertRaisesRegex(RuntimeError, "ChargeOrder .* no parameter EventType;.*EventTypes", Template.read, file)

    def test_a_session_is_refused_as_operator(self):
        template, binaries = Template.read(STARTER / "template.yaml"), Binaries(self.folder, self.folder)
        with self.assertRaisesRegex(ClientError, "OperatorRoleArn"):
            deploy(self.aws, "session", template, binaries, {"OperatorRoleArn": "arn:aws:sts::123456789012:assumed-role/operator/me"})
