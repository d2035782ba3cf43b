"""Builds the functions of the demo, and installs the emulator meanwhile. It needs only the standard library."""

import os
import subprocess
import sys

import bootstrap


def has_page() -> bool:
    """Returns whether the demo needs the CLI, which serves its page and takes minutes to compile."""
    return os.environ.get("KEEP") == "1" or bool(os.environ.get("PICTURE"))


def build(*options: str) -> None:
    # With --workspace and an example, dependencies have the features of `make test`, which then does not compile them again.
    command = ["cargo", "build", "--workspace", "--features", "fault-injection", "--example=provider", *options]
    command += [f"--bin={each.parent.name}" for each in bootstrap.ROOT.glob("functions/*/Cargo.toml")]
    with subprocess.Popen(command, cwd=bootstrap.ROOT, stdout=sys.stderr) as cargo:
        try:
            bootstrap.ensure("emulator")
        except BaseException:
            cargo.terminate()
            raise
    if cargo.returncode:
        raise subprocess.CalledProcessError(cargo.returncode, command)


def options_of_demo() -> str:
    return "--bin=oncebox" if has_page() else "--no-default-features"


if __name__ == "__main__":
    try:
        build(*(sys.argv[1:] or [options_of_demo()]))
    except (OSError, subprocess.CalledProcessError) as failure:
        sys.exit(f"the functions could not be built: {failure}")
