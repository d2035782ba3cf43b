"""Users of the runner get the versions that this repository tests."""

import re
import sys
import tomllib
import unittest
from pathlib import Path

HERE = Path(__file__).resolve().parent
DEPENDENCIES = tomllib.loads((HERE / "pyproject.toml").read_text())["project"]["dependencies"]


class Pins(unittest.TestCase):
    def test_every_package_that_the_server_imports_is_pinned(self):
        sources = "".join(file.read_text() for file in (HERE / "oncebox_dev/server").glob("*.py"))
        imported = set(re.findall(r"(?m)^(?:from|import) (\w+)", sources)) - sys.stdlib_module_names
        pinned = {each.partition("==")[0] for each in DEPENDENCIES} | {"botocore"}  # which MiniStack pins
        self.assertIn("hypercorn", imported)
        self.assertEqual(imported - pinned, set())

    def test_the_included_lint_rules_have_their_dependencies(self):
        rules = tomllib.loads((HERE.parent / "check/pyproject.toml").read_text())["project"]["dependencies"]
        needed, pinned = ({re.match(r"[\w-]+", each)[0] for each in listed} for listed in (rules, DEPENDENCIES))
        self.assertEqual(needed - pinned, set())

    def test_the_package_and_the_clone_have_the_same_pins_for_each_python(self):
        pins = "".join((HERE.parent / "local/requirements" / name).read_text() for name in ("emulator.txt", "runner.txt"))
        pins = pins.replace("python_full_version", "python_version")  # uv writes the longer marker
        self.assertEqual(set(DEPENDENCIES) - set(re.findall(r"(?m)^(\w.*) \\$", pins)), set())
