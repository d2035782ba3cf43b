#!/usr/bin/env python3
"""`make check-release`: checks the zips of `make build-release`, and a new project.

1. There is one for each function of the template, and no other.
2. None contains a fault point, while a build with the feature `fault-injection` does.
3. A panic fails one record and not the batch. This runs on the emulator, so the zips must be for this machine.
4. The tests of a new project pass with the newest releases of its dependencies.

Checks 2 and 3 build billing once more, with fault points.
"""

import json
import os
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

import bootstrap

if __name__ == "__main__":
    bootstrap.ensure("zig")
    bootstrap.enter()

import orders  # noqa: E402 - the environment is entered above
from oncebox_dev.clients import invoke  # noqa: E402
from up import PARAMETERS, running  # noqa: E402

ZIPS = bootstrap.ROOT / "target" / "lambda"
SAMPLE = json.loads((bootstrap.ROOT / "events" / "samples" / "sqs-order-placed.json").read_text())["Records"][0]
FAULT_POINT = b"fault injected"  # part of its log line


def main() -> None:
    functions = sorted(path.parent.name for path in bootstrap.ROOT.glob("functions/*/Cargo.toml"))
    check(
        sorted(path.parent.name for path in ZIPS.glob("*/bootstrap.zip")) == functions,
        f"one zip for each of {', '.join(functions)}",
    )
    check(not any(ZIPS.glob("*/bootstrap")), "no binary of another build, which `cargo lambda deploy` would prefer")
    environment = os.environ | {"PATH": f"{bootstrap.LOCAL / 'zig' / 'bin'}:{os.environ['PATH']}"}
    with tempfile.TemporaryDirectory(dir=bootstrap.LOCAL) as folder:
        binaries = Path(folder)
        for function in functions:
            archive = ZIPS / function / "bootstrap.zip"
            (binaries / function).write_bytes(zipfile.ZipFile(archive).read("bootstrap"))
            check(
                FAULT_POINT not in (binaries / function).read_bytes(),
                f"{function}: no fault point, {archive.stat().st_size} bytes",
            )
        architecture = "--arm64" if PARAMETERS["Architecture"] == "arm64" else "--x86-64"
        subprocess.run(
            [
                "cargo",
                "lambda",
                "build",
                "--release",
                architecture,
                "--bin",
                "billing",
                "--features",
                "fault-injection",
                "--lambda-dir",
                f"{folder}/faulty",
            ],
            cwd=bootstrap.ROOT,
            check=True,
            env=environment,
        )
        (binaries / "faulty" / "billing" / "bootstrap").replace(binaries / "billing")
        check(FAULT_POINT in (binaries / "billing").read_bytes(), "billing with fault-injection: fault points")
        with running("--binaries", folder, "--env", "billing:FAULTS=handler-panic:2:1000") as system:
            orders.seed(system, [{"account_id": "account-0001"}])
            records = [
                SAMPLE
                | {
                    "messageId": f"message-{number}",
                    "body": json.dumps(json.loads(SAMPLE["body"]) | {"id": f"5f0c1c9e-6c2b-4d57-9a0e-{number:012}"}),
                }
                for number in range(6)
            ]
            failed = invoke(system.aws, system.functions["billing"], {"Records": records})["batchItemFailures"]
            key = {"account_id": {"S": "account-0001"}}
            account = system.aws["dynamodb"].get_item(TableName=system.tables["accounts"], Key=key)["Item"]
            check(
                (len(failed), account["entries"]["N"]) == (3, "3"),
                "every second record panics: of 6 records, 3 fail and 3 are applied",
            )
    # Outside of this repository, whose Cargo.toml and .cargo would apply to the project.
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "oncebox").symlink_to(bootstrap.ROOT)
        create = ["cargo", "lambda", "new", "--template", "oncebox/templates/starter", "-y", "shop"]
        subprocess.run(create, cwd=folder, check=True, env=environment)
        tested = subprocess.run(["cargo", "test"], cwd=f"{folder}/shop", env=environment)
        check(not tested.returncode, "a new project, with the newest releases of its dependencies")


def check(holds: bool, what: str) -> None:
    print(("ok      " if holds else "FAILED  ") + what, flush=True)
    if not holds:
        sys.exit(1)


if __name__ == "__main__":
    try:
        main()
    except (RuntimeError, OSError, subprocess.CalledProcessError) as failure:
        print(f"the release could not be checked: {failure}", file=sys.stderr)
        sys.exit(2)
