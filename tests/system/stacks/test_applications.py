"""The starter's template with its nested applications, on the emulator. The functions have no code here; starter_test.py runs them."""

import json
import re
import shutil
import tempfile
import unittest
import zipfile
from pathlib import Path

import boto3
from bootstrap import LOCAL, ROOT
from botocore.exceptions import ClientError
from oncebox_dev import stack
from oncebox_dev.binaries import Binaries
from oncebox_dev.clients import clients, depth
from oncebox_dev.emulator import OPERATOR, REGION, SECRET_ACCESS_KEY, Emulator
from oncebox_dev.permissions import OPERATOR_ROLE_ARN, create_operator
from oncebox_dev.template import Template

STARTER = ROOT / "templates" / "starter"
TEMPLATE = (STARTER / "template.yaml").read_text()


def second_consumer(page):
    return re.search(r"^```yaml\n(  ShipOrder.*?)^```", (ROOT / "docs" / page).read_text(), re.MULTILINE | re.DOTALL)[1]


def with_parameters(template, lines):
    """Gives the consumer of a template further parameters."""
    text, count = re.subn(r"(?m)^( +)Name: (charge|ship)-order\n", lambda found: f"{found[0]}{found[1]}{lines}\n", template)
    assert count == 1, template
    return text


def with_resources(template, resources):
    return template.replace("\nResources:\n", f"\nResources:\n{resources}")


