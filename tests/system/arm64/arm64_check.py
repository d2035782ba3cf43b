#!/usr/bin/env python3
"""`make check-arm64`: builds the starter as `sam build` does, and runs its functions on the emulator. The last line is one JSON object.

The functions are optimised, for arm64, and linked by zig. Other Linux machines run them under QEMU, with the C library of
provided.al2023. The build stays in target/arm64, so only the first run is slow. BINARIES=FOLDER runs other functions instead.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

import bootstrap

if __name__ == "__main__":
    bootstrap.enter()

from tools import conda  # noqa: E402 - the environment is entered above
from account import machine  # noqa: E402
from auditor.observe import read_log, summarize  # noqa: E402
from oncebox_dev import stack  # noqa: E402
from oncebox_dev.binaries import Binaries  # noqa: E402
from oncebox_dev.clients import Clients, Json, clients, depth, invoke, subscribe_queue  # noqa: E402
from oncebox_dev.emulator import ARCHITECTURE, Emulator  # noqa: E402
from oncebox_dev.lambda_build import IMAGE_GLIBC  # noqa: E402
from oncebox_dev.template import Template  # noqa: E402

T = TypeVar("T")
STARTER, FOLDER = bootstrap.ROOT / "templates" / "starter", bootstrap.ROOT / "target" / "arm64"
TARGET = "aarch64-unknown-linux-gnu"
RUST = ("rust=1.94.0", f"rust-std-{TARGET}=1.94.0")  # if rustup cannot add the target; conda-forge has no newer one for it
QEMU = ("qemu-execve-aarch64=10.2.2", f"sysroot_linux-aarch64=2.{IMAGE_GLIBC}")
ORDER: Json = {"order_id": "o-1", "account_id": "a-1", "amount_cents": 450}
TIMEOUT_SECONDS, PATIENCE_SECONDS = 30, 300  # of a function, which QEMU slows down, and of each wait


def toolchain() -> dict[str, str]:
    """Returns the environment in which Cargo Lambda builds for arm64."""
    path = f"{bootstrap.ensure('zig').parent}:{os.environ['PATH']}"
    environment = os.environ | {"PATH": path, "CARGO_TARGET_DIR": str(FOLDER / "target")}
    if shutil.which("rustup") and not subprocess.call(["rustup", "target", "add", TARGET], cwd=bootstrap.ROOT, stdout=sys.stderr):
        return environment
    return with_conda_rust(environment)


def with_conda_rust(environment: dict[str, str]) -> dict[str, str]:
    """This Rust is older than the packages ask for. Cargo Lambda 1.9.2 does not pass on Cargo's flag for that."""
    tools = required("rust-arm64", RUST, f"rustup cannot add the target {TARGET}") / "bin"
    cargo = tools / "cargo-of-any-version"
    run = f'exec {shlex.quote(str(tools / "cargo"))} "$@" $flag'
    cargo.write_text(f'#!/bin/sh\nflag=\nfor each; do [ "$each" = build ] && flag=--ignore-rust-version; done\n{run}\n')
    cargo.chmod(0o755)
    return environment | {"PATH": f"{tools}:{environment['PATH']}", "CARGO": str(cargo)}


def required(name: str, packages: tuple[str, ...], reason: str) -> Path:
    if folder := conda.install(name, *packages):
        return folder
    raise RuntimeError(f"{reason}; install micromamba, which then gets {' and '.join(packages)}")


def create_project(environment: dict[str, str]) -> Path:
    """Writes only the files that have changed, so that Cargo does not build the others again."""
    project = FOLDER / "shop"
    with tempfile.TemporaryDirectory() as folder:
        create = ["cargo", "lambda", "new", "--template", str(STARTER), "--render-var", f"oncebox={bootstrap.ROOT}", "-y", "shop"]
        subprocess.run(create, cwd=folder, env=environment, stdout=sys.stderr, check=True)
        new = Path(folder, "shop")
        files = {project / file.relative_to(new): file.read_bytes() for file in new.rglob("*") if file.is_file()}
    files[project / "Cargo.toml"] += b"\n[workspace]\n"  # because it is in the folder of another workspace
    files[project / "Cargo.lock"] = (bootstrap.ROOT / "Cargo.lock").read_bytes()
    for file in {each for each in project.rglob("*") if each.is_file()} - files.keys():
        file.unlink()
    for file, content in files.items():
        if not file.exists() or file.read_bytes() != content:
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)
    return project


def build(project: Path, names: list[str], environment: dict[str, str]) -> Path:
    """Runs the command of SAM's builder for each function, and returns the folder with the results."""
    for name in names:
        # Not through Cargo, which would replace the variable CARGO.
        command = ["cargo-lambda", "lambda", "build", "--release", "--arm64", "--bin", name]
        subprocess.run(command, cwd=project, env=environment, stdout=sys.stderr, check=True)
    return FOLDER / "target" / "lambda"


