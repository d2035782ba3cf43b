"""The programs that the newest release documents work with today's libraries, after the changelog's steps in steps.patch."""

import os
import unittest

from build import OUT, Package, for_each, run, today
from steps import with_steps

BUILT = OUT / "programs"


class Programs(unittest.TestCase):
    def passes(self, package, tests, crates, *skipped):
        program = package.compile(package.folder / tests, BUILT / package.name / "tests", crates, "--test")
        self.assertRegex(run(program, *(f"--skip={name}" for name in skipped)), r"ok\. [1-9]\d* passed")

    def project_passes(self, folder, tests, *skipped):
        project = Package(with_steps() / folder, "default")
        crates = project.library(BUILT, today())
        project.check_programs(BUILT, crates)
        self.passes(project, tests, crates, *skipped)

    def test_the_starter_passes_its_tests(self):
        self.project_passes("templates/starter", "tests/orders.rs")

    def test_the_ticket_shop_passes_its_tests(self):
        self.project_passes("examples/tickets", "tests/shop.rs")

    def test_the_catalog_passes_its_tests(self):
        # These compute for minutes, and today's catalog has the same histories.
        self.project_passes("examples/catalog", "tests/catalog/main.rs", "random_histories")

    def test_the_samples_of_the_manual_pass_their_tests(self):
        samples = Package(with_steps() / "tests")
        if os.environ.get("QUICK") == "1":
            # They compute for minutes, and today's manual tests most of the same samples.
            samples.compile(samples.folder / "docs/main.rs", BUILT / "samples.rmeta", today(), "--test", "--emit=metadata")
            return
        # The patch changes the samples, and not the pages that this test compares them with.
        comparison = "every_rust_example_is_part_of_this_test"
        # The catalog's test above runs the same `copies`.
        self.passes(samples, "docs/main.rs", today(), comparison, "random_histories", "read_model::copies::")

    def test_the_example_functions_compile(self):
        """Users copy their code. Their tests use hidden parts of the test kit, which can change."""
        crates = today()
        for folder in ("events", "shared/provider-token"):
            crates = Package(with_steps() / folder).check(BUILT, crates)
        for_each(with_steps().glob("functions/*/Cargo.toml"), lambda manifest: Package(manifest.parent).check(BUILT, crates))
