"""Deploys the small system of system/main.tf to the emulator. Its functions have no code."""

import copy
import json
import os
import re
import shutil
import subprocess
import tempfile
import unittest
import zipfile
from pathlib import Path

import boto3
from bootstrap import LOCAL, ROOT, python_of
from botocore.exceptions import ClientError
from facts import facts
from oncebox_dev.clients import clients, depth
from oncebox_dev.emulator import ACCESS_KEY_ID, OPERATOR, REGION, SECRET_ACCESS_KEY, Emulator
from oncebox_dev.permissions import create_operator_role
from state import as_template
from tools.terraform import FOLDER, Configuration, changes, errors

HERE = Path(__file__).parent
IN_TRANSACTION = " if ForAnyValue:StringEquals.dynamodb:EnclosingOperation = TransactWriteItems"
# Why a way of deploying differs from the nested applications, and the lines that only it has (+) or lacks (-).
INTENDED = {
    "terraform": {
        "Terraform cannot retain a resource, so it protects it": [
            r"\+ <Queue (billing|shipping)( dlq)?>: Deny sqs:DeleteQueue on <.*> by \*",
        ],
    },
    "cdk": {
        "Released tables keep their key, and CloudFormation cannot change the projection of an index": [
            r"\+ <Table \w+>: SSESpecification.SSEEnabled = true",
            r"- <Table quarantine>/index/by_owner: Projection.ProjectionType = ALL",
            r"\+ <Table quarantine>/index/by_owner: Projection.(ProjectionType = INCLUDE|NonKeyAttributes = .*)",
        ],
        "cdk-nag demands TLS, and a topic with such a policy must allow alarms": [
            r"\+ <Queue .*>: Deny sqs:\* on <.*> by \* if Bool.aws:SecureTransport = false",
            r"\+ <Topic alarm>: Allow sns:Publish on <Topic alarm> by cloudwatch.amazonaws.com if StringEquals.aws:SourceAccount = .*",
        ],
        "CDK grants less, and users' own code can rely on what the released nested applications grant": [
            r"\+ <Role (checkout|billing|shipping)>: Allow dynamodb:PutItem on <Table (outbox|timers)>" + IN_TRANSACTION,
            r"\+ <Role (checkout|billing|shipping)>: Allow dynamodb:DeleteItem on <Table timers>" + IN_TRANSACTION,
            r"- <Role (relay|sweeper)>: Allow dynamodb:DeleteItem on <Table outbox>",
            r"\+ <Role (relay|sweeper)>: Allow dynamodb:DeleteItem on <Table outbox>" + IN_TRANSACTION,
            r"- <Role timers>: Allow dynamodb:PutItem on <Table outbox>",
            r"\+ <Role timers>: Allow dynamodb:PutItem on <Table outbox>" + IN_TRANSACTION,
            r"- <Role shipping>: Allow dynamodb:ConditionCheckItem on <Table (inbox|quarantine)> if .*LeadingKeys = shipping#\*",
            r"- <Role sweeper>: Allow dynamodb:GetItem on <Table outbox>",
        ],
    },
}
FIFO = ("Fifo: 'false'", "Fifo: 'true'")
INTENDED_WITH_FIFO = {
    "terraform": {
        "Terraform would delete these before the relay has the new topic, and CloudFormation deletes them afterwards": [
            r"\+ subscription of <Queue (billing|shipping)>: .*",
        ],
        "Terraform protects the FIFO queues too": [r"\+ <Queue \w+( dlq)? fifo>: Deny sqs:DeleteQueue on <.*> by \*"],
    },
    "cdk": {
        "An app gives a consumer one topic, so it has no standard topic and queues beside the FIFO ones": [
            r"- .*<(Topic events|Queue (billing|shipping)( dlq)?|EventSourceMapping (billing|shipping))>.*",
        ],
        "Other senders need the standard queue, so the app has none": [r"- alarm on \w+ of (.*RuleName scans|TopicName customs): .*"],
        "CDK derives the visibility timeout, which has no batching window here": [r"- <Queue shipping fifo>: VisibilityTimeout = 32"],
    },
}
SUBSCRIPTIONS = [f"module.{name}.aws_sns_topic_subscription.this" for name in ("billing", "shipping")]
WRITERS_AND_PUBLISHERS = [
    "aws_lambda_function.checkout",
    "aws_lambda_function_url.checkout",
    "module.checkout.aws_iam_role_policy.this",
    "aws_lambda_function.billing",
    "aws_lambda_function.shipping",
    "module.billing.aws_lambda_event_source_mapping.this",
    "module.shipping.aws_lambda_event_source_mapping.this",
    "module.outbox.module.relay.aws_lambda_function.this",
    "module.outbox.module.sweeper.aws_lambda_function.this",
    "module.outbox.aws_lambda_event_source_mapping.relay",
    "module.outbox.module.schedule.aws_cloudwatch_event_target.this",
    "module.timers.module.schedule.aws_cloudwatch_event_target.this",
]


