"""The library compiles with each Cargo feature alone. The workspace enables all of them together, which hides a missing `cfg`."""

import subprocess
import sys
import unittest
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parents[1] / "tests" / "compat"))

from build import OUT, ROOT, Package, compile_file, for_each, today  # noqa: E402

LIBRARY = ROOT / "shared" / "oncebox"


class Features(unittest.TestCase):
    def test_each_feature_compiles_alone_and_so_do_those_of_a_function(self):
        def check(features):
            try:
                Package(LIBRARY, *features).library(OUT / "features" / "-".join(features), today(), "-Dwarnings", link=False)
            except AssertionError as error:
                self.fail(f"with the features {features}: {error}")

        # Other features only enable these.
        code = "".join(file.read_text() for file in LIBRARY.glob("src/**/*.rs"))
        alone = [[name] for name in Package(LIBRARY).features if f'feature = "{name}"' in code]
        for_each([[], *alone, ["aws", "consumer"], ["aws", "relay"]], check)

    def test_a_build_that_aborts_on_panic_starts_and_names_the_remedy(self):
        crates = Package(LIBRARY, "consumer").library(OUT / "abort", today(), "-Cpanic=abort")
        function = compile_file(HERE / "abort.rs", OUT / "abort" / "function", crates, "-Cpanic=abort")
        self.assertIn('panic = "unwind" under [profile.release]', subprocess.check_output(function, stderr=subprocess.STDOUT, text=True))

    def test_the_release_build_of_the_functions_lacks_the_ways_to_sign_in_that_the_cli_has(self):
        def features(*packages):
            command = ["cargo", "tree", "--locked", "--edges=normal", "--invert=aws-config", "--depth=0", "--format={f}", *packages]
            return set(subprocess.check_output(command, cwd=ROOT, text=True).strip().split(","))

        of_people = {"credentials-login", "credentials-process", "sso"}
        self.assertLessEqual(of_people, features("--package=oncebox-cli"))
        # Like `cargo lambda build`, this takes the workspace's default members.
        self.assertEqual(of_people & features(), set())

    def test_the_demo_shares_its_build_of_the_sdk_with_the_other_targets(self):
        def packages(*options):
            command = ["cargo", "tree", "--locked", "--workspace", "--prefix=none", "--format={p} {f}", *options]
            return {line.removesuffix(" (*)") for line in subprocess.check_output(command, cwd=ROOT, text=True).splitlines()}

        with_other_features = packages("--no-default-features") - packages()
        self.assertEqual({line.split()[0] for line in with_other_features}, {"aws-config", "oncebox-cli", "oncebox-tests"})
