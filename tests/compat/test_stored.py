"""Today's library opens what every format has stored, and the newest release opens what today's library stores."""

import json
import unittest

from build import HERE, OUT, artifacts, compile_file, released, run, today
from releases import NEWEST
from stored import open_with, program_of, program_of_today, write

PASSED = r"ok\. [1-9]\d* passed"
# These have a new id, a clock reading, a hash of code, a sentence, or a form that only the library reads.
VARYING = ("idempotency_key", "lease", "lease_until", "code", "detail", "last_error", "token")
VARYING_IN_RECEIPTS = ("key", "at", "now", "started_at", "code")


def has_receipt(old, new):
    """Returns whether a receipt has every field of an old one. It can have more."""
    if isinstance(old, dict) and isinstance(new, dict):
        return all(name in new and (name in VARYING_IN_RECEIPTS or has_receipt(old[name], new[name])) for name in old)
    if isinstance(old, list) and isinstance(new, list):
        return len(old) == len(new) and all(map(has_receipt, old, new))
    return old == new


def is_kept(name, old, new):
    if new is None or old.keys() != new.keys():
        return False
    if name == "oncebox_receipt":
        return has_receipt(json.loads(old["S"]), json.loads(new["S"]))
    return old == new or name.endswith("_at") or name in VARYING


def lost_attributes(row, others):
    """Compares a row with the most similar of the others."""
    # Beside the exact hash of a request, no release since format 6 compares the other one.
    names = [name for name in row if name != "content_hash" or "oncebox_request_hash" not in row]
    return min(([name for name in names if not is_kept(name, row[name], other.get(name))] for other in others), key=len)


class Formats(unittest.TestCase):
    def test_today_opens_format_1(self):
        program = next(each["executable"] for each in artifacts() if each["target"]["name"] == "format1")
        self.assertRegex(run(program, "--skip=both_emulators"), PASSED)

    def test_today_opens_the_later_formats(self):
        self.assertRegex(run(program_of_today()), PASSED)


class NewestRelease(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.release = program_of(NEWEST)
        cls.old, cls.new = write(cls.release), write(program_of_today())

    def test_today_opens_what_it_wrote(self):
        self.assertRegex(open_with(program_of_today(), self.old), PASSED)

    def test_it_opens_what_today_wrote(self):
        self.assertRegex(open_with(self.release, {scenario: self.new[scenario] for scenario in self.old}), PASSED)

    def test_it_fires_and_applies_the_timers_of_emit_at(self):
        old, kit = (released(NEWEST)[name] for name in ("oncebox", "oncebox-testing"))
        crates = {name: today()[name] for name in ("oncebox", "oncebox-testing", "serde", "serde_json", "tokio")}
        flags = ("--test", f"--extern=released={old}", f"--extern=released_testing={kit}", f"-Ldependency={old.parent}")
        self.assertRegex(run(compile_file(HERE / "unnamed_timers.rs", OUT / "unnamed_timers", crates, *flags)), PASSED)

    def test_it_computes_the_same_hashes(self):
        self.assertRegex(run(self.release, "hashes::"), PASSED)

    def test_today_writes_every_attribute_that_it_wrote(self):
        """Tools, alarms and programs in other languages read attributes that the library itself only writes."""
        for scenario, tables in self.old.items():
            for table, rows in tables.items():
                for row in rows:
                    self.assertEqual(lost_attributes(row, self.new[scenario][table]), [], f"{scenario}, {table}: {row}"[:2000])
