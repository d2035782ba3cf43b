"""The rules understand templates that use the output Shared, such as the starter and the ticket shop."""

import shutil
import tempfile
import unittest
from pathlib import Path

from cfnlint.decode import decode
from cfnlint.template import Template
from oncebox_lint.nested import as_text
from oncebox_lint.policies import statements
from oncebox_lint.system import System
from oncebox_lint.values import as_list
from test_nested import SEPARATE, STARTER, check

TICKETS = STARTER.parent.parent / "examples" / "tickets" / "template.yaml"
INVENTORY, MAIL = (f" Name: {name}\n        " for name in ("inventory", "mail"))
SHARED = "Shared: !GetAtt Outbox.Outputs.Shared"


def plain(value):
    """Returns a resolved value with one spelling for each reference."""
    if isinstance(value, dict) and value.keys() & {"Ref", "Fn::GetAtt", "Fn::Sub"}:
        return as_text(value)
    if isinstance(value, dict):
        return {key: plain(each) for key, each in value.items()}
    return [plain(each) for each in value] if isinstance(value, list) else value


def system_of(file: Path) -> System:
    template = Template(str(file), decode(str(file))[0], ["us-east-1"])
    template.transform()
    return System(template.template, file)


class Shared(unittest.TestCase):
    def changed(self, right: str = "", wrong: str = "", template: Path = TICKETS) -> Path:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(STARTER / "oncebox", folder / "oncebox")
        self.assertIn(right, template.read_text())
        (folder / "template.yaml").write_text(template.read_text().replace(right, wrong, 1))
        return folder / "template.yaml"

    def test_the_ticket_shop_passes(self):
        self.assertEqual(check(TICKETS), [])

    def test_shared_gives_a_consumer_the_resources_that_separate_parameters_give_it(self):
        separate = system_of(self.changed("EventTypes: OrderPlaced", "", SEPARATE))
        shared = system_of(self.changed(template=STARTER / "template.yaml"))
        names = {name for name in separate.resources if name.startswith("ChargeOrder/")}
        names.remove("ChargeOrder/StackMistakesAlarm")  # with Shared, outbox.yaml has it
        optional = {"ChargeOrder/OperatorInlinePolicy"}
        self.assertEqual(names | optional, {name for name in shared.resources if name.startswith("ChargeOrder/")})
        for name in names - {"ChargeOrder/Policy", "ChargeOrder/QueuePolicy"}:
            self.assertEqual(plain(shared.resources[name]), plain(separate.resources[name]), name)

    def test_each_function_can_write_only_its_own_rows(self):
        system = system_of(self.changed("Emits: Reservation", "Emits: Reservation, Refund"))

        def writes(application):
            limited = [each for each in statements(system.resources[f"{application}/Policy"]) if "Condition" in each]
            return {
                system.name(table): plain(each["Condition"]["ForAllValues:StringLike"]["dynamodb:LeadingKeys"])
                for each in limited
                for table in as_list(each["Resource"])
            }

        inbox, quarantine, outbox = "Tables/InboxTable", "Tables/QuarantineTable", "Outbox/OutboxTable"
        emitting, own = (outbox, "Outbox/TimersTable"), (inbox, quarantine)
        self.assertEqual(writes("Reserve"), dict.fromkeys(emitting, ["Reservation#*", "Refund#*"]) | {inbox: ["reserve#*"]})
        self.assertEqual(writes("Inventory"), dict.fromkeys(emitting, ["Reservation#*"]) | dict.fromkeys(own, ["inventory#*"]))
        marks = {"Outbox/TimersTable": ["#claim#*"]}
        self.assertEqual(writes("Mail"), dict.fromkeys((*own, "Tables/PendingCallsTable"), ["mail#*"]) | marks)

    def test_a_parameter_replaces_its_field_of_shared(self):
        topic = "arn:aws:sns:eu-central-1:123456789012:other"
        system = system_of(self.changed(INVENTORY, f"{INVENTORY}Topic: {topic}\n        AlarmTopic: {topic}-alarms\n        "))
        self.assertEqual(system.resources["Inventory/Subscription"]["Properties"]["TopicArn"], topic)
        self.assertEqual(system.resources["Inventory/DlqAlarm"]["Properties"]["AlarmActions"], [f"{topic}-alarms"])
        self.assertNotIn("Payments/Subscription", system.resources)

    def test_mistakes_are_found(self):
        consumer = f"Role: !Ref InventoryFunctionRole\n        {SHARED}"
        for right, wrong, rule, message in (
            ("Timeout: 5", "Timeout: 6", "E9105", "at least 6 times"),
            (INVENTORY, f"{INVENTORY}BatchingWindow: 1\n        ", "E9105", "batching window of 1 s"),
            (MAIL, f"{MAIL}BatchSize: 11\n        ", "E9127", "needs a BatchingWindow"),
            (MAIL, f"{MAIL}DelaySeconds: 901\n        ", "E9127", "DelaySeconds of consumer.yaml must be at most 900"),
            ("Emits: Reservation", "Emits: '*'", "E9111", "every function's rows in Outbox/OutboxTable"),
            ("NAMESPACE: !Ref AWS::StackName", "NAMESPACE: shop", "W9124", "writes metrics to shop"),
            ("KeepDays: 7", "KeepDays: 30", "W9128", "keeps events for 30 days"),
            (" Name: inventory", " Name: stock", "E9125", "cannot write rows with this name"),
            ("Topic: none", "Topic: None", "E9125", "not the ARN of a topic"),
            ("Topic: none", "Topic: !Ref AlarmTopic", "E9125", "the topic of the alarms"),
            ("!Ref ReserveFunctionRole", "!Ref MailFunctionRole", "E9125", "use !Ref ReserveFunctionRole"),
            ("        OUTBOX_TABLE: !GetAtt Outbox.Outputs.Table\n", "", "E9125", "set OUTBOX_TABLE"),
            ("        INBOX_TABLE: !GetAtt Tables.Outputs.InboxTable\n", "", "E9125", "set INBOX_TABLE"),
            ("        InboxTable: !GetAtt Tables.Outputs.InboxTable\n", "", "E9127", "only with the parameter InboxTable"),
            (consumer, "Role: !Ref InventoryFunctionRole", "E9127", "needs the parameter Tables"),
            (consumer, "Role: !Ref InventoryFunctionRole", "E9127", "needs the parameter Shared for Emits"),
            (SHARED, "Shared: !GetAtt Outbox.Outputs.Topic", "E9127", "must be the output Shared"),
        ):
            with self.subTest(wrong or right):
                found = [text for each, _, text in check(self.changed(right, wrong)) if each == rule]
                self.assertTrue(any(message in text for text in found), found)

    def test_shared_can_come_from_another_stack(self):
        file = self.changed()
        file.write_text(file.read_text().replace(SHARED, "Shared: !ImportValue shop-shared"))
        self.assertEqual([each for each in check(file) if each[0] != "I9120"], [])
