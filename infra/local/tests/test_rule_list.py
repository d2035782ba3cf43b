"""infra/check/RULES.md lists exactly the lint rules and the doctor's checks that exist."""

import re
import unittest

from bootstrap import ROOT

PAGE = (ROOT / "infra" / "check" / "RULES.md").read_text()


def source(pattern):
    return "".join(file.read_text() for file in ROOT.glob(pattern))


def in_column(title, pattern):
    found = set()
    for table in re.findall(r"(?:^\|.*\n)+", PAGE, re.MULTILINE):
        head, *rows = ([cell.strip() for cell in line.split("|")] for line in table.splitlines())
        if title in head:
            found.update(name for row in rows for name in re.findall(pattern, row[head.index(title)]))
    return found


class RuleList(unittest.TestCase):
    def test_each_lint_rule_has_its_row(self):
        rules = re.findall(r'^@rule\(\s*"(\w+)"', source("infra/check/oncebox_lint/*.py"), re.MULTILINE)
        self.assertCountEqual(in_column("Lint", r"[EWI]\d+"), rules)

    def test_each_check_of_the_doctor_has_its_row(self):
        code = source("infra/cli/src/rules/*.rs")
        checks = re.findall(r'\.report\(\s*"([\w-]+)"', code) + re.findall(r'\.check_ttl\([^,]+,[^,]+,\s*"([\w-]+)"', code)
        self.assertCountEqual(in_column("Doctor", r"`([\w-]+)`"), set(checks))
