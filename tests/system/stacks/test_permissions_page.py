"""The table of docs/permissions.md gives each role the actions that the nested applications grant to it."""

import re
import unittest
from collections import defaultdict

from bootstrap import ROOT

APPLICATIONS = ROOT / "templates" / "starter" / "oncebox"
PUBLISHER = ("outbox.yaml#PublisherPolicy", "publishing.yaml#Policy")
POLICIES = {
    "producer": ("producer.yaml#Policy",),
    "consumer": ("consumer.yaml#Policy",),
    "relay": ("outbox.yaml#RelayRole", *PUBLISHER),
    "sweeper": ("outbox.yaml#SweeperRole", *PUBLISHER),
    "timer function": ("outbox.yaml#TimersRole",),
    "operator": ("consumer.yaml#OperatorInlinePolicy", *(f"{name}.yaml#OperatorPolicy" for name in ("consumer", "outbox", "tables"))),
}
ACTION = re.compile(r"\b[a-z]+:[A-Z]\w+")


def granted() -> dict[str, set[str]]:
    """Returns the actions of each role and policy in the applications."""
    actions = {}
    for file in APPLICATIONS.glob("*.yaml"):
        for name, resource in re.findall(r"^  (\w+):\n((?:    .*\n)+)", file.read_text(), re.MULTILINE):
            if "Type: AWS::IAM::" in resource:
                lists = re.findall(r"Action: (\[.*?\]|[\w:]+)", resource, re.DOTALL)
                actions[f"{file.name}#{name}"] = set(ACTION.findall(" ".join(lists))) - {"sts:AssumeRole"}
    return actions


def documented() -> dict[str, set[str]]:
    actions = defaultdict(set)
    for roles, cell in re.findall(r"^\| ([\w, ]+) \| (`.*?) \|", (ROOT / "docs" / "permissions.md").read_text(), re.MULTILINE):
        for role in roles.lower().split(", "):
            actions[role] |= set(ACTION.findall(cell))
    return actions


class PermissionsPage(unittest.TestCase):
    def test_each_role_has_the_documented_actions_and_no_others(self) -> None:
        for role, policies in POLICIES.items():
            self.assertEqual(documented()[role], set().union(*(granted()[policy] for policy in policies)), role)

    def test_each_policy_belongs_to_a_documented_role(self) -> None:
        self.assertEqual(set(granted()), {policy for policies in POLICIES.values() for policy in policies})
        self.assertEqual(set(documented()), {*POLICIES, "your code"})
