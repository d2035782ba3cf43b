"""`make check-deletion`: two stages share a bucket, and each is deleted with the commands of docs/how-to/deploy.md.

It runs the real `sam` and `aws`. No function has to run, so `sam deploy` packages the project's folder without a build.
"""

import json
import os
import re
import shutil
import subprocess
import textwrap
import time
import unittest

from bootstrap import LOCAL, ROOT
from oncebox_dev.clients import clients
from oncebox_dev.emulator import Emulator, variables

from system.helpers.services import PATIENCE_SECONDS, STARTER, replaced

BLOCKS = [textwrap.dedent(each) for each in re.findall(r"(?s)```sh\n(.*?) *```", (ROOT / "docs/how-to/deploy.md").read_text())]
[DEPLOY] = (each[each.index("sam deploy"):] for each in BLOCKS if "sam deploy" in each)
[IMPORTS], [LIST], [DELETE_STACK], [DELETE_LISTED] = (
    [each for each in BLOCKS if command in each] for command in ("list-imports", "list-stack-resources", "sam delete", "delete-table")
)
# Some builds of the AWS CLI ignore the variable.
AWS = 'aws() { command aws --endpoint-url "$AWS_ENDPOINT_URL" "$@"; }\n'
# The type of CDK's tables.
GLOBAL_TABLE = """
Resources:
  ProtectedTable:
    Type: AWS::DynamoDB::GlobalTable
    DeletionPolicy: Retain
    Properties:
      BillingMode: PAY_PER_REQUEST
      AttributeDefinitions: [{ AttributeName: id, AttributeType: S }]
      KeySchema: [{ AttributeName: id, KeyType: HASH }]
      Replicas: [{ Region: !Ref AWS::Region }]
"""
TAKEN_NAME = """
Resources:
  Bus:
    Type: AWS::Events::EventBus
    Properties: { Name: taken }
"""


def of_kind(resources, *kinds):
    return {(kind, name) for kind, name in resources if kind in kinds}


