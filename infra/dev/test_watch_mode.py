"""`oncebox-dev --watch`, with stacks that the test deploys as CDK does. A script stands in for the functions."""

import io
import json
import re
import subprocess
import sys
import tempfile
import unittest
import zipfile
from pathlib import Path
from unittest import mock

import boto3
from oncebox_dev import operations
from oncebox_dev.clients import clients, depth
from oncebox_dev.discovery import Deployed, Function
from oncebox_dev.emulator import http
from oncebox_dev.stack import CAPABILITIES, put
from test_dev import COMMAND, FUNCTION, HERE, Running

CONSUMER = {"CONSUMER_NAME": "billing", "INBOX_TABLE": {"Ref": "Table"}, "ACCOUNTS_TABLE": {"Ref": "Table"}}
TTL = {"AttributeName": "expires_at", "Enabled": True}
KEY = {"KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}], "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}]}


def resources(stack, bucket, key, settings, actions):
    def resource(kind, **properties):
        return {"Type": f"AWS::{kind}", "Properties": properties}

    def policy(**statement):
        return {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}]}

    function = {"Ref": "Function"}
    return {
        "Table": resource("DynamoDB::GlobalTable", **KEY, BillingMode="PAY_PER_REQUEST", TimeToLiveSpecification=TTL),
        "Queue": resource("SQS::Queue", QueueName=f"{stack}-queue", VisibilityTimeout=900),
        "Role": resource(
            "IAM::Role",
            AssumeRolePolicyDocument=policy(Principal={"Service": "lambda.amazonaws.com"}, Action="sts:AssumeRole"),
            Policies=[{"PolicyName": "queue", "PolicyDocument": policy(Action=actions, Resource="*")}],
        ),
        "Function": resource(
            "Lambda::Function",
            FunctionName=f"{stack}-function",
            Runtime="provided.al2023",
            Handler="bootstrap",
            Timeout=120,
            Role={"Fn::GetAtt": ["Role", "Arn"]},
            Code={"S3Bucket": bucket, "S3Key": key},
            Environment={"Variables": {"METRICS_NAMESPACE": stack} | settings},
        ),
        "Mapping": resource(
            "Lambda::EventSourceMapping",
            FunctionName=function,
            EventSourceArn={"Fn::GetAtt": ["Queue", "Arn"]},
            FunctionResponseTypes=["ReportBatchItemFailures"],
        ),
    }


