import tempfile
import unittest
from pathlib import Path

from imports_check import circles


def steps(files):
    """Returns the imports of each circle in a crate with these files."""
    with tempfile.TemporaryDirectory() as folder:
        for name, code in {"lib.rs": "", **files}.items():
            file = Path(folder, name)
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(code)
        return [{line.partition(": ")[0] for line in circle} for circle in circles(Path(folder))]


class Circles(unittest.TestCase):
    def test_imports_in_one_direction_pass(self):
        self.assertEqual(steps({"a.rs": "use crate::{b::B, c::C};", "b.rs": "use super::c::C;", "c.rs": "use std::fmt;"}), [])

    def test_a_long_circle_is_found_through_an_inline_path(self):
        files = {"a.rs": "use crate::b::B;", "b.rs": "use crate::c::{self, C};", "c.rs": "fn c() { super::a::run() }"}
        self.assertEqual(steps(files), [{"a -> b", "b -> c", "c -> a"}])

    def test_a_name_belongs_to_its_file_whatever_re_exports_it(self):
        files = {"m/mod.rs": "pub use a::A; pub use b::B as Other;", "m/a.rs": "use super::Other;", "m/b.rs": "use crate::m::A;"}
        self.assertEqual(steps(files), [{"m::a -> m::b", "m::b -> m::a"}])

    def test_folders_have_a_circle_although_their_files_have_none(self):
        files = {"a/mod.rs": "", "a/high.rs": "use crate::b::B;", "a/low.rs": "", "b.rs": "use crate::a::low::Low;"}
        self.assertEqual(steps(files), [{"a -> b", "b -> a"}])

    def test_typescript_has_a_circle_through_an_import_of_a_type(self):
        files = {"a.ts": "import { b } from './b';", "b.ts": "import type {\n  A,\n} from './a';"}
        self.assertEqual(steps(files), [{"a -> b", "b -> a"}])

    def test_comments_tests_and_visibility_do_not_count(self):
        not_imports = """/// See [`crate::a::A`].
pub(in crate::a) const TEXT: &str = "crate::a::A";
#[cfg(test)]
mod tests {
    use crate::a::A;
}
"""
        self.assertEqual(steps({"a.rs": "use crate::b::B;", "b.rs": not_imports}), [])
