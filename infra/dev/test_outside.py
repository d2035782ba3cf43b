"""Templates as people write them: with values of other services, and with unquoted booleans, dates and times."""

import contextlib
import io
import json
import re
import shutil
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from oncebox_dev import stack
from oncebox_dev.binaries import Installed
from oncebox_dev.clients import clients
from oncebox_dev.emulator import Emulator
from oncebox_dev.external import External
from oncebox_dev.seed import Seed
from oncebox_dev.template import Template
from oncebox_dev.values.parameters import Overrides
from oncebox_dev.values.stand_ins import _client
from test_dev import FUNCTION, HERE, STARTER, Running
from test_wrong_keys import create_table

TEMPLATE = """
Transform: AWS::Serverless-2016-10-31
Parameters:
  Stage: { Type: String, Default: dev }
  Flag: { Type: String, Default: true, AllowedValues: [true, false] }
  %(parameters)s
Mappings: { Stages: { dev: { Peer: shop, Verbose: false, Size: 5 } } }
Conditions:
  IsLive: !Equals [!Ref Stage, live]
  IsOn: !Equals [!Ref Flag, 'true']
  IsOnToo: !Equals [!Ref Flag, true]
  IsQuiet: !Equals [!FindInMap [Stages, !Ref Stage, Verbose], 'false']
Resources:
  Queue: { Type: AWS::SQS::Queue }
  WorkFunction:
    Type: AWS::Serverless::Function
    Properties: { Runtime: provided.al2023, Handler: bootstrap, Environment: { Variables: { %(variables)s } } }
  %(resources)s
"""
CHILD = """
Parameters:
  Source: { Type: String }
  Url: { Type: 'AWS::SSM::Parameter::Value<String>', Default: /child/url }
Resources:
  Subscription:
    Type: AWS::SNS::Subscription
    Properties: { TopicArn: !Ref Source, Protocol: sqs, Endpoint: !GetAtt Inbox.Arn }
  Inbox: { Type: AWS::SQS::Queue }
Outputs: { Url: { Value: !Sub '${Url}/{{resolve:ssm:/child/path}}' } }
"""
SHOP = """
Resources: { Topic: { Type: AWS::SNS::Topic, Properties: { DisplayName: %s } } }
Outputs: { Topic: { Value: !Ref Topic, Export: { Name: !Sub '${AWS::StackName}-topic' } } }
"""


def subscription(topic):
    properties = f"TopicArn: {topic}, Protocol: sqs, Endpoint: !GetAtt Queue.Arn"
    return f"Subscription: {{ Type: AWS::SNS::Subscription, Properties: {{ {properties} }} }}"


