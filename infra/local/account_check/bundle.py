"""`make bundle`: packs the check in an account with the demo's functions, so that it needs neither Rust nor a clone.

The functions are those of `make demo`, if Lambda can run them. Otherwise, or with ARCH=--arm64 or ARCH=--x86-64, they are optimised.
BINARIES=FOLDER takes functions that are already built with the feature `fault-injection`.
"""

import argparse
import os
import re
import subprocess
import sys
import zipfile
from pathlib import Path

import account
import bootstrap
import demo_build
from account_check.report import VERSION
from oncebox_dev.binaries import Binaries
from oncebox_dev.emulator import ARCHITECTURE
from oncebox_dev.lambda_build import runs_in_image
from oncebox_dev.template import Template
from up import BINARIES

ROOT = bootstrap.ROOT
# They keep their paths, so the scripts work as in a clone. Cargo.toml has the version.
FILES = ("Cargo.toml", "LICENSE-*", "infra/template.yaml", "infra/local/*.py", "infra/local/*.yaml", "infra/local/auditor/*.py",
         "infra/local/account_check/*.py", "infra/local/account_check/*.yaml", "infra/local/tools/*.py",
         "infra/dev/oncebox_dev/**/*.py", "templates/starter/oncebox/*.yaml", "events/samples/http-post-order.json")
# Only the emulator needs these, so they are not installed beside an administrator's credentials.
UNUSED = {"cbor2", "defusedxml", "graphql-core", "h11", "h2", "hpack", "hypercorn", "hyperframe", "jsonata-python", "ministack", "priority",
          "wsproto"}
FAULT_POINT = b"fault injected"  # part of its log line
FUNCTIONS = [name for group in Template.read(account.TEMPLATE).binaries() for name in group]


def built(architecture: str) -> tuple[Path, str]:
    """Returns the folder with the functions, and how they were built."""
    if not architecture and sys.platform == "linux":
        demo_build.build("--no-default-features")
        if all(runs_in_image(BINARIES / name) for name in FUNCTIONS):
            return BINARIES, "not optimised"
    return account.build(architecture or f"--{ARCHITECTURE.replace('_', '-')}"), account.OPTIMISED


def requirements() -> str:
    """Returns the pins of the emulator's environment, with their hashes, but without the emulator."""
    pins = re.finditer(r"(?m)^([\w-]+)==.*\n(?: +--hash.*\n)+", (bootstrap.REQUIREMENTS / "emulator.txt").read_text())
    return "".join(pin[0] for pin in pins if pin[1] not in UNUSED)


def write(folder: Path, binaries: Path, build: str) -> Path:
    """Writes the bundle into the folder, and returns its path."""
    packages = {name: Binaries(binaries, bootstrap.LOCAL / "package").zip(name) for name in FUNCTIONS}
    with zipfile.ZipFile(packages["billing"]) as package:
        if FAULT_POINT not in package.read("bootstrap"):
            raise RuntimeError(f"the functions in {binaries} have no fault points; build them with --features fault-injection")
    folder.mkdir(parents=True, exist_ok=True)
    bundle = folder / f"oncebox-check-{VERSION}.zip"
    with zipfile.ZipFile(bundle, "w", zipfile.ZIP_DEFLATED, strict_timestamps=False) as archive:
        archive.write(bootstrap.HERE / "account_check" / "bundled.py", "__main__.py")
        for file in sorted(file for pattern in FILES for file in ROOT.glob(pattern)):
            archive.write(file, file.relative_to(ROOT))
        archive.writestr("infra/local/requirements/account.txt", requirements())
        archive.writestr(f"packages/{account.BUILD_NOTE}", build)
        for name, file in packages.items():
            archive.write(file, f"packages/{name}/bootstrap.zip", zipfile.ZIP_STORED)
    return bundle


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    destination = parser.parse_args().folder
    try:
        given = os.environ.get("BINARIES")
        print(write(destination, *((Path(given), account.UNKNOWN_BUILD) if given else built(os.environ.get("ARCH", "")))))
    except (RuntimeError, OSError, subprocess.CalledProcessError) as failure:
        sys.exit(f"the bundle could not be made: {failure}")