class Applications(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.aws = clients(cls.enterClassContext(Emulator(LOCAL)).endpoint)
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        shutil.copytree(STARTER / "oncebox", cls.folder / "oncebox")
        for name in ("place-order", "charge-order", "ship-order", "outbox-relay", "outbox-sweeper"):
            (cls.folder / name).mkdir()
            with zipfile.ZipFile(cls.folder / name / "bootstrap.zip", "w") as archive:
                archive.writestr("bootstrap", "")
        cls.stages = [cls.apply(stack.deploy, name, TEMPLATE) for name in ("dev", "prod")]

    @classmethod
    def apply(cls, operation, name, text, parameters=None, aws=None):
        (cls.folder / "template.yaml").write_text(text)
        template = Template.read(cls.folder / "template.yaml")
        return operation(aws or cls.aws, name, template, Binaries(cls.folder, cls.folder), parameters or {})

    def ids(self, names, *kinds):
        found = stack.resources(self.aws, names.stack)
        return {each["PhysicalResourceId"] for _, each in found if each["ResourceType"].endswith(kinds)}

    def alarms(self, names):
        return self.aws["cloudwatch"].describe_alarms(AlarmNames=list(self.ids(names, "Alarm")))["MetricAlarms"]

    def filters(self, names):
        sns = self.aws["sns"]
        arns = [each["SubscriptionArn"] for each in sns.list_subscriptions_by_topic(TopicArn=names.topics["events"])["Subscriptions"]]
        return [json.loads(sns.get_subscription_attributes(SubscriptionArn=arn)["Attributes"].get("FilterPolicy") or "{}") for arn in arns]

    def policies(self, function):
        iam, role = self.aws["iam"], self.aws["lambda"].get_function_configuration(FunctionName=function)["Role"].rpartition("/")[2]
        names = iam.list_role_policies(RoleName=role)["PolicyNames"]
        return str([iam.get_role_policy(RoleName=role, PolicyName=name)["PolicyDocument"] for name in names])

    def test_two_stages_share_no_resource(self):
        for kind in ("Table", "Queue", "Topic", "Function", "LogGroup", "Role", "Alarm"):
            dev, prod = (self.ids(names, kind) for names in self.stages)
            self.assertTrue(dev and dev.isdisjoint(prod), kind)

    def test_each_stage_writes_and_watches_its_own_metrics(self):
        for names in self.stages:
            for function in names.functions.values():
                settings = self.aws["lambda"].get_function_configuration(FunctionName=function)["Environment"]["Variables"]
                self.assertEqual(settings["METRICS_NAMESPACE"], names.stack)
            for alarm in self.alarms(names):
                owner = alarm["Dimensions"][0]["Value"].split("-")[0] if alarm["Namespace"].startswith("AWS/") else alarm["Namespace"]
                self.assertEqual((owner, alarm["AlarmActions"]), (names.stack, [names.topics["alarm"]]))

    def test_only_the_operator_of_a_stage_can_send_to_it(self):
        own = self.apply(stack.deploy, "operated", TEMPLATE.replace("Default: none", f"Default: {OPERATOR_ROLE_ARN}"))
        create_operator(self.aws, own.stack)
        session = boto3.Session(OPERATOR, SECRET_ACCESS_KEY, region_name=REGION)
        sns, sqs = (session.client(service, endpoint_url=self.aws["sns"].meta.endpoint_url) for service in ("sns", "sqs"))
        senders = [
            lambda names: sns.publish(TopicArn=names.topics["events"], Message="{}"),
            lambda names: sqs.send_message(QueueUrl=names.queues["charge-order"], MessageBody="{}", DelaySeconds=900),
        ]
        for send in senders:
            send(own)
        everything = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"}]}
        role = OPERATOR_ROLE_ARN.rpartition("/")[2]
        self.aws["iam"].put_role_policy(RoleName=role, PolicyName="everything", PolicyDocument=json.dumps(everything))
        for send in senders:
            self.assertRaisesRegex(ClientError, "AccessDenied|AuthorizationError", send, self.stages[0])

    def test_the_stack_gives_the_operator_its_permissions_and_takes_them_back(self):
        iam, role = self.aws["iam"], {"RoleName": "person"}
        iam.create_role(**role, AssumeRolePolicyDocument="{}")
        names = self.apply(stack.deploy, "attached", TEMPLATE, {"OperatorRoleName": "person"})
        self.assertEqual(len(iam.list_attached_role_policies(**role)["AttachedPolicies"]), 2)
        [name] = iam.list_role_policies(**role)["PolicyNames"]
        inline = json.dumps(iam.get_role_policy(**role, PolicyName=name)["PolicyDocument"], separators=(",", ":"))
        self.assertIn(names.functions["charge-order"], inline)
        self.assertLess(12 * len(inline), 10_240)  # IAM's limit for all inline policies of a role
        self.aws["cloudformation"].delete_stack(StackName=names.stack)
        self.aws["cloudformation"].get_waiter("stack_delete_complete").wait(StackName=names.stack, WaiterConfig=stack.WAIT)
        self.assertEqual(iam.list_attached_role_policies(**role)["AttachedPolicies"] + iam.list_role_policies(**role)["PolicyNames"], [])

    def test_a_role_has_room_for_the_operator_of_8_fifo_consumers(self):
        iam, role = self.aws["iam"], {"RoleName": "orderly"}
        iam.create_role(**role, AssumeRolePolicyDocument="{}")
        self.apply(stack.deploy, "ordered", TEMPLATE.replace("Fifo: 'false'", "Fifo: 'true'"), {"OperatorRoleName": "orderly"})
        [name] = iam.list_role_policies(**role)["PolicyNames"]
        inline = json.dumps(iam.get_role_policy(**role, PolicyName=name)["PolicyDocument"], separators=(",", ":"))
        self.assertEqual(inline.count(".fifo"), 2)
        self.assertLess(8 * len(inline), 10_240)

    def test_the_log_of_every_function_expires(self):
        days = {each["logGroupName"]: each.get("retentionInDays") for each in self.aws["logs"].describe_log_groups()["logGroups"]}
        self.assertEqual({int(days[f"/aws/lambda/{function}"]) for function in self.stages[0].functions.values()}, {30})

    def test_an_alarm_warns_before_the_limit_in_flight(self):
        thresholds = {alarm["MetricName"]: alarm["Threshold"] for alarm in self.alarms(self.stages[0])}
        self.assertLess(thresholds["ApproximateNumberOfMessagesNotVisible"], 120_000)

    def test_a_stack_has_one_alarm_on_reported_mistakes_also_without_an_outbox(self):
        first = second_consumer("how-to/existing-stack.md")
        second = first.replace("ShipOrder", "ChargeOrder").replace("ship-order", "charge-order") + "        MistakesAlarm: existing\n"
        flat = (ROOT / "tests" / "install" / "flat-starter.yaml").read_text()
        resources = flat.partition("\nOutputs:")[0]
        own = re.findall(r"(?m)^  (?:(?:Orders|Inbox|Quarantine)Table|EventsTopic|AlarmTopic):.*\n(?:   .*\n)*", resources)
        consumers = flat.partition("\nGlobals:")[0] + "\nGlobals: { Function: { Runtime: provided.al2023, Handler: bootstrap } }"
        consumers += "\nResources:\n" + "".join([first, second, *own])
        for names in (self.stages[0], self.apply(stack.deploy, "consumers", consumers)):
            [alarm] = [each for each in self.alarms(names) if each["MetricName"] == "Mistakes"]
            self.assertEqual((alarm["Namespace"], alarm.get("Dimensions", []), alarm["Threshold"]), (names.stack, [], 0))

    def test_the_starter_has_no_filter_and_no_alarm_on_the_events_that_it_ignores(self):
        self.assertEqual(self.filters(self.stages[0]), [{}])
        self.assertNotIn("Unhandled", [alarm["MetricName"] for alarm in self.alarms(self.stages[0])])

    def test_the_starter_keeps_rows_and_a_parameter_allows_calls(self):
        calls = "EventTypes: A, B\n        PendingCallsTable: !GetAtt Tables.Outputs.PendingCallsTable"
        text = with_parameters(TEMPLATE, calls)
        names = self.apply(stack.deploy, "options", text)
        self.assertEqual(self.filters(names), [{"event_type": ["A", "B"]}])
        self.assertEqual([alarm["Threshold"] for alarm in self.alarms(names) if alarm["MetricName"] == "Unhandled"], [0])
        outbox = self.aws["dynamodb"].describe_table(TableName=names.tables["outbox"])["Table"]
        self.assertEqual([each["IndexName"] for each in outbox["GlobalSecondaryIndexes"]], ["pending"])
        self.assertIn(names.tables["pending-calls"], self.policies(names.functions["charge-order"]))

    def test_a_parameter_adds_timers(self):
        names = self.apply(stack.deploy, "timers", TEMPLATE.replace("Timers: 'false'", "Timers: true"))
        for function in ("place-order", "outbox-timers"):
            settings = self.aws["lambda"].get_function_configuration(FunctionName=names.functions[function])["Environment"]["Variables"]
            self.assertEqual(settings["TIMERS_TABLE"], names.tables["timers"])
            self.assertIn(names.tables["timers"], self.policies(names.functions[function]))
        self.assertNotIn("timers", self.stages[0].tables)
        self.assertEqual(self.policies(self.stages[0].functions["place-order"]).count(":table/"), 4)

    def test_a_parameter_limits_the_concurrency_of_a_consumer(self):
        wide = self.apply(stack.deploy, "wide", with_parameters(TEMPLATE, "MaximumConcurrency: 50"))
        # boto3 would convert a text, which the emulator's poller and the clients for Rust do not.
        responses, client = [], clients(self.aws["lambda"].meta.endpoint_url)["lambda"]
        client.meta.events.register("after-call", lambda http_response, **_: responses.append(json.loads(http_response.text)))
        for names, limit in ((self.stages[0], 20), (wide, 50)):
            client.list_event_source_mappings(FunctionName=names.functions["charge-order"])
            [mapping] = responses.pop()["EventSourceMappings"]
            self.assertEqual(mapping["ScalingConfig"], {"MaximumConcurrency": limit})

    def test_parameters_delay_messages_and_size_batches(self):
        options = "DelaySeconds: 900\n        BatchSize: 50\n        BatchingWindow: 2\n        VisibilityTimeout: 32"
        delayed = self.apply(stack.deploy, "delayed", with_parameters(TEMPLATE, options))
        for names, expected in ((self.stages[0], (0, 10, 0, 900)), (delayed, (900, 50, 2, 1800))):
            queue = self.aws["sqs"].get_queue_attributes(QueueUrl=names.queues["charge-order"], AttributeNames=["All"])["Attributes"]
            [mapping] = self.aws["lambda"].list_event_source_mappings(FunctionName=names.functions["charge-order"])["EventSourceMappings"]
            [age] = [alarm["Threshold"] for alarm in self.alarms(names) if alarm["MetricName"] == "ApproximateAgeOfOldestMessage"]
            found = (queue["DelaySeconds"], mapping["BatchSize"], mapping["MaximumBatchingWindowInSeconds"], age)
            self.assertEqual(tuple(map(int, found)), expected)

    def test_a_consumer_without_a_topic_accepts_its_own_senders_and_those_of_the_outbox(self):
        own = "Topic: none\n        Senders: arn:aws:iam::000000000000:role/a, arn:aws:iam::000000000000:role/b"
        text = with_parameters(TEMPLATE, own).replace("Default: none", f"Default: {OPERATOR_ROLE_ARN}")
        names = self.apply(stack.deploy, "webhook", text)
        self.assertEqual(self.filters(names), [])
        queue = self.aws["sqs"].get_queue_attributes(QueueUrl=names.queues["charge-order"], AttributeNames=["All"])["Attributes"]
        _, denial = json.loads(queue["Policy"])["Statement"]
        roles = [arn.rpartition("/")[2] for arn in denial["Condition"]["StringNotLike"]["aws:PrincipalArn"]]
        self.assertEqual(roles, ["a", "b", OPERATOR_ROLE_ARN.rpartition("/")[2]])

    def policy(self, queue):
        return json.loads(self.aws["sqs"].get_queue_attributes(QueueUrl=queue, AttributeNames=["All"])["Attributes"]["Policy"])

    def test_after_a_switch_to_fifo_the_consumer_still_reads_the_messages_that_waited(self):
        before = self.apply(stack.deploy, "switched", TEMPLATE)
        self.aws["sqs"].send_message(QueueUrl=before.queues["charge-order"], MessageBody="waits", DelaySeconds=900)
        names = self.apply(stack.update, "switched", TEMPLATE.replace("Fifo: 'false'", "Fifo: 'true'"))

        self.assertEqual((names.tables, names.topics["events"]), (before.tables, before.topics["events"]))
        self.assertEqual(depth(self.aws, names.queues["charge-order"]), 1)
        mappings = self.aws["lambda"].list_event_source_mappings(FunctionName=names.functions["charge-order"])["EventSourceMappings"]
        old, new = (each.rpartition("/")[2] for each in (before.queues["charge-order"], names.queues["charge-order-fifo"]))
        self.assertCountEqual([each["EventSourceArn"].rpartition(":")[2] for each in mappings], [old, new])
        topic = before.topics["events"] + ".fifo"
        [subscription] = self.aws["sns"].list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"]
        self.assertTrue(subscription["Endpoint"].endswith(new) and new.endswith(".fifo"))
        relay = self.aws["lambda"].get_function_configuration(FunctionName=names.functions["outbox-relay"])
        self.assertEqual(json.loads(relay["Environment"]["Variables"]["ROUTES"]), {"*": [topic]})
        self.assertIn(topic, self.policies(names.functions["outbox-relay"]))
        # A rollback lets the relay publish to the standard topic again before it restores this policy.
        allowed, _ = self.policy(names.queues["charge-order"])["Statement"]
        self.assertEqual(allowed["Condition"]["ArnEquals"]["aws:SourceArn"], before.topics["events"])

    def test_after_a_switch_back_each_fifo_queue_keeps_an_alarm(self):
        fifo = self.apply(stack.deploy, "back", TEMPLATE.replace("Fifo: 'false'", "Fifo: 'true'"))
        self.apply(stack.update, "back", TEMPLATE)

        watched = set(self.aws["cloudwatch"].get_paginator("describe_alarms").paginate().search("MetricAlarms[].Dimensions[].Value"))
        for url in (fifo.queues["charge-order-fifo"], fifo.dlqs["charge-order-fifo"]):
            self.assertIn(url.rpartition("/")[2], watched)

    def test_a_parameter_names_the_fifo_queues_and_keeps_the_standard_ones(self):
        before, name = self.apply(stack.deploy, "named", TEMPLATE), "n" * 71
        text = with_parameters(TEMPLATE.replace("Fifo: 'false'", "Fifo: 'true'"), f"FifoQueueName: {name}")
        names = self.apply(stack.update, "named", text)
        self.assertLessEqual({*before.queues.values(), *before.dlqs.values()}, self.ids(names, "Queue"))
        fifo = [each["charge-order-fifo"].rpartition("/")[2] for each in (names.queues, names.dlqs)]
        self.assertEqual(fifo, [f"{name}.fifo", f"{name}-dlq.fifo"])

    def test_parameters_admit_rules_buckets_and_topics_and_set_a_filter_policy(self):
        rules = [f"arn:aws:events:us-east-1:000000000000:rule/bus/{name}" for name in "ab"]
        bucket, topic, policy = "arn:aws:s3:::uploads", "arn:aws:sns:us-east-1:000000000000:other", {"tenant": ["a", "b"]}
        own = {"SenderRules": ", ".join(rules), "SenderBuckets": bucket, "SenderTopics": topic, "FilterPolicy": json.dumps(policy)}
        lines = "\n        ".join(f"{name}: '{value}'" for name, value in own.items())
        names = self.apply(stack.deploy, "senders", with_parameters(TEMPLATE, lines))
        self.assertEqual(self.filters(names), [policy])
        _, *allowed, _ = self.policy(names.queues["charge-order"])["Statement"]
        found = {each["Principal"]["Service"].partition(".")[0]: each["Condition"]["ArnEquals"]["aws:SourceArn"] for each in allowed}
        self.assertEqual(found, {"events": rules, "s3": [bucket], "sns": [topic]})

    def test_a_consumer_can_emit_only_the_aggregate_types_that_it_names(self):
        names = self.apply(stack.deploy, "emits", with_parameters(TEMPLATE, "Emits: Invoice, Account"))
        self.assertRegex(self.policies(names.functions["charge-order"]), rf"{names.tables['outbox']}.*\['Invoice#\*', 'Account#\*'\]")
        self.assertNotIn(self.stages[0].tables["outbox"], self.policies(self.stages[0].functions["charge-order"]))

    def test_separate_parameters_give_a_consumer_what_shared_gives_it(self):
        separate = self.apply(stack.deploy, "separate", (ROOT / "tests" / "install" / "nested-starter.yaml").read_text())
        for names, policy in ((separate, {"event_type": ["OrderPlaced"]}), (self.stages[0], {})):
            self.assertEqual(self.filters(names), [policy])
            tables = re.findall(r"table/([\w-]+)", self.policies(names.functions["charge-order"]))
            self.assertCountEqual(tables, [names.tables[each] for each in ("accounts", "inbox", "quarantine")])
            self.assertEqual({tuple(alarm["AlarmActions"]) for alarm in self.alarms(names)}, {(names.topics["alarm"],)})

    def test_a_consumer_needs_shared_or_the_parameters_that_it_replaces(self):
        text = TEMPLATE.replace("ChargeOrderFunctionRole\n        Shared: !GetAtt Outbox.Outputs.Shared", "ChargeOrderFunctionRole")
        self.assertRaisesRegex(RuntimeError, "ChargeOrder .* needs the parameter Shared", self.apply, stack.deploy, "neither", text)

    def test_a_function_with_a_log_group_gets_a_second_queue(self):
        application = re.search(r"(?s)  ChargeOrder:(.*?\n)\n", TEMPLATE)[1]
        names = self.apply(stack.deploy, "twice", with_resources(TEMPLATE, f"  Second:{application}        LogGroup: existing\n"))
        self.assertNotIn(("Second", "Logs"), [(owner, each["LogicalResourceId"]) for owner, each in stack.resources(self.aws, "twice")])
        for queue in ("charge-order", "second"):
            self.assertIn(names.queues[queue].rpartition("/")[2], self.policies(names.functions["charge-order"]))

    def test_a_second_consumer_takes_20_lines_and_replaces_nothing(self):
        lines = second_consumer("how-to/consumer.md")
        self.assertLessEqual(len(lines.splitlines()), 20)
        self.assert_adds_consumer("nested", TEMPLATE, lines)

    def test_a_stack_without_nested_applications_gets_one_and_keeps_its_tables_and_queues(self):
        flat = (ROOT / "tests" / "install" / "flat-starter.yaml").read_text()
        self.assert_adds_consumer("flat", flat, second_consumer("how-to/existing-stack.md"))

    def assert_adds_consumer(self, name, template, lines):
        names = self.apply(stack.deploy, name, template)
        before, filters = self.ids(names, "Table", "Queue"), self.filters(names)
        names = self.apply(stack.update, name, with_resources(template, lines))
        self.assertEqual(self.ids(names, "Table", "Queue"), before | {names.queues["ship-order"], names.dlqs["ship-order"]})
        self.assertCountEqual(self.filters(names), [*filters, {}])

    def test_what_holds_events_outlives_the_stack_but_does_not_block_a_rollback(self):
        for name, resource in Template.read(STARTER / "template.yaml").resources("AWS::DynamoDB::Table", "AWS::SQS::Queue"):
            if name != "OutboxRelayDlq":  # which has only positions in the stream
                # Tables and FIFO queues can get events during an update that then rolls back.
                kept = "Retain" if name.startswith("Fifo") or name.endswith("Table") else "RetainExceptOnCreate"
                self.assertEqual((resource["DeletionPolicy"], resource["UpdateReplacePolicy"]), (kept, "Retain"), name)

    def test_one_parameter_protects_every_table_by_default(self):
        text = TEMPLATE.replace("Timers: 'false'", "Timers: 'true'")
        for operation, parameters, expected in ((stack.deploy, {}, True), (stack.update, {"DeletionProtection": "false"}, False)):
            tables = self.apply(operation, "protected", text, parameters).tables.values()
            found = [self.aws["dynamodb"].describe_table(TableName=each)["Table"]["DeletionProtectionEnabled"] for each in tables]
            self.assertEqual(found, [expected] * 7)

    def test_another_account_than_the_emulators_must_say_who_gets_the_alarms(self):
        session, endpoint = boto3.Session("111122223333", SECRET_ACCESS_KEY, region_name=REGION), self.aws["sns"].meta.endpoint_url
        aws = {service: session.client(service, endpoint_url=endpoint) for service in ("s3", "sns", "cloudformation")}
        self.assertRaisesRegex(ClientError, "Set AlarmEmail", self.apply, stack.deploy, "silent", TEMPLATE, aws=aws)

        for operation, address, expected in ((stack.deploy, "ann@example.com", ["ann@example.com"]), (stack.update, "none", [])):
            topic = self.apply(operation, "alarmed", TEMPLATE, {"AlarmEmail": address}, aws).topics["alarm"]
            subscriptions = aws["sns"].list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"]
            self.assertEqual([each["Endpoint"] for each in subscriptions], expected)
            name = aws["sns"].get_topic_attributes(TopicArn=topic)["Attributes"]["DisplayName"]
            self.assertEqual(name == "no-subscriber-needed", address == "none")
