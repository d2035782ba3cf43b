"""Filters that no event can meet, or that SNS refuses."""

import json
import re
import unittest
from pathlib import Path

from oncebox_lint.filter_keys import ATTRIBUTES, BODY, ENVELOPE, refusals, wrong_keys
from test_nested import STARTER, check
from test_timers import of_consumer, starter

CASES = json.loads(Path(__file__).with_name("filter_cases.json").read_text())
WRONG = """FilterPolicy: '{"type": ["OrderPlaced"]}'"""
ON_BODY = "FilterPolicyScope: MessageBody"


class Keys(unittest.TestCase):
    def test_each_wrong_key_has_its_fix(self):
        for scope, case in ((scope, case) for scope, cases in CASES.items() for case in cases):
            with self.subTest(scope, filter=case["filter"]):
                for found, fix in zip(wrong_keys(case["filter"], scope), case.get("fixes", []), strict=True):
                    self.assertIn(fix, found.fix)
                    self.assertEqual(found.refuses_all, case.get("refuses_all", False))
                self.assertEqual(list(refusals(case["filter"], scope)), [])

    def test_the_fields_of_an_event_are_those_of_the_library(self):
        source = (STARTER.parents[1] / "shared/oncebox/src/event/extensions.rs").read_text()
        listed = re.search(r"(?s)const RESERVED: .*?= \[(.*?)\]", source)[1]
        self.assertEqual(set(re.findall(r"\w+", listed)), ENVELOPE)

    def test_what_sns_refuses_has_its_cause(self):
        for policy, scope, cause in (
            ({"type": "OrderPlaced"}, BODY, '"type" has no list'),
            ({"data": {"count": 1}}, BODY, '"data.count" has no list'),
            ({"event_type": []}, ATTRIBUTES, '"event_type" has no list'),
            ({"$or": [{"tenant": ["acme"]}, {"data": {"count": [1]}}]}, ATTRIBUTES, "no nested keys"),
            ({"event_type": {"prefix": "Order"}}, ATTRIBUTES, 'the operator "prefix"'),
            ({"data": {"prefix": ["Dr"]}}, BODY, None),
            ({"event_type": {"Ref": "Types"}}, ATTRIBUTES, None),
        ):
            with self.subTest(policy):
                self.assertEqual([cause in each for each in refusals(policy, scope)], [True] if cause else [])


class Templates(unittest.TestCase):
    def rules(self, *lines, edits=()):
        found = check(starter(self, of_consumer("\n        ".join(lines)), *edits))
        self.messages = [message for *_, message in found]
        return [rule for rule, *_ in found if rule[1:4] == "914"]

    def test_a_wrong_key_is_an_error_and_the_named_key_passes(self):
        for wrong, scope in (("type", ""), ("event_type", ON_BODY)):
            self.assertEqual(self.rules(WRONG.replace("type", wrong), scope), ["E9140"])
            right = re.search(r'use the key "(\w+)"', " ".join(self.messages))[1]
            self.assertEqual(self.rules(WRONG.replace("type", right), scope), [])

    def test_fifo_and_variables_hide_no_wrong_key(self):
        self.assertEqual(self.rules(WRONG, edits=[("Fifo: 'false'", "Fifo: 'true'")]), ["E9140"])
        self.assertEqual(self.rules("""FilterPolicy: !Sub '{"source": ["${AWS::StackName}"]}'"""), ["E9140"])

    def test_an_uncertain_loss_is_a_warning(self):
        self.assertEqual(self.rules("""FilterPolicy: '{"$or": [{"type": ["OrderPlaced"]}, {"tenant": ["acme"]}]}'"""), ["W9141"])
        default = ("\nParameters:\n", """\nParameters:\n  Filter: { Type: String, Default: '{"type": ["OrderPlaced"]}' }\n""")
        self.assertEqual(self.rules("FilterPolicy: !Ref Filter", edits=[default]), ["W9141"])
        self.assertEqual(self.rules("FilterPolicy: !Ref Filter", ON_BODY, edits=[default]), [])

    def test_a_topic_without_a_known_outbox_can_have_any_key(self):
        own = ("\nResources:\n", "\nResources:\n  Payments: { Type: AWS::SNS::Topic }\n")
        self.assertEqual(self.rules(WRONG, "Topic: !Ref Payments", edits=[own]), [])
        self.assertEqual(self.rules(WRONG, "Topic: !ImportValue payments"), [])

    def test_an_invalid_policy_is_named_once_on_every_topic(self):
        self.assertEqual(self.rules("""FilterPolicy: '{"type": "OrderPlaced"}'""", "Topic: !ImportValue payments"), ["W9142"])
        self.assertEqual(self.rules("""FilterPolicy: '{"data": {"account_id": ["a-1"]}}'"""), ["E9140", "W9142"])
