"""A stack of the newest release, or of one without timers or routes, updates to today's templates, and keeps its rows and messages."""

import json
import shutil
import sys
import tempfile
import unittest
import zipfile
from pathlib import Path

from build import ROOT, sources
from releases import BEFORE_ROUTES, BEFORE_TIMERS, NEWEST

sys.path += [str(ROOT / "infra" / "dev")]
from oncebox_dev import stack  # noqa: E402
from oncebox_dev.binaries import Binaries  # noqa: E402
from oncebox_dev.clients import clients, depth  # noqa: E402
from oncebox_dev.emulator import Emulator  # noqa: E402
from oncebox_dev.template import CODE, Template, binary_name  # noqa: E402

# The properties whose change makes CloudFormation replace the resource.
FIXED = {
    "AWS::DynamoDB::Table": ("TableName", "KeySchema", "LocalSecondaryIndexes"),
    "AWS::SQS::Queue": ("QueueName", "FifoQueue"),
    "AWS::SNS::Topic": ("TopicName", "FifoTopic"),
    "AWS::SNS::Subscription": ("TopicArn", "Protocol", "Endpoint"),
}
STARTER = Path("templates", "starter")
PUBLISHING = """
  Publishing:
    Type: AWS::Serverless::Application
    DependsOn: [ChargeOrder]
    Properties: { Location: oncebox/publishing.yaml, Parameters: { Publishers: !GetAtt Outbox.Outputs.Publishers } }
"""


def with_required_parameters(text):
    """Takes the changelog's steps for the parameters of outbox.yaml."""
    outbox = "oncebox/outbox.yaml\n      Parameters:\n"
    if "KeepDays:" not in text:
        text = text.replace(outbox, f"{outbox}        KeepDays: 0\n")
    if "Publishing: separate" not in text:
        text = text.replace(outbox, f"{outbox}        Publishing: separate\n").replace("\nResources:\n", f"\nResources:{PUBLISHING}")
    return text


def stores(file):
    """Returns the type and the fixed properties of each table, queue, topic and subscription that CDK has synthesized."""
    return {
        name: json.dumps([each["Type"], *map(each.get("Properties", {}).get, FIXED[each["Type"]])])
        for name, each in json.loads(file.read_text())["Resources"].items()
        if each["Type"] in FIXED
    }


class Updates(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.aws = clients(cls.enterClassContext(Emulator(ROOT / ".local")).endpoint)
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))

    def apply(self, operation, name, file):
        template = Template.read(file)
        for function, each in template.resources(*CODE):  # without code, because nothing has to run
            (folder := self.folder / binary_name(function, each)).mkdir(exist_ok=True)
            with zipfile.ZipFile(folder / "bootstrap.zip", "w") as archive:
                archive.writestr("bootstrap", "")
        return operation(self.aws, name, template, Binaries(self.folder, self.folder), {})

    def updated(self, name, released, *updates):
        """Returns the names after the last update. The emulator gives a replacement the same name, so only its content shows it."""
        before, dynamodb = self.apply(stack.deploy, name, released), self.aws["dynamodb"]
        queues = [*before.queues.values(), *before.dlqs.values()]
        for table in before.tables.values():
            keys = dynamodb.describe_table(TableName=table)["Table"]["KeySchema"]
            dynamodb.put_item(TableName=table, Item={key["AttributeName"]: {"S": "kept"} for key in keys})
        for queue in queues:
            self.aws["sqs"].send_message(QueueUrl=queue, MessageBody="kept", DelaySeconds=900)
        for number, file in enumerate(updates):
            after = self.apply(stack.update, name, file)
            for kind in ("tables", "queues", "dlqs", "topics"):
                self.assertLessEqual(getattr(before, kind).items(), getattr(after, kind).items(), number)
            self.assertEqual({dynamodb.scan(TableName=table)["Count"] for table in before.tables.values()}, {1}, number)
            self.assertEqual([queue for queue in queues if not depth(self.aws, queue)], [], number)
        return after


class Stacks(Updates):
    def starter(self, parent, timers=False, applications=ROOT):
        """Returns the starter's template of a checkout, beside the nested applications of another."""
        folder = Path(tempfile.mkdtemp(dir=self.folder))
        shutil.copytree(applications / STARTER / "oncebox", folder / "oncebox")
        text = (parent / STARTER / "template.yaml").read_text()
        text = with_required_parameters(text) if applications == ROOT else text
        (folder / "template.yaml").write_text(text.replace("Timers: 'false'", "Timers: 'true'") if timers else text)
        return folder / "template.yaml"

    def test_the_starter_gets_new_applications_then_shared_then_timers(self):
        released = sources(BEFORE_TIMERS)
        updates = (self.starter(released), self.starter(ROOT), self.starter(ROOT, timers=True))
        self.assertIn("timers", self.updated("starter", released / STARTER / "template.yaml", *updates).tables)

    def test_the_newest_starter_keeps_its_timers(self):
        for commit in (BEFORE_ROUTES, NEWEST):
            with self.subTest(commit):
                released = self.starter(sources(commit), timers=True, applications=sources(commit))
                updates = (self.starter(sources(commit), timers=True), self.starter(ROOT, timers=True))
                self.assertIn("timers", self.updated(f"shop-{commit}", released, *updates).tables)

    def test_the_example_gets_and_keeps_timers(self):
        for commit in (BEFORE_TIMERS, NEWEST):
            with self.subTest(commit):
                released, today = (each / "infra" / "template.yaml" for each in (sources(commit), ROOT))
                self.assertIn("timers", self.updated(f"example-{commit}", released, today).tables)

    def test_the_constructs_keep_their_logical_ids_and_fixed_properties(self):
        """The tests of the constructs keep this file up to date, and check that timers change none of its tables and queues."""
        snapshot = "infra/cdk/test/snapshot.json"
        for commit in (BEFORE_ROUTES, NEWEST):
            self.assertGreater(len(released := stores(sources(commit) / snapshot)), 8)
            self.assertLessEqual(released.items(), stores(ROOT / snapshot).items(), commit)