def needed_glibc(binary: Path) -> int:
    """Returns the minor version of the C library that a binary needs, if provided.al2023 has it."""
    minor = max(map(int, re.findall(rb"\0GLIBC_2\.(\d+)", binary.read_bytes())), default=0)
    if minor > IMAGE_GLIBC:
        raise RuntimeError(f"{binary} needs glibc 2.{minor}, and provided.al2023 has 2.{IMAGE_GLIBC}")
    return minor


def launcher(architecture: str) -> list[str]:
    """Returns the command that runs a binary of this architecture here."""
    if sys.platform != "linux":
        raise RuntimeError("only Linux can run the functions")
    if architecture == ARCHITECTURE:
        return []
    folder = required("qemu", QEMU, "this machine needs QEMU to run arm64")
    return [str(folder / "bin" / "qemu-execve-aarch64"), "-L", str(folder / "aarch64-conda-linux-gnu" / "sysroot")]


def packed(binaries: dict[str, Path], command: list[str], folder: Path) -> Binaries:
    """Packs a script as the `bootstrap` of each function."""
    for name, binary in binaries.items():
        (folder / name).mkdir()
        with zipfile.ZipFile(folder / name / "bootstrap.zip", "w") as archive:
            archive.writestr("bootstrap", f"#!/bin/sh\nexec {shlex.join([*command, str(binary.resolve())])}\n")
    return Binaries(folder, folder)


def eventually(what: str, read: Callable[[], T | None]) -> T:
    end = time.monotonic() + PATIENCE_SECONDS
    while not (value := read()):
        if time.monotonic() > end:
            raise RuntimeError(f"{what} within {PATIENCE_SECONDS} seconds")
        time.sleep(1)
    return value


def deliver(aws: Clients, names: stack.Names) -> dict[str, float]:
    """Places an order, and delivers its event again. The balance tells how often it was applied, and the log how often not."""
    copies, queue = subscribe_queue(aws, "copies", names.topics["events"]), names.queues["charge-order"]
    request = {"rawPath": "/orders", "requestContext": {"http": {"method": "POST"}}, "headers": {"idempotency-key": "first"}}
    account = {"account_id": {"S": ORDER["account_id"]}, "balance_cents": {"N": "0"}}
    aws["dynamodb"].put_item(TableName=names.tables["accounts"], Item=account)
    response = invoke(aws, names.functions["place-order"], request | {"body": json.dumps(ORDER)})
    if response["statusCode"] != 201:
        raise RuntimeError(f"the order got the status {response['statusCode']}: {response.get('body')}")
    event = eventually("the relay published nothing", lambda: aws["sqs"].receive_message(QueueUrl=copies).get("Messages"))[0]["Body"]
    invoke(aws, names.functions["outbox-sweeper"], {})

    def charges() -> float:
        account = aws["dynamodb"].get_item(TableName=names.tables["accounts"], Key={"account_id": {"S": ORDER["account_id"]}})
        return float(-int(account["Item"]["balance_cents"]["N"]) / ORDER["amount_cents"])

    def duplicates() -> int:
        """Sends a copy each time, because the emulator can lose the last line of a log."""
        aws["sqs"].send_message(QueueUrl=queue, MessageBody=event)
        eventually("the consumer did not empty its queue", lambda: not depth(aws, queue))
        return int(summarize(read_log(aws, names.functions["charge-order"]))[0]["duplicate"])

    eventually("the account was not charged", charges)
    found = eventually("the consumer logged no duplicate", duplicates)
    applied = charges()
    return {"applied": int(applied) if applied.is_integer() else applied, "duplicates": found}


def main() -> int:
    template = Template.read(STARTER / "template.yaml")
    template.body["Globals"]["Function"]["Timeout"] = TIMEOUT_SECONDS
    names = [name for group in template.binaries() for name in group]
    if given := os.environ.get("BINARIES"):
        folder = Path(given)
    else:
        launcher("arm64")  # fails before the build, if it cannot be installed
        environment = toolchain()
        folder = build(create_project(environment), names, environment)
    binaries = {name: Binaries(folder, folder).find(name) for name in names}
    [architecture] = {machine(binary.read_bytes()) for binary in binaries.values()}
    glibc = max(map(needed_glibc, binaries.values()))
    command = launcher(architecture)
    with Emulator(bootstrap.LOCAL) as emulator:
        print(f"The log of the emulator is {emulator.log}.", file=sys.stderr)
        aws = clients(emulator.endpoint)
        deployed = stack.deploy(aws, "shop", template, packed(binaries, command, emulator.folder), {"Architecture": architecture})
        figures = deliver(aws, deployed)
    facts = {"architecture": architecture.replace("arm64", "aarch64"), "glibc": f"2.{glibc}", "qemu": bool(command)}
    print(json.dumps(facts | figures))
    return int(figures["applied"] != 1 or (architecture != "arm64" and not given))


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (RuntimeError, OSError, subprocess.CalledProcessError) as failure:
        print(f"the functions for arm64 could not be checked: {failure}", file=sys.stderr)
        sys.exit(2)
