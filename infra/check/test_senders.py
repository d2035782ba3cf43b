"""The nested applications keep events in order, admit other senders and take a filter policy, and the rules understand all three."""

import re
import unittest

from test_nested import STARTER, check
from test_shared import plain, system_of
from test_timers import of_consumer, starter

FIFO = ("Fifo: 'false'", "Fifo: 'true'")
ARN = "arn:${AWS::Partition}:events:${AWS::Region}:${AWS::AccountId}:rule/"
RULE = """  Bus: { Type: AWS::Events::EventBus, Properties: { Name: platform } }
  Delivery:
    Type: AWS::Events::Rule
    Properties:
      Name: delivery
      EventBusName: !Ref Bus
      EventPattern: { detail-type: [Delivered] }
      Targets: [{ Id: a, Arn: !GetAtt ChargeOrder.Outputs.QueueArn, DeadLetterConfig: { Arn: !GetAtt ChargeOrder.Outputs.DlqArn } }]
"""
TOPIC = """  Other: { Type: AWS::SNS::Topic }
  OtherSubscription:
    Type: AWS::SNS::Subscription
    Properties:
      TopicArn: !Ref Other
      Protocol: sqs
      Endpoint: !GetAtt ChargeOrder.Outputs.QueueArn
      RedrivePolicy: { deadLetterTargetArn: !GetAtt ChargeOrder.Outputs.DlqArn }
"""
PIPE_ROLE = """  PipeRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: '2012-10-17'
        Statement: [{ Effect: Allow, Principal: { Service: pipes.amazonaws.com }, Action: sts:AssumeRole }]
"""
POLICY = """  OwnPolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!GetAtt ChargeOrder.Outputs.QueueUrl]
      PolicyDocument:
        Statement:
          - Effect: Allow
            Principal: { Service: sns.amazonaws.com }
            Action: sqs:SendMessage
            Resource: '*'
            Condition: { ArnEquals: { 'aws:SourceArn': [!ImportValue till-topic] } }
"""
TOPIC_POLICY = """  OwnPolicy:
    Type: AWS::SNS::TopicPolicy
    Properties:
      Topics: [!GetAtt Outbox.Outputs.Topic]
      PolicyDocument:
        Statement:
          - { Effect: Allow, Principal: { AWS: '111122223333' }, Action: sns:Subscribe, Resource: '*' }
"""
STORED = "{ Type: 'AWS::SSM::Parameter::Value<String>', Default: /till }"
PARAMETERS = "\nParameters:\n", f"\nParameters:\n  Till: {{ Type: String }}\n  Stored: {STORED}\n"
# Only the deployment knows these.
ELSEWHERE = (
    "!ImportValue till-topic",
    "{ Fn::ImportValue: !Sub '${Till}-topic' }",
    "'{{resolve:ssm:/till}}'",
    "!Ref Till",
    "!Ref Stored",
    "!FindInMap [Stages, !Ref Till, Topic]",
    "!If [IsEmulator, !ImportValue test-topic, !ImportValue till-topic]",
)


def subscription_to(topic):
    return with_resources(TOPIC.partition("\n")[2].replace("!Ref Other", topic))


def with_resources(text):
    return "\nResources:\n", f"\nResources:\n{text}"


class Fifo(unittest.TestCase):
    def test_one_switch_orders_the_way_from_relay_to_consumer(self):
        file = starter(self, FIFO)
        self.assertEqual(check(file, all_rules=True), [])
        system = system_of(file)
        [subscription] = (each for _, each in system.of("AWS::SNS::Subscription") if each["Protocol"] == "sqs")
        self.assertTrue(system.is_fifo(subscription["TopicArn"]) and system.is_fifo(subscription["Endpoint"]))
        self.assertIn("Outbox/FifoTopic", plain(system.settings("Outbox/OutboxRelayFunction")["ROUTES"]))
        self.assertEqual([queue for _, queue, _ in system.queues()], ["ChargeOrder/Queue", "ChargeOrder/FifoQueue"])

    def test_a_consumer_follows_its_own_topic(self):
        own = with_resources("  Own: { Type: AWS::SNS::Topic, Properties: { TopicName: own.fifo, FifoTopic: true } }\n")
        for changes, is_fifo in (
            ([of_consumer("Topic: arn:aws:sns:us-east-1:123456789012:orders.fifo")], True),
            ([of_consumer("Topic: !Ref Own"), own], True),
            ([of_consumer("Topic: !GetAtt Outbox.Outputs.Topic"), FIFO], True),
            ([of_consumer("Topic: arn:aws:sns:us-east-1:123456789012:orders"), FIFO], False),
            ([of_consumer("Topic: none"), FIFO], False),
        ):
            file = starter(self, *changes)
            self.assertEqual("ChargeOrder/FifoQueue" in system_of(file).resources, is_fifo, changes)
            self.assertEqual(check(file), [], changes)

    def test_the_switch_can_be_a_parameter(self):
        parameter = ("\nParameters:\n", "\nParameters:\n  Ordered: { Type: String, Default: 'true' }\n")
        self.assertEqual(check(starter(self, parameter, ("Fifo: 'false'", "Fifo: !Ref Ordered")), all_rules=True), [])


