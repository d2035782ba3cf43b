"""The newest release and today's library write and list the rows of one parent. `SEEDS=2000` runs more seeds."""

import unittest

from build import HERE, OUT, artifacts, compile_file, released, run, today
from releases import NEWEST
from test_stored import PASSED


class Lists(unittest.TestCase):
    def test_no_list_misses_a_row_of_the_other_version(self):
        names = ("aws-sdk-dynamodb", "fastrand", "futures", "oncebox", "oncebox-testing", "serde", "serde_json", "tokio")
        files = (file for each in artifacts() if each["target"]["name"] == "oncebox_sim" for file in each["filenames"])
        sim, old = next(file for file in files if file.endswith(".rlib")), released(NEWEST)["oncebox"]
        flags = ("--test", f"--extern=oncebox_sim={sim}", f"--extern=released={old}", f"-Ldependency={old.parent}")
        program = compile_file(HERE / "lists.rs", OUT / "lists" / "lists", {name: today()[name] for name in names}, *flags)
        self.assertRegex(run(program), PASSED)