class Deletion(unittest.TestCase):
    def setUp(self):
        self.assertTrue(shutil.which("aws"), "this check runs the AWS CLI; install it, and put `aws` on the PATH")
        emulator = self.enterContext(Emulator(LOCAL))
        self.aws, self.project = clients(emulator.endpoint), emulator.folder / "shop"
        shutil.copytree(STARTER / "oncebox", self.project / "oncebox")
        shutil.copy(STARTER / "template.yaml", self.project)
        own = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
        path = f"{LOCAL / 'sam/bin'}{os.pathsep}{os.environ['PATH']}"
        # Otherwise, sam asks the network for its newest version.
        (emulator.folder / "metadata.json").write_text(json.dumps({"lastVersionCheck": time.time()}))
        offline = {"__SAM_CLI_APP_DIR": str(emulator.folder), "SAM_CLI_TELEMETRY": "0"}
        self.environment = own | variables(emulator.endpoint) | offline | {"PATH": path, "email": "ann@example.com"}

    def paste(self, commands, stage):
        """Runs a block of the page for a stage, and answers each question with yes."""
        script = ["bash", "-c", AWS + commands.replace("shop-dev", stage)]
        streams = {"input": "y\n" * 3, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        return subprocess.run(script, cwd=self.project, env=self.environment, timeout=PATIENCE_SECONDS, **streams)

    def succeed(self, commands, stage):
        done = self.paste(commands, stage)
        self.assertEqual(done.returncode, 0, done.stdout)
        return done.stdout

    def existing(self):
        """Asks the services themselves, and not CloudFormation as the page does."""
        buckets = [self.aws["s3"].list_objects_v2(Bucket=each["Name"]) for each in self.aws["s3"].list_buckets()["Buckets"]]
        self.assertLessEqual(len(buckets), 1)
        alarms = self.aws["cloudwatch"].get_paginator("describe_alarms").paginate()
        names = {
            "object": [each["Key"] for bucket in buckets for each in bucket.get("Contents", [])],
            "table": self.aws["dynamodb"].list_tables()["TableNames"],
            "queue": self.aws["sqs"].list_queues().get("QueueUrls", []),
            "alarm": alarms.search("MetricAlarms[].AlarmName"),
        }
        return {(kind, name) for kind in names for name in names[kind]}

    def deploy(self, stage, command=DEPLOY):
        """Returns what the deployment has added."""
        before = self.existing()
        self.succeed(command, stage)
        return self.existing() - before

    def delete_stack(self, stage):
        # The emulator follows the DeletionPolicy of a nested resource only if its own stack is deleted.
        stacks = self.aws["cloudformation"]
        for each in stacks.list_stack_resources(StackName=stage)["StackResourceSummaries"]:
            if each["ResourceType"] == "AWS::CloudFormation::Stack":
                stacks.delete_stack(StackName=each["PhysicalResourceId"])
                stacks.get_waiter("stack_delete_complete").wait(StackName=each["PhysicalResourceId"], WaiterConfig={"Delay": 1})
        self.succeed(DELETE_STACK, stage)

    def test_a_stage_goes_completely_and_leaves_the_stage_whose_name_begins_with_its_own(self):
        template = self.project / "template.yaml"
        template.write_text(replaced(template.read_text(), ("Fifo: 'false'", "Fifo: 'true'"), ("\nResources:\n", GLOBAL_TABLE)))
        other, own = self.deploy("shop-dev"), self.deploy("shop")
        [protected] = (name for _, name in own if "ProtectedTable" in name)
        self.aws["dynamodb"].update_table(TableName=protected, DeletionProtectionEnabled=True)

        listed = {tuple(line.split(" ", 1)) for line in self.succeed(LIST, "shop").splitlines()}
        self.assertEqual(of_kind(listed, "table", "queue"), of_kind(own, "table", "queue"))
        self.delete_stack("shop")
        self.assertEqual({kind for kind, _ in self.existing() & own}, {"table", "queue", "alarm"})
        printed = self.paste(DELETE_LISTED, "shop").stdout

        self.assertEqual(self.existing(), other, printed)

    def test_a_test_stage_leaves_production_and_a_table_that_was_taken_off_the_list(self):
        other, own = self.deploy("shop"), self.deploy("shop-dev")
        [inbox] = (name for _, name in of_kind(own, "table") if "Inbox" in name)

        lines = self.succeed(LIST, "shop-dev").splitlines(keepends=True)
        (self.project / "shop-dev.resources").write_text("".join(line for line in lines if inbox not in line))
        self.delete_stack("shop-dev")
        printed = self.paste(DELETE_LISTED, "shop-dev").stdout

        self.assertEqual(self.existing(), other | {("table", inbox)}, printed)

    def test_a_stage_whose_first_deployment_has_failed_deploys_after_its_deletion(self):
        template = self.project / "template.yaml"
        right = template.read_text()
        self.aws["events"].create_event_bus(Name="taken")
        template.write_text(replaced(right, ("\nResources:\n", TAKEN_NAME)))
        self.assertNotEqual(self.paste(DEPLOY, "shop-dev").returncode, 0)
        self.assertEqual(self.aws["cloudformation"].describe_stacks(StackName="shop-dev")["Stacks"][0]["StackStatus"], "ROLLBACK_COMPLETE")

        template.write_text(right)
        self.assertTrue(of_kind(self.existing(), "table"))
        self.succeed(LIST, "shop-dev")
        self.succeed(DELETE_STACK, "shop-dev")
        printed = self.paste(DELETE_LISTED, "shop-dev").stdout

        self.assertEqual(of_kind(self.existing(), "table"), set(), printed)
        self.assertTrue(of_kind(self.deploy("shop-dev"), "table"))

    def test_an_importer_is_found_before_a_refused_deletion_takes_the_files(self):
        files = of_kind(self.deploy("shop-dev"), "object")
        stacks, quickly = self.aws["cloudformation"], {"StackName": "ledger-dev", "WaiterConfig": {"Delay": 1}}
        importer = {"Type": "AWS::SSM::Parameter", "Properties": {"Type": "String", "Value": {"Fn::ImportValue": "shop-dev-topic"}}}
        stacks.create_stack(StackName="ledger-dev", TemplateBody=json.dumps({"Resources": {"Topic": importer}}))
        stacks.get_waiter("stack_create_complete").wait(**quickly)
        self.assertIn("ledger-dev", self.succeed(IMPORTS, "shop-dev"))

        # An operator ignores that answer, and then repairs the damage.
        self.assertNotEqual(self.paste(DELETE_STACK, "shop-dev").returncode, 0)
        self.assertTrue(files - self.existing())
        printed = self.paste(DEPLOY, "shop-dev").stdout
        self.assertLessEqual(files, self.existing(), printed)

        stacks.delete_stack(StackName="ledger-dev")
        stacks.get_waiter("stack_delete_complete").wait(**quickly)
        self.assertIn("is not imported by any stack", self.paste(IMPORTS, "shop-dev").stdout)
        self.succeed(DELETE_STACK, "shop-dev")

    def test_a_stage_without_a_prefix_is_safe_after_one_deployment_with_it(self):
        without_prefix = replaced(DEPLOY, ("--s3-prefix shop-dev", ""))
        shared = of_kind(self.deploy("shop", without_prefix), "object")
        self.deploy("shop-dev", without_prefix)
        moved = of_kind(self.deploy("shop"), "object")

        self.succeed(DELETE_STACK, "shop-dev")

        self.assertTrue(shared - self.existing(), "without a prefix, sam deletes files of the other stage")
        self.assertEqual(len(moved & self.existing()), len(shared))

        # The last step must not take the tables of a stack that still exists.
        before = self.existing()
        self.succeed(LIST, "shop")
        self.assertNotEqual(self.paste(DELETE_LISTED, "shop").returncode, 0)
        self.assertEqual(self.existing(), before)
