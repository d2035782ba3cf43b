"""E9138 names the members of a circular dependency, also if only SAM's expansion has it."""

import re
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from cfnlint.decode import decode
from cfnlint.template import Template

from oncebox_lint import expansion
from test_nested import STARTER, check

HEAD = """\
Transform: AWS::Serverless-2016-10-31
Parameters: { Stage: { Type: String, Default: dev }, Alias: { Type: String } }
Conditions:
  IsProduction: !Equals [!Ref Stage, production]
  IsEmulator: !Equals [!Ref AWS::AccountId, '000000000000']
  IsAws: !Not [!Condition IsEmulator]
Globals: { Function: { Runtime: provided.al2023, Handler: bootstrap, Architectures: [arm64], CodeUri: . } }
Resources:
"""
SEND = "{ Statement: [{ Effect: Allow, Action: 'sqs:SendMessage', Resource: !GetAtt Orders.Outputs.QueueArn }] }"
QUEUE = "{ Type: AWS::SQS::Queue, Properties: { Tags: [{ Key: user, Value: %s }] } }"


def function(properties="", attributes=""):
    return f"{{ Type: AWS::Serverless::Function, {attributes} Properties: {{ {properties} }} }}"


def application(parameters, location="https://example.test/app.yaml"):
    return f"{{ Type: AWS::Serverless::Application, Properties: {{ Location: {location}, Parameters: {{ {parameters} }} }} }}"


def variable(value):
    return f"Environment: {{ Variables: {{ VALUE: {value} }} }}"


