"""The compiler generates an async function in the crate that polls it. These tests fail if a user's crate gets the library's engine."""

import sys
import unittest
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parents[1] / "tests" / "compat"))

from build import OUT, ROOT, Package, compile_file, today  # noqa: E402

GENERATED = OUT / "generated"
HEARTS = {
    "oncebox/src/consumer/batch.rs": "process_records",
    "oncebox/src/engine/commit.rs": "commit_once",
    "oncebox/src/entry/router/commit.rs": "first_response",
    "oncebox/src/dynamodb/table/value/attribute.rs": "scan_leaves",
    "oncebox-testing/src/system/mod.rs": "try_once",
}
ADVICE = "pass a boxed future or a dyn closure to a function that is not generic, as DECISIONS.md describes"


def lines(file):
    return file.read_text().count("\n")


class Generated(unittest.TestCase):
    def test_the_function_of_the_readme_has_little_code(self):
        crates = {name: today()[name] for name in ("oncebox", "serde")}
        code = compile_file(ROOT / "tests/support/examples/readme.rs", GENERATED / "readme.ll", crates, "--emit=llvm-ir")
        self.assertLessEqual(lines(code), 40_000, ADVICE)

    def test_the_ticket_shop_has_no_engine_router_or_test_kit_of_its_own(self):
        """Its size follows its handlers, so this looks for the functions at the heart of each part."""
        shop = Package(ROOT / "examples" / "tickets")
        crates = shop.library(GENERATED, today())
        files = [(shop.root, "--crate-type=lib"), (shop.folder / "src/bin/reserve.rs",), (shop.folder / "tests/shop.rs", "--test")]
        outputs = [shop.compile(file, GENERATED / f"{file.stem}.ll", crates, "--emit=llvm-ir", *flags) for file, *flags in files]
        functions = "\n".join(line for output in outputs for line in output.read_text().splitlines() if line.startswith("define "))
        for file, name in HEARTS.items():
            self.assertIn(f"fn {name}", (ROOT / "shared" / file).read_text())
            # A symbol has the length of each name before it.
            self.assertEqual(functions.count(f"{len(name)}{name}"), 0, f"{name}: {ADVICE}")