class Watched(Running):
    @classmethod
    def setUpClass(cls):
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.environment = {"PATH": f"{cls.folder}:/usr/bin:/bin", "PYTHONPATH": str(HERE)}
        cls.log, cls.read = cls.folder / "dev.log", 0
        with cls.log.open("w") as log:
            cls.process = subprocess.Popen([*COMMAND, "--watch"], cwd=cls.folder, env=cls.environment, stdout=log, stderr=log)
        cls.addClassCleanup(cls.process.wait)
        cls.addClassCleanup(cls.process.terminate)
        cls.printed("source .local/emulator.sh\n")
        cls.endpoint = re.search(r"http://[\d.:]+", (cls.folder / ".local/emulator.sh").read_text())[0]
        cls.aws = clients(cls.endpoint)
        cls.aws["s3"].create_bucket(Bucket="us-east-1")

    def package(self, version):
        content = io.BytesIO()
        with zipfile.ZipFile(content, "w") as archive:
            archive.writestr(zipfile.ZipInfo("bootstrap"), f"#!{sys.executable}\nVERSION = {version!r}\n{FUNCTION}")
        return content.getvalue()

    def deploy(self, stack, settings, version="one", actions="sqs:*", apply=operations.create, **more):
        bucket = self.aws["s3"].meta.region_name
        template = {"Resources": resources(stack, bucket, put(self.aws, bucket, self.package(version)), settings, actions) | more}
        apply(self.aws, stack, TemplateBody=json.dumps(template), Capabilities=CAPABILITIES)

    def client(self, service):
        return boto3.session.Session("test", "test", region_name="us-east-1").client(service, endpoint_url=self.endpoint)

    def send(self, stack, text):
        queue = self.aws["sqs"].get_queue_url(QueueName=f"{stack}-queue")["QueueUrl"]
        self.aws["sqs"].send_message(QueueUrl=queue, MessageBody=text)
        return queue

    def test_a_first_deployment_chooses_the_region(self):
        """It runs first, because the runner stays in a Region that has functions."""
        far = clients(self.endpoint, "eu-west-1")
        far["s3"].create_bucket(Bucket="eu-west-1", CreateBucketConfiguration={"LocationConstraint": "eu-west-1"})
        settings = CONSUMER | {"CONSUMER_NAME": "far", "TIMERS_TABLE": {"Ref": "Table"}}
        with mock.patch.object(self, "aws", far):
            self.deploy("far", settings, actions="sqs:SendMessage")
            self.printed("denied: far-function has no permission for sqs:ReceiveMessage")
            self.deploy("far", settings | {"SWEEP": "timers"}, apply=operations.update)
        self.eventually(lambda: (self.folder / ".local/outbox-timers.env").exists())
        for file in ("emulator.sh", "outbox-timers.env"):
            self.eventually(lambda file=file: "AWS_REGION=eu-west-1" in (self.folder / ".local" / file).read_text())

        [table] = far["dynamodb"].list_tables()["TableNames"]
        far["dynamodb"].put_item(TableName=table, Item={"pk": {"S": "due"}, "due_at": {"N": "0"}})
        self.eventually(lambda: far["logs"].describe_log_groups()["logGroups"])  # which the first run creates
        self.assertEqual(self.run_command("--send", "far-function", "-", text="hello").returncode, 0)
        self.printed("hello in delivery 2")

        self.deploy("near", {})
        self.printed("does not watch the functions in us-east-1; deploy to eu-west-1")
        far["cloudformation"].delete_stack(StackName="far")
        self.printed("Watching us-east-1.")

    def test_a_later_consumer_gets_each_message_twice_and_a_second_stage_needs_a_choice(self):
        self.deploy("dev", CONSUMER)
        self.printed("Found billing.")
        self.assertIn(f"AWS_ENDPOINT_URL={self.endpoint}\n", (self.folder / ".local/billing.env").read_text())
        self.assertEqual(self.run_command("--send", "billing", "-", text="hello").returncode, 0)
        self.assertEqual(re.findall(r"billing +one got hello in delivery (\d)", self.printed("hello in delivery 2")), ["1", "2"])

        self.deploy("prod", CONSUMER)
        self.printed("Found prod-billing.")
        self.assertEqual({each.name for each in self.folder.glob(".local/*billing.env")}, {"dev-billing.env", "prod-billing.env"})
        self.assertIn("send to one of these: dev-billing, prod-billing", self.run_command("--send", "billing", "-").stderr)
        self.run_command("--send", "prod-billing", "-", text="chosen")
        self.printed("prod-billing +one got chosen in delivery 2")

        (self.folder / "oncebox").write_text('#!/bin/sh\necho "$* with the key $AWS_ACCESS_KEY_ID"\n')
        (self.folder / "oncebox").chmod(0o755)
        self.assertIn("add --system with one of these: dev, prod", self.run_command("--ui").stderr)
        self.assertIn("ui --allow-writes --system dev with the key test", self.run_command("--ui", "--system", "dev").stdout)

    def test_a_function_that_only_emits_gets_each_message_once(self):
        self.deploy("older", {"OUTBOX_TABLE": {"Ref": "Table"}, "EVENT_SOURCE": "/shop/older"})
        self.printed("Found shop-older.")
        queue = self.send("older", "once")
        self.eventually(lambda: not depth(self.aws, queue))
        self.assertEqual(re.findall(r"got once in delivery (\d)", self.printed("acknowledged 1 of 1")), ["1"])

    def test_deployments_repair_a_permission_and_a_handler_at_once(self):
        settings = CONSUMER | {"CONSUMER_NAME": "mail"}
        self.deploy("mail", settings, actions="sqs:SendMessage")
        self.send("mail", "fails in one")
        self.printed("denied: mail-function has no permission for sqs:ReceiveMessage")
        self.deploy("mail", settings, apply=operations.update)
        self.printed("one got fails in one")
        self.deploy("mail", settings, "two", apply=operations.update)
        self.eventually(lambda: "Reloaded mail." in self.log.read_text())
        self.printed("two got fails in one")

    def test_handlers_and_filters_are_compared_after_each_deployment(self):
        topic = self.aws["sns"].create_topic(Name="orders")["TopicArn"]
        own = {"CONSUMER_NAME": "typo", "QUARANTINE_TABLE": "any", "HANDLER": "Placed", "ROUTES": json.dumps({"*": [topic]})}
        subscription = {"TopicArn": topic, "Protocol": "sqs", "Endpoint": {"Fn::GetAtt": ["Queue", "Arn"]}}
        typo = {"Type": "AWS::SNS::Subscription", "Properties": subscription | {"FilterPolicy": {"event_type": ["Place"]}}}
        for version, apply in (("one", operations.create), ("two", operations.update)):
            self.deploy("typo", CONSUMER | own, version, apply=apply, Subscription=typo)
            self.printed("\nwarning: typo has a handler for Placed, but no .*\nwarning: typo subscribes to Place,")

        # Terraform changes a filter without a stack.
        arn = self.aws["sns"].list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"][0]["SubscriptionArn"]
        self.addCleanup(self.aws["sns"].unsubscribe, SubscriptionArn=arn)
        for policy, warning in (('{"type": ["Placed"]}', 'use the key "event_type"'), ('{"event_type": "Placed"}', "that SNS refuses")):
            self.aws["sns"].set_subscription_attributes(SubscriptionArn=arn, AttributeName="FilterPolicy", AttributeValue=policy)
            self.printed(f"warning: typo .*{warning}")

    def test_the_reloads_of_a_router_that_only_reads_are_reported(self):
        for version, apply, report in (("one", operations.create, "Found"), ("two", operations.update, "Reloaded")):
            self.deploy("reader", {"ACCOUNTS_TABLE": {"Ref": "Table"}}, version, apply=apply)
            self.printed(f"{report} function.")  # without the name of its service
        self.assertIn("ACCOUNTS_TABLE=", (self.folder / ".local/function.env").read_text())

    def test_the_address_of_a_later_api_is_printed_and_answers(self):
        self.deploy("web", {})
        function = self.aws["lambda"].get_function_configuration(FunctionName="web-function")["FunctionArn"]
        self.aws["lambda"].add_permission(
            FunctionName=function, StatementId="api", Action="lambda:InvokeFunction", Principal="apigateway.amazonaws.com"
        )
        gateway = self.client("apigatewayv2")
        api = gateway.create_api(Name="Shop", ProtocolType="HTTP")["ApiId"]
        target = gateway.create_integration(ApiId=api, IntegrationType="AWS_PROXY", IntegrationUri=function, PayloadFormatVersion="2.0")
        gateway.create_route(ApiId=api, RouteKey="GET /orders", Target=f"integrations/{target['IntegrationId']}")
        gateway.create_stage(ApiId=api, StageName="$default", AutoDeploy=True)
        with http.open(re.search(r"Shop: GET (\S+)", self.printed("Shop: GET"))[1]) as response:
            self.assertEqual(response.read(), b"one")
        self.assertFalse((self.folder / ".local/web-function.env").exists())

    def test_tables_and_topics_have_the_settings_that_tools_read(self):
        index = {"IndexName": "all", "KeySchema": KEY["KeySchema"], "Projection": {"ProjectionType": "ALL"}}
        table = KEY | {"TableName": "kept", "BillingMode": "PAY_PER_REQUEST", "GlobalSecondaryIndexes": [index]}
        topic = {"Type": "AWS::SNS::Topic", "Properties": {"TopicName": "kept.fifo", "FifoTopic": True}}
        for apply, ttl, status in ((operations.create, TTL, "ENABLED"), (operations.update, TTL | {"Enabled": False}, "DISABLED")):
            for kind in ("Table", "GlobalTable"):
                properties = table | {"TableName": f"kept-{kind}", "TimeToLiveSpecification": ttl}
                own = {"Table": {"Type": f"AWS::DynamoDB::{kind}", "Properties": properties}}
                own |= {"Topic": topic} if kind == "Table" else {}
                apply(self.aws, f"kept-{kind}", TemplateBody=json.dumps({"Resources": own}))
                found = self.aws["dynamodb"].describe_time_to_live(TableName=f"kept-{kind}")["TimeToLiveDescription"]
                self.assertEqual(found["TimeToLiveStatus"], status)
        [described] = self.aws["dynamodb"].describe_table(TableName="kept-Table")["Table"]["GlobalSecondaryIndexes"]
        self.assertEqual(described["WarmThroughput"]["Status"], "ACTIVE")
        attributes = self.aws["sns"].get_topic_attributes(TopicArn="arn:aws:sns:us-east-1:000000000000:kept.fifo")["Attributes"]
        self.assertEqual(attributes["FifoTopic"], "true")


