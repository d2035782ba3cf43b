"""The rules for cfn-lint find nothing in our templates, and each planted mistake. Needs `.local/sam`."""

import copy
import functools
import json
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from types import SimpleNamespace

from cfnlint.decode.cfn_yaml import load
from cfnlint.helpers import create_rules
from cfnlint.template import Template

from rules import oncebox
from rules.oncebox import as_list, statements

INFRA = Path(__file__).parent.parent
# Without those that cfn-lint leaves out by default, and those of test_routes.py.
RULES = [rule for rule in create_rules(oncebox) if not rule.id.startswith(("I", "W9130", "W9131"))]
TEMPLATES = ("template.yaml", "fifo.yaml", "cdk/test/snapshot.json")
MAPPINGS = (
    ("BillingFunction", "Messages"),
    ("InventoryFunction", "Messages"),
    ("OrderProjectionFunction", "Messages"),
    ("OutboxRelayFunction", "Rows"),
    ("PaymentFunction", "Messages"),
    ("NotificationFunction", "Messages"),
)
EVENT_BUS = """\
  ShopBus: { Type: AWS::Events::EventBus, Properties: { Name: !Sub '${AWS::StackName}-shop' } }
  BillingRule:
    Type: AWS::Events::Rule
    Properties:
      EventBusName: !Ref ShopBus
      EventPattern: { detail-type: [OrderPlaced] }
      Targets:
        - Id: billing
          Arn: !GetAtt BillingQueue.Arn
          DeadLetterConfig: { Arn: !GetAtt BillingDlq.Arn }
  BillingQueue:
    Type: AWS::SQS::Queue
    Properties:
      VisibilityTimeout: 30
      MessageRetentionPeriod: 1209600
      RedrivePolicy: { deadLetterTargetArn: !GetAtt BillingDlq.Arn, maxReceiveCount: 1000 }
  BillingDlq: { Type: AWS::SQS::Queue, Properties: { MessageRetentionPeriod: 1209600 } }
  BillingQueuePolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref BillingQueue, !Ref BillingDlq]
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - Effect: Allow
            Principal: { Service: events.amazonaws.com }
            Action: sqs:SendMessage
            Resource: '*'
            Condition: { ArnEquals: { 'aws:SourceArn': !GetAtt BillingRule.Arn } }
"""


@functools.cache
def read(name: str) -> str:
    """The JSON of a template, in which cfn-lint has applied `Globals`."""
    template = Template(name, load(str(INFRA / name)), ["us-east-1"])
    template.transform()
    return json.dumps(template.template)


def check(template: dict) -> list[str]:
    """Each problem with its place."""
    cfn = SimpleNamespace(template=template)
    found = [match for rule in RULES for match in rule.match(cfn)]
    place = lambda path: ".".join(part for part in path if part not in ("Resources", "Properties", "Events"))
    return [f"{place(match.path)}: {match.message}" for match in found]


