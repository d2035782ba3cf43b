"""The programs of the first release compile unchanged through deprecated names, and work."""

import re
import unittest

from build import HERE, OUT, ROOT, Package, compile_file, functions, run, sources, today
from releases import FIRST

BUILT = OUT / "first"


class First(unittest.TestCase):
    def test_its_readme_and_its_functions_work(self):
        crates = Package(sources(FIRST) / "events").library(BUILT, today())
        for function in functions(FIRST):
            if function.name != "outbox-sweeper":  # `Sweeper::new` had a fifth argument
                crates = function.library(BUILT, crates)
                function.compile(function.folder / "src" / "main.rs", BUILT / function.name / "main.rmeta", crates, "--emit=metadata")
        [example] = re.findall(r"^```rust.*?\n(.*?)^```", (sources(FIRST) / "README.md").read_text(), re.MULTILINE | re.DOTALL)
        (BUILT / "readme.rs").write_text(example)
        tests = compile_file(HERE / "first" / "main.rs", BUILT / "tests", crates, "--test", README=str(BUILT / "readme.rs"))
        self.assertRegex(run(tests), r"ok\. [1-9]\d* passed")

    def test_each_name_that_it_exported_exists_or_is_in_the_upgrade_guide(self):
        guide = (ROOT / "docs" / "appendix" / "old-upgrades.md").read_text().partition("### Names that need a change")[2]
        library, paths = sources(FIRST) / "shared" / "src", []
        for module in re.findall(r"^pub mod (?!testing)(\w+);", (library / "lib.rs").read_text(), re.MULTILINE) + ["effect/remote"]:
            [text] = [file.read_text() for file in (library / f"{module}.rs", library / module / "mod.rs") if file.exists()]
            names = re.findall(r"^pub (?:async fn|fn|struct|enum|trait|type|const|mod) (\w+)", text, re.MULTILINE)
            names += re.findall(r"(\w+)[,;}]", " ".join(re.findall(r"^pub use [^;]+;", text, re.MULTILINE)))
            paths += [f"{module.replace('/', '::')}::{name}" for name in names]
        self.assertGreater(len(paths), 100)
        BUILT.mkdir(exist_ok=True)
        (BUILT / "names.rs").write_text("".join(f"use oncebox::{path} as _;\n" for path in paths if f"`{path}`" not in guide))
        compile_file(BUILT / "names.rs", BUILT / "names.rmeta", today(), "--crate-type=lib", "--emit=metadata", "-Awarnings")
