"""The templates of docs/how-to/connect-services.md pass the rules, and a topic's policy admits other accounts."""

import re
import shutil
import tempfile
import unittest
from pathlib import Path

from cfnlint.api import ManualArgs, lint_file
from test_nested import STARTER
from test_shared import plain, system_of
from test_timers import starter

DOCS = STARTER.parents[1] / "docs"
FIFO = ("Fifo: 'false'", "Fifo: 'true'")
ACCOUNTS = ("KeepDays: 7", "KeepDays: 7\n        SubscriberAccounts: '111122223333, 044455556666'")


def sample(page: str, word: str) -> str:
    blocks = re.findall(r"^```yaml\n(.*?)^```", (DOCS / page).read_text(), re.MULTILINE | re.DOTALL)
    return next(each for each in blocks if word in each)


def problems(file: Path) -> list[str]:
    return [str(each) for each in lint_file(file, ManualArgs(append_rules=[str(Path(__file__).with_name("rules"))]))]


class Samples(unittest.TestCase):
    def test_the_starter_has_the_documented_output(self):
        output = sample("how-to/connect-services.md", "Outputs:\n").removeprefix("Outputs:\n")
        self.assertIn(output.removesuffix(" }\n"), (STARTER / "template.yaml").read_text())

    def test_the_service_that_only_consumes_passes(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(STARTER / "oncebox", folder / "oncebox")
        (folder / "template.yaml").write_text(sample("../examples/ledger/README.md", "BookOrderFunction:"))
        self.assertEqual(problems(folder / "template.yaml"), [])

    def test_the_starter_with_a_consumer_of_another_service_passes(self):
        function = sample("how-to/consumer.md", "ShipOrderFunction:").partition("  ShipOrder:")[0]
        function = function.replace("ShipOrder", "CloseOrder").replace("ship-order", "close-order")
        sections = (sample("how-to/connect-services.md", "CloseOrder:") + function).split("\n\n")
        edits = [("\n" + each.partition("\n")[0], f"\n{each.rstrip()}") for each in sections]
        for default in ("ledger", "none"):
            file = starter(self, *edits, ("Default: ledger", f"Default: {default}"), ("[ChargeOrder]", "[ChargeOrder, CloseOrder]"))
            self.assertIn("CloseOrder/Queue", system_of(file).resources)
            self.assertEqual(problems(file), [], default)


class TopicPolicies(unittest.TestCase):
    def policies(self, *edits: tuple[str, str]) -> dict[str, list[dict]]:
        resources = plain(system_of(starter(self, *edits)).resources).values()
        found = [each["Properties"] for each in resources if each["Type"] == "AWS::SNS::TopicPolicy"]
        return {each["Topics"][0]: each["PolicyDocument"]["Statement"] for each in found}

    def test_by_default_no_account_is_admitted(self):
        self.assertEqual([[each["Effect"] for each in policy] for policy in self.policies(FIFO).values()], [["Deny"]] * 2)

    def test_listed_accounts_can_subscribe_to_both_topics(self):
        policies = self.policies(FIFO, ACCOUNTS)
        self.assertEqual(len(policies), 2)
        for topic, statements in policies.items():
            [allowed] = [each for each in statements if each["Effect"] == "Allow"]
            self.assertEqual((allowed["Principal"], allowed["Resource"]), ({"AWS": ["111122223333", "044455556666"]}, topic))
            self.assertEqual(allowed["Action"], ["sns:Subscribe", "sns:GetTopicAttributes", "sns:ListSubscriptionsByTopic"])

    def test_every_statement_has_its_own_sid(self):
        """SNS refuses the policy otherwise, although the emulator and cfn-lint accept it."""
        self.assertEqual([len({each["Sid"] for each in policy}) for policy in self.policies(FIFO, ACCOUNTS).values()], [2, 2])
