"""The rules refuse the routes that the library refuses, and warn of a route that no event takes."""

import json
import unittest
from pathlib import Path
from typing import Any

from oncebox_lint.destinations import destination_problems
from oncebox_lint.system import System
from test_nested import STARTER, check
from test_timers import starter

LINES = (Path(__file__).parent / "route_cases.txt").read_text().splitlines()
CASES = [line.split(maxsplit=2) for line in LINES if line and not line.startswith("#")]
ARN = "arn:aws:sns:us-east-1:123456789012:partner"
DESTINATIONS = {"Topic": {"Type": "AWS::SNS::Topic"}, "Queue": {"Type": "AWS::SQS::Queue"}, "Bus": {"Type": "AWS::Events::EventBus"}}


def problems(routes: Any, default: Any = "") -> list[str]:
    """The problems of a template in which two functions have these routes."""
    function = {"Type": "AWS::Lambda::Function", "Properties": {"Environment": {"Variables": {"OUTBOX_TABLE": "outbox", "ROUTES": routes}}}}
    parameters = {name: {"Type": "String", "Default": default} for name in ("Given", "Second")}
    system = System({"Parameters": parameters, "Resources": DESTINATIONS | {"Relay": function, "Sweeper": function}}, Path("-"))
    return [message for _, message in destination_problems(system)]


class RouteCases(unittest.TestCase):
    def check_parameter(self, routes: str, *changes: tuple[str, str]) -> list[tuple[str, str, str]]:
        return check(starter(self, ("Publishing: separate\n", f"Publishing: separate\n        Routes: '{routes}'\n"), *changes))

    def test_the_rules_agree_with_the_library(self) -> None:
        self.assertEqual({verdict for verdict, _, _ in CASES}, {"accepted", "refused"})
        for verdict, _, routes in CASES:
            with self.subTest(routes):
                found = problems(routes)
                self.assertEqual(len(found), int(verdict == "refused"), found)
                self.assertNotIn("secret", str(found))

    def test_what_only_the_deployment_knows_is_accepted(self) -> None:
        for routes in (
            "${All}",
            '{"Order": ${List}, "${Name}": ["${Topic.TopicArn}", "${Queue}", "${Bus.Arn}", "arn:aws:sns:${Rest}"]}',
            '{"Order": ["${Topic}"]${More}}',
            '{"Order": [{"to": "${Topic}", "max_bytes": ${Size}, "fair": "${Fair}"}], "*": ["${Topic}"]}',
            '{"Order": [{"to": "${Other}", "max_bytes": 262144}], "*": ["${Other}"]}',
            ['{"*": ["${A}", "${B}"]}', {"A": {"Fn::ImportValue": "a"}, "B": {"Fn::ImportValue": "b"}}],
        ):
            self.assertEqual(problems({"Fn::Sub": routes}), [], routes)

    def test_a_default_that_the_deployment_replaces_is_accepted(self) -> None:
        texts = (
            "${Given}",
            '{"*": ["${Topic}", "${Given}", "${Second}"]}',
            '{"${Given}": ["${Topic}"], "${Second}": ["${Queue}"], "Order/${Given}": ["${Bus.Arn}"]}',
            '{"*": ${Given}, "Order": [${Second}]}',
            '{"*": ["arn:aws:sns:${AWS::Region}:${Given}:${Second}", "https://sqs.${Given}.amazonaws.com/${Second}/orders"]}',
            '{"*": [{"to": "${Topic}", "max_bytes": ${Given}, "fair": "${Second}"}]}',
        )
        ways = [{"Ref": "Given"}, {"Fn::Sub": ['{"*": ["${To}"]}', {"To": {"Ref": "Given"}}]}, *({"Fn::Sub": each} for each in texts)]
        ways += [{"Fn::Join": ["", ['{"', {"Ref": "Given"}, '": ["', {"Fn::Sub": "${Second}"}, '"]}']]}, {"Fn::If": ["IsSet", *ways[:2]]}]
        for default in ("", " ", "none", "CHANGE_ME", "<topic>", "${TOPIC}", "{}", 0, "arn:aws:sqs:REGION:ACCOUNT:NAME", ARN):
            for routes in ways:
                self.assertEqual(problems(routes, default), [], (default, routes))

    def test_a_placeholder_hides_no_other_mistake(self) -> None:
        [problem] = problems({"Fn::Sub": '{"Order": ["${Given}"], "Claim*": ["${Topic}"]}'})
        self.assertIn("Claim*", problem)

    def test_other_defaults_are_still_checked_beside_a_placeholder(self) -> None:
        added = f"\nParameters:\n  Empty: {{ Type: String, Default: '' }}\n  Partner: {{ Type: String, Default: '{ARN}' }}\n"
        added += "  Route: { Type: String, Default: order }\n"
        routes = """        Routes: !Sub '{"${Route}": ["OWN_TOPIC", "${Empty}", "${Partner}"]}'\n"""
        found = check(starter(self, ("\nParameters:\n", added), ("Publishing: separate\n", f"Publishing: separate\n{routes}")))
        self.assertCountEqual([rule for rule, _, _ in found], ["E9125", "W9137"])
        self.assertIn(f"cannot send to {ARN}", str(found))

    def test_a_reference_does_not_hide_a_mistake(self) -> None:
        for to in ("${Queue.Arn}", "${Bus}", "${Topic.TopicName}", "arn:aws:sns:${AWS::Region}:a", {"to": "${Bus.Arn}", "fair": True}):
            routes = {"Fn::Sub": json.dumps({"*": [to]})}
            self.assertEqual(len(problems({"Fn::If": ["IsProduction", {"Ref": "All"}, routes]})), 1, to)

    def test_a_wrong_parameter_is_reported_once(self) -> None:
        [(rule, resource, message)] = self.check_parameter('{"Order": [{"to": "OWN_TOPIC", "fair": true}], "*": ["OWN_TOPIC"]}')
        self.assertEqual((rule, resource), ("E9125", "Outbox"))
        self.assertIn("OWN_TOPIC has different settings", message)

    def test_a_route_that_no_event_takes_gets_a_warning(self) -> None:
        found = self.check_parameter(json.dumps({name: ["OWN_TOPIC"] for name in ("OrderPlaced", "order", "ORDER/Paid", "urgent", "*")}))
        self.assertEqual([each[:2] for each in found], [("W9137", "Outbox")] * 3)
        for (_, _, message), right in zip(found, ("Order/OrderPlaced", "Order", "Order/Paid"), strict=True):
            self.assertIn(f'name it "{right}"', message)

    def test_an_aggregate_type_can_have_the_name_of_an_event_type(self) -> None:
        self.assertEqual(self.check_parameter('{"OrderPlaced": ["OWN_TOPIC"]}', ("Emits: Order", "Emits: Order, OrderPlaced")), [])

    def test_a_template_without_nested_applications_gets_the_warning_too(self) -> None:
        flat = (STARTER.parent.parent / "infra" / "template.yaml").read_text()
        (file := starter(self)).write_text(flat.replace('{"Order":', '{"order":'))
        self.assertEqual([rule for rule, _, _ in check(file)].count("W9137"), 1)