class Senders(unittest.TestCase):
    def lost(self, *changes):
        return [message for rule, _, message in check(starter(self, *changes), all_rules=True) if rule != "I9120"]

    def test_a_consumers_queue_is_the_dead_letter_queue_only_of_the_listed_queues(self):
        def policies(file):
            system = system_of(file)
            return [system.properties({"Ref": queue}).get("RedriveAllowPolicy") for _, queue, _ in system.queues()]

        nobody, returns = {"redrivePermission": "denyAll"}, "arn:aws:sqs:us-east-1:123456789012:returns"
        self.assertEqual(policies(starter(self, FIFO)), [nobody] * 2)
        listed = {"redrivePermission": "byQueue", "sourceQueueArns": [returns]}
        self.assertEqual(policies(starter(self, FIFO, of_consumer(f"SenderQueues: {returns}"))), [listed] * 2)
        for name, count in (("template.yaml", 5), ("fifo.yaml", 1)):
            self.assertEqual(policies(STARTER.parents[1] / "infra" / name), [nobody] * count)

    def test_one_parameter_admits_a_rule(self):
        for path in ("${Bus}/delivery", "platform/delivery", "platform/*", f"other, {ARN}platform/delivery"):
            for fifo in ([], [FIFO]):
                self.assertEqual(self.lost(with_resources(RULE), of_consumer(f"SenderRules: !Sub '{ARN}{path}'"), *fifo), [], path)

    def test_the_rule_in_the_documentation_is_admitted(self):
        page = (STARTER.parents[1] / "docs" / "how-to" / "deploy.md").read_text()
        parameter, rule = re.search(r"(SenderRules: [^\n]*).*?(  DeliveryRule:.*?)```", page, re.DOTALL).groups()
        resources = RULE.partition("  Delivery:")[0] + rule.replace("Billing", "ChargeOrder")
        self.assertEqual(self.lost(with_resources(resources), of_consumer(parameter)), [])

    def test_the_queue_denies_a_pipe_without_the_parameter_in_the_documentation(self):
        page = (STARTER.parents[1] / "docs" / "how-to" / "deploy.md").read_text()
        parameter, policy = re.search(r"`(Senders: [^`]*)`.*?(  PipeSends:.*?)```", page, re.DOTALL).groups()
        resources = with_resources(PIPE_ROLE + policy.replace("Meters", "ChargeOrder"))

        def exempted(*changes):
            document = system_of(starter(self, *changes)).properties({"Ref": "ChargeOrder/QueuePolicy"})["PolicyDocument"]
            [denial] = (each for each in document["Statement"] if each["Effect"] == "Deny")
            return str(denial["Condition"]["StringNotLike"]["aws:PrincipalArn"])

        self.assertNotIn("PipeRole", exempted(resources))
        self.assertIn("PipeRole", exempted(resources, of_consumer(parameter)))
        self.assertEqual(self.lost(resources, of_consumer(parameter)), [])

    def test_a_rule_that_is_not_admitted_is_found(self):
        for parameter, rule in (
            ("BatchSize: 10", RULE),
            (f"SenderRules: !Sub '{ARN}platform/deliverry'", RULE),
            (f"SenderRules: !Sub '{ARN}delivery'", RULE),
            (f"SenderRules: !Sub '{ARN}platfrom/delivery'", RULE),
            (f"SenderRules: !Sub '{ARN}platform/delivery'", RULE.replace("      Name: delivery\n", "")),
        ):
            queue, dead_letters = self.lost(with_resources(rule), of_consumer(parameter))
            self.assertIn("SenderRules of ChargeOrder", queue)
            self.assertIn("ChargeOrder/Dlq", dead_letters)

    def test_a_rule_with_a_role_needs_a_policy_only_for_its_dead_letters(self):
        [message] = self.lost(with_resources(RULE.replace("Id: a,", "Id: a, RoleArn: arn:aws:iam::123456789012:role/rule,")))
        self.assertIn("ChargeOrder/Dlq", message)

    def test_one_parameter_admits_another_topic(self):
        self.assertEqual(self.lost(with_resources(TOPIC), of_consumer("SenderTopics: !Ref Other")), [])
        self.assertIn("SenderTopics of ChargeOrder", self.lost(with_resources(TOPIC))[0])

    def test_a_topic_that_only_the_deployment_knows_must_be_admitted(self):
        for topic in ELSEWHERE:
            with self.subTest(topic):
                self.assertIn("SenderTopics of ChargeOrder", self.lost(PARAMETERS, subscription_to(topic))[0])
                self.assertEqual(self.lost(PARAMETERS, subscription_to(topic), of_consumer(f"SenderTopics: {topic}")), [])

    def test_no_other_topic_admits_an_imported_one(self):
        for changes in (
            [FIFO],
            [of_consumer("Topic: !ImportValue shop-topic")],
            [of_consumer("Topic: arn:aws:sns:us-east-1:123456789012:shop")],
            [with_resources(TOPIC), of_consumer("SenderTopics: !Ref Other"), ("OtherSubscription", "Admitted")],
        ):
            queue, _ = self.lost(*changes, subscription_to("!ImportValue till-topic"))
            self.assertIn("SenderTopics of ChargeOrder", queue)

    def test_a_second_policy_of_the_queue_names_the_parameter(self):
        for changes in ([], [subscription_to("!ImportValue till-topic")], [of_consumer("Topic: !ImportValue shop-topic")]):
            found = [each for each in check(starter(self, with_resources(POLICY), *changes)) if each[0] == "E9139"]
            self.assertEqual([(place, "SenderTopics" in message) for _, place, message in found], [("OwnPolicy", True)], changes)

    def test_a_second_policy_that_loses_nothing_passes(self):
        self.assertEqual(self.lost(with_resources(POLICY.replace("till-topic]", "till-topic, !GetAtt Outbox.Outputs.Topic]"))), [])
        self.assertEqual(check(starter(self, with_resources(POLICY), of_consumer("Topic: none"))), [])

    def test_a_second_policy_of_the_topic_names_the_parameter(self):
        for fifo in ([], [FIFO]):
            [message] = self.lost(with_resources(TOPIC_POLICY), *fifo)
            self.assertIn("SubscriberAccounts or Senders of Outbox", message)
        self.assertEqual(self.lost(with_resources(TOPIC_POLICY.replace("!GetAtt Outbox.Outputs.Topic", "!Ref AlarmTopic"))), [])
        deny = "          - { Effect: Deny, Principal: { AWS: '111122223333' }, Action: sns:Publish, Resource: '*' }\n"
        self.assertEqual(self.lost(with_resources(TOPIC_POLICY + deny)), [])

    def test_an_alarm_watches_what_a_rule_or_another_topic_cannot_deliver(self):
        for parameter, alarm, expected in (
            (f"SenderRules: !Sub '{ARN}platform/delivery, {ARN}other'", "Rule", {"EventBusName": "platform", "RuleName": "delivery"}),
            ("SenderRules: arn:aws:events:us-east-1:123456789012:rule/delivery", "Rule", {"RuleName": "delivery"}),
            ("SenderTopics: arn:aws:sns:us-east-1:123456789012:other", "Topic", {"TopicName": "other"}),
        ):
            system = system_of(starter(self, of_consumer(parameter)))
            dimensions = system.properties({"Ref": f"ChargeOrder/Sender{alarm}Alarm"})["Dimensions"]
            self.assertEqual({each["Name"]: each["Value"] for each in dimensions}, expected)

    def test_a_name_instead_of_an_arn_and_a_list_instead_of_a_text_are_refused(self):
        for parameter, problem in (
            ("SenderBuckets: arn:aws:s3:::scans, labels", "must be ARNs of buckets, not their names"),
            ("KmsKey: alias/shop", "must be the ARN of a key"),
            ("SenderBuckets: [arn:aws:s3:::scans]", "must be one text, with commas"),
        ):
            self.assertEqual([problem in each for each in self.lost(of_consumer(parameter))], [True], parameter)
        self.assertEqual(self.lost(of_consumer("SenderBuckets: arn:aws:s3:::scans , arn:aws:s3:::labels")), [])

    def test_a_filter_policy_is_json_text_instead_of_event_types(self):
        for parameters, problem in (
            ("""FilterPolicy: '{"tenant": ["acme"]}'""", None),
            ("""FilterPolicy: !Sub '{"tenant": ["${AWS::StackName}"]}'""", None),
            ("FilterPolicy: { tenant: [acme] }", "must be a JSON object in quotes"),
            ("FilterPolicy: '{tenant: [acme]}'", "must be a JSON object in quotes"),
            ("""FilterPolicy: '{"tenant": ["acme"]}'\n        EventTypes: OrderPlaced""", "replaces EventTypes"),
        ):
            found = self.lost(of_consumer(parameters))
            self.assertEqual([problem in each for each in found], [True] if problem else [], parameters)

    def test_only_a_filter_policy_that_lists_types_has_an_alarm_on_unhandled_events(self):
        for types, has_alarm in (('[ "OrderPlaced" ]', True), ('[\n          "OrderPlaced"]', True), ('[{"prefix": "Order"}]', False)):
            file = starter(self, of_consumer(f"""FilterPolicy: |\n          {{ "event_type": {types} }}"""))
            self.assertEqual(("ChargeOrder/UnhandledAlarm" in system_of(file).resources, check(file)), (has_alarm, []))
