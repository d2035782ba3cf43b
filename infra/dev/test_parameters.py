"""`--parameter-overrides` and `--lint`, and the targets of the starter's Makefile that use them."""

import contextlib
import io
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from oncebox_dev.template import Template
from oncebox_dev.values.parameters import Overrides, masked
from test_dev import COMMAND, HERE, STARTER


class Notations(unittest.TestCase):
    def test_values_are_read_as_people_write_them(self):
        for arguments, values in (
            (["A=1", "B=two words"], {"A": "1", "B": "two words"}),
            ([""" A=1  B="a b C=d" D='x "y"' """], {"A": "1", "B": "a b C=d", "D": 'x "y"'}),
            (['ParameterKey=A,ParameterValue=x,y ParameterKey=B,ParameterValue="a b"'], {"A": "x,y", "B": "a b"}),
            (["A=YQ== B=$x${y}#z C=it's D= E=''"], {"A": "YQ==", "B": "$x${y}#z", "C": "it's", "D": "", "E": ""}),
            ([r'A="say \"hi\"" B=a\ C=d E=c:\new'], {"A": 'say "hi"', "B": "a C=d", "E": r"c:\new"}),
            (['A={"a": ["b c"]}\nB="two\nlines"'], {"A": '{"a": ["b c"]}', "B": "two\nlines"}),
            (["A=1", "", "A=2"], {"A": "2"}),
        ):
            with self.subTest(arguments):
                self.assertEqual(Overrides(arguments).values, values)

    def test_another_notation_is_refused_without_its_text(self):
        for text in ("hunter2", "=hunter2", "A: hunter2", "ParameterKey=A ParameterValue=hunter2"):
            with self.subTest(text), self.assertRaisesRegex(RuntimeError, "write them like") as raised:
                Overrides([text])
            self.assertNotIn("hunter2", str(raised.exception))

    def test_a_value_is_masked_in_every_kind_of_quotes_but_not_inside_of_a_word(self):
        self.assertEqual(masked(r"""'a"b' "a\"b" 1 E1001""", ['a"b', "1", ""]), """'****' "****" **** E1001""")