class Cycles(unittest.TestCase):
    def write(self, head=HEAD, **resources):
        file = Path(self.enterContext(tempfile.TemporaryDirectory())) / "template.yaml"
        file.write_text(head + "".join(f"  {name}: {each}\n" for name, each in resources.items()))
        return file

    def cycles(self, head=HEAD, **resources):
        return [(place, message) for rule, place, message in check(self.write(head, **resources)) if rule == "E9138"]

    def members(self, **resources):
        return [set(re.findall(r"(\w+) waits for", message)) for _, message in self.cycles(**resources)]

    def test_functions_that_depend_on_each_others_application(self):
        [(place, message)] = self.cycles(
            BillFunction=function(attributes="DependsOn: Mail,"),
            Bill=application("Function: !Ref BillFunction, Role: !Ref BillFunctionRole"),
            MailFunction=function(attributes="DependsOn: [Bill],"),
            Mail=application("Function: !Ref MailFunction"),
            Bystander=function(attributes="DependsOn: [Bill, Mail],"),
        )
        self.assertEqual(place, "BillFunction")
        self.assertEqual(set(re.findall(r"(\w+) waits for", message)), {"BillFunction", "Bill", "MailFunction", "Mail"})
        self.assertIn("remove Mail from the DependsOn of BillFunction", message)
        self.assertIn("remove Bill from the DependsOn of MailFunction", message)

    def test_a_policy_that_names_the_application_which_names_the_role(self):
        orders = application("Senders: !GetAtt HookRole.Arn")
        [(place, message)] = self.cycles(Hook=function(f"Policies: {SEND}"), Orders=orders)
        self.assertEqual(place, "Hook")
        self.assertIn("HookRole waits for Orders (Policies), Orders waits for HookRole (Parameters.Senders)", message)
        self.assertIn("from the Policies of Hook to an AWS::IAM::Policy with Roles: [!Ref HookRole]", message)

        policy = f"{{ Type: AWS::IAM::Policy, Properties: {{ Roles: [!Ref HookRole], PolicyDocument: {SEND} }} }}"
        self.assertEqual(self.cycles(Hook=function(variable("!GetAtt Orders.Outputs.QueueUrl")), Orders=orders, Send=policy), [])

    def test_every_notation_of_a_reference_counts(self):
        for value in ("!Ref Work", "!GetAtt Work.Arn", "!Sub 'a${Work.Arn}'", "!Sub ['${a}', { a: !Ref Work }]", "!Join ['', [!Ref Work]]"):
            self.assertEqual(self.members(Work=function(variable("!Ref Jobs")), Jobs=QUEUE % value), [{"Work", "Jobs"}], value)
        for value in ("!Sub '${!Work}'", "!Sub ['${Work}', { Work: text }]", "Work"):
            self.assertEqual(self.members(Work=function(variable("!Ref Jobs")), Jobs=QUEUE % value), [], value)

    def test_globals_are_named(self):
        head = HEAD.replace("CodeUri: .", "CodeUri: ., " + variable("!GetAtt Orders.Outputs.QueueUrl"))
        [(_, message)] = self.cycles(head, Work=function(), Other=function(), Orders=application("Function: !Ref Work"))
        self.assertIn("Work waits for Orders (Globals)", message)
        self.assertNotIn("Other", message)

    def test_what_sam_generates_is_named_as_the_template_names_it(self):
        upload = "Events: { New: { Type: S3, Properties: { Bucket: !Ref Files, Events: 's3:ObjectCreated:*' } } }"
        get = "Events: { Get: { Type: HttpApi } }"
        for properties, members in (
            (variable("!Ref Work"), {"Work"}),
            ("FunctionUrlConfig: { AuthType: NONE }, " + variable("!GetAtt WorkUrl.FunctionUrl"), {"Work", "WorkUrl"}),
            ("AutoPublishAlias: !Ref Alias, " + variable("!Ref Work.Alias"), {"Work"}),
            (f"{upload}, Policies: [{{ S3ReadPolicy: {{ BucketName: !Ref Files }} }}]", {"Work", "Files"}),
            (f"{get}, " + variable("!Ref ServerlessHttpApi"), {"Work", "ServerlessHttpApi"}),
        ):
            self.assertEqual(self.members(Work=function(properties), Files="{ Type: AWS::S3::Bucket }"), [members], properties)

    def test_a_cycle_that_the_expansion_breaks_is_none(self):
        events = "Events: { Jobs: { Type: SQS, Properties: { Queue: !GetAtt Jobs.Arn } } }"
        self.assertEqual(self.cycles(Work=function(events), Jobs=QUEUE % "!Ref Work"), [])
        self.assertEqual(self.cycles(Work=function(variable("!Ref Jobs")), Jobs=QUEUE % "!Ref WorkRole"), [])

    def test_only_references_that_are_deployed_together_count(self):
        for there, back, count in (
            ("!If [IsProduction, !Ref Jobs, none]", "!Ref Work", 0),
            ("!If [IsProduction, none, !Ref Jobs]", "!Ref Work", 1),
            ("!If [IsEmulator, none, !Ref Jobs]", "!Ref Work", 1),
            ("!If [IsEmulator, !Ref Jobs, none]", "!If [IsAws, !Ref Work, none]", 0),
            ("!If [IsEmulator, none, !Ref Jobs]", "!If [IsAws, !Ref Work, none]", 1),
        ):
            self.assertEqual(len(self.cycles(Work=function(variable(there)), Jobs=QUEUE % back)), count, (there, back))

    def test_each_cycle_is_reported_once(self):
        pairs = {f"{one}{number}": QUEUE % f"!Ref {other}{number}" for number in range(20) for one, other in ("AB", "BA")}
        self.assertCountEqual(self.members(**pairs), [{f"A{number}", f"B{number}"} for number in range(20)])

    def test_a_cycle_within_a_nested_template_is_shown_at_its_application(self):
        inner = self.write(Work=function(variable("!If [IsProduction, !Ref Work, none]")))
        self.assertEqual(self.cycles(App=application("Alias: live", inner)), [])
        [(place, message)] = self.cycles(App=application("Alias: live, Stage: production", inner))
        self.assertEqual((place, message.partition(":")[0]), ("App", "App/Work"))

    def test_depends_on_is_checked_even_if_sam_cannot_expand_the_template(self):
        resources = {"Work": function("Unknown: 1", "DependsOn: Orders,"), "Orders": application("Function: !Ref Work")}
        self.assertEqual(self.members(**resources), [{"Work", "Orders"}])
        with mock.patch.dict(sys.modules, {"samtranslator.parser.parser": None}):
            self.assertEqual(self.members(**resources, Other=function()), [{"Work", "Orders"}])

    def test_sam_prints_nothing(self):
        with self.assertNoLogs(level="WARNING"):
            self.assertEqual(self.cycles(Quiet=function("Events: { Get: { Type: Api, Properties: { Path: /, Method: get } } }")), [])

    def test_sam_expands_our_templates_without_a_client(self):
        root = STARTER.parent.parent
        published = self.write(App=application("", "{ ApplicationId: 'arn:aws:serverlessrepo:::app', SemanticVersion: 1.0.0 }"))
        for file in (published, *STARTER.rglob("*.yaml"), *root.glob("infra/*.yaml"), root / "examples" / "tickets" / "template.yaml"):
            template = Template(str(file), decode(str(file))[0])
            template.transform()
            with self.subTest(file), mock.patch("boto3.client", side_effect=AssertionError), mock.patch("boto3.Session", None):
                self.assertFalse(any(map(expansion.is_sam, expansion.expanded_resources(template.template).values())))
