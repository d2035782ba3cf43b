"""The second service of examples/ledger/README.md, compiled from the page's text."""

import os
import re
import subprocess

from bootstrap import ROOT, TARGET

from system.helpers import services
from tests.starter_test import CARGO_TEST, samples

PAGE = "../examples/ledger/README.md"
TEXT = (ROOT / "docs" / PAGE).read_text()
FUNCTIONS = dict(zip(re.findall(r"^Create `src/bin/(.+?)\.rs`", TEXT, re.MULTILINE), samples(PAGE, "rust"), strict=True))
[TEMPLATE] = (each for each in samples(PAGE, "yaml") if "BookOrderFunction:" in each)
# Begins the names of the binaries, because other checks run the starter's handler as `book-order`.
PREFIX = "ledger-"


def build():
    """Compiles the project of `services`, and adds the ledger's functions to it."""
    services.build()
    if os.environ.get("NO_BUILD"):
        for name in FUNCTIONS:
            assert (services.BUILT / f"{PREFIX}{name}").exists(), f"{name} is not built; leave out NO_BUILD"
        return
    for name, code in FUNCTIONS.items():
        (services.PROJECT / "src" / "bin" / f"{PREFIX}{name}.rs").write_text(code)
    folders = {"CARGO_BUILD_BUILD_DIR": str(TARGET), "CARGO_TARGET_DIR": str(services.BUILT.parent)}
    subprocess.run([*CARGO_TEST.split(), "--no-run"], cwd=services.PROJECT, env=os.environ | folders, check=True)