def flattened(template: Path) -> dict:
    environment = os.environ | {"PYTHONPATH": str(ROOT / "infra" / "check")}
    return json.loads(subprocess.check_output([python_of("sam"), HERE / "flatten.py", template], env=environment))


def synthesized(folder: Path, *arguments: str) -> dict:
    text = subprocess.check_output(["node", HERE / "system" / "app.js", *arguments], env=os.environ | {"CDK_VALIDATION": "false"})
    (folder / "cdk.json").write_bytes(text)
    return flattened(folder / "cdk.json")


def deployed(terraform: Configuration, applied: list[dict]) -> dict:
    outputs = [each["outputs"] for each in applied if each["type"] == "outputs"][-1]
    return as_template(terraform.resources(), outputs["operator_policies"]["value"])


def differences(nested: dict, other: dict, intended: dict[str, list[str]]) -> list[str]:
    """Returns the differences that are not intended, and the intended ones that are gone."""
    expected, found = facts(nested), facts(other)
    lines = [f"- {line}" for line in sorted(expected - found)] + [f"+ {line}" for line in sorted(found - expected)]
    patterns = [pattern for each in intended.values() for pattern in each]
    gone = [f"no longer differs: {pattern}" for pattern in patterns if not any(re.fullmatch(pattern, line) for line in lines)]
    return [line for line in lines if not any(re.fullmatch(pattern, line) for pattern in patterns)] + gone


def position(messages: list[dict], kind: str, address: str) -> int:
    steps = [(each["type"], each.get("hook", {}).get("resource", {}).get("addr")) for each in messages]
    return steps.index((kind, address))