class Project(unittest.TestCase):
    def setUp(self):
        self.folder = shutil.copytree(STARTER, Path(self.enterContext(tempfile.TemporaryDirectory())) / "shop")
        self.file = self.folder / "template.yaml"
        rules = re.search(r"(?ms)^DEV :=.*", (STARTER / "Makefile").read_text())[0]
        (self.folder / "Makefile").write_text(f"RUNNER := any\n{rules}")

    def edit(self, old, new):
        self.file.write_text(self.file.read_text().replace(old, new, 1))

    def make(self, script, *arguments, **variables):
        runner = self.folder / ".local/runner/bin/oncebox-dev"
        runner.parent.mkdir(parents=True, exist_ok=True)
        runner.write_text(f"#!/bin/sh\n{script}\n")
        runner.chmod(0o755)
        environment = {"PATH": "/usr/bin:/bin", "PYTHONPATH": str(HERE)} | variables
        return subprocess.run([shutil.which("make"), *arguments], cwd=self.folder, env=environment, capture_output=True, text=True)

    def test_make_passes_the_parameters_as_they_are_typed(self):
        text = """A=$x$$y$(z B="it's, #1 = `2`" C=a\\b;c"""
        for target in ("dev", "localstack"):
            for arguments, variables in (([f"PARAMETERS={text}"], {}), ([], {"PARAMETERS": text})):
                done = self.make('printf %s "$3"', target, *arguments, **variables)
                self.assertEqual((done.stdout, done.stderr), (f"--parameter-overrides={text}", ""))

    def test_an_old_python_is_refused_with_a_remedy_that_works(self):
        self.assert_python_is_refused((3, 9))

    def test_a_python_that_is_too_new_is_refused_with_a_remedy_that_works(self):
        self.assert_python_is_refused((3, 16, 0))

    def assert_python_is_refused(self, version):
        wrong, right = self.folder / "bin" / "python3", self.folder / "bin" / "python3.12"
        wrong.parent.mkdir()
        wrong.write_text(f'#!/bin/sh\nexec {sys.executable} -c "import sys; sys.version_info = {version}; $2"\n')
        # It creates an environment whose pip and runner do nothing.
        programs = 'mkdir -p "$4/bin" && ln -s /bin/echo "$4/bin/pip" && ln -s /bin/echo "$4/bin/oncebox-dev"'
        right.write_text(f'#!/bin/sh\n[ "$1" = -c ] && exec {sys.executable} "$@"\n{programs}\n')
        for each in (wrong, right):
            each.chmod(0o755)

        def lint(*arguments):
            environment = {"PATH": f"{wrong.parent}:/usr/bin:/bin"}
            return subprocess.run(["make", "lint", *arguments], cwd=self.folder, env=environment, capture_output=True, text=True)

        refused = lint().stderr
        self.assertIn("needs Python 3.11", refused)
        self.assertEqual(lint(re.search(r"PYTHON=\S+", refused)[0]).stdout.splitlines()[-1], "--lint")

    def test_a_comment_gets_a_warning_without_the_value(self):
        for text, is_warned in (("a # hunter2", True), ("'a' # hunter2\n", True), ("'a # hunter2'", False), ("a#hunter2", False)):
            with self.subTest(text), contextlib.redirect_stdout(io.StringIO()) as output:
                Overrides([f"OperatorRoleName={text}"]).check(Template.read(self.file))
                self.assertEqual("the value of OperatorRoleName includes #" in output.getvalue(), is_warned)
                self.assertNotIn("hunter2", output.getvalue())

    def test_a_separator_gets_a_warning_without_the_value(self):
        warned = ("hunter2, ", "hunter2,", "hunter2 ; ", '"hunter2", ', "hunter2,\n")
        for text in (*warned, '"hunter2," ', "hunter2,b ", "hunter2, b ", "hunter2,hyper=warn "):
            with self.subTest(text), contextlib.redirect_stdout(io.StringIO()) as output:
                Overrides([f"OperatorRoleName={text}Architecture=arm64"]).check(Template.read(self.file))
                self.assertEqual("only spaces separate PARAMETERS, so the value of OperatorRoleName" in output.getvalue(), text in warned)
                self.assertNotIn("hunter2", output.getvalue())

    def test_a_mistake_does_not_join_two_quoted_values_silently(self):
        for between, cause in ((", ", "a comma"), (",", "a comma"), (" # why\n", "no comments")):
            with self.subTest(between), contextlib.redirect_stdout(io.StringIO()) as output:
                Overrides([f'OperatorRoleName="a"{between}Architecture="arm64"']).check(Template.read(self.file))
                self.assertIn(cause, output.getvalue())

    def test_a_leading_comment_is_refused_with_its_cause(self):
        self.assertRaisesRegex(RuntimeError, "has no comments", Overrides, ["\n# local values\nA=1"])

    def test_only_the_name_of_a_parameter_ends_a_value_if_the_template_has_no_other_names(self):
        overrides = Overrides(["OperatorRoleName=info aws-config=warn"])
        overrides.check(Template.read(self.file))
        self.assertEqual(overrides.values, {"OperatorRoleName": "info aws-config=warn"})

    def test_a_missing_and_an_unknown_parameter_are_named_with_the_remedy(self):
        self.edit("Parameters:\n", "Parameters:\n  Secret: { Type: String }\n")
        template = Template.read(self.file)
        self.assertRaisesRegex(RuntimeError, "PARAMETERS='Secret=VALUE'.* or add a Default", Overrides().check, template)
        with self.assertRaisesRegex(RuntimeError, "has no parameter Secrte; correct PARAMETERS.*Secret, Architecture") as raised:
            Overrides(["Secrte=hunter2"]).check(template)
        self.assertNotIn("hunter2", str(raised.exception))

    def test_the_second_word_of_a_value_is_not_printed_as_an_unknown_name(self):
        for token in ("hunter2=", "hunter2=="):
            with self.assertRaisesRegex(RuntimeError, "a value that needs quotes") as raised:
                Overrides([f"OperatorRoleName=Basic {token}"]).check(Template.read(self.file))
            self.assertNotIn("hunter2", str(raised.exception))
            Overrides([f'OperatorRoleName="Basic {token}"']).check(Template.read(self.file))

    def test_make_lint_fails_for_an_error_and_for_a_warning_about_lost_events(self):
        runner = f'exec {shlex.join(COMMAND)} "$@"'
        self.edit("Parameters:\n", "Parameters:\n  Secret: { Type: String, NoEcho: true }\n")
        right = self.file.read_text()
        for old, new, rule, passes in (
            ("NAMESPACE: !Ref AWS::StackName", "NAMESPACE: shop", "W9124", True),
            ("Timeout: 5", "Timeout: 50", "E9105", False),
            ("        QUARANTINE_TABLE: !GetAtt Tables.Outputs.QuarantineTable\n", "", "W9122", False),
            ("    DependsOn: Publishing\n", "", "W9131", False),
            ("KeepDays: 7", """KeepDays: 7\n        Routes: '{"*": [{"to": "OWN_TOPIC", "max_bytes": 1048576}]}'""", "W9132", False),
        ):
            with self.subTest(rule):
                self.file.write_text(right.replace(old, new))
                done = self.make(runner, "lint")
                self.assertEqual((set(re.findall(r"template.yaml:\d+: (\w+)", done.stdout)), done.returncode == 0), ({rule}, passes))
