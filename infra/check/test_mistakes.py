"""The lint rules find what mistakes.json says."""

import json
import unittest
from pathlib import Path
from types import SimpleNamespace

import oncebox_lint
from cfnlint.helpers import create_rules

CASES = json.loads(Path(__file__).with_name("mistakes.json").read_text())
RULES = [rule for rule in create_rules(oncebox_lint) if rule.id != "I9134"]  # test_timers.py has that one
DAY = 86_400
OLD_STREAM = "arn:aws:dynamodb:r:1:table/outbox/stream/2020"


def resource(kind, **properties):
    return {"Type": f"AWS::{kind}", "Properties": {name: value for name, value in properties.items() if value is not None}}


def only(condition, value):
    return value if condition else None


def ref(name):
    return {"Ref": name}


def arn(name):
    return {"Fn::GetAtt": [name, "Arn"]}


def function(settings, **properties):
    variables = {name: value for name, value in settings.items() if value is not None}
    return resource("Lambda::Function", Environment={"Variables": variables}, **properties)


def mapping(system, kind, **properties):
    reports = only(system[f"{kind}.reports_failures"], ["ReportBatchItemFailures"])
    return resource("Lambda::EventSourceMapping", Enabled=system[f"{kind}.enabled"], FunctionResponseTypes=reports, **properties)


def key_schema(keys):
    return [{"AttributeName": key, "KeyType": kind} for key, kind in zip(keys, ("HASH", "RANGE"), strict=False)]


def tables(system):
    for name in ("inbox", "quarantine", "pending_calls", "outbox", *["timers"] * system["timers.exists"]):
        keys, ttl, stream = (system.get(f"{name}.{each}") for each in ("keys", "ttl", "stream"))
        index_keys = dict(system.get(f"{name}.index_keys", []))
        types = index_keys | dict.fromkeys(keys, system[f"{name}.key_type"])
        yield name, resource(
            "DynamoDB::Table",
            KeySchema=key_schema(keys),
            AttributeDefinitions=[{"AttributeName": key, "AttributeType": kind} for key, kind in types.items()],
            GlobalSecondaryIndexes=[{"IndexName": index, "KeySchema": key_schema(index_keys)} for index in system[f"{name}.indexes"]],
            TimeToLiveSpecification=only(ttl, {"AttributeName": ttl, "Enabled": True}),
            StreamSpecification=only(stream, {"StreamViewType": stream}),
        )


def queues(system):
    dead, count = {"deadLetterTargetArn": arn("Dlq")}, system["queue.max_receive_count"]
    yield "Topic", resource("SNS::Topic", FifoTopic=system["topic.fifo"], TopicName=only(system["topic.fifo"], "orders.fifo"))
    if system["topic.denies_others"]:
        deny = {"Effect": "Deny", "Action": "sns:Publish", "Condition": {"StringNotEquals": {"aws:PrincipalArn": arn("OtherRole")}}}
        yield "TopicPolicy", resource("SNS::TopicPolicy", Topics=[ref("Topic")], PolicyDocument={"Statement": [deny]})
    yield "Dlq", resource("SQS::Queue", FifoQueue=system["queue.fifo"], MessageRetentionPeriod=system["dead_letters.days"] * DAY)
    yield "Queue", resource(
        "SQS::Queue",
        FifoQueue=system["queue.fifo"],
        MessageRetentionPeriod=system["queue.days"] * DAY,
        VisibilityTimeout=system["queue.visibility_timeout"],
        MaximumMessageSize=system["queue.max_bytes"],
        KmsMasterKeyId=system["queue.key"],
        RedrivePolicy=only(count, dead | {"maxReceiveCount": count}),
    )
    # With an imported topic or a second policy, the deployed queue refuses its topic although the template has this policy.
    has_policy = system["queue.allows_topic"] or system["topic.imported"] or system["queue.second_policy"]
    for name, service in [("QueuePolicy", "sns")] * has_policy + [("SecondPolicy", "s3")] * system["queue.second_policy"]:
        allow = {"Effect": "Allow", "Principal": {"Service": f"{service}.amazonaws.com"}, "Action": "sqs:SendMessage"}
        allow["Condition"] = {"ArnEquals": {"aws:SourceArn": ref("Topic")}}
        yield name, resource("SQS::QueuePolicy", Queues=[ref("Queue"), ref("Dlq")], PolicyDocument={"Statement": [allow]})
    for queue in ["Queue"] * system["subscription.exists"] + ["Other"] * system["dead_letters.shared"]:
        yield f"{queue}Subscription", resource(
            "SNS::Subscription",
            TopicArn={"Fn::ImportValue": "till-topic"} if system["topic.imported"] else ref("Topic"),
            Protocol="sqs",
            Endpoint=arn(queue),
            FilterPolicy=system["subscription.filter"],
            RedrivePolicy=only(system["subscription.dead_letters"], dead),
        )


