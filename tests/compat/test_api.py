"""Every line of each release's public API still exists."""

import sys
import tempfile
import unittest
from pathlib import Path

from api import breaks
from build import ROOT, Package, sources, today
from releases import NEWEST, RELEASES

sys.path.append(str(ROOT / "shared"))
from public_api import DOCS, public_api  # noqa: E402


def released(commit, crate):
    return (sources(commit) / "shared" / crate / "public-api.txt").read_text()


class Api(unittest.TestCase):
    def test_nothing_is_removed_or_changed(self):
        for crate in ("oncebox", "oncebox-testing"):
            package = Package(ROOT / "shared" / crate, "aws", "operations", "router")
            listed = public_api(crate, package.document_all(DOCS, today()))
            for commit in RELEASES:
                with self.subTest(crate=crate, release=commit):
                    if found := breaks(released(commit, crate), listed):
                        self.fail("\n".join([f"{crate} breaks programs of {commit}:", *found]))

    def test_hiding_is_no_break_and_removing_a_hidden_item_is_one(self):
        source = """
            HIDDEN pub mod tools { pub fn repair() {} }
            pub struct Table { HIDDEN pub name: String }
            impl Table { HIDDEN pub fn put(&self) {} }
            HIDDEN impl Clone for Table { fn clone(&self) -> Self { todo!() } }
            mod private { pub struct Old; }
            HIDDEN pub use private::Old;
        """

        def listed(code):
            folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
            (folder / "Cargo.toml").write_text('package.name = "sample"\n[dependencies]')
            (folder / "src").mkdir()
            (folder / "src" / "lib.rs").write_text(code)
            return public_api("sample", Package(folder).document_all(folder / "doc", {}))

        hidden = listed(source.replace("HIDDEN", "#[doc(hidden)]"))
        self.assertEqual(hidden, listed(source.replace("HIDDEN", "")))
        found = "\n".join(breaks(hidden, listed("pub struct Table {}")))
        for lost in ("pub fn repair()", "pub name: String", "pub fn put(&self)", "implements Clone", "pub struct Old"):
            self.assertIn(f"lost `{lost}", found)

    def test_the_comparison_tells_breaks_from_additions(self):
        listed = released(NEWEST, "oncebox")
        for old, new, is_break in [
            ("pub fn with_backoff(", "pub fn backoff(", True),
            ("\ntime::Clock\n", "\ntime::Watch\n", True),
            ("implements Clone, Debug, Store", "implements Debug, Store", True),
            ("pub sns_retries: u16,", "pub sns_retries: u16,\n        pub more: u16,", True),
            ("fn now(&self) -> Timestamp;", "fn now(&self) -> Timestamp;\n        fn more(&self);", True),
            ("fn now(&self) -> Timestamp;", "fn now(&self) -> Timestamp;\n\n        // Provided method\n        fn more() { ... }", False),
            ("implements Clone, Debug, Store", "implements Clone, Debug, Default, Store", False),
            ("database: impl Into<Database>", "database: Database", True),
            ("database: Database", "database: impl Into<Database>", False),
            ("HeldBack,", "HeldBack,\n        More,", False),
        ]:
            with self.subTest(new):
                self.assertIn(old, listed)
                self.assertEqual(bool(breaks(listed, listed.replace(old, new))), is_break)
