"""The calls that the runner suggests, and the starter's Makefile, which must not know the project's functions."""

import os
import re
import shlex
import subprocess
import tempfile
import unittest
from pathlib import Path

from oncebox_dev.examples import commands
from oncebox_dev.routes import Route
from oncebox_dev.stack import Names
from oncebox_dev.template import Template

STARTER = Path(__file__).resolve().parents[2] / "templates" / "starter"
NAMES = Names("shop", functions={"api": "shop-api"})
# Its venv has a pip that counts the installations, and installs a runner that prints its arguments.
PYTHON = """#!/bin/sh
rm -rf .local/runner && mkdir -p .local/runner/bin
echo 'echo "$4" >> installed; ln -s /bin/echo .local/runner/bin/oncebox-dev' > .local/runner/bin/pip
chmod +x .local/runner/bin/pip
"""


def words(example, *routes):
    return shlex.split("\n".join(commands({"api": example}, "http://e", NAMES, list(routes))).replace("\\\n", ""))


class Examples(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_a_body_reaches_the_function_as_it_is(self):
        url = "http://e/2015-03-31/functions/shop-api/invocations"
        self.assertEqual(words({"Body": {"name": "O'Neil $HOME"}}), ["curl", url, "-d", '{"name": "O\'Neil $HOME"}'])

    def test_a_path_goes_to_the_url_of_its_own_function(self):
        urls = [Route("ANY", f"http://{name}", "/", function=f"shop-{name}") for name in ("refunds", "api")]
        self.assertEqual(words({"Path": "/orders"}, *urls)[1], "http://api/orders")

    def test_a_path_goes_to_the_route_that_takes_it(self):
        others = [Route("GET", "http://get", "/orders/{id}"), Route("POST", "http://other", "/carts")]
        for path in ("/orders/o-1", "/orders/{id}", "/{proxy+}", "/"):
            self.assertEqual(words({"Path": "/orders/o-1"}, *others, Route("ANY", "http://api", path))[1], "http://api/orders/o-1")
        self.assertIn("host: h", words({"Path": "/orders"}, Route("POST", "http://api", "/orders", "h")))
        self.assertEqual(words({"Path": "/orders"}, *others)[:2], ["No", "route"])

    def test_an_example_of_another_shape_is_named_with_its_line(self):
        for example in ("text", "{ order_id: o-1 }", "{ Path: orders }"):
            file = self.folder / "template.yaml"
            file.write_text(f"Resources:\n  Api: {{ Type: AWS::Serverless::Function, Metadata: {{ Example: {example} }} }}")
            self.assertRaisesRegex(RuntimeError, "template.yaml:2: write the Example as", Template.read(file).examples)

    def test_the_makefile_names_no_function_and_installs_only_another_runner(self):
        (self.folder / "python3").write_text(PYTHON)
        (self.folder / "python3").chmod(0o755)
        rules = re.search(r"(?ms)^DEV :=.*", (STARTER / "Makefile").read_text())[0]
        (self.folder / "seed.json").touch()
        for runner, own_rule in (("first", ""), ("first", "mine:\n"), (r"git+url@2\#folder", ""), (r"git+url@2\#folder", "mine:\n")):
            (self.folder / "Makefile").write_text(f"RUNNER := {runner}\n{rules}{own_rule}")
            printed = subprocess.check_output(["make", "dev"], cwd=self.folder, env={"PATH": f"{self.folder}:{os.environ['PATH']}"})
            self.assertEqual(printed.splitlines()[-1], b"--seed seed.json")
        self.assertEqual((self.folder / "installed").read_text().split(), ["first", "git+url@2#folder"])
        (self.folder / "seed.json").unlink()
        self.assertNotIn(b"--seed", subprocess.check_output(["make", "--dry-run", "dev", "localstack"], cwd=self.folder))
