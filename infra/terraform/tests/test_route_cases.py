"""The variable `routes` refuses what the library refuses. It is planned without its module, so it needs no provider."""

import json
import os
import re
import subprocess
import tempfile
import unittest
from pathlib import Path
from typing import Any

from tools.terraform import FOLDER, errors, program

CASES = re.findall(r"(?m)^(\w+) +(?:name|settings) +(.*)", (FOLDER.parent / "check" / "route_cases.txt").read_text())


def destination(written: Any) -> dict[str, Any]:
    settings = dict(written) if isinstance(written, dict) else {"to": written}
    arn = settings.pop("to")
    return settings | {"topic" if ":sns:" in arn else "bus": arn}


class RouteCases(unittest.TestCase):
    def test_the_module_agrees_with_the_library(self) -> None:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        [variable] = re.findall(r'(?ms)^variable "routes" .*?^}\n', (FOLDER / "modules" / "outbox" / "variables.tf").read_text())
        values = {}
        for number, (_, routes) in enumerate(CASES):
            (folder / f"case{number}.tf").write_text(re.sub(r"\broutes\b", f"case{number}", variable))
            values[f"case{number}"] = {name: list(map(destination, listed)) for name, listed in json.loads(routes).items()}
        (folder / "terraform.tfvars.json").write_text(json.dumps(values))

        command = [program("tofu", "terraform"), "plan", "-json", "-input=false"]
        done = subprocess.run(command, cwd=folder, env=os.environ | {"CHECKPOINT_DISABLE": "1"}, capture_output=True, check=False)
        details = [each["detail"] for each in errors(list(map(json.loads, done.stdout.splitlines())))]

        self.assertTrue(details, done.stderr)
        for number, (verdict, routes) in enumerate(CASES):
            found = [each for each in details if f"case{number}.tf" in each]
            self.assertEqual("refused" if found else "accepted", verdict, (routes, found))
