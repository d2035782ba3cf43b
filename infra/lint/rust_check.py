"""Runs rustdoc, or clippy on the functions without fault points, against the dependencies that `make build` has compiled.

`cargo doc` and `cargo clippy` cannot use those, and would first check the whole AWS SDK again.
"""

import argparse
import json
import sys
import tomllib
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "tests" / "compat"))

from build import OUT, ROOT, Package, for_each, run, today  # noqa: E402

LIBRARY = Package(ROOT / "shared" / "oncebox", "aws", "operations", "router")


def doc() -> None:
    def document(package: Package) -> None:
        name, source = package.name.replace("-", "_"), package.root if package.root.exists() else package.folder / "src/main.rs"
        package.compile(source, ROOT / "target" / "doc", today(), f"--crate-name={name}", "-Dwarnings", tool="rustdoc")

    # First, because the others link only to pages that exist.
    document(LIBRARY)
    members = json.loads(run("cargo", "metadata", "--format-version=1", "--no-deps"))["packages"]
    documented = (each for each in members if each["name"] != LIBRARY.name and any(target["doc"] for target in each["targets"]))
    for_each((Package(Path(each["manifest_path"]).parent) for each in documented), document)


def clippy() -> None:
    lints = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["lints"]
    flags = [f"--{level}={name}" for name, level in lints["rust"].items()]
    flags += [f"--{level}=clippy::{name}" for name, level in lints["clippy"].items()]
    # Only the library and the functions have fault points. The others are checked because they lie in between.
    between = (Package(ROOT / folder) for folder in ("events", "shared/provider-token"))
    functions = (Package(manifest.parent) for manifest in sorted(ROOT.glob("functions/*/Cargo.toml")))
    crates = today()
    for package in (LIBRARY, *between, *functions):
        crates = package.check(OUT / "clippy", crates, *flags, "-Dwarnings", tool="clippy-driver")


if __name__ == "__main__":
    checks = {"clippy": clippy, "doc": doc}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("check", choices=checks)
    try:
        checks[parser.parse_args().check]()
    except AssertionError as failure:
        sys.exit(str(failure))
