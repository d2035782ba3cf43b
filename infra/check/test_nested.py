"""The rules find mistakes in nested stacks, and between them and their parent."""

import json
import re
import shutil
import tempfile
import unittest
from pathlib import Path

import oncebox_lint
from cfnlint.decode import decode
from cfnlint.helpers import create_rules
from cfnlint.template import Template

STARTER = Path(__file__).parent.parent.parent / "templates" / "starter"
# It passes each parameter alone, so that a test can change one. test_shared.py tests the output Shared.
SEPARATE = STARTER.parent.parent / "tests" / "install" / "nested-starter.yaml"
RULES = create_rules(oncebox_lint)


def check(file: Path, all_rules: bool = False) -> list[tuple[str, str, str]]:
    """The rule, the resource in this file, and the message of each problem. By default, without the rules that are newer than SEPARATE."""
    template = Template(str(file), decode(str(file))[0], ["us-east-1"])
    template.transform()
    rules = [rule for rule in RULES if all_rules or rule.id not in ("W9130", "W9131", "W9133")]
    return [(rule.id, match.path[1], match.message) for rule in rules for match in rule.match(template)]


class Nested(unittest.TestCase):
    def starter(self, file: str = "template.yaml", right: str = "", wrong: str = "") -> Path:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(STARTER, folder, dirs_exist_ok=True)
        shutil.copy(SEPARATE, folder / "template.yaml")
        text = (folder / file).read_text()
        self.assertIn(right, text)
        (folder / file).write_text(text.replace(right, wrong))
        return folder / "template.yaml"

    def test_the_starter_passes_as_a_whole_and_in_parts(self):
        for file in (*STARTER.rglob("*.yaml"), self.starter()):
            self.assertEqual(check(file), [], file)

    def test_an_unquoted_date_is_text(self):
        for file in ("template.yaml", "oncebox/consumer.yaml"):
            dated = "Resources:\n  Dated: { Type: AWS::SNS::Topic, Properties: { DataProtectionPolicy: { Version: 2021-06-01 } } }\n"
            self.assertEqual(check(self.starter(file, "\nResources:\n", f"\n{dated}")), [], file)

    def test_a_mistake_is_shown_at_its_application(self):
        for change, expected in (
            (("template.yaml", "Timeout: 5", "Timeout: 6"), ("E9105", "ChargeOrder")),
            (("oncebox/consumer.yaml", "${Name}#*", "*"), ("E9111", "ChargeOrder")),
            (("template.yaml", " Name: charge-order", " Name: charge"), ("E9125", "ChargeOrderFunction")),
            (("template.yaml", "!Ref ChargeOrderFunctionRole", "!Ref PlaceOrderFunctionRole"), ("E9125", "ChargeOrder")),
            (("template.yaml", "!Ref ChargeOrderFunctionRole", "!Ref ChargeOrderFunction"), ("E9125", "ChargeOrder")),
            (("template.yaml", "!Ref ChargeOrderFunctionRole", "!GetAtt ChargeOrderFunctionRole.Arn"), ("E9125", "ChargeOrder")),
            (("template.yaml", "KeepDays: 0", "KeepDays: 30"), ("W9128", "ChargeOrderFunction")),
            (("template.yaml", "n: !Ref ChargeOrderFunction", "n: !GetAtt ChargeOrderFunction.Arn"), ("E9125", "ChargeOrder")),
            (("template.yaml", "!GetAtt Outbox.Outputs.Topic", "!Ref AlarmTopic"), ("E9125", "ChargeOrder")),
            (("template.yaml", "Outbox.Outputs.Topic", "Outbox.Outputs.Routes"), ("E9125", "ChargeOrder")),
            (("template.yaml", "Outbox.Outputs.Topic", "Outbox.Outputs.Table"), ("E9125", "ChargeOrder")),
            (("template.yaml", "'Order#*'", "'*'"), ("E9111", "PlaceOrderFunction")),
            (("template.yaml", "oncebox/tables.yaml", "tables.yaml"), ("W9121", "Tables")),
            (("template.yaml", "oncebox/tables.yaml", "template.yaml"), ("W9121", "Tables")),
            (("oncebox/consumer.yaml", "[ReportBatchItemFailures]", "[]"), ("E9101", "ChargeOrder")),
            (("oncebox/tables.yaml", "by_owner", "by_name"), ("E9113", "Tables")),
        ):
            self.assertEqual({each[:2] for each in check(self.starter(*change)) if each[0] != "I9120"}, {expected}, change)

    def test_another_namespace_is_shown_at_the_alarms_of_a_consumer_and_at_each_function(self):
        found = check(self.starter("template.yaml", "NAMESPACE: !Ref AWS::StackName", "NAMESPACE: shop"))
        places = {place for rule, place, _ in found if rule == "W9124"}
        self.assertEqual(places, {"ChargeOrder", "ChargeOrderFunction", "PlaceOrderFunction"})

    def rules(self, *changes: tuple[str, str]) -> list[str]:
        file = self.starter()
        for right, wrong in changes:
            self.assertIn(right, file.read_text())
            file.write_text(file.read_text().replace(right, wrong))
        return [rule for rule, _, _ in check(file) if rule != "I9120"]

    def test_a_wrong_name_of_a_parameter_or_an_output_is_found(self):
        for right, wrong, expected in (
            ("Tables.Outputs.Arns", "Tables.Outputs.Arn", "tables.yaml has no output Arn; use one of InboxTable,"),
            ("!GetAtt Outbox.Outputs.Routes", "{ 'Fn::GetAtt': [Outbox, Outputs.Route] }", "has no output Route;"),
            ("!GetAtt Outbox.Outputs.Routes", "!Sub '${Outbox.Outputs.routes}'", "has no output routes;"),
            ("!GetAtt Outbox.Outputs.Routes", "!Sub ['${all}', { all: !GetAtt Outbox.Outputs.All }]", "has no output All;"),
            ("{ Value: !Ref AlarmTopic,", "{ Value: !GetAtt ChargeOrder.Outputs.Queue,", "has no output Queue;"),
            ("EventTypes:", "EventType:", "consumer.yaml has no parameter EventType; use one of Name, EventTypes,"),
            ("        Topic: !GetAtt Outbox.Outputs.Topic\n", "", "consumer.yaml needs the parameter Topic;"),
            ("!GetAtt Outbox.Outputs.Topic", "!Ref AWS::NoValue", "consumer.yaml needs the parameter Topic;"),
            ("oncebox/tables.yaml", "oncebox/tables.yaml\n      Parameters: { Stage: dev }", "no parameter Stage; use one of KmsKey"),
            ("        KeepDays: 0\n", "", "outbox.yaml needs the parameter KeepDays;"),
            ("        Publishing: separate\n", "", "outbox.yaml needs the parameter Publishing;"),
            ("Publishing: separate", "Publishing: here", "Publishing of outbox.yaml must be separate"),
            ("EventTypes: OrderPlaced", "MaximumConcurrency: 1", "MaximumConcurrency of consumer.yaml must be at least 2"),
            ("EventTypes: OrderPlaced", "MaximumConcurrency: '1001'", "must be at most 1000"),
            ("EventTypes: OrderPlaced", "VisibilityTimeout: 30s", "must be a number"),
            ("EventTypes: OrderPlaced", "LogGroup: Existing", "must be create or existing"),
        ):
            [message] = [message for rule, _, message in check(self.starter("template.yaml", right, wrong)) if rule == "E9127"]
            self.assertIn(expected, message)

    def test_a_missing_output_is_shown_where_it_is_read(self):
        problems = check(self.starter("template.yaml", "Outputs.Routes", "Outputs.Route"))
        self.assertEqual([each[:2] for each in problems], [("E9127", "PlaceOrderFunction")])

    def test_names_that_a_macro_adds_are_not_missed(self):
        included = "        Fn::Transform: { Name: AWS::Include, Parameters: { Location: common.yaml } }\n"
        self.assertEqual(self.rules(("        Topic: !GetAtt Outbox.Outputs.Topic\n", included)), [])
        self.assertEqual(self.rules(("oncebox/tables.yaml", "oncebox/tables.yaml\n      Parameters: !Ref AWS::NoValue")), [])

    def test_a_consumer_that_makes_calls_needs_the_table_and_time(self):
        table = "!GetAtt Tables.Outputs.PendingCallsTable"
        own = ("CONSUMER_NAME: charge-order,", f"CONSUMER_NAME: charge-order, PENDING_CALLS_TABLE: {table},")
        common = ("MAX_RECEIVE_COUNT:", f"PENDING_CALLS_TABLE: {table}\n        MAX_RECEIVE_COUNT:")
        allowed = ("EventTypes:", f"PendingCallsTable: {table}\n        EventTypes:")
        time = [("Timeout: 5", "Timeout: 30"), ("EventTypes:", "VisibilityTimeout: 180\n        EventTypes:")]
        self.assertEqual(self.rules(own, allowed, *time), [])
        self.assertEqual(self.rules(own, *time), ["E9125"])
        self.assertEqual(self.rules(own, allowed), ["W9126"])
        self.assertEqual(self.rules(common, allowed), ["W9126"])
        self.assertEqual(self.rules(common), [])
        self.assertEqual(self.rules(allowed, *time), ["E9125"])
        self.assertEqual(self.rules(("EventTypes:", f"PendingCallsTable: !If [Calls, {table}, '']\n        EventTypes:")), [])

    def test_a_consumer_has_its_name_in_a_setting_or_as_the_name_of_its_function(self):
        without = ("CONSUMER_NAME: charge-order, ", "")
        named = ("      Environment: { Variables: {", "      FunctionName: charge-order\n      Environment: { Variables: {")
        self.assertEqual(self.rules(without), ["E9125"])
        self.assertEqual(self.rules(without, named), [])

    def test_a_copied_consumer_that_still_names_the_first_function_is_found(self):
        [first] = re.findall(r"  ChargeOrder:\n.*?\n\n", SEPARATE.read_text(), re.DOTALL)
        second_queue = first.replace("ChargeOrder:", "ShipOrder:")
        self.assertEqual(self.rules((first, first + second_queue)), [])
        [(rule, resource, message)] = [
            each for each in check(self.starter("template.yaml", first, first + second_queue.replace("charge-order", "ship-order")))
            if each[0] != "I9120"
        ]
        self.assertEqual((rule, resource), ("E9125", "ShipOrder"))
        self.assertIn("ChargeOrderFunction reads it", message)

    def test_permissions_that_the_template_does_not_show_are_not_missed(self):
        name, role = (" Name: charge-order", " Name: charge"), "!Ref ChargeOrderFunctionRole"
        [policies] = re.findall(r"Policies: \{.*", SEPARATE.read_text())
        self.assertEqual(self.rules((role, "a-role-with-a-name")), [])
        self.assertEqual(self.rules((policies, "Role: arn:aws:iam::123456789012:role/own"), (role, "own")), [])
        self.assertEqual(self.rules((role, "!Ref PlaceOrderFunctionRole"), (policies, "Policies: [AmazonSQSFullAccess]")), [])
        roles = ("  AlarmTopic: { Type", "  Roles: { Type: Custom::Roles }\n  AlarmTopic: { Type")
        self.assertEqual(self.rules(roles, (policies, "Role: !GetAtt Roles.Arn"), (role, "!GetAtt Roles.Name")), [])
        usual = "Policies: [AWSLambdaVPCAccessExecutionRole, { DynamoDBCrudPolicy: { TableName: !Ref AccountsTable } }]"
        self.assertEqual(self.rules(name, (policies, usual)), ["E9125"])

    def test_a_parameter_counts_with_its_default_in_ref_and_sub(self):
        parameters = ("\nParameters:\n", "\nParameters:\n  Stage: { Type: String, Default: dev }\n  Time: { Type: Number, Default: 6 }\n")
        for changes, expected in (
            ([("Timeout: 5", "Timeout: !Sub '${Time}'")], ["E9105"]),
            ([(" Name: charge-order", " Name: !Ref Stage")], ["E9125"]),
            ([(" Name: charge-order", " Name: !Sub '${Stage}-charge-order'")], ["E9125"]),
            ([("NAME: charge-order", "NAME: !Ref Stage"), (" Name: charge-order", " Name: !Sub '${Stage}'")], []),
            ([("NAMESPACE: !Ref AWS::StackName", "NAMESPACE: !Ref Stage"), ("Stack: !Ref AWS::StackName", "Stack: !Sub '${Stage}'")], []),
        ):
            self.assertEqual(self.rules(parameters, *changes), expected, changes)

    def test_the_default_of_a_parameter_from_ssm_is_not_its_value(self):
        parameter = "\nParameters:\n  Stored: { Type: 'AWS::SSM::Parameter::Value<String>', Default: /shop/name }\n"
        self.assertEqual(self.rules(("\nParameters:\n", parameter), ("NAME: charge-order", "NAME: !Ref Stored")), [])

    def test_a_setting_that_only_the_deployment_knows_is_not_compared(self):
        def settings(*lines):
            return "MAX_RECEIVE_COUNT:", "\n        ".join((*lines, "MAX_RECEIVE_COUNT:"))

        self.assertEqual(self.rules(settings("REPLAY_WINDOW_DAYS: 30")), ["E9107"])
        for unknown in ("!If [Prod, 400, 120]", "!FindInMap [Stages, prod, days]", "'{{resolve:ssm:/days}}'"):
            self.assertEqual(self.rules(settings("REPLAY_WINDOW_DAYS: 30", f"INBOX_WINDOW_DAYS: {unknown}")), [], unknown)
            self.assertEqual(self.rules(settings(f"SNS_RETRY_DAYS: {unknown}", "INBOX_WINDOW_DAYS: 60")), [], unknown)
            self.assertEqual(self.rules(("NAME: charge-order", f"NAME: {unknown}")), [], unknown)

    def test_a_written_arn_of_a_topic_is_judged_by_its_service(self):
        for topic, expected in (
            ("!Sub 'arn:${AWS::Partition}:sns:${AWS::Region}:${AWS::AccountId}:${AccountsTable}-events'", []),
            ("arn:aws:sns:us-east-1:123456789012:events", []),
            ("arn:aws:sqs:us-east-1:123456789012:events", ["E9125"]),
            ("!Sub 'arn:aws:sqs:${AWS::Region}:123456789012:events'", ["E9125"]),
            ("!Sub '[\"arn:aws:sns:${AWS::Region}:123456789012:events\"]'", ["E9125"]),
            ("''", []),  # what a nested stack gets for an optional consumer
        ):
            self.assertEqual(self.rules(("!GetAtt Outbox.Outputs.Topic", topic)), expected, topic)

    def test_a_value_from_ssm_is_unknown_wherever_it_stands(self):
        parameters = "\nParameters:\n  Stored: { Type: String, Default: '{{resolve:ssm:/t}}' }\n  Empty: { Type: String, Default: '' }\n"
        for right, start in (("Topic: !GetAtt Outbox.Outputs.Topic", "Topic"), ("EventTypes: OrderPlaced", "MaximumConcurrency")):
            for value in ("!Sub '{{resolve:ssm:/${AWS::StackName}/t}}'", "!Sub '{{resolve:ssm:/t${Empty}}}'", "!Ref Stored"):
                self.assertEqual(self.rules(("\nParameters:\n", parameters), (right, f"{start}: {value}")), [], value)
        self.assertEqual(self.rules(("\nParameters:\n", parameters), ("!GetAtt Outbox.Outputs.Topic", "!Ref Empty")), [])

    def test_kept_rows_are_found_behind_a_topic_of_another_stack(self):
        topic = "arn:aws:sns:eu-central-1:123456789012:orders"
        file = self.starter("oncebox/outbox.yaml", '["OWN_TOPIC"]', f'["{topic}"]')
        text = file.read_text().replace("KeepDays: 0", "KeepDays: 30")
        for subscribed, expected in ((topic, ["W9128"]), (f"{topic}-2", [])):
            file.write_text(text.replace("!GetAtt Outbox.Outputs.Topic", subscribed))
            self.assertEqual([rule for rule, _, _ in check(file) if rule != "I9120"], expected)

    def test_a_role_can_be_limited_to_a_part_of_its_rows(self):
        self.assertEqual(self.rules(("'Order#*'", "'Order#eu-*'")), [])

    def test_the_argument_of_the_parent_replaces_the_default(self):
        file = self.starter("template.yaml", " Name: charge-order\n", " Name: charge-order\n        VisibilityTimeout: 12\n")
        [(_, _, message)] = check(file)
        self.assertIn("ChargeOrder/Queue: the VisibilityTimeout is 12 s", message)

    def test_an_output_that_depends_on_itself_is_unknown(self):
        file = self.starter("template.yaml", "Architecture: !Ref Architecture", "Architecture: !GetAtt Outbox.Outputs.Loop")
        with (file.parent / "oncebox" / "outbox.yaml").open("a") as outbox:
            outbox.write("  Loop: { Value: !Ref Architecture }\n")
        self.assertEqual([each[:2] for each in check(file)], [("E9138", "Outbox")])

    def test_stacks_of_cdk_are_followed_through_several_levels(self):
        file = self.starter("template.yaml", "Timeout: 5", "Timeout: 6").with_name("app.json")
        shop = {"Type": "AWS::CloudFormation::Stack", "Metadata": {"aws:asset:path": "template.yaml"}}
        file.write_text(json.dumps({"Resources": {"Shop": shop}}))
        [(rule, resource, message)] = check(file)
        self.assertEqual((rule, resource, message.partition(":")[0]), ("E9105", "Shop", "Shop/ChargeOrder/Queue"))