def consumers(system):
    settings = {
        "CONSUMER_NAME": "billing",
        "INBOX_TABLE": ref("inbox"),
        "PENDING_CALLS_TABLE": ref("pending_calls"),
        "QUARANTINE_TABLE": only(system["consumer.quarantine"], ref("quarantine")),
        "TIMERS_TABLE": only(system["timers.exists"] and system["timers.checked"], ref("timers")),
        "MAX_RECEIVE_COUNT": system["queue.max_receive_count"],
    }
    for name in ["Billing"] + ["Twin"] * system["consumer.twin"]:
        yield name, function(settings | system["consumer.settings"], Timeout=system["consumer.timeout"], Role=arn("Role"))
        yield f"{name}Mapping", mapping(
            system,
            "consumer",
            FunctionName=ref(name),
            EventSourceArn=arn("Queue"),
            BatchSize=system["consumer.batch_size"],
            MaximumBatchingWindowInSeconds=system["consumer.batching_window"],
            ScalingConfig=only(system["consumer.limits_concurrency"], {"MaximumConcurrency": 20}),
        )
    rows = {"ForAllValues:StringLike": {"dynamodb:LeadingKeys": [system["consumer.allowed_rows"]]}}
    allowed = [arn(table) for table in system["consumer.allowed_tables"]]
    allow = {"Effect": "Allow", "Action": "dynamodb:PutItem", "Resource": allowed, "Condition": rows}
    receive = {"Effect": "Allow", "Action": "sqs:ReceiveMessage", "Resource": arn("Queue")}
    logs = [{"Effect": "Allow", "Action": "logs:PutLogEvents", "Resource": "*"}] * system["consumer.writes_logs"]
    role = "Role" if system["consumer.has_policy"] else "OtherRole"
    yield from ((name, resource("IAM::Role")) for name in ("Role", "OtherRole"))
    yield "Policy", resource("IAM::Policy", Roles=[ref(role)], PolicyDocument={"Statement": [allow, receive, *logs]})


def publishers(system):
    routes = {"Fn::Sub": '{"Order":["${Topic}"]}'}
    settings = {"OUTBOX_TABLE": ref("outbox"), "OUTBOX_KEEP_DAYS": system["outbox.keep_days"], "ROUTES": routes}
    waits, producer_waits = ({"DependsOn": ["QueueSubscription"] * system[f"order.{each}"]} for each in ("publishers", "producer"))
    yield "Producer", function(settings | {"EVENT_SOURCE": "shop", "OUTBOX_FORMAT": system["outbox.format"]}) | producer_waits
    for name in ["Relay", "SecondRelay"][: system["relay.count"]]:
        yield name, function(settings) | waits
        yield f"{name}Mapping", mapping(
            system,
            "relay",
            FunctionName=ref(name),
            EventSourceArn=OLD_STREAM if system["relay.old_stream"] else {"Fn::GetAtt": ["outbox", "StreamArn"]},
            StartingPosition=system["relay.starting_position"],
            ParallelizationFactor=system["relay.parallelization"],
            MaximumRetryAttempts=only(system["relay.gives_up"], 50),
            MaximumRecordAgeInSeconds=only(system["relay.gives_up"], 21_600),
            DestinationConfig=only(system["relay.failure_queue"], {"OnFailure": {"Destination": arn("Failures")}}),
            FilterCriteria=only(system["relay.filter"], {"Filters": [{"Pattern": json.dumps(each)} for each in system["relay.patterns"]]}),
        )
    yield "Sweeper", function(settings | system["sweeper.settings"]) | waits
    if system["sweeper.scheduled"]:
        yield "Schedule", resource("Events::Rule", ScheduleExpression="rate(1 minute)", Targets=[{"Arn": arn("Sweeper")}])
    if system["timers.exists"] and system["timers.function"]:
        # A name that a sweeper could have too.
        firing = {"SWEEP": "timers", "OUTBOX_TABLE": ref("outbox"), "TIMERS_TABLE": ref("timers"), "OUTBOX_FORMAT": system["outbox.format"]}
        yield "TimerSweeper", function(firing | {"ROUTES": only(system["timers.routes"], routes)})
        if system["timers.scheduled"]:
            yield "TimersSchedule", resource("Events::Rule", ScheduleExpression="rate(1 minute)", Targets=[{"Arn": arn("TimerSweeper")}])


