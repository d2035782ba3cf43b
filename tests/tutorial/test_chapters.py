"""Builds the tutorial chapter by chapter on a new copy of the starter, and runs the tests of each chapter."""

import re
import shutil
import sys
import unittest
from pathlib import Path

from chapters import CHAPTERS, TUTORIAL, follow

sys.path.append(str(Path(__file__).resolve().parents[1] / "compat"))

from build import OUT, ROOT, Package, run, today  # noqa: E402

BUILT = OUT / "tutorial"
PROJECT = BUILT / "shop"


class Tutorial(unittest.TestCase):
    def passed(self, project, tests, crates):
        program = project.compile(PROJECT / tests, BUILT / "tests", crates, "--test", "-Dwarnings")
        return set(re.findall(r"^test (\w+) \.\.\. ok$", run(program), re.MULTILINE))

    def test_every_page_is_a_chapter_that_leads_to_the_next(self):
        self.assertCountEqual([page.name for page in TUTORIAL.glob("*.md")], CHAPTERS)
        for chapter, following in zip(CHAPTERS, CHAPTERS[1:], strict=False):
            self.assertTrue((TUTORIAL / chapter).read_text().endswith(f"]({following}).\n"), chapter)

    def test_each_chapter_compiles_and_passes_its_own_and_all_earlier_tests(self):
        shutil.rmtree(BUILT, ignore_errors=True)
        shutil.copytree(ROOT / "templates" / "starter", PROJECT)
        (PROJECT / "rustfmt.toml").touch()  # else the format of this repository applies to the project
        project, expected = Package(PROJECT, "default"), set()
        for chapter in CHAPTERS:
            follow(chapter, PROJECT)
            run("rustfmt", "--edition=2024", "--check", *PROJECT.rglob("*.rs"))
            crates = project.library(BUILT, today(), "-Dwarnings")

            added = set(re.findall(r"^#\[test\]\nfn (\w+)", (TUTORIAL / chapter).read_text(), re.MULTILINE))
            self.assertTrue(added, f"{chapter} has no test")
            expected |= added
            self.assertEqual(self.passed(project, "tests/shop.rs", crates), expected, chapter)

        project.check_programs(BUILT, crates, "-Dwarnings")
        self.assertTrue(self.passed(project, "tests/orders.rs", crates))
