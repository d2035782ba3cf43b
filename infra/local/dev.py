#!/usr/bin/env python3
"""`oncebox-dev` from this clone, for its examples and for the tests of the starter."""

import os
from pathlib import Path

import bootstrap

if __name__ == "__main__":
    bootstrap.enter("runner")

from oncebox_dev import cli  # noqa: E402 - the environment is entered above
from oncebox_dev.cargo import Cargo  # noqa: E402

# As `make demo` and `cargo test` build the clone, because other features would compile the AWS SDK again.
WORKSPACE = ("--workspace", "--features", "fault-injection")

if __name__ == "__main__":
    os.environ["PATH"] += f"{os.pathsep}{bootstrap.TARGET / 'debug'}"  # for the CLI
    is_example = Path.cwd().is_relative_to(bootstrap.ROOT / "examples")
    cli.main(Cargo(Path.cwd(), *WORKSPACE, example="provider") if is_example else Cargo(Path.cwd()), bootstrap.LOCAL)