class Deployments(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.enterClassContext(mock.patch.dict(stack.WAIT, Delay=0.1))
        cls.endpoint = cls.enterClassContext(Emulator(cls.folder)).endpoint
        cls.aws, cls.binaries, cls.count = clients(cls.endpoint), Installed(cls.folder, cls.folder), 0
        cls.binaries.install("work", Path(__file__))
        (cls.folder / "child.yaml").write_text(CHILD)

    def setUp(self):
        self.output = self.enterContext(contextlib.redirect_stdout(io.StringIO()))

    def read(self, text):
        (self.folder / "template.yaml").write_text(text)
        return Template.read(self.folder / "template.yaml")

    def template(self, variables="A: a", parameters="", resources=""):
        return self.read(TEMPLATE % {"variables": variables, "parameters": parameters, "resources": resources})

    def settings(self, template, *arguments):
        """Deploys as `make dev` does, and returns the variables of the function."""
        Deployments.count += 1
        self.overrides, name = Overrides(arguments), f"stack-{self.count}"
        self.overrides.check(template, name)
        self.overrides.supply(template, self.aws, name)
        self.names = stack.deploy(self.aws, name, template, self.binaries, self.overrides.of(template))
        return self.aws["lambda"].get_function_configuration(FunctionName=self.names.functions["work"])["Environment"]["Variables"]

    def subscribers(self, topic):
        return len(self.aws["sns"].list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"])

    def test_booleans_dates_and_times_stay_as_typed(self):
        typed = {"DAY": "2027-01-12", "START": "2027-01-12T08:00:00Z", "AT": "12:30:00", "RAW": "false", "COUNT": "3"}
        computed = {
            "FLAG": ("!Ref Flag", "true"),
            "IS_ON": ("!If [IsOn, true, false]", "true"),
            "TOO": ("!If [IsOnToo, 1, 2]", "1"),
            "QUIET": ("!If [IsQuiet, quiet, loud]", "quiet"),
            "VERBOSE": ("!FindInMap [Stages, !Ref Stage, Verbose]", "false"),
            "SIZE": ("!FindInMap [Stages, !Ref Stage, Size]", "5"),
        }
        variables = ", ".join(f"{name}: {text}" for name, text in (typed | {name: text for name, (text, _) in computed.items()}).items())
        properties = "FunctionName: !Ref WorkFunction, EventSourceArn: !GetAtt Queue.Arn, Enabled: !Ref Polls"
        mapping = f"Mapping: {{ Type: AWS::Lambda::EventSourceMapping, Properties: {{ {properties} }} }}"
        flag = "Stored: { Type: AWS::SSM::Parameter, Properties: { Name: /flag, Type: String, Value: true } }"
        template = self.template(variables, "Polls: { Type: String, Default: true }", f"{mapping}\n  {flag}")
        self.assertEqual(self.settings(template), typed | {name: value for name, (_, value) in computed.items()})
        self.assertEqual(_client(self.aws, "ssm").get_parameter(Name="/flag")["Parameter"]["Value"], "true")

        stopped = self.template(variables, "Polls: { Type: String, Default: false }", mapping)
        stack.update(self.aws, self.names.stack, stopped, self.binaries, {})
        [deployed] = self.aws["lambda"].list_event_source_mappings(FunctionName=self.names.functions["work"])["EventSourceMappings"]
        self.assertEqual(deployed["State"], "Disabled")

    def test_missing_values_are_named_together_and_the_printed_parameters_set_them(self):
        def template():
            variables = """
              TABLE: { Fn::ImportValue: !Join ['-', [!FindInMap [Stages, !Ref Stage, Peer], table]] },
              URL: !Ref Url, HOST: !Select [1, !Ref Hosts], OWN: !Ref Own,
              MIXED: !Sub '${!a} {{resolve:ssm:/${Stage}/name:2}} ${Queue.QueueName}',
              KEY: '{{resolve:secretsmanager:pay/live:SecretString:key}}', TOKEN: '{{resolve:ssm-secure:token}}',
              UNUSED: !If [IsLive, !ImportValue only-live, none]"""
            parameters = """Own: { Type: String }
  Url: { Type: 'AWS::SSM::Parameter::Value<String>', Default: /pay/url }
  Hosts: { Type: 'AWS::SSM::Parameter::Value<List<String>>', Default: /pay/hosts }"""
            live = "Live: { Type: AWS::SNS::Topic, Condition: IsLive, Properties: { DisplayName: '{{resolve:ssm:/only/live}}' } }"
            return self.template(variables, parameters, live)

        with self.assertRaises(RuntimeError) as raised:
            self.settings(template(), "Stage=dev")
        example = re.search("PARAMETERS='(.*)'", str(raised.exception))[1]
        names = ["Own", "/pay/url", "/pay/hosts", "shop-table", "/dev/name", "pay/live:key", "token"]
        self.assertEqual(example, " ".join(f"{name}=VALUE" for name in names))

        found = self.settings(template(), (example.replace("VALUE", "%s") % ("own", "http://a?b=c", "x,y", "t", "${b}", "hunter2", "t0k")))
        self.assertRegex(found.pop("MIXED"), r"^\$\{a\} \$\{b\} stack-\d+-Queue")
        expected = {"TABLE": "t", "URL": "http://a?b=c", "HOST": "y", "OWN": "own", "KEY": "hunter2", "TOKEN": "t0k", "UNUSED": "none"}
        self.assertEqual(found, expected)
        self.assertEqual((sorted(self.overrides.secrets(template())), self.output.getvalue()), (["hunter2", "t0k"], ""))
        self.assertRaisesRegex(RuntimeError, "no parameter /pay/uri;.*/pay/url", self.settings, template(), "/pay/uri=a")

    def test_a_secret_can_have_an_imported_name(self):
        def template():
            return self.template("KEY: !Sub ['{{resolve:secretsmanager:${Id}:SecretString:key}}', { Id: !ImportValue pay-secret }]")

        self.assertRaisesRegex(RuntimeError, "PARAMETERS='pay-secret=VALUE'", self.settings, template())
        self.assertRaisesRegex(RuntimeError, "PARAMETERS='pay:key=VALUE'", self.settings, template(), "pay-secret=pay")
        self.assertEqual(self.settings(template(), "pay-secret=pay pay:key=hunter2"), {"KEY": "hunter2"})

    def test_a_parameter_of_an_ssm_type_with_no_echo_is_a_secret(self):
        for argument in ("/pay/key=hunter2", "Key=hunter2"):
            template = self.template(parameters="Key: { Type: 'AWS::SSM::Parameter::Value<String>', Default: /pay/key, NoEcho: true }")
            overrides = Overrides([argument])
            overrides.supply(template, self.aws, "any")
            self.assertEqual(overrides.secrets(template), ["hunter2"])

    def test_a_parameter_of_an_ssm_type_takes_a_value_or_another_name(self):
        for arguments in (["Url=http://a"], ["Url=/other /other=http://a"]):
            template = self.template("URL: !Ref Url", "Url: { Type: 'AWS::SSM::Parameter::Value<String>' }")
            self.assertEqual(self.settings(template, *arguments), {"URL": "http://a"})

    def test_a_topic_gets_a_stand_in_in_every_notation(self):
        parameter = "Source: { Type: 'AWS::SSM::Parameter::Value<String>', Default: /c/events }"
        for topic, parameters in (("!ImportValue a-events", ""), ("'{{resolve:ssm:/b/events}}'", ""), ("!Ref Source", parameter)):
            with self.subTest(topic):
                arn = self.settings(self.template(f"SOURCE: {topic}", parameters, subscription(topic)))["SOURCE"]
                self.assertEqual(self.subscribers(arn), 1)
                self.assertIn(f"stands in for it: {arn}\n", self.output.getvalue())

    def test_a_nested_template_gets_its_values_too(self):
        properties = "Location: child.yaml, Parameters: { Source: !ImportValue d-events }"
        child = f"Child: {{ Type: AWS::Serverless::Application, Properties: {{ {properties} }} }}"
        template = self.template("URL: !GetAtt Child.Outputs.Url", resources=child)
        self.assertEqual(self.settings(template, "/child/url=a /child/path=b"), {"URL": "a/b"})
        self.assertEqual(self.subscribers(self.output.getvalue().split()[-1]), 1)

    def test_what_the_emulator_has_or_the_template_creates_needs_no_value(self):
        topic = self.aws["sns"].create_topic(Name="real")["TopicArn"]
        _client(self.aws, "ssm").put_parameter(Name="/real/topic", Value=topic, Type="String")
        _client(self.aws, "secretsmanager").create_secret(Name="real", SecretString='{"key": "hunter2"}')
        own = """Named: { Type: AWS::SecretsManager::Secret, Properties: { Name: named, SecretString: n } }
  Own: { Type: AWS::SecretsManager::Secret, DependsOn: Named, Properties: { SecretString: o } }"""
        variables = """KEY: '{{resolve:secretsmanager:real::key}}',
              OWN: !Sub '{{resolve:secretsmanager:${Own}}}', NAMED: '{{resolve:secretsmanager:named}}'"""
        template = self.template(variables, resources=f"{own}\n  " + subscription("'{{resolve:ssm:/real/topic}}'"))
        self.assertEqual(self.settings(template), {"KEY": "hunter2", "OWN": "o", "NAMED": "n"})
        self.assertEqual((self.subscribers(topic), self.output.getvalue()), (1, ""))

    def test_a_stack_whose_export_is_imported_names_the_stack_to_delete(self):
        def deploy(name, template):
            external, overrides = External(self.endpoint, name), Overrides()
            overrides.supply(template, self.aws, name)
            with Overrides(["Peer=ledger"]).masked_errors():
                return external.deploy(template, self.binaries)

        def ledger():
            return deploy("ledger", self.template(resources=subscription("!ImportValue shop-topic")))

        ledger()
        topic = next(iter(deploy("shop", self.read(SHOP % "first")).topics.values()))
        ledger()  # which now leaves its stand-in
        with self.assertRaisesRegex(RuntimeError, "ledger imports shop-topic") as raised:
            deploy("shop", self.read(SHOP % "second"))
        deploy("shop", self.read(SHOP % "first"))  # the refusal has changed nothing
        self.assertEqual(self.subscribers(topic), 1)

        importer = re.search(r"aws cloudformation delete-stack --stack-name (\S+)", str(raised.exception))[1]
        self.aws["cloudformation"].delete_stack(StackName=importer)
        self.aws["cloudformation"].get_waiter("stack_delete_complete").wait(StackName=importer, WaiterConfig=stack.WAIT)
        topic = next(iter(deploy("shop", self.read(SHOP % "second")).topics.values()))
        ledger()
        self.assertEqual(self.subscribers(topic), 1)

    def test_a_seed_in_the_notation_of_dynamodb_is_named(self):
        file = self.folder / "seed.json"
        file.write_text(json.dumps({"items": [{"id": "a"}, {"id": {"S": "b"}, "cents": {"N": "1"}}]}))
        self.assertRaisesRegex(RuntimeError, "item 2 of items has the types of DynamoDB.*write plain values", Seed, file)

        create_table(self.aws, "items", "id")
        file.write_text(json.dumps({"items": [{"id": "a", "tags": {"SS": ["new"]}, "sizes": {"S": 1}}]}))
        Seed(file).load(self.aws, stack.Names("any", tables={"items": "items"}))
        self.assertRegex(self.output.getvalue(), r'^\S+ warning: item 1 of items stores {"SS": ...} in tags as a map; .*use a list.*\n$')


class Subscriber(Running):
    """The second service of the manual, which imports a topic and has no outbox."""

    @classmethod
    def setUpClass(cls):
        cls.folder = shutil.copytree(STARTER, Path(cls.enterClassContext(tempfile.TemporaryDirectory())) / "ledger")
        page = (HERE.parents[1] / "examples/ledger/README.md").read_text()
        cls.template = next(each for each in re.findall(r"(?s)```yaml\n(.*?)```", page) if "BookOrderFunction:" in each)
        (cls.folder / "template.yaml").write_text(cls.template)
        (cls.folder / "built").mkdir()
        (cls.folder.parent / "python-of-test").symlink_to(Path(sys.executable).resolve())
        cls.build("first")
        cls.start(cls.folder.parent, "--binaries", "built")

    @classmethod
    def build(cls, version):
        for binary in re.findall(r"Binary: ([\w-]+)", cls.template):
            own = version if binary == "book-order" else "unchanged"
            (cls.folder / ".built").write_text(f"#!/usr/bin/env python-of-test\nVERSION = {own!r}\n{FUNCTION}")
            (cls.folder / ".built").replace(cls.folder / "built" / binary)

    def send(self, text):
        self.assertEqual(self.run_command("--send", "book-order", "-", text=text).returncode, 0)

    def test_a_file_and_an_event_of_the_stand_in_reach_the_consumer(self):
        self.send("a file")
        self.printed("got a file in delivery 2")
        topic = re.search(r"no shop-topic, so this topic stands in for it: (\S+)", self.greeting)[1]
        attributes = {"event_type": {"DataType": "String", "StringValue": "OrderPlaced"}}
        self.aws["sns"].publish(TopicArn=topic, Message="an event", MessageAttributes=attributes)
        self.printed("got an event in delivery 2")

    def test_a_saved_template_with_a_missing_value_is_not_reloaded(self):
        (self.folder / "template.yaml").write_text(self.template.replace("'1000'", "'{{resolve:ssm:/ledger/count}}'"))
        self.printed("Not reloaded: there is no local value for /ledger/count")
        (self.folder / "template.yaml").write_text(self.template)
        self.assertNotIn("stands in", self.printed("Reloaded the template"))

    def test_the_service_starts_without_a_finding_and_with_its_address(self):
        self.assertNotRegex(self.greeting, r"template.yaml:\d+")
        self.assertEqual(len(re.findall(r"show-balance: ANY http", self.greeting)), self.template.count("AWS::Lambda::Url"))

    def test_a_wrong_key_for_the_imported_topic_is_named_on_save(self):
        wrong = self.template.replace("EventTypes: OrderPlaced", """FilterPolicy: '{"type": ["OrderPlaced"]}'""")
        (self.folder / "template.yaml").write_text(wrong.replace("CONSUMER_NAME:", "HANDLER: OrderPlaced\n          CONSUMER_NAME:"))
        self.printed(r'(?s)(?=.*Reloaded the template).*template.yaml:\d+: warning: book-order filters by .* use the key "event_type"')
        (self.folder / "template.yaml").write_text(self.template)
        self.printed("Reloaded the template")

    def test_z_an_alias_runs_the_new_code(self):
        """It runs last, because it replaces the consumer. The emulator gives an alias only to a new mapping."""
        aliased = self.template.replace("      Timeout:", "      AutoPublishAlias: live\n      Timeout:")
        aliased = aliased.replace("        Role:", "        Alias: !Ref BookOrderFunction.Alias\n        Role:")
        (self.folder / "template.yaml").write_text(aliased.replace("BookOrder", "Aliased"))
        self.printed("Reloaded the template")
        queue = stack.names(self.aws, "oncebox").queues["aliased"]
        for version in ("second", "third"):
            self.build(version)
            self.printed("Reloaded aliased")
            self.aws["sqs"].send_message(QueueUrl=queue, MessageBody="it")
            self.assertEqual(re.findall(r"(\w+) got it", self.printed("got it in delivery 2")), [version] * 2)
