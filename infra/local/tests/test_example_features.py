"""The release build of a project that users copy has the features of oncebox that its tests have."""

import re
import tomllib
import unittest

from bootstrap import ROOT

FEATURES = tomllib.loads((ROOT / "shared/oncebox/Cargo.toml").read_text())["features"]
NOT_FOR_USERS = {"operations"}
EXAMPLES = ["catalog", "tickets", "webhooks"]


def enabled(features):
    """Returns these features of oncebox, and all that they turn on."""
    own = {feature for feature in features if feature in FEATURES}
    return own.union(*(enabled(FEATURES[feature]) for feature in own))


def variants(manifest):
    """Returns the features of each dependency on oncebox. The starter's manifest is a template, which has one for each source."""
    lines = re.findall(r"(?m)^oncebox = .*", (ROOT / manifest).read_text().partition("[patch.")[0])
    return [enabled(tomllib.loads(line)["oncebox"].get("features", [])) for line in lines]


class ExampleFeatures(unittest.TestCase):
    def test_no_feature_comes_only_from_the_test_kit(self):
        [of_kit] = variants("shared/oncebox-testing/Cargo.toml")
        self.assertIn("http", of_kit)
        manifests = {"templates/starter/{{'Cargo'}}.toml": 3} | {f"examples/{name}/Cargo.toml": 1 for name in EXAMPLES}
        for manifest, count in manifests.items():
            missing = [of_kit - NOT_FOR_USERS - features for features in variants(manifest)]
            self.assertEqual(missing, [set()] * count, manifest)