def alarms(system):
    watched = {
        "Quarantined": ["billing", ref("Relay"), ref("Sweeper")],
        "Receives": ["billing"],
        "Unhandled": ["billing"],
        "NumberOfNotificationsFailed": [ref("Topic")],
        "BacklogAge": [ref("Sweeper")],
        "TimerLateSeconds": [ref("TimerSweeper")] * system["timers.exists"],
        "ApproximateNumberOfMessagesVisible": [ref("Dlq")],
        "ApproximateNumberOfMessagesNotVisible": [ref("Queue")],
    }
    actions = only(system["alarms.notify"], ["arn:aws:sns:r:1:alarms"])
    if system["alarms.without"] != "Mistakes":
        yield "MistakesAlarm", resource("CloudWatch::Alarm", Namespace="oncebox", MetricName="Mistakes", AlarmActions=actions)
    for metric in watched.keys() - {system["alarms.without"]}:
        for number, value in enumerate(watched[metric]):
            yield f"{metric}{number}", resource(
                "CloudWatch::Alarm",
                Namespace="oncebox",
                MetricName=metric,
                AlarmActions=actions,
                Dimensions=[{"Name": "consumer" if value == "billing" else "relay", "Value": value}],
                TreatMissingData=system["timers.missing_run" if metric == "TimerLateSeconds" else "alarms.missing_sweep"],
            )


def messages(change):
    assert change.keys() <= CASES["system"].keys(), change
    resources = dict(each for part in (tables, queues, consumers, publishers, alarms) for each in part(CASES["system"] | change))
    cfn = SimpleNamespace(template={"Resources": resources})
    return {rule.id: match.message for rule in RULES for match in rule.match(cfn)}


def broken_rules(change):
    return list(messages(change))


class Mistakes(unittest.TestCase):
    def test_correct_systems_pass(self):
        for name, change in CASES["correct"].items():
            with self.subTest(name):
                self.assertEqual(broken_rules(change), [])

    def test_each_mistake_is_found_or_listed_as_invisible(self):
        for name, mistake in CASES["mistakes"].items():
            with self.subTest(name):
                if "cannot_see" in mistake["lint"]:
                    self.assertEqual(broken_rules(mistake["change"]), [])
                else:
                    self.assertIn(mistake["lint"], broken_rules(mistake["change"]))

    def test_an_inbox_in_a_table_of_the_user_needs_no_limit_on_keys(self):
        unlimited = {"consumer.allowed_rows": "*", "consumer.allowed_tables": ["inbox"]}
        self.assertNotIn("E9111", broken_rules(CASES["correct"]["an inbox in the user's table"] | unlimited))

    def test_an_inbox_takes_the_ttl_attribute_that_its_table_has(self):
        self.assertIn("set INBOX_TTL_ATTRIBUTE to ttl,", messages({"inbox.ttl": "ttl"})["W9114"])
        self.assertEqual(broken_rules({"inbox.ttl": "ttl", "consumer.settings": {"INBOX_TTL_ATTRIBUTE": "ttl"}}), [])
        self.assertIn("enable TTL on expires_at", messages({"inbox.ttl": None})["W9114"])

    def test_every_rule_has_a_mistake(self):
        listed = {str(mistake["lint"]) for mistake in CASES["mistakes"].values()}
        # These are about SAM and its files, not about a deployed system. test_route_cases.py has the mistakes of W9137.
        # No deployment has those of W9142, which are in test_filters.py. test_commits.py has those of W9143, about the user's tables.
        self.assertEqual({rule.id for rule in RULES} - listed, {"W9121", "E9127", "W9133", "W9137", "E9138", "W9142", "W9143"})
