"""The example is valid, and a plan refuses what infra/check/mistakes.json says."""

import json
import re
import shutil
import tempfile
import unittest
from pathlib import Path

from bootstrap import LOCAL, ROOT
from oncebox_dev.emulator import Emulator
from tools.terraform import FOLDER, Configuration, errors

CASES = json.loads((ROOT / "infra" / "check" / "mistakes.json").read_text())
TEMPLATE = Path(__file__).with_name("case.tftpl").read_text()
# The parts of a system that a user of the modules can change.
INPUTS = {*re.findall(r'var\.CASE(?:\[|, )"([\w.]+)"', TEMPLATE), "consumer.twin"}
# Mistakes that only the modules' variables allow.
OWN = {
    "event types in one text": {"change": {"consumer.event_types": ["OrderPlaced, OrderShipped"]}, "terraform": "one whole name"},
    "emits without the outbox": {"change": {"consumer.emits": ["Order"]}, "terraform": "needs outbox = "},
    "a rule by its name": {"change": {"consumer.sender_rules": ["deliveries"]}, "terraform": "ARNs of rules"},
    "a filter policy that is no JSON": {"change": {"consumer.filter_policy": "{tenant: [acme]}"}, "terraform": "must be a JSON object"},
    "two filters": {"change": {"consumer.filter_policy": "{}", "consumer.event_types": ["A"]}, "terraform": "replaces event_types"},
    "large batches without a window": {"change": {"consumer.batch_size": 11}, "terraform": "batch_size must be"},
}
CORRECT = CASES["correct"] | {"a filter that the plan does not know yet": {"consumer.unknown_filter": True}}


def is_possible(change: dict) -> bool:
    """The consumer always gets its permissions for inbox and quarantine."""
    changed = {key for key, value in change.items() if value != CASES["system"].get(key)}
    return changed <= INPUTS and {"inbox", "quarantine"} <= set((CASES["system"] | change)["consumer.allowed_tables"])


class Plans(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.endpoint = cls.enterClassContext(Emulator(LOCAL)).endpoint
        copied = Path(cls.enterClassContext(tempfile.TemporaryDirectory()), "terraform")
        cls.folder = shutil.copytree(FOLDER, copied, ignore=shutil.ignore_patterns(".terraform*"))
        cls.mistakes = CASES["mistakes"] | OWN
        changes = CORRECT | {name: each["change"] for name, each in cls.mistakes.items()}
        cls.refusals = cls.plan({name: change for name, change in changes.items() if is_possible(change)})

    @classmethod
    def plan(cls, changes: dict) -> dict[str, str]:
        """Returns the errors of each case. All are in one plan, because the provider takes long to start."""
        ids, targets = {name: f"case{number:03}" for number, name in enumerate(changes)}, []
        for name, case in ids.items():
            system = CASES["system"] | changes[name]
            # A wrong constant would end the plan before it has looked at the other cases.
            (cls.folder / f"{case}.tf.json").write_text(json.dumps({"variable": {case: {"default": system}}}))
            text = TEMPLATE.replace("TWIN", "module.CASE.subscription" if system["consumer.twin"] else "")
            (cls.folder / f"{case}.tf").write_text(text.replace("CASE", case))
            targets += [f"-target=module.{case}.aws_lambda_event_source_mapping.this"]
            if "consumer.filter_policy" in system:
                targets += [f"-target=module.{case}.aws_sns_topic_subscription.this"]
            if "consumer.unknown_filter" in system:
                targets += [f"-target=module.{case}.module.alarms"]
            if system["consumer.twin"] or system["sweeper.settings"] or not changes[name]:
                targets += [f"-target=module.{case}_outbox"]
        shutil.copy(cls.folder / "modules" / "tables" / "versions.tf", cls.folder)
        found = errors(Configuration(cls.folder, cls.endpoint).plan(*targets))
        refusals = {name: [each for each in found if case in json.dumps(each)] for name, case in ids.items()}
        assert sum(map(len, refusals.values())) == len(found), found
        return {name: " ".join(each["detail"] for each in own) for name, own in refusals.items()}

    def test_the_example_and_with_it_every_module_is_valid(self):
        result = json.loads(Configuration(self.folder / "examples" / "complete", self.endpoint).run("validate", "-json"))
        self.assertEqual([each for each in result["diagnostics"] if "development overrides" not in each["summary"]], [])

    def test_correct_systems_pass(self):
        planned = {name: self.refusals[name] for name in CORRECT if name in self.refusals}
        self.assertLessEqual({"the shortest inbox window", "a filter that the plan does not know yet"}, set(planned))
        self.assertEqual(planned, dict.fromkeys(planned, ""))

    def test_each_mistake_is_refused_or_impossible_or_left_to_the_doctor(self):
        for name, mistake in self.mistakes.items():
            with self.subTest(name):
                match mistake.get("terraform"):
                    case str(error):
                        self.assertIn(error, self.refusals[name])
                    case {"prevents": str()}:
                        self.assertNotIn(name, self.refusals)
                    case {"cannot_see": str()}:
                        self.assertEqual(self.refusals.get(name, ""), "")
                        self.assertIsInstance(mistake["doctor"], str)
                    case _:
                        self.fail('give the mistake a "terraform": the error, {"prevents": …} or {"cannot_see": …}')
