"""The report of a run in an account. People paste it into a public issue, so it names no account, resource or payload."""

import contextlib
import itertools
import os
import platform
import re
import tomllib
from collections import Counter
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from pathlib import Path

from account_check.probes import verdict
from auditor.audit import Findings, percentile, publish_lags
from auditor.observe import Observed
from bootstrap import ROOT

FILE = "oncebox-report.md"
TITLE = "# oncebox in an account"
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
FEW = 10
LONGEST_LINE = 1500
# What errors and findings can contain, and what the report has instead. The order matters, because a URL can contain an ARN.
REDACTIONS = (
    (r"\{.*", "PAYLOAD"),
    (r"\w+://[^\s\"')]+", "URL"),
    (r"arn:[^\s\"',)]+", "ARN"),
    (r"[\w.+=-]+@[\w.-]+", "ADDRESS"),
    (r"\b(?:\d{1,3}\.){3}\d{1,3}\b", "ADDRESS"),
    (r"\b[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\b", "ID"),
    (r"\b(?:account|sku)-(?:\d+|gold)\b", "ID"),
    (r"\bA[A-Z0-9]{19,20}\b", "KEY"),
    (r"[\w+/=-]{160,}", "TOKEN"),  # an encoded authorization failure
    (r"(?<!\d)\d{12}(?!\d)", "ACCOUNT"),
)


class Report:
    """Writes the file after every change, so that it also exists if the process is killed."""

    def __init__(self, file: Path) -> None:
        self.file = file
        self.earlier: Path | None = None
        self._facts = {"oncebox": VERSION, "Date": f"{datetime.now(UTC):%Y-%m-%d}", "Python": platform.python_version()}
        self._private: list[str] = []
        self._probes: list[tuple[str, str]] = []
        self._failures: list[str] = []
        self._audit: list[str] = []
        self._clean_up = "Nothing was created."
        self._is_over = False
        self.is_written = False
        self.hide(str(Path.home()), os.environ.get("AWS_PROFILE", ""))

    @property
    def has_failures(self) -> bool:
        return bool(self._failures) or any(verdict(problem) == "FAILED" for _, problem in self._probes)

    def hide(self, *names: str) -> None:
        """Also redacts these names, which no pattern can recognise."""
        self._private += [name for name in names if len(name) > 1]

    def fact(self, name: str, value: str) -> None:
        self._facts[name] = value

    def begin(self) -> None:
        """Raises an error if the file cannot be written, before anything costs money."""
        self._clean_up = "It has not finished."
        self._write()

    def probe(self, claim: str, problem: str) -> None:
        self._probes.append((claim, problem))
        self.save()

    def fail(self, what: str) -> None:
        self._failures.append(what)
        self.save()

    def ended_with(self, error: Exception) -> None:
        if (what := f"The run ended with {type(error).__name__}: {error}") not in self._failures:
            self.fail(what)

    def audited(self, seen: Observed, findings: Findings, faults: dict[str, int], complaints: list[str]) -> None:
        lines = ["Nothing lost, nothing applied twice."] if findings.clean else ["**The audit has findings.**"]
        kinds = {"Lost": findings.lost, "Applied twice": findings.doubled, "Unexplained": findings.unexplained, "The run": complaints}
        for title, found in kinds.items():
            common = Counter(map(self.redacted, found)).most_common(FEW)
            lines += ["", *(f"* {title} ({times}): {line}" for line, times in common)] if common else []
        effects = ((name, each.expected, each.found, len(each.lost), len(each.doubled)) for name, each in findings.tallies.items())
        lines += _table(("Consumer", "Expected", "Applied", "Lost", "Applied twice"), effects)
        lines += _table(("Figure", "Value"), findings.keys.items())
        lines += _table(("Injected fault", "Times"), faults.items())
        lines += ["", "## Latencies", "", "Milliseconds from the outbox row, during the faults."]
        lags = {"the topic": publish_lags(seen)} | {f"the effect of {name}": values for name, values in seen.lags.items()}
        rows = ((name, len(values), *(percentile(values, each) if values else "-" for each in (50, 99))) for name, values in lags.items())
        self._audit = lines + _table(("To", "Events", "p50", "p99"), rows)
        if complaints or not findings.clean:
            self._failures.append("The audit did not pass.")
        self.save()

    def cleaned_up(self, errors: list[str]) -> None:
        left = "\n".join(f"* {self.redacted(error)}" for error in errors)
        self._clean_up = f"Not everything was deleted:\n\n{left}" if errors else "Everything was deleted."
        self._is_over = True
        self._failures += ["The clean-up is incomplete."] if errors else []
        self.save()

    def save(self) -> None:
        with contextlib.suppress(OSError):  # which must not stop the clean-up
            self._write()

    def _write(self) -> None:
        """Keeps the report of an earlier run under the first free number."""
        if not self.is_written and self.file.is_file() and self.file.read_bytes().startswith(TITLE.encode()):
            numbered = (self.file.with_stem(f"{self.file.stem}-{number}") for number in itertools.count(1))
            self.earlier = self.file.rename(next(each for each in numbered if not each.exists()))
        self.file.write_text(self.text(), encoding="utf-8")
        self.is_written = True

    def text(self) -> str:
        result = "failed" if self.has_failures else "passed" if self._audit and self._is_over else "unfinished"
        lines = [TITLE, *_table(("Result", result), self._facts.items())]
        if self._failures:
            lines += ["", "## Failures", "", *(f"* {self.redacted(each)}" for each in self._failures)]
        probes = ((claim, verdict(problem) + (problem and f": {self.redacted(problem)}")) for claim, problem in self._probes)
        lines += ["", "## Probes", *(_table(("Probe", "Result"), probes) if self._probes else ["", "None has run."])]
        lines += ["", "## Audit", "", *(self._audit or ["It has not run, so there are no latencies."])]
        return "\n".join([*lines, "", "## Clean-up", "", self._clean_up, ""])

    def redacted(self, text: str) -> str:
        """Returns the text as one line that fits into a table."""
        for pattern, replacement in REDACTIONS:
            text = re.sub(pattern, replacement, text)
        for name in sorted(self._private, key=len, reverse=True):
            text = re.sub(rf"(?<!\w){re.escape(name)}(?!\w)", "NAME", text)
        return "; ".join(text.splitlines()).replace("|", "/")[:LONGEST_LINE]


def _table(columns: tuple[str, ...], rows: Iterable[Iterable[object]]) -> list[str]:
    def lines() -> Iterator[str]:
        for row in (columns, ["---"] * len(columns), *rows):
            yield f"| {' | '.join(map(str, row))} |"

    return ["", *lines()]
