"""docs/rules.md lists exactly the lint rules and the doctor's checks that exist."""

import re
import unittest

from bootstrap import ROOT

PAGE = (ROOT / "docs" / "rules.md").read_text()


def source(pattern):
    return "".join(file.read_text() for file in ROOT.glob(pattern))


class RuleList(unittest.TestCase):
    def test_each_lint_rule_has_its_row(self):
        rules = re.findall(r'^@rule\(\s*"(\w+)"', source("infra/check/oncebox_lint/*.py"), re.MULTILINE)
        self.assertCountEqual(re.findall(r"^\| ([EWI]\d+) \|", PAGE, re.MULTILINE), rules)

    def test_each_check_of_the_doctor_has_its_row(self):
        code = source("infra/cli/src/rules/*.rs")
        checks = re.findall(r'\.report\(\s*"([\w-]+)"', code) + re.findall(r'\.check_ttl\([^,]+,[^,]+,\s*"([\w-]+)"', code)
        self.assertCountEqual(re.findall(r"^\| `([\w-]+)` \|", PAGE, re.MULTILINE), set(checks))