class Rules(unittest.TestCase):
    def setUp(self):
        self.read("template.yaml")

    def read(self, name: str):
        self.template = json.loads(read(name))

    def properties(self, name: str) -> dict:
        return self.template["Resources"][name]["Properties"]

    def event(self, function: str, event: str) -> dict:
        return self.properties(function)["Events"][event]["Properties"]

    def set_receive_count(self, consumer: str, count: int):
        self.properties(f"{consumer}Queue")["RedrivePolicy"]["maxReceiveCount"] = count
        self.properties(f"{consumer}Function")["Environment"]["Variables"]["MAX_RECEIVE_COUNT"] = count

    def one(self, *words: str):
        problems = check(self.template)
        self.assertEqual(len(problems), 1, problems)
        for word in words:
            self.assertIn(word, problems[0])

    def test_the_templates_pass(self):
        for name in (*TEMPLATES, "../tests/install/flat-starter.yaml"):
            self.assertEqual(check(json.loads(read(name))), [], name)

    def test_cfn_lint_shows_the_place(self):
        lines = (INFRA / "fifo.yaml").read_text().replace("ReportBatchItemFailures", "Other").splitlines()
        places = [number for number, line in enumerate(lines, 1) if "[Other]" in line]
        with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
            file.write("\n".join(lines))
            file.flush()
            command = [Path(sys.executable).with_name("cfn-lint"), "--append-rules", "rules", "--format", "parseable", file.name]
            found = subprocess.run(command, cwd=INFRA / "check", stdout=subprocess.PIPE, text=True).stdout
        self.assertEqual(re.findall(r":(\d+):.*:E9101:", found), [str(place) for place in places], found)

    def test_mistakes_in_a_template_of_cdk(self):
        self.read("cdk/test/snapshot.json")
        resources = self.template["Resources"].items()
        queues = [name for name, each in resources if "VisibilityTimeout" in each.get("Properties", {})]
        for name in queues:
            self.properties(name)["VisibilityTimeout"] = 29
        self.one("at least 6 times the Timeout of BillingFunction")
        self.read("cdk/test/snapshot.json")
        mappings = [each for each in self.template["Resources"].values() if each["Type"] == "AWS::Lambda::EventSourceMapping"]
        for each in mappings:
            del each["Properties"]["FunctionResponseTypes"]
        self.assertEqual(len(check(self.template)), len(mappings))

    def test_a_mapping_without_partial_failures_is_named(self):
        whole = self.template
        for function, event in MAPPINGS:
            for broken in (None, [], ["Other"]):
                self.template = copy.deepcopy(whole)
                self.event(function, event)["FunctionResponseTypes"] = broken
                self.one(f"{function}.{event}", "ReportBatchItemFailures")
            del self.event(function, event)["FunctionResponseTypes"]
            self.one(f"{function}.{event}")

    def test_a_mapping_outside_of_a_function(self):
        self.template["Resources"]["Loose"] = {"Type": "AWS::Lambda::EventSourceMapping", "Properties": {}}
        self.one("Loose", "ReportBatchItemFailures")

    def test_a_stream_that_starts_at_latest(self):
        for position in ("LATEST", "AT_TIMESTAMP"):
            self.event("OutboxRelayFunction", "Rows")["StartingPosition"] = position
            self.one("OutboxRelayFunction.Rows", "TRIM_HORIZON")

    def test_a_stream_whose_shards_are_split(self):
        self.event("OutboxRelayFunction", "Rows")["ParallelizationFactor"] = 2
        self.assertEqual(check(self.template), [])
        self.read("fifo.yaml")
        self.event("OutboxRelayFunction", "Rows")["ParallelizationFactor"] = 2
        self.one("OutboxRelayFunction.Rows", "ParallelizationFactor")

    def test_other_programs_are_not_checked(self):
        self.read("../tests/install/flat-starter.yaml")
        self.properties("AccountsTable")["StreamSpecification"] = {"StreamViewType": "KEYS_ONLY"}
        stream = {"Stream": {"Fn::GetAtt": ["AccountsTable", "StreamArn"]}, "StartingPosition": "LATEST"}
        other = {"Events": {"Changes": {"Type": "DynamoDB", "Properties": stream}}, "Environment": {"Variables": {}}}
        self.template["Resources"]["Other"] = {"Type": "AWS::Serverless::Function", "Properties": other}
        self.assertEqual(check(self.template), [])
        # A producer can read another stream than that of its outbox.
        other["Environment"]["Variables"]["OUTBOX_TABLE"] = {"Ref": "OutboxTable"}
        stream["FunctionResponseTypes"] = ["ReportBatchItemFailures"]
        self.assertEqual(check(self.template), [])

    def test_conditional_settings(self):
        event = self.event("BillingFunction", "Messages")
        for setting in ("FunctionResponseTypes", "ScalingConfig"):
            event[setting] = {"Fn::If": ["KeepsRows", event[setting], event[setting]]}
        self.assertEqual(check(self.template), [])

    def test_the_queue_that_sam_makes_for_a_topic(self):
        events = self.properties("BillingFunction")["Events"]
        events["Messages"] = {"Type": "SNS", "Properties": {"Topic": {"Ref": "OrdersTopic"}, "SqsSubscription": True}}
        self.one("BillingFunction.Messages", "SqsSubscription")

    def test_a_stream_without_limits(self):
        self.event("OutboxRelayFunction", "Rows")["MaximumRetryAttempts"] = -1
        self.one("MaximumRetryAttempts")

    def test_a_stream_that_discards_records_for_a_fifo_destination(self):
        for limit in ("MaximumRetryAttempts", "MaximumRecordAgeInSeconds"):
            self.read("fifo.yaml")
            self.event("OutboxRelayFunction", "Rows")[limit] = 50
            self.one("OutboxRelayFunction.Rows", f"{limit} must be -1")
        variables = self.properties("OutboxRelayFunction")["Environment"]["Variables"]
        self.properties("OutboxSweeperFunction")["Environment"]["Variables"] = variables
        variables["ROUTES"] = '{"Order":["https://sqs.eu-central-1.amazonaws.com/123456789012/orders.fifo"]}'
        self.one("MaximumRecordAgeInSeconds must be -1")
        variables["ROUTES"] = '{"Order":["https://sqs.eu-central-1.amazonaws.com/123456789012/orders"]}'
        self.one("without MaximumRetryAttempts")

    def test_an_imported_destination_can_be_fifo(self):
        self.read("fifo.yaml")
        routes = {"Fn::Join": ["", ['{"Order":["', {"Fn::ImportValue": "orders"}, '"]}']]}
        self.properties("OutboxRelayFunction")["Environment"]["Variables"]["ROUTES"] = routes
        self.assertEqual([each for each in check(self.template) if "blocks its shard" in each], [])

    def test_a_fifo_default_route_beside_the_fifo_route_of_another_relay(self):
        def problems(first, second):
            self.read("fifo.yaml")
            resources = self.template["Resources"]
            resources["SecondRelay"] = copy.deepcopy(resources["OutboxRelayFunction"])
            for name, routes in (("OutboxRelayFunction", first), ("SecondRelay", second)):
                self.properties(name)["Environment"]["Variables"]["ROUTES"] = {"Fn::Sub": json.dumps(routes)}
            return [each for each in check(self.template) if 'instead of "*"' in each]

        fifo, standard = ["${OrdersTopic}"], ["https://sqs.eu-central-1.amazonaws.com/123456789012/audit"]
        self.assertEqual(len(problems({"*": fifo}, {"Payment": fifo})), 1)
        self.assertEqual(len(problems({"Payment": fifo}, {"*": standard + fifo})), 1)
        self.assertEqual(problems({"*": fifo}, {"Payment": standard}), [])
        self.assertEqual(problems({"*": standard, "Order": fifo}, {"Payment": fifo}), [])

    def test_a_stream_without_a_failure_queue(self):
        del self.event("OutboxRelayFunction", "Rows")["DestinationConfig"]
        self.one("OnFailure")

    def test_an_alarm_that_is_silent_without_a_sweeper(self):
        self.properties("BacklogAlarm")["TreatMissingData"] = "notBreaching"
        self.one("BacklogAlarm", "breaching")

    def test_an_inbox_window_shorter_than_the_longest_redelivery(self):
        for days in (1, 80):
            self.template["Parameters"]["InboxWindowDays"]["Default"] = days
            problems = check(self.template)
            # Those that have events in the inbox; order-api has clients' keys there.
            self.assertEqual(
                [problem.partition("Function")[0] for problem in problems],
                ["Billing", "Inventory", "Payment", "Notification"],
            )
            self.assertIn("88", problems[0])  # with 7 days of kept events
        self.template["Parameters"]["InboxWindowDays"]["Default"] = 88
        self.assertEqual(check(self.template), [])

    def test_a_queue_that_keeps_longer_than_is_declared(self):
        self.properties("BillingDlq")["MessageRetentionPeriod"] = 1209600
        self.properties("BillingFunction")["Environment"]["Variables"]["DLQ_RETENTION_DAYS"] = 4
        self.one("BillingFunction", "DLQ_RETENTION_DAYS", "14")

    def test_a_queue_that_keeps_shorter_than_the_function_expects(self):
        del self.properties("BillingQueue")["MessageRetentionPeriod"]
        self.set_receive_count("Billing", 300)
        self.one("BillingQueue", "4 days", "BillingFunction expects 14", "1209600")
        self.properties("BillingFunction")["Environment"]["Variables"]["QUEUE_RETENTION_DAYS"] = 4
        self.assertEqual(check(self.template), [])

    def test_a_receive_count_that_ends_retries_early(self):
        whole = self.template
        for consumer in ("Billing", "Inventory", "OrderProjection", "Payment", "Notification"):
            self.template = copy.deepcopy(whole)
            self.properties(f"{consumer}Queue")["RedrivePolicy"]["maxReceiveCount"] = 264
            self.one(f"{consumer}Queue", "maxReceiveCount is 264", "retried for 48 hours")
            self.set_receive_count(consumer, 265)
            self.assertEqual(check(self.template), [])

    def test_a_queue_without_a_dead_letter_queue(self):
        del self.properties("BillingQueue")["RedrivePolicy"]
        del self.properties("BillingFunction")["Environment"]["Variables"]["MAX_RECEIVE_COUNT"]
        self.one("BillingQueue", "RedrivePolicy", "BillingFunction")

    def test_a_queue_that_deletes_messages_before_they_are_dead_letters(self):
        self.properties("BillingFunction")["Timeout"] = 202
        self.properties("BillingQueue")["VisibilityTimeout"] = 1212
        self.one("BillingQueue", "cannot start", "deletes them after 14")
        self.set_receive_count("Billing", 900)
        self.assertEqual(check(self.template), [])

    def test_a_dead_letter_queue_that_deletes_messages_early(self):
        del self.properties("BillingDlq")["MessageRetentionPeriod"]
        self.one("BillingDlq", "1209600")

    def test_a_setting_of_one_function_goes_before_the_common_one(self):
        self.properties("BillingFunction")["Environment"]["Variables"]["INBOX_WINDOW_DAYS"] = 80
        self.one("BillingFunction", "88")

    def test_provisioned_pollers_limit_the_concurrency(self):
        mapping = self.event("BillingFunction", "Messages")
        del mapping["ScalingConfig"]
        mapping["ProvisionedPollerConfig"] = {"MinimumPollers": 2, "MaximumPollers": 10}
        self.assertEqual(check(self.template), [])

    def test_a_standard_topic_into_a_fifo_queue(self):
        self.read("fifo.yaml")
        self.template["Resources"]["Standard"] = {"Type": "AWS::SNS::Topic", "Properties": {"DisplayName": "orders"}}
        self.properties("OrderProjectionSubscription")["TopicArn"] = {"Ref": "Standard"}
        del self.properties("TopicMayWriteToQueues")["PolicyDocument"]["Statement"][0]["Condition"]
        self.one("OrderProjectionSubscription", "standard topic", "FIFO queue")

    def test_a_dead_letter_queue_of_the_other_kind(self):
        """Of a subscription: cfn-lint itself finds such a queue (E3502)."""
        self.read("fifo.yaml")
        dead = {"Fn::GetAtt": ["OutboxRelayDlq", "Arn"]}
        self.properties("OrderProjectionSubscription")["RedrivePolicy"]["deadLetterTargetArn"] = dead
        self.assertIn("a FIFO subscription needs a FIFO dead-letter queue", check(self.template)[0])

    def test_false_as_a_text_or_a_default_is_not_fifo(self):
        self.template["Parameters"]["Fifo"] = {"Type": "String", "Default": "false"}
        for value in ("false", {"Ref": "Fifo"}, {"Fn::If": ["KeepsRows", True, False]}):
            self.properties("OrdersTopic")["FifoTopic"] = self.properties("BillingQueue")["FifoQueue"] = value
            self.assertEqual(check(self.template), [], value)

    def test_settings_from_parameters_and_mappings(self):
        self.template["Parameters"] |= {"Missing": {"Default": "breaching"}, "View": {"Default": "KEYS_ONLY"}}
        for each in self.template["Resources"].values():
            if each.get("Properties", {}).get("MetricName") == "BacklogAge":
                each["Properties"]["TreatMissingData"] = {"Ref": "Missing"}
        self.event("OutboxRelayFunction", "Rows")["StartingPosition"] = {"Fn::FindInMap": ["Stages", "dev", "Position"]}
        self.assertEqual(check(self.template), [])
        self.properties("OutboxTable")["StreamSpecification"]["StreamViewType"] = {"Ref": "View"}
        self.one("KEYS_ONLY")

    def test_a_fifo_topic_without_the_suffix(self):
        for name in (None, "orders", {"Fn::Sub": "${AWS::StackName}-orders"}):
            self.read("fifo.yaml")
            self.properties("OrdersTopic")["TopicName"] = name
            self.one("OrdersTopic", ".fifo")

    def test_a_visibility_timeout_below_six_function_timeouts(self):
        self.properties("BillingQueue")["VisibilityTimeout"] = 29
        self.one("BillingQueue", "BillingFunction", "29 s", "5 s")
        self.setUp()
        self.properties("BillingFunction")["Timeout"] = 30
        self.one("BillingQueue", "30 s")
        self.setUp()
        self.event("BillingFunction", "Messages")["MaximumBatchingWindowInSeconds"] = 1
        self.one("BillingQueue", "window of 1 s")
        self.setUp()
        self.event("BillingFunction", "Messages")["Queue"] = {"Fn::Sub": "${BillingQueue.Arn}"}
        self.properties("BillingQueue")["VisibilityTimeout"] = 29
        self.one("BillingQueue", "29 s")

    def test_a_consumer_without_a_limit_of_concurrency(self):
        del self.event("BillingFunction", "Messages")["ScalingConfig"]
        self.one("BillingFunction.Messages", "MaximumConcurrency")

    def test_a_stream_whose_arn_is_written_out(self):
        arn = "arn:aws:dynamodb:us-east-1:123456789012:table/outbox/stream/2026-12-01T00:00:00.000"
        for stream in (arn, {"Fn::Sub": arn}):
            self.event("OutboxRelayFunction", "Rows")["Stream"] = stream
            self.one("OutboxRelayFunction.Rows", "StreamArn")

    def test_a_queue_whose_key_sns_may_not_use(self):
        allow = lambda *actions: {
            "Effect": "Allow", "Principal": {"Service": "sns.amazonaws.com"}, "Action": [*actions], "Resource": "*"
        }
        key = {"Type": "AWS::KMS::Key", "Properties": {"KeyPolicy": {"Statement": []}}}
        alias = {"Type": "AWS::KMS::Alias", "Properties": {"TargetKeyId": {"Ref": "Key"}}}
        self.template["Resources"] |= {"Key": key, "Alias": alias}
        for queue in ("BillingQueue", "BillingDlq"):
            for reference in ("alias/aws/sqs", {"Ref": "Key"}, {"Fn::GetAtt": ["Key", "Arn"]}, {"Ref": "Alias"}):
                self.properties(queue)["KmsMasterKeyId"] = reference
                self.one("BillingSubscription", queue, "kms:GenerateDataKey")
            for actions, problems in ((["kms:Decrypt"], 1), (["kms:GenerateDataKey*", "kms:Decrypt"], 0), (["kms:*"], 0)):
                key["Properties"]["KeyPolicy"]["Statement"] = [allow(*actions)]
                self.assertEqual(len(check(self.template)), problems, actions)
            [statement] = key["Properties"]["KeyPolicy"]["Statement"]
            del statement["Action"]
            statement["NotAction"] = "kms:ScheduleKeyDeletion"
            self.assertEqual(check(self.template), [])
            key["Properties"]["KeyPolicy"]["Statement"] = []
            del self.properties(queue)["KmsMasterKeyId"]

    def test_messages_and_calls_that_expire(self):
        for table, setting in (("PendingCallsTable", "PENDING_CALLS_TABLE"), ("QuarantineTable", "QUARANTINE_TABLE")):
            self.setUp()
            self.properties(table)["TimeToLiveSpecification"] = {"AttributeName": "expires_at", "Enabled": True}
            self.one(table, f"{setting} has a TTL")

    def test_each_consumer_gets_the_events_that_it_handles(self):
        filters = {
            name: resource["Properties"]["FilterPolicy"]["event_type"]
            for name, resource in self.template["Resources"].items()
            if "FilterPolicy" in (resource.get("Properties") or {})
        }
        self.assertEqual(
            filters,
            {
                "BillingSubscription": ["OrderPlaced", "StockRejected", "PaymentDeclined"],
                "InventorySubscription": ["OrderPlaced", "PaymentDeclined", "PaymentOverdue"],
                "PaymentSubscription": ["StockReserved"],
                "NotificationSubscription": ["PaymentCaptured"],
            },
        )

    def test_a_queue_that_its_topic_may_not_write_to(self):
        for queue in ("BillingQueue", "BillingDlq"):
            self.setUp()
            self.properties("OnlyTheTopicMayWriteToQueues")["Queues"].remove({"Ref": queue})
            self.one(queue, "messages of BillingSubscription are lost")
            # Other ways to allow it.
            for principal in ({"Service": "sns.amazonaws.com"}, "*", {"AWS": "*"}):
                statement = {"Effect": "Allow", "Principal": principal, "Action": "sqs:*", "Resource": "*"}
                inline = {"Queue": {"Ref": queue}, "PolicyDocument": {"Statement": [statement]}}
                self.template["Resources"]["Inline"] = {"Type": "AWS::SQS::QueueInlinePolicy", "Properties": inline}
                self.assertEqual(check(self.template), [])
            statement["Action"] = "sqs:ReceiveMessage"
            self.one(queue)

    def test_the_publishers_may_publish_to_the_routes_and_nowhere_else(self):
        routes = self.template["Globals"]["Function"]["Environment"]["Variables"]["ROUTES"]["Fn::Sub"]
        named = sorted(re.findall(r"\$\{(\w+)\}", routes))
        self.assertEqual(named, ["OrdersTopic"])
        allowed = {
            name: [target["Ref"] for target in as_list(statement["Resource"])]
            for name, resource in self.template["Resources"].items()
            for statement in statements(resource)
            if statement["Effect"] == "Allow" and "sns:Publish" in statement["Action"]
        }
        self.assertEqual(allowed, {"PublisherPolicy": named, "OperatorPolicy": named})
        for role in ("OutboxRelayRole", "OutboxSweeperRole"):
            self.assertEqual(self.properties(role)["ManagedPolicyArns"], [{"Ref": "PublisherPolicy"}])

    def test_nobody_else_may_send_events(self):
        self.only_these_may_send("OutboxRelayRole", "OutboxSweeperRole")
        self.read("fifo.yaml")
        self.only_these_may_send("OutboxRelayFunctionRole", "OutboxSweeperFunctionRole")

    def only_these_may_send(self, *publishers: str):
        """Whatever other roles allow: a denial in the policy of a topic or queue is stronger."""
        denied = {}
        for resource in self.template["Resources"].values():
            if resource["Type"] in ("AWS::SNS::TopicPolicy", "AWS::SQS::QueuePolicy"):
                targets = resource["Properties"].get("Topics") or resource["Properties"]["Queues"]
                for statement in statements(resource["Properties"]):
                    if statement["Effect"] == "Deny":
                        self.assertEqual(statement["Principal"], "*")
                        condition = statement["Condition"]["StringNotEquals"]["aws:PrincipalArn"]
                        senders = [each.get("Ref") or each["Fn::GetAtt"][0] for each in as_list(condition)]
                        denied |= {target["Ref"]: (statement["Action"], senders) for target in targets}
        for name, resource in self.template["Resources"].items():
            if resource["Type"] == "AWS::SNS::Topic":
                self.assertEqual(
                    denied[name], ("sns:Publish", [*publishers, "OperatorRoleArn"])
                )
            # The relay's dead-letter queue has positions of stream records, and nobody reads events from it.
            elif resource["Type"] == "AWS::SQS::Queue" and name != "OutboxRelayDlq":
                self.assertEqual(denied[name], ("sqs:SendMessage", ["OperatorRoleArn"]))

    def test_every_queue_has_an_alarm(self):
        for template in ("template.yaml", "../tests/install/flat-starter.yaml"):
            self.read(template)
            alarms = {
                (properties["Dimensions"][0]["Value"]["Fn::GetAtt"][0], properties["MetricName"])
                for resource in self.template["Resources"].values()
                if (properties := resource.get("Properties") or {}).get("Namespace") == "AWS/SQS"
            }
            for name, resource in self.template["Resources"].items():
                if resource["Type"] == "AWS::SQS::Queue":
                    dlq = name.endswith("Dlq")
                    metric = "ApproximateNumberOfMessagesVisible" if dlq else "ApproximateAgeOfOldestMessage"
                    self.assertIn((name, metric), alarms)

    def test_every_consumer_and_publisher_has_alarms_on_failures(self):
        for template, consumers in (("template.yaml", 5), ("../tests/install/flat-starter.yaml", 1)):
            self.read(template)
            resources = self.template["Resources"].values()
            alarms = [each["Properties"] for each in resources if each["Type"] == "AWS::CloudWatch::Alarm"]
            of = lambda metric: [
                (alarm["Dimensions"][0]["Name"], str(alarm["Dimensions"][0]["Value"]))
                for alarm in alarms
                if alarm["MetricName"] == metric
            ]
            names = {value for dimension, value in of("Quarantined") if dimension == "consumer"}
            self.assertEqual(len(names), consumers)
            self.assertEqual({value for _, value in of("Receives")}, names)
            self.assertEqual(len(of("Errors")), consumers)
            publishers = {value for dimension, value in of("Quarantined") if dimension == "relay"}
            self.assertEqual(publishers, {"{'Ref': 'OutboxRelayFunction'}", "{'Ref': 'OutboxSweeperFunction'}"})
            self.assertEqual(of("IteratorAge"), [("FunctionName", "{'Ref': 'OutboxRelayFunction'}")])
            for metric in ("BacklogAge", "Published"):
                self.assertEqual(of(metric), [("relay", "{'Ref': 'OutboxSweeperFunction'}")])

    def test_a_producer_can_wait_for_its_commit(self):
        """`Outbox::commit` waits for 5 seconds before it returns that the outcome is unknown."""
        for template, name in (("template.yaml", "OrderApiFunction"), ("../tests/install/flat-starter.yaml", "PlaceOrderFunction")):
            self.read(template)
            self.assertGreaterEqual(self.properties(name)["Timeout"], 10)

    def test_no_table_is_deleted_by_mistake(self):
        for name, resource in self.template["Resources"].items():
            if resource["Type"] == "AWS::DynamoDB::Table":
                self.assertEqual(resource["Properties"]["DeletionProtectionEnabled"], {"Ref": "DeletionProtection"}, name)
                self.assertEqual(resource["DeletionPolicy"], "Retain", name)

    def test_queues_with_events_outlive_the_stack(self):
        for template in ("template.yaml", "fifo.yaml"):
            self.read(template)
            for name, resource in self.template["Resources"].items():
                if resource["Type"] == "AWS::SQS::Queue" and name != "OutboxRelayDlq":
                    self.assertEqual((resource["DeletionPolicy"], resource["UpdateReplacePolicy"]), ("RetainExceptOnCreate", "Retain"))

    def test_tables_of_the_fifo_system_outlive_the_stack(self):
        self.read("fifo.yaml")
        tables = [each for each in self.template["Resources"].values() if each["Type"].endswith("Table")]
        self.assertEqual({each.get("DeletionPolicy") for each in tables}, {"Retain"})

    def test_two_stacks_of_an_account_have_no_name_in_common(self):
        chosen = [f"{kind}Name" for kind in ("Alarm", "Dashboard", "Function", "LogGroup", "Queue", "Role", "Table", "Topic")]
        for template in ("template.yaml", "fifo.yaml"):
            self.read(template)
            for name, resource in self.template["Resources"].items():
                for value in (resource["Properties"].get(each) for each in chosen):
                    self.assertNotIsInstance(value, str, name)
                    if "Fn::Sub" in (value or ()):
                        self.assertIn("${AWS::StackName}", value["Fn::Sub"], name)

    def test_no_role_may_do_anything_to_everything(self):
        for name, resource in self.template["Resources"].items():
            if resource["Type"] in ("AWS::IAM::Role", "AWS::IAM::ManagedPolicy"):
                for statement in statements(resource["Properties"].get("Policies", resource["Properties"])):
                    self.assertFalse([each for each in as_list(statement["Action"]) if "*" in each], name)
                    self.assertNotEqual(statement["Resource"], "*", name)

    def test_each_function_may_use_its_own_rows_only(self):
        for name, resource in self.template["Resources"].items():
            if resource["Type"] == "AWS::Serverless::Function" and name != "OutboxTimersFunction":  # which has no rows of its own
                role = resource["Properties"]["Role"]["Fn::GetAtt"][0]
                function = resource["Properties"]["FunctionName"]["Fn::Sub"]
                # Relay and sweeper use the name of the function, and the others a name in their code.
                owner = function if "-outbox-" in function else function.removeprefix("${AWS::StackName}-")
                keys = {
                    tuple(key["Fn::Sub"] if isinstance(key, dict) else key for key in like["dynamodb:LeadingKeys"])
                    for statement in statements(self.properties(role))
                    if (like := statement.get("Condition", {}).get("ForAllValues:StringLike"))
                }
                variables = resource["Properties"].get("Environment", {}).get("Variables", {})
                events = {("Order#*",)} if "EVENT_SOURCE" in variables else set()
                is_claiming = "CONSUMER_NAME" in variables and "TIMERS_TABLE" in variables
                marks = {("#claim#*", *(key for (key,) in events))} if is_claiming else set()
                self.assertEqual(keys, {(f"{owner}#*",)} | events | marks, name)

    def test_a_role_that_may_use_every_functions_rows(self):
        whole = self.template
        for keys in (None, ["*"], ["billing*"], ["billing#*", "*#*"]):
            self.template = copy.deepcopy(whole)
            own = next(
                each
                for each in statements(self.properties("BillingRole"))
                if "ForAllValues:StringLike" in each.get("Condition", {})
            )
            own["Condition"] = {"ForAllValues:StringLike": {"dynamodb:LeadingKeys": keys}} if keys else {}
            problems = check(self.template)
            self.assertEqual(len(problems), 2, problems)
            self.assertIn("BillingRole: allows access to every function's rows in InboxTable", problems[0])
        self.template = copy.deepcopy(whole)
        scan = {"Effect": "Allow", "Action": "dynamodb:Scan", "Resource": {"Fn::GetAtt": ["PendingCallsTable", "Arn"]}}
        self.properties("PublisherPolicy")["PolicyDocument"]["Statement"].append(scan)
        self.one("PublisherPolicy", "PendingCallsTable", "Scan")

    def test_wide_permissions(self):
        whole = self.template = json.loads(read("../tests/install/flat-starter.yaml"))
        arn = "arn:aws:dynamodb:eu-central-1:123456789012:table/*"
        allow = lambda action, resource: {"Statement": [{"Effect": "Allow", "Action": action, "Resource": resource}]}
        for policy, tables in (
            ({"DynamoDBCrudPolicy": {"TableName": {"Ref": "InboxTable"}}}, ["InboxTable"]),
            ({"DynamoDBReadPolicy": {"TableName": {"Ref": "OutboxTable"}}}, []),
            ({"DynamoDBWritePolicy": {"TableName": {"Ref": "OutboxTable"}}}, ["OutboxTable"]),
            ({"DynamoDBCrudPolicy": {"TableName": {"Ref": "AccountsTable"}}}, []),
            (allow("dynamodb:*", "*"), ["InboxTable", "OutboxTable", "QuarantineTable"]),
            (allow("dynamodb:UpdateItem", arn), ["InboxTable", "QuarantineTable"]),
            (allow("dynamodb:PutItem", {"Fn::Sub": "${InboxTable.Arn}"}), ["InboxTable"]),
            (allow("dynamodb:ListTables", "*"), []),
            (allow("xray:PutTraceSegments", "*"), []),
        ):
            self.template = copy.deepcopy(whole)
            self.properties("ChargeOrderFunction")["Policies"].append(policy)
            problems = check(self.template)
            self.assertEqual(re.findall(r"rows in (\w+)", str(problems)), tables, policy)
            self.assertEqual(len(problems), len(tables))

    def test_a_producer_that_may_announce_everything(self):
        for statement in statements(self.properties("InventoryRole")):
            if statement.get("Resource") == {"Fn::GetAtt": ["OutboxTable", "Arn"]}:
                del statement["Condition"]["ForAllValues:StringLike"]
        self.one("InventoryRole", "OutboxTable", "aggregate type")

    def test_a_rule_of_an_event_bus(self):
        with tempfile.NamedTemporaryFile("w", suffix=".yaml", dir=INFRA) as file:
            file.write((INFRA / "fifo.yaml").read_text().replace("Resources:\n", f"Resources:\n{EVENT_BUS}", 1))
            file.flush()
            command = [Path(sys.executable).with_name("cfn-lint"), "--append-rules", "check/rules", "--", file.name]
            done = subprocess.run(command, cwd=INFRA, stdout=subprocess.PIPE, text=True)
            self.assertEqual(done.returncode, 0, done.stdout)
            self.read(Path(file.name).name)
        for queue in ("BillingQueue", "BillingDlq"):
            self.properties(queue)["KmsMasterKeyId"] = "alias/aws/sqs"
            self.one(queue, "events.amazonaws.com", "KMS")
            del self.properties(queue)["KmsMasterKeyId"]
        del self.properties("BillingRule")["Targets"][0]["DeadLetterConfig"]
        self.one("BillingRule", "DeadLetterConfig")
        self.properties("BillingQueuePolicy")["Queues"].pop(0)
        self.assertEqual(len(check(self.template)), 2)

    def test_a_subscription_without_a_redrive_policy(self):
        del self.properties("BillingSubscription")["RedrivePolicy"]
        self.one("BillingSubscription", "RedrivePolicy")
        self.setUp()
        inline = {"Protocol": "sqs", "Endpoint": {"Fn::GetAtt": ["BillingQueue", "Arn"]}}
        self.properties("OrdersTopic")["Subscription"] = [inline]
        self.one("OrdersTopic.Subscription", "RedrivePolicy")

    def set_filter(self, pattern):
        self.event("OutboxRelayFunction", "Rows")["FilterCriteria"] = {"Filters": [{"Pattern": pattern}]}

    def test_filters_that_drop_new_rows(self):
        for pattern in (
            '{"eventName":["insert"]}',
            '{"EventName":["INSERT"]}',
            '{"eventName":[{"anything-but":["INSERT"]}]}',
            '{"$or":[{"eventName":[{"prefix":"MOD"}]},{"eventName":[{"exists":false}]}]}',
            {"Fn::Sub": '{"eventName":["REMOVE"],"awsRegion":["${AWS::Region}"]}'},
        ):
            with self.subTest(pattern):
                self.set_filter(pattern)
                self.one("FilterCriteria", "no INSERT")

    def test_filters_that_can_pass_new_rows(self):
        for pattern in (
            '{"eventName":[{"anything-but":["MODIFY","REMOVE"]}]}',
            '{"eventName":[{"equals-ignore-case":"insert"}]}',
            '{"$or":[{"eventName":["MODIFY"]},{"eventName":[{"prefix":"INS"}]}]}',
            '{"dynamodb":{"NewImage":{"route":{"S":["Order"]}},"OldImage":{"pk":{"S":[{"exists":false}]}}}}',
            {"Fn::Sub": '{"eventName":["${Name}"]}'},
            {"Fn::ImportValue": "pattern"},
            {"Fn::If": ["KeepsRows", '{"eventName":["MODIFY"]}', '{"eventName":["INSERT"]}']},
        ):
            with self.subTest(pattern):
                self.set_filter(pattern)
                self.assertEqual(check(self.template), [])

    def test_a_producer_can_filter_the_stream_of_another_stack(self):
        self.set_filter('{"eventName":["MODIFY"]}')
        self.event("OutboxRelayFunction", "Rows")["Stream"] = {"Fn::ImportValue": "orders"}
        self.properties("OutboxRelayFunction")["Environment"]["Variables"]["EVENT_SOURCE"] = "/orders"
        self.assertEqual(check(self.template), [])

    def test_the_keys_of_a_conditional_index(self):
        table = self.properties("QuarantineTable")
        key = table["GlobalSecondaryIndexes"][0]["KeySchema"][0]
        for items in (table["GlobalSecondaryIndexes"], table["AttributeDefinitions"]):
            items[-1] = {"Fn::If": ["KeepsRows", items[-1], {"Ref": "AWS::NoValue"}]}
        for name in ("owner", {"Fn::ImportValue": "key"}):
            key["AttributeName"] = name
            self.assertEqual(check(self.template), [])
        key["AttributeName"] = "pk"
        self.one("QuarantineTable", "by_owner", "partition key owner")

    def test_keys_only(self):
        self.properties("OutboxTable")["StreamSpecification"]["StreamViewType"] = "KEYS_ONLY"
        self.one("OutboxTable", "KEYS_ONLY")


if __name__ == "__main__":
    unittest.main()
