"""Checks a template before each deployment: its references, and then with cfn-lint and the rules of oncebox."""

import os
import re
import sys
from contextlib import suppress
from pathlib import Path
from unittest.mock import patch

from ..files import NotText, read_text
from ..template import Template
from ..terminal import say, shortened
from .public_urls import closed_urls
from .references import broken_references

PACKAGE = Path(__file__).resolve().parents[1]
# The package has a copy of the rules, and a clone has them beside it.
RULES = (PACKAGE / "rules", PACKAGE.parents[1] / "check")
# Mistakes in the syntax, in dependencies and in the parameters of nested stacks. With other findings, the project can still run.
FATAL = ("E0000", "E3004", "E3005", "E9127", "E9138")
# What fails `make lint`. The three warnings are about lost events too.
ERROR = re.compile(r":\d+: (E\d+|W9122|W9131|W9132) ")
WRONG_SHAPE = (AttributeError, TypeError, KeyError)  # what reading a half-written resource raises
LENGTH = 400


class TemplateFile:
    """The template and the files that it nests, as they were last checked."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._contents: dict[Path, bytes | None] = {path: None}
        self._is_valid = False
        self.findings: list[str] = []  # of the last template that can be deployed

    @property
    def files(self) -> list[Path]:
        return list(self._contents)

    def has_changed(self) -> bool:
        """A refused template counts as changed, because the repair can be a file that did not exist."""
        return not self._is_valid or self._contents != _contents(self.files)

    def check(self, is_strict: bool = False) -> Template:
        """Prints the findings, and returns the template if it can be deployed. If `is_strict`, it must have no error at all."""
        self._contents, self._is_valid = _contents(self.files), False
        try:
            template = Template.read(self._path)
            self._contents = _contents(template.files()) | self._contents
            parts = {each.path: each for _, each in template.applications()}.values()
            broken = [_finding(each.path, *found) for each in parts for found in broken_references(each.body, each.root)]
            template.binaries()  # reads the metadata of each function
            template.examples()
        except NotText:
            raise  # cfn-lint would name neither the file nor the cause
        except RuntimeError:
            if self._path.is_file():
                with suppress(*WRONG_SHAPE):
                    _refuse(_lint(self._path)[0])  # which knows the line
            raise
        except WRONG_SHAPE as error:
            with suppress(*WRONG_SHAPE):  # cfn-lint can fail on it too, and so can each rule (E0002)
                _refuse([each for found in _lint(self._path) for each in found if " E0002 " not in each])
            raise RuntimeError("the template has a key without a value, or without a space after its colon") from error
        _refuse(broken)
        try:
            fatal, others = _lint(self._path)
        except WRONG_SHAPE as error:
            raise RuntimeError(f"cfn-lint cannot read {self._path}; remove any section without entries, such as Parameters") from error
        _refuse(fatal + others if is_strict and any(ERROR.search(each) for each in others) else fatal)
        say(*others, *(warning for each in parts for warning in closed_urls(each)))
        self._is_valid, self.findings = True, others
        return template


def find_rules() -> None:
    """Makes the package `oncebox_lint` importable."""
    sys.path.extend([str(folder) for folder in RULES if str(folder) not in sys.path])


def _refuse(findings: list[str]) -> None:
    if findings:
        say(*dict.fromkeys(findings))
        raise RuntimeError("the template has a mistake" if len(set(findings)) == 1 else "the template has mistakes")


def _lint(file: Path) -> tuple[list[str], list[str]]:
    """Returns the fatal findings, and the others."""
    # Imported here, because that takes a second, which the commands for a running project need not wait.
    from cfnlint.api import lint_file
    from cfnlint.decode import cfn_json, cfn_yaml

    find_rules()
    fatal: list[str] = []
    others: list[str] = []
    # cfn-lint opens the template and those that it nests by itself, and only as UTF-8.
    with (
        patch.object(cfn_yaml, "load", lambda name: cfn_yaml.loads(read_text(Path(name)), name)),
        patch.object(cfn_json, "load", lambda name: cfn_json.loads(read_text(Path(name)))),
    ):
        matches = lint_file(file, {"append_rules": ["oncebox_lint"]})
    if any(each.rule.id == "E9138" for each in matches):
        # cfn-lint can report the same cycle once for each member, and without the remedy.
        matches = [each for each in matches if each.rule.id != "E3004"]
    for match in sorted(matches, key=lambda each: each.linenumber):
        (fatal if match.rule.id in FATAL else others).append(_finding(file, match.linenumber, f"{match.rule.id} {match.message}"))
    return fatal, others


def _finding(file: Path, line: int, text: str) -> str:
    is_cycle = text.startswith("E9138")  # its remedy comes after any number of members
    return f"{os.path.relpath(file)}:{line}: {text if is_cycle else shortened(text, LENGTH)}"


def _contents(files: list[Path]) -> dict[Path, bytes | None]:
    return {file: file.read_bytes() if file.is_file() else None for file in files}
