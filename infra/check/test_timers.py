"""The parameter Timers of outbox.yaml adds what timers need, and nothing without it."""

import json
import shutil
import tempfile
import unittest
from pathlib import Path

from oncebox_lint.nested import as_text
from oncebox_lint.roles import grants
from oncebox_lint.system import System
from oncebox_lint.values import as_list
from test_nested import STARTER, check
from test_shared import system_of

ON = ("Timers: 'false'", "Timers: true")


def starter(test: unittest.TestCase, *changes: tuple[str, str]) -> Path:
    """Returns a copy of the starter's template, in which each text is replaced."""
    folder = Path(test.enterContext(tempfile.TemporaryDirectory()))
    shutil.copytree(STARTER / "oncebox", folder / "oncebox")
    text = (STARTER / "template.yaml").read_text()
    for old, new in changes:
        test.assertIn(old, text)
        text = text.replace(old, new)
    (folder / "template.yaml").write_text(text)
    return folder / "template.yaml"


def of_consumer(lines: str) -> tuple[str, str]:
    """Returns the change that gives the starter's consumer further parameters."""
    return "Role: !Ref ChargeOrderFunctionRole", f"Role: !Ref ChargeOrderFunctionRole\n        {lines}"


def allowed(system: System, function: str, table: str) -> set[str]:
    """Returns the actions that a function has on a table and its indexes, each with the keys that limit it."""
    found = set()
    for statement in grants(system, function) or []:
        keys = statement.get("Condition", {}).get("ForAllValues:StringLike", {}).get("dynamodb:LeadingKeys", [])
        if table in map(system.name, as_list(statement["Resource"])):
            found |= {" ".join([action.removeprefix("dynamodb:"), *keys]) for action in as_list(statement["Action"])}
    return found


class Timers(unittest.TestCase):
    def test_a_system_without_timers_has_no_resource_permission_or_field_for_them(self) -> None:
        system = system_of(starter(self, ("!Ref OperatorRoleName", "''")))
        self.assertEqual([name for name, each in system.resources.items() if "/" in name and "Timer" in name + json.dumps(each)], [])
        self.assertEqual(len(as_text(system.resources["ChargeOrder"]["Properties"]["Parameters"]["Shared"]).split(",")), 7)

    def test_the_switch_passes_the_rules(self) -> None:
        self.assertEqual(check(starter(self, ON)), [])

    def test_a_function_can_schedule_only_the_aggregate_types_that_it_emits(self) -> None:
        system = system_of(starter(self, ON))
        self.assertEqual(allowed(system, "PlaceOrderFunction", "Outbox/TimersTable"), {"PutItem Order#*", "DeleteItem Order#*"})
        checks = {"GetItem", "ConditionCheckItem"}
        self.assertEqual(allowed(system, "ChargeOrderFunction", "Outbox/TimersTable"), {*checks, "PutItem #claim#*"})
        system = system_of(starter(self, ON, of_consumer("Emits: Account")))
        writes = {"PutItem #claim#* Account#*", "PutItem Account#*", "DeleteItem Account#*"}
        self.assertEqual(allowed(system, "ChargeOrderFunction", "Outbox/TimersTable"), checks | writes)

    def test_the_function_that_fires_timers_can_only_move_them_to_the_outbox(self) -> None:
        system, function = system_of(starter(self, ON)), "Outbox/OutboxTimersFunction"
        self.assertEqual(allowed(system, function, "Outbox/TimersTable"), {"Query", "GetItem", "UpdateItem", "DeleteItem"})
        self.assertEqual(allowed(system, function, "Outbox/OutboxTable"), {"PutItem"})
        self.assertEqual(allowed(system, function, "Outbox/EventsTopic"), set())

    def test_a_scheduled_function_whose_runs_can_pile_up_is_named(self) -> None:
        outbox = (file := starter(self, ON)).parent / "oncebox" / "outbox.yaml"
        outbox.write_text(outbox.read_text().replace("AWS::Lambda::EventInvokeConfig", "Custom::Other"))
        found = [(rule, message.partition(":")[0]) for rule, _, message in check(file)]
        self.assertEqual(found, [("I9134", "Outbox/OutboxSweeperFunction"), ("I9134", "Outbox/OutboxTimersFunction")])
        self.assertNotIn("I9134", [rule for rule, _, _ in check(STARTER.parents[1] / "infra" / "template.yaml")])

    def test_producers_and_consumers_must_know_the_table(self) -> None:
        found = check(starter(self, ON, ("        TIMERS_TABLE: !GetAtt Outbox.Outputs.TimersTable\n", "")))
        expected = [("E9125", "PlaceOrder"), ("W9145", "ChargeOrderFunction")]
        self.assertEqual(sorted((rule, resource) for rule, resource, _ in found), expected)
        self.assertTrue(all("set TIMERS_TABLE" in message for _, _, message in found))