class System(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.endpoint = cls.enterClassContext(Emulator(LOCAL)).endpoint
        cls.aws = clients(cls.endpoint)
        copied = Path(cls.enterClassContext(tempfile.TemporaryDirectory()), "terraform")
        folder = shutil.copytree(FOLDER, copied, ignore=shutil.ignore_patterns(".terraform*")) / "tests" / "system"
        with zipfile.ZipFile(folder / "code.zip", "w") as archive:
            archive.writestr("bootstrap", "")
        cls.terraform = Configuration(folder, cls.endpoint)
        cls.created = cls.terraform.apply()
        cls.resources = cls.terraform.resources()
        cls.nested = flattened(HERE / "system" / "template.yaml")
        cls.others = {"terraform": deployed(cls.terraform, cls.created), "cdk": synthesized(cls.terraform.folder)}

    def test_terraform_and_cdk_deploy_what_the_nested_applications_deploy(self):
        for name, template in self.others.items():
            with self.subTest(name):
                self.assertEqual(differences(self.nested, template, INTENDED[name]), [])

    def test_every_statement_of_a_topic_policy_has_its_own_sid(self):
        """SNS refuses the policy otherwise, although the emulator accepts it."""
        policy = json.loads(self.resources["module.outbox.aws_sns_topic_policy.events"]["attributes"]["policy"])
        self.assertEqual(len({each["Sid"] for each in policy["Statement"]}), 2)

    def test_a_planted_difference_is_found(self):
        for kind, right, wrong in (
            ("Lambda::EventSourceMapping", '["ReportBatchItemFailures"]', "[]"),
            ("Lambda::EventSourceMapping", "TRIM_HORIZON", "LATEST"),
            ("SQS::Queue", "1209600", "345600"),
            ("SQS::Queue", '"maxReceiveCount": 1000', '"maxReceiveCount": 5'),
            ("SNS::Subscription", "deadLetterTargetArn", "other"),
            ("DynamoDB::Table", '"AttributeType": "N"', '"AttributeType": "S"'),
            ("DynamoDB::Table", "KEYS_ONLY", "ALL"),
            ("DynamoDB::Table", "expires_at", "ttl"),
            ("IAM::Policy", "billing#*", "*"),
            ("IAM::Policy", "sqs:ChangeMessageVisibility", "sqs:PurgeQueue"),
            ("SQS::QueuePolicy", "role/operator", "role/*"),
            ("CloudWatch::Alarm", '"breaching"', '"notBreaching"'),
            ("SQS::QueuePolicy", "rule/carriers/scans", "rule/*"),
            ("CloudWatch::Alarm", '"Mistakes"', '"Errors"'),
            ("CloudWatch::Alarm", '"scans"', '"other"'),
            ("CloudWatch::Alarm", '"customs"', '"other"'),
            ("SNS::Subscription", "eu-", "us-"),
            ("Lambda::EventInvokeConfig", '"MaximumRetryAttempts": 0', '"MaximumRetryAttempts": 2'),
            ("Lambda::Function", "event-bus/partners", "event-bus/other"),
            ("IAM::Policy", "events:DescribeEventBus", "events:ListRules"),
            ("IAM::Policy", "000000000000:archive", "000000000000:*"),
            ("CloudWatch::Alarm", '"claims"', '"other"'),
            ("Events::Rule", "rate(1 minute)", "rate(1 day)"),
        ):
            for name, template in self.others.items():
                with self.subTest(name=name, wrong=wrong):
                    planted = copy.copy(template)
                    keys = [key for key, each in template.items() if each["Type"] == f"AWS::{kind}" and right in json.dumps(each)]
                    # The settings of the users' own functions are not compared.
                    key = next(key for key in keys if kind != "Lambda::Function" or "relay" in key.lower())
                    planted[key] = json.loads(json.dumps(template[key]).replace(right, wrong))
                    self.assertNotEqual(differences(self.nested, planted, INTENDED[name]), [])

    def test_whatever_writes_or_publishes_is_created_after_every_subscription_and_destroyed_before(self):
        subscribed = max(position(self.created, "apply_complete", f"{each}[0]") for each in SUBSCRIPTIONS)
        for address in WRITERS_AND_PUBLISHERS:
            self.assertGreater(position(self.created, "apply_start", address), subscribed, address)
            # Terraform destroys in the reverse order of these.
            self.assertLessEqual(set(SUBSCRIPTIONS), set(self.resources[address]["dependencies"]), address)

    def test_an_update_subscribes_first_and_leaves_paused_functions_paused(self):
        addresses = ("module.billing.aws_lambda_event_source_mapping.this", "module.outbox.aws_lambda_event_source_mapping.relay")
        billing, relay = (self.resources[each]["attributes"]["uuid"] for each in addresses)
        for uuid in (billing, relay):
            self.aws["lambda"].update_event_source_mapping(UUID=uuid, Enabled=False)
            self.addCleanup(self.aws["lambda"].update_event_source_mapping, UUID=uuid, Enabled=True)

        updated = self.terraform.apply("-var=is_updated=true")

        subscription, producer = f"{SUBSCRIPTIONS[0]}[0]", "aws_lambda_function.checkout"
        self.assertEqual(changes(updated), dict.fromkeys((subscription, producer, addresses[0]), "update"))
        self.assertLess(position(updated, "apply_complete", subscription), position(updated, "apply_start", producer))
        mappings = [self.aws["lambda"].get_event_source_mapping(UUID=uuid) for uuid in (billing, relay)]
        self.assertEqual([(each["State"], each["BatchSize"]) for each in mappings], [("Disabled", 5), ("Disabled", 100)])

    def test_a_new_name_fails_the_plan_unless_the_protection_is_off(self):
        renamed = ("-refresh=false", "-var=name=store", "-var=billing=invoices", "-var=shipping=parcels")
        found = " ".join(each["detail"] for each in errors(self.terraform.plan(*renamed)))
        self.assertIn("Renaming the system shop to store", found)
        self.assertIn("Renaming the queue shop-billing to store-invoices", found)
        # Its queue_name keeps the queue.
        self.assertIn("Renaming the consumer shipping to parcels", found)
        self.assertNotIn("shop-shipping", found)

        unprotected = self.terraform.plan(*renamed, "-var=deletion_protection=false")
        self.assertEqual(errors(unprotected), [])
        self.assertEqual(changes(unprotected)["module.billing.aws_sqs_queue.this"], "replace")

    def test_not_even_an_administrator_can_delete_a_table_or_a_queue(self):
        create_operator_role(self.aws)
        self.aws["iam"].attach_role_policy(RoleName=OPERATOR, PolicyArn="arn:aws:iam::aws:policy/AdministratorAccess")
        session = boto3.Session(OPERATOR, SECRET_ACCESS_KEY, region_name=REGION)
        dynamodb, sqs = (session.client(service, endpoint_url=self.endpoint) for service in ("dynamodb", "sqs"))
        sqs.delete_queue(QueueUrl=sqs.create_queue(QueueName="unprotected")["QueueUrl"])
        for table in ("inbox", "quarantine", "pending-calls", "outbox", "timers"):
            self.assertRaisesRegex(ClientError, "protect", dynamodb.delete_table, TableName=f"shop-{table}")
        for queue in ("this", "dlq"):
            url = self.resources[f"module.billing.aws_sqs_queue.{queue}"]["attributes"]["url"]
            self.assertRaisesRegex(ClientError, "AccessDenied", sqs.delete_queue, QueueUrl=url)

    def nested_with(self, *replacements: tuple[str, str]) -> dict:
        text = (HERE / "system" / "template.yaml").read_text().replace("../../../..", str(ROOT))
        for old, new in replacements:
            text = text.replace(old, new)
        (file := self.terraform.folder / "changed.yaml").write_text(text)
        return flattened(file)

    def test_with_fifo_cdk_deploys_what_the_nested_applications_deploy(self):
        intended = INTENDED["cdk"] | INTENDED_WITH_FIFO["cdk"]
        self.assertEqual(differences(self.nested_with(FIFO), synthesized(self.terraform.folder, "fifo"), intended), [])

    def test_with_fifo_and_a_key_terraform_deploys_the_same_and_leaves_no_message_behind(self):
        """It runs after the tests that apply or plan, by its name, because it leaves the system changed."""
        kms = boto3.Session(ACCESS_KEY_ID, SECRET_ACCESS_KEY, region_name=REGION).client("kms", endpoint_url=self.endpoint)
        key = kms.create_key()["KeyMetadata"]["Arn"]
        queue = self.resources["module.billing.aws_sqs_queue.this"]["attributes"]["url"]
        self.aws["sqs"].send_message(QueueUrl=queue, MessageBody="waits", DelaySeconds=900)

        applied = self.terraform.apply("-var=fifo=true", f"-var=kms_key_arn={key}")

        self.assertEqual((set(changes(applied).values()), depth(self.aws, queue)), ({"create", "update"}, 1))
        subscribed = max(position(applied, "apply_complete", each.replace(".this", ".fifo[0]")) for each in SUBSCRIPTIONS)
        for function in ("relay", "sweeper"):
            for kind in ("aws_lambda_function", "aws_iam_role_policy"):
                self.assertGreater(position(applied, "apply_start", f"module.outbox.module.{function}.{kind}.this"), subscribed)
        nested = self.nested_with(FIFO, ("KmsKey: ''", f"KmsKey: {key}"))
        intended = INTENDED["terraform"] | INTENDED_WITH_FIFO["terraform"]
        self.assertEqual(differences(nested, deployed(self.terraform, applied), intended), [])