def function(name, *queues, **settings):
    return Function(name, settings, "", [f"arn:aws:sqs:us-east-1:000000000000:{each}" for each in queues])


class Choices(unittest.TestCase):
    aws = {"sqs": mock.Mock(get_queue_url=lambda QueueName: {"QueueUrl": QueueName})}

    def test_timers_of_two_services_need_a_choice_and_wait_for_all_consumers(self):
        firing = [function(f"{each}-1", SWEEP="timers", OUTBOX_TABLE=each, METRICS_NAMESPACE=each) for each in ("shop", "ledger")]
        deployed = Deployed([*firing, function("mail", "letters", INBOX_TABLE="inbox")])
        self.assertRaisesRegex(RuntimeError, "add --system with one of these: ledger, shop", deployed.timers, self.aws, None)
        self.assertRaisesRegex(RuntimeError, "the deployed systems are: ledger, oncebox, shop", deployed.timers, self.aws, "shops")
        self.assertRaisesRegex(RuntimeError, "no function fires timers", deployed.timers, self.aws, "oncebox")
        names = deployed.timers(self.aws, "shop")
        self.assertEqual((names.functions, names.queues), ({"shop-outbox-timers": "shop-1"}, {"letters": "letters"}))

    def test_a_message_goes_to_the_standard_queue_unless_there_are_several(self):
        deployed = Deployed([function("mail", "mail.fifo", "letters"), function("audit", "first", "second")])
        self.assertEqual(deployed.queue(self.aws, "mail", None).queues, {"mail": "letters"})
        self.assertEqual(deployed.queue(self.aws, "second", None).queues, {"second": "second"})
        self.assertRaisesRegex(RuntimeError, "one of these: first, second", deployed.queue, self.aws, "audit", None)
        self.assertRaisesRegex(RuntimeError, "the deployed consumers are: audit, mail", deployed.queue, self.aws, "post", None)

    def test_a_name_with_its_system_still_works_after_the_other_service_is_deleted(self):
        deployed = Deployed([function("f", "q", CONSUMER_NAME="mail", INBOX_TABLE="inbox", METRICS_NAMESPACE="shop")])
        self.assertEqual(deployed.queue(self.aws, "shop-mail", None).queues, {"shop-mail": "q"})

    def test_a_table_has_the_name_of_the_users_setting(self):
        stock = function("f", "q", CONSUMER_NAME="stock", APP_TABLE="t-1", INBOX_TABLE="t-1", OUTBOX_TABLE="arn:aws:dynamodb:::table/t-2")
        self.assertEqual(Deployed([stock]).short_names(), {"f": "stock", "q": "stock", "t-1": "app", "t-2": "outbox"})
