"""The package oncebox_dev: what it says about mistakes, and what it passes to functions."""

import os
import shutil
import subprocess
import tempfile
import unittest
import zipfile
from pathlib import Path

from oncebox_dev.binaries import Binaries, Copied
from oncebox_dev.clients import clients, invoke
from oncebox_dev.emulator import Emulator
from oncebox_dev.output.changes import as_json, plain
from oncebox_dev.stack import deploy
from oncebox_dev.template import Template

NESTED = "Resources: { A: { Type: AWS::Serverless::Application, Properties: { Location: '%s' } } }"
PRINTS_ENVIRONMENT = """
Transform: AWS::Serverless-2016-10-31
Resources:
  EnvironmentFunction:
    Type: AWS::Serverless::Function
    Properties:
      Runtime: python3.11
      Handler: index.handle
      Timeout: 120
      InlineCode: "import os\\ndef handle(event, context): return dict(os.environ)"
"""


class Runner(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.binaries = Binaries(self.folder, self.folder / "cache")

    def read(self, text):
        (self.folder / "template.yaml").write_text(text)
        return Template.read(self.folder / "template.yaml")

    def test_a_mistake_in_a_template_is_named(self):
        for text, error in {
            "": "has no Resources",
            "Resources: [": "(?s)cannot be read.*line 1",
            "Resources:\n  A:\n  Type: AWS::SQS::Queue": "resource A .* has no Type",
            NESTED % "missing.yaml": "missing.yaml cannot be read",
            NESTED % "template.yaml": "nested in itself",
            NESTED % "s3://bucket/key": "Location of A .* must be the path of a file",
        }.items():
            with self.subTest(text), self.assertRaisesRegex(RuntimeError, error):
                self.read(text)

    def test_functions_of_one_name_in_two_folders_keep_their_packages(self):
        packages = []
        for name in ("old", "new"):
            (self.folder / name).mkdir()
            shutil.copy(shutil.which("true"), self.folder / name / "relay")
            packages.append(Binaries(self.folder / name, self.binaries.cache).zip("relay"))
        self.assertEqual(len({package for package in packages if package.exists()}), 2)

    def test_a_copied_function_stays_the_same_after_another_build(self):
        shutil.copy(shutil.which("true"), self.folder / "relay")
        with zipfile.ZipFile(Copied(self.folder, self.folder / "it's a copy").zip("relay")) as package:
            script = package.read("bootstrap")
        shutil.copy(shutil.which("false"), self.folder / "relay")
        self.assertEqual(subprocess.run(["sh"], input=script).returncode, 0)

    def test_the_newer_of_binary_and_zip_is_deployed(self):
        (self.folder / "f").mkdir()
        binary, archive = self.folder / "f/bootstrap", self.folder / "f/bootstrap.zip"
        shutil.copy(shutil.which("true"), binary)
        archive.touch()
        os.utime(binary, (1, 1))
        self.assertEqual(self.binaries.zip("f"), archive)
        os.utime(archive, (0, 0))
        with zipfile.ZipFile(self.binaries.zip("f")) as packed:
            self.assertEqual(packed.namelist(), ["bootstrap"])

    def test_items_of_any_shape_are_printed(self):
        item = {"ids": {"BS": ["AQ=="]}, "lines": {"L": [{"M": {"price": {"N": "4.5"}}}]}, "total": {"N": "9"}}
        self.assertEqual(as_json(plain({"M": item})), '{"ids": ["AQ=="], "lines": [{"price": 4.5}], "total": 9}')

    def test_functions_do_not_look_for_real_credentials(self):
        with Emulator(self.folder) as emulator:
            aws = clients(emulator.endpoint)
            names = deploy(aws, "test", self.read(PRINTS_ENVIRONMENT), self.binaries, {})
            environment = invoke(aws, names.functions["environment"], {})
        self.assertEqual(environment["AWS_EC2_METADATA_DISABLED"], "true")
        self.assertEqual(environment["AWS_SHARED_CREDENTIALS_FILE"], os.devnull)
